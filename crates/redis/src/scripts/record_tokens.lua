-- Extends held locks, and records a new range of fencing tokens for each.
--
-- KEYS   for each lock: its key, then the key of its fence
-- ARGV   the last token of a range minus the first;
--        then for each lock: its value, the TTL in ms, and the last token of the proposed range
-- Reply  an array with one entry for each lock:
--        1          extended, and the tokens are recorded
--        the fence  (a string) extended, but the tokens are not above the fence
--        -1         an operator has revoked the lock
--        0          the key is missing, or holds anything else

local REVOKED = string.rep('f', 32)
local FENCE_TTL_MS = 3600000

local values = redis.call('MGET', unpack(KEYS))
local replies = {}
for i = 1, #KEYS / 2 do
  local lock, fence = KEYS[2 * i - 1], tonumber(values[2 * i]) or 0
  local lock_value, ttl_ms, last_token = unpack(ARGV, 3 * i - 1, 3 * i + 1)

  replies[i] = values[2 * i - 1] == REVOKED and -1 or 0
  if values[2 * i - 1] == lock_value then
    if redis.call('PTTL', lock) < tonumber(ttl_ms) then
      redis.call('PEXPIRE', lock, ttl_ms)
    end

    if last_token - ARGV[1] > fence then
      redis.call('SET', KEYS[2 * i], last_token, 'PX', FENCE_TTL_MS)
      replies[i] = 1
    else
      replies[i] = string.format('%.0f', fence)
    end
  end
end
return replies
