-- Releases exclusive locks, which may have different holders, and notifies the next waiters.
--
-- KEYS   the locks; then the queue of each lock, if waiters are to be notified
-- ARGV   the number of locks; the value of each lock, or "" if that is the value of the lock before it;
--        then for each holder that is still enqueued: the index of its lock, and its waiter id
-- Reply  1 if every key had its value and nobody was notified; otherwise an array with one entry for each lock:
--        1            the key had that value, and is deleted
--        a waiter id  the same, and this waiter was notified
--        0            the key is missing, or holds anything else

local keys, args = KEYS, ARGV
local lock_count = tonumber(args[1])

-- Each value is replaced by the reply for its lock, which saves a second table.
local replies, value = read_locks(lock_count), nil
local held, held_count = {}, 0
for i = 1, lock_count do
  value = args[i + 1] == '' and value or args[i + 1]
  if replies[i] == value then
    held_count = held_count + 1
    held[held_count] = keys[i]
    replies[i] = 1
  else
    replies[i] = 0
  end
end
if held_count > 0 then
  redis.call('DEL', unpack(held))
end

-- One EXISTS skips all queues if nobody waits.
local has_notified = false
if lock_count < #keys and redis.pcall('EXISTS', unpack(keys, lock_count + 1)) ~= 0 then
  for i = lock_count + 2, #args, 2 do
    redis.pcall('ZREM', keys[lock_count + args[i]], args[i + 1])
  end
  -- Notify even if another process has left its key on this node, because the lock is released on a quorum.
  for i = 1, lock_count do
    local notified = notify_head(keys[i], keys[lock_count + i])
    if notified and replies[i] == 1 then
      replies[i], has_notified = notified, true
    end
  end
end
return held_count == lock_count and not has_notified and 1 or replies
