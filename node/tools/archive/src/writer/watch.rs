//! Detects that acknowledged writes may be gone.

use shoal_slots::Instant;

use super::report::Report;
use crate::error::{Error, Result};
use crate::target::Target;

/// Compares successive reports of the primaries.
#[derive(Default)]
pub(crate) struct Watch {
    reports: Vec<Report>,
    evicted: u64,
    /// Whether a primary's clock has ever differed from the writer's.
    pub(super) has_other_clock: bool,
    /// The cause of a possible loss that the caller has not learned of.
    loss: Option<String>,
    /// The number of possible losses so far.
    pub(super) losses: u64,
    /// The last time at which a primary was found to have fewer replicas.
    pub(super) replica_left_at: Option<Instant>,
}

impl Watch {
    /// Returns the last reports, or none before the first write.
    pub(super) fn reports(&self) -> &[Report] {
        &self.reports
    }

    pub(super) fn update(&mut self, reports: Vec<Report>, now: Instant) {
        let mut unchanged = 0;
        for new in &reports {
            self.has_other_clock |= new.has_other_clock;
            let Some(old) = self.reports.iter().find(|it| it.identity == new.identity) else {
                continue;
            };
            unchanged += 1;
            // `CONFIG RESETSTAT` restarts the counter.
            self.evicted += new.evicted.checked_sub(old.evicted).unwrap_or(new.evicted);
            if new.replicas.len() < old.replicas.len() {
                self.replica_left_at = Some(now);
            }
        }
        // An additional primary counts too: it may have received keys, and evicted them unobserved.
        if !self.reports.is_empty() && unchanged < reports.len().max(self.reports.len()) {
            self.lose("a primary was replaced, restarted, added or removed".into());
        }
        self.reports = reports;
    }

    /// Queries the primaries of `target`, and fails if they have evicted keys.
    pub(crate) async fn observe(&mut self, target: &mut Target) -> Result<()> {
        self.update(target.reports().await?, target.io().now());
        self.check_evictions()
    }

    /// Records that writes may be missing, and returns the corresponding error.
    pub(super) fn lose(&mut self, cause: String) -> Error {
        self.losses += 1;
        Error::Lost(self.loss.insert(cause).clone())
    }

    pub(super) const fn has_loss(&self) -> bool {
        self.loss.is_some() || self.evicted > 0
    }

    /// Fails if writes may have been lost since the last call.
    pub(super) fn take_loss(&mut self) -> Result<()> {
        self.loss.take().map_or(Ok(()), |it| Err(Error::Lost(it)))
    }

    /// Fails if any key has been evicted since the first reports.
    pub(super) const fn check_evictions(&self) -> Result<()> {
        match self.evicted {
            0 => Ok(()),
            count => Err(Error::Evicted(count)),
        }
    }
}
