// Our decorators hide nothing from Nest or from other libraries. The tests generate every short stack of other decorators, put
// ours into each position, and compare the result with that of the same stack without ours.

import { strict as assert } from 'node:assert'
import { type TestContext, test } from 'node:test'
import {
  type ArgumentsHost,
  applyDecorators,
  type CallHandler,
  Controller,
  type ExecutionContext,
  HttpException,
  Param,
  Post,
  SetMetadata,
  type Type,
  UseFilters,
  UseGuards,
  UseInterceptors,
  UsePipes,
} from '@nestjs/common'
import { NestFactory, Reflector } from '@nestjs/core'
import { currentLock, RedlockModule, TryWithLock, WithLock } from 'quorlock/nestjs'
import { DistributedCron } from 'quorlock/nestjs/schedule'
import { memory, moduleOf, start } from './support.js'

const STACKS_PER_APPLICATION = 40

type Method = (...args: unknown[]) => unknown
type Decorator = (target: object, property: string, descriptor: PropertyDescriptor) => unknown

/** A decorator of another library. It may store `metadata`, which is made of Nest's own decorators. */
type Other = (metadata: Decorator) => Decorator

/** Replaces the method with a wrapper, which `adopt` gives the metadata of that method. */
function wrapping(adopt: (wrapper: Method, method: Method) => void): Other {
  return () => (_target, _property, descriptor) => {
    const method: Method = descriptor.value
    descriptor.value = function (this: object, ...args: unknown[]) {
      return method.apply(this, args)
    }
    adopt(descriptor.value, method)
  }
}

const copying = (listKeys: (method: Method) => unknown[]): Other =>
  wrapping((wrapper, method) => {
    for (const key of listKeys(method)) Reflect.defineMetadata(key, Reflect.getMetadata(key, method), wrapper)
  })

const others: Record<string, Other> = {
  'stores on descriptor.value': (metadata) => metadata,
  'stores on target[key]': (metadata) => (target, property) => {
    metadata(target, property, { value: Reflect.get(target, property) })
  },
  'deletes the role': () => (_target, _property, descriptor) => {
    Reflect.deleteMetadata('role', descriptor.value)
  },
  'wraps and copies own metadata': copying(Reflect.getOwnMetadataKeys),
  'wraps and copies all metadata': copying(Reflect.getMetadataKeys),
  'wraps and inherits': wrapping(Object.setPrototypeOf),
  'wraps in a proxy and copies': () => (_target, _property, descriptor) => {
    const method: Method = descriptor.value
    descriptor.value = new Proxy(method, {})
    for (const key of Reflect.getMetadataKeys(method)) {
      Reflect.defineMetadata(key, Reflect.getMetadata(key, method), descriptor.value)
    }
  },
  'wraps target[key]': (metadata) => (target, property, descriptor) => {
    descriptor.value = Reflect.get(target, property)
    copying(Reflect.getMetadataKeys)(metadata)(target, property, descriptor)
  },
}

/** Every sequence of the other decorators up to this length, in the order in which they run. */
function listStacks(maxLength: number): string[][] {
  if (maxLength === 0) return []

  const tails = [[], ...listStacks(maxLength - 1)]
  return Object.keys(others).flatMap((name) => tails.map((tail) => [name, ...tail]))
}

/** Applies decorators as the compiler does, but takes them in the order in which they run. */
function decorate({ prototype }: Type, decorators: Decorator[]): void {
  const descriptor = Object.getOwnPropertyDescriptor(prototype, 'handle')
  const written = [...decorators].reverse() as MethodDecorator[]
  Object.defineProperty(prototype, 'handle', Reflect.decorate(written, prototype, 'handle', descriptor))
}

const insert = <T>(list: T[], position: number, item: T) => [...list.slice(0, position), item, ...list.slice(position)]

/** A route, and a role, a guard, a pipe and a filter that each leave this tag in the response. */
function createMetadata(tag: string): Decorator {
  const guard = {
    canActivate(context: ExecutionContext) {
      const role = new Reflector().get('role', context.getHandler())
      context.switchToHttp().getResponse().append('Guards', `${tag} saw the role ${role}`)
      return true
    },
  }
  const pipe = { transform: (value: string) => `${value}, pipe ${tag}` }
  const filter = {
    catch(error: HttpException, host: ArgumentsHost) {
      host.switchToHttp().getResponse().json({ filter: tag, argument: error.message })
    },
  }
  return applyDecorators(Post(':id'), SetMetadata('role', tag), UseGuards(guard), UsePipes(pipe), UseFilters(filter))
}

const ours = [
  { name: '@WithLock', maxLength: 3, locks: true, create: (key: string) => WithLock(key) },
  { name: '@TryWithLock', maxLength: 2, locks: true, create: (key: string) => TryWithLock(key) },
  {
    name: '@DistributedCron',
    maxLength: 2,
    locks: false,
    create: (name: string) => DistributedCron('0 0 3 * * *', { name }),
  },
]

