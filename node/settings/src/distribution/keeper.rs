//! A node's stored documents: stages candidates, adopts the committed one, and saves the file.

use shoal_record::{Position, RecordId};

use super::context::Context;
use super::edition::{Edition, Revision};
use super::message::Answer;
use super::output::Output;
use super::store::Store;

/// The maximum number of requests that wait for a save or for an export.
pub(super) const WAITERS_MAX: usize = 1024;

#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(super) struct Keeper {
    store: Store,
    /// The committed document in the file.
    saved: Option<Revision>,
    /// The askers that wait for the next save. `Some` if the store has unsaved changes.
    unsaved: Option<Vec<u64>>,
    /// The committed document in the running save, and the askers that wait for that save.
    saving: Option<(Option<Revision>, Vec<u64>)>,
    /// Whether the next save waits for a retry.
    pub(super) has_failed: bool,
}

impl Keeper {
    pub(super) fn new(store: Store) -> Self {
        Self {
            saved: store.current.as_ref().map(Edition::revision),
            store,
            unsaved: None,
            saving: None,
            has_failed: false,
        }
    }

    pub(super) const fn store(&self) -> &Store {
        &self.store
    }

    pub(super) const fn current(&self) -> Option<&Edition> {
        self.store.current.as_ref()
    }

    pub(super) const fn saved(&self) -> Option<Revision> {
        self.saved
    }

    /// Returns the document that the register names, if this node has it.
    pub(super) fn committed(&self, cx: &Context) -> Option<&Edition> {
        let is_named = |it: &&Edition| Some(it.revision()) == cx.facts.committed();
        self.current().filter(is_named)
    }

    /// Returns the newest version of the register of `record` that a candidate is to replace.
    pub(super) fn newest_base(&self, record: RecordId) -> Option<u64> {
        let bases = self.store.staged.iter().map(|(base, _)| base);
        bases
            .filter(|it| it.id == record)
            .map(|it| it.version)
            .max()
    }

    /// Discards the documents of another cluster. Returns whether the cluster has changed.
    pub(super) fn enter(&mut self, cluster: &str) -> bool {
        let is_other = self.store.cluster != cluster;
        if is_other {
            self.store = Store::default();
            self.store.cluster = cluster.into();
            self.saved = None;
            if let Some((revision, _)) = &mut self.saving {
                *revision = None;
            }
        }
        is_other
    }

    /// Stores a candidate, and responds once it is durable.
    pub(super) fn stage(&mut self, asker: u64, base: Position, edition: Edition, cx: &mut Context) {
        let is_outdated = (cx.facts.record.as_ref()).is_some_and(|it| it.register > base);
        let is_crowded = (self.unsaved.as_ref()).is_some_and(|it| it.len() >= WAITERS_MAX);
        if is_outdated || is_crowded {
            return cx.respond(asker, Answer::Declined);
        }
        let staged = &mut self.store.staged;
        let candidate = (base, edition);
        if !staged.contains(&candidate) {
            if staged.len() >= Store::MAX_STAGED {
                return cx.respond(asker, Answer::NoRoom);
            }
            staged.push(candidate);
        } else if self.unsaved.is_none() && self.saving.is_none() {
            return cx.respond(asker, Answer::Done);
        }
        self.unsaved.get_or_insert_default().push(asker);
    }

    /// Makes a document that the register has named the current one.
    pub(super) fn adopt(&mut self, edition: Edition) {
        self.store.current = Some(edition);
        self.unsaved.get_or_insert_default();
    }

    /// Returns the staged document that the register names, unless it is the current one already.
    /// Discards every candidate whose write is decided, and no other: a write can still apply after
    /// its proposer has crashed.
    pub(super) fn take_decided(&mut self, cx: &Context) -> Option<Edition> {
        let record = cx.facts.record.as_ref()?;
        let is_own = cx.facts.cluster.is_some();
        let missing = record.committed.filter(|_| self.committed(cx).is_none());
        let named = missing.and_then(|it| self.store.get(it)).cloned();
        (self.store.staged).retain(|(base, _)| *base >= record.register || !is_own);
        named.filter(|_| is_own)
    }

    /// Starts the next save, if one is due.
    pub(super) fn advance(&mut self, cx: &mut Context) {
        let may_save = self.saving.is_none() && !self.has_failed;
        if let Some(askers) = self.unsaved.take_if(|_| may_save) {
            self.saving = Some((self.current().map(Edition::revision), askers));
            cx.push(Output::Save(self.store.clone()));
        }
    }

    pub(super) fn handle_saved(&mut self, is_durable: bool, cx: &mut Context) {
        let Some((revision, askers)) = self.saving.take() else {
            return;
        };
        let answer = if is_durable {
            self.saved = revision;
            Answer::Done
        } else {
            self.has_failed = true;
            self.unsaved.get_or_insert_default();
            Answer::Declined
        };
        for asker in askers {
            cx.respond(asker, answer.clone());
        }
    }

    pub(super) fn check_invariants(&self) {
        assert!(self.store.staged.len() <= Store::MAX_STAGED);
        match (&self.unsaved, &self.saving, self.current()) {
            (Some(askers), saving, _) => {
                assert!(askers.len() <= WAITERS_MAX);
                assert!(saving.is_some() || self.has_failed);
            }
            (None, Some((saving, _)), Some(current)) => {
                assert_eq!(*saving, Some(current.revision()))
            }
            (None, None, Some(current)) => assert_eq!(self.saved, Some(current.revision())),
            (None, _, None) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use shoal_slots::NodeId;

    use super::super::facts::Facts;
    use super::*;

    #[test]
    fn save_that_ends_in_another_cluster_counts_as_no_version() {
        let mut cx = Context {
            me: NodeId::ZERO,
            facts: Facts::default(),
            outputs: [].into(),
        };
        let revision = Revision::from_register(format!("2 {}", "a".repeat(64)).as_bytes());
        assert!(revision.is_some());
        let mut keeper = Keeper::new(Store::default());
        keeper.saving = Some((revision, Vec::new()));
        assert!(keeper.enter("other"));
        keeper.handle_saved(true, &mut cx);
        assert_eq!(keeper.saved(), None);
    }
}
