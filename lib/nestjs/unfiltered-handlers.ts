// Warns if lock errors may reach clients as "Internal server error". Nest applies no global filters to gateways, nor to
// the microservice of a hybrid application unless that has `inheritAppConfig`.
//
// We cannot close this gap ourselves, because a filter that we put on the user's classes would take precedence over
// their own global ones. Nor can we check the setting at start-up, since `connectMicroservice()` keeps it where no
// provider can read it. So we wait for a lock error that our filter does not receive. The application may have handled
// that error itself, which is why the warning only states a condition.

import type { HttpAdapterHost, ModulesContainer } from '@nestjs/core'
import type { InstanceWrapper } from '@nestjs/core/injector/instance-wrapper'
import type { Redlock } from '../redlock'
import { setImmediate } from '../runtime/clock'
import { PARTS } from '../runtime/symbols'
import type { WriteLog } from './logger'
import { findClassWithMethod } from './method-metadata'
import { isUnanswered, RedlockExceptionFilter } from './redlock-exception.filter'

const MESSAGE_HANDLER_METADATA = 'microservices:pattern'
const GATEWAY_HANDLER_METADATA = 'websockets:message_mapping'
const FILTERS_METADATA = '__exceptionFilters__'

const CONSEQUENCE = 'fails to get a lock, its client may see only "Internal server error"'

/** Warns at most once, after the first lock error that RedlockExceptionFilter has not answered. */
export function watchForUnfilteredHandlers(
  redlock: Redlock,
  container: ModulesContainer,
  adapterHost: HttpAdapterHost,
  warn: WriteLog,
): void {
  let hasChecked = false

  redlock[PARTS]().emitter.observe('failure', async (error) => {
    if (hasChecked) return

    // The event comes before the call rejects, so the error has yet to reach the filter.
    await new Promise((resolve) => setImmediate(resolve))
    if (hasChecked || !isUnanswered(error)) return

    hasChecked = true
    for (const message of listWarnings(container, adapterHost)) await warn(message)
  })
}

function* listWarnings(container: ModulesContainer, { httpAdapter }: HttpAdapterHost): Generator<string> {
  const modules = [...container.values()]

  const controllers = modules.flatMap((module) => [...module.controllers.values()])
  const controller = findClassWithMethod(controllers.filter(lacksFilter), MESSAGE_HANDLER_METADATA)
  // Without an HTTP server, the application is a plain microservice, which does use global filters.
  if (controller !== undefined && httpAdapter) {
    yield `if a message handler, as in ${controller}, ${CONSEQUENCE}. Unless you have done so, pass ` +
      '{ inheritAppConfig: true } to connectMicroservice(), or add @UseFilters(RedlockExceptionFilter) to the controller'
  }

  const providers = modules.flatMap((module) => [...module.providers.values()])
  const gateway = findClassWithMethod(providers.filter(lacksFilter), GATEWAY_HANDLER_METADATA)
  if (gateway !== undefined) {
    yield `if a gateway's handler, as in ${gateway}, ${CONSEQUENCE}. Unless you have done so, add ` +
      '@UseFilters(RedlockExceptionFilter) to the gateway'
  }
}

/** Whether the class has no `@UseFilters()` with our filter, which may be given as a class or as an instance. */
function lacksFilter({ metatype }: InstanceWrapper): boolean {
  const filters: unknown[] = (metatype && Reflect.getMetadata?.(FILTERS_METADATA, metatype)) ?? []
  return !filters.some((filter) => filter === RedlockExceptionFilter || filter instanceof RedlockExceptionFilter)
}
