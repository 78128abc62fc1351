//! The attempts to put one part of a document in force.

use super::edition::{Edition, Revision};

/// The result of an attempt to apply a document.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
pub enum Applied {
    /// The attempt has succeeded.
    Fully,
    /// The node may serve clients, but refuses some entries, and would refuse them again.
    Partly,
    /// The attempt must be repeated.
    Failed,
}

/// The progress of the users and options, or that of the libraries.
#[derive(Clone, Debug, Default, Eq, Hash, PartialEq)]
pub(super) struct Applier {
    /// The document that is in force.
    pub(super) applied: Option<Revision>,
    /// Whether the node has refused some entries of that document.
    pub(super) is_partial: bool,
    /// The document of the last attempt that has ended.
    pub(super) tried: Option<Revision>,
    /// The document of the running attempt, which is `None` if [`Self::reset`] has voided it.
    running: Option<Option<Revision>>,
    /// Whether the last attempt has failed, and waits for a retry.
    pub(super) has_failed: bool,
}

impl Applier {
    /// Returns the document to apply now, if `wanted` is not in force and no attempt is running.
    pub(super) fn advance(&mut self, wanted: Option<&Edition>) -> Option<Edition> {
        let revision = wanted.map(Edition::revision);
        self.has_failed &= revision == self.tried;
        if revision == self.applied || self.has_failed || self.running.is_some() {
            return None;
        }
        self.running = revision.map(Some);
        wanted.cloned()
    }

    pub(super) fn handle_result(&mut self, result: Applied) {
        if let Some(revision) = self.running.take().flatten() {
            self.tried = Some(revision);
            self.has_failed = result == Applied::Failed;
            if !self.has_failed {
                (self.applied, self.is_partial) = (Some(revision), result == Applied::Partly);
            }
        }
    }

    /// Requires the document to be applied again.
    pub(super) fn reset(&mut self) {
        *self = Self {
            running: self.running.map(|_| None),
            ..Self::default()
        };
    }

    /// Checks the state after [`Self::advance`], and that `wanted` is in force or about to be.
    pub(super) fn check_invariants(&self, wanted: Option<&Edition>) {
        let is_idle = self.running.is_none() && !self.has_failed;
        assert!(!is_idle || wanted.is_none_or(|it| self.applied == Some(it.revision())));
        assert!(!self.has_failed || self.running.is_none());
        assert!(!self.is_partial || self.applied.is_some());
        assert!(self.applied.is_none() || self.tried.is_some());
    }
}
