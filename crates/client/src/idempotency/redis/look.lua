-- Looks up a key, and changes nothing. KEYS: the key.
local known = redis.call('HMGET', KEYS[1], 'state', 'lease_end', 'response', 'done_at', 'expires_at')
local state = known[1]
if state == 'done' or state == 'failed' then return {'done', known[3], known[4], known[5]} end
local time = redis.call('TIME')
local now = time[1] * 1000 + math.floor(time[2] / 1000)
if state == 'running' and tonumber(known[2]) > now then return {'busy'} end
if state == 'running' or state == 'unknown' then return {'unknown'} end
return {'absent'}
