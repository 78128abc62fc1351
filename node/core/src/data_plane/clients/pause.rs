//! Holding commands back: `CLIENT PAUSE`, the pauses of a manual failover and of `FAILOVER`, that before the end, and
//! those for a disk which takes the append-only log more slowly than it grows, for a replica that can hardly keep up,
//! and for a snapshot with too large a backlog.
//!
//! They are independent, and what either holds is held. A command that is held was parsed but not
//! executed: its bytes stay in the session's pending input, and the session waits here in the order in
//! which it came.

use std::collections::VecDeque;

use shoal_slots::{ClusterView, Instant, Role};

use super::blocked::Blocked;
use crate::data_plane::{ClientId, Clients, Outbox};

/// Which commands `CLIENT PAUSE` holds back.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) enum PauseKind {
    /// Those that write or may replicate.
    Writes,
    /// All.
    All,
}

/// The pauses and who waits.
#[derive(Debug, Default)]
pub(crate) struct Pause {
    client: Option<(Instant, PauseKind)>,
    failover: Option<Instant>,
    handover: bool,
    shutdown: bool,
    disk: bool,
    replicas: bool,
    snapshot: bool,
    held: VecDeque<ClientId>,
}

impl Pause {
    /// `CLIENT PAUSE`. A running pause is only ever made longer and wider, as with the reference servers.
    pub(crate) fn by_client(&mut self, until: Instant, kind: PauseKind) {
        self.client = Some(match self.client {
            Some((old_until, old_kind)) => (old_until.max(until), old_kind.max(kind)),
            None => (until, kind),
        });
    }

    /// `CLIENT UNPAUSE`.
    pub(crate) const fn end_by_client(&mut self) {
        self.client = None;
    }

    /// Whether clients asked for it: then the stream of a primary waits, too.
    pub(crate) const fn for_client(&self) -> bool {
        self.client.is_some()
    }

    /// A manual failover began.
    pub(crate) const fn by_failover(&mut self, until: Instant) {
        self.failover = Some(until);
    }

    /// It ended.
    pub(crate) const fn end_by_failover(&mut self) {
        self.failover = None;
    }

    /// Whether the end of the stream has to stand still, because a replica takes our role over there.
    pub(crate) const fn for_failover(&self) -> bool {
        self.failover.is_some() || self.handover
    }

    /// `FAILOVER` began, or ended.
    pub(crate) const fn by_handover(&mut self, on: bool) {
        self.handover = on;
    }

    /// The process is about to end.
    pub(crate) const fn by_shutdown(&mut self) {
        self.shutdown = true;
    }

    /// It is not.
    pub(crate) const fn end_by_shutdown(&mut self) {
        self.shutdown = false;
    }

    /// The disk is too slow for the log, or not any more.
    pub(crate) const fn by_disk(&mut self, slow: bool) {
        self.disk = slow;
    }

    /// A replica can hardly keep up, or can again.
    pub(crate) const fn by_replicas(&mut self, slow: bool) {
        self.replicas = slow;
    }

    pub(crate) const fn for_replicas(&self) -> bool {
        self.replicas
    }

    /// Starts or ends the pause for the backlog of a snapshot.
    pub(crate) const fn by_snapshot(&mut self, on: bool) {
        self.snapshot = on;
    }

    /// Returns whether a buffer is full, so that the primary's stream must wait like a client.
    pub(crate) const fn for_full_buffer(&self) -> bool {
        self.snapshot || self.disk
    }

    /// Whether anything is held back: keys do not expire meanwhile, so that the stream stands still.
    pub(crate) const fn is_active(&self) -> bool {
        let waits = self.shutdown || self.replicas || self.for_full_buffer();
        self.client.is_some() || self.for_failover() || waits
    }

    /// Whether a command is to be held back; `writes` = it writes, or may replicate.
    pub(crate) fn holds(&self, writes: bool) -> bool {
        match self.client {
            Some((_, PauseKind::All)) => true,
            _ => self.is_active() && writes,
        }
    }

    pub(crate) fn hold(&mut self, client: ClientId) {
        self.held.push_back(client);
    }

    /// Drops pauses whose time is over. True if one was.
    pub(crate) fn expire(&mut self, now: Instant) -> bool {
        let before = self.is_active();
        self.client = self.client.filter(|(until, _)| *until > now);
        self.failover = self.failover.filter(|until| *until > now);
        before && !self.is_active()
    }

    /// Unblocks the held clients in their order. Their commands may be held again.
    pub(crate) fn release(&mut self, clients: &mut Clients, outbox: &Outbox) {
        for client in self.held.drain(..) {
            if clients.get(client).and_then(|it| it.blocked) == Some(Blocked::Paused) {
                clients.unblock(client, outbox.now.instant);
            }
        }
    }

    /// Ends the pause of a manual failover on a replica, once the view shows its new role too, so
    /// that held writes are redirected. Returns whether the pause ended.
    pub(crate) fn end_if_demoted(&mut self, view: &ClusterView) -> bool {
        let ends = view.my_role() == Role::Replica && self.for_failover();
        if ends {
            self.end_by_failover();
        }
        ends
    }

    pub(crate) fn deadline(&self) -> Option<Instant> {
        let client = self.client.map(|(until, _)| until);
        [client, self.failover].into_iter().flatten().min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn at(second: u64) -> Instant {
        Instant::from_micros(second * 1_000_000)
    }

    #[test]
    fn a_pause_is_only_widened() {
        let mut pause = Pause::default();
        pause.by_client(at(10), PauseKind::Writes);
        assert!(pause.holds(true) && !pause.holds(false));
        pause.by_client(at(5), PauseKind::All);
        assert!(pause.holds(false));
        assert!(!pause.expire(at(9)));
        assert!(pause.expire(at(10)));
        assert!(!pause.holds(true));
    }

    #[test]
    fn a_failover_pause_survives_unpause() {
        let mut pause = Pause::default();
        pause.by_client(at(10), PauseKind::All);
        pause.by_failover(at(20));
        pause.end_by_client();
        assert!(pause.holds(true) && !pause.holds(false));
        assert_eq!(pause.deadline(), Some(at(20)));
    }

    #[test]
    fn a_handover_pauses_without_a_deadline() {
        let mut pause = Pause::default();
        pause.by_handover(true);
        assert!(pause.for_failover() && pause.holds(true) && !pause.holds(false));
        assert!(!pause.expire(at(1_000_000)) && pause.deadline().is_none());
        pause.by_handover(false);
        assert!(!pause.is_active());
    }
}
