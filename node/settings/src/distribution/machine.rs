//! The state machine that a driver runs.

use std::collections::VecDeque;

use bytes::Bytes;
use shoal_record::Outcome;
use shoal_slots::NodeId;

use super::applier::{Applied, Applier};
use super::context::Context;
use super::copies::Copies;
use super::edition::{Edition, Revision};
use super::editor::{Edited, Editor};
use super::error::{Obstacle, Refusal};
use super::facts::Facts;
use super::fetcher::Fetcher;
use super::freshness::Freshness;
use super::gate::Gate;
use super::keeper::Keeper;
use super::message::{Answer, Part, Question, Request, Response};
use super::offer::Offer;
use super::output::{Output, Timer, Topic};
use super::publisher::Publisher;
use super::store::Store;
use super::withdrawal::Withdrawal;

/// One node's part in committing and spreading documents.
///
/// After each call, the driver drains [`poll_output`](Self::poll_output), and checks
/// [`refusal`](Self::refusal), [`refuses_logins`](Self::refuses_logins),
/// [`holds_clients`](Self::holds_clients) and [`needs_retry`](Self::needs_retry).
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub struct Distribution {
    cx: Context,
    keeper: Keeper,
    fetcher: Fetcher,
    users: Applier,
    libraries: Applier,
    gate: Gate,
    freshness: Freshness,
    editor: Editor,
    publisher: Publisher,
    offer: Offer,
    withdrawal: Withdrawal,
}

impl Distribution {
    /// Creates the state of a node that is starting with the file `store`. Call
    /// [`Self::handle_facts`] next.
    #[must_use]
    pub fn new(me: NodeId, store: Store) -> Self {
        Self {
            cx: Context {
                me,
                facts: Facts::default(),
                outputs: VecDeque::new(),
            },
            keeper: Keeper::new(store),
            fetcher: Fetcher::new(),
            users: Applier::default(),
            libraries: Applier::default(),
            gate: Gate::new(),
            freshness: Freshness::new(),
            editor: Editor::new(),
            publisher: Publisher::new(),
            offer: Offer::default(),
            withdrawal: Withdrawal::new(),
        }
    }

    /// Returns the next action for the driver.
    #[must_use]
    pub fn poll_output(&mut self) -> Option<Output> {
        self.cx.outputs.pop_front()
    }

    /// Returns the reason why the node must not serve clients, if there is one.
    #[must_use]
    pub const fn refusal(&self) -> Option<Refusal> {
        self.gate.refusal
    }

    /// Returns whether the node must admit no login, because the cluster may have revoked it without
    /// this node's knowledge. Clients that have logged in before may stay.
    #[must_use]
    pub fn refuses_logins(&self) -> bool {
        self.gate.is_overdue() && self.users.applied.is_some() || self.freshness.is_expired()
    }

    /// Returns whether the check from [`Self::begin_check`] is running. No client may run a command
    /// meanwhile. If the node [refuses logins](Self::refuses_logins) afterward, it must close them.
    #[must_use]
    pub fn holds_clients(&self) -> bool {
        self.freshness.holds_clients()
    }

    /// Returns the reason why this node, as the lowest online voter, cannot make the first document.
    #[must_use]
    pub const fn obstacle(&self) -> Option<&Obstacle> {
        self.publisher.obstacle.as_ref()
    }

    /// Returns the last version that this node has both saved and applied, or 0 if there is none.
    #[must_use]
    pub fn version(&self) -> u64 {
        let revision = self.users.applied.min(self.keeper.saved());
        revision.map_or(0, Revision::version)
    }

    /// Returns the version whose libraries this node has applied since it became a primary, or 0.
    #[must_use]
    pub fn libraries_version(&self) -> u64 {
        self.libraries.applied.map_or(0, Revision::version)
    }

    /// Returns the local settings that this node has offered for the first document, if `edition` is
    /// about to replace them. Any local change since that offer is missing from `edition`.
    #[must_use]
    pub fn offered(&self, edition: &Edition) -> Option<Bytes> {
        self.offer.base(edition).cloned()
    }

    /// Starts an edit, which ends with [`Output::Finish`]. Returns `false` while another edit is
    /// running.
    pub fn begin_edit(&mut self, part: Part) -> bool {
        let has_begun = self.editor.begin(part, &mut self.cx);
        self.advance();
        has_begun
    }

    /// Handles a change in the node's knowledge of its cluster. `me` changes if the node is reset.
    pub fn handle_facts(&mut self, me: NodeId, facts: Facts) {
        if (facts.cluster.as_ref()).is_some_and(|it| self.keeper.enter(it)) {
            self.users.reset();
            self.libraries.reset();
            self.offer.forget();
            self.fetcher.poll.stop();
            self.editor.copies = Copies::default();
        }
        // A replica's libraries are those of its primary, which may lag.
        if !facts.is_primary {
            self.libraries.reset();
        }
        (self.cx.me, self.cx.facts) = (me, facts);
        self.gate.handle_facts(&mut self.cx);
        self.advance();
    }

