-- What scripts see of Lua, and the guards around it.
--
-- Tables that all scripts share are shown through proxies: empty tables that look everything up in the table behind
-- them and refuse every change. Functions that could get around a metatable are replaced here; everything that the
-- replacements need is held in locals, out of reach.

local native, lua = ...

local error, type, tostring, select = lua.error, lua.type, lua.tostring, lua.select
local rawget, rawset, next, pairs = lua.rawget, lua.rawset, lua.next, lua.pairs
local setmetatable, getmetatable = lua.setmetatable, lua.getmetatable
local setfenv, xpcall, pcall, unpack = lua.setfenv, lua.xpcall, lua.pcall, lua.unpack
local loadstring, collectgarbage, tonumber = lua.loadstring, lua.collectgarbage, lua.tonumber
local resume = lua.coroutine.resume
local find, match, gmatch, gsub = lua.string.find, lua.string.match, lua.string.gmatch, lua.string.gsub
local insert, remove, sort, concat = lua.table.insert, lua.table.remove, lua.table.sort, lua.table.concat
local reveal, place, alive = native.reveal, native.place, native.alive

-- What scripts see, filled further down. Everything here has it as its environment, too: a script can ask for that of the functions
-- that called it, and must not find Lua's own globals there.
local environment = {}
setfenv(1, environment)

-- Functions that all scripts share.
local shared = {}

local function share(value)
    if type(value) == 'function' then
        shared[value] = true
    end
end

-- Proxies, and what is behind each.
local behind = {}

local function refuse()
    error('Attempt to modify a readonly table', 2)
end

local function lock(real)
    local proxy = {}
    behind[proxy] = real
    return setmetatable(proxy, { __index = real, __newindex = refuse, __metatable = false })
end

-- As functions of C complain about their arguments.
local function wrong(position, name, wanted, ...)
    local got = select('#', ...) >= position and type((select(position, ...))) or 'no value'
    error('bad argument #' .. position .. " to '" .. name .. "' (" .. wanted .. ' expected, got ' .. got .. ')', 3)
end

----------------------------------------------------------------------------------------------- errors

-- Errors of functions that are called by guards name the guard, which scripts are not to see.
local GUARD = '^%(guard%):%d+: '

local function settle(ok, ...)
    if ok then
        return ok, ...
    end
    alive()
    local raised = reveal((...))
    if type(raised) == 'string' and find(raised, GUARD) then
        return false, (gsub(raised, GUARD, ''))
    end
    if type(raised) == 'table' then
        local text = raised.err
        if type(text) == 'string' or type(text) == 'number' then
            raised = text
        end
    end
    return false, raised
end

local globals = {}

function globals.pcall(...)
    return settle(pcall(...))
end

local function living(ok, ...)
    if not ok then
        alive()
    end
    return ok, ...
end

function globals.xpcall(called, handler)
    return living(xpcall(called, function(raised)
        -- A handler that never ends could not be interrupted: no hook runs in it.
        alive()
        return handler(reveal(raised))
    end))
end

-- The handler around a whole script: every error becomes a table that says where it came from.
local function report(raised)
    raised = reveal(raised)
    local source, line, shown = place()
    if type(raised) == 'string' and find(raised, GUARD) then
        raised = gsub(raised, GUARD, '')
        raised = source and shown .. ':' .. line .. ': ' .. raised or raised
    end
    if type(raised) ~= 'table' then
        raised = { err = 'ERR ' .. tostring(raised) }
    end
    if source then
        raised.source = source
        raised.line = line
    end
    return raised
end

----------------------------------------------------------------------------------- guards of base functions

for _, name in next, {
    'assert', 'error', 'gcinfo', 'getfenv', 'ipairs', 'rawequal', 'select', 'tonumber', 'tostring', 'type', '_VERSION',
} do
    globals[name] = lua[name]
end

function globals.rawget(t, key)
    return rawget(behind[t] or t, key)
end

function globals.rawset(t, key, value)
    if behind[t] then
        error('Attempt to modify a readonly table', 0)
    elseif type(t) ~= 'table' then
        wrong(1, 'rawset', 'table', t)
    end
    return rawset(t, key, value)
end

function globals.setmetatable(...)
    local t, meta = ...
    if behind[t] then
        error('Attempt to modify a readonly table', 0)
    elseif type(t) ~= 'table' then
        wrong(1, 'setmetatable', 'table', ...)
    elseif type(meta) ~= 'table' and (meta ~= nil or select('#', ...) < 2) then
        error("bad argument #2 to 'setmetatable' (nil or table expected)", 2)
    end
    return setmetatable(t, meta)
end

-- What getmetatable shows of a proxy.
local shown = {}

function globals.getmetatable(...)
    local value = ...
    if select('#', ...) == 0 then
        error("bad argument #1 to 'getmetatable' (value expected)", 2)
    elseif behind[value] then
        return shown[value]
    end
    return getmetatable(value)
end

-- A copy stands in for a table that must not be handed out.
local function copy(real)
    local all = {}
    for key, value in next, real do
        all[key] = value
    end
    return all
