//! Extreme numbers and nesting depths that have crashed Redis (row 31 of `fuzz/bad-input.md`).

use crate::support::{Rig, assert_contains};

/// CVE-2022-35977 and CVE-2021-41099: integer overflow of offset plus length.
#[test]
fn huge_setrange_setbit_and_sort_offsets_do_not_overflow() {
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    rig.ask(client, "RPUSH l 3 1 2");
    let too_long = "-ERR string exceeds maximum allowed size (proto-max-bulk-len)\r\n";
    let not_a_bit = "-ERR bit offset is not an integer or out of range\r\n";
    let cases = [
        ("SETRANGE k 9223372036854775807 x", too_long),
        ("SETRANGE k 9223372036854775800 abcdefghijk", too_long),
        ("SETRANGE k 536870912 x", too_long),
        ("SETBIT k 9223372036854775807 1", not_a_bit),
        ("SETBIT k 4294967296 1", not_a_bit),
        ("EXISTS k", ":0\r\n"),
        (
            "SORT l LIMIT 9223372036854775807 9223372036854775807",
            "*0\r\n",
        ),
        (
            "SORT l LIMIT 1 9223372036854775807",
            "*2\r\n$1\r\n2\r\n$1\r\n3\r\n",
        ),
        ("SORT l LIMIT -9223372036854775808 1", "*1\r\n$1\r\n1\r\n"),
    ];
    for (command, reply) in cases {
        rig.expect(client, command, reply);
    }
}

/// CVE-2023-28856: an invalid float stored in a hash field crashed Redis when it was read.
#[test]
fn float_increment_rejects_nan_and_infinity() {
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    for increment in ["nan", "-nan", "inf", "-inf", "infinity", "1e5000"] {
        let expected = "-ERR value is";
        rig.expect_prefix(client, &format!("HINCRBYFLOAT h f {increment}"), expected);
    }
    rig.expect(client, "EXISTS h", ":0\r\n");
    rig.ask(client, "HSET h nan nan inf inf");
    let not_a_float = "-ERR hash value is not a float\r\n";
    rig.expect(client, "HINCRBYFLOAT h nan 1", not_a_float);
    let endless = "-ERR increment would produce NaN or Infinity\r\n";
    rig.expect(client, "HINCRBYFLOAT h inf 1", endless);
    rig.ask(client, "ZADD z inf a");
    let not_a_number = "-ERR resulting score is not a number (NaN)\r\n";
    rig.expect(client, "ZINCRBY z -inf a", not_a_number);
}

/// CVE-2021-29477: overflow in the size of the `LCS` table for two long strings.
#[test]
fn lcs_of_long_strings_returns_memory_error() {
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    let long = vec![b'x'; 200_000];
    rig.call(client, &[b"MSET", b"a", &long, b"b", &long]);
    rig.expect_prefix(client, "LCS a b", "-ERR Insufficient memory");
}

/// CVE-2024-31227: an ACL rule that ends before its key pattern.
#[test]
fn incomplete_acl_rules_are_rejected() {
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    for rule in ["%", "%R", "%R~", "(%", "(%)", "(%R)", "(", "(()", "(~k"] {
        let reply = rig.ask(client, &format!("ACL SETUSER u {rule}"));
        assert!(
            reply.starts_with("-ERR") || rule == "%R~",
            "{rule}: {reply}"
        );
    }
}

/// CVE-2022-24834: heap overflow in the Lua `cjson` library.
#[test]
fn cjson_rejects_deep_nesting_and_encodes_large_strings() {
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    let deep = "local t = {} for _ = 1, 1001 do t = {t} end return cjson.encode(t)";
    let reply = rig.call(client, &[b"EVAL", deep.as_bytes(), b"0"]);
    assert_contains(&reply, "excessive nesting (1001)");
    let deep = "return cjson.decode(string.rep('[', 1001))";
    let reply = rig.call(client, &[b"EVAL", deep.as_bytes(), b"0"]);
    assert_contains(&reply, "Found too many nested data structures");
    let large = "return #cjson.encode(string.rep('\\1', 1000000))";
    let reply = rig.call(client, &[b"EVAL", large.as_bytes(), b"0"]);
    assert_eq!(reply, ":6000002\r\n");
}
