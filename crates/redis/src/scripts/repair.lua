-- KEYS each lock, followed by its fence: the last token that was recorded for it
-- ARGV[1] the last token of a block minus the first; for each lock the id with its process, the time to live in ms and the last token
-- that a quorum has recorded, or 0 without fencing
-- returns for each lock 1 if the id had it, and 0 if another id has it or nobody had it. If nobody had it and the time is not 0, the
-- id has it now. Its lock lives at least that long. The fence is not smaller than the token, whoever has the lock.
-- To restore locks after a restart, KEYS ends with the key of the grant mark, and ARGV with the server's incarnation. If the mark has
-- that value, another client may have held the lock meanwhile. Then a lock that the id lacks is left alone, and its answer is -2.
local FENCE_LIFE_MS = 3600000
local values = redis.call('MGET', unpack(KEYS))
local is_marked = #KEYS % 2 == 1 and values[#KEYS] == ARGV[#ARGV]
local answers, recorded = {}, {}
for i = 1, #KEYS / 2 do
  local lock, own = KEYS[2 * i - 1], values[2 * i - 1]
  local id, ttl, last = unpack(ARGV, 3 * i - 1, 3 * i + 1)
  answers[i] = own == id and 1 or 0
  if is_marked and own ~= id then
    answers[i], last = -2, 0
  elseif not own and ttl ~= '0' then
    redis.call('SET', lock, id, 'NX', 'PX', ttl) -- NX, because MGET reads a key of another type as missing
  elseif own == id then
    -- Writes in any case: after that, the server records the token even if memory is full.
    redis.call('PEXPIRE', lock, math.max(ttl, redis.call('PTTL', lock)))
  end
  -- One call can name the same lock twice.
  local fence = recorded[lock] or tonumber(values[2 * i]) or 0
  if tonumber(last) > fence then
    redis.call('SET', KEYS[2 * i], last, 'PX', FENCE_LIFE_MS)
    recorded[lock] = tonumber(last)
  end
end
return answers
