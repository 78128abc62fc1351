//! The steps of one edit.

use bytes::Bytes;
use shoal_record::Position;

use super::context::Context;
use super::copies::Copies;
use super::edition::{Edition, Revision};
use super::error::EditError;
use super::keeper::Keeper;
use super::message::{Answer, Part, Question};
use super::output::{Output, Timer, Topic};
use super::proposer::{Proposer, Verdict};
use super::read;

/// The effect of an edit on one document.
#[derive(Clone, Eq, Hash, PartialEq)]
#[non_exhaustive]
pub enum Edited {
    /// The edit is valid.
    Valid {
        /// The new document, which may equal the old one.
        document: Bytes,
        /// The reply for the client.
        reply: Bytes,
    },
    /// The edit cannot be applied. The client gets this reply.
    Invalid(Bytes),
}

impl core::fmt::Debug for Edited {
    /// Omits the document and the reply, which can quote a password.
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str(match self {
            Self::Valid { .. } => "Valid",
            Self::Invalid(_) => "Invalid",
        })
    }
}

#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(super) struct Editor {
    pub(super) proposer: Proposer,
    pub(super) copies: Copies,
    step: Step,
    part: Part,
    /// The newest version of the register that an earlier edit may still replace.
    pending_base: Option<u64>,
}

/// Each [`Edited`] is the edit's effect on the newest document.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
enum Step {
    Idle,
    Reading,
    /// Waits for the document that the register names.
    Fetching,
    /// Waits for the effect on the document that this version of the register names.
    Editing(Position, Edition),
    /// The edit changes nothing, but an earlier write could still apply and so undo it. Rewriting
    /// the register with its current value prevents that.
    Fencing(Edited),
    /// The edit does not change version `newest`, and may be a copy of the change from version
    /// `before` to `after`.
    Comparing {
        newest: u64,
        edited: Edited,
        before: u64,
        after: Revision,
    },
    Proposing(Edited),
    /// Waits for the members to apply this version.
    Confirming(u64, Edited),
}

impl Editor {
    pub(super) fn new() -> Self {
        Self {
            proposer: Proposer::new(Topic::Edit),
            copies: Copies::default(),
            step: Step::Idle,
            part: Part::Users,
            pending_base: None,
        }
    }

    pub(super) fn begin(&mut self, part: Part, cx: &mut Context) -> bool {
        let is_idle = self.step == Step::Idle;
        if is_idle {
            (self.step, self.part) = (Step::Reading, part);
            cx.push(Output::Start(Timer::Commit));
        }
        is_idle
    }

    pub(super) fn handle_edited(&mut self, edited: Edited, cx: &mut Context) {
        let result = |version: u64| match &edited {
            Edited::Valid { document, .. } => Some(Edition::new(version, document.clone())),
            Edited::Invalid(_) => None,
        };
        match self.step.clone() {
            Step::Editing(base, old) => match result(old.revision().version.saturating_add(1)) {
                Some(None) => self.finish(Err(EditError::TooLarge), cx),
                Some(Some(new)) if new.revision().digest != old.revision().digest => {
                    self.proposer.start(base, new);
                    self.step = Step::Proposing(edited);
                }
                _ if self.pending_base >= Some(base.version) => {
                    self.proposer.start(base, old);
                    self.step = Step::Fencing(edited);
                }
                _ => self.find_original(old.revision(), edited, cx),
            },
            Step::Comparing {
                newest,
                edited: unchanged,
                before,
                after,
            } => match result(after.version).flatten() {
                Some(new) if new.revision() == after => {
                    self.copies.claim(after);
                    self.confirm(newest, edited, cx);
                }
                _ => self.compare(newest, unchanged, before, cx),
            },
            _ => {}
        }
    }

    pub(super) fn handle_commit_timer(&mut self, cx: &mut Context) {
        let not_committed = EditError::NotCommitted;
        let error = match self.step {
            Step::Idle | Step::Confirming(..) => return,
            Step::Proposing(_) if self.proposer.has_written() => EditError::Unknown,
            Step::Proposing(_) | Step::Fencing(_) => {
                not_committed("the voters have not stored them in time")
            }
            Step::Reading => not_committed("this node has not caught up with the voters"),
            Step::Fetching => not_committed("this node does not have the newest version"),
            Step::Editing(..) | Step::Comparing { .. } => not_committed("this node is busy"),
        };
        self.finish(Err(error), cx);
    }

    pub(super) fn handle_confirm_timer(&mut self, cx: &mut Context) {
        let Step::Confirming(version, _) = self.step else {
            return;
        };
        let mut awaited = cx.facts.reachable.clone();
        if let Some(record) = cx.facts.record.as_ref().filter(|_| !self.has_majority(cx)) {
            awaited.extend(&record.voters);
        }
        awaited.retain(|it| !self.proposer.poll.is_done(it));
        self.finish(
            Err(EditError::Lagging(version, Vec::from_iter(awaited))),
            cx,
        );
    }

