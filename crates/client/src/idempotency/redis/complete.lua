-- Ends a run. KEYS: the key. ARGV: owner, end, response. Returns 0 if another run has taken its
-- place, or if it has ended in another way.
local key = KEYS[1]
local known = redis.call('HMGET', key, 'state', 'owner', 'retention', 'steps', 'follows_unknown')
local said = ARGV[2]
-- It says nothing about an unknown run before it.
if said == 'retry' and known[5] == '1' then said = 'unknown' end
if known[2] ~= ARGV[1] then return 0 end
if known[1] ~= 'running' and known[1] ~= 'unknown' then return known[1] == said and 1 or 0 end
if said == 'retry' and not known[4] then
  -- Nothing of it is left, so the next request may be another one.
  redis.call('DEL', key)
  redis.call('HSET', key, 'owner', ARGV[1])
end
local time = redis.call('TIME')
local now = time[1] * 1000 + math.floor(time[2] / 1000)
redis.call('HSET', key, 'state', said, 'response', ARGV[3], 'done_at', now,
  'expires_at', now + known[3])
redis.call('PEXPIRE', key, known[3])
return 1
