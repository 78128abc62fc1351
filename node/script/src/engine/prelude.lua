-- The Lua sandbox: the globals that scripts see, and the wrappers that keep scripts inside it.
--
-- Tables that all scripts share are exposed through read-only proxies: empty tables whose metatable
-- reads from the real table and rejects writes. Functions that could bypass a metatable are
-- replaced by wrappers (guards). The originals are kept in locals, which scripts cannot reach.

local native, lua = ...

local error, type, tostring, select = lua.error, lua.type, lua.tostring, lua.select
local rawget, rawset, next, pairs = lua.rawget, lua.rawset, lua.next, lua.pairs
local setmetatable, getmetatable = lua.setmetatable, lua.getmetatable
local setfenv, xpcall, pcall = lua.setfenv, lua.xpcall, lua.pcall
local loadstring, collectgarbage, tonumber = lua.loadstring, lua.collectgarbage, lua.tonumber
local resume = lua.coroutine.resume
local find, match, gmatch, gsub = lua.string.find, lua.string.match, lua.string.gmatch, lua.string.gsub
local insert, remove, sort, concat = lua.table.insert, lua.table.remove, lua.table.sort, lua.table.concat
local unwrap_error, script_location, check_not_killed = native.unwrap_error, native.script_location, native.check_not_killed

-- The global environment of scripts, populated below. The functions in this file use it too:
-- a script can call `getfenv` on its callers and must not find Lua's real globals there.
local environment = {}
setfenv(1, environment)

-- The set of functions that all scripts share. `setfenv` refuses to change their environment.
local shared = {}

local function share(value)
    if type(value) == 'function' then
        shared[value] = true
    end
end

-- Maps each read-only proxy to the table that it protects.
local real_table = {}

local function refuse()
    error('Attempt to modify a readonly table', 2)
end

local function read_only(real)
    local proxy = {}
    real_table[proxy] = real
    return setmetatable(proxy, { __index = real, __newindex = refuse, __metatable = false })
end

-- Raises the same "bad argument" error as a C function does for an argument of the wrong type.
local function wrong_type(position, name, wanted, ...)
    local got = select('#', ...) >= position and type((select(position, ...))) or 'no value'
    error('bad argument #' .. position .. " to '" .. name .. "' (" .. wanted .. ' expected, got ' .. got .. ')', 3)
end

----------------------------------------------------------------------------------------------- errors

-- Matches the location prefix of an error raised in this file, which is hidden from scripts.
local GUARD = '^%(guard%):%d+: '

local function pcall_result(ok, ...)
    if ok then
        return ok, ...
    end
    check_not_killed()
    local raised = unwrap_error((...))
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
    return pcall_result(pcall(...))
end

local function xpcall_result(ok, ...)
    if not ok then
        check_not_killed()
    end
    return ok, ...
end

function globals.xpcall(called, handler)
    return xpcall_result(xpcall(called, function(raised)
        -- Skip the handler of a killed script: no hook runs in it, so it could not be interrupted.
        check_not_killed()
        return handler(unwrap_error(raised))
    end))
end

-- The error handler for a whole script. Converts every error to a table with its source and line.
local function report(raised)
    raised = unwrap_error(raised)
    local source, line, shown = script_location()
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
    'assert', 'error', 'gcinfo', 'getfenv', 'ipairs', 'rawequal', 'select', 'tonumber', 'tostring', 'type',
    'unpack', '_VERSION',
} do
    globals[name] = lua[name]
end

function globals.rawget(t, key)
    return rawget(real_table[t] or t, key)
end

function globals.rawset(t, key, value)
    if real_table[t] then
        error('Attempt to modify a readonly table', 0)
    elseif type(t) ~= 'table' then
        wrong_type(1, 'rawset', 'table', t)
    end
    return rawset(t, key, value)
end

function globals.setmetatable(...)
    local t, meta = ...
    if real_table[t] then
        error('Attempt to modify a readonly table', 0)
    elseif type(t) ~= 'table' then
        wrong_type(1, 'setmetatable', 'table', ...)
    elseif type(meta) ~= 'table' and (meta ~= nil or select('#', ...) < 2) then
        error("bad argument #2 to 'setmetatable' (nil or table expected)", 2)
    end
    return setmetatable(t, meta)
end

-- Maps a proxy to the value that `getmetatable` returns for it, in place of its real metatable.
local shown = {}

function globals.getmetatable(...)
    local value = ...
    if select('#', ...) == 0 then
        error("bad argument #1 to 'getmetatable' (value expected)", 2)
    elseif real_table[value] then
        return shown[value]
    end
    return getmetatable(value)
end

-- Returns a shallow copy, for use in place of a table that scripts must not be able to modify.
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
        wrong_type(1, 'next', 'table', ...)
    end
    return next(real_table[t] or t, key)
end

function globals.pairs(...)
    local t = ...
    if type(t) ~= 'table' then
        wrong_type(1, 'pairs', 'table', ...)
    elseif real_table[t] then
        t = copy(real_table[t])
    end
    return next, t, nil
end

-- Scripts may not change the environment of the thread (level 0) or of a shared function.
function globals.setfenv(level, wanted)
    if type(level) == 'number' or type(level) == 'string' then
        level = tonumber(level)
        if not level or level < 1 then
            error('Attempt to modify a readonly table', 2)
        end
        level = level + 1
    end
    -- Find the function without changing a shared one, because a kill could prevent undoing that.
    local found = setfenv(level, type(wanted) == 'table' and environment or wanted)
    if shared[found] then
        error("'setfenv' cannot change environment of given object", 2)
    end
    return setfenv(found, wanted)
