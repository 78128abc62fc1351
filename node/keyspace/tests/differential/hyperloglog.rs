//! Differential tests of HyperLogLog commands, including the exact stored bytes.

use std::sync::LazyLock;

use rand_core::Rng;
use shoal_testkit::differential::{Family, Redis, pick};

use super::compare::compare;

/// Templates of random commands. Placeholders: `E` element, `H` possibly corrupt HyperLogLog
/// string, `N` single byte.
const TEMPLATES: &[&str] = &[
    "PFADD K E",
    "PFADD K E",
    "PFADD K E E",
    "PFADD K E E E E E E E E E E E E E E E E",
    "PFADD K E E E E E E E E E E E E E E E E E E E E E E E E E E E E E E E E",
    "PFADD K",
    "PFADD K a b c",
    "PFCOUNT K",
    "PFCOUNT K",
    "PFCOUNT K K",
    "PFCOUNT K K K nokey",
    "PFCOUNT nokey",
    "PFMERGE K",
    "PFMERGE K K",
    "PFMERGE K K K",
    "PFMERGE K nokey",
    "PFDEBUG ENCODING K",
    "PFDEBUG DECODE K",
    "PFDEBUG decode K",
    "PFDEBUG TODENSE K",
    "PFDEBUG GETREG K",
    "PFDEBUG x K",
    "PFDEBUG GETREG nokey",
    "GET K",
    "GET K",
    "GET K",
    "STRLEN K",
    "OBJECT ENCODING K",
    "SET K H",
    "SET K H",
    "SET K 12",
    "SET K text",
    "SETRANGE K 4 N",
    "SETRANGE K 15 N",
    "SETRANGE K 5 N",
    "HSET K f v",
    "DEL K",
    "DEL K",
    "DEL K K",
    "COPY K K REPLACE",
];

#[test]
#[ignore = "needs redis-server"]
fn hyperloglog_replies_match_redis() {
    compare(FAMILY);
}

#[test]
#[ignore = "needs redis-server"]
fn hyperloglog_replies_with_low_sparse_limit_match_redis() {
    compare(Family {
        options: &[("hll-sparse-max-bytes", "100")],
        ..FAMILY
    });
}

pub(crate) const FAMILY: Family = Family {
    token: |rng, token| argument(rng, token),
    ..Family::new(TEMPLATES)
};

/// Returns a random argument for a placeholder in the HyperLogLog command templates, or `None` for
/// other tokens.
fn argument<R: Rng>(rng: &mut R, token: &str) -> Option<Vec<u8>> {
    Some(match token {
        "K" => format!("k{}", rng.next_u32() % 5).into(),
        "E" => element(rng),
        "H" => text(rng),
        "N" => vec![rng.next_u32() as u8],
        _ => return None,
    })
}

fn element<R: Rng>(rng: &mut R) -> Vec<u8> {
    match rng.next_u32() % 4 {
        0 => pick(rng, &["", "a", "b", "1234567", "12345678", "123456789"]).into(),
        1 => vec![rng.next_u32() as u8; rng.next_u32() as usize % 40],
        _ => (rng.next_u32() % 5000).to_string().into(),
    }
}

/// The header of a sparse HyperLogLog with a stale cached cardinality.
const HEADER: &[u8] = b"HYLL\x01\0\0\0\0\0\0\0\0\0\0\x80";

/// Whether the Redis server rejects a sparse HyperLogLog whose runs extend past the last register.
/// Versions affected by CVE-2025-32023 accept some of them and write out of bounds.
static REJECTS_EXCESS_RUNS: LazyLock<bool> = LazyLock::new(|| {
    let mut redis = Redis::start(&[]);
    let text = [HEADER, &[0x7f, 0xff, 0x80]].concat();
    redis.call(&[b"SET", b"k", &text]);
    redis.call(&[b"PFMERGE", b"k"]).starts_with(b"-")
});

/// Returns a sparse HyperLogLog that may be incomplete or otherwise corrupt.
fn text<R: Rng>(rng: &mut R) -> Vec<u8> {
    let mut text = HEADER.to_vec();
    let mut left = 16384;
    while left > 0 && !rng.next_u32().is_multiple_of(100) {
        let len = 1 + rng.next_u32() % 64.min(left);
        match rng.next_u32() % 3 {
            0 if len <= 4 => text.push(0x80 | (rng.next_u32() as u8 & 0x7c) | (len - 1) as u8),
            1 => text.push((len - 1) as u8),
            _ => {
                let len = 1 + rng.next_u32() % left;
                text.extend([0x40 | ((len - 1) >> 8) as u8, (len - 1) as u8]);
                left -= len;
                continue;
            }
        }
        left -= len;
    }
    match rng.next_u32() % 10 {
        0 => text.truncate(rng.next_u32() as usize % 40),
        1 if *REJECTS_EXCESS_RUNS => text.push(rng.next_u32() as u8),
        2 => text[4] = 0,
        _ => {}
    }
    // Do not end with the first byte of a two-byte run (Redis' XZERO opcode), because Redis would
    // write past the end of such a value.
    while text.last().is_some_and(|byte| byte >> 6 == 1) {
        text.pop();
    }
    text
}
