//! Tests that scripts can neither escape the sandbox nor leave state behind in it.

use crate::common::{Host, NO_ARGUMENTS, fails, replies, reply_of, run, run_as, run_in, run_with};
use proptest::prelude::*;
use shoal_resp::Version;
use shoal_script::{Libraries, Scripts, sha1_hex};

#[test]
fn modifying_globals_or_library_tables_returns_readonly_error() {
    for text in [
        "a = 10",
        "_G.a = 10",
        "rawset(_G, 'a', 1)",
        "setmetatable(_G, {})",
        "getmetatable(_G).__index = {}",
        "_G = {}",
        "redis = function() return 1 end",
        "redis.call = function() return 1 end",
        "cjson.encode = function() return 1 end",
        "cmsgpack.pack = 1",
        "bit.band = 1",
        "string.rep = 1",
        "getmetatable('').__index = {}",
        "getmetatable('').__index.rep = 1",
        "table.insert(redis, 1)",
        "table.sort(_G)",
        "table.remove(string)",
        "setfenv(0, {})",
        "rawset(getfenv(0), 'a', 1)",
        "rawset(getfenv(pcall), 'a', 1)",
        "rawset(getfenv(string.find), 'a', 1)",
    ] {
        fails(text, "Attempt to modify a readonly table");
    }
}

#[test]
fn setfenv_cannot_change_environment_of_built_in_functions() {
    let (mut scripts, mut host) = (Scripts::new("7.2.4"), Host::default());
    let refused = "'setfenv' cannot change environment of given object";
    for shared in [
        "string.find",
        "pcall",
        "redis.log",
        "table.insert",
        "coroutine.resume",
        "setfenv",
    ] {
        let text = format!("setfenv({shared}, {{}})");
        let reply = run_with(&mut scripts, &mut host, &text);
        assert!(reply.contains(refused), "{shared}: {reply}");
    }
    // A script cannot change the environments of its callers for the next script either.
    let change = "local all = _G \
         for level = 1, 20 do pcall(setfenv, level, setmetatable({}, {__index = all})) end return 1";
    assert_eq!(run_with(&mut scripts, &mut host, change), ":1|");
    let probe = "for level = 1, 20 do \
             local ok, found = pcall(getfenv, level) \
             if ok and found ~= _G then return level end \
         end return 0";
    assert_eq!(run_with(&mut scripts, &mut host, probe), ":0|");
}

/// Regression test: the functions that call a script had the real globals as their environment,
/// which exposed `loadfile` and a `loadstring` that accepts bytecode.
#[test]
fn script_cannot_escape_the_sandbox_by_calling_getfenv_on_outer_stack_frames() {
    let probe = "local function look() \
             for level = 1, 20 do \
                 local ok, found = pcall(getfenv, level) \
                 if ok and rawget(found, 'loadfile') then return level end \
             end return 0 \
         end ";
    for from in [
        "return look()",
        "return select(2, pcall(look))",
        "return select(2, xpcall(error, look))",
        "return select(2, coroutine.resume(coroutine.create(look)))",
        "local at = 0 string.gsub('a', 'a', function() at = look() end) return at",
        "local at = 0 table.sort({2, 1}, function() at = look() return false end) return at",
        "local at = 0 load(function() at = look() end) return at",
        "local at = 0 \
         loadstring('\\27', setmetatable({}, {__tostring = function() at = look() return '' end})) return at",
        "local at = 0 tostring(setmetatable({}, {__tostring = function() at = look() return '' end})) return at",
    ] {
        assert_eq!(run(&format!("{probe}{from}")), ":0|", "{from}");
    }
}

#[test]
fn script_environment_is_reset_between_runs() {
    let (mut scripts, mut host) = (Scripts::new("7.2.4"), Host::default());
    let text = "local seen = rawget(getfenv(1), 'mine') setfenv(1, setmetatable({mine = 1}, {__index = _G})) return seen";
    for _ in 0..2 {
        assert_eq!(run_with(&mut scripts, &mut host, text), "$-1|");
    }
}

#[test]
fn reading_undefined_or_removed_global_returns_error() {
    fails(
        "return a",
        "user_script:1: Script attempted to access nonexistent global variable 'a'",
    );
    for name in [
        "print", "dofile", "loadfile", "io", "debug", "require", "package", "module", "newproxy",
    ] {
        fails(&format!("return {name}"), "nonexistent global variable");
    }
}