    /// Begins to check that the document in force is current. Call this after a freeze or a partition,
    /// in which this node may have been flagged as failing, and so may have missed edits.
    pub fn begin_check(&mut self) {
        self.freshness.begin_check(&mut self.cx);
        self.advance();
    }

    /// Handles a request from another node, or from this one. Exactly one [`Output::Respond`] with
    /// the number `asker` follows.
    pub fn handle_request(&mut self, asker: u64, request: Request) {
        let cx = &mut self.cx;
        let is_undecided = (cx.facts.record.as_ref()).is_some_and(|it| it.is_changing_voters);
        let record = cx.facts.record.as_ref().map(|record| record.position);
        let answer = match request.question {
            // Other voters may have committed edits that no majority of the listed ones knows of.
            Question::Version(_) if is_undecided => Some(Answer::Undecided),
            Question::Version(id) => (record.filter(|it| it.id == id))
                .map(|it| Answer::Version(it.version, self.keeper.newest_base(id))),
            _ if cx.facts.cluster != Some(request.cluster) => None,
            question => {
                self.handle_question(asker, question);
                return self.advance();
            }
        };
        cx.respond(asker, answer.unwrap_or(Answer::Declined));
    }

    /// Handles the result of an [`Output::Send`].
    pub fn handle_response(&mut self, from: NodeId, topic: Topic, response: Response) {
        let poll = match topic {
            Topic::Startup => &mut self.gate.poll,
            Topic::Refresh => &mut self.freshness.poll,
            Topic::Fetch => &mut self.fetcher.poll,
            Topic::Edit => &mut self.editor.proposer.poll,
            Topic::Publish => &mut self.publisher.proposer.poll,
            Topic::Withdraw => &mut self.withdrawal.poll,
        };
        poll.handle_answer(from, response.0);
        self.advance();
    }

    /// Handles the result of an [`Output::Save`].
    pub fn handle_saved(&mut self, is_durable: bool) {
        self.keeper.handle_saved(is_durable, &mut self.cx);
        self.advance();
    }

    /// Handles the result of an [`Output::Write`], which is `None` if the write was not sent. Pass
    /// the facts that show the outcome first.
    pub fn handle_written(&mut self, topic: Topic, outcome: Option<Outcome>) {
        match topic {
            Topic::Publish => self.publisher.proposer.handle_written(outcome),
            Topic::Withdraw => self.withdrawal.is_writing = false,
            _ => self.editor.proposer.handle_written(outcome),
        }
        self.advance();
    }

    /// Handles the result of an [`Output::Export`], which is `None` after a failure.
    pub fn handle_exported(&mut self, document: Option<Bytes>) {
        self.offer.handle_exported(document, &mut self.cx);
    }

    /// Handles the result of an [`Output::Edit`].
    pub fn handle_edited(&mut self, edited: Edited) {
        self.editor.handle_edited(edited, &mut self.cx);
        self.advance();
    }

    /// Handles the result of an [`Output::Apply`].
    pub fn handle_applied(&mut self, result: Applied) {
        self.users.handle_result(result);
        if self.users.applied.is_some() {
            self.offer.forget();
        }
        self.advance();
    }

    /// Handles the result of an [`Output::ApplyLibraries`].
    pub fn handle_libraries_applied(&mut self, result: Applied) {
        self.libraries.handle_result(result);
        self.advance();
    }

    /// Handles the end of a timer that [`Output::Start`] has started.
    pub fn handle_timer(&mut self, timer: Timer) {
        match timer {
            Timer::Startup => self.gate.handle_timer(),
            Timer::Expiry => self.freshness.handle_expiry_timer(),
            Timer::Check => self.freshness.handle_check_timer(),
            Timer::Fetch => self.fetcher.handle_timer(),
            Timer::Commit => self.editor.handle_commit_timer(&mut self.cx),
            Timer::Confirm => self.editor.handle_confirm_timer(&mut self.cx),
            Timer::Copies => self.editor.copies = Copies::default(),
            Timer::Fence => {
                self.editor.proposer.handle_fence_timer();
                self.publisher.proposer.handle_fence_timer();
            }
        }
        self.advance();
    }

    /// Returns whether something has failed or was declined. The driver must then call
    /// [`Self::retry`], after a delay that grows while this remains so.
    #[must_use]
    pub fn needs_retry(&self) -> bool {
        self.keeper.has_failed
            || self.users.has_failed
            || self.libraries.has_failed
            || self.gate.poll.needs_retry()
            || self.freshness.poll.needs_retry()
            || self.fetcher.needs_retry(&self.cx)
            || self.editor.proposer.needs_retry()
            || self.publisher.needs_retry()
            || self.withdrawal.is_paused
    }

    /// Repeats everything that has failed or was declined.
    pub fn retry(&mut self) {
        self.keeper.has_failed = false;
        self.users.has_failed = false;
        self.libraries.has_failed = false;
        self.gate.poll.retry();
        self.freshness.poll.retry();
        self.fetcher.retry(&self.cx);
        self.editor.proposer.retry();
        self.publisher.retry();
        self.withdrawal.is_paused = false;
        self.advance();
    }

