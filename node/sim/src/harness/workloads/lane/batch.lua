-- Executes the commands in ARGV, each preceded by its length, and returns their replies.
local replies, at = {}, 1
while ARGV[at] do
  local last = at + ARGV[at]
  local reply = 0
  if ARGV[at + 1] == 'pause' then
    for _ = 1, ARGV[last] do redis.pcall('CLUSTER', 'INFO') end
  elseif ARGV[at + 1] == 'spin' then
    -- Exceed one time slice, except on the standalone server.
    if type(redis.pcall('CLUSTER', 'KEYSLOT', '')) == 'number' then
      for _ = 1, 1100000 do end
    end
  elseif at == 1 or ARGV[at + 1] == 'TIME' then
    -- A node that accepts no writes refuses the first command, which ends the script.
    reply = redis.call(unpack(ARGV, at + 1, last))
  else
    reply = redis.pcall(unpack(ARGV, at + 1, last))
  end
  replies[#replies + 1] = reply
  at = last + 1
end
return replies