#[test]
fn script_cannot_modify_a_read_only_table_through_the_values_that_pairs_returns() {
    replies(
        "for k, v in pairs(_G) do if k == 'redis' then return rawget(v, 'call') ~= nil end end",
        ":1|",
    );
    replies(
        "local f, s = pairs(redis); s.call = 1; return type(redis.call)",
        "$8|function|",
    );
    replies("return #{next(_G)} > 0", ":1|");
    replies("return getmetatable(redis)", "$-1|");
}

#[test]
fn infinite_loop_can_be_killed_despite_pcall() {
    for text in [
        "while true do end",
        "while true do pcall(function() while true do end end) end",
        "while true do xpcall(function() while true do end end, function() while true do end end) end",
        "while true do coroutine.resume(coroutine.create(function() while true do end end)) end",
        "local f f = function() pcall(f) end while true do f() end",
        "while true do pcall(error) end",
    ] {
        let mut host = Host::killing_after(3);
        let reply = run_as(&mut host, Version::Resp2, text, &[]);
        assert!(reply.contains("Script killed by user"), "{text}\n{reply}");
    }
}

#[test]
fn script_error_reply_includes_sha1_and_line_number() {
    let sha =
        |text: &str| String::from_utf8(shoal_script::sha1_hex(text.as_bytes()).to_vec()).unwrap();
    let fails_at = |line: u32, text: &str, words: &str| {
        let wanted = format!("-{words} script: {}, on @user_script:{line}.|", sha(text));
        assert_eq!(run(text), wanted, "{text}");
    };
    fails_at(
        1,
        "return redis.call('refuse', '-WRONGTYPE bad')",
        "WRONGTYPE bad",
    );
    fails_at(
        1,
        "return redis.call()",
        "ERR Please specify at least one argument for this redis lib call",
    );
    fails_at(
        1,
        "local x = nil + 1",
        "ERR user_script:1: attempt to perform arithmetic on a nil value",
    );
    fails_at(1, "error('mine')", "ERR user_script:1: mine");
    fails_at(1, "error({err = 'MINE own'})", "MINE own");
    fails_at(
        1,
        "local ok, e = pcall(redis.call, 'refuse', '-X y') error(e, 0)",
        "ERR X y",
    );
    fails_at(
        1,
        "string.find(nil, 'a')",
        "ERR user_script:1: bad argument #1 to 'find' (string expected, got nil)",
    );
    fails_at(
        1,
        "pairs(nil)",
        "ERR user_script:1: bad argument #1 to 'pairs' (table expected, got nil)",
    );
    fails_at(
        1,
        "table.insert(nil, 1)",
        "ERR user_script:1: bad argument #1 to 'insert' (table expected, got nil)",
    );
    fails_at(
        1,
        "table.concat({{}})",
        "ERR user_script:1: invalid value (table) at index 1 in table for 'concat'",
    );
    fails_at(
        1,
        "cjson.decode('{')",
        "ERR user_script:1: Expected object key string but found T_END at character 2",
    );
    fails_at(
        1,
        "bit.band('x')",
        "ERR user_script:1: bad argument #1 to 'band' (number expected, got string)",
    );
    fails_at(3, "\n\nredis.call('refuse', 'bad')", "ERR bad");
}

#[test]
fn repeated_runs_keep_lua_memory_small() {
    let (mut scripts, mut host) = (Scripts::new("7.2.4"), Host::default());
    let script = (Version::Resp2, "return {redis.call('GET', ARGV[1])}");
    let mut run = || {
        run_in(&mut scripts, &mut host, script, &[b"a key"]);
        host.calls.clear();
        scripts.lua_memory()
    };
    // The collector starts a cycle when the heap has doubled, and the heap grows during the cycle.
    // The size after any one run depends on the phase of the collector, so check the peak.
    let (baseline, peak) = (run(), (0..10_000).map(|_| run()).max().unwrap());
    assert!(peak < 3 * baseline, "{peak} bytes, from {baseline}");
}

/// The number of loaded scripts must not be limited. A client that embeds values in the source
/// instead of passing arguments creates many scripts.
#[test]
fn cache_holds_20000_loaded_scripts() {
    let (mut scripts, mut host) = (Scripts::new("7.2.4"), Host::default());
    for n in 0..20_000 {
        let text = format!("return {n}");
        let reply = run_with(&mut scripts, &mut host, &text);
        assert_eq!(reply, format!(":{n}|"));
    }
    assert_eq!(scripts.len(), 20_000);
}

