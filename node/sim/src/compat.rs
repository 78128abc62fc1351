//! Deprecated items, kept so that existing programs compile.
#![allow(deprecated)]

use crate::{DiskFaultRun, Fsync, InjectedBug, OperatorRun, Regression, SimError, TimedEvent};

#[doc(hidden)]
#[deprecated = "renamed to `Action`"]
pub use crate::Action as Act;
#[doc(hidden)]
#[deprecated = "renamed to `BuiltInScenario`"]
pub use crate::BuiltInScenario as Trouble;
#[doc(hidden)]
#[deprecated = "renamed to `InjectedBug`"]
pub use crate::InjectedBug as Sabotage;
#[doc(hidden)]
#[deprecated = "renamed to `ScenarioEvent`"]
pub use crate::ScenarioEvent as Happening;
#[doc(hidden)]
#[deprecated = "renamed to `SimError`"]
pub use crate::SimError as Stuck;

#[doc(hidden)]
#[deprecated = "renamed to `DiskFaultRun`"]
pub type DiskDay = DiskFaultRun;

#[doc(hidden)]
#[deprecated = "renamed to `OperatorRun`"]
pub type OperatorDay = OperatorRun;

#[doc(hidden)]
#[deprecated = "renamed to `Regression`"]
pub type Tale = Regression;

#[doc(hidden)]
#[deprecated = "renamed to `TimedEvent`"]
pub type Moment = TimedEvent;

impl DiskFaultRun {
    #[doc(hidden)]
    #[deprecated = "renamed to `with_bug`"]
    #[must_use]
    pub const fn sabotaged(self, bug: InjectedBug) -> Self {
        self.with_bug(bug)
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `set_fsync`"]
    pub fn promise(&mut self, fsync: Fsync) {
        self.set_fsync(fsync);
    }
}

impl OperatorRun {
    #[doc(hidden)]
    #[deprecated = "renamed to `with_bug`"]
    #[must_use]
    pub const fn sabotaged(self, bug: InjectedBug) -> Self {
        self.with_bug(bug)
    }
}

impl Regression {
    #[doc(hidden)]
    #[deprecated = "renamed to `run`"]
    pub fn play(&self, seed: u64) -> Result<(), SimError> {
        self.run(seed)
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `run_without_safeguard`"]
    pub fn play_unprevented(&self, seed: u64) -> Result<(), SimError> {
        self.run_without_safeguard(seed)
    }

    #[doc(hidden)]
    #[deprecated = "rules cannot be switched off any more"]
    pub fn play_without(&self, _: shoal_slots::Rule, seed: u64) -> Result<(), SimError> {
        self.run(seed)
    }
}
