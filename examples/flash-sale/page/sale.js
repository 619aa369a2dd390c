// Displays the progress of the sale, and suggests what to try next.

import { showCards } from './cards.js'
import { findFault, news } from './news.js'
import { act, allow, byId, follow, say, showRule } from './page.js'

/** More of each size would be too small to see. */
const MOST = 40

function show(seen) {
  const { sale, machines, locks } = seen
  const { isLocked, hasCrowd, ofEach, waiting } = sale
  showRule(isLocked, isLocked ? 'A lock makes them take turns.' : 'Nothing makes them take turns.')
  allow(byId('restock'), isLocked && waiting > 0 && ofEach < MOST)
  const result = byId('result')
  const [sentence, hint] = news(seen)
  say(result.children[0], sentence)
  say(result.children[1], hint)
  const isWrong = findFault(sale) !== undefined
  document.documentElement.classList.toggle('wrong', isWrong)
  result.classList.toggle('over', isWrong || (hasCrowd && waiting === 0))
  for (const id of ['left', 'sold', 'refused', 'waiting']) say(byId(id), sale[id])
  showShelf(sale)
  showCards(machines)
  const rows = locks.map(({ key, holders }) => newRow('td', [key, holders.join(', ')]))
  byId('locks').replaceChildren(newRow('th', ['Lock', 'Held by']), ...rows)
}

function newRow(tag, cells) {
  const row = document.createElement('tr')
  row.append(...cells.map((textContent) => Object.assign(document.createElement(tag), { textContent })))
  return row
}

/** A row for each size. During a restock, some sizes may have more shirts than others, whose rows then end in gaps. */
function showShelf({ shelf }) {
  const ofEach = Math.max(...shelf.map(({ buyers }) => buyers.length))
  const rows = byId('shelf')
  if (rows.childElementCount !== shelf.length * (ofEach + 1)) {
    rows.style.setProperty('--shirts', ofEach)
    rows.replaceChildren(
      ...shelf.flatMap(({ size }) => {
        const name = document.createElement('b')
        name.textContent = size
        return [name, ...Array.from({ length: ofEach }, () => document.createElement('i'))]
      }),
    )
  }
  shelf.forEach(({ buyers, yours }, row) => {
    for (let i = 0; i < ofEach; i++) {
      const people = buyers[i]
      const shirt = rows.children[row * (ofEach + 1) + i + 1]
      shirt.className = people > 1 ? 'twice' : yours === i ? 'yours' : people ? 'sold' : ''
      shirt.style.visibility = people === undefined ? 'hidden' : ''
      say(shirt, people > 1 ? people : '')
    }
  })
}

function ended() {
  say(byId('result').children[0], 'The demo has ended.')
  say(byId('result').children[1], 'Start it again in your terminal: npm run example -- flash-sale')
}

byId('crowd').onclick = () => act('buy', { buyers: 500 })
byId('one').onclick = () => act('buy', { buyers: 1 })
byId('restock').onclick = () => act('restock')
follow(show, ended)
