//! Fuzzes the comparison of a shard's copies, while replicas come and go and answer late.
//!
//! Copies count as equal only if they are, and a copy is blamed only if a majority of all copies has
//! other data. Any bytes, taken as a range, must leave the keyspace's digest well defined.
#![no_main]

#[path = "../shared/draw.rs"]
mod draw;

use core::time::Duration;

use draw::Draw;
use libfuzzer_sys::fuzz_target;
use shoal_keyspace::Store;
use shoal_replication::{
    Comparison, ComparisonAnswer, ComparisonContext, ComparisonStep, RangeDigest, ReplicaKey,
    WantedRange,
};
use shoal_slots::{Instant, UnixMillis};

const RANGES: usize = 3;

/// The digest of each range.
type Copy = [u64; RANGES];

struct Replica {
    copy: Copy,
    /// The current connection, if there is one.
    key: Option<ReplicaKey>,
    answer: Option<ComparisonAnswer>,
}

fn draw_copy(draw: &mut Draw) -> Copy {
    [(); RANGES].map(|()| {
        if draw.one_in(6) {
            1 + draw.below(2) as u64
        } else {
            0
        }
    })
}

fn check_votes(draw: &mut Draw) {
    let own = draw_copy(draw);
    let count = 1 + draw.below(4);
    let mut replicas = draw.list(count, |draw| Replica {
        copy: draw_copy(draw),
        key: None,
        answer: None,
    });
    let (mut comparison, mut now, mut range) = (Comparison::default(), Instant::ORIGIN, 0);
    for connection in 0..300 {
        now += Duration::from_millis(draw.pick(&[0, 100, 1000]));
        let replica = &mut replicas[draw.below(count)];
        if replica.key.is_none() || draw.one_in(30) {
            (replica.key, replica.answer) = (draw.maybe(|_| ReplicaKey(connection)), None);
        } else if let Some((key, answer)) = replica.key.zip(replica.answer) {
            comparison.handle_answer(key, answer);
        }
        if draw.one_in(50) {
            comparison.request();
        }
        let keys = Vec::from_iter(replicas.iter().filter_map(|replica| replica.key));
        let context = ComparisonContext::new(&keys, count + 1, Some(Duration::from_secs(1)));
        let step = comparison.advance(now, context, |wanted| {
            range = match wanted {
                WantedRange::First => 0,
                WantedRange::Next => range + 1,
                WantedRange::Same => range,
            };
            RangeDigest::new(own[range], range == RANGES - 1)
        });
        let copy_of = |key: &ReplicaKey| {
            let replica = replicas.iter().find(|replica| replica.key == Some(*key));
            replica.expect("the replica is connected").copy
        };
        let is_majority = |digest: u64| {
            let copies = replicas.iter().map(|replica| replica.copy).chain([own]);
            2 * copies.filter(|copy| copy[range] == digest).count() > count + 1
        };
        match step {
            Some(ComparisonStep::Check(id)) => {
                for replica in replicas.iter_mut().filter(|replica| replica.key.is_some()) {
                    replica.answer = Some(ComparisonAnswer::new(id, Some(replica.copy[range])));
                }
            }
            Some(ComparisonStep::Equal(equal)) => {
                assert!(equal.len() == keys.len() && equal.iter().all(|key| copy_of(key) == own));
            }
            Some(ComparisonStep::ReplicasDiffer(blamed)) => {
                assert!(is_majority(own[range]));
                assert!(blamed.iter().all(|key| copy_of(key)[range] != own[range]));
            }
            Some(ComparisonStep::PrimaryDiffers(majority)) => {
                assert!(!is_majority(own[range]));
                assert!(majority.iter().all(|key| is_majority(copy_of(key)[range])));
            }
            Some(_) => assert!(keys.iter().any(|key| copy_of(key)[range] != own[range])),
            None => {}
        }
    }
}

fn digest_of(range: &[u8], seed: u64) -> Option<u64> {
    let mut store = Store::new(seed);
    for line in [
        "SET s text",
        "RPUSH l a b",
        "SADD e a b",
        "HSET h a b",
        "ZADD z 1 a 2 b",
        "XADD x 1-1 a b",
        "XGROUP CREATE x g 0",
        "XREADGROUP GROUP g c STREAMS x >",
        "PFADD p a",
    ] {
        let words = Vec::from_iter(line.split(' '));
        store
            .call(UnixMillis(0), &words)
            .expect("the command is valid");
    }
    store.keyspace().digest_range(range)
}

fuzz_target!(|data: &[u8]| {
    check_votes(&mut Draw::guided(data));
    assert_eq!(digest_of(data, 1), digest_of(data, 2));
});
