-- Begins each script that ends a lock, or calls the next one for it.
-- The queue of a lock is a sorted set of seats, with the time since when each has waited. A seat begins with 16 hex digits that name
-- the waiter's channel. Of these, the first three are the length of its key prefix, and the fourth is 1 if it uses sharded pub/sub.

-- Returns how many connections have received the notification, or the server's error.
local function notify(seat, lock)
  local prefix = string.sub(lock, 1, tonumber(string.sub(seat, 1, 3), 16) or 0)
  local publish = string.sub(seat, 4, 4) == '1' and 'SPUBLISH' or 'PUBLISH'
  return redis.pcall(publish, prefix .. ':quorlock:notify:' .. string.sub(seat, 1, 16), seat .. ' ' .. lock)
end

-- Calls the first one in the queue, and leaves out processes that have ended. Returns the seat that it has called. If the server refuses
-- any of this, the lock ends all the same.
local function call_first(lock, queue)
  local first, listeners
  repeat
    first = redis.pcall('ZRANGE', queue, 0, 0)[1]
    listeners = first and notify(first, lock)
  until listeners ~= 0 or redis.pcall('ZREM', queue, first) ~= 1
  return type(listeners) == 'number' and listeners > 0 and first
end

