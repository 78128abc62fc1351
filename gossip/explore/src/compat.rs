//! Deprecated items, kept so that existing programs compile.

use crate::{Counterexample, Scenario};

#[doc(hidden)]
#[deprecated = "renamed to `Command`"]
pub use crate::Command as Order;
#[doc(hidden)]
#[deprecated = "renamed to `NodeName`"]
pub use crate::NodeName as Who;

#[doc(hidden)]
#[deprecated = "renamed to `Counterexample`"]
pub type Fault = Counterexample;

impl Scenario {
    #[doc(hidden)]
    #[deprecated = "renamed to `primary_restart`"]
    #[must_use]
    pub fn return_of_the_primary(tries: u8) -> Self {
        Self::primary_restart(tries)
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `voter_restart`"]
    #[must_use]
    pub fn forgetful_voter(tries: u8, crashes: u8) -> Self {
        Self::voter_restart(tries, crashes)
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `reassign_failed_primary_slot`"]
    #[must_use]
    pub fn slot_of_the_dead(tries: u8) -> Self {
        Self::reassign_failed_primary_slot(tries)
    }
}
