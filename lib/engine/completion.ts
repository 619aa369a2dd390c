// A record is one answer of native code: some int32 words in the mailbox's buffer. This table has the places of the words, the kinds
// of records, and the flags of an acquire. The build makes Rust constants of it, so each line has one number.

export const Completion = Object.freeze({
  WORDS: 12,

  CLIENT: 0,
  SLOT: 1,
  KIND: 2,
  CODE: 3, // attempts for a grant; the result of a release; the reason of a loss
  ID: 4, // four words, big-endian
  TTL: 8,
  TOKEN: 9, // two words; 0 without fencing
  PERMIT: 11, // from 0, if several may hold the key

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

  UNKNOWN: 2, // the result of a release without answer

  RENEW: 1,
  NO_WAIT: 2,
  KEEP: 4,
  SHARED: 8,
})
