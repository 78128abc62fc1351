//! The recent changes of the document, by which a node recognizes the copy of an edit.
//!
//! Cluster clients send an edit to every node, and expect each to reply as if it were the only one.
//! An edit that fails or changes nothing is such a copy if it turns a recent document into its
//! successor. Each node accepts one copy per change, so a repeated command gets its usual reply.

use std::collections::VecDeque;

use super::edition::{Edition, Revision};

/// The maximum number of changes to remember.
const CHANGES_MAX: usize = 8;

#[derive(Clone, Debug, Default, Eq, Hash, PartialEq)]
pub(super) struct Copies {
    /// Each change for which this node has not replied yet, oldest first.
    changes: VecDeque<(Edition, Revision)>,
    /// The result of the last change for which this node has replied.
    claimed: Option<Revision>,
}

impl Copies {
    pub(super) fn record(&mut self, before: Edition, after: Revision) {
        if self.claimed == Some(after) {
            return;
        }
        if self.changes.len() == CHANGES_MAX {
            self.changes.pop_front();
        }
        self.changes.push_back((before, after));
    }

    /// Returns the latest change that has replaced a version below `version`.
    pub(super) fn before(&self, version: u64) -> Option<&(Edition, Revision)> {
        let mut changes = self.changes.iter();
        changes.rfind(|(before, _)| before.revision().version < version)
    }

    /// Notes that this node has replied for the change that leads to `after`.
    pub(super) fn claim(&mut self, after: Revision) {
        self.changes.retain(|(_, it)| *it != after);
        self.claimed = Some(after);
    }
}
