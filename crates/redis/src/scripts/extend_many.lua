-- Extends several exclusive locks, which may have different holders. Never lowers a TTL.
--
-- KEYS   the locks
-- ARGV   the value of each lock; then the TTL of each lock, in ms
-- Reply  an array with the reply of extend.lua for each lock

local REVOKED = string.rep('f', 32)

local values = redis.call('MGET', unpack(KEYS))
local replies = {}
for i, key in ipairs(KEYS) do
  replies[i] = values[i] == REVOKED and -1 or 0
  if values[i] == ARGV[i] then
    local ttl_ms = ARGV[#KEYS + i]
    if redis.call('PTTL', key) < tonumber(ttl_ms) then
      redis.call('PEXPIRE', key, ttl_ms)
    end
    replies[i] = 1
  end
end
return replies
