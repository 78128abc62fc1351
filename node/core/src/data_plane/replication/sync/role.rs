//! Follows the cluster record, and the changes of this node's role.

use rand_core::Rng;
use shoal_replication::{Replica, ShardState, SyncIdentity, SyncMembers, SyncNode};
use shoal_slots::{Epoch, Incarnation, NodeId, ReplOffset, SyncMode, SyncOptions};

use super::incarnation_file::IncarnationFile;
use super::succession::Succession;
use super::{LoadedData, SyncReplication};
use crate::data_plane::base::{Env, LogLevel, Outbox};
use crate::data_plane::clients::Clients;

/// The role that the withheld output belongs to. The awaited offsets mean nothing in another role,
/// except after the promotion of a replica.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum SyncRole {
    /// Synchronous replication has just been turned on.
    Undecided,
    Leader(Epoch, Incarnation),
    /// A primary that is loading, or waits for a promotion.
    Inactive,
    Replica,
}

impl SyncReplication {
    /// Creates the state with a new incarnation. At startup, also reads the previous one.
    pub(crate) fn start(
        me: NodeId,
        shard: ShardState,
        is_starting: bool,
        env: &mut Env,
        outbox: &mut Outbox,
    ) -> Self {
        let mut file = IncarnationFile::new(&env.config, me);
        if is_starting {
            file.read(outbox);
        } else {
            file.clear(outbox);
        }
        let node = SyncNode::new(me, Incarnation(env.rng.next_u64()), shard);
        Self::new(me, node, file)
    }

    /// Releases the withheld messages and removes the incarnation file. Returns whether this node was
    /// a primary that did not serve.
    pub(crate) fn stop(mut self, outbox: &mut Outbox) -> bool {
        self.publishes.mark(ReplOffset(0));
        self.publishes.release(ReplOffset(u64::MAX), outbox);
        self.file.remove(outbox);
        self.role == SyncRole::Inactive
    }

    /// Applies this shard's part of a new cluster record.
    pub(crate) fn handle_shard(
        &mut self,
        shard: ShardState,
        options: SyncOptions,
        record_version: u64,
        outbox: &mut Outbox,
    ) {
        let old = self.node.shard();
        if shard.is_vacant && !old.is_vacant {
            let text = "The primary has restarted, and may have lost data. Waiting for a member \
                        of the sync set to take over";
            outbox.log(LogLevel::Warning, text);
        }
        if shard.epoch != old.epoch && shard.primary == self.me && old.primary == self.me {
            let text = format!("This primary has started the primary epoch {}", shard.epoch);
            outbox.log(LogLevel::Notice, text);
        }
        if shard.members != old.members && !shard.members.is_empty() {
            outbox.log(LogLevel::Notice, describe(&shard.members));
        }
        if shard.epoch != old.epoch {
            let is_clean = shard.primary == self.me
                && shard.id == old.id
                && old.epoch != ShardState::NO_SLOTS
                && self.commits_all()
                && self.node.is_member();
            self.member_since = is_clean.then(|| self.member_since.unwrap_or(old.epoch));
        }
        (self.mode, self.read_lease_ms) = (options.mode, options.read_lease_ms);
        self.record_version = record_version;
        self.node.handle_shard(outbox.now.instant, shard);
    }

    /// Returns whether writes are by default acknowledged only after their commit, unlike with `optin`.
    pub(crate) fn commits_all(&self) -> bool {
        self.mode == SyncMode::Yes
    }

    /// Returns the first and the last primary epoch of which this node has all committed writes, if
    /// it was promoted from the sync set.
    pub(crate) fn committed_epochs(&self) -> Option<[Epoch; 2]> {
        let first = self
            .member_since
            .filter(|_| self.commits_all() && self.node.is_member())?;
        Some([first, self.node.shard().epoch])
    }

    /// Returns the identity with which this replica must reconnect, if `link` has another.
    pub(crate) fn changed_identity(&self, link: &Replica) -> Option<SyncIdentity> {
        // A promoted replica is about to close its link.
        let is_promoted = self.node.shard().primary == self.me && link.sync_identity().is_some();
        let identity = self.node.identity(self.is_eligible);
        (!is_promoted && Some(identity) != link.sync_identity()).then_some(identity)
    }

    /// Starts or stops leading, and gives up the output of the previous role. Returns whether the
    /// role has changed.
    pub(crate) fn update_role(
        &mut self,
        is_ready: bool,
        is_replica: bool,
        clients: &mut Clients,
        outbox: &mut Outbox,
    ) -> bool {
        self.node
            .advance(outbox.now.instant, is_ready && !is_replica);
        let role = match self.node.set() {
            Some(_) => SyncRole::Leader(self.node.shard().epoch, self.node.incarnation()),
            None if is_replica => SyncRole::Replica,
            None => SyncRole::Inactive,
        };
        let old = core::mem::replace(&mut self.role, role);
        if old == role {
            return false;
        }

        if self.awaits_predecessor() {
            let text =
                "Waiting until the previous primary follows this node, or its read lease ends";
            outbox.log(LogLevel::Notice, text);
        }

        // A promoted replica continues its stream, so its own commits cover what its clients saw.
        let keeps_offsets = old == SyncRole::Replica && matches!(role, SyncRole::Leader(..));
        if old != SyncRole::Undecided && !keeps_offsets {
            self.closed_clients += clients.close_uncommitted(outbox);
        }
        if !keeps_offsets {
            self.publishes.discard(|_| true);
        }
        if role != SyncRole::Inactive {
            self.succession = Succession::default();
        }
        if matches!(old, SyncRole::Leader(..)) {
            clients.forget_uncommitted_writes(outbox);
        }
        for link in self.links.drain(..) {
            clients.close_now(link.client, outbox);
        }
        (self.unconfirmed, self.is_stalled) = (None, false);
        (self.uncommitted, self.has_durable_lease) = (None, false);
        true
    }

    /// Keeps the previous process's incarnation if `loaded` provably is all of its data (rule S7).
    pub(crate) fn restore_incarnation(&mut self, loaded: Option<LoadedData>, outbox: &mut Outbox) {
        if !self.file.keeper.is_unchecked() {
            return;
        }
        let text = match self.file.check(loaded, &self.node, outbox) {
            Some(incarnation) => {
                self.node.restore(incarnation);
                self.succession.has_crashed = self.file.survives_crash();
                self.crashed_at = self.succession.has_crashed.then_some(outbox.now.instant);
                format!("The loaded data is complete. Keeping incarnation {incarnation}")
            }
            None => format!(
                "The loaded data may lack acknowledged writes. Starting as incarnation {}",
                self.node.incarnation()
            ),
        };
        outbox.log(LogLevel::Notice, text);
    }
}

fn describe(members: &SyncMembers) -> String {
    let ids: Vec<&str> = members.keys().map(NodeId::as_str).collect();
    format!("The sync set is {}", ids.join(", "))
}
