//! Deprecated items, kept so that existing programs compile.

#[cfg(feature = "explore")]
use shoal_slots::{NodeId, Now};

#[doc(hidden)]
#[deprecated = "renamed to `Command`"]
pub use crate::Command as Order;
#[doc(hidden)]
#[deprecated = "renamed to `CommandError`"]
pub use crate::CommandError as Refusal;
#[doc(hidden)]
#[deprecated = "renamed to `Reply`"]
pub use crate::Reply as Answer;

#[cfg(feature = "explore")]
impl crate::Coordinator {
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

    #[doc(hidden)]
    #[deprecated = "renamed to `expire_election_delay`"]
    pub fn delay_is_over(&mut self, now: Now) {
        self.expire_election_delay(now);
    }
}
