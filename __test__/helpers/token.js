'use strict'

/** The fencing token of a lock, or undefined if its instance has no fencing. For code that runs with and without. */
function findToken(lock) {
  return 'fencingToken' in lock ? lock.fencingToken : undefined
}

module.exports = { findToken }
