//! Templates for conditional string commands, and for scans with NOVALUES or NOSCORES.

use rand_core::Rng;
use xxhash_rust::xxh3::xxh3_64;

use super::arguments::pick;
use super::family::Family;
use super::fields::ODD_TIMES;
use super::replies::canonical;

/// Commands supported by Valkey 9.1.
const VALKEY_9_1: &[&str] = &[
    "SET K V",
    "SET K V",
    "SET K V IFEQ V",
    "SET K V IFEQ V GET",
    "SET K V IFEQ V EX S",
    "SET K V IFEQ V KEEPTTL",
    "SET K V IFEQ V PXAT M GET",
    "SET K V IFEQ",
    "MSETEX 1 K V",
    "MSETEX 2 K V K V NX",
    "MSETEX 2 K V K V XX EX S",
    "MSETEX 2 K V K V PXAT M",
    "MSETEX 2 K V K V KEEPTTL",
    "MSETEX 1 K V EX 0",
    "MSETEX 1 K V EX V",
    "MSETEX 1 K V NX XX",
    "MSETEX 1 K V GET",
    "MSETEX 1 K V K V",
    "DELIFEQ K V",
    "GET K",
    "TTL K",
    "PEXPIRETIME K",
    "TYPE K",
    "BITCOUNT K O",
    "BITCOUNT K O O",
    "DEL K",
    "HSET K f V",
    "HSET K f V f V f V",
    "HSCAN K 0 COUNT 1000 NOVALUES",
    "HSCAN K 0 NOVALUES COUNT 1000 MATCH P",
    "HSCAN K 0 NOSCORES",
    "ZADD K 1 f 2 f",
    "ZADD K 1 f 2 f 3 f 4 f 5 f 6 f",
    "ZSCAN K 0 COUNT 1000 NOSCORES",
    "ZSCAN K 0 NOVALUES",
    "SCAN 0 COUNT 1000 NOVALUES",
];

/// Templates of the commands added in Redis 8.4 and 8.6. Placeholders: `v` one of a few values, `D`
/// the digest of such a value, `C` condition, `T` expiry option.
const SINCE_REDIS_8_4: &[&str] = &[
    "SET K v",
    "SET K v",
    "SET K v C",
    "SET K v C GET",
    "SET K v GET C",
    "SET K v C T",
    "SET K v T C GET",
    "SET K v C KEEPTTL",
    "SET K v C C",
    "SET K v C NX",
    "SET K v XX C",
    "SET K v IFEQ",
    "SET K v IFDEQ v",
    "SET K v IFDNE v KEEPTTL",
    "SET K V T",
    "MSETEX 1 K v",
    "MSETEX 2 K v K v NX",
    "MSETEX 2 K v K v XX T",
    "MSETEX 2 K v K v T",
    "MSETEX 2 K v K v T XX",
    "MSETEX 2 K v K v KEEPTTL",
    "MSETEX 2 K v K v KEEPTTL NX",
    "MSETEX 1 K v KEEPTTL T",
    "MSETEX 1 K v T T",
    "MSETEX 1 K v NX XX",
    "MSETEX 1 K v GET",
    "MSETEX 1 K v PERSIST",
    "MSETEX 1 K v EX V",
    "MSETEX 1 K v PX E",
    "MSETEX 1 K v EXAT E",
    "MSETEX O K v K v",
    "MSETEX V K v",
    "MSETEX 2 K v K",
    "DELEX K",
    "DELEX K C",
    "DELEX K C",
    "DELEX K C C",
    "DELEX K IFEQ",
    "DELEX K IFDEQ v",
    "DELEX K V v",
    "DIGEST K",
    "GET K",
    "GETDEL K",
    "TTL K",
    "PEXPIRETIME K",
    "TYPE K",
    "DEL K",
    "RPUSH K v",
    "INCR K",
    "APPEND K v",
    "SETRANGE K 0 v",
];

/// The commands as Valkey 9.1 has them.
pub const OF_VALKEY: Family = Family {
    same: |args, want, got| {
        let names_only = |token: &&[u8]| matches!(*token, b"NOVALUES" | b"NOSCORES");
        let shown = |reply| canonical("SSCAN", reply);
        let is_page = args.iter().any(names_only);
        is_page.then(|| shown(want) == shown(got))
    },
    ..Family::new(VALKEY_9_1)
};

/// The commands as Redis 8.6 has them.
pub const OF_REDIS: Family = Family {
    phrases: &[
        (
            "C",
            &[
                "IFEQ v", "IFNE v", "IFDEQ D", "IFDNE D", "ifeq v", "ifdne D",
            ],
        ),
        (
            "T",
            &["EX S", "PX 900000", "EXAT A", "PXAT M", "PXAT 1", "EXAT 1"],
        ),
        ("E", ODD_TIMES),
    ],
    mangled: true,
    token: |rng, token| {
        let value = pick(rng, &["a", "12", "", "hello world"]);
        match token {
            "v" => Some(value.into()),
            "D" if rng.next_u32().is_multiple_of(8) => {
                Some(format!("{:016X}", xxh3_64(value.as_bytes())).into())
            }
            "D" => Some(format!("{:016x}", xxh3_64(value.as_bytes())).into()),
            _ => None,
        }
    },
    ..Family::new(SINCE_REDIS_8_4)
};
