//! The cluster record: the voters, the primary of each slot, and the registers.

use alloc::collections::{BTreeMap, BTreeSet};

use shoal_slots::{Epoch, NodeId, ShardId, Slot, SlotSet, SyncOptions};

use crate::register::Registers;
use crate::sync::SyncEntry;

/// The identity that all versions of a record share. Enabling voter mode again creates a record
/// with a greater ID.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct RecordId {
    /// One more than the generation of the previous record, or far more after a
    /// [reset](crate::Agreement::reset).
    pub generation: u64,
    /// Distinguishes records that two nodes found at the same time.
    pub nonce: u64,
}

impl RecordId {
    /// Returns the number of [resets](crate::Agreement::reset) that have led to this record.
    #[must_use]
    pub const fn resets(self) -> u64 {
        self.generation >> u32::BITS
    }

    /// Returns the ID after a reset to `voters`. The upper half of the generation counts the resets.
    /// The lower half distinguishes the resets of one record, and orders those with equal voters.
    fn after_reset(self, voters: &BTreeMap<NodeId, Token>, unix_secs: u32) -> Self {
        let resets = (self.resets() + 1).min(u32::MAX.into());
        let offset = voters.values().fold(0, |sum, token| sum ^ token.0) & 0xff_ffff;
        let lower = (u64::from(unix_secs) + offset).min(u32::MAX.into());
        Self {
            generation: resets << u32::BITS | lower,
            nonce: self.nonce,
        }
    }
}

/// Orders the copies of a record, first by term and then by version.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct Stamp {
    /// The term of the leader that wrote the copy.
    pub term: u64,
    /// One more than the version of the copy that this one was derived from.
    pub version: u64,
}

/// A random number that a node stores with its term. A node that loses its stored state has a new
/// token, and so no longer counts as the voter that it was.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct Token(pub u64);

/// The stage of a record's life.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
pub enum Phase {
    /// The members are accepting the record. No slot can change its owner.
    Enabling,
    /// The record determines the owner of every slot.
    Enabled,
    /// The record is final and has no authority.
    Disabled,
}

/// The entry of a primary that owns slots.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
pub struct Shard {
    /// The shard's ID, which a failover does not change.
    pub id: ShardId,
    /// The primary's config epoch.
    pub epoch: Epoch,
    /// The slots. Never empty.
    pub slots: SlotSet,
    /// The version of the record in which this entry last changed.
    pub version: u64,
    /// The nonce of the last [`Change::Fence`](crate::Change::Fence), or 0.
    pub fence: u64,
    /// The sync set, while synchronous replication is on.
    pub sync: Option<SyncEntry>,
}

impl Shard {
    /// Creates an entry for the first version of a record.
    #[must_use]
    pub const fn new(id: ShardId, epoch: Epoch, slots: SlotSet) -> Self {
        Self {
            id,
            epoch,
            slots,
            version: 0,
            fence: 0,
            sync: None,
        }
    }
}

/// The reason why a record is invalid.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidRecord {
    /// The record has no voter, or more than [`Record::MAX_VOTERS`].
    #[error("a cluster needs between 1 and {} voters", Record::MAX_VOTERS)]
    VoterCount,
    /// A shard has no slots, or a slot of another shard.
    #[error("the slots of primary {0} are empty or overlap those of another primary")]
    Slots(NodeId),
    /// An entry has a greater version or epoch than the record.
    #[error("an entry is newer than its record")]
    NewerEntry,
    /// A shard has a sync set although synchronous replication is off, or the reverse.
    #[error("the sync set of primary {0} does not match the option sync-replication")]
    SyncSet(NodeId),
    /// The record has registers although it is not in [`Phase::Enabled`].
    #[error("only an enabled record can have registers")]
    Registers,
}

/// One version of the cluster record.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub struct Record {
    pub(crate) id: RecordId,
    pub(crate) stamp: Stamp,
    pub(crate) phase: Phase,
    pub(crate) leader: Option<NodeId>,
    /// The greatest config epoch that has been assigned.
    pub(crate) epoch: Epoch,
    pub(crate) voters: BTreeMap<NodeId, Token>,
    /// The version in which the voters or the phase last changed.
    pub(crate) voters_version: u64,
    pub(crate) shards: BTreeMap<NodeId, Shard>,
    /// The version of every absent shard entry. It grows whenever an entry is removed, so that a
    /// delayed proposal cannot mistake a removed entry for one that never existed.
    pub(crate) absent_version: u64,
    /// The nodes that must accept the record. Empty once the record is enabled.
    pub(crate) members: BTreeSet<NodeId>,
    pub(crate) sync_options: SyncOptions,
    pub(crate) registers: Option<Registers>,
}

impl Record {
    /// The maximum number of voters.
    pub const MAX_VOTERS: usize = 15;

    /// Creates the first version of a record, in [`Phase::Enabling`]. `shards` is keyed by primary.
    ///
    /// # Errors
    /// Returns an error if the number of voters is out of range, or if a slot has two owners.
    pub fn new(
        id: RecordId,
        members: BTreeSet<NodeId>,
        voters: BTreeMap<NodeId, Token>,
        shards: BTreeMap<NodeId, Shard>,
    ) -> Result<Self, InvalidRecord> {
        let epoch = shards.values().map(|shard| shard.epoch).max();
        let record = Self {
            id,
            stamp: Stamp {
                term: 0,
                version: 0,
            },
            phase: Phase::Enabling,
            leader: None,
            epoch: epoch.unwrap_or_default(),
            voters,
            voters_version: 0,
            shards,
            absent_version: 0,
            members,
            sync_options: SyncOptions::default(),
            registers: None,
        };
        record.validate().map(|()| record)
    }

