//! Regression tests for Redis scripting CVEs. Those in commands are tested in `shoal-core`.

use crate::common::{Host, fails, replies, run, run_with};

/// In Redis, scripts could load bytecode and escape the sandbox.
#[test]
fn loading_lua_bytecode_is_rejected_cve_2015_4335() {
    replies(
        "return type(loadstring(string.dump(function() end)))",
        "$3|nil|",
    );
    replies(
        "local parts = {'\\27', 'Lua'} local i = 0 return type(load(function() i = i + 1 return parts[i] end))",
        "$3|nil|",
    );
    replies("return loadstring('return 1 + 1')()", ":2|");
    fails("return loadstring('return a')()", "nonexistent global");
    assert!(run("\x1bLua").contains("Error compiling script"));
}

/// In Redis, sizes in `struct` format strings overflowed.
#[test]
fn struct_format_with_overflowing_size_returns_error_cve_2015_8080() {
    for format in ["i2147483648", "i99999999999999999999", "c4294967296"] {
        for call in ["struct.pack('F', 1)", "struct.unpack('F', 'abcdefgh')"] {
            let reply = run(&format!("return {}", call.replace('F', format)));
            assert!(reply.starts_with('-'), "{format}: {reply}");
        }
    }
}

/// In Redis, `cmsgpack` could overflow the stack. Input that is deeply nested, or that declares a
/// length beyond its end, must fail with an error.
#[test]
fn cmsgpack_unpack_of_too_deep_or_truncated_input_returns_error_cve_2018_11218() {
    fails(
        "return #cmsgpack.unpack(string.rep('\\145', 100000))",
        "ERR",
    );
    fails(
        "return #cmsgpack.unpack(string.rep('\\129', 100000))",
        "ERR",
    );
    fails(
        "return cmsgpack.unpack('\\219\\255\\255\\255\\255')",
        "Missing bytes in input.",
    );
}

/// Invalid sizes and alignments in `struct` formats must fail with an error, as must offsets and
/// lengths that reach beyond the input.
#[test]
fn struct_with_invalid_size_alignment_or_offset_returns_error_cve_2018_11219() {
    for format in ["i33", "!3i", "!0i"] {
        let reply = run(&format!("return struct.pack('{format}', 1)"));
        assert!(reply.starts_with('-'), "{format}: {reply}");
    }
    fails(
        "return struct.unpack('I', 'abcd', 2147483647)",
        "data string too short",
    );
    fails(
        "return struct.unpack('c0', 'abcd')",
        "needs a previous size",
    );
    fails(
        "return struct.unpack('i4c0', '\\255\\255\\255\\255abcd')",
        "data string too short",
    );
}

/// This CVE was a regression of CVE-2015-8080, an overflow of sizes in `struct` formats. The sizes
/// here are at or just above the 32-bit integer limits.
#[test]
fn struct_unpack_with_integer_size_near_32_bit_limits_returns_error_cve_2020_14147() {
    for digits in ["2147483647", "2147483650", "4294967297", "4294967300"] {
        let reply = run(&format!(
            "return {{pcall(struct.unpack, 'i{digits}', 'abcdefgh')}}"
        ));
        assert!(reply.contains("integral size"), "{digits}: {reply}");
    }
}

/// Converting a deeply nested or cyclic table to a reply must not overflow the stack.
#[test]
fn returning_cyclic_or_deeply_nested_table_does_not_overflow_stack_cve_2021_32626() {
    let reply = run("local a = {} local b = {a} a[1] = b return a");
    assert!(reply.ends_with("*1|-ERR reached lua stack limit|"));
    let reply = run("local a = {1} for _ = 1, 5000 do a = {a} end return a");
    assert!(reply.ends_with("*1|:1|"));
}

