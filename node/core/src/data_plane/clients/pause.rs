//! Client pauses.
//!
//! A pause has several independent causes, and lasts while any of them applies:
//! - `CLIENT PAUSE`;
//! - `CLUSTER FAILOVER`, `FAILOVER` or a shutdown;
//! - a cluster view that may be outdated, because the node has been frozen;
//! - users that may be outdated, because the node has been frozen or cut off;
//! - a new primary that waits for the clients of its predecessor;
//! - flow control, for a replica, a migration or memory;
//! - too much AOF or snapshot data waiting to be written.
//!
//! A postponed command stays in the client's query buffer, and clients resume in arrival order.

use std::collections::VecDeque;

use shoal_slots::{ClusterView, Instant, Role};

use super::outage::Outage;
use super::{Blocked, Clients};
use crate::data_plane::base::{ClientId, Outbox};
use crate::messages::Ticket;

/// The commands that `CLIENT PAUSE` postpones.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) enum PauseKind {
    /// Only commands that write or that may be replicated (`CLIENT PAUSE WRITE`).
    Writes,
    All,
}

/// The reason for which flow control pauses writes.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Slowdown {
    Replica,
    Migration,
    Memory,
}

/// The pause that `INFO clients` reports.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PauseStatus {
    /// The value of `paused_reason`.
    pub(crate) reason: &'static str,
    pub(crate) kind: PauseKind,
    /// The deadline, if the pause has one.
    pub(crate) until: Option<Instant>,
}

/// The active pauses and the clients that they have postponed.
#[derive(Debug, Default)]
pub(crate) struct Pause {
    client: Option<(Instant, PauseKind)>,
    failover: Option<Instant>,
    handover: bool,
    shutdown: bool,
    /// The thaw after which the control plane must send a view before writes resume.
    thaw: Option<Instant>,
    /// The last request to the manager for a check of the shared settings, until its answer.
    settings: Option<Ticket>,
    gathering: bool,
    disk: bool,
    slowdown: Option<Slowdown>,
    /// The client whose write preceded the slowdown. It resumes last, or its pipeline would starve
    /// the other clients.
    last_writer: Option<ClientId>,
    snapshot: bool,
    held: VecDeque<ClientId>,
    pub(crate) outage: Outage,
}

impl Pause {
    /// Applies `CLIENT PAUSE`. As in Redis, an active pause can only become longer or stricter.
    pub(crate) fn by_client(&mut self, until: Instant, kind: PauseKind) {
        self.client = Some(match self.client {
            Some((old_until, old_kind)) => (old_until.max(until), old_kind.max(kind)),
            None => (until, kind),
        });
    }

    /// Applies `CLIENT UNPAUSE`.
    pub(crate) const fn end_by_client(&mut self) {
        self.client = None;
    }

    /// Returns whether `CLIENT PAUSE` is active, which also pauses the stream from the primary.
    pub(crate) const fn for_client(&self) -> bool {
        self.client.is_some()
    }

    /// Pauses writes for a manual failover (`CLUSTER FAILOVER`), at most until `until`.
    pub(crate) const fn by_failover(&mut self, until: Instant) {
        self.failover = Some(until);
    }

    pub(crate) const fn end_by_failover(&mut self) {
        self.failover = None;
    }

    /// Returns whether writes are paused for `CLUSTER FAILOVER` or `FAILOVER`. The replication
    /// offset must then stay fixed, so that a replica can catch up and take over.
    pub(crate) const fn for_failover(&self) -> bool {
        self.failover.is_some() || self.handover
    }

    /// Returns whether this node may be about to hand its role over to a replica.
    pub(crate) const fn for_handover_or_shutdown(&self) -> bool {
        self.for_failover() || self.shutdown
    }

    /// Pauses or resumes writes for the `FAILOVER` command.
    pub(crate) const fn by_handover(&mut self, on: bool) {
        self.handover = on;
    }

    /// Pauses writes for a shutdown.
    pub(crate) const fn by_shutdown(&mut self) {
        self.shutdown = true;
    }

    pub(crate) const fn end_by_shutdown(&mut self) {
        self.shutdown = false;
    }

    /// Pauses writes until the control plane has handled the thaw at `at`.
    pub(crate) const fn by_thaw(&mut self, at: Instant) {
        self.thaw = Some(at);
    }

    pub(crate) fn end_by_thaw(&mut self, handled: Instant) {
        self.thaw.take_if(|at| *at <= handled);
    }

