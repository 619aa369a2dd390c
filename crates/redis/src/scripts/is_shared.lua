-- A function that is prepended to every script that has to recognize a shared lock.

-- Whether a reply to GET is the value of a shared lock: a lock id, optionally the name of a process, and the word
-- "shared". Anything else may be an application's data.
local function is_shared(value)
  local id = type(value) == 'string' and string.sub(value, -7) == ' shared'
    and (string.match(value, '^(%x+) %S*@%S*:%d+ shared$') or string.match(value, '^(%x+) shared$'))
  return id and #id == 32
end

