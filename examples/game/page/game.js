// Displays the state of the game, and the result of each button.

import { act, allow, byId, follow, say, showRule } from './page.js'
import { judge } from './verdicts.js'

/** Fills a list, reusing its elements so that the layout does not shift. */
function list(id, rows) {
  const parent = byId(id)
  while (parent.children.length > rows.length) parent.lastChild.remove()
  while (parent.children.length < rows.length) {
    const item = document.createElement('li')
    item.append(document.createElement('strong'), ' ', document.createElement('span'))
    parent.append(item)
  }
  rows.forEach(([text, more = ''], i) => {
    const [strong, span] = parent.children[i].children
    say(strong, text)
    say(span, more)
  })
}

const showPlaces = (seats) =>
  list(
    'places',
    Array.from({ length: Math.max(10, seats.length) }, (_, i) => [seats[i] ?? 'free']),
  )

function showVerdict(element, { text, isWrong = false }) {
  say(element, text)
  element.classList.toggle('wrong', isWrong)
}

function show(state) {
  const { combat, place, seats, treasury, rewards, zones, next, isOneAway } = state
  const { isLocked, isOver, hasBegun } = combat
  const verdicts = judge(state)
  showRule(isLocked, verdicts.rule.text)
  showVerdict(byId('rule'), verdicts.rule)
  showVerdict(byId('news').children[0], verdicts.battle)
  say(byId('news').children[1], verdicts.battle.hint)
  showVerdict(byId('taken'), { ...verdicts.battle, text: seats.length })
  say(byId('where'), `in the battle of ${place}`)
  showPlaces(seats)
  say(byId('gold'), treasury.gold)
  showVerdict(byId('treasury'), verdicts.treasury)
  say(byId('turn'), combat.played)
  showVerdict(byId('turns'), verdicts.turns)
  allow(byId('kill'), hasBegun && !isOver && !isOneAway)
  allow(byId('join'), isLocked && !isOver)
  const paid = rewards?.map((reward) => [reward.player, `${reward.gold} gold in ${reward.place}`])
  list('rewards', paid ?? [['none yet', 'after the last turn']])
  showVerdict(byId('zones'), verdicts.zones)
  say(byId('events'), `The last ones came at most ${zones.late.toFixed(1)} s late. Next: ${next.join(', ')}.`)
}

function ended() {
  say(byId('news').children[0], 'The demo has ended.')
  say(byId('news').children[1], 'Start it again in your terminal: npm run example -- game')
}

for (const id of ['join', 'withdraw', 'kill']) byId(id).onclick = () => act(id)
byId('open').onclick = () => act('open', { isLocked: !byId('unlocked').checked })
showPlaces([]) // reserves the space, so that the layout does not shift
follow(show, ended)
