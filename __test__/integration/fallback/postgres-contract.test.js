'use strict'

const { describeProviderContract } = require('../../contract/provider-contract')
const { openProvider, usePostgres } = require('./postgres')
const { freePort } = require('../../../testbed/ports')

const server = usePostgres()

describeProviderContract('a PostgresLockProvider', {
  hasTickets: false,
  open: async (t, options) => ({ locks: openProvider(t, server.url, options).provider }),
  openInOutage: async (t) => openProvider(t, `postgres://127.0.0.1:${await freePort()}`).provider,
})