    pub(crate) const fn for_thaw(&self) -> bool {
        self.thaw.is_some()
    }

    /// Pauses all writes, and all commands that depend on the users, until the answer to `check`.
    pub(crate) const fn by_settings(&mut self, check: Ticket) {
        self.settings = Some(check);
    }

    /// Returns whether `check` was the last one, and so has ended the pause.
    pub(crate) fn end_by_settings(&mut self, check: Ticket) -> bool {
        self.settings.take_if(|last| *last == check).is_some()
    }

    pub(crate) const fn for_settings(&self) -> bool {
        self.settings.is_some()
    }

    /// Sets whether writes are paused until the clients of the previous primary have arrived.
    pub(crate) const fn by_gathering(&mut self, on: bool) {
        self.gathering = on;
    }

    pub(crate) const fn for_gathering(&self) -> bool {
        self.gathering
    }

    pub(crate) const fn is_only_for_gathering(&self) -> bool {
        self.gathering && self.slowdown.is_none() && !self.for_other_than_gathering()
    }

    /// Sets whether writes are paused because the disk cannot keep up with the AOF.
    pub(crate) const fn by_disk(&mut self, slow: bool) {
        self.disk = slow;
    }

    pub(crate) const fn set_slowdown(&mut self, slowdown: Option<Slowdown>) {
        self.slowdown = slowdown;
    }

    pub(crate) const fn slowdown(&self) -> Option<Slowdown> {
        self.slowdown
    }

    /// Records that a client's write is about to run.
    pub(crate) const fn note_writer(&mut self, client: ClientId) {
        self.last_writer = Some(client);
    }

    /// Returns whether writes are paused only until something has caught up with them.
    pub(crate) const fn slows_writes(&self) -> bool {
        self.slowdown.is_some() || self.for_full_buffer()
    }

    /// Returns whether a pause is active that Redis has too. A client that closes its connection
    /// during such a pause cancels its postponed commands.
    pub(crate) const fn is_deliberate(&self) -> bool {
        self.for_client() || self.for_handover_or_shutdown()
    }

    pub(crate) const fn for_disk(&self) -> bool {
        self.disk
    }

    pub(crate) const fn for_snapshot(&self) -> bool {
        self.snapshot
    }

    /// Sets whether writes are paused because a running snapshot has too much unwritten data.
    pub(crate) const fn by_snapshot(&mut self, on: bool) {
        self.snapshot = on;
    }

    /// Returns whether writes are paused for memory, or because too much snapshot or AOF data is
    /// waiting to be written. A replica must then also stop applying the stream from its primary.
    pub(crate) const fn for_full_buffer(&self) -> bool {
        self.snapshot || self.disk || matches!(self.slowdown, Some(Slowdown::Memory))
    }

    /// Returns whether any pause is active. Keys do not expire during a pause, so that no deletions
    /// are propagated to replicas.
    pub(crate) const fn is_active(&self) -> bool {
        self.stops_eviction() || self.slowdown.is_some()
    }

    /// Returns whether a pause is active that eviction would not shorten.
    pub(crate) const fn stops_eviction(&self) -> bool {
        self.for_lag() || self.for_other_than_slowdown()
    }

    /// Returns whether writes wait for a lagging replica or migration, and for nothing else.
    pub(crate) const fn is_only_for_lag(&self) -> bool {
        self.for_lag() && !self.for_other_than_slowdown()
    }

    const fn for_lag(&self) -> bool {
        matches!(self.slowdown, Some(Slowdown::Replica | Slowdown::Migration))
    }

    const fn for_other_than_slowdown(&self) -> bool {
        self.gathering || self.for_other_than_gathering()
    }

    const fn for_other_than_gathering(&self) -> bool {
        let waits = self.shutdown || self.snapshot || self.disk;
        let is_outdated = self.for_thaw() || self.for_settings();
        self.client.is_some() || self.for_failover() || is_outdated || waits
    }

