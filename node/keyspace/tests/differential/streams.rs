//! Differential tests of stream and consumer group commands.
//!
//! Redis 7.0 creates consumers later and tracks less about them, so consumer counts and times are
//! compared only with newer versions.

use rand_core::Rng;
use rand_pcg::Pcg64Mcg;
use shoal_resp::Frame;
use shoal_testkit::VALKEY_9;
use shoal_testkit::differential::{Family, frame, is_of_7_0, pick, value};

use super::compare::{compare, compare_newer};

/// Templates of random commands. Placeholders: `k` key, `j` ID, `r` range bound, `g` group, `c`
/// consumer, `n` small number, `t` min-idle-time, `u` possibly malformed min-idle-time, `f` field.
const TEMPLATES: &[&str] = &[
    "XADD k a-* f V",
    "XADD k a-* f V",
    "XADD k a-* f V",
    "XADD k a-* f V f V",
    "XADD k a-* same 1 fields V",
    "XADD k a-* same I fields V",
    "XADD k a-* same V fields I",
    "XADD k a-* same V fields V other V",
    "XADD k j f V",
    "XADD k NOMKSTREAM j f V",
    "XADD k NOMKSTREAM a-* f V",
    "XADD k MAXLEN n a-* f V",
    "XADD k MAXLEN = n a-* f V",
    "XADD k MAXLEN ~ n a-* f V",
    "XADD k MAXLEN ~ n LIMIT n a-* f V",
    "XADD k MAXLEN = n LIMIT n a-* f V",
    "XADD k MINID j a-* f V",
    "XADD k MINID = j a-* f V",
    "XADD k MINID ~ j a-* f V",
    "XADD k MINID ~ j LIMIT n a-* f V",
    "XADD k LIMIT n a-* f V",
    "XADD k MAXLEN n MINID j a-* f V",
    "XADD k MAXLEN -1 a-* f V",
    "XADD k MAXLEN V a-* f V",
    "XADD k MAXLEN ~ n LIMIT -1 a-* f V",
    "XADD k j f",
    "XADD k j f V f",
    "XADD k NOMKSTREAM",
    "XADD k MAXLEN",
    "XADD k MAXLEN ~ n NOMKSTREAM LIMIT 0",
    "XADD k 18446744073709551615-18446744073709551615 f V",
    "XADD k 18446744073709551615-* f V",
    "XLEN k",
    "XRANGE k r r",
    "XRANGE k r r",
    "XRANGE k - +",
    "XRANGE k - + COUNT n",
    "XRANGE k r r COUNT n",
    "XRANGE k r r COUNT V",
    "XRANGE k r r COUNT n COUNT n",
    "XRANGE k r r COUNT",
    "XRANGE k r r V n",
    "XREVRANGE k r r",
    "XREVRANGE k r r",
    "XREVRANGE k + -",
    "XREVRANGE k + - COUNT n",
    "XREVRANGE k r r COUNT n",
    "XDEL k j",
    "XDEL k j j j",
    "XDEL k j j j j j j",
    "XTRIM k MAXLEN n",
    "XTRIM k MAXLEN ~ n",
    "XTRIM k MAXLEN ~ n LIMIT n",
    "XTRIM k MAXLEN = n LIMIT n",
    "XTRIM k MINID j",
    "XTRIM k MINID ~ j",
    "XTRIM k MINID ~ j LIMIT n",
    "XTRIM k LIMIT n",
    "XTRIM k MAXLEN n V",
    "XTRIM k V n",
    "XTRIM k LIMIT 0 MAXLEN n",
    "XTRIM k MAXLEN n MAXLEN n",
    "XSETID k a-100 ENTRIESADDED -1",
    "XSETID k a-100 V n",
    "XSETID k a-100 ENTRIESADDED",
    "XREAD STREAMS k j",
    "XREAD STREAMS k k j j",
    "XREAD STREAMS k k j $",
    "XREAD COUNT n STREAMS k k j j",
    "XREAD BLOCK soon STREAMS k j",
    "XREAD BLOCK -1 STREAMS k j",
    "XREAD STREAMS k >",
    "XREAD STREAMS k k j",
    "XREAD COUNT n NOACK STREAMS k j",
    "XREAD GROUP g c STREAMS k j",
    "XREAD COUNT n V k j",
    "XREAD COUNT V STREAMS k j",
    "XREADGROUP GROUP g c STREAMS k >",
    "XREADGROUP GROUP g c STREAMS k >",
    "XREADGROUP GROUP g c COUNT n STREAMS k >",
    "XREADGROUP GROUP g c COUNT n STREAMS k >",
    "XREADGROUP GROUP g c COUNT n NOACK STREAMS k >",
    "XREADGROUP GROUP g c NOACK STREAMS k k > >",
    "XREADGROUP GROUP g c STREAMS k k > j",
    "XREADGROUP GROUP g c STREAMS k j",
    "XREADGROUP GROUP g c COUNT n STREAMS k 0",
    "XREADGROUP GROUP g c COUNT n STREAMS k $",
    "XREADGROUP COUNT n NOACK STREAMS k j",
    "XREADGROUP GROUP g c COUNT n STREAMS k 18446744073709551615-18446744073709551615",
    "XREADGROUP GROUP g c COUNT n STREAMS k 18446744073709551615-18446744073709551614",
    "XGROUP CREATE k g j",
    "XGROUP CREATE k g 0",
    "XGROUP CREATE k g $",
    "XGROUP CREATE k g $ MKSTREAM",
    "XGROUP CREATE k g j ENTRIESREAD n",
    "XGROUP CREATE k g j ENTRIESREAD n MKSTREAM",
    "XGROUP CREATE k g j ENTRIESREAD -2",
    "XGROUP CREATE k g j ENTRIESREAD V",
    "XGROUP CREATE k g j V",
    "XGROUP CREATE k g -",
    "XGROUP CREATE k g $ MKSTREAM MKSTREAM MKSTREAM MKSTREAM",
    "XGROUP SETID k g j",
    "XGROUP SETID k g $",
    "XGROUP SETID k g -",
    "XGROUP SETID k g j ENTRIESREAD n",
    "XGROUP SETID k g j ENTRIESREAD n ENTRIESREAD n",
    "XGROUP SETID k g j MKSTREAM",
    "XGROUP DESTROY k g",
    "XGROUP CREATECONSUMER k g c",
    "XGROUP CREATECONSUMER k g c",
    "XGROUP DELCONSUMER k g c",
    "XGROUP nosuch k g",
    "XACK k g j",
    "XACK k g j j j j",
    "XPENDING k g",
    "XPENDING k g",
    "XPENDING k g r r n",
    "XPENDING k g - + 100",
    "XPENDING k g - + 100 c",
    "XPENDING k g r r n c",
    "XPENDING k g IDLE t r r n",
    "XPENDING k g IDLE t - + n c",
    "XPENDING k g IDLE t r r",
    "XPENDING k g IDLE u r r n",
    "XPENDING k g r r",
    "XPENDING k g r r V",
    "XCLAIM k g c t j",
    "XCLAIM k g c t j j j j j",
    "XCLAIM k g c t j j j JUSTID",
    "XCLAIM k g c t j j IDLE 2000000000",
    "XCLAIM k g c 0 j j IDLE 2000000000 RETRYCOUNT n",
    "XCLAIM k g c 0 j j TIME 1000 FORCE",
    "XCLAIM k g c 0 j j j FORCE",
    "XCLAIM k g c 0 j j j FORCE JUSTID",
    "XCLAIM k g c t j j FORCE RETRYCOUNT n JUSTID LASTID j",
    "XCLAIM k g c 0 j LASTID j",
    "XCLAIM k g c 0 j TIME 99999999999999",
    "XCLAIM k g c 0 j IDLE -1 RETRYCOUNT -1",
    "XCLAIM k g c 0 j V",
    "XCLAIM k g c u j",
    "XCLAIM k g c 0 j IDLE V",
    "XCLAIM k g c 0 j TIME V",
    "XCLAIM k g c 0 j RETRYCOUNT V",
    "XCLAIM k g c 0 j LASTID V",
    "XCLAIM k g c 0 V",
    "XAUTOCLAIM k g c t j",
    "XAUTOCLAIM k g c t r",
    "XAUTOCLAIM k g c t 0 COUNT n",
    "XAUTOCLAIM k g c t 0 COUNT 1",
    "XAUTOCLAIM k g c t 0 COUNT n JUSTID",
    "XAUTOCLAIM k g c t j JUSTID",
    "XAUTOCLAIM k g c u j",
    "XAUTOCLAIM k g c t V",
    "XAUTOCLAIM k g c t 0 COUNT 0",
    "XAUTOCLAIM k g c t 0 COUNT V",
    "XAUTOCLAIM k g c t 0 V",
    "XINFO STREAM k",
    "XINFO STREAM k",
    "XINFO STREAM k",
    "XINFO STREAM k FULL",
    "XINFO STREAM k FULL",
    "XINFO STREAM k FULL COUNT n",
    "XINFO STREAM k FULL COUNT -1",
    "XINFO STREAM k FULL COUNT",
    "XINFO STREAM k FULL COUNT V",
    "XINFO STREAM k V",
    "XINFO GROUPS k",
    "XINFO GROUPS k",
    "XINFO CONSUMERS k g",
    "XINFO CONSUMERS k g",
    "XINFO nosuch k",
    "TYPE k",
    "OBJECT ENCODING k",
    "DEL k",
    "DEL k",
    "DEL k",
    "COPY k k REPLACE",
    "RENAME k k",
    "SET string V",
    "DEL string",
];

