'use strict'

require('./contract').contractOverRedis('one Redis', 1)
