// Runs one compiled sample: `node run-sample.mjs FILE [DRIVER NAME]`.
//
// A sample without a driver is a program, and must end by itself. A sample that only exports classes or functions has a
// driver in drivers/, at the path of its page. The driver's default export maps the sample's file name to a function
// that uses the exports and asserts what the page promises:
//
//   export default {
//     'pdf.service.ts': async ({ PdfService }, { startApp }) => {
//       const app = await startApp({ providers: [PdfService] })
//       assert.equal(await app.get(PdfService).render('7'), 'invoice-7.pdf')
//     },
//   }

import { createRequire } from 'node:module'
import { fileURLToPath, pathToFileURL } from 'node:url'
import { Child } from '../../../testbed/child.js'
import { PATIENT } from '../../helpers/timeouts.js'

const [, , file, driverFile, name] = process.argv
const require = createRequire(file)
const nodes = process.env.QUORLOCK_TEST_NODES.split(',')
const apps = []

const tools = {
  /** The URLs of the three servers. `redis://localhost:6379` in a sample is the first. */
  nodes,
  /** Loads a package as the sample would. */
  require,
  /** Imports another sample of the page, such as `./orders.service.js`. */
  load: (specifier) => import(new URL(specifier, pathToFileURL(file)).href),
  startApp,
  /** Runs the sample in another process, with this function of another driver, and returns its `Child`. */
  startChild: (driverUrl, name, env) =>
    new Child(import.meta.filename, { args: [file, fileURLToPath(driverUrl), name], env }),
}

const sample = await import(pathToFileURL(file).href)

if (driverFile) {
  const { default: drivers } = await import(pathToFileURL(driverFile).href)
  await drivers[name](sample, tools)
  for (const app of apps) await app.close()
  process.exit() // the sample may have connections of its own
}

/**
 * Starts a Nest application from a module class, or from module metadata, to which `RedlockModule` is added. With
 * `listen`, it serves HTTP at `await app.getUrl()`.
 */
async function startApp(module, { listen = false, logger = ['error'] } = {}) {
  const { Module } = require('@nestjs/common')
  const { NestFactory } = require('@nestjs/core')
  const { RedlockModule } = require('quorlock/nestjs')

  let root = module
  if (typeof module !== 'function') {
    root = class AppModule {}
    const locks = RedlockModule.forRoot({ nodes: nodes[0], ...PATIENT })
    Module({ ...module, imports: [locks, ...(module.imports ?? [])] })(root)
  }

  const app = await NestFactory.create(root, { logger, abortOnError: false })
  apps.push(app)
  await (listen ? app.listen(0, '127.0.0.1') : app.init())
  return app
}
