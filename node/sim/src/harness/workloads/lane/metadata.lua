-- Returns the parts of a value that its digest omits: the TTLs of fields, and consumer groups.
local key = KEYS[1]
local kind = redis.call('TYPE', key).ok
local parts = {}
if kind == 'hash' then
  local fields = redis.call('HKEYS', key)
  table.sort(fields)
  parts = redis.call('HPEXPIRETIME', key, 'FIELDS', #fields, unpack(fields))
elseif kind == 'stream' then
  local last_id = redis.call('XINFO', 'STREAM', key)[8]
  parts = { last_id }
  for _, group in ipairs(redis.call('XINFO', 'GROUPS', key)) do
    local name, last_delivered_id = group[2], group[8]
    parts[#parts + 1] = { name, last_delivered_id, redis.call('XPENDING', key, name) }
  end
end
return parts
