-- Extends or shortens exclusive locks, which may have different holders. Extending never lowers a TTL, and shortening
-- never raises one.
--
-- KEYS   the locks
-- ARGV   "extend" or "shorten"; then for each lock: its value, and the TTL in ms
-- Reply  1 if every key had its value; otherwise an array with one entry for each lock:
--        1   the key has that value, and now has at least that TTL, or at most if it was shortened
--        -1  an operator has revoked the lock
--        0   the key is missing, or holds anything else

local keys, args = KEYS, ARGV
local is_shortening = args[1] == 'shorten'

-- Each value is replaced by the reply for its lock, which saves a second table.
local replies, are_all_held = read_locks(#keys), true
for i = 1, #keys do
  if replies[i] == args[2 * i] then
    local ttl_ms = args[2 * i + 1]
    local change_ms = ttl_ms - redis.call('PTTL', keys[i])
    if is_shortening and change_ms < 0 or not is_shortening and change_ms > 0 then
      redis.call('PEXPIRE', keys[i], ttl_ms)
    end
    replies[i] = 1
  else
    replies[i] = replies[i] == string.rep('f', 32) and -1 or 0
    are_all_held = false
  end
end
return are_all_held and 1 or replies
