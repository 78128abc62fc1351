//! Connects a node's [`SyncNode`](shoal_replication::SyncNode) to the cluster record.

use alloc::boxed::Box;
use core::time::Duration;

use shoal_gossip::Gossip;
use shoal_record::{Agreement, Change, Record};
use shoal_replication::{ShardState, SyncMembers, SyncRequest};
use shoal_slots::{Incarnation, Instant, NodeId, ShardId, SlotSet, SyncOptions};

/// The state of synchronous replication that a node's data plane acts on.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
pub struct SyncView {
    /// The cluster-wide options.
    pub options: SyncOptions,
    /// The version of the committed record.
    pub record_version: u64,
    /// This node.
    pub myself: NodeId,
    /// The state of this node's shard, or `None` while synchronous replication is off.
    pub shard: Option<ShardState>,
}

/// Derives the [`SyncView`] from committed records.
///
/// A primary without slots has no entry in the record. No other node can be promoted in its shard, so
/// it decides its sync set alone, and that *staged* set enters the record with its first slots.
#[derive(Clone, Debug, Default, Eq, Hash, PartialEq)]
pub(crate) struct SyncTracker {
    /// The options of a record that this node founds.
    pub(super) seed: SyncOptions,
    /// The incarnation with which this node may be promoted.
    pub(super) incarnation: Option<Incarnation>,
    /// Whether this process has proposed its own promotion since it has caught up with the record.
    pub(super) has_sought_promotion: bool,
    view: Option<SyncView>,
    /// The primary and the version of the entry that the current revision stands for.
    entry: Option<(NodeId, Option<u64>)>,
    revision: u64,
    staged: SyncMembers,
    /// The replacement for `staged`, which waits while a proposal with the old set may apply.
    next_staged: Option<SyncMembers>,
    has_earlier_proposal: bool,
    vacant_since: Option<Instant>,
}

impl SyncTracker {
    pub(super) fn new(agreement: &Agreement) -> Self {
        Self {
            has_earlier_proposal: agreement.undecided().is_some(),
            ..Self::default()
        }
    }

    pub(super) const fn view(&self) -> Option<&SyncView> {
        self.view.as_ref()
    }

    pub(super) fn shard(&self) -> Option<&ShardState> {
        self.view.as_ref()?.shard.as_ref()
    }

    /// Returns the sync set of this node's shard if it restricts who can be promoted.
    pub(crate) fn members(&self) -> Option<&SyncMembers> {
        let shard = self.shard().filter(|it| it.epoch != ShardState::NO_SLOTS)?;
        Some(&shard.members).filter(|members| !members.is_empty())
    }

    /// Returns whether synchronous replication is on, and the sync set or staged set is empty.
    pub(super) fn is_unregistered(&self) -> bool {
        self.shard().is_some_and(|shard| shard.members.is_empty())
    }

    /// Returns whether this node provably holds all committed data of its shard.
    pub(crate) fn is_member(&self, gossip: &Gossip) -> bool {
        let listed = self.members().and_then(|it| it.get(&gossip.my_id()));
        listed.is_some() && listed == self.incarnation.as_ref() && !gossip.has_foreign_data()
    }

    /// Returns whether the sync set rules out a promotion of this node.
    pub(crate) fn excludes(&self, gossip: &Gossip) -> bool {
        self.members().is_some() && !self.is_member(gossip)
    }

    /// Returns the time at which this node learned that its shard's primary has resigned.
    pub(crate) const fn vacant_since(&self) -> Option<Instant> {
        self.vacant_since
    }

