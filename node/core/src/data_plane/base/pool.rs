//! The *pool*: the part of the memory budget that the program, the keys and the replication backlog
//! do not use. Everything else that can grow is a [`Consumer`] of it.
//!
//! A consumer may hold three quarters of what the others leave, so that each always finds some
//! room. One that has none waits, shrinks or refuses. As the last resort, it can
//! [claim](Pool::claim) memory from the keys.

/// A kind of memory that the [`Pool`] accounts for.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Consumer {
    Input,
    Output,
    Proxy,
    Snapshot,
    Replicas,
    Aof,
    Migration,
    Bus,
    Tracking,
    Scripts,
    /// The temporary memory of the running command.
    Command,
}

impl Consumer {
    pub(crate) const ALL: [Self; 11] = [
        Self::Input,
        Self::Output,
        Self::Proxy,
        Self::Snapshot,
        Self::Replicas,
        Self::Aof,
        Self::Migration,
        Self::Bus,
        Self::Tracking,
        Self::Scripts,
        Self::Command,
    ];
}

/// The size of a [`Pool`], in bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Capacity {
    /// The part that remains when the keys have reached the data limit.
    pub(crate) base: u64,
    /// The part of the data limit that the keys do not use.
    pub(crate) unused: u64,
    /// The part of `unused` that relief has taken from the keys.
    pub(crate) relieved: u64,
    /// What eviction could add to `unused`.
    pub(crate) evictable: u64,
    /// The part of `base` and `unused` that fragmentation and other overhead occupy.
    pub(crate) occupied: u64,
    /// The part that the consumers get despite any overhead, if need be at the expense of the keys.
    pub(crate) min: u64,
}

impl Capacity {
    /// Returns what the consumers share, if `unused` bytes of the data limit are unclaimed.
    fn shared(self, unused: u64) -> u64 {
        ((self.base + unused).saturating_sub(self.occupied)).max(self.min)
    }

    /// Returns the part of a consumer's `share` of the pool that overhead leaves. It stays above
    /// [`pool_min`], so that a small node's varying overhead does not move it.
    fn backed(self, share: u64, unused: u64) -> u64 {
        share.min(self.shared(unused).max(pool_min(self.base)))
    }
}

/// A consumer's request to hold more than its share.
#[derive(Clone, Copy, Debug)]
struct Claim {
    consumer: Consumer,
    /// The part of the data limit that is set aside for it.
    from_keys: u64,
    /// The rest, which the consumer's share provides.
    from_pool: u64,
}

/// The memory that each [`Consumer`] holds and may hold, in bytes.
#[derive(Debug, Default)]
pub(crate) struct Pool {
    /// `None` without a budget.
    capacity: Option<Capacity>,
    held: [u64; Consumer::ALL.len()],
    total: u64,
    /// The claims for which the keys must give memory, oldest first.
    claims: Vec<Claim>,
}

impl Pool {
    pub(crate) const fn resize(&mut self, capacity: Option<Capacity>) {
        self.capacity = capacity;
    }

    /// Returns the size of the pool, or `None` without a budget.
    pub(crate) fn capacity(&self) -> Option<u64> {
        let capacity = self.capacity?;
        let granted = self.claimed().min(capacity.unused);
        Some(granted + capacity.shared(capacity.unused - granted))
    }

    /// Returns the bytes that eviction may take from the keys.
    pub(crate) fn evictable(&self) -> u64 {
        self.capacity.map_or(0, |it| it.evictable)
    }

    /// Returns what all consumers hold together.
    pub(crate) const fn total(&self) -> u64 {
        self.total
    }

    pub(crate) const fn held(&self, consumer: Consumer) -> u64 {
        self.held[consumer as usize]
    }

    #[inline]
    pub(crate) const fn set(&mut self, consumer: Consumer, bytes: u64) {
        self.total = self.total - self.held(consumer) + bytes;
        self.held[consumer as usize] = bytes;
    }

    /// Returns what `consumer` may hold now, or `None` without a budget.
    #[inline]
    pub(crate) fn limit(&self, consumer: Consumer) -> Option<u64> {
        self.limit_beside(consumer, self.total - self.held(consumer))
    }

    /// Returns what `consumer` could hold without other consumers and without overhead. No burst
    /// moves this bound, so it suits a step that cannot be undone, such as disconnecting a replica.
    pub(crate) fn ceiling(&self, consumer: Consumer) -> Option<u64> {
        let capacity = self.capacity?;
        let own = self.granted(consumer);
        let unused = (capacity.unused - own).saturating_sub(capacity.relieved);
        Some(own + share(capacity.base + unused, 0))
    }

    /// Returns the part of the ceiling that is really free, for a consumer that may use all of it.
    pub(crate) fn backed_ceiling(&self, consumer: Consumer) -> Option<u64> {
        let (capacity, own) = (self.capacity?, self.granted(consumer));
        Some(own + capacity.backed(self.ceiling(consumer)? - own, capacity.unused - own))
    }

    /// Returns the limit of a consumer that grows on another thread, and reports that later. Until
    /// then, another consumer can take its share of the free bytes, so this one gets only the rest.
    pub(crate) fn unwatched_limit(&self, consumer: Consumer) -> Option<u64> {
        let own = self.held(consumer).max(self.granted(consumer));
        let others = self.total - self.held(consumer);
        let free = self.capacity()?.saturating_sub(own + others);
        Some(self.limit(consumer)?.min(own + free - share(free, 0)))
    }

    /// Returns the ceiling on a full node, or zero without a budget.
    pub(crate) fn ceiling_when_full(&self) -> u64 {
        self.capacity.map_or(0, |it| share(it.base, 0))
    }