    /// Handles a question from a node of this cluster.
    fn handle_question(&mut self, asker: u64, question: Question) {
        let answer = match (question, self.keeper.current()) {
            (Question::Stage(base, edition), _) => {
                return self.keeper.stage(asker, base, edition, &mut self.cx);
            }
            (Question::Survey, None) => return self.offer.handle_survey(asker, &mut self.cx),
            (Question::Survey, Some(current)) => Some(Answer::Offer(current.revision())),
            (Question::Fetch(revision), _) => {
                let exported = self.offer.exported.as_ref();
                let offered = exported.filter(|it| it.revision() == revision);
                let edition = self.keeper.store().get(revision).or(offered);
                edition.cloned().map(Answer::Edition)
            }
            (Question::Confirm(version, part), _) => {
                self.is_in_force(version, part).then_some(Answer::Done)
            }
            (Question::Version(_), _) => None,
        };
        self.cx.respond(asker, answer.unwrap_or(Answer::Declined));
    }

    /// Returns whether `version` or a later one is in this node's record and file, and in force.
    fn is_in_force(&self, version: u64, part: Part) -> bool {
        let includes_version = |revision: Option<Revision>| {
            let known = revision.zip(self.cx.facts.committed());
            known.is_some_and(|(it, committed)| {
                it.version >= version && (it == committed || it.version < committed.version)
            })
        };
        let has_part = match part {
            Part::Users => true,
            Part::Options => !self.users.is_partial,
            Part::Libraries => {
                !self.cx.facts.is_primary || includes_version(self.libraries.applied)
            }
        };
        includes_version(self.keeper.saved()) && includes_version(self.users.applied) && has_part
    }

    fn advance(&mut self) {
        self.follow_register();
        self.apply();
        self.editor.advance(&self.keeper, &mut self.cx);
        self.publisher.advance(&mut self.cx);
        let has_document = self.keeper.current().is_some();
        (self.withdrawal).advance(has_document, &self.fetcher.poll, &mut self.cx);
        self.check_invariants();
    }

    /// Obtains and saves the document that the register names.
    fn follow_register(&mut self) {
        if let Some(edition) = self.fetcher.take_fetched() {
            self.adopt(edition);
        }
        if let Some(edition) = self.keeper.take_decided(&self.cx) {
            self.adopt(edition);
        }
        let cx = &mut self.cx;
        let must_fetch = cx.facts.cluster.is_some() && self.keeper.committed(cx).is_none();
        let missing = cx.facts.committed().filter(|_| must_fetch);
        self.fetcher.advance(missing, cx);
        self.keeper.advance(cx);
    }

    fn adopt(&mut self, edition: Edition) {
        if let Some(before) = self.keeper.current() {
            (self.editor.copies).record(before.clone(), edition.revision());
            self.cx.push(Output::Start(Timer::Copies));
        }
        self.fetcher.poll.stop();
        self.keeper.adopt(edition);
    }

    /// Puts the current document in force, and decides whether to serve clients.
    fn apply(&mut self) {
        let (cx, current) = (&mut self.cx, self.keeper.current());
        cx.outputs
            .extend(self.users.advance(current).map(Output::Apply));
        let users = self.gate.check_users(&self.keeper, self.users.applied, cx);
        self.freshness.advance(&self.keeper, self.users.applied, cx);
        // The dataset may have newer libraries than an outdated document.
        let newest = match cx.facts.committed() {
            Some(_) => self.keeper.committed(cx),
            None => current,
        };
        let wanted = newest.filter(|_| users.is_ok() && cx.facts.is_primary);
        let started = self.libraries.advance(wanted);
        cx.outputs.extend(started.map(Output::ApplyLibraries));
        let is_untried = |it: &Edition| Some(it.revision()) != self.libraries.tried;
        self.gate.update(users, wanted.is_some_and(is_untried));
    }

    /// In debug builds, panics if the state contradicts itself, or due work has not been started.
    fn check_invariants(&self) {
        if !cfg!(debug_assertions) {
            return;
        }
        self.keeper.check_invariants();
        self.users.check_invariants(self.keeper.current());
        self.libraries.check_invariants(None);
        assert!(self.cx.facts.is_primary || self.libraries.applied.is_none());
        self.gate.check_invariants();
        self.freshness.poll.check_invariants();
        self.fetcher.poll.check_invariants();
        self.editor.check_invariants();
        self.publisher.check_invariants();
        self.withdrawal.poll.check_invariants();
        if let Some(cluster) = &self.cx.facts.cluster {
            let store = self.keeper.store();
            // The users of another cluster must never be in force.
            assert_eq!(store.cluster, *cluster);
            // A committed document that stayed a candidate could be discarded with its last copy.
            let stored = self.cx.facts.committed().and_then(|named| store.get(named));
            assert!(stored.is_none() || stored == self.keeper.current());
        }
    }
}
