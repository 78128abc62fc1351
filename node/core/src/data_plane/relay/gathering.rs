//! A new host's wait for the clients that its predecessor has handed over.
//!
//! No client's command runs meanwhile. Otherwise a subscriber that has yet to arrive would miss a
//! message, and a blocked client would lose its place in the queue.

use std::collections::BTreeSet;

use shoal_slots::{Instant, NodeId};

use crate::data_plane::base::ClientId;

/// The last handover that this node has heard of, and the progress of the wait.
#[derive(Debug, Default)]
pub(crate) struct Gathering {
    /// The entries that hold the clients of the last handover, and its time.
    handover: Option<(Vec<NodeId>, Instant)>,
    /// Set while this node waits.
    deadline: Option<Instant>,
    /// The entries that have attached their clients.
    arrived: BTreeSet<NodeId>,
    /// The arrived clients that were blocked, with their ranks at the previous host.
    pub(crate) blocked: Vec<(u64, ClientId)>,
    /// The arrived clients whose caches have yet to be invalidated.
    pub(crate) trackers: Vec<ClientId>,
    /// The deadline of a manual failover that waits for the end of the gathering. The next host could
    /// not tell that the clients that have yet to arrive have missed nothing.
    pub(crate) deferred_failover: Option<Instant>,
}

impl Gathering {
    pub(crate) fn note_handover(&mut self, entries: Vec<NodeId>, now: Instant) {
        self.handover = Some((entries, now));
    }

    /// Forgets the last handover, whose clients have gone to another host.
    pub(crate) fn forget_handover(&mut self) {
        self.handover = None;
    }

    pub(crate) fn last_handover(&self) -> Option<Instant> {
        self.handover.as_ref().map(|(_, at)| *at)
    }

    pub(crate) fn begin(&mut self, deadline: Instant) {
        self.deadline = Some(deadline);
        self.arrived.clear();
    }

    pub(crate) const fn is_active(&self) -> bool {
        self.deadline.is_some()
    }

    pub(crate) fn note_arrival(&mut self, entry: NodeId) {
        self.arrived.extend(self.is_active().then_some(entry));
    }

    /// Returns whether all entries of the handover have arrived. `me` needs no link.
    pub(crate) fn is_complete(&self, me: NodeId) -> bool {
        let has_arrived = |entry: &NodeId| *entry == me || self.arrived.contains(entry);
        (self.handover.as_ref()).is_some_and(|(entries, _)| entries.iter().all(has_arrived))
    }

    pub(crate) fn is_overdue(&self, now: Instant) -> bool {
        self.deadline.is_some_and(|deadline| deadline <= now)
    }

    pub(crate) fn end(&mut self) {
        (self.deadline, self.handover) = (None, None);
    }
}
