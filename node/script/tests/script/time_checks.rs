//! The host can look at its clock after every long operation, and inside those that may never end.

use shoal_resp::Args;
use shoal_script::{HostCall, LogLevel, Refused, ScriptHost, Scripts, Tick, sha1_hex};

use crate::common::NO_ARGUMENTS;

/// Values that take more than one interval between checks to read.
const LARGE: &str = "
    local text, blank, zeros = ('x'):rep(4e5), (' '):rep(4e5), ('0'):rep(4e5)
    local other, json, packed = text .. 'y', cjson.encode(text), cmsgpack.pack(text)
    local list, emptied = {}, {}
    for i = 1, 7000 do list[i], emptied[i] = 65, 1 end
    for i = 1, 7000 do emptied[i] = nil end
    local function idle() end";

/// Statements whose time grows with an argument.
const LONG: &str = r"
    local _ = text .. 'z'
    local _ = text < other
    local _ = text <= other
    local _ = zeros + 1
    for _ = zeros, 0 do end
    for _ in pairs(emptied) do end
    for _ in text:gmatch('y') do end
    for _ in string.gfind(text, 'y') do end
    assert(false, text)
    collectgarbage()
    collectgarbage('step', 1e6)
    error(text)
    getfenv(zeros)
    ipairs({})({}, zeros)
    load(coroutine.wrap(function() coroutine.yield(blank) end))
    loadstring(blank)
    next(emptied)
    pairs(emptied)(emptied)
    pcall(idle, unpack(list))
    select(zeros)
    setfenv(zeros, {})
    tonumber(zeros)
    tonumber(zeros, 2)
    unpack(list)
    xpcall(function() return text .. 'z' end, idle)
    coroutine.resume(coroutine.create(function() for _ = 1, 3e3 do end end)) for _ = 1, 3e3 do end
    coroutine.wrap(function() for _ = 1, 3e3 do end end)() for _ = 1, 3e3 do end
    coroutine.wrap(function() coroutine.yield(unpack(list)) end)()
    string.byte(text, 1, 7000)
    string.char(zeros)
    string.dump(large_function)
    string.find(text, 'y')
    string.find(text, other, 1, true)
    string.find(text, '$')
    string.find(text, '^x*')
    string.find(text, '^%bxy')
    string.find(text, '%f[y]')
    string.format('%s!', text)
    string.format('%q', text)
    string.gmatch(text, 'y')()
    string.gsub(text, 'y', '')
    string.gsub('x', '(y?)x', captures)
    string.lower(text)
    string.match(text, '^.-y')
    string.rep(text, 2)
    string.reverse(text)
    string.sub(text, 2)
    string.upper(text)
    table.concat(list)
    table.concat({text, text})
    table.foreach(list, getmetatable)
    table.foreachi(list, idle)
    table.insert(list, 1, 65) list[#list] = nil
    table.maxn(list)
    table.maxn(emptied)
    table.remove(list, 1) list[#list + 1] = 65
    table.sort(list)
    table.sort({text, other})
    cjson.decode(json)
    cjson.encode(text)
    cjson.encode(list)
    cjson.encode(emptied)
    cjson.encode({text, idle})
    cjson.new()
    cmsgpack.pack(text)
    cmsgpack.pack(list)
    cmsgpack.unpack(packed)
    cmsgpack.unpack_limit(packed, 1)
    cmsgpack.unpack_one(packed)
    struct.pack(blank)
    struct.pack('sb', text)
    struct.pack('b', zeros)
    struct.size(blank)
    struct.unpack('b', text)
    redis.acl_check_cmd('get', text)
    redis.call('set', text)
    redis.error_reply(text)
    redis.log(redis.LOG_DEBUG, text)
    redis.pcall('set', text)
    redis.set_repl(zeros)
    redis.setresp(zeros)
    redis.sha1hex(text)
    redis.status_reply(text)";

/// Functions whose time does not depend on their arguments.
const CONSTANT: &str = "gcinfo getmetatable rawequal rawget rawset setmetatable tostring type
    coroutine.running coroutine.status os.clock string.len table.getn table.setn
    redis.breakpoint redis.debug redis.replicate_commands";

/// A host that counts the checks between commands, and kills a script after `checks_max` of them.
#[derive(Default)]
struct Host {
    checks: usize,
    checks_max: Option<usize>,
    /// The value of `checks` at each command `mark`.
    marks: Vec<usize>,
}

impl ScriptHost for Host {
    fn call(&mut self, call: &HostCall<'_>, reply: &mut Vec<u8>) -> Result<(), Refused> {
        if call.args.first() == Some(b"mark") {
            self.marks.push(self.checks);
        }
        reply.extend_from_slice(b"+OK\r\n");
        Ok(())
    }

    fn log(&mut self, _: LogLevel, _: &[u8]) {}

    fn is_allowed(&mut self, _: Args<'_>) -> Option<bool> {
        Some(true)
    }

    fn is_overdue(&mut self) -> bool {
        true
    }

    fn tick(&mut self) -> Tick {
        self.checks += 1;
        match self.checks_max {
            Some(max) if self.checks > max => Tick::Kill("killed"),
            _ => Tick::Pause,
        }
    }
}

/// Runs a script to its end, with a pause at every check. Returns the reply.
fn run(scripts: &mut Scripts, host: &mut Host, text: &str) -> String {
    let sha = sha1_hex(text.as_bytes());
    scripts
        .load(sha, text.as_bytes())
        .expect("the script compiles");
    let started = scripts
        .start(&sha, &NO_ARGUMENTS)
        .expect("the script is cached");
    let mut execution = started.expect("Lua has memory");
    // Only a failing test gets this far, and must not use up the memory.
    execution.limit_reply(64 << 20);
    loop {
        if let Some(finished) = execution.resume(host) {
            return String::from_utf8_lossy(&finished.reply).into_owned();
        }
    }
}

/// Returns the names of all functions that a script can call.
fn function_names() -> Vec<String> {
    let text = "local names = {}
        for name, value in pairs(_G) do
            if type(value) == 'function' then names[#names + 1] = name end
            if type(value) == 'table' and name ~= '_G' and name ~= 'server' then
                for field, member in pairs(value) do
                    if type(member) == 'function' then names[#names + 1] = name .. '.' .. field end
                end
            end
        end
        return {ok = table.concat(names, ' ')}";
    let reply = run(&mut Scripts::new("7.2.4"), &mut Host::default(), text);
    reply[1..].split_whitespace().map(String::from).collect()
}

/// Returns those of `statements` that a loop can repeat without a check in each round.
fn unchecked<'a>(setup: &str, statements: impl IntoIterator<Item = &'a str>) -> Vec<&'a str> {
    const ROUNDS: usize = 3;
    let statements = Vec::from_iter(statements);
    let mut text = format!("{LARGE} {setup}");
    for statement in &statements {
        text += &format!(
            " for _ = 1, {ROUNDS} do
                redis.call('mark') pcall(function() {statement} end) redis.call('mark')
            end"
        );
    }
    let mut host = Host::default();
    let reply = run(&mut Scripts::new("7.2.4"), &mut host, &text);
    assert_eq!(reply, "$-1\r\n");
    let marks = statements.into_iter().zip(host.marks.chunks(2 * ROUNDS));
    let missed = marks.filter(|(_, marks)| marks.chunks(2).any(|pair| pair[0] == pair[1]));
    missed.map(|(statement, _)| statement).collect()
}

#[test]
fn every_function_with_a_large_argument_is_followed_by_a_check() {
    let mut statements = Vec::from_iter(LONG.trim().lines().map(|line| line.trim().to_owned()));
    let names = function_names();
    assert!(names.len() > 100, "{names:?}");
    for name in names {
        let call = format!("{name}(");
        if name.starts_with("bit.") || name.starts_with("math.") {
            statements.push(format!("{call}zeros, 1)"));
        } else if name.starts_with("cjson.encode_") || name.starts_with("cjson.decode_") {
            statements.push(format!("{call}zeros)"));
        } else if !CONSTANT.split_whitespace().any(|constant| constant == name) {
            assert!(LONG.contains(&call), "{name} is in neither list");
        }
    }
    let setup = "local large_function = loadstring('return [[' .. text .. ']]')
        local captures = ('%1'):rep(2e5)";
    let missed = unchecked(setup, statements.iter().map(String::as_str));
    assert!(missed.is_empty(), "{missed:#?}");
}

#[test]
fn instruction_with_hidden_work_is_followed_by_a_check() {
    let setup = "local huge, key = {}, 0.5 for i = 1, 65536 do huge[i] = i end
        local failing = loadstring('local a if a then ' .. ('a = 1 '):rep(6e3) .. 'end a()')
        local function copy(...) for _ = 1, 3 do redis.call('mark') idle(...) redis.call('mark') end end";
    let statements = [
        "for _ = 1, 2 do key = key + 1 huge[key] = 1 huge[key], huge[-key] = nil, 1 huge[-key] = nil end",
        "failing()",
    ];
    assert_eq!(unchecked(setup, statements), [""; 0]);
    let mut host = Host::default();
    let text = format!("{LARGE} {setup} copy(unpack(list))");
    run(&mut Scripts::new("7.2.4"), &mut host, &text);
    assert!(host.marks.chunks(2).all(|pair| pair[0] < pair[1]));
}

#[test]
fn short_script_is_rarely_checked() {
    let (mut scripts, mut host) = (Scripts::new("7.2.4"), Host::default());
    let text = "local text = cjson.encode({1, 'two'}) return redis.call('set', text:upper(), 1)";
    for _ in 0..1000 {
        run(&mut scripts, &mut host, text);
    }
    assert!(host.checks < 20, "{}", host.checks);
}

/// Asserts that each script, which would run for seconds or forever, ends at its 100th check.
#[track_caller]
fn assert_killable(scripts: &mut Scripts, texts: &[&str]) {
    for text in texts {
        let mut host = Host {
            checks_max: Some(100),
            ..Host::default()
        };
        let text = format!("local function spin() for _ = 1, 1e8 do end end {text}");
        let reply = run(scripts, &mut host, &text);
        let reply: String = reply.chars().take(200).collect();
        assert!(reply.contains("ERR killed"), "{text}\n{reply}");
    }
}

#[test]
fn pattern_that_backtracks_can_be_killed() {
    let texts = [
        "return ('a'):rep(24):find(('a?'):rep(24) .. ('a'):rep(24) .. 'b')",
        "return ('a'):rep(200):match('.-.-.-b')",
        "return ('a'):rep(1e4):gsub('a*$b', '')",
        "return (('a'):rep(1e4) .. 'b'):gmatch('a*$')()",
        "return ('('):rep(2e4):find('%b()')",
        "return ('a'):rep(2e4):gsub(('a'):rep(1e4) .. 'b', '')",
        "return ('a'):rep(2e5):find(('a'):rep(1e5) .. 'b', 1, true)",
    ];
    assert_killable(&mut Scripts::new("7.2.4"), &texts);
}

#[test]
fn plain_search_for_long_text_finds_its_first_position() {
    let text = "local wanted = ('a'):rep(300) .. 'b'
        for before = 0, 140 do
            for _, filler in ipairs({'a', 'c'}) do
                local text = filler:rep(before) .. wanted
                assert(text:find(wanted, 1, true) == before + 1)
                assert((text .. wanted):find(wanted, 1, true) == before + 1)
                assert(not text:sub(1, -2):find(wanted, 1, true))
            end
        end
        return 1";
    let reply = run(&mut Scripts::new("7.2.4"), &mut Host::default(), text);
    assert_eq!(reply, ":1\r\n");
}

#[test]
fn loop_in_a_callback_can_be_killed() {
    let texts = [
        "xpcall(error, spin)",
        "xpcall(spin, spin)",
        "table.sort({1, 2, 3}, spin)",
        "string.gsub('x', '.', spin)",
        "load(spin)",
        "return setmetatable({}, {__index = spin}).field",
        "return tostring(setmetatable({}, {__tostring = spin}))",
        "error(setmetatable({}, {__newindex = spin}))",
        "error(setmetatable({}, {__index = spin}))",
    ];
    assert_killable(&mut Scripts::new("7.2.4"), &texts);
}

#[test]
fn tree_of_short_coroutines_can_be_killed() {
    let text = "local function branch(depth)
            for _ = 1, depth > 0 and 20 or 0 do coroutine.wrap(branch)(depth - 1) end
        end
        branch(4)";
    assert_killable(&mut Scripts::new("7.2.4"), &[text]);
}

#[test]
fn loop_at_the_limit_of_a_stack_can_be_killed() {
    let texts = [
        "local function nest() pcall(nest) spin() end nest()",
        "local function nest() xpcall(nest, spin) end nest()",
    ];
    assert_killable(&mut Scripts::new("7.2.4"), &texts);
}

#[test]
fn encoding_of_a_table_with_shared_parts_can_be_killed() {
    let tree = "local t = {} for _ = 1, 14 do t = {t, t, t} end";
    let texts = [
        "return #cjson.encode(t)",
        "return #cmsgpack.pack(t)",
        "return t",
    ];
    let mut texts = Vec::from(texts.map(|text| format!("{tree} {text}")));
    // The reply's faster encoder handles only a few levels.
    texts.push("local t = 1 for _ = 1, 3 do local u = {} for i = 1, 200 do u[i] = t end t = u end return t".into());
    let texts = Vec::from_iter(texts.iter().map(String::as_str));
    assert_killable(&mut Scripts::new("7.2.4"), &texts);
}