/// Commands that behave differently in Redis 7.0.
const SINCE_7_2: &[&str] = &[
    "XSETID k j",
    "XSETID k j ENTRIESADDED n",
    "XSETID k a-100",
    "XSETID k a-100 ENTRIESADDED n MAXDELETEDID j",
    "XSETID k j MAXDELETEDID j",
];

#[test]
#[ignore = "needs redis-server"]
fn stream_replies_match_redis() {
    compare(family());
}

/// Redis 8.8 is not the reference here, because its `XINFO` replies have more fields.
#[test]
#[ignore = "needs Valkey 9"]
fn stream_replies_match_valkey_9() {
    let templates = [TEMPLATES, SINCE_7_2].concat().leak();
    compare_newer(
        &VALKEY_9,
        Family {
            templates,
            same,
            ..family()
        },
    );
}

pub(crate) fn family() -> Family {
    let since: &[&str] = if is_of_7_0() { &[] } else { SINCE_7_2 };
    Family {
        token,
        same: if is_of_7_0() { same_as_7_0 } else { same },
        options: &[
            ("stream-node-max-entries", "5"),
            ("stream-node-max-bytes", "300"),
        ],
        ..Family::new([TEMPLATES, since].concat().leak())
    }
}

pub(crate) fn token(rng: &mut Pcg64Mcg, token: &str) -> Option<Vec<u8>> {
    const ODD: &[&str] = &[
        "",
        "-",
        "+",
        "0",
        "0-0",
        "5-",
        "-5",
        "abc",
        "1-a",
        "1-2-3",
        " 3-1",
        "3--01",
        "+3",
        "007-1",
        "18446744073709551615",
        "18446744073709551616-0",
        "9223372036854775808-9223372036854775809",
    ];
    let n = rng.next_u32();
    let (ms, seq) = (1 + (n >> 8) % 24, (n >> 16) % 4);
    let id = || match n % 32 {
        0 => pick(&mut rng.clone(), ODD).to_owned(),
        1 => ms.to_string(),
        _ => format!("{ms}-{seq}"),
    };
    Some(
        match token {
            "k" if n.is_multiple_of(60) => "string".to_owned(),
            "k" => format!("s{}", n % 4),
            "j" => id(),
            "r" => match (n >> 3) % 6 {
                0 => "-".to_owned(),
                1 => "+".to_owned(),
                2 => format!("({}", id()),
                3 => ms.to_string(),
                _ => id(),
            },
            "a-*" => format!("{}-*", ms.min(1 + (n >> 20) % 24)),
            "a-100" => format!("{}-100", ms + 10),
            "g" => format!("g{}", n % 3),
            "c" => pick(rng, &["anna", "ben", "c", "", "c\u{0}d"]).to_owned(),
            "n" => (n % 12).to_string(),
            // A min-idle-time of 10^9 ms is never reached by waiting, so results do not depend on
            // timing. Only entries whose idle time a template has set with `IDLE` or `TIME` reach
            // it.
            "t" => pick(rng, &["0", "0", "1000000000", "-5"]).to_owned(),
            "u" => return Some(without_short_time(value(rng))),
            _ => return None,
        }
        .into(),
    )
}

