//! Exchanges DUMP payloads of every type and size with Redis. After RESTORE, both sides must have
//! the same value digests, dataset digest and encodings.

use rand_core::{Rng, SeedableRng};
use rand_pcg::Pcg64Mcg;
use shoal_rdb::{Limits, Value, dump as payload};
use shoal_testkit::differential::{
    COMMANDS, Family, Redis, frame, from_environment, unix_millis, value,
};

use crate::common::files::canonical;
use crate::common::{Node, hex};
use crate::compare::node;

/// Limits list nodes to five elements, so that short lists have several nodes.
pub(crate) const FAMILY: Family = Family {
    options: &[("list-max-listpack-size", "5")],
    ..Family::new(&[])
};

/// Returns commands that create a value of random size. `round` selects the type.
pub(crate) fn commands(rng: &mut Pcg64Mcg, round: usize, key: &str) -> Vec<Vec<Vec<u8>>> {
    let len = [1, 2, 5, 8, 9, 30][rng.next_u32() as usize % 6];
    let texts = |rng: &mut Pcg64Mcg, count: usize| (0..count).map(|_| value(rng)).collect();
    let numbers = |rng: &mut Pcg64Mcg| {
        let width = [1, 12, 24, 40, 62][rng.next_u32() as usize % 5];
        let number = |_| (rng.next_u64() >> (63 - width)).to_string().into_bytes();
        (0..len).map(number).collect::<Vec<_>>()
    };
    if round % 7 == 6 {
        return stream(rng, key, len);
    }
    let (name, arguments): (_, Vec<Vec<u8>>) = match round % 7 {
        0 => ("SET", vec![value(rng).repeat(1 + round % 1000)]),
        1 => ("HSET", texts(rng, 2 * len)),
        2 => ("RPUSH", texts(rng, len)),
        3 => ("SADD", numbers(rng)),
        4 => ("SADD", texts(rng, len)),
        _ => ("ZADD", scored(rng, len)),
    };
    let command = [name.into(), key.into()].into_iter().chain(arguments);
    vec![command.collect()]
}

/// Returns commands that create a stream with deleted entries, groups and pending entries.
fn stream(rng: &mut Pcg64Mcg, key: &str, len: usize) -> Vec<Vec<Vec<u8>>> {
    let mut commands = Vec::new();
    let mut command = |tokens: String| {
        commands.push(
            tokens
                .split(' ')
                .map(|token| token.as_bytes().to_vec())
                .collect(),
        );
    };
    for entry in 0..3 * len {
        let own = [" f v", " f w other 1", " g -77"][rng.next_u32() as usize % 3];
        command(format!(
            "XADD {key} {}-{}{own}",
            100 + entry / 4,
            entry % 4 + 1
        ));
    }
    command(format!("XGROUP CREATE {key} g 0"));
    command(format!("XGROUP CREATE {key} end $ ENTRIESREAD 3"));
    command(format!(
        "XREADGROUP GROUP g alice COUNT {len} STREAMS {key} >"
    ));
    command(format!("XREADGROUP GROUP g bob COUNT 4 STREAMS {key} >"));
    command(format!(
        "XCLAIM {key} g bob 0 100-1 100-3 TIME 17 RETRYCOUNT 9"
    ));
    command(format!("XGROUP CREATECONSUMER {key} end idle"));
    for deleted in 0..rng.next_u32() as usize % (2 * len) {
        command(format!("XDEL {key} {}-2", 100 + deleted));
    }
    command(format!("XTRIM {key} MAXLEN {}", 2 * len));
    commands
}

/// Returns `len` random score and member pairs for ZADD.
fn scored(rng: &mut Pcg64Mcg, len: usize) -> Vec<Vec<u8>> {
    let mut out = Vec::new();
    for _ in 0..len {
        let bits = rng.next_u64();
        let score = match bits % 5 {
            0 => (bits >> 50).to_string(),
            // Stay within a double's precision; beyond it, Redis 7.2 prints meaningless digits.
            1 => format!("-{}", bits >> 12),
            2 => ["inf", "-inf", "0.1", "1e300"][bits as usize / 5 % 4].to_owned(),
            3 => format!("{:e}", bits as f64 / 1e9),
            _ => "7".to_owned(),
        };
        out.extend([score.into_bytes(), value(rng)]);
    }
    out
}

