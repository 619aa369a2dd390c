-- Acquires the keys of one exclusive lock, up to the first that is taken, or only if none is.
--
-- KEYS   the keys, in their order
-- ARGV   the lock's value; the TTL in ms; optionally "all", to take all keys or none
-- Reply  1 if every key was acquired; otherwise an array with one entry for each key:
--        1   acquired
--        0   the key is taken
--        -3  the key is free, but was skipped

local taken_count = redis.call('EXISTS', unpack(KEYS))
local is_free, replies = taken_count == 0, {}
local is_taking = is_free or ARGV[3] ~= 'all'

for i, key in ipairs(KEYS) do
  if taken_count > 0 and redis.call('EXISTS', key) == 1 then
    replies[i], is_taking, taken_count = 0, false, taken_count - 1
  elseif is_taking then
    redis.call('SET', key, ARGV[1], 'PX', ARGV[2])
    replies[i] = 1
  else
    replies[i] = -3
  end
end
return is_free and 1 or replies
