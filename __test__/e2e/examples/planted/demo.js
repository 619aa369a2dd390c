'use strict'

// Preloaded into every process of the demo, where it plants the fault that PLANTED names.

const { writeFileSync } = require('node:fs')
const { Redlock } = require('../../../..')
const { RedisServer } = require('../../../../testbed/redis-server')
const { sleep } = require('../../../../testbed/wait')

const { withLock } = Redlock.prototype
const { kill } = RedisServer.prototype

const faults = {
  'no lock'() {
    Redlock.prototype.withLock = (_key, _ttl, work) => work()
  },

  'stolen stock'() {
    Redlock.prototype.withLock = function (...args) {
      writeFileSync(process.env.STOCK, '0'.padEnd(8), { flag: 'r+' })
      return withLock.apply(this, args)
    }
  },

  'closed client'() {
    let firstSale
    Redlock.prototype.withLock = async function (...args) {
      if (!firstSale) {
        firstSale = withLock.apply(this, args)
        return firstSale
      }
      await firstSale
      await this.close()
      return withLock.apply(this, args)
    }
  },

  crash() {
    Redlock.prototype.withLock = () => process.exit(7)
  },

  'slow kill'() {
    RedisServer.prototype.kill = async function () {
      await sleep(2000)
      return kill.call(this)
    }
  },
}

faults[process.env.PLANTED]?.()