end

if native.hides_insecure_api then
    globals.getfenv, globals.setfenv = nil, nil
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

-- Formats a chunk name as Lua does in error messages.
local function chunk_name(name)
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

-- Compiles source text, and rejects bytecode. Stops the GC meanwhile, because it could free objects
-- that the parser still uses.
local function load(text, name)
    if #text > native.source_max then
        return nil, 'chunk has too many bytes'
    elseif find(text, '^\27') then
        return nil, chunk_name(name) .. ":1: unexpected symbol near 'char(27)'"
    elseif type(name) ~= 'string' and type(name) ~= 'number' then
        -- Raise the argument error before the GC is stopped.
        loadstring(text, name)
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
        check_not_killed()
        return ok, unwrap_error((...))
    end
    return pass(resume(...))
end

globals.coroutine = coroutine

local table = copy(lua.table)

local function check_writable(name, ...)
    local t = ...
    if type(t) ~= 'table' then
        local got = select('#', ...) == 0 and 'no value' or type(t)
        error("bad argument #1 to '" .. name .. "' (table expected, got " .. got .. ')', 3)
    elseif real_table[t] then
        error('Attempt to modify a readonly table', 0)
    end
end

local is_append = native.is_append

function table.insert(...)
    if is_append(...) then
        local t, value = ...
        t[#t + 1] = value
        return
    end
    local count = select('#', ...)
    check_writable('insert', ...)
    if count < 2 or count > 3 then
        error("wrong number of arguments to 'insert'", 2)
    end
    return insert(...)
end

function table.remove(...)
    check_writable('remove', ...)
    return remove(...)
end

function table.sort(...)
    check_writable('sort', ...)
    return sort(...)
end

function table.setn()
    error("'setn' is obsolete", 2)
end

globals.table = table

local string = copy(lua.string)

-- The set of short patterns that were checked recently, which need no further check.
local accepted, accepted_count = {}, 0

-- Rejects long patterns with special characters, which could overflow Lua's recursive matcher.
local function check_pattern(pattern)
    if type(pattern) ~= 'string' then
        return
    elseif #pattern <= 100 then
        if accepted_count == 32 then
            accepted, accepted_count = {}, 0
        end
        accepted[pattern], accepted_count = true, accepted_count + 1
    elseif #pattern > 2000 and find(pattern, '[%^%$%*%+%?%.%(%[%%%-]') then
        error('pattern too complex', 3)
    end
end

function string.find(...)
    local _, pattern, _, plain = ...
    if not plain and not accepted[pattern] then
        check_pattern(pattern)
    end
    return find(...)
end

function string.match(...)
    local _, pattern = ...
    if not accepted[pattern] then
        check_pattern(pattern)
    end
    return match(...)
end

function string.gmatch(...)
    local _, pattern = ...
    if not accepted[pattern] then
        check_pattern(pattern)
    end
    return gmatch(...)
end

function string.gsub(...)
    local _, pattern = ...
    if not accepted[pattern] then
        check_pattern(pattern)
    end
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

-- The function that calls the server while a script runs, and the tags that select its operation.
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

globals.redis = read_only(redis)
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
    globals[name] = read_only(globals[name])
end

setmetatable(globals, { __index = missing })
local environment_meta = { __index = globals, __newindex = refuse, __metatable = false }
setmetatable(environment, environment_meta)
real_table[environment] = globals
globals._G = environment
shown[environment] = read_only({ __index = missing })

local strings = getmetatable('')
strings.__index = string
strings.__metatable = read_only({ __index = globals.string })

-- A library's top-level code sees only a reduced `redis` table. Its functions see all globals.
local loading

if native.for_functions then
    local api = { log = redis.log, register_function = native.register_function }
    for _, name in next, {
        'LOG_DEBUG', 'LOG_VERBOSE', 'LOG_NOTICE', 'LOG_WARNING', 'REDIS_VERSION', 'REDIS_VERSION_NUM',
    } do
        api[name] = redis[name]
    end
    setmetatable(api, { __index = missing })
    api = read_only(api)
    loading = setmetatable({ redis = api, server = api }, { __index = missing })
end

for _, guarded in next, { globals, string, table, coroutine, os, redis } do
    for _, value in next, guarded do
        share(value)
    end
end
for _, guard in next, { refuse, missing, pcall_result, xpcall_result, report, load, chunk_name, copy, wrong_type, read_only, check_writable, check_pattern, share } do
    share(guard)
end

----------------------------------------------------------------------------------------------- entry points

local entries = {
    environment = environment,
    next = next,
    -- entry.rs uses the next three to call scripts and functions without a Lua wrapper.
    globals = globals,
    report = report,
    attach = function(host)
        invoke = host
        redis.call = host
        environment_meta.__index = globals
    end,
    -- Runs a library's top-level code, which registers its functions.
    load = function(host, library)
        local attached = invoke
        invoke = host
        environment_meta.__index = loading
        local ok, value = pcall(library)
        environment_meta.__index = globals
        invoke = attached
        return ok, unwrap_error(value)
    end,
}

for _, value in next, entries do
    share(value)
end

return entries