/// The number of functions must not be limited, even if each library is loaded twice, the second
/// time with REPLACE.
#[test]
fn function_libraries_can_register_20000_functions_in_total() {
    let (mut libraries, mut host) = (Libraries::new("7.2.4"), Host::default());
    for part in 0..20 {
        let functions = format!(
            "#!lua name=part{part}\nfor n = 1, 1000 do redis.register_function('f{part}_' .. n, function() return n end) end"
        );
        for replace in [false, true] {
            let loaded = libraries.load(&mut host, functions.as_bytes(), replace);
            assert_eq!(loaded, Ok(format!("part{part}").into_bytes()));
        }
    }
    assert_eq!(libraries.functions(), 20_000);

    let started = libraries
        .start(b"f7_123", &NO_ARGUMENTS)
        .expect("the function exists");
    let started = started.expect("memory is available");
    assert_eq!(reply_of(started, &mut host), ":123|");
}

/// A full resync can flush the scripts, and with them the Lua state, while an `Execution` from the
/// old state still exists.
#[test]
fn script_still_runs_after_the_script_cache_was_flushed_during_an_earlier_run() {
    let (mut scripts, mut host) = (Scripts::new("7.2.4"), Host::default());
    let text = "return redis.call('GET', 'a key')";
    let sha = sha1_hex(text.as_bytes());

    scripts.load(sha, text.as_bytes()).unwrap();
    let mut old = scripts.start(&sha, &NO_ARGUMENTS).unwrap().unwrap();
    assert!(old.resume(&mut host).is_some());
    scripts.flush();
    scripts.load(sha, text.as_bytes()).unwrap();
    scripts.recycle(old);
    let mut new = scripts.start(&sha, &NO_ARGUMENTS).unwrap().unwrap();
    assert_eq!(new.resume(&mut host).unwrap().reply, b"+OK\r\n");
}

#[test]
fn command_replies_and_argv_count_toward_lua_memory_limit() {
    let mut scripts = Scripts::new("7.2.4");
    scripts.limit_memory(1 << 20);
    let mut run = |text, argv: &[&[u8]]| {
        let version = Version::Resp2;
        run_in(&mut scripts, &mut Host::default(), (version, text), argv)
    };
    let reply = format!("*1\r\n*20000\r\n{}", ":1\r\n".repeat(20_000));
    // Lua code allocates nothing in this loop; only the replies do.
    let keeps = "local kept = {1, 2, 3, 4} for i = 1, 4 do kept[i] = redis.call('raw', ARGV[1]) end return 1";
    let large = vec![b'x'; 2 << 20];
    for (text, argument) in [(keeps, reply.as_bytes()), ("return 1", &large)] {
        let reply = run(text, &[argument]);
        assert!(
            reply.contains("not enough memory") && !reply.contains("compiling"),
            "{reply}"
        );
    }
    assert_eq!(run("return 2 - 1", &[]), ":1|");
}

#[test]
fn flushed_clone_of_libraries_has_a_memory_limit_of_its_own() {
    let source = b"#!lua name=l\nlocal s = 'v' for i = 1, 22 do s = s .. s end \
        redis.register_function('f', function() end)";
    let load = |libraries: &mut Libraries| libraries.load(&mut Host::default(), source, true);
    let mut limited = Libraries::new("7.2.4");
    limited.limit_memory(1 << 20);
    let mut unlimited = limited.empty_with_same_state();
    unlimited.flush();
    unlimited.limit_memory(0);
    assert_eq!(load(&mut unlimited).unwrap(), b"l");
    assert!(
        load(&mut limited)
            .unwrap_err()
            .to_string()
            .contains("not enough memory")
    );
}

#[test]
fn redis_call_accepts_thousands_of_arguments() {
    let text = "local words = {} for i = 1, 7990 do words[i] = i end \
                return redis.call('raw', '*1\\r\\n*1\\r\\n:7\\r\\n', unpack(words))";
    assert_eq!(run(text), "*1|*1|:7|");
}

#[test]
fn function_cannot_use_a_reference_to_redis_call_that_it_saved_in_an_earlier_run() {
    let (mut libraries, mut host) = (Libraries::new("7.2.4"), Host::default());
    let library = "#!lua name=l\nlocal kept\n\
                   redis.register_function('f', function() kept = kept or redis.call return kept('ping') end)";
    libraries
        .load(&mut host, library.as_bytes(), false)
        .unwrap();

    // Do not recycle the first execution. The second then gets a new `redis.call`, and the one that
    // the library saved is no longer valid.
    let [first, second] = [(); 2].map(|()| {
        reply_of(
            libraries.start(b"f", &NO_ARGUMENTS).unwrap().unwrap(),
            &mut host,
        )
    });
    assert_eq!(first, "+OK|");
    assert!(
        second.contains("only be called inside a script"),
        "{second}"
    );
}

