-- Acquires, extends or releases one key in shared mode, for one or more holders.
--
-- The holders are a sorted set of lock values, scored by their expiry in ms. The lock's key has the value of one of
-- them. It outlives all of them, with a slack of up to 50 ms so that the next holders need not extend it.
--
-- A server that is out of memory refuses a script only at its first write, and only if that may need memory. The writes
-- are ordered so that such a server refuses new holders, but lets the present ones extend and release.
--
-- KEYS   the lock; its holders; and then
--        to acquire: the intent lock
--        to release: the queue, if a waiter is to be notified
--        to repair one holder after a restart: an unused key, and the key of the grant mark
-- ARGV   the TTL in ms, or 0 to release; the value of each holder; and then
--        with a queue: the waiter id of each holder
--        with a grant mark: the server's incarnation
-- Reply  an array with one entry for each holder:
--        2            it was added to the holders
--        1            it was a holder already
--        a waiter id  instead of 1, if the last holders have released and this waiter was notified
--        -1           an operator has revoked the lock
--        -2           not repaired: it is no holder, and the grant mark holds the server's incarnation, so another
--                     client may have held the lock since the restart
--        0            otherwise

local value, ttl_ms = redis.pcall('GET', KEYS[1]), tonumber(ARGV[1])
local slack_ms = math.min(math.floor(ttl_ms / 8), 50)
local mark = KEYS[4]
local intent, queue = ttl_ms > 0 and not mark and KEYS[3], ttl_ms == 0 and KEYS[3]
local count = mark and 1 or queue and (#ARGV - 1) / 2 or #ARGV - 1
local replies = {}

local function reply_to_all(reply)
  for i = 2, count + 1 do
    replies[i - 1] = reply
  end
  return replies
end

-- Ends the script once the lock has no holder left.
local function notify_and_reply()
  local notified = queue and notify_head(KEYS[1], queue)
  for i = 1, notified and count or 0 do
    replies[i] = replies[i] == 1 and notified or replies[i]
  end
  return replies
end

if queue then
  redis.pcall('ZREM', queue, unpack(ARGV, count + 2))
end

-- The grant mark, a value that is no shared lock, and the intent lock each refuse the request.
if mark and redis.pcall('GET', mark) == ARGV[#ARGV] then
  if not is_shared(value) or not redis.call('ZRANK', KEYS[2], ARGV[2]) then
    return reply_to_all(-2)
  end
end
if type(value) == 'table' then
  return string.find(value.err, 'WRONGTYPE', 1, true) and reply_to_all(0) or value
elseif value and not is_shared(value) then
  return reply_to_all(value == string.rep('f', 32) and -1 or 0)
end
if intent and redis.call('EXISTS', intent) == 1 then
  return reply_to_all(0)
end

-- Read the clock before writing the lock, because a server that refuses TIME would not undo the write.
local time = ttl_ms > 0 and redis.call('TIME')
if not value then
  if ttl_ms > 0 then
    redis.call('SET', KEYS[1], ARGV[2], 'PX', ttl_ms + slack_ms)
  end
  -- Any holders are stale: their key was deleted, and other clients may have held it since.
  redis.call('DEL', KEYS[2])
elseif not intent then
  -- Removes nothing, but is a first write that needs no memory.
  redis.call('ZREM', KEYS[2], '')
end

-- Release. The key needs no change unless it has the value of a holder that releases.
if ttl_ms == 0 then
  local is_value_stale = false
  for i = 2, count + 1 do
    replies[i - 1] = redis.call('ZREM', KEYS[2], ARGV[i])
    is_value_stale = is_value_stale or value == ARGV[i]
  end
  if not is_value_stale then
    return value and replies or notify_and_reply()
  end
end

time = time or redis.call('TIME')
local now_ms = time[1] * 1000 + math.floor(time[2] / 1000)

-- Acquire or extend. The key needs no change if it lives long enough.
if ttl_ms > 0 then
  for i = 2, count + 1 do
    replies[i - 1] = 1 + redis.call('ZADD', KEYS[2], 'GT', now_ms + ttl_ms, ARGV[i])
  end
  if not value then
    redis.call('PEXPIRE', KEYS[2], ttl_ms + slack_ms)
  end
  if not value or redis.call('PTTL', KEYS[1]) >= ttl_ms then
    return replies
  end
end

-- Drop expired holders, and give the key the value and expiry of the holder that expires last.
redis.call('ZREMRANGEBYSCORE', KEYS[2], '-inf', now_ms)
local last_holder = redis.call('ZRANGE', KEYS[2], -1, -1, 'WITHSCORES')
if last_holder[1] then
  local key_ttl_ms = last_holder[2] - now_ms + slack_ms
  redis.call('SET', KEYS[1], last_holder[1], 'PX', key_ttl_ms)
  redis.call('PEXPIRE', KEYS[2], key_ttl_ms)
else
  redis.call('DEL', KEYS[1])
  return notify_and_reply()
end
return replies
