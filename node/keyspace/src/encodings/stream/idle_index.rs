//! The pending entries of a consumer group in order of delivery, for `XREADGROUP CLAIM`.

use std::collections::BTreeSet;

use super::id::StreamId;

/// The position of a pending entry in an [`IdleIndex`]. The order of the fields is the sort order.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(super) struct Position {
    /// The time of the last delivery, in Unix milliseconds.
    pub(super) time: i64,
    /// `false` for an entry that `XNACK` has released.
    pub(super) is_owned: bool,
    /// Orders the entries that have the same time.
    pub(super) sequence: u32,
    pub(super) id: StreamId,
}

/// An index of pending entries, longest idle first.
///
/// The index is built on first use, so a group that never uses `CLAIM` does not pay for it.
#[derive(Clone, Debug, Default)]
pub(super) struct IdleIndex(Option<BTreeSet<Position>>);

impl IdleIndex {
    /// Returns the IDs of up to `limit` entries whose time is at most `latest`, in order. If the
    /// index is not built yet, builds it from `all`.
    ///
    /// An entry for which `exists` returns `false` is skipped and dropped from the index, so that
    /// later calls do not examine it again.
    pub(super) fn oldest(
        &mut self,
        all: impl Iterator<Item = Position>,
        latest: i64,
        limit: usize,
        exists: impl Fn(StreamId) -> bool,
    ) -> Vec<StreamId> {
        let positions = self.0.get_or_insert_with(|| all.collect());
        let (mut found, mut deleted) = (Vec::new(), Vec::new());
        for position in positions.iter() {
            if position.time > latest || found.len() == limit {
                break;
            }
            if exists(position.id) {
                found.push(position.id);
            } else {
                deleted.push(*position);
            }
        }
        for position in &deleted {
            positions.remove(position);
        }
        found
    }

    #[inline]
    pub(super) fn insert(&mut self, position: Position) {
        if let Some(positions) = &mut self.0 {
            positions.insert(position);
        }
    }

    #[inline]
    pub(super) fn remove(&mut self, position: Position) {
        if let Some(positions) = &mut self.0 {
            positions.remove(&position);
        }
    }

    pub(super) fn len(&self) -> usize {
        self.0.as_ref().map_or(0, BTreeSet::len)
    }

    /// Frees one position. Returns `false` if there is none.
    pub(super) fn free_one(&mut self) -> bool {
        self.0.as_mut().and_then(BTreeSet::pop_first).is_some()
    }
}
