-- KEYS[1] the queue of a lock; KEYS[2] its gate; behind them the lock, or all of its places
-- ARGV[1] the seat; ARGV[2] for how long its call has waited, in microseconds; ARGV[3] 1 if it would share the lock, else 0
-- returns how many stand before it; the number of the place that is left for it now, or 0; and when the first one expires, in ms, or -1
local QUEUE_LIFE_MS = 60000
local time = redis.call('TIME')
-- LT: if the clock has jumped back since the call came, its seat moves to where the present clock puts it.
redis.call('ZADD', KEYS[1], 'LT', time[1] * 1000000 + time[2] - ARGV[2], ARGV[1])
redis.call('PEXPIRE', KEYS[1], QUEUE_LIFE_MS)
local ahead, first = redis.call('ZRANK', KEYS[1], ARGV[1]), -1
local shared = ARGV[3] == '1' and ' shared'
local gate = shared and redis.call('PTTL', KEYS[2]) or -2
-- Those who may share a held lock join it at once, unless the gate is closed. A free lock is for the first one in the queue.
local before = ahead
for i = 3, #KEYS do
  local left = redis.call('PTTL', KEYS[i])
  local joins = shared and gate == -2 and string.sub(tostring(redis.pcall('GET', KEYS[i])), -7) == shared
  if joins or left == -2 and before == 0 then
    return {ahead, i - 2, 0}
  elseif left == -2 then
    before = before - 1
  elseif left ~= -1 and (first == -1 or left < first) then
    first = left
  end
end
return {ahead, 0, gate == -2 and first or gate}
