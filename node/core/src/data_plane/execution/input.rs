//! From bytes to commands: the loop over one session's input.
//!
//! Bytes are parsed where they are. Only what cannot be executed yet is copied: half a request, or
//! whatever stands behind a command that blocks. Half a request takes its parser along, which knows how far it
//! has looked, so the work per byte stays constant however the bytes are cut.

use bytes::Bytes;
use shoal_resp::{Args, Limits, Progress, RequestParser};

use super::call::Flow;
use super::prefetch::Batch;
use super::recorder::Recorder;
use super::{Foreseen, Request};
use crate::data_plane::clients::pending::{LARGE_ARGUMENT, Pending};
use crate::data_plane::clients::session::{Flags, Session};
use crate::data_plane::replication::key_of;
use crate::data_plane::stats::timing::LogKind;
use crate::data_plane::{ClientId, DataPlane, Visit};

/// Where the loop over an input stands, and how many bytes it has done with since it was asked last.
#[derive(Clone, Copy)]
enum Step {
    /// There may be more to execute.
    GoOn(usize),
    /// Nothing more is executed now.
    End(usize),
}

impl Step {
    const fn taken(self) -> usize {
        match self {
            Self::GoOn(taken) | Self::End(taken) => taken,
        }
    }

    /// The same step with `before` more bytes done with.
    const fn after(self, before: usize) -> Self {
        match self {
            Self::GoOn(taken) => Self::GoOn(before + taken),
            Self::End(taken) => Self::End(before + taken),
        }
    }
}

/// A batch may add so much to an output before that is looked at again: small replies are not looked at one by one, but a
/// few large ones fill the memory.
const UNWATCHED_OUTPUT: usize = 64 * 1024;

/// Replies behind so much output go into a new buffer: to let this one grow would copy it again and again.
const SEALED_OUTPUT: usize = 512 * 1024;

impl DataPlane {
    /// Executes what is complete in this client's input with `bytes` at its end.
    pub(crate) fn take_input(&mut self, client: ClientId, bytes: &[u8]) {
        let now = self.outbox.now;
        self.stats.net_input += bytes.len() as u64;
        self.stats.reads += 1;
        let executed = self.stats.executed_at_once();
        let session = self.clients.get_mut(client);
        if let Some(session) = session.filter(|session| !session.is_closing()) {
            session.last_active = now.instant;
            session.traffic.input += bytes.len() as u64;
            if session.is_replica() {
                // Even an empty line: that is what a replica sends while it loads.
                self.primary.touch(now, key_of(client));
            }
            if session.blocked.is_some() || session.pending.is_some() || session.keeps_command() {
                self.clients
                    .keep_input(client, bytes, &self.settings, &mut self.outbox);
                self.run_pending(client);
            } else {
                let limits = session.limits(&self.settings.limits);
                let mut parser = core::mem::replace(&mut self.parser, fresh_parser());
                *parser.limits_mut() = limits;
                let done = self.run(client, bytes, &mut parser);
                let rest = bytes.get(done..).unwrap_or_default();
                let session = self.clients.get_mut(client);
                // A parser that stopped in the middle of what it refused is not used again.
                if let Some(session) = session.filter(|session| !session.is_closing()) {
                    if rest.is_empty() {
                        self.parser = parser;
                    } else {
                        session.pending = Some(Box::new(Pending::new(parser, rest)));
                    }
                }
            }
        }
        let mut kept = 0;
        if let Some(session) = self.clients.get_mut(client) {
            session.traffic.commands += self.stats.executed_at_once().saturating_sub(executed);
            kept = session.unread();
        }
        let inputs = &mut self.clients.memory.inputs;
        inputs.note(now.instant, kept.max(bytes.len()));
        self.clients.submit_output(client);
        self.clients.count_memory_of(client);
        // Clients that speak next in this turn already find the others gone. What a visitor has left is executed first: without
        // threads it would never have waited.
        if self.visit != Visit::Over {
            self.clients.evict(&mut self.outbox);
        }
    }

