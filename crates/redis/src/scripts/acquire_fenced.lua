-- Acquires locks, and records a range of fencing tokens for each. A lock's fence is the highest token recorded for it.
--
-- KEYS   for each lock: its key, then the key of its fence
-- ARGV   the last token of a range minus the first;
--        then for each lock: its value, the TTL in ms, and the last token of the proposed range;
--        then optionally "all", to take all keys or none
-- Reply  an array with one entry for each lock:
--        0               the key is taken
--        -3              the key is free, but was skipped
--        1               acquired, and the tokens are recorded
--        {fence, clock}  acquired, but the tokens are not above the fence, or too far from the server's clock (in us)

local MAX_TOKEN_SKEW_US = 1000000
local FENCE_TTL_MS = 3600000

local values, time = redis.call('MGET', unpack(KEYS)), redis.call('TIME')
local now_us = time[1] * 1000000 + time[2]

local replies, is_skipping = {}, false
for i = 1, ARGV[#ARGV] == 'all' and #KEYS or 0, 2 do
  is_skipping = is_skipping or values[i]
end

for i = 1, #KEYS / 2 do
  local fence = tonumber(values[2 * i]) or 0
  local lock_value, ttl_ms, last_token = unpack(ARGV, 3 * i - 1, 3 * i + 1)
  local first_token = last_token - ARGV[1]

  -- NX is needed because MGET reports a key of another type as missing, and because a lock may be listed twice.
  if is_skipping and not values[2 * i - 1] then
    replies[i] = -3
  elseif values[2 * i - 1] or not redis.call('SET', KEYS[2 * i - 1], lock_value, 'NX', 'PX', ttl_ms) then
    replies[i] = 0
  elseif first_token > fence and math.abs(first_token - now_us) <= MAX_TOKEN_SKEW_US then
    redis.call('SET', KEYS[2 * i], last_token, 'PX', FENCE_TTL_MS)
    replies[i] = 1
  else
    replies[i] = {string.format('%.0f', fence), string.format('%.0f', now_us)}
  end
end
return replies