    pub(super) fn advance(&mut self, keeper: &Keeper, cx: &mut Context) {
        if matches!(self.step, Step::Reading | Step::Fetching)
            && let Err(error) = self.check_voters(cx)
        {
            return self.finish(Err(error), cx);
        }
        if self.step == Step::Reading {
            self.pending_base = read::newest_base(&self.proposer.poll);
            if read::advance(&mut self.proposer.poll, false, cx) {
                self.step = Step::Fetching;
            }
        }
        if let Step::Proposing(edited) | Step::Fencing(edited) = self.step.clone() {
            match self.proposer.advance(cx) {
                Some(Verdict::Committed(revision)) if matches!(self.step, Step::Fencing(_)) => {
                    self.find_original(revision, edited, cx);
                }
                Some(Verdict::Committed(revision)) => {
                    self.copies.claim(revision);
                    self.confirm(revision.version, edited, cx);
                }
                Some(Verdict::Rejected) => self.step = Step::Fetching,
                Some(Verdict::Unknown) => self.finish(Err(EditError::Unknown), cx),
                None => {}
            }
        }
        if self.step == Step::Fetching
            && let (Some(edition), Some(record)) = (keeper.committed(cx), &cx.facts.record)
        {
            self.step = Step::Editing(record.register, edition.clone());
            cx.push(Output::Edit(edition.clone()));
        }
        if let Step::Confirming(_, edited) = &self.step {
            let reachable = cx.facts.reachable.clone();
            self.proposer.poll.ask(&reachable, cx);
            let is_everywhere = reachable.iter().all(|it| self.proposer.poll.is_done(it));
            if is_everywhere && self.has_majority(cx) {
                self.finish(Ok(edited.reply().clone()), cx);
            }
        }
    }

    /// Fails unless a majority of the voters are online, and may still answer a running read.
    fn check_voters(&self, cx: &Context) -> Result<(), EditError> {
        let record = cx.facts.record.as_ref().ok_or(EditError::NoVoters)?;
        let may_answer = |voter: &_| {
            let answer = self.proposer.poll.answer(voter);
            answer.is_none_or(|answer| !answer.is_negative() || *answer == Answer::Undecided)
        };
        let counts = |voter: &_| record.online_voters.contains(voter) && may_answer(voter);
        (record.has_majority(counts).then_some(())).ok_or(EditError::NoMajority)
    }

    /// Returns whether a majority of the voters have confirmed the edit.
    fn has_majority(&self, cx: &Context) -> bool {
        let record = cx.facts.record.as_ref();
        record.is_some_and(|it| it.has_majority(|voter| self.proposer.poll.is_done(voter)))
    }

    /// Begins to check whether an edit that does not change `newest` is the copy of a recent one.
    fn find_original(&mut self, newest: Revision, edited: Edited, cx: &mut Context) {
        self.compare(newest.version, edited, newest.version, cx);
    }

    /// Tries an edit that does not change version `newest` on the next document below `version`.
    fn compare(&mut self, newest: u64, edited: Edited, version: u64, cx: &mut Context) {
        match (self.copies.before(version), edited) {
            (Some((before, after)), edited) => {
                cx.push(Output::Edit(before.clone()));
                self.step = Step::Comparing {
                    newest,
                    edited,
                    before: before.revision().version,
                    after: *after,
                };
            }
            (None, Edited::Invalid(reply)) => self.finish(Ok(reply), cx),
            (None, edited) => self.confirm(newest, edited, cx),
        }
    }

    fn confirm(&mut self, version: u64, edited: Edited, cx: &mut Context) {
        self.step = Step::Confirming(version, edited);
        self.proposer
            .poll
            .start(Question::Confirm(version, self.part));
        cx.push(Output::Start(Timer::Confirm));
    }

    fn finish(&mut self, result: Result<Bytes, EditError>, cx: &mut Context) {
        self.proposer.stop();
        self.step = Step::Idle;
        cx.push(Output::Finish(result));
    }

    pub(super) fn check_invariants(&self) {
        let is_proposing = matches!(self.step, Step::Proposing(_) | Step::Fencing(_));
        self.proposer.check_invariants(is_proposing);
        if let Step::Confirming(version, _) = self.step {
            // Answers to another question would acknowledge an edit that is not in force.
            let question = Question::Confirm(version, self.part);
            assert!(self.proposer.poll.question() == Some(&question));
        }
    }
}

impl Edited {
    const fn reply(&self) -> &Bytes {
        match self {
            Self::Valid { reply, .. } | Self::Invalid(reply) => reply,
        }
    }
}
