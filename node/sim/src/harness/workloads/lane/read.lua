-- Returns the database, name, expiry time and DUMP payload of each key with the prefix KEYS[1].
-- ARGV: the number of databases and, optionally, how often and when to wait for the control plane.
local entries = {}
local waits = ARGV[2] or 0
local function pause()
  for _ = 1, waits do redis.pcall('CLUSTER', 'INFO') end
  waits = 0
end
if ARGV[3] == 'first' then pause() end
for db = 0, ARGV[1] - 1 do
  redis.call('SELECT', db)
  local keys = redis.call('KEYS', KEYS[1] .. '*')
  table.sort(keys)
  for index, key in ipairs(keys) do
    if index > #keys / 2 then pause() end
    entries[#entries + 1] = { db, key, redis.call('PEXPIRETIME', key), redis.call('DUMP', key) }
  end
end
return entries