/// Debian's build of Redis exposed `package`, which can load system libraries.
#[test]
fn lua_package_library_is_unreachable_from_scripts_cve_2022_0543() {
    for way in [
        "package.loadlib('liblua5.1.so.0', 'luaopen_io')",
        "_G['package']",
        "getfenv(0).package",
        "rawget(getfenv(loadstring), 'package')",
        "getmetatable(_G).__index.package",
        "require('os')",
        "module('x')",
    ] {
        let reply = run(&format!("return {way}"));
        assert!(reply.starts_with('-') || reply == "$-1|", "{way}: {reply}");
    }
}

/// In Redis, one user could inject code that then ran in the scripts of another.
#[test]
fn script_cannot_inject_code_into_later_scripts_cve_2022_24735() {
    let mut host = Host::default();
    let mut scripts = shoal_script::Scripts::new("7.2.4");
    let mut run = |text: &str| run_with(&mut scripts, &mut host, text);
    let ways = [
        "redis.call = function() return 'mine' end",
        "rawset(redis, 'call', function() return 'mine' end)",
        "local all = getfenv(2) all.tostring = function() return 'mine' end",
        "setfenv(1, setmetatable({}, {__index = function() return 'mine' end}))",
        "KEYS = 'mine' ARGV = 'mine'",
        "for _, f in pairs(string) do pcall(setfenv, f, {}) end",
        "local copy = {} for k, v in pairs(_G) do copy[k] = v end copy.redis = nil copy.string.format = nil",
    ];
    for way in ways {
        run(way);
        let reply = run(
            "return {redis.call('ping').ok, tostring(1), type(KEYS), string.format('%d', #ARGV)}",
        );
        assert_eq!(reply, "*4|$2|OK|$1|1|$5|table|$1|0|", "{way}");
    }
}

/// Redis wrapped each script's source in a function. A stray `end` in the script could close that
/// function early, which left nothing to call.
#[test]
fn script_with_unbalanced_end_fails_to_compile_cve_2022_24736() {
    for text in [
        "return 1 end",
        "return 1 end function g() return 2",
        "end",
        "return 1 end local x = 1 if x then",
        ") return 1 --",
    ] {
        let reply = run(text);
        assert!(reply.contains("Error compiling script"), "{text}: {reply}");
    }
}

/// Encoding large strings as JSON or MessagePack must size the output correctly, even if escaping
/// makes it several times longer.
#[test]
fn cjson_and_cmsgpack_encode_large_strings_to_correct_length_cve_2022_24834() {
    replies("return #cjson.encode(string.rep('\\1', 1e6))", ":6000002|");
    replies(
        "cjson.encode_keep_buffer(false) return #cjson.encode({string.rep('\"', 1e6), 1, string.rep('/', 1e6)})",
        ":4000009|",
    );
    replies(
        "return #cmsgpack.pack(string.rep('x', 1e6), string.rep('y', 70000))",
        ":1070010|",
    );
    fails(
        "return #cjson.decode(string.rep('[', 100000))",
        "too many nested data structures",
    );
}

/// In Redis, `bit.tohex` overflowed the stack for a digit count of `INT_MIN`.
#[test]
fn bit_tohex_with_int_min_digit_count_returns_eight_digits_cve_2024_31449() {
    replies("return bit.tohex(65535, -2147483648)", "$8|0000FFFF|");
}

/// In Redis, a script's finalizers ran while its Lua state was being closed.
#[test]
fn script_cannot_register_gc_finalizers_cve_2024_46981() {
    fails("return newproxy(true)", "nonexistent global");
    let text = "\
        local ran = 0 \
        for _ = 1, 100 do setmetatable({}, {__gc = function() ran = ran + 1 end, __mode = 'kv'}) end \
        collectgarbage() collectgarbage('step', 1000) \
        kept = nil \
        return ran";
    fails(text, "readonly table");
    assert_eq!(run(&text.replace("kept = nil", "")), ":0|");
    // Leave suspended coroutines behind. Closing the Lua state must not crash on them.
    replies(
        "local all = {} for i = 1, 100 do all[i] = coroutine.wrap(function() coroutine.yield(all) end) all[i]() end \
             return #all",
        ":100|",
    );
}

