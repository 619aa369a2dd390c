-- For each of several exclusive locks: acquires its keys up to the first that is taken, or only if none is.
--
-- KEYS   for each lock: its keys, in their order
-- ARGV   for each lock: the number of its keys; its value; the TTL in ms; "all" to take all keys or none, or else ""
-- Reply  1 if every key was acquired; otherwise an array with one entry for each key:
--        1   acquired
--        0   the key is taken
--        -3  the key is free, but was skipped

local call, keys, args = redis.call, KEYS, ARGV
local replies, are_all_free = {}, true

local function acquire(first, last, value, ttl, scope)
  local taken_count = call('EXISTS', unpack(keys, first, last))
  local is_taking = taken_count == 0 or scope ~= 'all'
  are_all_free = are_all_free and taken_count == 0

  for i = first, last do
    if taken_count > 0 and call('EXISTS', keys[i]) == 1 then
      replies[i], is_taking, taken_count = 0, false, taken_count - 1
    elseif is_taking then
      call('SET', keys[i], value, 'PX', ttl)
      replies[i] = 1
    else
      replies[i] = -3
    end
  end
end

for arg = 1, #args, 4 do
  local has_worked, failure = pcall(acquire, #replies + 1, #replies + args[arg], unpack(args, arg + 1, arg + 3))
  if not has_worked then
    -- After an error, each key is requested by itself, and must not find itself in its own way.
    for i, reply in ipairs(replies) do
      if reply == 1 then
        redis.pcall('DEL', keys[i])
      end
    end
    error(failure, 0)
  end
end
return are_all_free and 1 or replies
