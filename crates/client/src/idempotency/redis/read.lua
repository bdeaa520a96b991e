-- Reads a key without changing it. KEYS: the key. Returns the names and values of its fields,
-- without the response and the results of steps, which may be long.
local fields = {}
for _, name in ipairs(redis.call('HKEYS', KEYS[1])) do
  if name == 'state' or name == 'steps' or name:sub(1, 5) == 'part ' then
    fields[#fields + 1] = name
    fields[#fields + 1] = redis.call('HGET', KEYS[1], name)
  end
end
return fields