struct Sides {
    redis: Redis,
    node: Node,
}

impl Sides {
    /// Runs a command on both sides, asserts that the replies are equal, and returns the reply.
    fn both(&mut self, args: &[&[u8]]) -> Vec<u8> {
        let want = self.redis.call(args);
        let got = self.node.run(args, unix_millis());
        assert_eq!(
            want.escape_ascii().to_string(),
            got.escape_ascii().to_string(),
            "{args:?}"
        );
        got
    }

    /// Returns the DUMP payloads of Redis and of the keyspace, in that order.
    fn dumps(&mut self, key: &[u8]) -> [Vec<u8>; 2] {
        let dump = [&b"DUMP"[..], key];
        let replies = [self.redis.call(&dump), self.node.run(&dump, unix_millis())];
        replies.map(|reply| frame(&reply).as_bytes().unwrap().to_vec())
    }

    fn check_digest(&mut self, key: &[u8]) {
        let want = self.redis.call(&[b"DEBUG", b"DIGEST-VALUE", key]);
        let got = hex(self.node.keyspace.digest_value(0, key));
        let want = String::from_utf8_lossy(&want).into_owned();
        assert!(want.contains(&got), "{key:?}: {want} and {got}");
    }
}

/// Decodes a payload to a canonical value, independent of encoding and hash table order.
fn value_of(payload: &[u8]) -> Value {
    canonical(payload::read(payload, &Limits::default()).unwrap())
}

#[test]
#[ignore = "needs redis-server"]
fn dump_payloads_round_trip_with_redis() {
    let redis = Redis::start(FAMILY.options);
    let node = node(FAMILY);
    let mut sides = Sides { redis, node };
    // The variable is a number of commands, and each round runs about 30 of them.
    let rounds = from_environment("SHOAL_DIFFERENTIAL").unwrap_or(COMMANDS) / 30;
    let seed = from_environment("SHOAL_SEED").unwrap_or(3);
    let mut rng = Pcg64Mcg::seed_from_u64(seed as u64);
    for round in 0..rounds {
        let (key, copy) = (format!("d{round}"), format!("copy{round}"));
        let (key, copy) = (key.as_bytes(), copy.as_bytes());
        for command in commands(&mut rng, round, str::from_utf8(key).unwrap()) {
            let command: Vec<&[u8]> = command.iter().map(Vec::as_slice).collect();
            sides.both(&command);
        }
        let [want, got] = sides.dumps(key);
        let restore = |payload| [&b"RESTORE"[..], copy, b"0", payload];
        let ok = b"+OK\r\n".to_vec();
        assert_eq!(sides.redis.call(&restore(&got)), ok, "{got:02x?}");
        let restored = sides.node.run(&restore(&want), unix_millis());
        assert_eq!(restored, ok, "{want:02x?}");
        let again = sides.dumps(copy)[1].clone();
        assert_eq!(value_of(&want), value_of(&again));
        for key in [key, copy] {
            sides.check_digest(key);
            sides.both(&[b"OBJECT", b"ENCODING", key]);
        }
        // Shoal's own payload must also round-trip.
        sides.node.run(&[b"DEL", copy], unix_millis());
        sides.node.run(&restore(&got), unix_millis());
        assert_eq!(value_of(&sides.dumps(copy)[1]), value_of(&got));
        sides.both(&[b"COPY", key, b"another", b"REPLACE"]);
        sides.check_digest(b"another");
        if round % 5 == 0 {
            sides.both(&[b"PEXPIREAT", key, b"4102444800000"]);
        }
    }
    let want = sides.redis.call(&[b"DEBUG", b"DIGEST"]);
    let got = format!("+{}\r\n", hex(sides.node.keyspace.digest()));
    assert_eq!(String::from_utf8_lossy(&want), got);
}
