//! The evidence that relates a replication stream to times and slots.

use core::num::NonZeroU64;
use std::rc::Rc;

use shoal_slots::{DatabaseSet, NodeId, ReplId, Slot, SlotSet, UnixMillis};

/// Identifies a *track*: a snapshot of one shard, and the stream that continues it. A track lasts
/// through reconnections and failovers until a full resync is needed.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct TrackId(pub(crate) u64);

impl TrackId {
    /// Returns an ID whose lowest 16 bits store the version of the source's database layout.
    pub(crate) const fn new(random: u64, layout_version: u64) -> Self {
        Self(random & !0xffff | layout_version & 0xffff)
    }

    /// Returns whether the track has begun with this version of the layout. 0 stands for a source
    /// that reports none.
    pub(crate) const fn has_layout(self, version: u64) -> bool {
        version == 0 || self.0 as u16 == version as u16
    }
}

/// States that between `asked` and `time`, a primary served `slots` with the data at `offset`.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Mark {
    /// The time of the query, on the reader's clock.
    pub asked: UnixMillis,
    /// The time of the reply, on the reader's clock.
    pub time: UnixMillis,
    /// The primary, or [`NodeId::ZERO`] for a standalone server.
    pub node: NodeId,
    /// The primary's config epoch.
    pub epoch: u64,
    /// The primary's replication ID.
    pub replid: ReplId,
    /// The primary's replication offset.
    pub offset: u64,
    /// The primary's slots. A standalone server has all.
    pub slots: Rc<SlotSet>,
    /// The slots that move away key by key, with their targets.
    pub migrating: Vec<(Slot, NodeId)>,
    /// The slots that arrive key by key.
    pub importing: Vec<Slot>,
    /// The cluster's unsharded databases, or `None` for a standalone server.
    pub unsharded: Option<DatabaseSet>,
    /// The shard's empty start, if it has had one. An archive stores it beside the snapshot instead.
    pub(crate) empty_start: Option<NonZeroU64>,
    /// The latest empty start that has come with imported slots. It is stored in the same way.
    pub(crate) imported_empty_start: Option<NonZeroU64>,
}

/// Slot 0, which stands for all keys of a standalone server.
pub(crate) const FIRST_SLOT: Slot = Slot::new(0).expect("0 is a slot");

/// Returns the slot of a key, given the server's [`Mark::unsharded`].
pub(crate) fn slot_of(unsharded: Option<DatabaseSet>, db: u32, key: &[u8]) -> Slot {
    unsharded.map_or(FIRST_SLOT, |it| it.slot_of_key(db as usize, key))
}
