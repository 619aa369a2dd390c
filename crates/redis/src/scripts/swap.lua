-- Replaces a ticket with a lock, if the key has the expected value. With fencing, this only clears the key, and
-- continues with acquire_fenced.lua, which is appended to this file.
--
-- KEYS   the lock; with fencing, the key of its fence
-- ARGV   the new value and the TTL in ms, or with fencing the arguments of acquire_fenced.lua; then the expected value
-- Reply  an array with one entry, as from acquire_fenced.lua. It is 0 if the key is missing, or holds anything else

if redis.call('MGET', KEYS[1])[1] ~= ARGV[#ARGV] then
  return {0}
end
if #KEYS == 1 then
  redis.call('SET', KEYS[1], ARGV[1], 'PX', ARGV[2])
  return {1}
end
redis.call('DEL', KEYS[1])

