// A card for each lock server, each shop process and the warehouse, with the buttons that break it.

import { act, allow, byId, say } from './page.js'

const cards = new Map()

function newCard({ name }) {
  const card = byId('card').content.cloneNode(true).firstElementChild
  const [title, , freeze, kill] = card.children
  title.textContent = name
  const change = (other) => () => act('change', { name, state: card.className.includes(other) ? 'running' : other })
  freeze.onclick = change('frozen')
  kill.onclick = change('killed')
  byId('machines').append(card)
  cards.set(name, card)
  return card
}

export function showCards(machines) {
  for (const machine of machines) {
    const { kind, name, state, sold, isBusy } = machine
    const card = cards.get(name) ?? newCard(machine)
    const [, news, freeze, kill] = card.children
    card.className = `${state} ${isBusy && state === 'running' ? 'busy' : ''}`
    if (kind !== 'process') say(news, state)
    else say(news, state === 'running' ? `sold ${sold}` : `${state}, sold ${sold}`)
    say(freeze, state === 'frozen' ? 'Wake' : 'Freeze')
    say(kill, state === 'killed' ? 'Start' : 'Kill')
    allow(freeze, state === 'running' || state === 'frozen')
    allow(kill, state !== 'starting')
    for (const button of [freeze, kill]) button.ariaLabel = `${button.textContent} ${name}`
  }
}
