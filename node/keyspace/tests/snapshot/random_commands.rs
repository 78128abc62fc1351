//! A generator of random commands, mostly writes, from all command families.

use rand_core::Rng;
use rand_pcg::Pcg64Mcg;

/// Templates of random commands. Placeholders: `K` key, `F` one of a few fields, `N` small number,
/// `V` value of varying length, `L` many values, `T` TTL of up to 1000 milliseconds.
const COMMANDS: &[&str] = &[
    "SET K V",
    "SET K V PX T",
    "SET K N KEEPTTL",
    "MSET K V K N",
    "APPEND K V",
    "INCRBY K N",
    "INCRBYFLOAT K 0.5",
    "SETRANGE K N V",
    "SETBIT K N 1",
    "BITFIELD K INCRBY u8 N 3",
    "BITOP OR K K K",
    "GETSET K V",
    "GETDEL K",
    "GETEX K PX T",
    "PFADD K F N",
    "PFMERGE K K",
    "HSET K F V",
    "HSET K L",
    "HINCRBY K F N",
    "HDEL K F F F",
    "RPUSH K L",
    "LPUSH K V",
    "LPOP K N",
    "RPOP K",
    "LSET K 0 V",
    "LREM K 0 F",
    "LTRIM K 1 N",
    "LINSERT K BEFORE F V",
    "LMOVE K K LEFT RIGHT",
    "SADD K N N",
    "SADD K L",
    "SREM K N F",
    "SPOP K",
    "SMOVE K K N",
    "SUNIONSTORE K K K",
    "SDIFFSTORE K K K",
    "ZADD K N F N V",
    "ZADD K N F N N",
    "ZINCRBY K N F",
    "ZREM K F F",
    "ZPOPMIN K",
    "ZREMRANGEBYRANK K 0 N",
    "ZUNIONSTORE K 2 K K",
    "ZRANGESTORE K K 0 N",
    "GEOADD K 13.4 52.5 F",
    "XADD K * F V",
    "XADD K MAXLEN N * F N",
    "XADD K IDMP F N * F V",
    "XCFGSET K IDMP-MAXSIZE N",
    "XNACK K g FAIL IDS 1 9999999999999-2 FORCE",
    "XTRIM K MAXLEN N",
    "XGROUP CREATE K g 0 MKSTREAM",
    "XREADGROUP GROUP g F COUNT N STREAMS K >",
    "XAUTOCLAIM K g F 0 0 COUNT N",
    "XGROUP DELCONSUMER K g F",
    "XGROUP DESTROY K g",
    "XSETID K 9999999999999-1",
    "SORT K ALPHA STORE K",
    "EXPIRE K N",
    "PEXPIRE K T",
    "PERSIST K",
    "RENAME K K",
    "RENAMENX K K",
    "COPY K K REPLACE",
    "COPY K K DB 1 REPLACE",
    "MOVE K 2",
    "DEL K",
    "UNLINK K K",
    "GET K",
    "TYPE K",
    "TOUCH K",
];

pub(crate) fn command(rng: &mut Pcg64Mcg) -> String {
    let pattern = COMMANDS[rng.next_u32() as usize % COMMANDS.len()];
    let tokens: Vec<_> = pattern
        .split(' ')
        .map(|token| fill_in(token, rng))
        .collect();
    tokens.join(" ")
}

fn fill_in(token: &str, rng: &mut Pcg64Mcg) -> String {
    let mut below = |n: u32| rng.next_u32() % n;
    match token {
        "K" => format!("{{tag{}}}key{}", below(3), below(12)),
        "F" => format!("field{}", below(20)),
        "N" => below(50).to_string(),
        "T" => (1 + below(1000)).to_string(),
        "V" => match below(20) {
            0 => "long".repeat(700),
            1..3 => "middle".repeat(60),
            _ => format!("value{}", below(1000)),
        },
        "L" => {
            let count = [2, 4, 20, 300][below(4) as usize];
            let values: Vec<_> = (0..count).map(|n| format!("e{}", n * below(5))).collect();
            values.join(" ")
        }
        token => token.to_owned(),
    }
}
