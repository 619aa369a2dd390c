// The game as the web page runs it. It is the unchanged service, except that some combats are filled without a lock.

import { withoutLock } from '../../shared/without-lock.mjs'
import { RegistrationService } from '../dist/combats/registration.service.js'

const { register } = RegistrationService.prototype
RegistrationService.prototype.register = async function (combatId, playerId) {
  const [combat] = await this.database.query('SELECT is_locked FROM combats WHERE id = $1', [combatId])
  const redlock = combat?.is_locked === false ? withoutLock : this.redlock
  return register.call(Object.create(this, { redlock: { value: redlock } }), combatId, playerId)
}

await import('../dist/main.js')