/// Replaces the only value of `V` that a pending entry can reach by waiting. The entry could reach
/// it on one side first.
fn without_short_time(value: Vec<u8>) -> Vec<u8> {
    if value == b"12" { b"0".into() } else { value }
}

/// Returns whether the command reads from the `+` ID, which Redis 7.2 does not support.
fn reads_last_entry(args: &[&[u8]]) -> bool {
    args[0].starts_with(b"XREAD") && args.contains(&&b"+"[..])
}

/// Returns whether `reply` is the error for mismatched keys and IDs, whose text varies by version.
fn is_unbalanced(reply: &Frame) -> bool {
    let error = reply.as_error();
    error.is_some_and(|error| error.starts_with(b"ERR Unbalanced"))
}

/// Compares replies, ignoring timestamps and the radix tree node count.
fn same(args: &[&[u8]], want: &[u8], got: &[u8]) -> Option<bool> {
    if reads_last_entry(args) {
        return Some(frame(want).as_error().is_some());
    }
    if is_unbalanced(&frame(want)) {
        return Some(is_unbalanced(&frame(got)));
    }
    let shown = |reply| show(&frame(reply), &args[0].escape_ascii().to_string(), false);
    Some(shown(want) == shown(got))
}

fn same_as_7_0(args: &[&[u8]], want: &[u8], got: &[u8]) -> Option<bool> {
    let (want, got) = (frame(want), frame(got));
    Some(match args {
        _ if reads_last_entry(args) => want.as_error().is_some(),
        [b"XGROUP", b"CREATECONSUMER", ..] => want.as_integer().and(got.as_integer()).is_some(),
        [b"XINFO", b"CONSUMERS", ..] => want.as_items().is_some() && got.as_items().is_some(),
        _ if is_unbalanced(&want) => is_unbalanced(&got),
        _ => {
            let shown = |reply| show(reply, &args[0].escape_ascii().to_string(), true);
            shown(&want) == shown(&got)
        }
    })
}

