//! Deprecated items, kept so that existing programs compile.

use core::net::IpAddr;

use shoal_slots::{Epoch, NodeId, Now, Slot, SlotSet};

use crate::{Cluster, Gossip, ImportError, Peer, SetSlot, UnresolvedAddress};

#[doc(hidden)]
#[deprecated = "renamed to `OpenSlot`"]
pub use crate::nodes_conf::OpenSlot as SlotMark;
#[doc(hidden)]
#[deprecated = "renamed to `Capabilities`"]
pub use crate::wire::Capabilities as Abilities;
#[doc(hidden)]
#[deprecated = "renamed to `ClusterAuth`"]
pub use shoal_slots::ClusterAuth as AuthMode;

#[doc(hidden)]
#[deprecated = "renamed to `UnresolvedAddress`"]
pub type NamedPlace = UnresolvedAddress;

impl Cluster {
    #[doc(hidden)]
    #[deprecated = "renamed to `suspected_or_failed`"]
    pub fn unwell(&self) -> impl Iterator<Item = &Peer> {
        self.suspected_or_failed()
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `failure_digest`"]
    #[must_use]
    pub const fn unwell_digest(&self) -> u64 {
        self.failure_digest()
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `suspected_or_failed_voters`"]
    pub fn unwell_voters(&self) -> impl Iterator<Item = &NodeId> {
        self.suspected_or_failed_voters()
    }
}

impl Gossip {
    #[doc(hidden)]
    #[deprecated = "renamed to `handle_dns_result`"]
    pub fn looked_up(&mut self, now: Now, target: &UnresolvedAddress, ips: &[IpAddr]) {
        self.handle_dns_result(now, target, ips);
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `set_forced_down`"]
    pub fn set_withheld(&mut self, down: bool) {
        self.set_forced_down(down);
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `clear_foreign_data`"]
    pub fn set_data_copied(&mut self) {
        self.clear_foreign_data();
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `clear_open_slots`"]
    pub fn forget_open_slots(&mut self, now: Now) {
        self.clear_open_slots(now);
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `apply_replicated_set_slot`"]
    pub fn follow_set_slot(&mut self, now: Now, slot: Slot, action: SetSlot<'_>) {
        self.apply_replicated_set_slot(now, slot, action);
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `abort_import`"]
    pub fn end_import(&mut self, now: Now, slots: &SlotSet) {
        self.abort_import(now, slots);
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `commit_import`"]
    pub fn take_import(
        &mut self,
        now: Now,
        slots: &SlotSet,
        source: &NodeId,
    ) -> Result<Epoch, ImportError> {
        self.commit_import(now, slots, source)
    }
}

#[cfg(feature = "explore")]
impl Gossip {
    #[doc(hidden)]
    #[deprecated = "renamed to `reset_rng`"]
    pub fn forget_chance(&mut self) {
        self.reset_rng();
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `expire_node_timeout`"]
    pub fn wait_is_over(&mut self, now: Now, node: &NodeId) {
        self.expire_node_timeout(now, node);
    }
}
