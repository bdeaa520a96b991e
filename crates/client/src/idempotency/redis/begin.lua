-- Begins a run. KEYS: the key. ARGV: owner, lease, retention; `run` or `refuse` for after an unknown
-- end, or `look` to change nothing; and the fingerprint as names and digests.
local key = KEYS[1]
local time = redis.call('TIME')
local now = time[1] * 1000 + math.floor(time[2] / 1000)
local owner, lease, retention = ARGV[1], tonumber(ARGV[2]), tonumber(ARGV[3])

local known = {}
local fields = redis.call('HGETALL', key)
for i = 1, #fields, 2 do known[fields[i]] = fields[i + 1] end

local differs = {'differs'}
for i = 5, #ARGV, 2 do
  local one, other = known['part ' .. ARGV[i]], ARGV[i + 1]
  if one and one ~= other and one:match('^[^:]*') == other:match('^[^:]*') then
    differs[#differs + 1] = ARGV[i]
  end
end
if #differs > 1 then return differs end

if known.state == 'done' or known.state == 'failed' then
  return {'done', known.response, known.done_at, known.expires_at}
end
local is_own = known.state == 'running' and known.owner == owner
if not is_own then
  local is_over = (tonumber(known.lease_end) or 0) <= now
  if known.state == 'running' and not is_over then return {'busy'} end
  local is_unknown = known.state == 'running' or known.state == 'unknown'
  if is_unknown and ARGV[4] ~= 'run' then return {'unknown'} end
  if ARGV[4] == 'look' then return {'absent'} end
  known.attempt = (known.attempt or 0) + 1
  redis.call('HSET', key, 'follows_unknown', is_unknown and 1 or 0)
end

redis.call('HSET', key, 'state', 'running', 'owner', owner, 'attempt', known.attempt,
  'lease', lease, 'lease_end', now + lease, 'retention', retention)
for i = 5, #ARGV, 2 do redis.call('HSET', key, 'part ' .. ARGV[i], ARGV[i + 1]) end
redis.call('PEXPIRE', key, lease + retention)
local begun = {'running', tostring(known.attempt)}
for name, value in pairs(known) do
  if name:sub(1, 5) == 'step ' then begun[#begun + 1] = value end
end
return begun
