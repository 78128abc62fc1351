//! The results of calls whose numbers overflow an `int`, or ask for billions of steps.

use crate::common::{Host, fails, replies, run_with};
use shoal_script::Scripts;

#[test]
fn unpack_truncates_its_range_to_32_bits() {
    replies("return {unpack({1, 2, 3}, 2, 2^32 + 3)}", "*2|:2|:3|");
    replies("return {unpack({1, 2, 3}, 1, 1e308)}", "*0|");
    replies(
        "local last = 2^31 - 1 return {unpack({[last] = 7}, last, last)}",
        "*1|:7|",
    );
}

/// Returns the constructor of a table with `exponent + 1` entries and the length `2^exponent`.
fn sparse_table(exponent: u32) -> String {
    let entries: String = (0..=exponent).map(|it| format!("[2^{it}] = 1,")).collect();
    format!("{{{entries}}}")
}

#[test]
fn long_loop_in_table_library_can_be_killed() {
    let mut scripts = Scripts::new("7.2.4");
    for call in [
        "table.insert({}, -2^20, 1)",
        "table.insert(t, 1, 1)",
        "table.remove(t, 1)",
        "table.sort(t, rawequal)",
        "table.foreachi(t, math.randomseed)",
        "pcall(table.remove, t, 1)",
        "coroutine.wrap(function() table.remove(t, 1) end)()",
    ] {
        let script = format!("local t = {} {call}", sparse_table(20));
        let reply = run_with(&mut scripts, &mut Host::killing_after(1), &script);
        assert!(reply.contains("Script killed"), "{call}: {reply}");
    }
}

#[test]
fn table_function_continues_after_a_pause() {
    let script = "local t = {} for i = 1, 5000 do t[i] = i * 7 % 5000 end
        table.sort(t)
        local text = table.concat(t, ' ')
        for _ = 1, 100 do assert(table.concat(t, ' ') == text) end
        table.insert(t, -1e6, 7)
        return {t[-1e6], t[2], t[5001]}";
    let mut host = Host::killing_after(100);
    let reply = run_with(&mut Scripts::new("7.2.4"), &mut host, script);
    assert_eq!(reply, "*3|:7|:0|:4999|");
    assert!(host.pauses >= 15, "{}", host.pauses);
}

#[test]
fn string_rep_equals_repeated_concatenation() {
    replies(
        r"for _, part in ipairs({'', 'a\0c', 1.5, ('x'):rep(127) .. 'y'}) do
              local expected = ''
              for count = 0, 130 do
                  assert(string.rep(part, count) == expected, count)
                  expected = expected .. part
              end
          end return 1",
        ":1|",
    );
    fails("('x'):rep()", "bad argument #1 to 'rep' (number expected");
}

#[test]
fn string_rep_truncates_its_count_to_32_bits() {
    for arguments in ["'', 2^31 - 1", "'x', -2^31", "'x', 2^31", "'x', 1/0"] {
        replies(&format!("return #string.rep({arguments})"), ":0|");
    }
    replies("return string.rep('ab', 2^32 + 2)", "$4|abab|");
}

#[test]
fn cjson_refuses_a_huge_sparse_array_with_any_settings() {
    let sparse = sparse_table(29);
    for script in [
        "cjson.encode_sparse_array(false, 0) cjson.encode({[2^31 - 1] = 1})",
        "cjson.encode_sparse_array(true, 2, 2^31 - 1) cjson.encode({[2^31 - 1] = 1})",
        &format!("cjson.encode(setmetatable({sparse}, {{__is_cjson_array = true}}))"),
    ] {
        let mut scripts = Scripts::new("7.2.4");
        scripts.limit_memory(1 << 20);
        let reply = run_with(&mut scripts, &mut Host::default(), script);
        assert!(reply.contains("excessively sparse"), "{script}: {reply}");
    }
}
