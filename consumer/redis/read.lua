-- Takes or renews the lease and reads entries. The reply is {outcome, detail, entries}.
-- The arguments after the fifth are the ids of the entries that the client holds.
local stream, group, me = KEYS[1], ARGV[1], ARGV[2]
local lease, limit, start = tonumber(ARGV[3]), tonumber(ARGV[4]), ARGV[5]

-- This member owns all pending entries, so deleting a lease's member drops no entry.
local reader = 'postrider'
local leasePrefix = 'postrider-lease-'

local function record(list)
  local fields = {}
  for i = 1, #list, 2 do fields[list[i]] = list[i + 1] end
  return fields
end

local function findGroup()
  if redis.call('EXISTS', stream) == 0 then return nil end
  for _, list in ipairs(redis.call('XINFO', 'GROUPS', stream)) do
    local found = record(list)
    if found.name == group then return found end
  end
end

if not redis.REDIS_VERSION then return {'version', '', {}} end

local state = findGroup()
if not state then
  -- A group that began beyond the last entry would skip what is added in between.
  local before = start ~= '0' and redis.call('XREVRANGE', stream, start, '-', 'COUNT', 1)[1]
  local created = redis.call('EXISTS', stream) == 0 and 'stream' or 'group'
  redis.call('XGROUP', 'CREATE', stream, group, before and before[1] or '0', 'MKSTREAM')
  return {'created', created, {}}
end

for _, list in ipairs(redis.call('XINFO', 'CONSUMERS', stream, group)) do
  local member = record(list)
  if member.name ~= me and member.name ~= reader then
    local isLease = member.name:sub(1, #leasePrefix) == leasePrefix
    if member.idle < lease then return {isLease and 'standby' or 'rival', member.name, {}} end
    if isLease then redis.call('XGROUP', 'DELCONSUMER', stream, group, member.name) end
  end
end
-- Reading a member's empty history creates the member and resets its idle time.
redis.call('XREADGROUP', 'GROUP', group, me, 'STREAMS', stream, '0')

local position = state['last-delivered-id']
local held, entries, missing = {}, {}, {}
for i = 6, #ARGV do held[ARGV[i]] = true end
for _, pending in ipairs(redis.call('XPENDING', stream, group, '-', position, #ARGV - 5 + limit)) do
  local id = pending[1]
  if not held[id] then
    local entry = redis.call('XRANGE', stream, id, id)[1]
    if not entry then
      missing[#missing + 1] = id
    elseif #missing == 0 then
      entries[#entries + 1] = entry
    end
    if #entries == limit then break end
  end
end
if #entries > 0 then return {'read', position, entries} end
if #missing > 0 then return {'missing', table.concat(missing, ' ', 1, math.min(#missing, 20)), {}} end

-- The number of entries up to the position is known at either end of the stream. The group's
-- own count is unset after XGROUP CREATE and SETID, and falls short if unread entries are gone.
local info, counted, passed = record(redis.call('XINFO', 'STREAM', stream)), state['entries-read'], nil
if position == info['last-generated-id'] then
  passed = info['entries-added']
elseif #redis.call('XRANGE', stream, '-', position, 'COUNT', 1) == 0 then
  passed = info['entries-added'] - info.length
  if counted and counted < passed then return {'trimmed', string.format('%d', passed - counted), {}} end
end
if passed and passed ~= counted then
  redis.call('XGROUP', 'SETID', stream, group, position, 'ENTRIESREAD', string.format('%d', passed))
end

local new = redis.call('XREADGROUP', 'GROUP', group, reader, 'COUNT', limit, 'STREAMS', stream, '>')
if not new or not new[1] then return {'read', position, {}} end

-- Redis 7.0 passes the count to replicas and to its append-only file only if a command sets
-- it. A stale count would look like a loss after a failover or a restart.
state = findGroup()
redis.call('XGROUP', 'SETID', stream, group, state['last-delivered-id'],
  'ENTRIESREAD', string.format('%d', state['entries-read'] or -1))
return {'read', position, new[1][2]}
