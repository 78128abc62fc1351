//! Compares commands added after Redis 7.2 with Redis 8 and Valkey 9. CONTRIBUTING.md explains how
//! to install those servers.

use shoal_testkit::differential::{Family, conditions, fields};
use shoal_testkit::{REDIS_8, REDIS_8_8, VALKEY_9};

use crate::compare::compare_newer;
use crate::streams;

/// Templates of commands that Redis 8.2 supports. The placeholders are defined in `streams.rs`.
const OF_REDIS: &[&str] = &[
    "XADD k a-* f V",
    "XADD k a-* f V",
    "XADD k a-* f V",
    "XADD k KEEPREF MAXLEN n a-* f V",
    "XADD k DELREF MAXLEN n a-* f V",
    "XADD k MINID j ACKED a-* f V",
    "XADD k ACKED NOMKSTREAM MAXLEN = n a-* f V",
    "XADD k ACKED DELREF a-* f V",
    "XTRIM k MAXLEN n DELREF",
    "XTRIM k MAXLEN n ACKED",
    "XTRIM k ACKED MINID j",
    "XTRIM k DELREF MINID = j",
    "XTRIM k KEEPREF MAXLEN n",
    "XTRIM k MAXLEN n ACKED DELREF",
    "XTRIM k MAXLEN n LIMIT n DELREF",
    "XDELEX k IDS 1 j",
    "XDELEX k IDS 2 j j",
    "XDELEX k DELREF IDS 2 j j",
    "XDELEX k ACKED IDS 3 j j j",
    "XDELEX k IDS 1 j KEEPREF",
    "XDELEX k IDS n j j",
    "XDELEX k ACKED ACKED IDS 1 j",
    "XACKDEL k g IDS 2 j j",
    "XACKDEL k g DELREF IDS 2 j j",
    "XACKDEL k g ACKED IDS 3 j j j",
    "XACKDEL k g IDS V j",
    "XGROUP CREATE k g 0",
    "XGROUP CREATE k g j",
    "XREADGROUP GROUP g c COUNT n STREAMS k >",
    "XREADGROUP GROUP g c STREAMS k >",
    "XREADGROUP GROUP g c STREAMS k +",
    "XACK k g j j j",
    "XDEL k j",
    "XPENDING k g",
    "XRANGE k - +",
    "XLEN k",
    "XREAD STREAMS k +",
    "XREAD COUNT n STREAMS k k + j",
    "SET K V",
    "SET K V",
    "BITOP DIFF K K K",
    "BITOP DIFF K K K K",
    "BITOP DIFF1 K K K K",
    "BITOP ANDOR K K K K",
    "BITOP ONE K K K K",
    "BITOP ONE K K",
    "BITOP diff K K",
    "GET K",
    "DEL K",
];

/// Commands that affect the `entries-read` and `lag` of consumer groups.
const GROUP_COUNTERS: &[&str] = &[
    "XADD k a-* f V",
    "XADD k a-* f V",
    "XADD k a-* f V",
    "XADD k MAXLEN n a-* f V",
    "XTRIM k MAXLEN n",
    "XTRIM k MINID j",
    "XDEL k j j j",
    "XGROUP CREATE k g 0",
    "XGROUP CREATE k g $",
    "XGROUP SETID k g j",
    "XREADGROUP GROUP g c COUNT 1 STREAMS k >",
    "XREADGROUP GROUP g c COUNT 2 NOACK STREAMS k >",
    "XREADGROUP GROUP g c COUNT n STREAMS k >",
    "XINFO GROUPS k",
    "XINFO GROUPS k",
    "XINFO GROUPS k",
    "XINFO GROUPS k",
    "RENAME k k",
];

#[test]
#[ignore = "needs Redis 8"]
fn consumer_group_lag_and_entries_read_counters_match_redis_8() {
    let family = Family {
        templates: GROUP_COUNTERS,
        same: |_, _, _| None,
        ..streams::family()
    };
    compare_newer(&REDIS_8, family);
}

/// Compares only `entries-read`, not `lag`, because Valkey includes trimmed entries in the lag
/// until the group's next read.
#[test]
#[ignore = "needs Valkey 9"]
fn entries_read_counter_of_a_consumer_group_matches_valkey_9() {
    fn without_lag(reply: &[u8]) -> Vec<&[u8]> {
        let lines: Vec<&[u8]> = reply.split(|byte| *byte == b'\n').collect();
        let kept = lines.windows(2).filter(|pair| pair[0] != b"lag\r");
        kept.map(|pair| pair[1]).collect()
    }
    let family = Family {
        templates: GROUP_COUNTERS,
        same: |args, want, got| {
            (args[0] == b"XINFO").then(|| without_lag(want) == without_lag(got))
        },
        ..streams::family()
    };
    compare_newer(&VALKEY_9, family);
}

#[test]
#[ignore = "needs Redis 8.8"]
fn string_replies_match_redis_8_6() {
    compare_newer(&REDIS_8_8, conditions::OF_REDIS);
}

#[test]
#[ignore = "needs Valkey 9"]
fn hash_field_ttl_replies_match_valkey_9() {
    // Unlike Valkey, Shoal and Redis accept options after the fields.
    let skip = |args: &[&[u8]]| {
        let options = ["NX", "XX", "GT", "LT", "FNX", "FXX", "KEEPTTL", "PERSIST"];
        let is_last = |option: &str| args[args.len() - 1].eq_ignore_ascii_case(option.as_bytes());
        options.into_iter().any(is_last)
    };
    compare_newer(
        &VALKEY_9,
        Family {
            skip,
            ..fields::FAMILY
        },
    );
}

#[test]
#[ignore = "needs Redis 8"]
fn stream_and_bitop_replies_match_redis_8() {
    let family = Family {
        templates: OF_REDIS,
        mangled: true,
        same: |_, _, _| None,
        ..streams::family()
    };
    compare_newer(&REDIS_8, family);
}

#[test]
#[ignore = "needs Valkey 9"]
fn string_and_scan_replies_match_valkey_9() {
    compare_newer(&VALKEY_9, conditions::OF_VALKEY);
}
