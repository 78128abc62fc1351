//! The blacklist of forgotten nodes, which gossip cannot add back until their entries expire.

use alloc::collections::BTreeMap;
use core::time::Duration;

use shoal_slots::{Instant, NodeId};

/// Forgotten node IDs and their expiry times.
#[derive(Clone, Debug, Default)]
pub(crate) struct Blacklist {
    until: BTreeMap<NodeId, Instant>,
}

impl Blacklist {
    /// Blacklists `id` for `ttl`. Never shortens an existing entry.
    pub(crate) fn add(&mut self, id: NodeId, now: Instant, ttl: Duration) {
        let until = self.until.entry(id).or_default();
        *until = (*until).max(now + ttl);
    }

    pub(crate) fn contains(&self, id: &NodeId, now: Instant) -> bool {
        self.until.get(id).is_some_and(|&until| now < until)
    }

    pub(crate) fn remove_expired(&mut self, now: Instant) {
        self.until.retain(|_, until| now < *until);
    }

    pub(crate) fn remove(&mut self, id: &NodeId) {
        self.until.remove(id);
    }

    pub(crate) fn clear(&mut self) {
        self.until.clear();
    }

    /// Returns each ID with its remaining TTL in whole seconds, for FORGOTTEN_NODE extensions.
    pub(crate) fn remaining(&self, now: Instant) -> impl Iterator<Item = (NodeId, u64)> + '_ {
        self.until
            .iter()
            .map(move |(id, until)| (*id, until.since(now).as_secs()))
            .filter(|(_, seconds)| *seconds > 0)
    }
}
