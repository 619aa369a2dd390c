// `npm run example -- flash-sale` sets up what the example needs, and starts it. Any further arguments are passed to the
// example.

import { runCommand } from './support/command.mjs'

const examples = ['flash-sale', 'game']

const [name, ...args] = process.argv.slice(2)
if (!examples.includes(name)) {
  process.stderr.write(`Usage: npm run example -- ${examples.join(' | ')} [options]\n`)
  process.stderr.write('The inventory example runs on its own: see examples/inventory/README.md\n')
  process.exit(2)
}

const isHelp = args.includes('--help') || args.includes('-h')
await run('scripts/setup.mjs', isHelp ? 'addon' : name)
await run(`examples/${name}/run/main.mjs`, ...args)

async function run(...words) {
  const { code } = await runCommand(process.execPath, words, { stream: true })
  if (code !== 0) process.exit(code)
}
