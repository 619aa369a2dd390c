'use strict'

// The RabbitMQ recipe needs a broker, so it only runs in __test__/nightly/rabbitmq.test.js.

const { test } = require('node:test')
const { buildService } = require('./build')

for (const version of [10, 11, 12]) {
  test(`the samples of the RabbitMQ recipe compile with Nest ${version}`, () => {
    const packages = { '.': ['@types'], [`testbed/packages/nest-${version}`]: ['@nestjs', 'reflect-metadata', 'rxjs'] }
    buildService(['main.ts'], ['docs/recipes/rabbitmq.md'], packages)
  })
}
