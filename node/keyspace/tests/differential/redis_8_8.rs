//! Compares `XADD IDMP`, `XNACK`, `XREADGROUP CLAIM` and `AGGREGATE COUNT` with Redis 8.8.

use rand_core::Rng;
use rand_pcg::Pcg64Mcg;

use crate::compare::compare_newer;
use crate::{streams, zsets};
use shoal_testkit::REDIS_8_8;
use shoal_testkit::differential::{Family, frame, pick};

/// Every stream starts with an ID far in the future. Generated IDs therefore do not depend on the
/// clock, and no idempotent ID expires.
const IDEMPOTENT_ADDS: &[&str] = &[
    "XADD k 9999999999999-* f V",
    "XADD k NOMKSTREAM IDMP c c * f V",
    "XADD k NOMKSTREAM IDMP c n * f V",
    "XADD k IDMP c n NOMKSTREAM MAXLEN n * f V",
    "XADD k NOMKSTREAM IDMPAUTO c * f n",
    "XADD k NOMKSTREAM IDMPAUTO c * c c c c",
    "XADD k NOMKSTREAM IDMPAUTO c * f",
    "XADD k NOMKSTREAM IDMPAUTO c IDMP c c * f V",
    "XADD k IDMP c n j f V",
    "XADD k NOMKSTREAM IDMP c",
    "XTRIM k IDMP c n MAXLEN n",
    "XIDMPRECORD k internal i F",
    "XIDMPRECORD k c c j",
    "XCFGSET k SETTINGS",
    "XDEL k F",
    "XINFO STREAM k",
    "XINFO STREAM k FULL",
    "OTHER",
];

const NEGATIVE_ACKS: &[&str] = &[
    "XADD k a-* f V",
    "XADD k a-* f V",
    "XGROUP CREATE k g 0",
    "XGROUP SETID k g j",
    "XGROUP DELCONSUMER k g c",
    "XREADGROUP GROUP g c COUNT n STREAMS k >",
    "XREADGROUP GROUP g c STREAMS k 0",
    "XNACK k g MODE IDS 3 j j j",
    "XNACK k g MODE IDS 3 j j j FORCE",
    "XNACK k g MODE RETRYCOUNT n FORCE IDS 2 j j",
    "XNACK k g MODE IDS n j j",
    "XNACK k g MODE IDS 1 j RETRYCOUNT V",
    "XCLAIM k g c t j j j",
    "XAUTOCLAIM k g c t j COUNT 2",
    "XAUTOCLAIM k g c t j COUNT 2 JUSTID",
    "XACK k g j j",
    "XDEL k j",
    "XDELEX k DELREF IDS 1 j",
    "XACKDEL k g ACKED IDS 1 j",
    "XPENDING k g",
    "XPENDING k g - + 100",
    "XPENDING k g IDLE t - + 100",
    "XPENDING k g - + 100 c",
    "XINFO STREAM k FULL",
    "OTHER",
];

const CLAIMING_READS: &[&str] = &[
    "XADD k a-* f V",
    "XADD k a-* f V",
    "XGROUP CREATE k g 0",
    "XGROUP SETID k g j",
    "XGROUP DELCONSUMER k g c",
    "XREADGROUP GROUP g c CLAIM t STREAMS k >",
    "XREADGROUP GROUP g c CLAIM t COUNT n STREAMS k >",
    "XREADGROUP GROUP g c COUNT 2 NOACK CLAIM t STREAMS k >",
    "XREADGROUP GROUP g c CLAIM t COUNT 1 STREAMS k k > >",
    "XREADGROUP GROUP g c CLAIM t COUNT n STREAMS k k k > j >",
    "XREADGROUP GROUP g c CLAIM V CLAIM t STREAMS k >",
    "XREADGROUP GROUP g c COUNT n STREAMS k >",
    "XREADGROUP GROUP g c COUNT 2 STREAMS k j",
    "XREAD CLAIM t STREAMS k j",
    "XNACK k g MODE IDS 3 j j j FORCE",
    "XCLAIM k g c 0 j j j FORCE",
    "XCLAIM k g c 0 j j j FORCE TIME 1000",
    "XAUTOCLAIM k g c t j COUNT 2",
    "XACK k g j j",
    "XDEL k j",
    "XTRIM k MAXLEN 10",
    "XPENDING k g - + 100",
    "XINFO STREAM k FULL",
    "OTHER",
];