/** Compares each stack with its variants in one application, and resolves with the number of stacks that have a guard. */
async function compareStacks(t: TestContext, group: string[][], { name, locks, create }: (typeof ours)[number]) {
  const controllers: Type[] = []
  const lockedPaths = new Set<unknown>()

  /** Returns the path of a new controller. Without a `position`, it lacks our decorator. */
  function addController(stack: string[], position?: number): string {
    const path = `c${controllers.length}`
    class Generated {
      async handle(@Param('id') id: string) {
        lockedPaths.add(currentLock()?.key)
        throw new HttpException(id, 400)
      }
    }

    const decorators = stack.map((other, index) => others[other](createMetadata(`#${index}`)))
    decorate(Generated, position === undefined ? decorators : insert(decorators, position, create(path) as Decorator))
    Controller(path)(Generated)
    controllers.push(Generated)
    return path
  }

  const stacks = group.map((stack) => ({
    stack,
    control: addController(stack),
    variants: Array.from({ length: stack.length + 1 }, (_, position) => addController(stack, position)),
  }))

  const module = moduleOf({ imports: [RedlockModule.forRoot({ nodes: memory() })], controllers })
  const app = await NestFactory.create(module, { logger: false, abortOnError: false })
  t.after(() => app.close())
  await app.listen(0, '127.0.0.1')
  const url = await app.getUrl()

  async function request(path: string) {
    const response = await fetch(`${url}/${path}/7`, { method: 'POST' })
    const body = (await response.text()).replace(path, '')
    return { status: response.status, guards: response.headers.get('Guards'), body }
  }

  let guardedCount = 0
  for (const { stack, control, variants } of stacks) {
    const expected = await request(control)
    if (expected.guards !== null) guardedCount += 1

    for (const [position, path] of variants.entries()) {
      const order = insert(stack, position, name).join(', then ')
      assert.deepEqual({ order, ...(await request(path)) }, { order, ...expected })
      assert.equal(lockedPaths.has(path), locks && expected.status !== 404, order)
    }
  }
  return guardedCount
}

for (const decorator of ours) {
  test(`a route has the same guards, roles, pipes and filters with ${decorator.name} at any place among other decorators`, async (t) => {
    const stacks = listStacks(decorator.maxLength)

    // Express tries its routes one after the other, so a single application would be slow.
    let guardedCount = 0
    for (let first = 0; first < stacks.length; first += STACKS_PER_APPLICATION) {
      guardedCount += await compareStacks(t, stacks.slice(first, first + STACKS_PER_APPLICATION), decorator)
    }
    assert.ok(guardedCount > stacks.length / 3, `only ${guardedCount} of ${stacks.length} stacks have a guard`)
  })
}

for (const { name, maxLength, create } of ours.filter(({ locks }) => locks)) {
  test(`a decorator that registers a handler gets the locked method from any place above ${name}`, async (t) => {
    const handlers: { order: string; handler: Method; provider: Type }[] = []

    for (const stack of listStacks(maxLength)) {
      for (let position = 0; position <= stack.length; position += 1) {
        class Generated {
          async handle() {
            return currentLock()?.key
          }
        }
        const order = insert(stack, position, name).join(', then ')
        const register: Decorator = (target, property, descriptor) => {
          for (const handler of [Reflect.get(target, property), descriptor.value]) {
            handlers.push({ order, handler, provider: Generated })
          }
        }

        const decorators = stack.map((other) => others[other](SetMetadata('role', 'admin')))
        const above = [create('lock:book') as Decorator, ...decorators.slice(position)]
        decorate(Generated, [...decorators.slice(0, position), ...above.flatMap((decorator) => [decorator, register])])
      }
    }

    await start(t, { imports: [RedlockModule.forRoot({ nodes: memory() })] })
    for (const { order, handler, provider } of handlers) {
      assert.equal(await handler.call(new provider()), 'lock:book', order)
    }
  })
}

test('@WithLock refuses an interceptor below it exactly if Nest would run that interceptor', () => {
  const interceptor = UseInterceptors({ intercept: (_context: unknown, next: CallHandler) => next.handle() })

  for (const stack of listStacks(3)) {
    const decorators = stack.map((other) => others[other](interceptor))
    const declare = (...last: Decorator[]) => {
      class Generated {
        async handle() {}
      }
      decorate(Generated, [...decorators, ...last])
      return Generated.prototype.handle
    }

    const declareLocked = () => declare(WithLock('lock:book') as Decorator)
    if (Reflect.hasMetadata('__interceptors__', declare())) assert.throws(declareLocked, /interceptor/, String(stack))
    else declareLocked()
  }
})
