'use strict'

// The settings of the table of features that CI leaves out.

const { describeFeaturesIn } = require('../contract/features')
const { SETTINGS_IN_CI, settings } = require('../contract/settings')

for (const name of Object.keys(settings).filter((name) => !SETTINGS_IN_CI.includes(name))) describeFeaturesIn(name)
