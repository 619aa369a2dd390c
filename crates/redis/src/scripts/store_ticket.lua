-- Replaces a lock with a ticket, if the key has the expected value. A second key expires together with the ticket, and
-- stays when the ticket is swapped out. So a ticket that is put back ends when it would have ended anyway.
--
-- KEYS   the lock, and the key that tells when its ticket expires
-- ARGV   the ticket's value; its TTL in ms, or 0 to put it back; the expected value
-- Reply  an array with one entry: 1 if the lock is gone, or 0 if the key is missing or holds anything else

local lock, expiry_key, ticket, ttl = KEYS[1], KEYS[2], ARGV[1], ARGV[2]

local values = redis.call('MGET', lock, expiry_key)
if values[1] ~= ARGV[3] then
  return {0}
end

if ttl ~= '0' then
  redis.call('SET', expiry_key, ticket, 'PX', ttl)
elseif values[2] == ticket then
  ttl = redis.call('PTTL', expiry_key)
end

if tonumber(ttl) > 0 then
  redis.call('SET', lock, ticket, 'PX', ttl)
else
  redis.call('DEL', lock)
end
return {1}
