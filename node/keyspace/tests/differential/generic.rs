//! Differential tests of generic key and database commands.

use shoal_testkit::differential::Family;

use super::compare::compare;

const TEMPLATES: &[&str] = &[
    "DEL K",
    "DEL K K",
    "UNLINK K",
    "EXISTS K K",
    "TYPE K",
    "TOUCH K K",
    "EXPIRE K S",
    "EXPIRE K S NX",
    "EXPIRE K S XX",
    "EXPIRE K S GT",
    "EXPIRE K S LT",
    "EXPIRE K S NX XX",
    "EXPIRE K S GT LT",
    "EXPIRE K S V",
    "EXPIRE K V",
    "EXPIRE K -1",
    "EXPIRE K 9223372036854775807",
    "PEXPIRE K 9223372036854775807",
    "EXPIREAT K A",
    "EXPIREAT K A LT",
    "PEXPIREAT K M GT",
    "PEXPIREAT K M",
    "PEXPIREAT K I",
    "EXPIREAT K 9223372036854775807",
    "TTL K",
    "PTTL K",
    "EXPIRETIME K",
    "PEXPIRETIME K",
    "PERSIST K",
    "RENAME K K",
    "RENAMENX K K",
    "COPY K K",
    "COPY K K REPLACE",
    "COPY K K DB 1",
    "COPY K K DB 99",
    "COPY K K DB V",
    "COPY K K DB 0 REPLACE",
    "MOVE K 1",
    "MOVE K 0",
    "MOVE K 99",
    "MOVE K V",
    "SWAPDB 0 1",
    "SWAPDB 0 99",
    "SWAPDB V 1",
    "SWAPDB 1 V",
    "DBSIZE",
    "KEYS P",
    "KEYS *",
    "OBJECT ENCODING K",
    "OBJECT ENCODING K",
    "OBJECT FREQ K",
    "OBJECT IDLETIME nokey",
    "OBJECT HELP",
    "OBJECT nosuch K",
    "RESTORE K 0 V",
    "RESTORE K -1 V REPLACE",
    "RESTORE K 0 V FREQ 256 REPLACE",
    "RESTORE K V V REPLACE",
    "RESTORE K 0 V IDLETIME -1",
    "RESTORE K 0 V FREQ 1 IDLETIME 1",
    "RESTORE K 0 V V",
    "RESTORE K 0 V FREQ",
    "DUMP nokey",
    "SCAN abc",
    "SCAN 1x",
    "SCAN 18446744073709551616",
    "SCAN 0 COUNT 0",
    "SCAN 0 COUNT abc",
    "SCAN 0 MATCH",
    "SCAN 0 V 1",
    "SCAN 0 COUNT 1000",
    "SCAN 0 COUNT 1000 MATCH P",
    "SCAN 0 COUNT 1000 TYPE hash",
    "SCAN 0 COUNT 1000 TYPE string MATCH P",
    "SCAN 0 COUNT 1000 TYPE nosuch",
    "FLUSHALL V",
    "FLUSHDB SYNC ASYNC",
    "RANDOMKEY V",
    "SET K V",
    "SET K V",
    "SET K V",
    "SET K V",
    "SET K V",
    "SET K V",
    "SET K V EX S",
    "SET K I",
    "GET K",
    "HSET K f V f V",
    "HSET K f I",
];

pub(crate) const FAMILY: Family = Family {
    same: same_object_help,
    ..Family::new(TEMPLATES)
};

/// Compares OBJECT HELP, whose last line reads "Prints" in Redis 7.0 and "Print" in later versions.
fn same_object_help(args: &[&[u8]], want: &[u8], got: &[u8]) -> Option<bool> {
    let text = |reply: &[u8]| String::from_utf8_lossy(reply).replace("Prints this", "Print this");
    (args[..] == [b"OBJECT", &b"HELP"[..]]).then(|| text(want) == text(got))
}

#[test]
#[ignore = "needs redis-server"]
fn generic_key_replies_match_redis() {
    compare(FAMILY);
}
