//! The transfer of a committed document from any member that has it.

use shoal_slots::NodeId;

use super::context::Context;
use super::edition::{Edition, Revision};
use super::message::{Answer, Question};
use super::output::{Output, Timer, Topic};
use super::poll::Poll;

#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(super) struct Fetcher {
    pub(super) poll: Poll,
    /// Whether to ask one more member although a request is pending.
    is_overdue: bool,
}

impl Fetcher {
    pub(super) const fn new() -> Self {
        Self {
            poll: Poll::new(Topic::Fetch),
            is_overdue: false,
        }
    }

    /// Returns the document that has arrived. The register may name a later one by now.
    pub(super) fn take_fetched(&mut self) -> Option<Edition> {
        let fetched = self.poll.answers().find_map(|answer| match answer {
            Answer::Edition(edition) => Some(edition.clone()),
            _ => None,
        });
        fetched.inspect(|_| self.poll.stop())
    }

    /// Returns whether every member has been asked, and one has declined.
    pub(super) fn needs_retry(&self, cx: &Context) -> bool {
        self.poll.needs_retry() && self.next_source(cx).is_none()
    }

    pub(super) fn retry(&mut self, cx: &Context) {
        if self.needs_retry(cx) {
            self.poll.retry();
            self.is_overdue = true;
        }
    }

    pub(super) fn handle_timer(&mut self) {
        self.is_overdue = self.poll.is_waiting();
    }

    /// Asks one member after another for `missing`, the voters first.
    pub(super) fn advance(&mut self, missing: Option<Revision>, cx: &mut Context) {
        let is_overdue = core::mem::take(&mut self.is_overdue);
        let Some(missing) = missing else {
            return self.poll.stop();
        };
        if self.poll.is_waiting() && !is_overdue {
            return;
        }
        let question = Question::Fetch(missing);
        if self.poll.question() != Some(&question) {
            self.poll.start(question);
        }
        if let Some(next) = self.next_source(cx) {
            self.poll.ask([&next], cx);
            cx.push(Output::Start(Timer::Fetch));
        }
    }

    /// Starts with the voter that follows this node's ID, which spreads the load. Former voters keep
    /// their candidates, so every member is a possible source.
    fn next_source(&self, cx: &Context) -> Option<NodeId> {
        let voters = &cx.facts.record.as_ref()?.voters;
        let others = cx.facts.reachable.iter().filter(|it| **it != cx.me);
        let unasked = others.filter(|it| self.poll.is_unasked(it)).copied();
        unasked.min_by_key(|it| (!voters.contains(it), *it < cx.me))
    }
}
