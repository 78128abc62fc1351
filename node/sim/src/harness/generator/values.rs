//! Plausible values for arguments. The ranges are small, so that requests meet each other's data.

use shoal_commands::{ArgKind, Command, Group};
use shoal_simworld::Draw;
use shoal_slots::Slot;

use super::{Target, extensions, scripts};

/// Lengths beyond the limits of the compact encodings.
const LONG_LENGTHS: [usize; 5] = [45, 65, 65, 300, 9000];
const TTL_MILLIS: [u64; 6] = [20, 300, 1500, 5000, 20_000, 600_000];

/// Draws a value for the argument `name` of a command.
pub(super) fn of(
    spec: &Command,
    name: &str,
    kind: ArgKind,
    target: &Target<'_>,
    draw: &mut Draw,
) -> Vec<u8> {
    if spec.group == Group::Module
        && let Some(value) = extensions::value(name, draw)
    {
        return value;
    }
    let (tag, now) = (target.tag, target.unix_millis);
    let text = match name {
        "value" | "element" | "member" if kind == ArgKind::String && draw.one_in(16) => {
            return vec![draw.pick(b"x\0\xff"); draw.pick(&LONG_LENGTHS)];
        }
        "milliseconds" if spec.group != Group::Stream => draw.pick(&TTL_MILLIS).to_string(),
        "seconds" => draw.pick(&TTL_MILLIS).div_ceil(1000).to_string(),
        "unix-time-milliseconds" | "unix-time-seconds" if draw.one_in(12) => "1".to_owned(),
        "unix-time-milliseconds" => (now + draw.pick(&TTL_MILLIS)).to_string(),
        "unix-time-seconds" => (now + draw.pick(&TTL_MILLIS)).div_ceil(1000).to_string(),
        "unix-time-now" => now.to_string(),
        // Low IDs are the ones that other commands name, but they fail after a time-based ID.
        "new-id" => format!("{}-*", draw.pick(&[1, 1, now])),
        "db" | "destination-db" => draw.below(target.databases.max(1)).to_string(),
        "slot" | "start-slot" | "end-slot" => Slot::of_key(tag.as_bytes()).to_string(),
        "channel" | "shardchannel" => format!("{{{tag}}}channel{}", draw.below(2)),
        "function-code" => scripts::library(),
        _ => draw.pick(choices(spec, name, kind)).to_owned(),
    };
    text.into()
}

fn choices(spec: &Command, name: &str, kind: ArgKind) -> &'static [&'static str] {
    let (is_stream, is_lex) = (spec.group == Group::Stream, spec.name.contains("lex"));
    match (name, kind) {
        ("timeout", ArgKind::Double) => &["0.01", "0.1", "0.5"],
        ("timeout" | "milliseconds", _) => &["10", "100", "500"],
        ("ID", _) if spec.name == "xreadgroup" => &[">", ">", ">", "0"],
        ("ID", _) if spec.name == "xread" => &["0", "1-1", "$"],
        ("ID" | "id" | "lastid" | "last-id" | "max-deleted-id" | "stream-id", _) => {
            &["1-0", "1-1", "1-2", "1-3"]
        }
        ("start", _) if is_stream => &["-", "0", "1-2"],
        ("end", _) if is_stream => &["+", "+", "1-3"],
        ("threshold", _) => &["0", "2", "8"],
        ("min-idle-time", _) => &["0", "0", "100"],
        ("group", _) => &["g0", "g0", "g0", "g1"],
        ("consumer" | "pid", _) => &["c0", "c1"],
        ("min", _) if is_lex => &["-", "[m1", "(m3"],
        ("max", _) if is_lex => &["+", "[m2", "(m4"],
        ("min", _) => &["-inf", "0", "(1"],
        ("max", _) => &["+inf", "2", "(3"],
        ("start" | "index", _) => &["0", "0", "1", "-2"],
        ("stop" | "end", _) => &["-1", "-1", "-2", "3"],
        ("offset", _) => &["0", "0", "1", "2", "70"],
        ("bit" | "numlocal" | "numreplicas", _) => &["0", "1"],
        ("cursor", _) => &["0"],
        ("encoding", _) => &["u1", "u8", "i16", "i64"],
        ("longitude" | "latitude", _) => &["10", "10.01", "10.5", "11"],
        ("radius" | "width" | "height", _) => &["2", "200", "5000"],
        ("comparison-digest", _) => &["0123456789abcdef"],
        ("type" | "category", _) => &["string", "list", "hash"],
        ("yes/no", _) => &["yes", "no"],
        ("metric", _) => &["key-count"],
        ("event", _) => &["command"],
        ("section", _) => &["replication", "keyspace", "everything"],
        ("parameter", _) => &["appendonly", "repl-*"],
        ("username", _) => &["generated"],
        ("rule", _) => &["on", "nopass", "+@read", "~*"],
        ("library-name", _) => &[scripts::LIBRARY_NAME],
        ("count" | "increment", _) | (_, ArgKind::Integer) => &["1", "1", "2", "3", "5"],
        // Sums of these are exact, and so do not depend on the order of the terms.
        ("score", _) | (_, ArgKind::Double) => &["0", "1", "2", "-1.5", "3.25"],
        (_, ArgKind::Pattern) => &["*", "*1", "m[0-3]"],
        _ => &["m0", "m1", "m2", "m3", "m4", "1", "7", "-20"],
    }
}
