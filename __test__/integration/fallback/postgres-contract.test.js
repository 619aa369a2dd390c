'use strict'

const { describeProviderContract } = require('../../contract/provider-contract')
const { openProvider, usePostgres } = require('./postgres')

const server = usePostgres()

describeProviderContract('a PostgresLockProvider', {
  hasTickets: false,
  open: async (t) => ({ locks: openProvider(t, server.url, { answerTimeout: 20_000 }).provider }),
})
