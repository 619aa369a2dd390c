-- For each of several locks: dequeues a waiter, and notifies the head of the queue if a key is free or held in shared mode.
--
-- To evict a waiter that was notified but has not acquired in time, the script acts only if that waiter is still the
-- head and a key is free. It may have changed the marks in its id since.
--
-- KEYS   for each lock: its queue; then its key, or all permits of a semaphore
-- ARGV   for each lock: the number of its permits; the id of the waiter to dequeue, or an empty string; 1 to evict that
--        waiter, or 0 if it has stopped waiting
-- Reply  an array with one entry for each lock: the id of the notified waiter, or 0 if nobody was notified

-- A waiter that has been overtaken writes marks into digits 17 and 18 of its id. See `WaiterMarks` in the core.
local function without_marks(id)
  return string.sub(id, 1, 16) .. string.sub(id, 19)
end

local function notify_next(queue, first_permit, last_permit, waiter, evict_unresponsive)
  if not evict_unresponsive and waiter ~= '' then
    redis.call('ZREM', queue, waiter)
  end

  local head = redis.call('ZRANGE', queue, 0, 0)[1]
  if not head or evict_unresponsive and without_marks(head) ~= without_marks(waiter) then
    return 0
  end

  -- MGET only saves commands. It reports a key of another type as missing, and an ACL may deny it.
  local values = last_permit > first_permit and redis.pcall('MGET', unpack(KEYS, first_permit, last_permit)) or {}
  for i = first_permit, last_permit do
    local value = values[i - first_permit + 1] or redis.pcall('GET', KEYS[i])
    if not value or not evict_unresponsive and is_shared(value) then
      if evict_unresponsive then
        redis.call('ZREM', queue, head)
      end
      return notify_head(KEYS[i], queue) or 0
    end
  end
  return 0
end

local replies, queue_index = {}, 1
for i = 1, #ARGV, 3 do
  local last_permit = queue_index + ARGV[i]
  replies[#replies + 1] = notify_next(KEYS[queue_index], queue_index + 1, last_permit, ARGV[i + 1], ARGV[i + 2] == '1')
  queue_index = last_permit + 1
end
return replies
