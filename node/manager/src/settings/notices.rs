//! The failures that last, for the log and for `CLUSTER INFO`.

use core::time::Duration;
use std::collections::BTreeMap;

use shoal_core::LogLevel;
use shoal_slots::Instant;

use crate::context::Context;

/// Most failures end by themselves, such as those during a short load. They are logged only if they
/// recur after this time.
const PATIENCE: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(super) struct Notices {
    /// The reason for each failing activity, and the time from which to log it unless that is done.
    failures: BTreeMap<Activity, (String, Option<Instant>)>,
}

#[derive(Clone, Copy, Eq, Ord, PartialEq, PartialOrd)]
pub(super) enum Activity {
    Save,
    Apply,
    Libraries,
    Publish,
}

impl Notices {
    /// Records the result of an activity, and logs a lasting failure once.
    pub(super) fn set(&mut self, cx: &mut Context, activity: Activity, failure: Option<String>) {
        let Some(reason) = failure else {
            self.failures.remove(&activity);
            return;
        };
        let log_at = match activity {
            Activity::Save | Activity::Apply => cx.now,
            Activity::Libraries | Activity::Publish => cx.now + PATIENCE,
        };
        let known = self.failures.entry(activity).or_default();
        if known.0 != reason {
            *known = (reason, Some(log_at));
        }
        if known.1.take_if(|at| *at <= cx.now).is_some() {
            cx.log(LogLevel::Warning, activity.describe(&known.0));
        }
    }

    /// Returns a failure of this node to store or apply the document.
    pub(super) fn failure(&self) -> Option<String> {
        let (activity, (reason, _)) = self.failures.first_key_value()?;
        (*activity != Activity::Publish).then(|| activity.describe(reason))
    }
}

impl Activity {
    fn describe(self, reason: &str) -> String {
        match self {
            Self::Save => format!("Cannot save the shared settings in {reason}"),
            Self::Apply => format!("Cannot apply the shared settings: {reason}"),
            Self::Libraries => format!("Cannot apply the shared libraries yet: {reason}"),
            Self::Publish => format!("Cannot create the shared settings yet: {reason}"),
        }
    }
}