    /// Handles a request of the data plane. Returns the change to propose, and the version of this
    /// node's entry for which it is valid.
    pub(super) fn handle_request(
        &mut self,
        me: NodeId,
        revision: u64,
        request: SyncRequest,
    ) -> Option<(u64, Change)> {
        let is_current = |(primary, _): &(NodeId, _)| *primary == me && revision == self.revision;
        let (_, version) = self.entry.filter(is_current)?;
        let Some(version) = version else {
            self.next_staged = Some(match request {
                SyncRequest::SetMembers(members) => members,
                SyncRequest::Reelect(_) | SyncRequest::Resign => SyncMembers::new(),
            });
            return None;
        };
        let change = match request {
            SyncRequest::SetMembers(members) => Change::SetSyncSet {
                primary: me,
                members,
            },
            SyncRequest::Reelect(incarnation) => Change::PromoteMember {
                from: me,
                to: me,
                incarnation,
            },
            SyncRequest::Resign => Change::Resign(me),
        };
        Some((version, change))
    }

    /// Returns the change that gives `slots` to this node, with its staged set if it needs one.
    pub(super) fn receive(
        &self,
        record: &Record,
        from: Option<NodeId>,
        (to, shard): (NodeId, ShardId),
        slots: Box<SlotSet>,
    ) -> Change {
        if record.has_sync_sets() && !record.shards().contains_key(&to) {
            let members = self.staged.clone();
            return Change::CreateShard {
                from,
                to,
                shard,
                slots,
                members,
            };
        }
        match from {
            Some(from) => Change::Move {
                from,
                to,
                shard,
                slots,
            },
            None => Change::Assign { to, shard, slots },
        }
    }

    /// Updates the view. Call this once the agreement's outputs are performed.
    pub(super) fn update(&mut self, now: Instant, gossip: &Gossip, agreement: &Agreement) {
        self.has_earlier_proposal &= agreement.undecided().is_some();
        let record = agreement.record().filter(|_| agreement.is_bound());
        let me = gossip.myself();
        let primary = me.primary.unwrap_or(me.id);
        let with_sets = record.filter(|record| record.has_sync_sets());
        let entry = with_sets.map(|record| {
            let version = record.shards().get(&primary).map(|shard| shard.version);
            (primary, version)
        });
        if self.entry != entry {
            (self.entry, self.next_staged) = (entry, None);
            self.staged.clear();
            self.revision += 1;
        } else if let Some(members) = self
            .next_staged
            .take_if(|_| agreement.undecided().is_none())
        {
            self.staged = members;
            self.revision += 1;
        }
        let millis = |count: u16| Duration::from_millis(count.into());
        let shard = with_sets.map(|record| {
            let mut shard = ShardState::new(gossip.my_shard(), primary, ShardState::NO_SLOTS);
            shard.members.clone_from(&self.staged);
            if let Some(sync) = record.sync_entry(&primary) {
                shard.members.clone_from(&sync.members);
                (shard.epoch, shard.is_vacant) = (sync.epoch, sync.is_vacant);
                shard.read_lease = millis(record.sync_options().read_lease_ms);
                shard.longest_lease = millis(sync.longest_lease_ms);
            }
            shard.revision = self.revision;
            shard.min_replicas = record.sync_options().min_replicas.into();
            shard.has_earlier_proposal = self.has_earlier_proposal;
            shard.is_inherited = self
                .shard()
                .is_some_and(|old| match old.epoch == shard.epoch {
                    true => old.is_inherited,
                    false => {
                        old.epoch != ShardState::NO_SLOTS
                            && shard.epoch != ShardState::NO_SLOTS
                            && primary == me.id
                            && !self.has_sought_promotion
                    }
                });
            shard
        });
        let is_vacant = shard.as_ref().is_some_and(|shard| shard.is_vacant);
        self.vacant_since = is_vacant.then(|| self.vacant_since.unwrap_or(now));
        self.view = record.map(|record| SyncView {
            options: record.sync_options(),
            record_version: record.stamp().version,
            myself: me.id,
            shard,
        });
        debug_assert!(
            self.staged.is_empty() || matches!(self.entry, Some((_, None))),
            "only the voters may decide the sync set of a shard with slots"
        );
    }
}
