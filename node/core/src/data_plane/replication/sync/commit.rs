//! The work of synchronous replication at the end of each call into the data plane.

use shoal_keyspace::Keyspace;
use shoal_replication::{Primary, SyncSet};
use shoal_slots::{Instant, ReplOffset};

use super::SyncReplication;
use super::lease::append_release;
use super::role::SyncRole;
use super::uncommitted::UncommittedWrites;
use crate::data_plane::base::{Outbox, Settings};
use crate::data_plane::clients::pause::Pause;
use crate::data_plane::clients::{Clients, key_of};
use crate::data_plane::persistence::Persistence;
use crate::data_plane::replication::primary_link::PrimaryLink;
use crate::data_plane::replication::stream::Stream;
use crate::messages::ToControl;

/// An offset that is never committed.
const NEVER: ReplOffset = ReplOffset(u64::MAX);
/// The time that a resigned primary leaves for an election, in units of `sync-replica-timeout`.
const ELECTION_TIMEOUTS: u32 = 3;

/// The state that commits depend on, and the output that waits for them.
pub(crate) struct Committer<'a> {
    pub(crate) primary: &'a mut Primary,
    pub(crate) upstream: &'a mut Option<Box<PrimaryLink>>,
    pub(crate) stream: &'a mut Stream,
    pub(crate) persistence: &'a mut Persistence,
    pub(crate) clients: &'a mut Clients,
    pub(crate) outbox: &'a mut Outbox,
    pub(crate) keyspace: &'a Keyspace,
    pub(crate) pause: &'a Pause,
    pub(crate) settings: &'a Settings,
}