/// Formats a reply for comparison, with placeholders for the values that may differ between
/// servers. `name` is the name of the field that holds `frame`, or else the command name.
pub(crate) fn show(frame: &Frame, name: &str, old: bool) -> String {
    const TIME: i64 = 1_000_000_000_000;
    let pair = |(name, value): (&Frame, &Frame)| {
        let name = name.as_bytes().unwrap().escape_ascii().to_string();
        format!("{name}: {}, ", show(value, &name, old))
    };
    match (name, frame.as_integer(), frame.as_items()) {
        ("radix-tree-nodes", ..) => "_".to_owned(),
        // Redis 7 miscounts these fields, so ignore them here. `newer.rs` compares them with Redis
        // 8 and Valkey 9.
        ("entries-read" | "lag", ..) => "_".to_owned(),
        ("consumers", ..) if old => "_".to_owned(),
        (_, Some(time), _) if time > TIME => "time".to_owned(),
        // Exact idle times depend on timing. Compare only multiples of 10^9 ms, which is the large
        // min-idle-time that the templates use.
        ("idle" | "inactive", Some(time), _) if time >= 0 => (time / 1_000_000_000).to_string(),
        ("XPENDING", _, Some([id, consumer, idle, count])) if idle.as_integer().is_some() => {
            format!("{id:?} {consumer:?} {} {count:?}", show(idle, "idle", old))
        }
        ("XREADGROUP", _, Some([id, fields, idle, count])) if idle.as_integer().is_some() => {
            format!("{id:?} {fields:?} {} {count:?}", show(idle, "idle", old))
        }
        (_, _, Some([Frame::Bulk(first), ..])) if matches!(&first[..], b"name" | b"length") => {
            let items = frame.as_items().unwrap().as_chunks().0.iter();
            items.map(|[name, value]| pair((name, value))).collect()
        }
        (_, _, Some(items)) => {
            let items: Vec<_> = items.iter().map(|item| show(item, name, old)).collect();
            format!("{items:?}")
        }
        _ => match frame.as_pairs() {
            // The keys of this map are streams, not field names.
            Some(pairs) if name == "XREADGROUP" => pairs
                .map(|(key, entries)| format!("{key:?}: {}, ", show(entries, name, old)))
                .collect(),
            Some(pairs) => pairs.map(pair).collect(),
            None => format!("{frame:?}"),
        },
    }
}
