//! Decides which replies a read lease exempts from the reply barrier (rule S10).
//!
//! Each command that depends on the data is either *confirmed* by the lease, or counted in
//! [`Unconfirmed`]. A reply is exempt only if that count has not changed during its request, which
//! may be a whole transaction or script.

use shoal_keyspace::command::{Attributes, CommandFlags, CommandSpec, Group, attributes};
use shoal_replication::{Primary, Replica, ShardState, SyncSet};
use shoal_resp::Args;
use shoal_slots::{Instant, Now};

use super::uncommitted::Extent;
use super::{RUNS_SCRIPT, SyncReplication, accesses_data};
use crate::data_plane::base::ClientId;
use crate::data_plane::clients::Clients;
use crate::data_plane::clients::transactions::Transaction;
use crate::data_plane::replication::Replication;

/// The numbers of executed commands whose replies a read lease does not confirm.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(crate) struct Unconfirmed {
    /// Commands that depend on the data, and wait for a commit.
    on_data: u64,
    /// Commands about the node. They need no commit, but wait for the AOF, because some of them
    /// reveal or delete keys.
    on_node: u64,
}

/// Calls `visit` with each part of the data that a command on keys can access.
#[inline]
fn visit_extents(spec: &CommandSpec, args: Args<'_>, mut visit: impl FnMut(Extent<'_>)) {
    let mut has_keys = false;
    for position in spec.keys(args) {
        has_keys = true;
        visit(Extent::Key(position.key));
    }
    if !has_keys {
        visit(Extent::Everything);
    }
}

impl SyncReplication {
    /// Records the time of a call. A call that has waited for the lock of the data plane can have an
    /// earlier time than the input that it executes.
    #[inline]
    pub(crate) fn note_time(&mut self, now: Now) {
        if (now.instant, now.unix_micros) > (self.latest.instant, self.latest.unix_micros) {
            self.latest = now;
        }
    }

    /// Records that a command has changed the data.
    #[inline]
    pub(crate) fn note_write(&mut self, spec: Option<&CommandSpec>, args: Args<'_>) {
        match (&mut self.uncommitted, spec) {
            (Some(writes), Some(spec)) => visit_extents(spec, args, |it| writes.add(it)),
            (Some(writes), None) => writes.add(Extent::Everything),
            (None, _) => {}
        }
    }

    /// Records that `key` was deleted because it has expired.
    pub(crate) fn note_expiry(&mut self, key: &[u8]) {
        if let Some(writes) = &mut self.uncommitted {
            writes.add(Extent::Key(key));
        }
    }

    /// Accounts for a command on keys, after its writes were noted.
    #[inline]
    pub(crate) fn note_keyspace_command(&mut self, spec: &CommandSpec, args: Args<'_>) {
        if !accesses_data(spec, spec.flags) {
            return;
        }
        if self.uncommitted.is_none() {
            self.unconfirmed_commands.on_data += 1;
        } else if attributes(spec).contains(Attributes::READS_UNNAMED_KEYS) {
            self.note_read(Extent::Everything);
        } else {
            visit_extents(spec, args, |it| self.note_read(it));
        }
    }

    /// Accounts for any other command before it runs. `transaction` is present for `EXEC`.
    pub(crate) fn note_node_command(
        &mut self,
        spec: &CommandSpec,
        flags: CommandFlags,
        transaction: Option<&Transaction>,
    ) {
        // The commands of a script or a transaction are accounted for as they run.
        if let Some(transaction) = transaction {
            // An aborted transaction has forgotten its keys, but its reply reveals a write to one.
            self.note_read(if transaction.is_touched() {
                Extent::Everything
            } else {
                Extent::NoKey
            });
            for (_, key) in transaction.watched_keys() {
                self.note_read(Extent::Key(key));
            }
        } else if attributes(spec).intersects(RUNS_SCRIPT) {
            self.note_read(Extent::NoKey);
        } else if accesses_data(spec, flags) {
            self.unconfirmed_commands.on_data += 1;
        } else if !matches!(spec.group, Group::Connection | Group::Transactions) {
            self.unconfirmed_commands.on_node += 1;
        }
    }

    /// Accounts for a command that is not on keys, inside a script or a transaction. Commands such as
    /// `INFO` and `CLUSTER GETKEYSINSLOT` reveal data without being flagged as reads. Alone they are
    /// exempt from the guarantee, but the script or transaction is not.
    pub(crate) fn note_nested_command(&mut self, spec: &CommandSpec) {
        if spec.group != Group::Connection && !attributes(spec).intersects(RUNS_SCRIPT) {
            self.note_read(Extent::Everything);
        }
    }

