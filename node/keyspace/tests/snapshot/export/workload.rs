//! Large values of each type, and random commands that modify them.

use rand_core::Rng;
use rand_pcg::Pcg64Mcg;

use super::Migration;

/// A value type and its commands.
///
/// Placeholders: `K` key of this type, `A` key of any type, `E` element, `V` value, `N` small
/// number, `M` number up to the size of the value, `I` positive or negative index, `O` byte offset,
/// `D` stream ID, `G` group, `C` consumer, `T` TTL in milliseconds, `B` database.
pub(super) struct Family {
    pub(super) name: &'static str,
    /// Commands that never restart a value in transit, and that keep it large.
    pub(super) patched: &'static [&'static str],
    pub(super) others: &'static [&'static str],
}

pub(super) const FAMILIES: [Family; 6] = [
    Family {
        name: "string",
        patched: &[
            "APPEND K V",
            "SETRANGE K O V",
            "SETBIT K O 1",
            "BITFIELD K INCRBY u13 O 3 GET u8 0 SET i64 #M -5",
            "GETEX K PX 1000000",
        ],
        others: &[
            "SET K V",
            "SET K V PX T",
            "SET K N XX KEEPTTL",
            "SETNX K V",
            "GETSET K V",
            "GETDEL K",
            "MSET K V K N",
            "MSETNX K V K N",
            "MSETEX 2 K V K N PX T",
            "INCRBY K N",
            "INCRBYFLOAT K 0.5",
            "INCREX K",
            "DELEX K IFNE N",
            "DELIFEQ K N",
            "BITOP XOR K K K",
            "BITOP DIFF K K K",
            "PFADD K E",
            "PFMERGE K K",
            "PFCOUNT K",
        ],
    },
    Family {
        name: "hash",
        patched: &[
            "HSET K E V E V",
            "HMSET K E N",
            "HSETNX K E V",
            "HINCRBY K E N",
            "HINCRBYFLOAT K E 0.5",
            "HDEL K E E",
            "HPEXPIRE K T FIELDS 2 E E",
            "HPEXPIRE K T GT FIELDS 1 E",
            "HPERSIST K FIELDS 2 E E",
            "HSETEX K PX T FIELDS 2 E V E N",
            "HSETEX K KEEPTTL FIELDS 1 E V",
            "HGETEX K PX T FIELDS 1 E",
            "HGETDEL K FIELDS 1 E",
        ],
        others: &["HDEL K ALL"],
    },
    Family {
        name: "list",
        patched: &[
            "LPUSH K V E",
            "RPUSH K V E",
            "LPUSHX K E",
            "RPUSHX K E",
            "LPOP K",
            "RPOP K 2",
            "LMPOP 1 K LEFT COUNT 2",
            "LTRIM K 1 -2",
            "LSET K I V",
            "LMOVE K K LEFT RIGHT",
            "LMOVE K K RIGHT RIGHT",
            "RPOPLPUSH K K",
        ],
        others: &[
            "LPOP K M",
            "RPOP K M",
            "LTRIM K I I",
            "LREM K 1 E",
            "LINSERT K BEFORE E V",
            "BLMOVE K K LEFT LEFT 0",
            "SORT K ALPHA STORE K",
            "SORT K BY nosort STORE K",
            "SORT K ALPHA LIMIT 0 3 GET {b}string* STORE K",
        ],
    },
    Family {
        name: "set",
        patched: &[
            "SADD K E E N",
            "SREM K E E",
            "SPOP K",
            "SPOP K 2",
            "SMOVE K K E",
        ],
        others: &[
            "SREM K ALL",
            "SPOP K M",
            "SUNIONSTORE K K K",
            "SDIFFSTORE K K K",
        ],
    },
    Family {
        name: "zset",
        patched: &[
            "ZADD K M E M E",
            "ZADD K XX GT CH M E",
            "ZADD K INCR 0.1 E",
            "ZADD K -inf E inf E",
            "ZINCRBY K I E",
            "GEOADD K NX 13.4 52.5 E",
            "ZREM K E E",
            "ZPOPMIN K",
            "ZPOPMAX K 2",
            "ZMPOP 1 K MIN COUNT 2",
            "ZREMRANGEBYRANK K 7 8",
            "ZREMRANGEBYRANK K -3 -2",
            "ZREMRANGEBYSCORE K 5 5",
        ],
        others: &[
            "ZREM K ALL",
            "ZPOPMIN K M",
            "ZPOPMAX K M",
            "ZREMRANGEBYRANK K I I",
            "ZREMRANGEBYSCORE K (M M",
            "ZUNIONSTORE K 2 K K",
            "ZRANGESTORE K K 0 M",
        ],
    },
    Family {
        name: "stream",
        patched: &[
            "XADD K * E V",
            "XADD K NOMKSTREAM MINID 0-N * E V",
            "XADD K MAXLEN ~ 100000 * E V",
            "XADD K IDMP C N * E V",
            "XADD K IDMPAUTO G * B B",
            "XNACK K G SILENT IDS 2 D D",
            "XNACK K G FATAL IDS 1 D FORCE",
            "XDEL K D D",
            "XDELEX K DELREF IDS 1 D",
            "XACKDEL K G ACKED IDS 1 D",
            "XREADGROUP GROUP G C COUNT 3 STREAMS K >",
            "XREADGROUP GROUP G C COUNT 1 NOACK STREAMS K >",
            "XACK K G D D",
            "XCLAIM K G C 0 D D",
            "XCLAIM K G C 0 D FORCE",
            "XAUTOCLAIM K G C 0 D COUNT 2",
            "XGROUP CREATE K G $",
            "XGROUP SETID K G D",
            "XGROUP SETID K G $ ENTRIESREAD N",
            "XGROUP CREATECONSUMER K G C",
            "XGROUP DELCONSUMER K G C",
        ],
        others: &[
            "XADD K MAXLEN M * E V",
            "XADD K ACKED MAXLEN M * E V",
            "XADD K IDMP G N MAXLEN M * E V",
            "XCFGSET K IDMP-MAXSIZE B",
            "XTRIM K MAXLEN M",
            "XTRIM K MAXLEN 0",
            "XTRIM K MINID ~ D",
            "XTRIM K MINID D DELREF",
            "XGROUP CREATE K G 0 MKSTREAM",
            "XGROUP DESTROY K G",
            "XSETID K 1800000000000-M ENTRIESADDED 5000",
        ],
    },
];

