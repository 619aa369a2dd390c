'use strict'

require('./contract').contractOverMemory()
