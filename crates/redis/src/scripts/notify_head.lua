-- Functions that are prepended to every script that notifies waiters.
--
-- A lock's queue is a sorted set of waiter ids, scored by when each began to wait. The first 16 hex digits of an id
-- name the waiter's channel: three give the length of its key prefix, and the fourth is 1 for sharded pub/sub.

-- Publishes a notification. Returns the number of subscribers that received it, or the server's error.
local function notify(waiter, lock)
  local prefix = string.sub(lock, 1, tonumber(string.sub(waiter, 1, 3), 16) or 0)
  local publish = string.sub(waiter, 4, 4) == '1' and 'SPUBLISH' or 'PUBLISH'
  return redis.pcall(publish, prefix .. ':quorlock:notify:' .. string.sub(waiter, 1, 16), waiter .. ' ' .. lock)
end

-- Notifies the head of the queue and returns its id, or false. A waiter without a subscriber has lost its process or
-- connection, so it is dequeued and the next is tried. Errors are ignored, because they must not fail a release.
local function notify_head(lock, queue)
  local head, subscribers
  repeat
    head = redis.pcall('ZRANGE', queue, 0, 0)[1]
    subscribers = head and notify(head, lock)
  until subscribers ~= 0 or redis.pcall('ZREM', queue, head) ~= 1
  return type(subscribers) == 'number' and subscribers > 0 and head
end

