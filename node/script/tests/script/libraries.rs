//! `cjson` and `struct`. Unless noted, the expected values are those of Redis 8.8.

use crate::common::{Host, fails, replies, run, run_as, run_with};
use proptest::prelude::*;
use shoal_resp::Version;
use shoal_script::Scripts;

#[track_caller]
fn assert_returns(script: &str, expected: &str) {
    assert_eq!(
        run(script),
        format!("${}|{expected}|", expected.len()),
        "{script}"
    );
}

#[test]
fn cjson_encodes_a_table_with_a_key_beyond_32_bits_as_an_object() {
    for (table, json) in [
        ("{[2^31] = 1}", r#"{"2147483648":1}"#),
        ("{'a', [2^32 + 2] = 1}", r#"{"1":"a","4294967298":1}"#),
        ("{[1700000000000] = 1}", r#"{"1700000000000":1}"#),
        ("{[1e15] = 1}", r#"{"1e+15":1}"#),
    ] {
        assert_returns(&format!("return cjson.encode({table})"), json);
    }
    fails(
        "return cjson.encode({[2^31 - 1] = 1})",
        "excessively sparse array",
    );
    fails("return cjson.encode({[1/0] = 1})", "must not be NaN or Inf");
}

#[test]
fn cjson_with_array_metatables_keeps_empty_arrays() {
    for (json, change, expected) in [
        (r#"[[],{},{"a":[]},[1]]"#, "", r#"[[],{},{"a":[]},[1]]"#),
        ("[1,2]", "t.x = 1 t[400] = 1", "[1,2]"),
        ("[]", "setmetatable(t, nil)", "{}"),
        ("[]", "t = setmetatable({}, getmetatable(t))", "[]"),
        (
            "[]",
            "t = setmetatable({}, {__is_cjson_array = false})",
            "{}",
        ),
        // Redis refuses the next change, which in Shoal affects only one array.
        (
            "[[],[]]",
            "getmetatable(t[1]).__is_cjson_array = nil",
            "[{},[]]",
        ),
    ] {
        let decode = format!("local t = cjson.decode('{json}')");
        let script = format!(
            "cjson.decode_array_with_array_mt(true) {decode} {change} return cjson.encode(t)"
        );
        assert_returns(&script, expected);
    }
}

#[test]
fn cjson_array_setting_lasts_until_script_flush_and_spares_new_instances() {
    let (mut scripts, mut host) = (Scripts::new("7.2.4"), Host::default());
    let both = "return cjson.encode(cjson.decode('[]')) .. cjson.encode(cjson.new().decode('[]'))";
    assert_eq!(run_with(&mut scripts, &mut host, both), "$4|{}{}|");
    let enable = "return cjson.decode_array_with_array_mt('on')";
    assert_eq!(run_with(&mut scripts, &mut host, enable), ":1|");
    assert_eq!(run_with(&mut scripts, &mut host, both), "$4|[]{}|");
    scripts.flush();
    assert_eq!(run_with(&mut scripts, &mut host, both), "$4|{}{}|");
}

#[test]
fn number_given_as_a_string_argument_is_formatted_like_tostring() {
    for number in ["7", "-0.5", "1e14", "2^53", "-2^63", "1/3", "1e-7", "1e300"] {
        let packed = format!("struct.pack('c0', {number}) == tostring({number})");
        assert_eq!(run(&format!("return {packed}")), ":1|", "{number}");
    }
    replies("return cjson.decode(2^53)", ":9007199254741000|");
}

/// The results of Redis come from C operations whose behavior is undefined.
#[test]
fn struct_unpack_keeps_wide_integers_and_refuses_huge_lengths() {
    replies(
        "return (struct.unpack('i9', struct.pack('i9', 128)))",
        ":128|",
    );
    fails(
        "return struct.unpack('dc0', struct.pack('d', 2^64))",
        "data string too short",
    );
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    /// Debug builds compare the cached height of the Lua stack with the real one at every step.
    #[test]
    fn nested_tables_round_trip_through_cjson_and_cmsgpack(
        text in prop::collection::vec(any::<u8>(), 0..100),
        depth in 0..14,
        width in 1..40,
    ) {
        let script = format!(
            "local value = ARGV[1]
             for level = 1, {depth} do value = level % 2 == 0 and {{value}} or {{key = value}} end
             local json, copies = cjson.encode(value), {{}}
             for i = 1, {width} do copies[i] = cjson.decode(json) end
             local last = select({width}, cmsgpack.unpack(cmsgpack.pack(unpack(copies))))
             for _ = 1, {depth} do last = last.key or last[1] end
             return last == ARGV[1]"
        );
        prop_assert_eq!(run_as(&mut Host::default(), Version::Resp2, &script, &[&text]), ":1|");
    }
}