    /// Makes a record from [`Self::new`] the successor of `abandoned`, whose version numbers and
    /// options of synchronous replication it continues.
    #[doc(hidden)]
    #[must_use]
    pub const fn succeeding(mut self, abandoned: &Self) -> Self {
        self.stamp.version = abandoned.stamp.version.saturating_add(1);
        self.absent_version = self.stamp.version;
        self.with_sync_options(abandoned.sync_options)
    }

    /// Returns the record with which `author` replaces this one in a reset.
    pub(crate) fn after_reset(
        &self,
        author: NodeId,
        voters: BTreeMap<NodeId, Token>,
        discarded: &[&str],
        unix_secs: u32,
    ) -> Result<Self, InvalidRecord> {
        let version = self.stamp.version.saturating_add(1);
        let mut record = self.clone();
        record.id = self.id.after_reset(&voters, unix_secs);
        record.stamp.version = version;
        record.leader = Some(author);
        record.voters = voters;
        record.voters_version = version;
        if let Some(registers) = &mut record.registers {
            (registers.entries).retain(|name, _| !discarded.contains(&name.as_str()));
            registers.absent_version = version;
        }
        record.validate().map(|()| record)
    }

    /// Returns whether a reset has replaced the record `earlier` with this one. A record that is
    /// founded has a new nonce, so the record of another cluster never does.
    ///
    /// After two resets of one record to different voters, both sides may have acknowledged writes,
    /// so neither yields. Resets to the same voters are concurrent, and the later one prevails.
    pub(crate) fn supersedes(&self, earlier: &Self) -> bool {
        self.id.resets() > 0
            && self.id.nonce == earlier.id.nonce
            && self.id.generation > earlier.id.generation
            && (self.id.resets() > earlier.id.resets() || self.voters == earlier.voters)
    }

    /// Returns whether this record comes from [`Self::succeeding`], and has never been enabled.
    pub(crate) fn is_unfinished_successor(&self) -> bool {
        !self.members.is_empty() && self.absent_version > 0
    }

    pub(crate) fn validate(&self) -> Result<(), InvalidRecord> {
        if !(1..=Self::MAX_VOTERS).contains(&self.voters.len()) {
            return Err(InvalidRecord::VoterCount);
        }
        let mut assigned = SlotSet::new();
        let mut version = self.voters_version.max(self.absent_version);
        let mut epoch = Epoch(0);
        for (primary, shard) in &self.shards {
            if shard.slots.is_empty() || shard.slots.intersects(&assigned) {
                return Err(InvalidRecord::Slots(*primary));
            }
            if shard.sync.is_some() != self.has_sync_sets() {
                return Err(InvalidRecord::SyncSet(*primary));
            }
            assigned.union_with(&shard.slots);
            version = version.max(shard.version);
            epoch = epoch.max(shard.epoch);
            if let Some(sync) = &shard.sync {
                version = version.max(sync.fenced_version);
                epoch = epoch.max(sync.epoch);
            }
        }
        if let Some(registers) = &self.registers {
            if self.phase != Phase::Enabled {
                return Err(InvalidRecord::Registers);
            }
            version = version.max(registers.last_version());
        }
        if version > self.stamp.version || epoch > self.epoch {
            return Err(InvalidRecord::NewerEntry);
        }
        Ok(())
    }

    /// Returns the record's identity.
    #[must_use]
    pub const fn id(&self) -> RecordId {
        self.id
    }

    /// Returns the term and version of this copy.
    #[must_use]
    pub const fn stamp(&self) -> Stamp {
        self.stamp
    }

    /// Returns the record's phase.
    #[must_use]
    pub const fn phase(&self) -> Phase {
        self.phase
    }

    /// Returns `true` unless the record is disabled.
    #[must_use]
    pub fn is_active(&self) -> bool {
        self.phase != Phase::Disabled
    }

    /// Returns the leader that wrote this copy, or `None` for the first version.
    #[must_use]
    pub const fn leader(&self) -> Option<NodeId> {
        self.leader
    }

    /// Returns the greatest config epoch that the record has had.
    #[must_use]
    pub const fn epoch(&self) -> Epoch {
        self.epoch
    }

    /// Returns the voters and their tokens.
    #[must_use]
    pub const fn voters(&self) -> &BTreeMap<NodeId, Token> {
        &self.voters
    }

    /// Returns the entries of the shards, keyed by primary.
    #[must_use]
    pub const fn shards(&self) -> &BTreeMap<NodeId, Shard> {
        &self.shards
    }

    /// Returns the nodes that must accept the record. Empty once it has been enabled.
    #[must_use]
    pub const fn members(&self) -> &BTreeSet<NodeId> {
        &self.members
    }

    /// Returns the primary that owns `slot`.
    #[must_use]
    pub fn owner(&self, slot: Slot) -> Option<NodeId> {
        let mut shards = self.shards.iter();
        shards.find_map(|(primary, shard)| shard.slots.contains(slot).then_some(*primary))
    }

    /// Returns whether `node` is a voter and still has the token with which it was added.
    #[must_use]
    pub fn is_voter(&self, node: &NodeId, token: Token) -> bool {
        self.voters.get(node) == Some(&token)
    }

    /// Returns whether `nodes` includes a majority of the voters.
    pub(crate) fn is_majority(&self, nodes: &BTreeMap<NodeId, Token>) -> bool {
        let is_voter = |(node, token): &(&NodeId, &Token)| self.is_voter(node, **token);
        nodes.iter().filter(is_voter).count() > self.voters.len() / 2
    }
}
