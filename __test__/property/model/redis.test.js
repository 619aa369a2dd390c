'use strict'

const { describe, test } = require('node:test')
const { useCluster } = require('../../../testbed/cluster')
const { check } = require('./history')
const { onServers } = require('./backends')
const { SIDE_BY_SIDE } = require('../../helpers/suite')

const COUNT = process.env.CI ? 30 : 8
/** Time really passes here. */
const STEPS = 25

for (const fencing of [false, true]) {
  describe(`random sequences of calls on three Redis servers, ${fencing ? 'with' : 'without'} fencing tokens`, {
    ...SIDE_BY_SIDE,
  }, () => {
    const cluster = useCluster(3)
    for (let seed = 1; seed <= COUNT; seed += 1) {
      test(`a random sequence of lock calls on real servers behaves as the reference model predicts (seed ${seed})`, () =>
        check(seed, () => onServers(cluster.urls, fencing), STEPS))
    }
  })
}