#[test]
fn function_reaches_the_host_after_another_library_was_loaded() {
    let (mut libraries, mut host) = (Libraries::new("7.2.4"), Host::default());
    for name in ["First", "second"] {
        let library = format!(
            "#!lua name={name}\n\
             redis.register_function('{name}', function() return redis.pcall('ping') end)"
        );
        libraries
            .load(&mut host, library.as_bytes(), false)
            .unwrap();
        let mut execution = libraries.start(b"fIRST", &NO_ARGUMENTS).unwrap().unwrap();
        assert_eq!(execution.resume(&mut host).unwrap().reply, b"+OK\r\n");
        libraries.recycle(execution);
    }
}

#[test]
fn recycled_execution_that_never_ran_leaves_no_arguments() {
    let (mut scripts, text) = (Scripts::new("7.2.4"), "return #ARGV");
    let sha = shoal_script::sha1_hex(text.as_bytes());
    scripts.load(sha, text.as_bytes()).unwrap();
    let mut run = NO_ARGUMENTS;
    run.argv = &[b"secret"];
    scripts.recycle(scripts.start(&sha, &run).unwrap().unwrap());
    assert_eq!(run_with(&mut scripts, &mut Host::default(), text), ":0|");
}

#[test]
fn changes_to_argv_do_not_reach_the_next_script() {
    let (mut scripts, mut host) = (Scripts::new("7.2.4"), Host::default());
    let show = "local all = '' for k, v in pairs(ARGV) do all = all .. k .. v end
                return not getmetatable(ARGV) and not next(KEYS) and all";
    for change in [
        "ARGV[1], ARGV[2] = nil, {}",
        "ARGV[3] = 1",
        "ARGV.x = 1",
        "ARGV.x, ARGV.y, ARGV.z = 1, 2, 3",
        "KEYS[1] = 1",
        "setmetatable(ARGV, {})",
    ] {
        for (argv, shown) in [(&[&b"c"[..], b"d"][..], "$4|1c2d|"), (&[b"e"], "$2|1e|")] {
            let mut run =
                |text, argv| run_in(&mut scripts, &mut host, (Version::Resp2, text), argv);
            assert_eq!(run(change, &[b"a", b"b"]), "$-1|");
            assert_eq!(run(show, argv), shown, "{change}");
        }
    }
}

#[test]
fn spare_memory_of_lua_is_bounded() {
    let mut scripts = Scripts::new("7.2.4");
    let text = "local t = {} for i = 1, 2e4 do t[i] = {} end t = nil collectgarbage()
                return collectgarbage('count') * 1024";
    let reply = run_with(&mut scripts, &mut Host::default(), text);
    let used: usize = reply.trim_matches([':', '|']).parse().unwrap();
    assert!(scripts.lua_memory() <= used + 257 * 1024);
}

#[test]
fn lua_os_library_is_read_only_and_contains_only_the_clock_function() {
    let names = "local t = {} for name in pairs(os) do t[#t + 1] = name end return t";
    assert_eq!(run(names), "*1|$5|clock|");
    replies("return os.clock()", ":0|");
    fails("os.clock = nil", "readonly table");
    fails("rawset(os, 'exit', 1)", "readonly table");
    fails("setfenv(os.clock, {})", "cannot change environment");
}

#[test]
fn script_that_raises_a_table_with_no_error_message_fails_with_unknown_error() {
    for text in ["error({})", "error({1, 2})", "error({err = {}})"] {
        fails(text, "-ERR unknown error script: ");
    }
}

