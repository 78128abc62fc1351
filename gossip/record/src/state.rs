//! The state that a node must store durably.

use alloc::sync::Arc;

use crate::change::Key;
use crate::record::{Record, Token};

/// The durable state of an [`Agreement`](crate::Agreement).
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub struct State {
    pub(crate) token: Token,
    pub(crate) replica: Option<Replica>,
}

impl State {
    /// Creates the state of a node that has stored nothing. `token` must be random.
    #[must_use]
    pub const fn new(token: Token) -> Self {
        Self {
            token,
            replica: None,
        }
    }
}

/// A node's relation to its record.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub(crate) enum Binding {
    /// The node has not accepted the record, but takes part in the agreement. A voter that refuses
    /// a new record can thus help to disable it.
    Unbound,
    Bound,
    /// An operator has detached the node from the record.
    Abandoned,
}

/// A node's copies of one record.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(crate) struct Replica {
    pub(crate) binding: Binding,
    /// The greatest term that the node has seen. A node votes only when its term grows, so it need
    /// not store for whom it voted.
    pub(crate) term: u64,
    pub(crate) committed: Arc<Record>,
    /// A copy with a greater stamp than `committed`.
    pub(crate) uncommitted: Option<Arc<Record>>,
    /// The key and base version of this node's last proposal, while that proposal may still apply.
    pub(crate) undecided: Option<(Key, u64)>,
}

impl Replica {
    pub(crate) fn new(committed: Arc<Record>) -> Self {
        Self {
            binding: Binding::Unbound,
            term: committed.stamp.term,
            committed,
            uncommitted: None,
            undecided: None,
        }
    }

    pub(crate) fn is_active(&self) -> bool {
        self.binding != Binding::Abandoned && self.committed.is_active()
    }

    /// Returns whether the node has abandoned a record, and no successor of it is active.
    pub(crate) fn is_abandoned(&self) -> bool {
        self.binding == Binding::Abandoned
            || !self.committed.is_active() && self.committed.is_unfinished_successor()
    }

    /// Returns the copy with the greatest stamp.
    pub(crate) fn latest(&self) -> &Arc<Record> {
        self.uncommitted.as_ref().unwrap_or(&self.committed)
    }

    /// Keeps `copy` if it has the greatest stamp. Returns whether it does.
    pub(crate) fn store(&mut self, copy: &Arc<Record>) -> bool {
        let is_newer = copy.stamp > self.latest().stamp;
        if is_newer {
            self.uncommitted = Some(Arc::clone(copy));
        }
        is_newer
    }

    /// Replaces the committed record with a later version.
    pub(crate) fn commit(&mut self, record: Arc<Record>) {
        self.term = self.term.max(record.stamp.term);
        self.uncommitted.take_if(|copy| copy.stamp <= record.stamp);
        self.undecided
            .take_if(|(key, base)| record.version_of(*key) > *base || !record.is_active());
        self.committed = record;
    }

    /// Returns whether the uncommitted copy succeeds the committed one, and the term covers both.
    pub(crate) fn has_ordered_copies(&self) -> bool {
        let (committed, latest) = (&self.committed, self.latest());
        let is_ordered = self.uncommitted.is_none() || latest.stamp > committed.stamp;
        is_ordered && latest.id == committed.id && latest.stamp.term <= self.term
    }
}
