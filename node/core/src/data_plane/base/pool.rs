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
    /// 4/9 of `base`, so that a small node's varying overhead does not move it.
    fn backed(self, share: u64, unused: u64) -> u64 {
        share.min(self.shared(unused).max(self.base / 9 * 4))
    }
}

/// The memory that each [`Consumer`] holds and may hold, in bytes.
#[derive(Debug, Default)]
pub(crate) struct Pool {
    /// `None` without a budget.
    capacity: Option<Capacity>,
    held: [u64; Consumer::ALL.len()],
    total: u64,
    /// The parts of the data limit that are set aside for claims, oldest first.
    loans: Vec<(Consumer, u64)>,
    /// The part of each consumer's claim that needs no loan.
    unborrowed: [u64; Consumer::ALL.len()],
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
        let others = (self.loans.iter()).filter(|(consumer, _)| *consumer != Consumer::Command);
        let claimed = others.map(|(_, loan)| loan).sum();
        self.capacity.map_or(0, |capacity| {
            capacity.unused.saturating_sub(claimed) + share(capacity.shared(0), 0)
        })
    }

    /// Returns the part of a consumer's ceiling that its claim has got from the keys.
    pub(crate) fn granted(&self, consumer: Consumer) -> u64 {
        let unused = self.capacity.map_or(0, |it| it.unused);
        let loan = self.loans.iter().find(|(it, _)| *it == consumer);
        loan.map_or(0, |(_, loan)| unused.min(*loan))
    }

    #[inline]
    fn limit_beside(&self, consumer: Consumer, mut others: u64) -> Option<u64> {
        let capacity = self.capacity?;
        let (mut unused, mut own) = (capacity.unused, 0);
        for (borrower, loan) in &self.loans {
            let granted = unused.min(*loan);
            unused -= granted;
            match *borrower == consumer {
                true => own = granted,
                false => others = others.saturating_sub(granted.min(self.held(*borrower))),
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
        let Some(loan) = self.loan_for(consumer, bytes) else {
            return false;
        };
        self.unborrowed[consumer as usize] = bytes - loan;
        match self.loans.iter_mut().find(|(it, _)| *it == consumer) {
            Some((_, earlier)) => *earlier = loan,
            None if loan > 0 => self.loans.push((consumer, loan)),
            None => {}
        }
        self.loans.retain(|(_, loan)| *loan > 0);
        true
    }

    /// Claims `bytes` only if they exceed [`Self::backed_ceiling`]. Returns the most that the
    /// consumer should ask for, which leaves half of the evictable keys for other claims.
    pub(crate) fn raise_ceiling(&mut self, consumer: Consumer, bytes: u64) -> Option<u64> {
        let (capacity, ceiling) = (self.capacity?, self.backed_ceiling(consumer)?);
        let without_claim = match self.loans.iter().any(|(it, _)| *it == consumer) {
            true => capacity.backed(share(capacity.base, 0), 0),
            false => ceiling,
        };
        self.claim(consumer, if bytes > without_claim { bytes } else { 0 });
        Some(ceiling + capacity.evictable / 2)
    }

    /// Returns what the keys must give for a claim, or `None` if they cannot.
    fn loan_for(&self, consumer: Consumer, bytes: u64) -> Option<u64> {
        let Some(capacity) = self.capacity else {
            return Some(0);
        };
        let mut others = self.total - self.held(consumer);
        let mut available = capacity.unused + capacity.evictable;
        for (borrower, loan) in self.loans.iter().filter(|(it, _)| *it != consumer) {
            others -= self.held(*borrower).min(*loan);
            available = available.saturating_sub(*loan);
        }
        Some(bytes.saturating_sub(share(capacity.shared(0), others))).filter(|it| *it <= available)
    }

    /// Returns the room that claims have got, and do not use yet.
    pub(crate) fn earmarked(&self) -> u64 {
        let mut unused = self.capacity.map_or(0, |it| it.unused);
        let parts = self.loans.iter().map(|(borrower, loan)| {
            let granted = unused.min(*loan);
            unused -= granted;
            (granted + self.unborrowed[*borrower as usize]).saturating_sub(self.held(*borrower))
        });
        parts.sum()
    }

    /// Returns the part of the data limit that claims take from the keys.
    pub(crate) fn claimed(&self) -> u64 {
        self.loans.iter().map(|(_, loan)| loan).sum()
    }
}

/// Returns the part of `capacity` that a consumer may hold beside `others`.
pub(crate) const fn share(capacity: u64, others: u64) -> u64 {
    capacity.saturating_sub(others) / 4 * 3
}
