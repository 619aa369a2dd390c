'use strict'

// The RabbitMQ recipe needs a broker, so it only runs in __test__/nightly/rabbitmq.test.js.

const { test } = require('node:test')
const { buildService } = require('./build')

test('the samples of the RabbitMQ recipe compile', async () => {
  await buildService(['main.ts'], ['docs/recipes/rabbitmq.md'])
})
