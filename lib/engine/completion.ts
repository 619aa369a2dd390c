// The binary layout of a completion, which is how the native engine reports the result of a call or an event. Each
// completion is a fixed number of int32 fields in the buffer of the completion queue, so that nothing has to be
// allocated to pass it to JavaScript. src/binding/completion.rs writes completions, and `Client.dispatch` reads them.
//
// src/build.rs turns the entries of this table into Rust constants, so both sides always agree on the numbers. It
// parses the file line by line. Keep one entry on each line, and use no colon in an indented comment.
//
// The buffer always holds whole completions, which is why readers may assert that a field is a number.

export const Completion = Object.freeze({
  // The number of fields in one completion.
  WORDS: 12,

  // The offsets of the fields.
  CLIENT: 0,
  SLOT: 1,
  KIND: 2,
  CODE: 3, // the attempts of a grant, the outcome of a release, or the reason for a loss
  ID: 4, // four fields, most significant first
  TTL: 8,
  TOKEN: 9, // two fields, least significant first; 0 without fencing
  PERMIT: 11, // which permit of a semaphore was granted, counted from 0

  // The values of the field KIND.
  GRANTED: 1,
  CONTENDED: 2,
  UNAVAILABLE: 3,
  CANCELLED: 4,
  EXTENDED: 5,
  EXTEND_FAILED: 6,
  RELEASED: 7,
  LOST: 8,
  CONNECTED: 9,
  CONNECT_FAILED: 10,
  INSPECTED: 11,
  REPORTS: 12,
  TIMED_OUT: 13,
  UNDECIDED: 14,
  UNCONFIRMED: 15,

  // The CODE of a release to which too few nodes replied.
  UNKNOWN: 2,

  // The bit flags that JavaScript passes to the engine with an acquire.
  RENEW: 1,
  NO_WAIT: 2,
  HOLD_FOR_TTL: 4,
  SHARED: 8,
})

/** The kinds of completion with which a call fails. */
export type FailureKind = (typeof Completion)[
  | 'CONTENDED'
  | 'UNAVAILABLE'
  | 'TIMED_OUT'
  | 'UNDECIDED'
  | 'CANCELLED'
  | 'CONNECT_FAILED']

/** The kinds of completion with which `connect` and `inspect` succeed. */
export type QueryResultKind = (typeof Completion)['CONNECTED' | 'INSPECTED']