    /// Accounts for a command whose reply shows only that this node is still the primary.
    pub(crate) fn note_keyless_read(&mut self) {
        self.note_read(Extent::NoKey);
    }

    #[inline]
    fn note_read(&mut self, extent: Extent<'_>) {
        let is_confirmed =
            self.node
                .set()
                .zip(self.uncommitted.as_ref())
                .is_some_and(|(set, writes)| {
                    writes.end_of(extent) <= set.committed() && set.has_lease(self.latest)
                });
        self.unconfirmed_commands.on_data += u64::from(!is_confirmed);
    }

    /// Renews this replica's promise if its link has received anything.
    pub(crate) fn note_stream(&mut self, now: Now, link: &Replica) {
        let lease = self.node.shard().longest_lease;
        let may_be_outdated = self.crashed_at.is_some_and(|at| now.instant < at + lease);
        let is_released = link.is_lease_released() && !may_be_outdated;
        self.node
            .handle_stream(now.instant, link.offset(), is_released);
    }

    /// Returns whether an earlier primary of this shard may still answer reads.
    pub(crate) fn awaits_predecessor(&self) -> bool {
        self.node.set().is_some_and(SyncSet::awaits_predecessor)
    }

    /// Returns whether commits wait for a member that has timed out, but cannot be removed yet.
    pub(super) fn is_blocked_by_lease(&self) -> bool {
        let set = self.node.set().filter(|set| set.awaits_predecessor());
        set.is_some_and(|set| set.responsive_replicas() + 1 < self.node.shard().members.len())
    }

    /// Returns the value of `sync_lease_state`.
    pub(super) fn lease_state(&self) -> &'static str {
        match self.node.set() {
            Some(set) if set.awaits_predecessor() => "awaiting-predecessor",
            Some(set) if set.has_lease(self.latest) => "held",
            _ => "none",
        }
    }
}

impl Replication {
    /// Returns [`SyncReplication::unconfirmed_commands`] while synchronous replication is on.
    #[inline]
    pub(crate) fn unconfirmed_commands(&self) -> Option<Unconfirmed> {
        self.sync.as_ref().map(|sync| sync.unconfirmed_commands)
    }

    /// Exempts a client's reply at offset `start` from the waits that it does not need. `before` is
    /// the result of [`Self::unconfirmed_commands`] before the request.
    pub(crate) fn exempt_reply(
        &self,
        before: Unconfirmed,
        clients: &mut Clients,
        client: ClientId,
        start: usize,
    ) {
        let Some(sync) = &self.sync else {
            return;
        };
        if sync.unconfirmed_commands == before && sync.has_durable_lease {
            clients.exempt_durable_output(client, start);
        } else if sync.unconfirmed_commands.on_data == before.on_data {
            clients.exempt_output(client, start);
        }
    }

    /// Keeps track of the leases that the next state of the shard no longer accounts for, because the
    /// mode is or has been off. A primary that is cut off may not have learned of that.
    pub(crate) fn note_next_shard(&mut self, now: Instant, next: Option<&ShardState>) {
        let is_reset = |it: &ShardState| it.members.is_empty() && it.epoch != ShardState::NO_SLOTS;
        if let Some(shard) = self.sync.as_ref().map(|sync| sync.node.shard())
            && !shard.members.is_empty()
            && next.is_none_or(is_reset)
        {
            self.orphaned_lease_end = self.orphaned_lease_end.max(now + shard.longest_lease);
        }
    }

    /// Gives up the read lease, so that the successor of a planned failover need not wait for its end.
    /// Call this before the stream is paused.
    pub(crate) fn release_lease(&mut self) {
        let set = self.sync.as_mut().and_then(|sync| sync.node.set_mut());
        if set.is_some_and(|set| append_release(set, &mut self.primary)) {
            self.stream.note_growth();
        }
    }
}

/// Gives up the lease, and appends a marker that announces this. Returns `false` if there is no such
/// marker.
pub(super) fn append_release(set: &mut SyncSet, primary: &mut Primary) -> bool {
    let start = primary.offset();
    let is_appended = set.release_lease() && primary.append_release(set.committed());
    if is_appended {
        set.marker_appended(start..primary.offset());
    }
    is_appended
}
