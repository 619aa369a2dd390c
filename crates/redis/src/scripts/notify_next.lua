-- KEYS[1] the queue of a lock; behind it the lock, or all of its places
-- ARGV[1] a seat, or nothing; ARGV[2] 1 if that seat was called before and may be late, or 0 if it does not wait any more
-- returns the seat that was called, or 0 if nothing is free or nobody waits
local queue, seat, may_be_late = KEYS[1], ARGV[1], ARGV[2] == '1'
if not may_be_late and seat ~= '' then
  redis.call('ZREM', queue, seat)
end
for i = 2, #KEYS do
  local value = redis.pcall('GET', KEYS[i])
  if not value or not may_be_late and string.sub(tostring(value), -7) == ' shared' then
    if may_be_late then
      if redis.call('ZRANGE', queue, 0, 0)[1] ~= seat then
        return 0
      end
      redis.call('ZREM', queue, seat)
    end
    return call_first(KEYS[i], queue) or 0
  end
end
return 0
