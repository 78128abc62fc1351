//! Passes a session's selected commands and denials to the audit log.

use shoal_commands::{Attributes, TABLE};

use super::Session;
use crate::Output;
use crate::commands::Next;
use crate::context::Context;
use crate::request::Request;

impl Session {
    /// Like [`Self::plan_request`], for a proxy with an audit log.
    #[inline]
    pub(super) fn plan_audited(&mut self, cx: &mut Context, request: Request<'_>) -> Next {
        let before = self.exchange.job.parts.len();
        let next = self.plan_request(cx, request);
        if let (Next::Finish(_), Some(trail)) = (&next, &mut self.exchange.trail) {
            trail.command = Some(request.command);
        }
        let selection = cx.config.audit.as_ref();
        if selection.is_some_and(|it| it.may_select(TABLE.number_of(request.command))) {
            self.select(cx, request, &next, before);
        }
        next
    }

    /// Notes a command for the audit log. `before` is the number of parts before it was planned.
    #[cold]
    fn select(&mut self, cx: &mut Context, request: Request<'_>, next: &Next, before: usize) {
        let (selection, user) = (cx.config.audit.as_ref(), &self.connection.user);
        if !selection.is_some_and(|it| it.selects(user, request.command)) {
            return;
        }
        let event = self.connection.event(request.command, request.args);
        let event = event.in_database(self.exchange.router.database());
        let is_queued =
            self.transactions.is_open() && !request.attributes.contains(Attributes::NOT_QUEUED);
        let parts = &self.exchange.job.parts;
        let is_sent = parts.len() > before && parts.last().is_some_and(|it| !it.request.is_empty());
        let index = match next {
            Next::Done | Next::Finish(_) if self.transactions.has_failed() => return,
            // The node records whether the transaction has run it.
            Next::Done | Next::Finish(_) if is_queued => {
                return cx.outbox.push_back(Output::Audit(event.into()));
            }
            Next::Done if is_sent => Some(parts.len() - 1),
            Next::Finish(_) => None,
            Next::Done | Next::Later => return,
        };
        if let Some(trail) = &mut self.exchange.trail {
            trail.selected.push((index, event));
        }
    }

    /// Records the events of a job that has ended, or that `is_abandoned`.
    #[inline]
    pub(super) fn record_job(&mut self, cx: &mut Context, is_abandoned: bool) {
        if let Some(trail) = &mut self.exchange.trail {
            let job = (self.exchange.suspended.as_deref()).unwrap_or(&self.exchange.job);
            if is_abandoned {
                trail.note_unforwarded(job);
            }
            if trail.has_events() {
                let db = self.exchange.router.database();
                let event_of = |command, args: shoal_resp::Args<'_>| {
                    self.connection.event(command, args).in_database(db)
                };
                trail.record(cx, (job, is_abandoned), event_of);
            }
            trail.command = None;
        }
    }
}
