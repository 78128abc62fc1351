//! The removal of a register whose document has ended with the cluster's self-management.
//!
//! A document that is merely lost stays named, and the nodes stay closed, because their local users
//! may have passwords that the document had revoked.

use shoal_record::Position;

use super::context::Context;
use super::message::{Answer, Question};
use super::output::{Output, Topic};
use super::poll::Poll;

#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(super) struct Withdrawal {
    pub(super) poll: Poll,
    /// The version of the register that the running survey is about.
    base: Option<Position>,
    pub(super) is_writing: bool,
    /// Whether a survey has ended, and the next one waits for a retry.
    pub(super) is_paused: bool,
}

impl Withdrawal {
    pub(super) const fn new() -> Self {
        Self {
            poll: Poll::new(Topic::Withdraw),
            base: None,
            is_writing: false,
            is_paused: false,
        }
    }

    /// Surveys the members while this node has no document. `fetch` is the fetcher's poll.
    pub(super) fn advance(&mut self, has_document: bool, fetch: &Poll, cx: &mut Context) {
        let record = cx.facts.record_with_majority();
        let register = (record.filter(|it| it.committed.is_some()))
            .filter(|_| !has_document && cx.facts.cluster.is_some())
            .map(|it| it.register);
        if self.base.take_if(|it| Some(*it) != register).is_some() {
            self.poll.stop();
        }
        let Some(register) = register.filter(|_| !self.is_paused && !self.is_writing) else {
            return;
        };
        if self.base.is_none() {
            if !cx.facts.was_unmanaged && !has_unmanaged(fetch) {
                return;
            }
            self.base = Some(register);
            self.poll.start(Question::Survey);
        }
        let reachable = cx.facts.reachable.clone();
        self.poll.ask(&reachable, cx);
        if reachable.iter().any(|it| self.poll.answer(it).is_none()) {
            return;
        }
        if self.has_ended(cx) {
            self.is_writing = true;
            cx.push(Output::Withdraw(register));
        }
        self.poll.stop();
        (self.base, self.is_paused) = (None, true);
    }

    /// Every member must answer, because one that is down may have the document.
    fn has_ended(&self, cx: &Context) -> bool {
        let lacks_document = |node| match self.poll.answer(node) {
            Some(Answer::Offer(revision)) => revision.version == 0,
            answer => matches!(answer, Some(Answer::Unmanaged | Answer::NoRoom)),
        };
        (cx.facts.was_unmanaged || has_unmanaged(&self.poll))
            && cx.facts.members.iter().all(lacks_document)
    }
}

fn has_unmanaged(poll: &Poll) -> bool {
    poll.answers().any(|it| *it == Answer::Unmanaged)
}
