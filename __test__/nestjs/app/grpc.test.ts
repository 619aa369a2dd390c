// What a gRPC client gets when a lock is refused, for each kind of method. `filter.test.ts` has the other transports.

import { strict as assert } from 'node:assert'
import { writeFileSync } from 'node:fs'
import { resolve } from 'node:path'
import { type TestContext, test } from 'node:test'
import { status } from '@grpc/grpc-js'
import { Controller } from '@nestjs/common'
import { NestFactory } from '@nestjs/core'
import {
  ClientProxyFactory,
  GrpcMethod,
  type GrpcOptions,
  GrpcStreamCall,
  GrpcStreamMethod,
  Transport,
} from '@nestjs/microservices'
import { RedlockModule, RedlockService, WithLock } from 'quorlock/nestjs'
import { lastValueFrom, type Observable, of, timeout } from 'rxjs'
import { failureOf, freePort, memory, moduleOf } from './support.js'

const proto = `
  syntax = "proto3";
  package shop;
  message Item { string id = 1; }
  service Stock {
    rpc Unary (Item) returns (Item);
    rpc ServerStream (Item) returns (stream Item);
    rpc ClientStream (stream Item) returns (Item);
    rpc Duplex (stream Item) returns (stream Item);
    rpc ClientStreamCall (stream Item) returns (Item);
    rpc DuplexCall (stream Item) returns (stream Item);
  }`

/** The wait lets a client finish its stream of requests before it is refused, as a round trip to Redis would. */
const Locked = () => WithLock('lock:secret', { ttl: 5000, wait: 100 })

@Controller()
class Stock {
  @GrpcMethod()
  @Locked()
  async unary() {}

  @GrpcMethod()
  @Locked()
  async serverStream() {}

  @GrpcStreamMethod('Stock')
  @Locked()
  async clientStream() {}

  @GrpcStreamMethod('Stock')
  @Locked()
  async duplex() {}

  @GrpcStreamCall()
  @Locked()
  async clientStreamCall() {}

  @GrpcStreamCall()
  @Locked()
  async duplexCall() {}
}

const item = { id: '7' }
const requests = {
  unary: item,
  serverStream: item,
  clientStream: of(item),
  duplex: of(item),
  clientStreamCall: of(item),
  duplexCall: of(item),
}

type Method = keyof typeof requests

async function startMicroservice(t: TestContext, nodes: string) {
  // The working directory is the temporary folder of the application.
  const protoPath = resolve('shop.proto')
  writeFileSync(protoPath, proto)
  const options = { url: `127.0.0.1:${await freePort()}`, package: 'shop', protoPath }
  const transport = { transport: Transport.GRPC, options } satisfies GrpcOptions

  const module = moduleOf({ imports: [RedlockModule.forRoot({ nodes })], controllers: [Stock] })
  const app = await NestFactory.createMicroservice(module, { ...transport, logger: false, abortOnError: false })
  t.after(() => app.close())
  await app.listen()

  const client = ClientProxyFactory.create(transport)
  t.after(() => client.close())
  const stock = client.getService<Record<Method, (request: object) => Observable<unknown>>>('Stock')
  const callAndGetStatus = async (method: Method) => {
    const { code, details } = await failureOf(lastValueFrom(stock[method](requests[method]).pipe(timeout(20_000))))
    return [code, details]
  }
  return { redlock: app.get(RedlockService, { strict: false }), callAndGetStatus }
}

for (const method of Object.keys(requests) as Method[]) {
  test(`a gRPC client gets the status ABORTED when the lock of its ${method} call is already held`, async (t) => {
    const { redlock, callAndGetStatus } = await startMicroservice(t, memory())
    const held = await redlock.acquire('lock:secret', 60_000)
    assert.deepEqual(await callAndGetStatus(method), [status.ABORTED, 'This is busy. Please try again in a moment.'])
    await held.release()
  })
}

test('a gRPC client gets the status UNAVAILABLE when Redis is unreachable or the Redlock is closed', async (t) => {
  const { redlock, callAndGetStatus } = await startMicroservice(t, `redis://127.0.0.1:${await freePort()}`)
  const unavailable = [status.UNAVAILABLE, 'This is not available right now. Please try again in a moment.']
  assert.deepEqual(await callAndGetStatus('unary'), unavailable)

  await redlock.close()
  assert.deepEqual(await callAndGetStatus('unary'), unavailable)
})
