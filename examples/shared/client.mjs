// Talks to the processes of a service over HTTP.

const LIMIT_MS = 60_000
const UNREACHABLE = { status: 503, retryAfter: 0.5 }

export class Client {
  #applications
  #turn = 0
  /** `{ application, method, path, body, startedAt }`, one for each request that a process has yet to answer. */
  unanswered = new Set()

  /** Each request goes to the next process that runs, as with a load balancer. */
  constructor(...applications) {
    this.#applications = applications
  }

  get(path) {
    return this.#send('GET', path)
  }

  post(path, body = {}, headers = {}) {
    const json = { 'content-type': 'application/json', ...headers }
    return this.#send('POST', path, { headers: json, body: JSON.stringify(body) })
  }

  /**
   * Resolves with `{ status, body, retryAfter, application }`. If a process ends before its answer, another one gets the request, as with
   * nginx and `proxy_next_upstream error timeout non_idempotent`. If no other runs, the status is 503.
   */
  async #send(method, path, options, asked = []) {
    const running = this.#applications.filter((one) => !one.gone.aborted && !asked.includes(one))
    if (running.length === 0) return { ...UNREACHABLE, body: { code: 'UNREACHABLE', message: 'no process answers' } }
    const application = running[this.#turn++ % running.length]
    const request = { application, method, path, body: options?.body, startedAt: performance.now() }
    this.unanswered.add(request)

    try {
      const signal = AbortSignal.any([AbortSignal.timeout(LIMIT_MS), application.gone])
      const response = await fetch(`${application.url}${path}`, { method, ...options, signal })
      const isJson = response.headers.get('content-type')?.includes('json')
      const body = isJson ? await response.json() : await response.text()
      const retryAfter = Number(response.headers.get('retry-after') ?? Number.NaN)
      return { status: response.status, body, retryAfter, application }
    } catch {
      return this.#send(method, path, options, [...asked, application])
    } finally {
      this.unanswered.delete(request)
    }
  }
}
