//! Tracks the slots that this node loses while the driver determines which slots have keys.

use alloc::boxed::Box;

use shoal_slots::SlotSet;

/// An outstanding [`Input::Loaded`](crate::Input::Loaded).
///
/// The report can name a slot that this node has lost in the meantime. The keys of such a slot are
/// outdated, so they must be deleted instead of being offered to the new owner.
#[derive(Clone, Debug, Default)]
pub(crate) struct SlotReport {
    is_outstanding: bool,
    /// Whether the keys may be an outdated copy of another node's data.
    pub(crate) is_distrusted: bool,
    /// Whether keys in the slots of other shards are dropped, and not offered to their owners.
    pub(crate) drops_foreign_keys: bool,
    lost: Option<Box<SlotSet>>,
    /// The reported slots, while a replica may have newer data than this node has loaded.
    pub(crate) unadopted: Option<Box<SlotSet>>,
}

impl SlotReport {
    /// Records that the driver will report the slots that have keys.
    pub(crate) const fn begin(&mut self) {
        self.is_outstanding = true;
    }

    /// Records that other nodes have taken `slots` from this node.
    pub(crate) fn handle_lost(&mut self, slots: &SlotSet) {
        if let Some(unadopted) = &mut self.unadopted {
            unadopted.subtract(slots);
        }
        if self.is_outstanding {
            self.lost.get_or_insert_default().union_with(slots);
        }
    }

    /// Ends the wait for the report. Returns the slots that were lost during the wait.
    pub(crate) fn finish(&mut self) -> SlotSet {
        (self.is_outstanding, self.is_distrusted) = (false, false);
        self.lost.take().map(|slots| *slots).unwrap_or_default()
    }
}
