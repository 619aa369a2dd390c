-- Repairs held locks: sets each key that is missing, extends each that is there, and raises its fence to a token that
-- a quorum has recorded, whoever holds the key. With a TTL of 0, only raises the fence.
--
-- A repair after a restart also passes the grant mark. If the mark holds the server's incarnation, another client may
-- have held the lock since the restart, so a key that lacks the lock's value is left alone, and so is its fence.
--
-- KEYS   for each lock: its key, then the key of its fence; optionally the key of the grant mark
-- ARGV   for each lock: its value, the TTL in ms, and its last token, or 0 without fencing;
--        with a grant mark, the server's incarnation
-- Reply  an array with one entry for each lock:
--        1   the key already had the lock's value
--        0   the key holds anything else, or was missing and is now set
--        -2  not repaired, because of the grant mark

local FENCE_TTL_MS = 3600000

local values = redis.call('MGET', unpack(KEYS))
local is_marked = #KEYS % 2 == 1 and values[#KEYS] == ARGV[#ARGV]

local replies, raised_fences = {}, {}
for i = 1, #KEYS / 2 do
  local lock, stored_value = KEYS[2 * i - 1], values[2 * i - 1]
  local lock_value, ttl_ms, last_token = unpack(ARGV, 3 * i - 2, 3 * i)

  replies[i] = stored_value == lock_value and 1 or 0
  if is_marked and stored_value ~= lock_value then
    replies[i], last_token = -2, 0
  elseif not stored_value and ttl_ms ~= '0' then
    -- NX is needed because MGET reports a key of another type as missing.
    redis.call('SET', lock, lock_value, 'NX', 'PX', ttl_ms)
  elseif stored_value == lock_value then
    -- Write even if the TTL is long enough. After a first write, a server that is out of memory still sets the fence.
    redis.call('PEXPIRE', lock, math.max(ttl_ms, redis.call('PTTL', lock)))
  end

  -- A lock may be listed twice, and then the fence from MGET is stale.
  local fence = raised_fences[lock] or tonumber(values[2 * i]) or 0
  if tonumber(last_token) > fence then
    redis.call('SET', KEYS[2 * i], last_token, 'PX', FENCE_TTL_MS)
    raised_fences[lock] = tonumber(last_token)
  end
end
return replies
