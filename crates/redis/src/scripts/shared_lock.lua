-- Acquires, extends or releases one key in shared mode, for one or more holders.
--
-- The holders are a sorted set of lock values, scored by their expiry in ms. The lock's key has the value of one of
-- them. It outlives all of them, with a slack of up to 50 ms so that the next holders need not extend it.
--
-- A server that is out of memory refuses a script only at its first write, and only if that may need memory. The writes
-- are ordered so that such a server refuses new holders, but lets the present ones extend and release.
--
-- KEYS   the lock; its holders; and then, optionally,
--        to acquire: the intent lock, which the new holders must respect
--        to extend:  the key of the grant mark, if one holder is repaired after a restart
--        to release: the queue, if a waiter is to be notified
-- ARGV   "acquire", "extend" or "release"; the number of holders; the value of each holder; and then
--        to acquire: the TTL in ms
--        to extend:  the TTL in ms; with a grant mark, the server's incarnation
--        to release: with a queue, the waiter id of each holder that is still enqueued
-- Reply  an array with one entry for each holder:
--        2            it was added to the holders
--        1            it was a holder already
--        a waiter id  instead of 1, if the last holders have released and this waiter was notified
--        -1           an operator has revoked the lock
--        -2           not repaired: it is no holder, and the grant mark holds the server's incarnation, so another
--                     client may have held the lock since the restart
--        -4           not acquired, because of the intent lock
--        0            otherwise
--
-- With "acquire_all", the script instead acquires several keys for one holder, or none of them.
--
-- KEYS   for each key: the lock; its holders; its intent lock
-- ARGV   "acquire_all"; 1; the holder's value; the TTL in ms
-- Reply  an array with one entry for each key: as above, or -3 if the key was skipped

-- The reply if this value or the intent lock refuses a request, or the error with which the value was read.
local function find_refusal(value, intent)
  if type(value) == 'table' then
    return string.find(value.err, 'WRONGTYPE', 1, true) and 0 or value
  elseif value and not is_shared(value) then
    return value == string.rep('f', 32) and -1 or 0
  end
  return intent and redis.call('EXISTS', intent) == 1 and -4
end

local function update_lock(KEYS, ARGV)
  local operation, count = ARGV[1], tonumber(ARGV[2])
  local holders, first_extra_arg = {unpack(ARGV, 3, count + 2)}, count + 3

  local is_release = operation == 'release'
  local intent = operation == 'acquire' and KEYS[3]
  local mark = operation == 'extend' and KEYS[3]
  local queue = is_release and KEYS[3]
  local ttl_ms = not is_release and tonumber(ARGV[first_extra_arg])
  local slack_ms = ttl_ms and math.min(math.floor(ttl_ms / 8), 50) or 0

  local value = redis.pcall('GET', KEYS[1])
  local replies = {}

  local function reply_to_all(reply)
    for i = 1, count do
      replies[i] = reply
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

  if queue and ARGV[first_extra_arg] then
    redis.pcall('ZREM', queue, unpack(ARGV, first_extra_arg))
  end

  -- The grant mark, a value that is no shared lock, and the intent lock each refuse the request.
  if mark and redis.pcall('GET', mark) == ARGV[first_extra_arg + 1] then
    if not is_shared(value) or not redis.call('ZRANK', KEYS[2], holders[1]) then
      return reply_to_all(-2)
    end
  end
  local refusal = find_refusal(value, intent)
  if refusal then
    return type(refusal) == 'table' and refusal or reply_to_all(refusal)
  end

  -- Read the clock before writing the lock, because a server that refuses TIME would not undo the write.
  local time = not is_release and redis.call('TIME')
  if not value then
    if not is_release then
      redis.call('SET', KEYS[1], holders[1], 'PX', ttl_ms + slack_ms)
    end
    -- Any holders are stale: their key was deleted, and other clients may have held it since.
    redis.call('DEL', KEYS[2])
  elseif operation ~= 'acquire' then
    -- Removes nothing, but is a first write that needs no memory.
    redis.call('ZREM', KEYS[2], '')
  end

  -- Release. The key needs no change unless it has the value of a holder that releases.
  if is_release then
    local is_value_stale = false
    for i = 1, count do
      replies[i] = redis.call('ZREM', KEYS[2], holders[i])
      is_value_stale = is_value_stale or value == holders[i]
    end
    if not is_value_stale then
      return value and replies or notify_and_reply()
    end
  end

  time = time or redis.call('TIME')
  local now_ms = time[1] * 1000 + math.floor(time[2] / 1000)

  -- Acquire or extend. The key needs no change if it lives long enough.
  if not is_release then
    for i = 1, count do
      replies[i] = 1 + redis.call('ZADD', KEYS[2], 'GT', now_ms + ttl_ms, holders[i])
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
end

if ARGV[1] ~= 'acquire_all' then
  return update_lock(KEYS, ARGV)
end

local replies, is_refused = {}, false
for i = 1, #KEYS / 3 do
  local refusal = find_refusal(redis.pcall('GET', KEYS[3 * i - 2]), KEYS[3 * i])
  if type(refusal) == 'table' then
    return refusal
  end
  replies[i], is_refused = refusal or -3, is_refused or refusal
end
for i = 1, is_refused and 0 or #replies do
  replies[i] = update_lock({KEYS[3 * i - 2], KEYS[3 * i - 1]}, {'acquire', unpack(ARGV, 2)})[1]
end
return replies
