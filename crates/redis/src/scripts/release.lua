-- Releases one exclusive lock, and notifies the next waiter.
--
-- KEYS   the lock; its queue, if a waiter is to be notified
-- ARGV   the lock's value; the holder's waiter id, if it is still enqueued
-- Reply  1            the key had that value, and is deleted
--        a waiter id  the same, and this waiter was notified
--        0            the key is missing, or holds anything else

-- A key of another type is simply not our lock. Any other error is passed on.
local value = redis.pcall('GET', KEYS[1])
if type(value) == 'table' and not string.find(value.err, 'WRONGTYPE', 1, true) then
  return value
end

local deleted = 0
if value == ARGV[1] then
  deleted = redis.call('DEL', KEYS[1])
end

if ARGV[2] then
  redis.pcall('ZREM', KEYS[2], ARGV[2])
end
-- Notify even if another process has left its key on this node, because the lock is released on a quorum.
local notified = KEYS[2] and notify_head(KEYS[1], KEYS[2])
return deleted == 1 and notified or deleted
