-- A function that is prepended to the scripts that extend and release exclusive locks.

-- Returns the values of the first `count` keys. A key that is missing or of another type has the value false.
local function read_locks(count)
  if count > 1 then
    return redis.call('MGET', unpack(KEYS, 1, count))
  end

  -- GET is cheaper for one key, and lets a user who may not run MGET extend and release locks one by one.
  local value = redis.pcall('GET', KEYS[1])
  if type(value) == 'table' then
    -- Repeating the command raises any other error.
    value = not string.find(value.err, 'WRONGTYPE', 1, true) and redis.call('GET', KEYS[1])
  end
  return {value}
end