    /// Returns the active pause that `INFO` reports. A pause of all commands takes precedence over
    /// a write pause. Among pauses of the same kind, the one that ends last is returned.
    pub(crate) fn status(&self) -> Option<PauseStatus> {
        const FAILOVER: &str = "failover_in_progress";
        let status = |reason, kind, until| PauseStatus {
            reason,
            kind,
            until,
        };
        let client = self
            .client
            .map(|(until, kind)| status("client_pause", kind, Some(until)));
        let failover = self
            .failover
            .map(|until| status(FAILOVER, PauseKind::Writes, Some(until)));
        // `max_by_key` returns the last of equal elements, so later rows take precedence.
        let without_deadline = [
            (self.for_thaw(), "outdated_view"),
            (self.snapshot, "snapshot_buffer"),
            (self.disk, "aof_backlog"),
            (self.slowdown == Some(Slowdown::Replica), "replica_lag"),
            (self.slowdown == Some(Slowdown::Migration), "migration_lag"),
            (self.slowdown == Some(Slowdown::Memory), "memory_pressure"),
            (self.handover || self.gathering, FAILOVER),
            (self.shutdown, "shutdown_in_progress"),
        ]
        .map(|(active, reason)| active.then(|| status(reason, PauseKind::Writes, None)));
        let settings = (self.settings).map(|_| status("outdated_settings", PauseKind::All, None));
        let all = [client, failover, settings]
            .into_iter()
            .chain(without_deadline)
            .flatten();
        all.max_by_key(|it| (it.kind, it.until.is_none(), it.until))
    }

    /// Returns whether an active pause postpones a command. `writes` is `true` for a command that
    /// writes or that may be propagated to replicas.
    pub(crate) fn holds(&self, writes: bool) -> bool {
        match self.client {
            Some((_, PauseKind::All)) => true,
            _ => self.is_active() && writes,
        }
    }

    pub(crate) fn hold(&mut self, client: ClientId) {
        self.held.push_back(client);
    }

    /// Makes postponed `clients` resume before all others, in this order.
    pub(crate) fn hold_first(&mut self, clients: impl Iterator<Item = ClientId>) {
        self.held = clients.chain(self.held.drain(..)).collect();
    }

    /// Removes the expired pauses. Returns `true` if that ended the last active pause.
    pub(crate) fn expire(&mut self, now: Instant) -> bool {
        let before = self.is_active();
        self.client = self.client.filter(|(until, _)| *until > now);
        self.failover = self.failover.filter(|until| *until > now);
        before && !self.is_active()
    }

    /// Unblocks the postponed clients in arrival order. Their commands may be postponed again.
    pub(crate) fn release(&mut self, clients: &mut Clients, outbox: &Outbox) {
        for client in self.held.drain(..) {
            if clients.get(client).and_then(|it| it.blocked) == Some(Blocked::Paused) {
                clients.unblock(client, outbox.now.instant);
            }
        }
        if let Some(client) = self.last_writer.take() {
            clients.resume_last(client);
        }
    }

    /// Ends the write pause of a manual failover once the cluster view shows this node as a
    /// replica. The postponed writes are then redirected to the new primary. Returns whether the
    /// pause ended.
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
    fn second_client_pause_keeps_later_deadline_and_stricter_mode() {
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
    fn manual_failover_write_pause_survives_client_unpause() {
        let mut pause = Pause::default();
        pause.by_client(at(10), PauseKind::All);
        pause.by_failover(at(20));
        pause.end_by_client();
        assert!(pause.holds(true) && !pause.holds(false));
        assert_eq!(pause.deadline(), Some(at(20)));
    }

    #[test]
    fn status_prefers_a_pause_of_all_commands_then_the_pause_that_ends_last() {
        let mut pause = Pause::default();
        let reason = |pause: &Pause| pause.status().map(|status| status.reason);
        assert_eq!(reason(&pause), None);
        pause.by_client(at(10), PauseKind::Writes);
        pause.by_failover(at(20));
        assert_eq!(reason(&pause), Some("failover_in_progress"));
        pause.by_snapshot(true);
        assert_eq!(reason(&pause), Some("snapshot_buffer"));
        pause.by_disk(true);
        assert_eq!(reason(&pause), Some("aof_backlog"));
        pause.set_slowdown(Some(Slowdown::Replica));
        assert_eq!(reason(&pause), Some("replica_lag"));
        pause.by_shutdown();
        assert_eq!(reason(&pause), Some("shutdown_in_progress"));
        pause.by_client(at(1), PauseKind::All);
        assert_eq!(reason(&pause), Some("client_pause"));
    }

    #[test]
    fn write_pause_started_by_the_failover_command_never_times_out() {
        let mut pause = Pause::default();
        pause.by_handover(true);
        assert!(pause.for_failover() && pause.holds(true) && !pause.holds(false));
        assert!(!pause.expire(at(1_000_000)) && pause.deadline().is_none());
        pause.by_handover(false);
        assert!(!pause.is_active());
    }
}
