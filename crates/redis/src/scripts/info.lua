-- Returns the fields of INFO that the handshake needs. The full reply would not fit into one packet on some networks.
--
-- KEYS   any key under the key prefix, because some services run no script without a key
-- ARGV   none
-- Reply  a string of "name:value" lines, as from INFO

local info = redis.call('INFO', 'server') .. redis.call('INFO', 'replication') .. redis.call('INFO', 'memory')
  .. redis.call('INFO', 'persistence')
local fields = 'run_id uptime_in_seconds server_time_usec redis_mode server_mode role master_replid master_replid2 '
  .. 'master_host master_port maxmemory maxmemory_policy rdb_last_load_keys_loaded aof_enabled'

local lines = {}
for name in fields:gmatch('%S+') do
  lines[#lines + 1] = info:match('\n' .. name .. ':[^\r]*')
end
return table.concat(lines)