/// Commands for keys of any type.
pub(super) const GENERIC: &[&str] = &[
    "PEXPIRE K T",
    "PEXPIRE K 1000000 NX",
    "PERSIST K",
    "DEL K",
    "UNLINK K A A",
    "RENAME K A",
    "RENAMENX K K",
    "COPY K K REPLACE",
    "COPY K K DB B REPLACE",
    "MOVE K B",
    "SET K V",
    "TYPE K",
];

/// Replaces the placeholders of `template`, for a value that was filled with `size` elements.
/// `key` is called with `K` or `A`.
pub(super) fn command(
    template: &str,
    size: u32,
    rng: &mut Pcg64Mcg,
    mut key: impl FnMut(&str, &mut Pcg64Mcg) -> String,
) -> String {
    let fill_in = |token: &str| {
        let (small, large) = (rng.next_u32() % 20, rng.next_u32() % size);
        match token {
            "K" | "A" => key(token, rng),
            "E" => format!("element{large}"),
            "V" => "value".repeat(1 + small as usize),
            "N" => small.to_string(),
            "M" => large.to_string(),
            "I" if small < 10 => format!("-{}", large + 1),
            "I" => large.to_string(),
            "O" => (large * 60 + small).to_string(),
            "D" => format!("0-{large}"),
            "G" => format!("group{}", small % 4),
            "C" => format!("consumer{small}"),
            "T" => (1 + small * 20).to_string(),
            "B" => (small % 3).to_string(),
            "#M" | "(M" | "1800000000000-M" => token.replace('M', &large.to_string()),
            "0-N" => format!("0-{small}"),
            "ALL" => (0..size)
                .map(|n| format!("element{n}"))
                .collect::<Vec<_>>()
                .join(" "),
            token => token.to_owned(),
        }
    };
    template
        .split(' ')
        .map(fill_in)
        .collect::<Vec<_>>()
        .join(" ")
}

/// Creates `key` with `size` elements of the type that `family` names.
pub(super) fn fill(migration: &mut Migration, family: &str, key: &str, size: u32) {
    let padding = "x".repeat(50);
    migration.run(&format!("DEL {key}"));
    for n in 0..size {
        migration.run(&match family {
            "string" => format!("APPEND {key} {n:010}{padding}"),
            "hash" if n % 7 == 0 => {
                format!("HSETEX {key} PX {} FIELDS 1 element{n} {n}", 50 + n * 9)
            }
            "hash" => format!("HSET {key} element{n} {padding}"),
            "list" => format!("RPUSH {key} element{n} {padding}"),
            "set" => format!("SADD {key} element{n}"),
            "zset" => format!("ZADD {key} {} element{n}", n / 3 * 3),
            _ => format!("XADD {key} 0-{} element{n} {padding}", n + 1),
        });
    }
    for group in (0..3).filter(|_| family == "stream") {
        migration.run(&format!("XGROUP CREATE {key} group{group} 0"));
        for consumer in 0..16 {
            let reader = format!("GROUP group{group} consumer{consumer}");
            let count = 1 + size / 20 / (group + 1);
            migration.run(&format!(
                "XREADGROUP {reader} COUNT {count} STREAMS {key} >"
            ));
        }
    }
}