impl Committer<'_> {
    /// Advances the protocol and the reply barrier. Returns whether the commit offset has changed.
    pub(crate) fn advance(&mut self, sync: &mut SyncReplication) -> bool {
        let before = sync.node.set().map(|set| set.committed());
        match sync.role {
            SyncRole::Leader(..) => self.advance_leader(sync),
            SyncRole::Replica => self.advance_replica(sync),
            SyncRole::Undecided | SyncRole::Inactive => {
                sync.file.advance(
                    &sync.node,
                    &mut self.persistence.aof,
                    self.primary.offset(),
                    self.outbox,
                );
                self.advance_output(sync, NEVER, ReplOffset(0));
            }
        }
        let aof = &mut self.persistence.aof;
        aof.set_waiting_clients(self.clients.held_clients());
        if self.settings.maxmemory > 0 {
            self.clients.measure_delayed_output();
        }
        sync.review_busy_members(self.outbox);
        self.report_sync(sync);
        let limit = sync.consumer_limit(self.upstream.as_ref().map(|upstream| &upstream.link));
        if self.primary.set_consumer_limit(limit) {
            self.stream.note_growth();
        }
        before != sync.node.set().map(|set| set.committed())
    }

    fn advance_leader(&mut self, sync: &mut SyncReplication) {
        let (now, start) = (self.outbox.now.instant, self.primary.offset());
        let is_serving = sync.is_leading();
        let required = if is_serving { start.advance(1) } else { NEVER };
        let progress = self.persistence.progress();
        let offset = self.awaited_offset(sync, required);
        let has_output = self.clients.mark_output(progress, offset, self.outbox);
        let has_publishes = offset.is_some_and(|offset| sync.publishes.mark(offset));
        if sync.node.shard().read_lease.is_zero() {
            sync.uncommitted = None;
        } else {
            let new = || UncommittedWrites::new(self.keyspace.key_hashing());
            let writes = sync.uncommitted.get_or_insert_with(new);
            if !self.stream.has_buffered_writes() {
                writes.assign(start);
            }
        }
        let Some(set) = sync.node.set_mut() else {
            return;
        };
        // The cron tick bounds the time between two calls, unless this node itself has stalled.
        if let Some(last) = sync.last_advance.replace(now)
            && let due = last + self.settings.cron_period
            && due < now
        {
            set.excuse(due..now);
            for link in sync.links.iter_mut().filter(|it| due < it.advancing_until) {
                link.advancing_until += now.since(due);
            }
        }
        if has_output || has_publishes {
            let barrier = set.barrier(start);
            debug_assert!(!is_serving || barrier == required);
        }
        sync.links.retain_mut(|link| {
            let Some(replica) = self.primary.replica(key_of(link.client)) else {
                set.disconnect(now, &link.identity);
                return false;
            };
            if link.is_known && link.acked != replica.acked {
                // The first offset on a connection may be an old one.
                if ReplOffset(0) < link.acked && link.acked < replica.acked {
                    link.advancing_until = now + sync.timeout;
                }
                link.acked = replica.acked;
                set.acknowledge(now, &link.identity, replica.acked, start);
            }
            true
        });
        self.append_marker(set);
        let end = self.primary.offset();
        let stored = sync
            .file
            .advance(&sync.node, &mut self.persistence.aof, end, self.outbox);
        let Some(set) = sync.node.set_mut() else {
            return;
        };
        set.advance(now, end, stored.unwrap_or(end), sync.timeout);
        let committed = set.committed();
        // Commits do not wait for the disk under every configuration, nor did they under earlier ones.
        sync.has_durable_lease = stored >= Some(committed) && set.has_lease(sync.latest);
        self.clients
            .release_output(progress, committed, self.outbox);
        sync.publishes.release(committed, self.outbox);
    }

    /// Appends a marker if a barrier, an announcement or the read lease needs one.
    fn append_marker(&mut self, set: &mut SyncSet) {
        let (now, start) = (self.outbox.now, self.primary.offset());
        let is_due = |at: Option<Instant>| at.is_some_and(|at| at <= now.instant);
        // A marker after the final snapshot of a shutdown would put the replicas ahead of the file.
        let is_leaving = self.pause.for_handover_or_shutdown();
        let is_needed = set.needs_marker(start)
            || (!is_leaving && is_due(set.announce_at()))
            || (!self.pause.is_active() && is_due(set.renew_lease_at()));
        if !is_needed {
            return;
        }
        // An ordinary marker would make the successor wait for a new lease.
        if is_leaving && append_release(set, self.primary) {
            self.stream.note_growth();
        } else if self.primary.append_commit(set.committed()) {
            set.marker_appended(start..self.primary.offset());
            set.request_lease(now, self.primary.offset());
            self.stream.note_growth();
        }
    }

    fn advance_replica(&mut self, sync: &mut SyncReplication) {
        let Some(upstream) = self.upstream else {
            return;
        };
        sync.note_stream(self.outbox.now, &upstream.link);
        let (now, has_data) = (self.outbox.now.instant, sync.node.electable().is_some());
        let stored = sync.file.advance(
            &sync.node,
            &mut self.persistence.aof,
            upstream.offset(),
            self.outbox,
        );
        let may_acknowledge = has_data && !sync.file.keeper.is_shutting_down();
        upstream.link.set_ack_limit(if may_acknowledge {
            stored
        } else {
            Some(ReplOffset(0))
        });
        upstream.link.acknowledge_progress();
        upstream.send(self.outbox);

        let committed = upstream.link.committed();
        let required = if has_data {
            upstream.link.last_write().max(ReplOffset(1))
        } else {
            NEVER
        };
        sync.unconfirmed = match sync.unconfirmed {
            _ if committed >= Some(required) => None,
            Some((offset, since)) if offset == committed => Some((offset, since)),
            _ => Some((committed, now)),
        };
        sync.is_stalled = sync
            .unconfirmed
            .is_some_and(|(_, since)| now.since(since) >= sync.timeout);
        self.advance_output(sync, required, committed.unwrap_or_default());
    }

    /// Advances the reply barrier of a node that appends no markers.
    fn advance_output(
        &mut self,
        sync: &SyncReplication,
        required: ReplOffset,
        committed: ReplOffset,
    ) {
        let progress = self.persistence.progress();
        self.clients
            .release_output(progress, committed, self.outbox);
        let offset = self.awaited_offset(sync, required);
        self.clients.mark_output(progress, offset, self.outbox);
    }

    /// Returns the offset that new output waits for, which is usually `required`. Returns `None` while
    /// a long-running script has made writes that have no offset yet.
    fn awaited_offset(&self, sync: &SyncReplication, required: ReplOffset) -> Option<ReplOffset> {
        if sync.is_empty_shard() {
            return Some(ReplOffset(0));
        }
        (!self.stream.has_buffered_writes()).then_some(required)
    }

    /// Sends the incarnation, any request for the voters, and the end of a drain to the control plane.
    fn report_sync(&mut self, sync: &mut SyncReplication) {
        let electable = sync
            .node
            .electable()
            .filter(|_| !self.persistence.loading.is_starting());
        if sync.reported.replace(electable) != Some(electable) {
            self.outbox
                .send_to_control(ToControl::Incarnation(electable));
        }
        let request = if self.outbox.now.instant < sync.orphaned_lease_end {
            // Nothing commits without a registered set.
            None
        } else if sync.role == SyncRole::Inactive && electable.is_some() {
            let (now, wait) = (self.outbox.now.instant, sync.timeout * ELECTION_TIMEOUTS);
            sync.succession.poll_request(&mut sync.node, now, wait)
        } else {
            sync.node.poll_request()
        };
        if let Some((revision, request)) = request {
            self.outbox
                .send_to_control(ToControl::SyncRequest { revision, request });
        }
        sync.is_draining &= self.pause.for_failover();
        let offset = self.primary.offset();
        if sync.is_draining
            && (sync.has_committed(offset) || self.clients.uncommitted().next().is_none())
        {
            sync.is_draining = false;
            self.outbox.send_to_control(ToControl::PausedAt { offset });
        }
    }
}
