'use strict'

require('./contract').contractOverRedis('three Redis', 3)
