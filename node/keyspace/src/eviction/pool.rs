//! The pool of the best eviction candidates, which is kept between evictions.
//!
//! A few samples approximate LRU poorly. Keeping the best candidates of earlier samples makes the
//! approximation much better. As in Redis, the pool holds 16 keys.

const SIZE: usize = 16;

#[derive(Debug)]
pub(super) struct Candidate {
    /// The highest score is evicted first.
    pub(super) score: u64,
    pub(super) db: usize,
    pub(super) table: usize,
    pub(super) hash: u64,
    pub(super) key: Vec<u8>,
}

/// The best eviction candidates found so far, sorted by ascending score. The last candidate is
/// evicted first.
#[derive(Debug, Default)]
pub(crate) struct Pool {
    candidates: Vec<Candidate>,
}

impl Pool {
    /// Returns `true` if a candidate with this score would enter the pool.
    pub(super) fn wants(&self, score: u64) -> bool {
        self.candidates.len() < SIZE
            || self
                .candidates
                .first()
                .is_some_and(|worst| worst.score < score)
    }

    /// Adds a candidate or updates its score. Drops the worst candidate if the pool is full.
    pub(super) fn add(&mut self, candidate: Candidate) {
        self.candidates.retain(|known| {
            known.hash != candidate.hash || known.db != candidate.db || known.key != candidate.key
        });
        if self.candidates.len() >= SIZE {
            self.candidates.remove(0);
        }
        let at = self
            .candidates
            .partition_point(|known| known.score <= candidate.score);
        self.candidates.insert(at, candidate);
    }

    pub(super) fn take_best(&mut self) -> Option<Candidate> {
        self.candidates.pop()
    }

    /// Removes all eviction candidates. This is needed when the policy or the set of excluded slots
    /// changes, which makes the candidates invalid.
    pub(crate) fn clear(&mut self) {
        self.candidates.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn candidate(n: u64, score: u64) -> Candidate {
        Candidate {
            score,
            db: 0,
            table: 0,
            hash: n,
            key: n.to_le_bytes().to_vec(),
        }
    }

    #[test]
    fn pool_keeps_16_highest_scoring_candidates_in_order() {
        let mut pool = Pool::default();
        for n in 0..100u64 {
            let score = n * 37 % 101;
            if pool.wants(score) {
                pool.add(candidate(n, score));
            }
        }
        let mut expected: Vec<u64> = (0..100).map(|n| n * 37 % 101).collect();
        expected.sort_unstable();
        for _ in 0..SIZE {
            assert_eq!(pool.take_best().map(|best| best.score), expected.pop());
        }
        assert!(pool.take_best().is_none());
    }

    #[test]
    fn adding_key_again_updates_its_score() {
        let mut pool = Pool::default();
        pool.add(candidate(1, 5));
        pool.add(candidate(2, 9));
        pool.add(candidate(1, 20));
        assert_eq!(
            pool.take_best().map(|best| (best.hash, best.score)),
            Some((1, 20))
        );
        assert_eq!(pool.take_best().map(|best| best.hash), Some(2));
        assert!(pool.take_best().is_none());
    }
}
