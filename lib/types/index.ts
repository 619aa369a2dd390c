// The types of the public API. `lib/index.ts` says which of them the package exports.

export type * from './lock'
export type * from './nodes'
export type * from './options'
export type * from './status'
