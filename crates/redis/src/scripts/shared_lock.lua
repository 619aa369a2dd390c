-- KEYS[1] the lock; KEYS[2] who shares it: a sorted set with the end of each; KEYS[3] for those who join, the gate; for those who leave,
-- the queue, if the next one there is to be called
-- ARGV[1] the time to live in ms, or 0 to leave; behind it, each id with its process; if there is a queue, the seat of each
-- The lock has the value of one of its holders. It lives at least as long as each of them, and 50 ms longer at most: so the
-- next ones need not extend it.
-- If memory is full, a server refuses the first write of a script if it may need memory, but no later one. So nobody gets or joins the
-- lock, and those who share it can stay.
-- returns for each id 2 if it shares the lock from now on, and 1 if it did so before; -1 if an operator has taken the lock away; else 0.
-- Instead of 1, the last ones that leave get the seat that was called after that.
-- To restore one id after a restart, KEYS[4] is the key of the grant mark, and ARGV ends with the server's incarnation. If the mark has that
-- value, another client may have held the lock meanwhile. Then an id that does not share the lock is left out, and its answer is -2.
local value, ttl = redis.pcall('GET', KEYS[1]), tonumber(ARGV[1])
local longer = math.min(math.floor(ttl / 8), 50)
local mark = KEYS[4]
local gate, queue = ttl > 0 and not mark and KEYS[3], ttl == 0 and KEYS[3]
local count = mark and 1 or queue and (#ARGV - 1) / 2 or #ARGV - 1
local answers = {}
local function all(answer)
  for i = 2, count + 1 do
    answers[i - 1] = answer
  end
  return answers
end
-- Nobody has the lock any more.
local function ended()
  local called = queue and call_first(KEYS[1], queue)
  for i = 1, called and count or 0 do
    answers[i] = answers[i] == 1 and called or answers[i]
  end
  return answers
end
if queue then
  redis.pcall('ZREM', queue, unpack(ARGV, count + 2))
end
if mark and redis.pcall('GET', mark) == ARGV[#ARGV] then
  local is_shared = type(value) == 'string' and string.sub(value, -7) == ' shared'
  if not is_shared or not redis.call('ZRANK', KEYS[2], ARGV[2]) then
    return all(-2)
  end
end
if type(value) == 'table' then
  return string.find(value.err, 'WRONGTYPE', 1, true) and all(0) or value
elseif value and string.sub(value, -7) ~= ' shared' then
  return all(value == string.rep('f', 32) and -1 or 0)
end
if gate and redis.call('EXISTS', gate) == 1 then
  return all(0)
end
-- The time is read before the lock is written: a server that refuses TIME would not undo the write.
local time = ttl > 0 and redis.call('TIME')
if not value then
  if ttl > 0 then
    redis.call('SET', KEYS[1], ARGV[2], 'PX', ttl + longer)
  end
  redis.call('DEL', KEYS[2]) -- somebody has deleted the lock, and others may have had it since
elseif not gate then
  redis.call('ZREM', KEYS[2], '') -- needs no memory, and removes nobody
end
if ttl == 0 then
  local is_named = false
  for i = 2, count + 1 do
    answers[i - 1] = redis.call('ZREM', KEYS[2], ARGV[i])
    is_named = is_named or value == ARGV[i]
  end
  if not is_named then
    return value and answers or ended()
  end
end
time = time or redis.call('TIME')
local now = time[1] * 1000 + math.floor(time[2] / 1000)
if ttl > 0 then
  for i = 2, count + 1 do
    answers[i - 1] = 1 + redis.call('ZADD', KEYS[2], 'GT', now + ttl, ARGV[i])
  end
  if not value then
    redis.call('PEXPIRE', KEYS[2], ttl + longer)
  end
  if not value or redis.call('PTTL', KEYS[1]) >= ttl then
    return answers
  end
end
redis.call('ZREMRANGEBYSCORE', KEYS[2], '-inf', now)
local last = redis.call('ZRANGE', KEYS[2], -1, -1, 'WITHSCORES')
if last[1] then
  local life = last[2] - now + longer
  redis.call('SET', KEYS[1], last[1], 'PX', life)
  redis.call('PEXPIRE', KEYS[2], life)
else
  redis.call('DEL', KEYS[1])
  return ended()
end
return answers
