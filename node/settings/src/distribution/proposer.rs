//! One attempt to commit a document: stages it on a majority of the voters, then writes the register.

use shoal_record::{Outcome, Position};

use super::context::Context;
use super::edition::{Edition, Revision};
use super::message::{Answer, Question};
use super::output::{Output, Timer, Topic};
use super::poll::Poll;

/// The writes and the requests of one [`Topic`].
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(super) struct Proposer {
    pub(super) poll: Poll,
    attempt: Option<Attempt>,
    /// Whether a write is pending, which may be a fence or belong to an earlier attempt.
    is_writing: bool,
}

#[derive(Clone, Debug, Eq, Hash, PartialEq)]
struct Attempt {
    /// The version of the register that the write replaces.
    base: Position,
    revision: Revision,
    step: Step,
}

#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
enum Step {
    Staging,
    /// A voter has had no room, and [`Timer::Fence`] is running.
    Crowded,
    /// No other proposer has made room in time.
    Fencing,
    Writing,
    /// The write was not sent, and waits for a retry.
    Paused,
    Ended(Outcome),
}

/// The result of an attempt.
pub(super) enum Verdict {
    Committed(Revision),
    /// The document is not committed, and never will be through this attempt.
    Rejected,
    Unknown,
}

impl Proposer {
    pub(super) const fn new(topic: Topic) -> Self {
        Self {
            poll: Poll::new(topic),
            attempt: None,
            is_writing: false,
        }
    }

    pub(super) fn start(&mut self, base: Position, edition: Edition) {
        let (revision, step) = (edition.revision(), Step::Staging);
        self.poll.start(Question::Stage(base, edition));
        self.attempt = Some(Attempt {
            base,
            revision,
            step,
        });
    }

    pub(super) fn stop(&mut self) {
        self.poll.stop();
        self.attempt = None;
    }

    /// Returns whether the attempt has sent its write, which may then apply.
    pub(super) fn has_written(&self) -> bool {
        self.step() == Some(Step::Writing)
    }

    pub(super) fn needs_retry(&self) -> bool {
        self.poll.needs_retry() || self.step() == Some(Step::Paused)
    }

    pub(super) fn retry(&mut self) {
        self.poll.retry();
        self.replace_step(Step::Paused, Step::Staging);
    }

    pub(super) fn handle_fence_timer(&mut self) {
        self.replace_step(Step::Crowded, Step::Fencing);
    }

    pub(super) fn handle_written(&mut self, outcome: Option<Outcome>) {
        self.is_writing = false;
        self.replace_step(Step::Writing, outcome.map_or(Step::Paused, Step::Ended));
    }

    /// Continues the attempt, and returns its result once it has one.
    pub(super) fn advance(&mut self, cx: &mut Context) -> Option<Verdict> {
        let attempt = self.attempt.as_ref()?;
        let register = cx.facts.record.as_ref().map(|it| it.register);
        let is_named =
            cx.facts.committed() == Some(attempt.revision) && register != Some(attempt.base);
        let verdict = match attempt.step {
            Step::Writing => return None,
            Step::Ended(Outcome::Applied(_)) => Verdict::Committed(attempt.revision),
            Step::Ended(Outcome::Unknown) if is_named => Verdict::Committed(attempt.revision),
            Step::Ended(Outcome::Unknown) => Verdict::Unknown,
            Step::Ended(Outcome::Rejected) => Verdict::Rejected,
            _ if register != Some(attempt.base) => Verdict::Rejected,
            Step::Paused => return None,
            Step::Staging | Step::Crowded | Step::Fencing => {
                self.stage(cx);
                return None;
            }
        };
        self.stop();
        Some(verdict)
    }

    fn stage(&mut self, cx: &mut Context) {
        let (Some(attempt), Some(record)) = (&mut self.attempt, cx.facts.record.clone()) else {
            return;
        };
        let is_staged = record.has_majority(|voter| self.poll.is_done(voter));
        if !self.is_writing && (is_staged || attempt.step == Step::Fencing) {
            // A fence rewrites the register's value, which decides the writes of all candidates.
            let (step, value) = match is_staged {
                true => (Step::Writing, Some(attempt.revision)),
                false => (Step::Staging, record.committed),
            };
            (attempt.step, self.is_writing) = (step, true);
            return cx.push(Output::Write(self.poll.topic, attempt.base, value));
        }
        let is_full = |voter| self.poll.answer(voter) == Some(&Answer::NoRoom);
        if attempt.step == Step::Staging && record.voters.iter().any(is_full) {
            attempt.step = Step::Crowded;
            cx.push(Output::Start(Timer::Fence));
        }
        let me = cx.me;
        self.poll.ask(record.online_voters.iter().chain([&me]), cx);
    }

    /// Checks the state, and that an attempt is running exactly if the owner `is_proposing`.
    pub(super) fn check_invariants(&self, is_proposing: bool) {
        self.poll.check_invariants();
        // An attempt without an owner could commit an edit whose failure was already reported.
        assert_eq!(self.attempt.is_some(), is_proposing);
        let Some(attempt) = &self.attempt else {
            return;
        };
        // Answers to another question would let the register name a document that no voter has.
        assert!(matches!(
            self.poll.question(),
            Some(Question::Stage(base, edition))
                if *base == attempt.base && edition.revision() == attempt.revision
        ));
        // Only the outcome of a pending write ends this step.
        assert!(attempt.step != Step::Writing || self.is_writing);
    }

    fn step(&self) -> Option<Step> {
        self.attempt.as_ref().map(|it| it.step)
    }

    fn replace_step(&mut self, old: Step, new: Step) {
        if let Some(attempt) = self.attempt.as_mut().filter(|it| it.step == old) {
            attempt.step = new;
        }
    }
}