/// In Redis, the element count in `unpack` overflowed.
#[test]
fn unpack_with_huge_range_returns_error_cve_2025_46817() {
    for range in [
        "0, 2147483647",
        "-2147483648, 2147483647",
        "0/0, 2147483647",
        // These ranges are huge only after their conversion to `int`.
        "2^32, 2^31 - 1",
        "2^31, 2^31 - 1",
        "2^53, '2147483647'",
        "0, -2^31 - 1",
        "2^31",
    ] {
        fails(
            &format!("return {{unpack({{1, 2, 3}}, {range})}}"),
            "too many results to unpack",
        );
    }
    replies("return {unpack({1, 2, 3}, 2)}", "*2|:2|:3|");
}

/// In Redis, all users shared writable metatables for strings, numbers and other basic types.
#[test]
fn script_cannot_modify_metatables_of_basic_types_cve_2025_46818() {
    for value in ["nil", "1", "true", "function() end"] {
        assert_eq!(run(&format!("return getmetatable({value})")), "$-1|");
    }
    fails(
        "getmetatable('').__add = function() return 1 end",
        "readonly table",
    );
}

/// In Redis, the count of `=` signs in a long bracket overflowed.
#[test]
fn loadstring_with_huge_unterminated_long_bracket_fails_cve_2025_46819() {
    for text in [
        "return '[' .. string.rep('=', 1e6)",
        "return '[' .. string.rep('=', 1e6) .. '['",
        "return '[' .. string.rep('=', 1e6) .. '[ ]' .. string.rep('=', 1e6 - 1) .. ']'",
        "return '--[' .. string.rep('=', 1e6) .. '[ ]'",
    ] {
        let reply = run(&format!(
            "return type(loadstring((function() {text} end)()))"
        ));
        assert_eq!(reply, "$3|nil|", "{text}");
    }
    // A chunk long enough to overflow the count is rejected.
    let long =
        "local part = string.rep('=', 2^26) return select(2, load(function() return part end))";
    assert_eq!(run(long), "$24|chunk has too many bytes|");
}

/// In Redis, the GC freed the name of a chunk while the chunk was being parsed.
#[test]
fn repeated_loadstring_with_temporary_chunk_names_does_not_crash_cve_2025_49844() {
    let text = "for i = 1, 50 do loadstring(string.rep('local a = {} ', 200), '=' .. string.rep('x', 40) .. i) end return 1";
    assert_eq!(run(text), ":1|");
}

/// In Redis, line breaks in an error message could inject an extra reply.
#[test]
fn line_breaks_in_script_error_cannot_inject_extra_reply_cve_2025_67733() {
    for text in [
        "return redis.error_reply('A b\\r\\n+OK\\r\\n')",
        "return {err = 'A b\\r\\n:1'}",
        "return redis.status_reply('A b\\r\\n:1')",
        "error('A b\\r\\n:1')",
        "error({err = 'A b\\r\\n$2\\r\\nab'})",
    ] {
        let reply = run(text);
        assert_eq!(reply.matches('|').count(), 1, "{text}: {reply}");
    }
}

/// Unbounded recursion as in CVE-2024-31228, but in Lua's own pattern matcher.
#[test]
fn complex_patterns_do_not_overflow_stack() {
    fails(
        "return string.find(string.rep('a', 1e6), string.rep('a?', 5e5))",
        "pattern too complex",
    );
    fails(
        "return ('x'):gsub(string.rep('a-', 1e5), '')",
        "pattern too complex",
    );
    replies(
        "return (string.find(string.rep('a', 1e5), string.rep('a', 5e4)))",
        ":1|",
    );
    replies(
        "return (string.find('-' .. string.rep('?', 5e4), string.rep('?', 5e4), 1, true))",
        ":2|",
    );
}

#[test]
fn loadstring_with_invalid_name_leaves_the_garbage_collector_running() {
    replies(
        "assert(not pcall(loadstring, '', {})) local before = collectgarbage('count') \
         for i = 1, 200000 do local garbage = {i} end \
         return collectgarbage('count') - before < 8000",
        ":1|",
    );
}
