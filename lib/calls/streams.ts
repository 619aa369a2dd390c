// Recognises results that keep producing data after the locked function has returned: streams, Observables and generators.
//
// A result belongs to the user and can be anything, so it is identified by its class or by a well-known tag, and never by the
// names of its methods. For example, a Sequelize row with an association called `writer` has `getWriter()` and `destroy()`, as
// streams do, but its `destroy()` deletes the row.

import { Stream } from 'node:stream'

const UNTIL_FINISHED = 'async (release, rows) => finished(await rows, release)'

/** For each kind of stream, the `deferRelease` option that holds the lock until the stream ends. */
export const DEFER_RELEASE_BY_KIND = {
  node: UNTIL_FINISHED,
  web: UNTIL_FINISHED,
  file: 'async (release, file) => finished((await file).getStream(), release)',
  observable: 'async (release, rows) => (await rows).pipe(finalize(release))',
  iterator: `${UNTIL_FINISHED}, and return Readable.from(rows)`,
}

/**
 * @param {object} value
 * @returns {keyof typeof DEFER_RELEASE_BY_KIND | undefined} undefined for ordinary data, and for a stream that has ended
 */
export function getStreamKind(value) {
  if (value instanceof Stream) return isOpen(value) ? 'node' : undefined
  if (isObservable(value)) return 'observable'
  if (isStreamableFile(value)) return 'file'

  const tag = Symbol.toStringTag in value ? value[Symbol.toStringTag] : undefined
  if (tag === 'ReadableStream' || tag === 'WritableStream') return 'web'
  if (tag === 'Generator') return 'iterator'

  // Packages such as readable-stream have a Stream class of their own, and their streams may have ended, too.
  const hasEnded = () => 'pipe' in value && 'readable' in value && !isOpen(value)
  return Symbol.asyncIterator in value && !hasEnded() ? 'iterator' : undefined
}

/** An Express response has all its data after `json()`, and some HTTP clients return streams that have already ended. */
const isOpen = (stream) => (stream.readable || (stream.writable && !stream.writableEnded)) && !stream.destroyed

/** RxJS tags its Observables with `Symbol.observable`, or with a string if that symbol has no polyfill. Redux stores lack `pipe`. */
export function isObservable(value) {
  if (value === null || typeof value !== 'object') return false

  const tag = /** @type {any} */ (Symbol).observable // TypeScript does not know this proposed symbol
  const isTagged = '@@observable' in value || (tag !== undefined && tag in value)
  return isTagged && 'pipe' in value
}

/** Compares the name and the members of the class, because NestJS is an optional peer that this file must not load. */
function isStreamableFile(value) {
  if (!('getStream' in value && 'getHeaders' in value && 'errorHandler' in value)) return false

  for (let prototype = Object.getPrototypeOf(value); prototype !== null; prototype = Object.getPrototypeOf(prototype)) {
    if (prototype.constructor?.name === 'StreamableFile') return true
  }
  return false
}

/** Content types that go with a body which is still being produced. A string gets `text/plain;charset=UTF-8`, without the space. */
const STREAMED_TYPE = /^text\/event-stream|ndjson|^text\/plain; charset/i

/** Whether this is a web `Response` whose body is probably still being produced. Every body is a stream, so only its headers can tell. */
export function isStreamingResponse(value) {
  if (!(Symbol.toStringTag in value) || value[Symbol.toStringTag] !== 'Response') return false
  if (value.type !== 'default' || !value.body || value.bodyUsed || value.headers.has('content-length')) return false

  const type = value.headers.get('content-type')
  return type === null || STREAMED_TYPE.test(type)
}

/** Stops a refused result from working on without the lock. Only a Node.js stream is ever destroyed. */
export function destroyStream(value, kind) {
  const stream = kind === 'file' ? value.getStream() : value
  if (stream instanceof Stream) /** @type {import('node:stream').Readable} */ (stream).destroy?.()
}
