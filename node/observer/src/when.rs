//! The time of a change that the observer detects by comparing two observations.

/// The time in milliseconds between two observations from which a change between them has no exact
/// time. The observer polls more often than that, unless it is paused or a request times out.
const ACCURACY_MS: u64 = 2000;
/// The time in milliseconds after a gap during which the replies that it delayed still arrive.
const SETTLING_MS: u64 = 1000;

/// The range of Unix times, in milliseconds, in which a change occurred.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct When {
    /// `None` if the change precedes all observations.
    pub(crate) earliest: Option<u64>,
    pub(crate) latest: u64,
}

impl When {
    /// Returns the time of a change that had not occurred at `earliest`, and had at `latest`. A
    /// short range counts as the exact time `latest`.
    pub(crate) fn between(earliest: Option<u64>, latest: u64) -> Self {
        match earliest {
            Some(earliest) if latest.saturating_sub(earliest) < ACCURACY_MS => latest.into(),
            _ => Self { earliest, latest },
        }
    }

    pub(crate) fn is_exact(self) -> bool {
        self.earliest == Some(self.latest)
    }

    /// Returns the timestamp of the change's event. Prefers the lower bound, because the upper one
    /// usually depends on when the observer ran.
    pub(crate) fn timestamp(self) -> u64 {
        self.earliest.unwrap_or(self.latest)
    }
}

impl From<u64> for When {
    fn from(at: u64) -> Self {
        let earliest = Some(at);
        Self {
            earliest,
            latest: at,
        }
    }
}

/// The times at which one aspect of the cluster was observed.
#[derive(Debug, Default)]
pub(crate) struct Observations {
    last: Option<u64>,
    /// The start and the end of the latest period without observations.
    gap: Option<(u64, u64)>,
}

impl Observations {
    /// Records an observation at `at`, and returns the time of any change that it shows.
    pub(crate) fn record(&mut self, at: u64) -> When {
        let when = When::between(self.last.replace(at), at);
        if let Some(start) = when.earliest.filter(|_| !when.is_exact()) {
            self.gap = Some((start, at));
        }
        match self.gap {
            Some((start, _)) if self.follows_gap(at) => When::between(Some(start), at),
            _ => when,
        }
    }

    /// Returns `true` if a change that is detected at `at` may have occurred during a gap.
    pub(crate) fn follows_gap(&self, at: u64) -> bool {
        self.gap
            .is_some_and(|(_, end)| at.saturating_sub(end) < SETTLING_MS)
    }
}
