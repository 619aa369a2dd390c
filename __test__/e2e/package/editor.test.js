'use strict'

// What an editor shows to a user of the installed package, with each version of TypeScript.

const assert = require('node:assert/strict')
const fs = require('node:fs')
const path = require('node:path')
const { after, before, describe, test } = require('node:test')
const { compilers } = require('../../../testbed/compilers')
const { openEditor } = require('./editor')
const { installed, root } = require('./packed')

const SCHEDULE = 'node_modules/@nestjs/schedule'

const imports = `
  import { type NodeOptions, Redlock, type WithLockOptions } from 'quorlock'
  import { RedlockModule, WithLock } from 'quorlock/nestjs'
  import { DistributedCron } from 'quorlock/nestjs/schedule'
  import { PostgresLockProvider } from 'quorlock/postgres'
  import { TestRedlock } from 'quorlock/testing'
  declare const redlock: Redlock
  declare const locks: PostgresLockProvider
`
const call = (options) => `${imports} export const made = redlock.withLock('key', 5000, () => 1, ${options})`
const decorated = (options) => `${imports} export class Orders { @WithLock('key', ${options}) async place() {} }`
/** The public calls that take options, which `|` marks. */
const calls = {
  'new Redlock': 'new Redlock({ | })',
  'a node': 'const node: NodeOptions = { | }',
  fromEnv: 'Redlock.fromEnv({}, { | })',
  withLock: "redlock.withLock('key', 5000, () => 1, { | })",
  tryWithLock: "redlock.tryWithLock('key', 5000, () => 1, { | })",
  acquire: "redlock.acquire('key', 5000, { | })",
  tryAcquire: "redlock.tryAcquire('key', 5000, { | })",
  batch: "redlock.batch('key', 5000, (items) => items, { | })",
  'a call of batch': "redlock.batch('key', 5000, (items) => items)(undefined, { | })",
  createLock: "redlock.createLock('key', { | })",
  'tryAcquire of createLock': "redlock.createLock('key').tryAcquire(0, { | })",
  connect: 'redlock.connect({ | })',
  close: 'redlock.close({ | })',
  '@WithLock': "class Orders { @WithLock('key', { | }) async place() {} }",
  '@DistributedCron': "class Jobs { @DistributedCron('* * * * *', { name: 'job', | }) async run() {} }",
  forRoot: 'RedlockModule.forRoot({ | })',
  forRootAsync: 'RedlockModule.forRootAsync({ | })',
  'new TestRedlock': 'new TestRedlock({ | })',
  'close of TestRedlock': 'new TestRedlock().close({ | })',
  'new PostgresLockProvider': 'new PostgresLockProvider({ | })',
  'withLock in Postgres': "locks.withLock('key', 5000, () => 1, { | })",
  'acquire in Postgres': "locks.acquire('key', 5000, { | })",
  'createLock in Postgres': "locks.createLock('key', { | })",
}
/** Values that make a call valid, because editors show no documentation inside an invalid call. */
const valid = { nodes: "'memory'", timeZone: "'UTC'", utcOffset: 60 }

const variable = (options) => `${imports} export const options: WithLockOptions = ${options}`

const PLACES = { call: 'a withLock() call', decorated: 'a @WithLock decorator', variable: 'a WithLockOptions variable' }

for (const compiler of compilers) {
  describe(`an editor that uses ${compiler}`, () => {
    let editor

    before(async () => {
      const folder = installed()
      fs.symlinkSync(path.join(root, 'node_modules/@types'), path.join(folder, 'node_modules/@types'), 'junction')
      fs.mkdirSync(path.join(folder, 'node_modules/@nestjs'), { recursive: true })
      fs.symlinkSync(path.join(root, SCHEDULE), path.join(folder, SCHEDULE), 'junction')
      editor = await openEditor(compiler, folder)
    })

    after(() => editor?.close())

    const contexts = { call, decorated, variable }
    for (const [name, textOf] of Object.entries(contexts)) {
      test(`an editor autocompletes the lock options in ${PLACES[name]}`, async () => {
        const { completions } = await editor.ask(textOf('{ | }'))
        for (const option of ['wait', 'deferRelease', 'holdForTtl', 'throwIfLost', 'limit', 'shared']) {
          assert.ok(completions.includes(option), `${option} is not among ${completions}`)
        }
      })

      test(`a misspelled option in ${PLACES[name]} gives one compiler error, which suggests the right name`, async () => {
        const ttl = name === 'decorated' ? 'ttl: 5000, ' : ''
        const { errors } = await editor.ask(textOf(`{ ${ttl}waitt: 100 }`))
        assert.equal(errors.length, 1, errors.join('\n'))
        assert.match(errors[0], /^Object literal may only specify known properties, but 'waitt'.*write 'wait'\?$/)
      })
    }

    // TypeScript 7.0 finds no text for options that pass through Pick or Omit.
    test('hovering over any option in an editor shows its documentation', {
      skip: compiler === 'typescript-latest',
    }, async () => {
      const silent = []
      for (const [name, call] of Object.entries(calls)) {
        const { completions } = await editor.ask(`${imports} ${call}`)
        assert.ok(completions.length > 0, name)
        for (const option of completions) {
          const given = call.replace('|', `${option}|: ${valid[option]}`)
          const { text } = await editor.ask(`${imports} ${given}`)
          if (text === '') silent.push(`${name}: ${option}`)
        }
      }
      assert.deepEqual(silent, [])
    })

    test('hovering over withLock or @WithLock in an editor shows the documented name of the options type', async () => {
      const method = 'withLock<number>(key: LockKey, ttl: number, '
      const { hover } = await editor.ask(`${imports} export const made = redlock.with|Lock('key', 5000, () => 1)`)
      assert.ok(hover.includes(method), hover)
      assert.match(hover, /options\?: WithLockOptions( \| undefined)?\):/)
      const decorator = await editor.ask(
        `${imports} class Orders { @With|Lock('key', { ttl: 5000 }) async place() {} }`,
      )
      assert.match(decorator.hover, /options\?: WithLockDecoratorOptions( \| undefined)?\)/)
    })
  })
}
