-- Adds a waiter to a lock's queue, unless it is there already, and reports whether it may try to acquire.
--
-- KEYS   the queue; the intent lock; then the lock, or all permits of a semaphore
-- ARGV   the waiter id; how long the waiter has waited, in us; 1 for shared mode, otherwise 0
-- Reply  an array of integers:
--        the number of waiters ahead of this one;
--        the ms until the first key expires or, if the intent lock blocks the waiter, until that does; -1 if no expiry
--        is known;
--        1 if every holder is known to notify the queue when it releases, otherwise 0;
--        then the index of each permit that is free for this waiter

local QUEUE_TTL_MS = 60000
local LONG_WAIT_US = 200000

-- Other libraries also write ids in hex, but none follows them with a process.
local function are_all_own_locks()
  local values = redis.pcall('MGET', unpack(KEYS, 3))
  for i = 1, #KEYS - 2 do
    if not string.find(values[i] or '', '^%x+ [^%s@]*@%S*:%d+$') then
      return false
    end
  end
  return true
end

-- The score is the time at which the wait began. With LT, a waiter that polls never loses its position, and moves
-- forward if the server's clock has jumped back since it was enqueued.
local time = redis.call('TIME')
redis.call('ZADD', KEYS[1], 'LT', time[1] * 1000000 + time[2] - ARGV[2], ARGV[1])
redis.call('PEXPIRE', KEYS[1], QUEUE_TTL_MS)

local ahead, min_ttl_ms = redis.call('ZRANK', KEYS[1], ARGV[1]), -1
local wants_shared = ARGV[3] == '1'
-- A PTTL of -2 means that the key does not exist, and -1 that it never expires.
local intent_ttl_ms = wants_shared and redis.call('PTTL', KEYS[2]) or -2

-- Free permits go to the waiters in queue order. But a shared waiter may acquire a lock that is held in shared mode
-- from any position, unless there is an intent lock.
local reply, unserved_ahead = {ahead, -1, 0}, ahead
for i = 3, #KEYS do
  local ttl_ms = redis.call('PTTL', KEYS[i])
  local may_share = wants_shared and intent_ttl_ms == -2 and is_shared(redis.pcall('GET', KEYS[i]))

  if may_share or ttl_ms == -2 and unserved_ahead == 0 then
    reply[#reply + 1] = i - 3
  elseif ttl_ms == -2 then
    unserved_ahead = unserved_ahead - 1
  end
  if ttl_ms >= 0 and (min_ttl_ms == -1 or ttl_ms < min_ttl_ms) then
    min_ttl_ms = ttl_ms
  end
end
reply[2] = intent_ttl_ms == -2 and min_ttl_ms or intent_ttl_ms

-- Only the first two waiters check the queue between their polls, and only a long wait makes that costly.
if ahead < 2 and tonumber(ARGV[2]) >= LONG_WAIT_US and are_all_own_locks() then
  reply[3] = 1
end
return reply
