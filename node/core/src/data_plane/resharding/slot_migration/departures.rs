//! Keeps a replica from reporting keys as missing that have moved to another shard.
//!
//! The deletions arrive in the replication stream, and can overtake the cluster view that explains
//! them. In between, the replica redirects reads of missing keys to its primary, which knows the
//! owner. An outdated entry therefore costs a redirection, but never causes a wrong reply.

use shoal_resp::Args;
use shoal_slots::{ClusterView, Role, Slot, SlotSet};

use crate::cluster_request;
use crate::data_plane::base::is_word;

/// The slots whose keys are leaving according to the stream, but not yet according to the view.
#[derive(Debug, Default)]
pub(crate) struct Departures {
    slots: Option<Box<SlotSet>>,
}

impl Departures {
    #[inline]
    pub(crate) const fn is_empty(&self) -> bool {
        self.slots.is_none()
    }

    pub(crate) fn contains(&self, slot: Slot) -> bool {
        self.slots.as_ref().is_some_and(|it| it.contains(slot))
    }

    pub(crate) fn add(&mut self, slots: &SlotSet, view: &ClusterView) {
        self.slots.get_or_insert_default().union_with(slots);
        self.handle_view(view);
    }

    pub(super) fn remove(&mut self, slots: &SlotSet) {
        self.slots.take_if(|rest| {
            rest.subtract(slots);
            rest.is_empty()
        });
    }

    /// Handles a `CLUSTER SETSLOT` from the primary.
    pub(crate) fn handle_set_slot(&mut self, args: Args<'_>, view: &ClusterView) {
        let slots = cluster_request::slot(args.get(2)).into_iter().collect();
        let is = |index, word| args.get(index).is_some_and(|arg| is_word(arg, word));
        if is(3, "migrating") {
            self.add(&slots, view);
        } else if is(3, "stable") || view.my_primary().is_some_and(|it| is(4, it.id.as_str())) {
            self.remove(&slots);
        }
    }

    /// Removes the slots for which `view` already redirects reads of missing keys.
    pub(super) fn handle_view(&mut self, view: &ClusterView) {
        self.slots.take_if(|slots| {
            **slots = slots.intersection(&view.my_slots());
            for (slot, _) in view.table().migrations() {
                slots.remove(slot);
            }
            slots.is_empty() || view.my_role() == Role::Primary
        });
    }
}