    /// Executes what is complete in the input that waits, unless the client is blocked.
    pub(crate) fn run_pending(&mut self, client: ClientId) {
        let may_go_on = |session: &&mut Session| session.blocked.is_none() && !session.is_closing();
        let Some(session) = self.clients.get_mut(client).filter(may_go_on) else {
            return;
        };
        if self.visit != Visit::No && session.keeps_command() {
            self.clients.resume_later(client);
            return;
        }
        // What it was about to execute comes before its input.
        if let Some(waiter) = session.waiter.take() {
            self.retry(client, waiter);
        } else if session.flags.contains(Flags::EXECUTING) {
            self.resume_transaction(client);
        }
        let Some(session) = self.clients.get_mut(client).filter(may_go_on) else {
            return;
        };
        let Some(mut pending) = session.pending.take() else {
            return;
        };
        *pending.parser.limits_mut() = session.limits(&self.settings.limits);
        let is_large = pending.buffer.len() >= LARGE_ARGUMENT && pending.missing() == 0;
        let mut parser = core::mem::replace(&mut pending.parser, fresh_parser());
        let done = if is_large {
            self.run_large(client, &mut pending, &mut parser)
        } else {
            self.run(client, pending.rest(), &mut parser)
        };
        pending.parser = parser;
        pending.advance(done);
        if !pending.rest().is_empty()
            && let Some(session) = self.clients.get_mut(client)
            && !session.is_closing()
        {
            pending.detach_if_large();
            session.pending = Some(pending);
        }
    }

    /// As `run`, for an input with large arguments, which may be stored where they are.
    fn run_large(
        &mut self,
        client: ClientId,
        pending: &mut Pending,
        parser: &mut RequestParser,
    ) -> usize {
        let input = Bytes::from(core::mem::take(&mut pending.buffer));
        self.keyspace.lend_input(Some(input.clone()));
        let rest = input.get(pending.start..).unwrap_or_default();
        let mut first = Step::GoOn(0);
        if !pending.detached.is_empty() {
            let detached = pending.detached.iter().map(|(_, bytes)| bytes.clone());
            self.keyspace.lend_arguments(detached);
            first = self.run_next(client, rest, &pending.detached, parser);
        }
        if first.taken() > 0 {
            pending.detached.clear();
        }
        let done = match first {
            Step::GoOn(taken) => {
                taken + self.run(client, rest.get(taken..).unwrap_or_default(), parser)
            }
            Step::End(taken) => taken,
        };
        self.keyspace.lend_input(None);
        if done < rest.len() && input.is_unique() {
            // Not executed yet, or no part of it was worth keeping.
            pending.buffer = Vec::from(input);
            return done;
        }
        pending.buffer = rest.get(done..).unwrap_or_default().to_vec();
        pending.start = 0;
        0
    }

    /// The loop. Returns how many bytes of `input` are done with.
    fn run(&mut self, client: ClientId, input: &[u8], parser: &mut RequestParser) -> usize {
        let mut batch = core::mem::take(&mut self.batch);
        let mut done = 0;
        let mut step = Step::GoOn(0);
        while let Step::GoOn(taken) = step {
            done += taken;
            let rest = input.get(done..).unwrap_or_default();
            step = match rest.is_empty() {
                true => Step::End(0),
                false => self.run_batch(client, rest, parser, &mut batch),
            };
        }
        self.batch = batch;
        done + step.taken()
    }

    /// Executes the requests that are found together at the front of `input`, and then the one that was not
    /// found with them.
    fn run_batch(
        &mut self,
        client: ClientId,
        input: &[u8],
        parser: &mut RequestParser,
        batch: &mut Batch,
    ) -> Step {
        let executed = self.stats.commands;
        if input.len() >= self.timing.large_request() || self.hot_keys.wants(executed) {
            return self.run_next(client, input, &[], parser);
        }
        let session = self.clients.get(client);
        let (db, mut start) = session.map_or((0, 0), |it| (it.db, it.output.len()));
        batch.find(parser, input, db, &self.names, &self.keyspace);
        if self.hot_keys.wants(executed + batch.len() as u64) {
            // The one behind these is looked at.
            batch.shorten(self.hot_keys.distance(executed));
        }
        let unwatched = UNWATCHED_OUTPUT.min(self.timing.large_reply().saturating_sub(1));
        let (mut done, mut looked_at) = (0, unwatched);
        for (request, foreseen) in batch.iter(input) {
            let len = request.bytes.len();
            let request = Request {
                args: request.args,
                raw: Some(request.bytes),
            };
            match self.execute_request(client, request, foreseen) {
                Flow::Next => done += len,
                Flow::Stop => return Step::End(done + len),
                Flow::Hold => return Step::End(done),
            }
            let Some(session) = self.clients.get(client) else {
                return Step::End(input.len());
            };
            let mut output = session.output.len();
            let otherwise = session.adjust(parser, &self.settings.limits);
            if output > looked_at {
                Recorder::of(self).note_reply(client, request.args, output - start);
                let closed = self.clients.limit_output(client, &mut self.outbox);
                if closed {
                    return Step::End(input.len());
                }
                if output >= SEALED_OUTPUT && self.clients.seal_output(client) {
                    output = 0;
                }
                looked_at = output + unwatched;
            }
            start = output;
            if otherwise {
                // What follows was found under the old limits: it is to be looked at again.
                return Step::GoOn(done);
            }
        }
        if self.clients.enforce_output_limit(client, &mut self.outbox) {
            return Step::End(input.len());
        }
        if batch.is_full() || done == input.len() {
            return Step::GoOn(done);
        }
        let rest = input.get(done..).unwrap_or_default();
        self.run_next(client, rest, &[], parser).after(done)
    }

