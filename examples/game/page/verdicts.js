// What the page says about the game. Each verdict is `{ text, isWrong }`, and follows from the rows in the database.

const PLACES = 10
const FIRST_GOLD = 1000

const wrong = (text) => ({ text, isWrong: true })

export function judge(state) {
  const battle = judgeBattle(state)
  return {
    rule: judgeRule(state.combat, battle),
    battle,
    treasury: judgeTreasury(state),
    turns: judgeTurns(state),
    zones: judgeZones(state.zones),
  }
}

function judgeRule({ isLocked }, battle) {
  if (!isLocked) return { text: 'Without the lock, several of them can get it.' }
  if (battle.isWrong) return wrong('The lock is on, and the battle still went wrong.')
  return { text: 'The lock gives it to one of them.' }
}

function judgeBattle({ combat, seats, placesTaken, news: { joined } }) {
  const { isLocked, isOver, hasBegun } = combat
  const hint = isLocked
    ? 'That must never happen with the lock.'
    : 'Nothing made them take turns. Now try it with the lock.'
  if (seats.length > PLACES || (hasBegun && seats.length < PLACES)) {
    return { ...wrong(`${seats.length} players are in a battle for ten.`), hint }
  }
  if (placesTaken < seats.length) return { ...wrong('Some players share a place.'), hint }

  if (isOver) return { text: 'This battle is over.', hint: 'Press "New battle" to start another one.' }
  if (!hasBegun)
    return { text: '20 players want ten places.', hint: 'This page slows them down, so that you can watch.' }
  if (!isLocked) return { text: 'Ten are in, by luck.', hint: 'Nothing made them take turns. Try another battle.' }
  if (!joined) return { text: 'Ten are in, ten are not.', hint: 'Nobody shares a place. Now try it without the lock.' }
  if (joined.seat) return { text: `You have place ${joined.seat}.`, hint: 'There was still one free.' }
  return { text: 'All ten places are taken.', hint: 'You are the eleventh, so you are not in. Nobody lost a place.' }
}

function judgeTreasury({ treasury, news }) {
  const { gold, withdrawn, withdrawals, days } = treasury
  if (withdrawals > days) return wrong('The guild has withdrawn more than once in a day.')
  if (gold + withdrawn !== FIRST_GOLD)
    return wrong(`${withdrawn} of ${FIRST_GOLD} gold were withdrawn, but ${gold} are left.`)
  if (!news.withdrawn) return { text: 'One withdrawal a day is allowed.' }

  const { paid, refused } = news.withdrawn
  if (withdrawals === 0 || paid.length > 1) {
    return wrong(`Officers paid: ${paid.length} of 2. Withdrawals in the database: ${withdrawals}.`)
  }
  if (paid.length === 0) return { text: 'Both were refused: the guild has withdrawn today.' }
  return {
    text: `${paid[0]} has 100 gold. ${refused[0]} asked at the same moment and was refused: one withdrawal a day.`,
  }
}

function judgeTurns({ combat, turnPids, news: { killed } }) {
  if (turnPids.length !== combat.played) {
    return wrong(`Turns counted: ${combat.played}. Turns in the database: ${turnPids.length}.`)
  }
  if (combat.isOver) return { text: 'The battle is over.' }
  if (!killed) return { text: 'Three game processes could play each turn. One does.' }

  const { number, pid, turn } = killed
  if (!pid) return { text: 'No process was found in the middle of a turn, so none was killed.' }
  const playedBy = turnPids[turn - 1]
  if (playedBy === pid) return { text: `Game process ${number} was killed just after it had finished turn ${turn}.` }
  const rest = playedBy ? 'Another one played it again, and it counts once.' : 'The turn is not played yet.'
  return { text: `Game process ${number} was killed in turn ${turn}. ${rest}` }
}

function judgeZones({ all, planned }) {
  if (planned < all) return wrong(`${planned} of ${all} zones have their next event`)
  return { text: `All ${all} zones have their next event` }
}
