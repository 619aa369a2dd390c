// Helpers for both web pages, which display the launcher's state and send button presses back to it.

export const byId = (id) => document.getElementById(id)

/** Only touches the element if the text differs, because screen readers announce every change. */
export function say(element, text) {
  if (element.textContent !== String(text)) element.textContent = text
}

/** Disables a button instead of hiding it, so that the layout does not shift. */
export function allow(button, isAllowed) {
  button.disabled = !isAllowed
}

/** Asks the launcher to run an action. */
export const act = (name, body = {}) =>
  fetch(`/do/${name}`, { method: 'POST', headers: { 'content-type': 'application/json' }, body: JSON.stringify(body) })

let isSwitching = false
byId('unlocked').onchange = async ({ target }) => {
  isSwitching = true
  await act('open', { isLocked: !target.checked })
  isSwitching = false
}

/** Shows whether the lock is switched on, in the title, the colour and the switch. */
export function showRule(isLocked, rule) {
  say(byId('rule'), rule)
  document.documentElement.classList.toggle('unlocked', !isLocked)
  if (!isSwitching) byId('unlocked').checked = !isLocked
}

/** Shows an error of the launcher above the page, because the numbers below may no longer be true. */
function showFailure(message) {
  if (!byId('failure')) {
    const banner = Object.assign(document.createElement('p'), { id: 'failure', role: 'alert' })
    document.querySelector('main').prepend(banner)
  }
  say(byId('failure'), `Something failed, so this page may be wrong. Your terminal has the details: ${message}`)
}

/** Calls `show` with the data of each event, and `away` when the program has ended. */
export function follow(show, away) {
  const events = new EventSource('/events')
  events.onmessage = ({ data }) => show(JSON.parse(data))
  events.addEventListener('failure', ({ data }) => showFailure(JSON.parse(data)))
  events.onerror = away
}
