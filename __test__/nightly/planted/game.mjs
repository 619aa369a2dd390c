// A process of the game in which every rule is broken, each in a way that the load test must notice.

import { Tables1765000000000 as Tables } from '../../../examples/game/dist/database/tables.js'

const trigger = (name, when, body) => `
  CREATE FUNCTION ${name}() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN ${body}; RETURN NEW; END $$;
  CREATE TRIGGER ${name} BEFORE ${when} EXECUTE FUNCTION ${name}()`

const FAULTS = [
  trigger('lose_gold', "UPDATE ON players FOR EACH ROW WHEN (NEW.id = 'player-0')", 'NEW.gold := OLD.gold'),
  trigger('fail_trip', "UPDATE OF town ON players FOR EACH ROW WHEN (NEW.id = 'player-1')", "RAISE 'planted'"),
  trigger('hide_conflicts', 'UPDATE ON players FOR EACH ROW', 'NEW.version := 1'),
  'ALTER TABLE seats DROP CONSTRAINT seats_pkey',
  // The combats that players register for are numbered from 101.
  trigger('widen_race', 'INSERT ON seats FOR EACH ROW WHEN (NEW.combat_id IN (101, 102))', 'PERFORM pg_sleep(0.1)'),
  trigger(
    'delay_turn',
    'INSERT ON turns FOR EACH ROW WHEN (NEW.combat_id = 121)',
    "NEW.began_at := now() + interval '1 h'; NEW.ended_at := NEW.began_at + interval '1 s'",
  ),
  'ALTER TABLE withdrawals DROP CONSTRAINT withdrawals_pkey',
  trigger('fail_payment', 'INSERT ON rewards FOR EACH ROW WHEN (NEW.combat_id = 1)', "RAISE 'planted'"),
  // The first zone is stuck at an event of an hour ago, which happens again and again.
  'ALTER TABLE zone_events DROP CONSTRAINT zone_events_pkey',
  "UPDATE zones SET next_event_at = now() - interval '1 h' WHERE id = 1",
  trigger('stick_zone', 'UPDATE ON zones FOR EACH ROW WHEN (NEW.id = 1)', 'RETURN NULL'),
]

const { up } = Tables.prototype
Tables.prototype.up = async function (runner) {
  await up.call(this, runner)
  for (const fault of FAULTS) await runner.query(fault)
}

process.on('exit', () => {
  process.exitCode = 3
})

// Each process has locks of its own, which exclude nobody in the other processes.
process.env.QUORLOCK_NODES = 'memory'

// The payment that fails is given up at once, and not after ten retries.
const { RewardsService } = await import('../../../examples/game/dist/rewards/rewards.service.js')
const { send } = RewardsService.prototype
RewardsService.prototype.send = async function (manager, combatId) {
  await send.call(this, manager, combatId)
  if (combatId === 1) await manager.query(`UPDATE pgboss.job SET retry_limit = 0 WHERE data = '{"combatId": 1}'`)
}

await import('../../../examples/game/dist/main.js')
