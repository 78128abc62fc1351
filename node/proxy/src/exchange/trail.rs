//! The part of a job that the audit log needs.
//!
//! The nodes see only the proxy's address, so the proxy records its clients' commands itself.

use shoal_acl::audit::Event;
use shoal_commands::Command;
use shoal_resp::Args;

use super::job::{Job, State, Traits};
use crate::context::Context;
use crate::rejection::ABORTED;
use crate::request::Request;
use crate::{Output, wire};

/// The bytes of an error reply that contain its code, also if that follows `EXECABORT`.
const ERROR_LEN: usize = 64;

/// The selected commands of the current job, and its error replies.
#[derive(Default)]
pub(crate) struct Trail {
    /// Each command with the index of its part, or `None` if it is the whole job.
    pub(crate) selected: Vec<(Option<usize>, Event)>,
    /// The command that is the whole job, if there is one.
    pub(crate) command: Option<&'static Command>,
    errors: Vec<(usize, Vec<u8>)>,
}

impl Trail {
    /// Notes the start of the reply to the part `index`, or to the whole job.
    #[inline]
    pub(super) fn note_reply(&mut self, index: usize, reply: &[u8]) {
        if wire::is_error(reply) {
            let start = reply.get(..ERROR_LEN).unwrap_or(reply);
            let start = if is_denial(start) { b"-NOPERM" } else { start };
            self.errors.push((index, start.to_vec()));
        }
    }

    /// Notes the reply to a whole job, and a denied write that is only a part of that reply.
    /// `index` is the command's place in a suspended pipeline, or else 0.
    pub(super) fn note_conclusion(&mut self, index: usize, job: &Job, reply: &[u8]) {
        self.note_reply(index, reply);
        let mut writes = job.parts.iter().filter(|it| !it.is(Traits::REPEATABLE));
        if !is_denial(reply) && writes.any(|it| is_denial(&it.reply)) {
            self.errors.push((index, b"-NOPERM".to_vec()));
        }
    }

    /// Notes the replies of an abandoned pipeline that have waited behind an earlier one.
    pub(crate) fn note_unforwarded(&mut self, job: &Job) {
        for (index, part) in job.parts.iter().enumerate() {
            if job.is_pipeline() && part.state == State::Done {
                self.note_reply(index, &part.reply);
            }
        }
    }

    /// Returns whether [`Self::record`] has anything to do.
    #[inline]
    pub(crate) fn has_events(&self) -> bool {
        !self.selected.is_empty() || !self.errors.is_empty()
    }

    /// Records the selected commands and the denials of a job, which has ended unless `is_abandoned`.
    /// `event_of` creates the event of a denied request.
    #[cold]
    pub(crate) fn record(
        &mut self,
        cx: &mut Context,
        (job, is_abandoned): (&Job, bool),
        event_of: impl Fn(&'static Command, Args<'_>) -> Event,
    ) {
        let Self {
            selected,
            command,
            mut errors,
        } = core::mem::take(self);
        let mut events = Vec::new();
        for (index, event) in selected {
            let at = (errors.iter()).position(|it| index.is_none_or(|index| it.0 == index));
            let part = index.and_then(|it| job.parts.get(it));
            events.push(match at {
                Some(at) => event.finish(&errors.remove(at).1),
                None if is_abandoned && part.is_none_or(|it| it.state != State::Done) => event,
                None => event.finish(wire::OK),
            });
        }
        for (index, _) in errors.iter().filter(|it| it.1 == b"-NOPERM") {
            let request = match (job.parts.get(*index), command) {
                (Some(part), _) if part.is(Traits::TRANSACTION) => wire::command(&[b"EXEC"]),
                (Some(part), None) => job.requests[part.request.clone()].to_vec(),
                _ => Vec::new(),
            };
            let event = match command {
                Some(command) => Some(event_of(command, Args::from_slices(&[]))),
                None => Request::with(cx, &request, |_, it| event_of(it.command, it.args)),
            };
            events.extend(event.map(Event::deny));
        }
        cx.outbox
            .extend(events.into_iter().map(|it| Output::Audit(Box::new(it))));
    }
}

fn is_denial(reply: &[u8]) -> bool {
    let text = reply.get(1..).unwrap_or_default();
    let cause = text.strip_prefix(ABORTED.as_bytes()).unwrap_or(text);
    wire::is_error(reply) && cause.starts_with(b"NOPERM ")
}