const PHRASES: &[(&str, &[&str])] = &[
    ("MODE", &["SILENT", "FAIL", "fail", "FATAL", "V"]),
    (
        "OTHER",
        &[
            "DEL k",
            "COPY k k REPLACE",
            "XLEN k",
            "XLEN k",
            "XLEN k",
            "SET string V",
        ],
    ),
    (
        "SETTINGS",
        &[
            "IDMP-MAXSIZE n",
            "IDMP-MAXSIZE 100",
            "IDMP-DURATION 100",
            "IDMP-DURATION n IDMP-MAXSIZE 3",
            "IDMP-DURATION 86401",
            "IDMP-MAXSIZE V",
            "IDMP-MAXSIZE n IDMP-MAXSIZE n",
            "IDMP-MAXSIZE",
            "V V",
        ],
    ),
];

fn token(rng: &mut Pcg64Mcg, token: &str) -> Option<Vec<u8>> {
    match token {
        "F" => Some(format!("9999999999999-{}", rng.next_u32() % 12).into()),
        "i" => Some(pick(rng, &["only", "only", ""]).into()),
        _ => streams::token(rng, token),
    }
}

/// Compares replies without the `XINFO STREAM` fields that have their initial values, which Shoal
/// may omit.
fn same(args: &[&[u8]], want: &[u8], got: &[u8]) -> Option<bool> {
    const OMITTED: [&str; 2] = [
        "idmp-duration: Integer(100), idmp-maxsize: Integer(100), pids-tracked: Integer(0), \
         iids-tracked: Integer(0), iids-added: Integer(0), iids-duplicates: Integer(0), ",
        "nacked-count: Integer(0), ",
    ];
    let shown = |reply| {
        let text = streams::show(&frame(reply), &args[0].escape_ascii().to_string(), false);
        OMITTED.iter().fold(text, |text, it| text.replace(it, ""))
    };
    Some(shown(want) == shown(got))
}

fn stream_family(templates: &'static [&'static str]) -> Family {
    Family {
        templates,
        phrases: PHRASES,
        token,
        same,
        ..streams::family()
    }
}

fn compare(family: Family) {
    compare_newer(&REDIS_8_8, family);
}

#[test]
#[ignore = "needs Redis 8.8"]
fn idempotent_add_replies_match_redis_8_8() {
    compare(stream_family(IDEMPOTENT_ADDS));
}

#[test]
#[ignore = "needs Redis 8.8"]
fn xnack_replies_match_redis_8_8() {
    compare(Family {
        mangled: true,
        ..stream_family(NEGATIVE_ACKS)
    });
}

#[test]
#[ignore = "needs Redis 8.8"]
fn xreadgroup_claim_replies_match_redis_8_8() {
    compare(stream_family(CLAIMING_READS));
}

#[test]
#[ignore = "needs Redis 8.8"]
fn entriesread_is_capped_as_in_redis_8_8() {
    let templates = &[
        "XADD k a-* f V",
        "XGROUP CREATE k g j ENTRIESREAD n MKSTREAM",
        "XGROUP SETID k g j ENTRIESREAD n",
        "XSETID k a-100 ENTRIESADDED n",
        "XINFO GROUPS k",
        "XINFO GROUPS k",
        "OTHER",
    ];
    compare(Family {
        same: |args, want, got| {
            // `lag` is left out, because these counters contradict the contents of the stream.
            let counters = |reply| {
                let text = String::from_utf8_lossy(reply);
                let values = text.split("entries-read\r\n").skip(1);
                values
                    .map(|rest| rest.lines().next().map(String::from))
                    .collect::<Vec<_>>()
            };
            (args[0] == b"XINFO").then(|| counters(want) == counters(got))
        },
        ..stream_family(templates)
    });
}

#[test]
#[ignore = "needs Redis 8.8"]
fn aggregate_count_replies_match_redis_8_8() {
    let templates = &[
        "ZADD K s m s m s m",
        "SADD K m m",
        "DEL K",
        "ZUNION 3 K K K AGGREGATE COUNT WITHSCORES",
        "ZUNION 2 K K WEIGHTS w w AGGREGATE count WITHSCORES",
        "ZINTER 2 K K WEIGHTS w w AGGREGATE COUNT WITHSCORES",
        "ZUNIONSTORE K 2 K K AGGREGATE COUNT",
        "ZINTERSTORE K 2 K K AGGREGATE COUNT",
        "ZDIFF 2 K K AGGREGATE COUNT",
        "ZRANGE K 0 -1 WITHSCORES",
    ];
    compare(Family {
        templates,
        ..zsets::FAMILY
    });
}
