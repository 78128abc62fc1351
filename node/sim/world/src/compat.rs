//! Deprecated methods, kept so that existing programs compile.
#![allow(deprecated)]

use shoal_observer::Message;

use crate::{InjectedBug, Options, Report, Scenario, ScenarioEvent, SimError, TimedEvent, World};

impl World {
    #[doc(hidden)]
    #[deprecated = "renamed to `is_fully_healthy`"]
    #[must_use]
    pub fn is_well(&self) -> bool {
        self.is_fully_healthy()
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `replicas_caught_up`"]
    #[must_use]
    pub fn replicas_have_everything(&self) -> bool {
        self.replicas_caught_up()
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `preconfigured`"]
    pub fn founded(seed: u64, options: Options, shards: u16) -> Result<Self, SimError> {
        Self::preconfigured(seed, options, shards)
    }
}

impl Scenario {
    #[doc(hidden)]
    #[deprecated = "renamed to `with_bug`"]
    #[must_use]
    pub const fn sabotaged(self, bug: InjectedBug) -> Self {
        self.with_bug(bug)
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `run_with_observer`"]
    pub fn run_and_show(
        &self,
        on_event: &mut dyn FnMut(&TimedEvent),
        show: &mut dyn FnMut(Message),
    ) -> Report {
        self.run_with_observer(on_event, show)
    }
}

impl ScenarioEvent {
    /// Returns the description without the affected nodes, or `""` if it is not a fixed text.
    #[doc(hidden)]
    #[deprecated(note = "use `Display` of this type or of `shoal_observer::Event`")]
    #[must_use]
    pub const fn phrase(&self) -> &'static str {
        match self {
            Self::Suspected(_) => "suspected by some",
            Self::Failed(_) => "failed, says a majority",
            Self::Recovered(_) => "reachable again",
            Self::Promoted(_) => "primary now",
            Self::Replaced(_) => "no primary any more",
            Self::Well => "all is well: the nodes agree, and replicas are connected",
            Self::Done(_)
            | Self::Refused(..)
            | Self::Noted(..)
            | Self::Stands(_)
            | Self::Voted(_)
            | Self::Served(_)
            | Self::Autopilot(..)
            | Self::NoFailover(_)
            | Self::WritesChecked { .. } => "",
        }
    }
}

impl crate::BuiltInScenario {
    #[doc(hidden)]
    #[deprecated = "lacks the later scenarios; use `all`"]
    pub const ALL: [Self; 10] = [
        Self::KillOne,
        Self::KillHalf,
        Self::Partition,
        Self::Flapping,
        Self::RollingRestart,
        Self::SlowDisk,
        Self::SlowLink,
        Self::ClockJump,
        Self::Reshard,
        Self::BadDay,
    ];
}
