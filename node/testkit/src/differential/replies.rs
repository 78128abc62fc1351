//! Equivalence rules for replies whose bytes differ.

use shoal_resp::{BytesMut, Decoder, Frame, Limits};

/// Commands whose reply order depends on a hash table.
const UNORDERED: &[&str] = &[
    "KEYS",
    "SCAN",
    "HGETALL",
    "HKEYS",
    "HVALS",
    "HRANDFIELD",
    "HSCAN",
    "SMEMBERS",
    "SINTER",
    "SUNION",
    "SDIFF",
    "SSCAN",
    "SRANDMEMBER",
    "ZSCAN",
    "ZRANDMEMBER",
];
/// Commands whose replies depend on the time of the call.
const TIMED: &[&str] = &["TTL", "PTTL", "EXPIRETIME", "PEXPIRETIME"];

/// Returns whether two replies differ only in unspecified order or in timing.
pub fn same_reply(args: &[&[u8]], want: &[u8], got: &[u8]) -> bool {
    let name = String::from_utf8_lossy(args[0]).to_ascii_uppercase();
    if UNORDERED.contains(&name.as_str()) {
        canonical(&name, want) == canonical(&name, got)
    } else {
        TIMED.contains(&name.as_str()) && near(want, got)
    }
}

/// Formats a reply, including any cursor, with its elements sorted.
pub fn canonical(name: &str, reply: &[u8]) -> String {
    let shown = |frame: &Frame| format!("{frame:?}");
    let sorted = |frames: &[Frame], width: usize| {
        let mut groups: Vec<String> = frames
            .chunks(width)
            .map(|group| group.iter().map(shown).collect())
            .collect();
        groups.sort();
        format!("{} {groups:?}", frames.len())
    };
    let frame = frame(reply);
    match &frame {
        Frame::Map(_) => {
            let mut pairs: Vec<String> = frame
                .as_pairs()
                .unwrap()
                .map(|(a, b)| shown(a) + &shown(b))
                .collect();
            pairs.sort();
            format!("map {pairs:?}")
        }
        _ => match (name, frame.as_items()) {
            ("SCAN" | "SSCAN", Some([cursor, keys])) => {
                shown(cursor) + &sorted(keys.as_items().unwrap(), 1)
            }
            ("HSCAN" | "ZSCAN", Some([cursor, pairs])) => {
                shown(cursor) + &sorted(pairs.as_items().unwrap(), 2)
            }
            ("HGETALL", Some(items)) => sorted(items, 2),
            (_, Some(items)) => sorted(items, 1),
            (_, None) => shown(&frame),
        },
    }
}

/// Returns whether two replies with a time, or with an array of times, differ by at most 2000
/// (seconds or milliseconds) in each value.
pub(super) fn near(a: &[u8], b: &[u8]) -> bool {
    let same = |a: &Frame, b: &Frame| match (a.as_integer(), b.as_integer()) {
        (Some(a), Some(b)) if a > 0 && b > 0 => a.abs_diff(b) <= 2000,
        _ => a == b,
    };
    let (a, b) = (frame(a), frame(b));
    match (a.as_items(), b.as_items()) {
        (Some(a), Some(b)) => a.len() == b.len() && a.iter().zip(b).all(|(a, b)| same(a, b)),
        _ => same(&a, &b),
    }
}

/// Decodes a complete reply.
pub fn frame(reply: &[u8]) -> Frame {
    let mut bytes = BytesMut::from(reply);
    Decoder::new(Limits::default())
        .decode(&mut bytes)
        .unwrap()
        .unwrap()
}

/// Compares HRANDFIELD replies by length only, since the fields are random.
pub fn random_choices(args: &[&[u8]], want: &[u8], got: &[u8]) -> Option<bool> {
    let count = |reply| match frame(reply) {
        Frame::Bulk(_) => Some(1),
        other => Some(other.as_items()?.len()),
    };
    (args[0] == b"HRANDFIELD").then(|| count(want).is_some() && count(want) == count(got))
}
