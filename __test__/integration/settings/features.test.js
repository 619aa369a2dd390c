'use strict'

// The settings of the table of features that CI checks. nightly/features.test.js has the others.

const { describeFeaturesIn } = require('../../contract/features')
const { SETTINGS_IN_CI } = require('../../contract/settings')

for (const name of SETTINGS_IN_CI) describeFeaturesIn(name)