/// Returns Lua expressions for nested tables that JSON and MessagePack can both represent.
fn lua_value() -> impl Strategy<Value = String> {
    let scalar = prop_oneof![
        any::<bool>().prop_map(|it| it.to_string()),
        any::<i32>().prop_map(|it| format!("{it}/8")),
        prop::collection::vec(any::<u8>(), 0..40).prop_map(|bytes| {
            let escapes = String::from_iter(bytes.iter().map(|byte| format!("\\{byte:03}")));
            format!("'{escapes}'")
        }),
    ];
    scalar.prop_recursive(5, 60, 20, |inner| {
        (prop::collection::vec(inner, 0..20), any::<bool>()).prop_map(|(values, is_array)| {
            let entry = |(index, value)| match is_array {
                true => format!("{value},"),
                false => format!("k{index}={value},"),
            };
            format!(
                "{{{}}}",
                String::from_iter(values.iter().enumerate().map(entry))
            )
        })
    })
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 100, ..ProptestConfig::default() })]
    #[test]
    fn json_and_messagepack_round_trip_nested_values(value in lua_value()) {
        let script = format!(
            "local function covers(a, b) \
               if type(a) ~= 'table' or type(b) ~= 'table' then return a == b end \
               for key, it in pairs(a) do if not covers(it, b[key]) then return false end end \
               return true \
             end \
             local value = {value} \
             local json = cjson.decode(cjson.encode(value)) \
             local packed = cmsgpack.unpack(cmsgpack.pack(value)) \
             return covers(value, json) and covers(json, packed) and covers(packed, value)"
        );
        prop_assert_eq!(run(&script), ":1|");
    }
}

#[test]
fn library_functions_survive_more_values_than_fit_on_the_lua_stack() {
    let call = |function: &str, first: &str| {
        format!(
            "local function grow(n, ...) \
               if n == 0 then return {function}({first}, ...) end \
               return grow(n - 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, ...) \
             end \
             return type(grow(810))"
        )
    };
    assert_eq!(run(&call("bit.bor", "2")), "$6|number|");
    assert_eq!(run(&call("cmsgpack.pack", "2")), "$6|string|");
    assert_eq!(run(&call("struct.pack", "'b'")), "$6|string|");
    fails(&call("cmsgpack.pack", "{}"), "stack overflow");
    fails(&call("bit.bor", "{}"), "number expected, got table");
    fails(&call("cjson.encode", "{}"), "expected 1 argument");
    fails("return cmsgpack.unpack(('a'):rep(9000))", "stack overflow");
    fails(
        "return struct.unpack(('b'):rep(9000), ('a'):rep(9000))",
        "stack overflow",
    );
}

#[test]
fn library_functions_work_after_their_table_is_collected() {
    let script = "local encode = cjson.new().encode collectgarbage() collectgarbage() \
                  return coroutine.wrap(function() return encode({1}) end)()";
    assert_eq!(run(script), "$3|[1]|");
}

#[test]
fn decoding_beyond_the_memory_limit_fails() {
    for decode in [
        "cjson.decode('[' .. ('{},'):rep(300000) .. '1]')",
        r"cmsgpack.unpack('\221\0\4\0\0' .. ('\144'):rep(262144))",
    ] {
        let mut scripts = Scripts::new("7.2.4");
        scripts.limit_memory(8 << 20);
        let reply = run_with(
            &mut scripts,
            &mut Host::default(),
            &format!("return #{decode}"),
        );
        assert!(reply.ends_with("not enough memory|"), "{reply}");
    }
}

#[test]
fn encoding_stops_at_the_memory_limit() {
    // The tables take little memory, but their encoding would take terabytes.
    let nested = "local t = ('x'):rep(1000) for i = 1, 15 do t = {t, t, t, t, t} end";
    for encode in ["cjson.encode", "cmsgpack.pack"] {
        let mut scripts = Scripts::new("7.2.4");
        scripts.limit_memory(8 << 20);
        let script = format!("{nested} return #{encode}(t)");
        let reply = run_with(&mut scripts, &mut Host::default(), &script);
        assert!(reply.contains("not enough memory"), "{reply}");
    }
}

#[test]
fn returned_array_ends_at_the_first_nil_and_may_be_nested() {
    for (table, reply) in [
        ("{}", "*0 "),
        ("{1.9, 'a', {2, {}}}", "*3 :1 $1 a *2 :2 *0 "),
        ("{1, nil, 3}", "*1 :1 "),
        ("{[2] = 2, [1] = 1}", "*2 :1 :2 "),
        ("{1, {2, ok = 'fine'}, false}", "*3 :1 +fine $-1 "),
        ("{{{{{{1}}}}}}", "*1 *1 *1 *1 *1 *1 :1 "),
    ] {
        assert_eq!(run(&format!("return {table}")).replace('|', " "), reply);
    }
}

#[test]
fn numbers_are_concatenated_as_printf_formats_them() {
    let script = "for _, n in ipairs({0, 1, 9, 10, 999999999, 1e9, 1e15, -7, 1.5, 1/0}) do \
                    assert('' .. n == string.format('%.14g', n), n) \
                  end return 1";
    assert_eq!(run(script), ":1|");
}