    /// Executes whatever stands at the front of `input`, with the arguments that were detached from it.
    fn run_next(
        &mut self,
        client: ClientId,
        input: &[u8],
        detached: &[(usize, Bytes)],
        parser: &mut RequestParser,
    ) -> Step {
        let step = match parser.parse(input) {
            Ok(Progress::Request { consumed }) => {
                let mut request = request(parser, input, consumed);
                let mut args = Vec::new();
                if !detached.is_empty() {
                    args.extend(request.args.iter());
                    for (index, bytes) in detached {
                        args[*index] = bytes;
                    }
                    (request.args, request.raw) = (Args::from_slices(&args), None);
                }
                let foreseen = Foreseen::of(request.args, &self.names, &self.keyspace);
                match self.execute_observed(client, request, foreseen) {
                    Flow::Next => Step::GoOn(consumed),
                    Flow::Stop => return Step::End(consumed),
                    Flow::Hold => return Step::End(0),
                }
            }
            Ok(Progress::Skipped { consumed }) => Step::GoOn(consumed),
            Ok(Progress::Incomplete) => return Step::End(0),
            Err(error) => {
                self.clients.refuse_bytes(client, error, &mut self.outbox);
                return Step::End(input.len());
            }
        };
        if let Some(session) = self.clients.get(client) {
            session.adjust(parser, &self.settings.limits);
        }
        step
    }

    /// Executes a request, and notes what it cost where that is wanted: `COMMANDLOG` and `HOTKEYS` ask.
    fn execute_observed(
        &mut self,
        client: ClientId,
        request: Request<'_>,
        foreseen: Option<Foreseen>,
    ) -> Flow {
        let output = |plane: &Self| plane.clients.get(client).map_or(0, |it| it.output.len());
        let start = output(self);
        let sampled = self.hot_keys.wants(self.stats.commands);
        let sampled = sampled.then(|| {
            (
                Recorder::of(self).sample(client, request.args),
                self.timing.read(),
            )
        });
        let flow = self.execute_request(client, request, foreseen);
        if flow == Flow::Hold {
            return flow;
        }
        let reply_len = output(self).saturating_sub(start);
        if request.len() >= self.timing.large_request() {
            Recorder::of(self).log_large(
                client,
                request.args,
                LogKind::LargeRequest,
                request.len(),
            );
        }
        Recorder::of(self).note_reply(client, request.args, reply_len);
        if let Some((mut sample, began)) = sampled {
            sample.nanos = self.timing.since(began);
            sample.bytes = (request.len() + reply_len) as u64;
            let (executed, keyspace) = (self.stats.commands, &self.keyspace);
            self.hot_keys
                .add(&sample, executed, keyspace, &mut self.rng);
        }
        flow
    }
}

/// A parser to leave behind where one is taken out; costs nothing.
fn fresh_parser() -> RequestParser {
    RequestParser::new(Limits::default())
}

/// The request that the parser just found at the front of `input`.
#[inline]
fn request<'a>(parser: &'a RequestParser, input: &'a [u8], consumed: usize) -> Request<'a> {
    let raw = if parser.is_inline() {
        None
    } else {
        input.get(..consumed)
    };
    Request {
        args: parser.args(input),
        raw,
    }
}
