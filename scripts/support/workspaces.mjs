// The folders with their own package.json and lock file. Third-party packages that only tests and examples need stay
// out of the package itself.

export const workspaces = [
  '.',
  'testbed/packages',
  'testbed/packages/nest-10',
  'testbed/packages/nest-11',
  'testbed/packages/nest-12',
  'testbed/packages/tools',
  'testbed/packages/vendure',
  'docs',
  'examples/flash-sale',
  'examples/game',
  'examples/inventory',
]