    /// Returns the part of the data limit that the keys do not use.
    pub(crate) fn unused(&self) -> u64 {
        self.capacity.map_or(0, |it| it.unused)
    }

    /// Returns the bytes by which commands may grow the dataset: the unused part of the data limit
    /// that no other consumer has claimed, and a consumer's share of a full node's pool.
    pub(crate) fn data_room(&self) -> u64 {
        let claimed = self.claimed() - self.claimed_by(Consumer::Command);
        self.capacity.map_or(0, |capacity| {
            capacity.unused.saturating_sub(claimed) + share(capacity.shared(0), 0)
        })
    }

    /// Returns the part of a consumer's ceiling that its claim has got from the keys.
    pub(crate) fn granted(&self, consumer: Consumer) -> u64 {
        let unused = self.capacity.map_or(0, |it| it.unused);
        unused.min(self.claimed_by(consumer))
    }

    fn claimed_by(&self, consumer: Consumer) -> u64 {
        let claim = self.claims.iter().find(|claim| claim.consumer == consumer);
        claim.map_or(0, |claim| claim.from_keys)
    }

    #[inline]
    fn limit_beside(&self, consumer: Consumer, mut others: u64) -> Option<u64> {
        let capacity = self.capacity?;
        let (mut unused, mut own) = (capacity.unused, 0);
        for claim in &self.claims {
            let granted = unused.min(claim.from_keys);
            unused -= granted;
            match claim.consumer == consumer {
                true => own = granted,
                false => others = others.saturating_sub(granted.min(self.held(claim.consumer))),
            }
        }
        Some(own + share(capacity.shared(unused), others))
    }

    /// Returns what a consumer may hold if it cannot give it back: the part of a full node's pool
    /// that any one other consumer leaves.
    pub(crate) fn lasting_limit(&self) -> Option<u64> {
        self.capacity.map(|it| it.base - share(it.base, 0))
    }

    /// Returns the bytes by which `consumer` may grow.
    #[inline]
    pub(crate) fn room(&self, consumer: Consumer) -> u64 {
        let held = self.held(consumer);
        (self.limit(consumer)).map_or(u64::MAX, |limit| limit.saturating_sub(held))
    }

    /// Returns the bytes that `consumer` should give back.
    #[inline]
    pub(crate) fn excess(&self, consumer: Consumer) -> u64 {
        let held = self.held(consumer);
        (self.limit(consumer)).map_or(0, |limit| held.saturating_sub(limit))
    }

    /// Asks the keys for room, so that `consumer` can hold `bytes` in all. Returns `false`, and
    /// changes nothing, if they cannot give that much.
    ///
    /// The next budget check starts the eviction, and [`Self::limit`] rises as it proceeds. No other
    /// consumer gets that room. The claim lasts until the next one, so claim zero to end it.
    pub(crate) fn claim(&mut self, consumer: Consumer, bytes: u64) -> bool {
        let Some(from_keys) = self.needed_from_keys(consumer, bytes) else {
            return false;
        };
        let claim = Claim {
            consumer,
            from_keys,
            from_pool: bytes - from_keys,
        };
        match self.claims.iter_mut().find(|old| old.consumer == consumer) {
            Some(old) => *old = claim,
            None if from_keys > 0 => self.claims.push(claim),
            None => {}
        }
        self.claims.retain(|claim| claim.from_keys > 0);
        true
    }

    /// Claims `bytes` only if they exceed [`Self::backed_ceiling`]. Returns the most that the
    /// consumer should ask for, which leaves half of the evictable keys for other claims.
    pub(crate) fn raise_ceiling(&mut self, consumer: Consumer, bytes: u64) -> Option<u64> {
        let (capacity, ceiling) = (self.capacity?, self.backed_ceiling(consumer)?);
        let without_claim = match self.claimed_by(consumer) > 0 {
            true => capacity.backed(share(capacity.base, 0), 0),
            false => ceiling,
        };
        self.claim(consumer, if bytes > without_claim { bytes } else { 0 });
        Some(ceiling + capacity.evictable / 2)
    }

    /// Returns what the keys must give for a claim, or `None` if they cannot.
    fn needed_from_keys(&self, consumer: Consumer, bytes: u64) -> Option<u64> {
        let Some(capacity) = self.capacity else {
            return Some(0);
        };
        let mut others = self.total - self.held(consumer);
        let mut available = capacity.unused + capacity.evictable;
        for claim in self
            .claims
            .iter()
            .filter(|claim| claim.consumer != consumer)
        {
            others -= self.held(claim.consumer).min(claim.from_keys);
            available = available.saturating_sub(claim.from_keys);
        }
        Some(bytes.saturating_sub(share(capacity.shared(0), others))).filter(|it| *it <= available)
    }

    /// Returns the room that claims have got, and do not use yet.
    pub(crate) fn earmarked(&self) -> u64 {
        let mut unused = self.capacity.map_or(0, |it| it.unused);
        let parts = self.claims.iter().map(|claim| {
            let granted = unused.min(claim.from_keys);
            unused -= granted;
            (granted + claim.from_pool).saturating_sub(self.held(claim.consumer))
        });
        parts.sum()
    }

    /// Returns the part of the data limit that claims take from the keys.
    pub(crate) fn claimed(&self) -> u64 {
        self.claims.iter().map(|claim| claim.from_keys).sum()
    }
}

/// Returns the part of a full node's pool of `base` bytes that overhead does not take.
pub(crate) const fn pool_min(base: u64) -> u64 {
    base / 9 * 4
}

/// Returns the part of `capacity` that a consumer may hold beside `others`.
pub(crate) const fn share(capacity: u64, others: u64) -> u64 {
    capacity.saturating_sub(others) / 4 * 3
}
