//! Sync sets: the nodes of each shard that hold all of its committed data.

use alloc::collections::BTreeMap;

use shoal_slots::{Epoch, Incarnation, NodeId, SyncOptions};

use crate::record::{Phase, Record};

/// The part of a shard's entry that exists while synchronous replication is on.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
pub struct SyncEntry {
    /// The *primary epoch*. Unlike the config epoch, it changes only with a promotion. No two
    /// shards ever have the same one.
    pub epoch: Epoch,
    /// The sync set, including the primary. It is empty until the primary has registered it, and
    /// nothing is committed before that.
    pub members: BTreeMap<NodeId, Incarnation>,
    /// Whether the primary has resigned, because it cannot prove that it has the data.
    pub is_vacant: bool,
    /// The version of the record in which the primary was last promoted or fenced.
    pub fenced_version: u64,
    /// The longest read lease, in milliseconds, that this or an earlier primary may still hold. It
    /// rises with the option, but falls only with a [`Change::SetSyncSet`](crate::Change::SetSyncSet).
    pub longest_lease_ms: u16,
}

impl SyncEntry {
    pub(crate) const fn new(epoch: Epoch, version: u64, options: SyncOptions) -> Self {
        Self {
            epoch,
            members: BTreeMap::new(),
            is_vacant: false,
            fenced_version: version,
            longest_lease_ms: options.read_lease_ms,
        }
    }

    /// Returns whether `node` is a member with this incarnation, and so holds all committed data.
    #[must_use]
    pub fn contains(&self, node: &NodeId, incarnation: Incarnation) -> bool {
        self.members.get(node) == Some(&incarnation)
    }
}

impl Record {
    /// Sets the options of synchronous replication in a record from [`Record::new`]. They take
    /// effect when the record is enabled.
    #[must_use]
    pub const fn with_sync_options(mut self, options: SyncOptions) -> Self {
        self.sync_options = options;
        self
    }

    /// Returns the options of synchronous replication.
    #[must_use]
    pub const fn sync_options(&self) -> SyncOptions {
        self.sync_options
    }

    /// Returns whether synchronous replication is on, in which case every shard has a
    /// [`SyncEntry`].
    #[must_use]
    pub fn has_sync_sets(&self) -> bool {
        self.phase == Phase::Enabled && self.sync_options.mode.is_on()
    }

    /// Returns the sync set of a primary that owns slots.
    #[must_use]
    pub fn sync_entry(&self, primary: &NodeId) -> Option<&SyncEntry> {
        self.shards.get(primary)?.sync.as_ref()
    }

    pub(crate) fn sync_entry_mut(&mut self, primary: &NodeId) -> Option<&mut SyncEntry> {
        self.shards.get_mut(primary)?.sync.as_mut()
    }

    /// Returns whether only a release with read leases can decode this record.
    #[must_use]
    pub fn uses_leases(&self) -> bool {
        let mut entries = self.shards.values().filter_map(|it| it.sync.as_ref());
        self.sync_options.read_lease_ms > 0 || entries.any(|it| it.longest_lease_ms > 0)
    }

    /// Replaces the options. `epoch` is the first unused epoch.
    pub(crate) fn set_sync_options(&mut self, options: SyncOptions, epoch: Epoch) {
        let lease = options.read_lease_ms;
        if core::mem::replace(&mut self.sync_options, options).read_lease_ms != lease {
            for shard in self.shards.values_mut() {
                if let Some(sync) = &mut shard.sync {
                    sync.longest_lease_ms = sync.longest_lease_ms.max(lease);
                    // Only a primary that knows the new lease may lower `longest_lease_ms` to it.
                    shard.version = self.stamp.version;
                }
            }
        }
        self.update_sync_entries(epoch);
    }

    /// Creates or removes the sync entries after the options or the phase have changed. `epoch` is
    /// the first unused epoch.
    pub(crate) fn update_sync_entries(&mut self, mut epoch: Epoch) {
        let (is_on, version) = (self.has_sync_sets(), self.stamp.version);
        for shard in self.shards.values_mut() {
            if shard.sync.is_some() == is_on {
                continue;
            }
            shard.version = version;
            shard.sync = is_on.then(|| SyncEntry::new(epoch, version, self.sync_options));
            if is_on {
                self.epoch = epoch;
                epoch = epoch.next().unwrap_or(epoch);
            }
        }
    }
}
