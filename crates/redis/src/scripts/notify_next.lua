-- Dequeues a waiter, and notifies the head of the queue if a key is free or held in shared mode.
--
-- To evict a waiter that was notified but has not acquired in time, the script acts only if that waiter is still the
-- head and a key is free. It may have changed the marks in its id since.
--
-- KEYS   the queue; then the lock, or all permits of a semaphore
-- ARGV   the id of the waiter to dequeue, or an empty string; 1 to evict that waiter, or 0 if it has stopped waiting
-- Reply  the id of the notified waiter, or 0 if nobody was notified

-- A waiter that has been overtaken writes marks into digits 17 and 18 of its id. See `WaiterMarks` in the core.
local function without_marks(id)
  return string.sub(id, 1, 16) .. string.sub(id, 19)
end

local queue, waiter, evict_unresponsive = KEYS[1], ARGV[1], ARGV[2] == '1'
if not evict_unresponsive and waiter ~= '' then
  redis.call('ZREM', queue, waiter)
end

for i = 2, #KEYS do
  local value = redis.pcall('GET', KEYS[i])
  if not value or not evict_unresponsive and is_shared(value) then
    if evict_unresponsive then
      local head = redis.call('ZRANGE', queue, 0, 0)[1]
      if not head or without_marks(head) ~= without_marks(waiter) then
        return 0
      end
      redis.call('ZREM', queue, head)
    end
    return notify_head(KEYS[i], queue) or 0
  end
end
return 0
