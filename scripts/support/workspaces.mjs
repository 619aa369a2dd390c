// The folders with their own package.json and lock file. Third-party packages that only tests and examples need stay
// out of the package itself.

export const workspaces = [
  '.',
  '__test__/fixtures/peers',
  '__test__/fixtures/peers/nest-10',
  '__test__/fixtures/peers/nest-11',
  '__test__/fixtures/peers/nest-12',
  '__test__/fixtures/peers/tools',
  '__test__/integration/metrics',
  '__test__/integration/prisma',
  '__test__/e2e/recipes',
  'docs',
  'examples/flash-sale',
  'examples/game',
  'examples/inventory',
]