/// Regression test: Lua's API checks aborted a debug build, because `pcall` reserves no stack slot
/// for its status.
#[test]
fn pcall_with_many_results_returns_all_of_them() {
    for call in [
        "pcall(unpack, {}, 1, 100)",
        "xpcall(function() return unpack({}, 1, 100) end, tostring)",
    ] {
        let script = format!("return select('#', {call})");
        assert_eq!(run(&script), ":101|");
    }
}

#[test]
fn long_pattern_is_rejected_every_time_after_any_number_of_short_ones() {
    replies(
        "local long, refused = ('a?'):rep(1001), 0
         for i = 1, 100 do
             assert(('key' .. i):match('y' .. i .. '$'))
             refused = refused + (pcall(string.gsub, '', long, '') and 0 or 1)
         end
         return refused",
        ":100|",
    );
}

#[test]
fn table_insert_appends_without_metamethods_and_distinguishes_a_nil_value() {
    replies(
        "local t, guarded = {}, setmetatable({}, {__newindex = error})
         table.insert(t, 'a') table.insert(t, nil) table.insert(t, false) table.insert(guarded, 'b')
         local shifted = {'c'} table.insert(shifted, 1, nil)
         return {t, guarded, shifted[2], select('#', table.insert({}, 1))}",
        "*4|*2|$1|a|$-1|*1|$1|b|$1|c|:0|",
    );
}

#[test]
fn returned_status_and_booleans_do_not_depend_on_other_keys_of_the_table() {
    for (version, setresp) in [
        (Version::Resp2, 2),
        (Version::Resp2, 3),
        (Version::Resp3, 2),
        (Version::Resp3, 3),
    ] {
        for fields in [
            "ok = 'a\\nb'",
            "true, false, {ok = 'x'}, {false}",
            "1, ok = 'y'",
            "ok = 1",
        ] {
            // A table with a further key takes the general encoder.
            let [plain, general] = ["", ", other = 1"].map(|other| {
                let script = format!("redis.setresp({setresp}) return {{{fields}{other}}}");
                run_as(&mut Host::default(), version, &script, &[])
            });
            assert_eq!(plain, general, "{fields}");
        }
    }
}

/// Returns the smallest padding, in instructions, with which `is_killed` reaches the first tick.
fn padding_of_first_kill(is_killed: impl Fn(u32) -> bool) -> u32 {
    let paddings = Vec::from_iter(0..100_000);
    paddings[paddings.partition_point(|&padding| !is_killed(padding))]
}

/// A table that outlived its script could hold on to `ARGV`, which later scripts reuse.
#[test]
fn script_killed_inside_setfenv_leaves_shared_functions_unchanged() {
    let last = padding_of_first_kill(|padding| {
        let text = format!("for i = 1, {padding} do end");
        run_as(&mut Host::killing_after(0), Version::Resp2, &text, &[]).contains("killed")
    });
    // The padding moves the kill through each instruction of the call.
    for padding in last - 50..last {
        let (mut scripts, mut host) = (Scripts::new("7.2.4"), Host::killing_after(0));
        let text = format!("for i = 1, {padding} do end setfenv(pcall, {{ARGV}})");
        assert!(run_with(&mut scripts, &mut host, &text).starts_with('-'));
        let reply = run_with(&mut scripts, &mut host, "return getfenv(pcall) == _G");
        assert_eq!(reply, ":1|", "{padding}");
    }
}

#[test]
fn function_reaches_the_host_after_a_load_was_killed_at_its_end() {
    let library = b"#!lua name=a
        redis.register_function('f', function() return redis.pcall('ping') end)";
    let call = |libraries: &Libraries| {
        let mut execution = libraries.start(b"f", &NO_ARGUMENTS).unwrap().unwrap();
        let reply = execution.resume(&mut Host::default()).unwrap().reply;
        assert_eq!(String::from_utf8_lossy(&reply), "+OK\r\n");
        libraries.recycle(execution);
    };
    let is_killed = |padding| {
        let (mut libraries, mut host) = (Libraries::new("7.2.4"), Host::killing_after(0));
        libraries.load(&mut host, library, false).unwrap();
        call(&libraries);
        let slow = format!("#!lua name=b\nfor i = 1, {padding} do end");
        let loaded = libraries.load(&mut host, slow.as_bytes(), false);
        call(&libraries);
        loaded.unwrap_err().to_string().contains("killed")
    };
    let first = padding_of_first_kill(is_killed);
    assert!((first..first + 50).all(is_killed));
}
