//! Lets one link at a time complete a long push while memory is short. A push is buffered whole, and
//! arrives on the links of all subscribers at once.

use std::collections::VecDeque;

use super::Links;
use crate::id::LinkId;
use crate::output::Outbox;

#[derive(Default)]
pub(crate) struct Turns {
    current: Option<LinkId>,
    /// The links that are paused within a push.
    waiting: VecDeque<LinkId>,
}

impl Turns {
    #[inline]
    pub(crate) fn has_waiters(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Returns whether a link is using its turn.
    pub(crate) fn is_taken(&self, links: &Links) -> bool {
        let link = self.current.and_then(|id| links.get(id));
        link.is_some_and(|it| !it.is_paused && !it.partial.is_empty())
    }

    /// Pauses a link, unless it has the turn.
    pub(crate) fn wait(&mut self, id: LinkId, links: &mut Links, outbox: &mut Outbox) {
        if self.current != Some(id) && links.set_paused(id, true, outbox) {
            self.waiting.push_back(id);
        }
    }

    /// Ends the turn of a link whose push is complete.
    pub(crate) fn end(&mut self, id: LinkId) {
        self.current.take_if(|it| *it == id);
    }

    /// Gives the turn to the next link.
    pub(crate) fn advance(&mut self, links: &mut Links, outbox: &mut Outbox) {
        if let Some(id) = self.waiting.pop_front() {
            self.current = Some(id);
            links.set_paused(id, false, outbox);
        }
    }
}