end

function globals.next(...)
    local t, key = ...
    if type(t) ~= 'table' then
        wrong(1, 'next', 'table', ...)
    end
    return next(behind[t] or t, key)
end

function globals.pairs(...)
    local t = ...
    if type(t) ~= 'table' then
        wrong(1, 'pairs', 'table', ...)
    elseif behind[t] then
        t = copy(behind[t])
    end
    return next, t, nil
end

function globals.unpack(...)
    local t, first, last = ...
    if type(t) ~= 'table' then
        wrong(1, 'unpack', 'table', ...)
    end
    local from, to = tonumber(first or 1), tonumber(last or #t)
    -- The difference of the two must not overflow inside.
    if from and to and not (to - from < 8000) then
        error('too many results to unpack', 2)
    end
    -- As it was called: every argument takes of the room for results.
    return unpack(...)
end

-- The environments of a whole thread and of functions that others use too are not for scripts to change.
function globals.setfenv(level, wanted)
    if type(level) == 'number' or type(level) == 'string' then
        level = tonumber(level)
        if not level or level < 1 then
            error('Attempt to modify a readonly table', 2)
        end
        level = level + 1
    end
    local changed = setfenv(level, wanted)
    if shared[changed] then
        setfenv(changed, environment)
        error("'setfenv' cannot change environment of given object", 2)
    end
    return changed
end

function globals.collectgarbage(option, argument)
    option = option == nil and 'collect' or option
    if option == 'collect' or option == 'count' or option == 'step' then
        return collectgarbage(option, argument)
    elseif option == 'stop' or option == 'restart' or option == 'setpause' or option == 'setstepmul' then
        return 0
    end
    error("bad argument #1 to 'collectgarbage' (invalid option '" .. tostring(option) .. "')", 2)
end

------------------------------------------------------------------------------------------- loading of code

-- What messages call a chunk of this name.
local function called(name)
    name = tostring(name)
    if find(name, '^[=@]') then
        return (gsub(name, '^.', ''))
    end
    local line = match(name, '^[^\n]*')
    if #line < #name or #line > 43 then
        line = match(line, '^' .. ('.?'):rep(43)) .. '...'
    end
    return '[string "' .. line .. '"]'
end

-- Only text is loaded, never compiled code, and nothing is collected meanwhile: the parser does not hold on to all it
-- works with.
local function load(text, name)
    if #text > native.source_max then
        return nil, 'chunk has too many bytes'
    elseif find(text, '^\27') then
        return nil, called(name) .. ":1: unexpected symbol near 'char(27)'"
    end
    collectgarbage('stop')
    local loaded, message = loadstring(text, name)
    collectgarbage('restart')
    return loaded, message
end

function globals.loadstring(...)
    local text, name = ...
    if type(text) == 'number' then
        text = tostring(text)
    elseif type(text) ~= 'string' then
        local got = select('#', ...) == 0 and 'no value' or type(text)
        error("bad argument #1 to 'loadstring' (string expected, got " .. got .. ')', 2)
    end
    return load(text, name == nil and text or name)
end

function globals.load(...)
    local reader, name = ...
    if type(reader) ~= 'function' then
        local got = select('#', ...) == 0 and 'no value' or type(reader)
        error("bad argument #1 to 'load' (function expected, got " .. got .. ')', 2)
    end
    local parts, size = {}, 0
    while true do
        local part = reader()
        if part == nil or part == '' then
            break
        elseif type(part) ~= 'string' then
            return nil, 'reader function must return a string'
        end
        size = size + #part
        if size > native.source_max then
            return nil, 'chunk has too many bytes'
        end
        parts[#parts + 1] = part
    end
    return load(concat(parts), name == nil and '=(load)' or name)
end

--------------------------------------------------------------------------------------------- libraries

local coroutine = copy(lua.coroutine)

function coroutine.resume(...)
    local function pass(ok, ...)
        if ok then
            return ok, ...
        end
        alive()
        return ok, reveal((...))
    end
    return pass(resume(...))
end

globals.coroutine = coroutine

local table = copy(lua.table)

local function writable(name, ...)
    local t = ...
    if type(t) ~= 'table' then
        local got = select('#', ...) == 0 and 'no value' or type(t)
        error("bad argument #1 to '" .. name .. "' (table expected, got " .. got .. ')', 3)
    elseif behind[t] then
        error('Attempt to modify a readonly table', 0)
    end
end

function table.insert(...)
    local count = select('#', ...)
    writable('insert', ...)
    if count < 2 or count > 3 then
        error("wrong number of arguments to 'insert'", 2)
    end
    return insert(...)
end

function table.remove(...)
    writable('remove', ...)
    return remove(...)
end

function table.sort(...)
    writable('sort', ...)
    return sort(...)
end

function table.setn()
    error("'setn' is obsolete", 2)
end

globals.table = table

local string = copy(lua.string)

-- Patterns are matched by recursion over the pattern: long ones with anything special in them would use up the stack.
local function simple(pattern)
    if type(pattern) == 'string' and #pattern > 2000 and find(pattern, '[%^%$%*%+%?%.%(%[%%%-]') then
        error('pattern too complex', 3)
    end
end

function string.find(...)
    local _, pattern, _, plain = ...
    if not plain then
        simple(pattern)
    end
    return find(...)
end

function string.match(...)
    local _, pattern = ...
    simple(pattern)
    return match(...)
end

function string.gmatch(...)
    local _, pattern = ...
    simple(pattern)
    return gmatch(...)
end

function string.gsub(...)
    local _, pattern = ...
    simple(pattern)
    return gsub(...)
end

string.gfind = string.gmatch

globals.string = string

local math = copy(lua.math)
math.random = native.random
math.randomseed = native.randomseed
globals.math = math

for _, name in next, { 'cjson', 'cmsgpack', 'bit', 'struct' } do
    globals[name] = native[name]
end

------------------------------------------------------------------------------------------------- redis.*

-- The function that reaches the server, as long as a script runs, and the words in front of what is no command.
local invoke
local PCALL, LOG, ALLOWED = native.operations.pcall, native.operations.log, native.operations.allowed
local CLOCK = native.operations.clock

local redis = {}
for _, name in next, {
    'sha1hex', 'error_reply', 'status_reply', 'setresp', 'set_repl',
    'LOG_DEBUG', 'LOG_VERBOSE', 'LOG_NOTICE', 'LOG_WARNING',
    'REPL_NONE', 'REPL_AOF', 'REPL_SLAVE', 'REPL_REPLICA', 'REPL_ALL',
    'REDIS_VERSION', 'REDIS_VERSION_NUM',
} do
    redis[name] = native[name]
end

function redis.pcall(...)
    return invoke(PCALL, ...)
end

function redis.log(...)
    local level, text = native.log_line(...)
    if invoke then
        invoke(LOG, level, text)
    end
end

function redis.acl_check_cmd(...)
    return invoke(ALLOWED, ...)
end

if not native.for_functions then
    function redis.breakpoint()
        return false
    end

    function redis.debug() end

    function redis.replicate_commands()
        return true
    end
end

globals.redis = lock(redis)
globals.server = globals.redis

-- Lua's own `os` library is never loaded. The host supplies the time.
local os = {}

function os.clock()
    return invoke(CLOCK)
end

globals.os = os

------------------------------------------------------------------------------------------------ the sandbox

local function missing(_, name)
    if type(name) ~= 'string' and type(name) ~= 'number' then
        error('Second argument to luaProtectedTableError must be a string or number', 2)
    end
    error("Script attempted to access nonexistent global variable '" .. name .. "'", 2)
end

for _, name in next, { 'coroutine', 'table', 'string', 'math', 'os', 'cjson', 'cmsgpack', 'bit', 'struct' } do
    globals[name] = lock(globals[name])
end

setmetatable(globals, { __index = missing })
local sight = { __index = globals, __newindex = refuse, __metatable = false }
setmetatable(environment, sight)
behind[environment] = globals
globals._G = environment
shown[environment] = lock({ __index = missing })

local strings = getmetatable('')
strings.__index = string
strings.__metatable = lock({ __index = globals.string })

-- While a library is loaded it sees nothing but a small `redis`; its functions see everything when they are called.
local loading

if native.for_functions then
    local api = { log = redis.log, register_function = native.register_function }
    for _, name in next, {
        'LOG_DEBUG', 'LOG_VERBOSE', 'LOG_NOTICE', 'LOG_WARNING', 'REDIS_VERSION', 'REDIS_VERSION_NUM',
    } do
        api[name] = redis[name]
    end
    setmetatable(api, { __index = missing })
    api = lock(api)
    loading = setmetatable({ redis = api, server = api }, { __index = missing })
end

for _, guarded in next, { globals, string, table, coroutine, os, redis } do
    for _, value in next, guarded do
        share(value)
    end
end
for _, guard in next, { refuse, missing, settle, living, report, load, called, copy, wrong, lock, writable, simple, share } do
    share(guard)
end

----------------------------------------------------------------------------------------------- entry points

local entry, first, second

local function begin()
    return entry(first, second)
end

share(begin)

local entries = {
    environment = environment,
    next = next,
    -- Scripts are called directly (entry.rs): a function here would cost as much as a short script. They need these.
    globals = globals,
    report = report,
    attach = function(host)
        invoke = host
        redis.call = host
    end,
    -- A function of a library.
    fcall = function(host, called, keys, argv)
        invoke = host
        redis.call = host
        entry, first, second = called, keys, argv
        local ok, value = xpcall(begin, report)
        invoke, entry, first, second = nil, nil, nil, nil
        return ok, value
    end,
    -- The text of a library, which registers its functions.
    load = function(host, library)
        invoke = host
        sight.__index = loading
        local ok, value = pcall(library)
        sight.__index = globals
        invoke = nil
        return ok, reveal(value)
    end,
}

for _, value in next, entries do
    share(value)
end

return entries
