-- Lowers the TTL of one exclusive lock. Never raises it.
--
-- KEYS   the lock
-- ARGV   the lock's value; the TTL in ms
-- Reply  1  the key has that value, and now has at most that TTL
--        0  the key is missing, or holds anything else

-- A key of another type is simply not our lock. Any other error is passed on.
local value = redis.pcall('GET', KEYS[1])
if type(value) == 'table' and not string.find(value.err, 'WRONGTYPE', 1, true) then
  return value
end
if value ~= ARGV[1] then
  return 0
end

if redis.call('PTTL', KEYS[1]) > tonumber(ARGV[2]) then
  redis.call('PEXPIRE', KEYS[1], ARGV[2])
end
return 1
