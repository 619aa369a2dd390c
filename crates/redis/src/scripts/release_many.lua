-- Releases several exclusive locks, which may have different holders, and notifies the next waiters.
--
-- KEYS   the locks; then the queues in which a waiter is to be notified
-- ARGV   the value of each lock;
--        then for each queue: the index of its lock, followed by a space and the holder's waiter id if it has one;
--        then, if there are queues, the number of locks
-- Reply  1 if every key had its value and nobody was notified;
--        otherwise an array with the reply of release.lua for each lock

local keys, args = KEYS, ARGV
local lock_count = tonumber(args[#keys + 1]) or #keys

local values = redis.call('MGET', unpack(keys, 1, lock_count))
local replies, held = {}, {}
for i = 1, lock_count do
  if values[i] == args[i] then
    held[#held + 1] = keys[i]
    replies[i] = 1
  else
    replies[i] = 0
  end
end
if #held > 0 then
  redis.call('DEL', unpack(held))
end

-- One EXISTS skips all queues if nobody waits.
local has_notified = false
if lock_count < #keys and redis.pcall('EXISTS', unpack(keys, lock_count + 1)) ~= 0 then
  for i = lock_count + 1, #keys do
    local lock_index, waiter = string.match(args[i], '^(%d+) ?(.*)$')
    lock_index = tonumber(lock_index)
    if waiter ~= '' then
      redis.pcall('ZREM', keys[i], waiter)
    end

    local notified = notify_head(keys[lock_index], keys[i])
    if notified and replies[lock_index] == 1 then
      replies[lock_index], has_notified = notified, true
    end
  end
end
return #held == lock_count and not has_notified and 1 or replies
