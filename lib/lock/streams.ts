// Recognises results that keep producing data after the callback has returned: streams, Observables and generators.
// `lazy-result.ts` rejects them, and `calls/defer-release.ts` lets its hook replace an Observable.
//
// A result belongs to the user and can be anything, so it is identified by its class or by a well-known tag, and never
// by the names of its methods alone. For example, a Sequelize row with an association called `writer` has `getWriter()`
// and `destroy()`, as streams do, but its `destroy()` deletes the row.

import { Stream } from 'node:stream'

/** A Node.js stream, a web stream, a NestJS `StreamableFile`, an RxJS Observable, or a generator. */
export type StreamKind = 'node' | 'web' | 'file' | 'observable' | 'generator'

/** The members of a Node.js stream that we use. Which of them exist depends on the kind of stream. */
interface NodeStreamLike {
  readable?: unknown
  writable?: unknown
  writableEnded?: unknown
  destroyed?: unknown
  destroy?(): void
}

/** The part of NestJS's `StreamableFile` that we use. */
interface StreamableFileLike {
  getStream(): unknown
}

const UNTIL_FINISHED = 'async (release, rows) => finished(await rows, release)'

/** For each kind of stream, the `deferRelease` option that holds the lock until the stream ends. */
export const DEFER_RELEASE_BY_KIND: Readonly<Record<StreamKind, string>> = {
  node: UNTIL_FINISHED,
  web: UNTIL_FINISHED,
  file: 'async (release, file) => finished((await file).getStream(), release)',
  observable: 'async (release, rows) => (await rows).pipe(finalize(release))',
  generator: `${UNTIL_FINISHED}, and return Readable.from(rows)`,
}

/**
 * Content types that suggest a body which is still being produced. A body made from a string does not match, because it
 * gets `text/plain;charset=UTF-8`, without the space.
 */
const STREAMED_CONTENT_TYPE = /^text\/event-stream|ndjson|^text\/plain; charset/i

/**
 * Returns undefined for ordinary data, and for a stream that has already ended. That a value works with `for await` does
 * not make it a stream, because many SDKs return a complete page of results that can also iterate over later pages.
 */
export function getStreamKind(value: object): StreamKind | undefined {
  if (isNodeStream(value)) return isOpen(value) ? 'node' : undefined
  if (isObservable(value)) return 'observable'
  if (isStreamableFile(value)) return 'file'

  const tag = getStringTag(value)
  if (tag === 'ReadableStream' || tag === 'WritableStream') return 'web'
  if (tag === 'Generator' || isAsyncGenerator(value)) return 'generator'
  return undefined
}

/** Packages such as readable-stream and minipass have a `Stream` class of their own. */
function isNodeStream(value: object): value is NodeStreamLike {
  return value instanceof Stream || (Symbol.asyncIterator in value && 'pipe' in value && 'readable' in value)
}

/**
 * Tests for the language's protocol, because a generator that was compiled for an older runtime has no string tag. That
 * also covers the iterator of a web stream.
 */
function isAsyncGenerator(value: object): boolean {
  return Symbol.asyncIterator in value && 'next' in value && 'return' in value
}

/**
 * Whether a stream can still produce or accept data. Not every returned stream can: an Express response has all its
 * data after `json()`, and some HTTP clients return streams that have already ended.
 */
function isOpen(stream: NodeStreamLike): boolean {
  const isActive = Boolean(stream.readable || (stream.writable && !stream.writableEnded))
  return isActive && !stream.destroyed
}

function getStringTag(value: object): unknown {
  return Symbol.toStringTag in value ? value[Symbol.toStringTag] : undefined
}

/**
 * RxJS tags its Observables with `Symbol.observable`, or with a string if that symbol has no polyfill. Redux stores
 * carry the same tag, but they lack `pipe`.
 */
export function isObservable(value: unknown): boolean {
  if (value === null || typeof value !== 'object') return false

  // The symbol is only a proposal, so TypeScript does not declare it.
  const tag = (Symbol as { observable?: symbol }).observable
  const isTagged = '@@observable' in value || (tag !== undefined && tag in value)
  return isTagged && 'pipe' in value
}

/** Compares the members and the name of the class, because NestJS is an optional peer that this file must not load. */
function isStreamableFile(value: object): boolean {
  if (!('getStream' in value && 'getHeaders' in value && 'errorHandler' in value)) return false

  let prototype: object | null = Object.getPrototypeOf(value)
  while (prototype !== null) {
    if (prototype.constructor?.name === 'StreamableFile') return true
    prototype = Object.getPrototypeOf(prototype)
  }
  return false
}

/**
 * Whether this is a web `Response` whose body is probably still being produced. Every body is a stream, even a complete
 * one, so the headers are the only evidence.
 */
export function isStreamingResponse(value: object): boolean {
  if (!isResponse(value)) return false
  if (value.type !== 'default' || !value.body || value.bodyUsed || value.headers.has('content-length')) return false

  const contentType = value.headers.get('content-type')
  return contentType === null || STREAMED_CONTENT_TYPE.test(contentType)
}

function isResponse(value: object): value is Response {
  return getStringTag(value) === 'Response'
}

/** Stops a rejected result from working on without the lock. Only a Node.js stream is ever destroyed. */
export function destroyStream(value: object, kind: StreamKind): void {
  const stream = kind === 'file' ? (value as StreamableFileLike).getStream() : value
  if (stream instanceof Stream) (stream as NodeStreamLike).destroy?.()
}
