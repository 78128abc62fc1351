//! The loop that parses and executes a client's input.
//!
//! Input is parsed in place. Only the bytes that cannot be executed yet are copied: a partial
//! request, or the requests after a blocked command. A partial request keeps its parser state, so
//! parsing takes linear time however the input is fragmented.

use bytes::Bytes;
use shoal_resp::{Args, Limits, Progress, RequestBatch, RequestParser};

use super::blocked::retry_blocked;
use super::exec::resume_split_transaction;
use super::prefetch::Batch;
use super::{Inline, Recorder, Resolved, execute_request};
use crate::data_plane::DataPlane;
use crate::data_plane::base::{ClientId, ClientInput, Flow, Request};
use crate::data_plane::clients::pending::{LARGE_ARGUMENT, LOOKAHEAD, Pending};
use crate::data_plane::clients::{Flags, Session, key_of};
use crate::data_plane::services::flow_control::{WAITING_INPUT_MAX, should_hold_input};
use crate::data_plane::services::{back_pressure, budget};
use crate::data_plane::stats::timing::LogKind;

/// The result of one iteration of the input loop, with the number of bytes consumed.
#[derive(Clone, Copy)]
enum Step {
    /// This many bytes of input were consumed, and more requests may follow.
    Continue(usize),
    /// This many bytes of input were consumed, and no more requests can be executed now.
    End(usize),
}

impl Step {
    const fn taken(self) -> usize {
        match self {
            Self::Continue(taken) | Self::End(taken) => taken,
        }
    }

    const fn after(self, before: usize) -> Self {
        match self {
            Self::Continue(taken) => Self::Continue(before + taken),
            Self::End(taken) => Self::End(before + taken),
        }
    }
}

/// Within a pipeline, output limits are checked each time the client's output has grown by this
/// many bytes. Checking after every small reply would be slow, but a few unchecked large replies
/// could exhaust memory.
const OUTPUT_CHECK_INTERVAL: usize = 64 * 1024;

/// Once a client's output buffer holds this many bytes, it is queued for sending and later replies
/// go to a new buffer. This avoids repeatedly reallocating one growing buffer.
const OUTPUT_FREEZE_LEN: usize = 512 * 1024;

/// Returns a placeholder for a parser that is moved out. Does not allocate.
fn fresh_parser() -> RequestParser {
    RequestParser::new(Limits::default())
}

/// Returns the request that `parser` has just parsed at the start of `input`.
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

/// Appends `bytes` to a client's input, and executes the complete requests.
pub(crate) fn process_input(plane: &mut DataPlane, client: ClientId, bytes: &[u8]) {
    if plane.clients.flags_of(client).intersects(Flags::FORWARDS) {
        return forward_input(plane, client, bytes);
    }
    let now = plane.outbox.now;
    plane.telemetry.stats.net_input += bytes.len() as u64;
    plane.telemetry.stats.reads += 1;
    let executed = plane.telemetry.stats.undelayed_commands();
    let session = plane.clients.get_mut(client);
    if let Some(session) = session.filter(|session| !session.is_closing()) {
        session.last_active = now.instant;
        session.traffic.input += bytes.len() as u64;
        if session.is_replica() {
            // Any input from a replica resets its timeout. A replica sends empty lines as
            // keepalives while it loads a snapshot.
            plane.replication.primary.touch(now, key_of(client));
        }
        if session.blocked.is_some() || session.pending.is_some() || session.has_stored_command() {
            continue_pending(plane, client, bytes);
        } else {
            let limits = session.limits(&plane.env.settings.limits);
            plane.telemetry.timing.begin_turn();
            run_in_place(plane, client, bytes, limits);
        }
    }
    let mut kept = 0;
    if let Some(session) = plane.clients.get_mut(client) {
        session.traffic.commands += plane
            .telemetry
            .stats
            .undelayed_commands()
            .saturating_sub(executed);
        kept = session.unread();
    }
    let inputs = &mut plane.clients.memory.inputs;
    inputs.note(now.instant, kept.max(bytes.len()));
    back_pressure::input::review(plane, client);
    plane.clients.submit_output(client);
    plane.clients.count_memory_of(client);
    budget::check_budget_after_input(plane);
    if kept >= WAITING_INPUT_MAX && should_hold_input(plane, client) {
        plane.clients.hold_input(client, true, &mut plane.outbox);
    }
    // Enforce `maxmemory-clients` before the next client's input is processed.
    //
    // Skip this if an I/O thread has left commands for the data thread to run. Evicting a
    // client now could drop those commands, although they would already have run on a node
    // without I/O threads.
    if plane.executor.inline != Inline::Stopped {
        plane.clients.evict(&mut plane.outbox);
    }
}

/// Takes the input of a relayed client, or the frames of a link.
#[inline(never)]
fn forward_input(plane: &mut DataPlane, client: ClientId, bytes: &[u8]) {
    let Some(session) = plane.clients.get_mut(client).filter(|it| !it.is_closing()) else {
        return;
    };
    session.last_active = plane.outbox.now.instant;
    session.traffic.input += bytes.len() as u64;
    if session.flags.contains(Flags::RELAY_LINK) {
        return plane.relays.host.handle_input(client, bytes);
    }
    plane.relays.entry.handle_input(client.to_u64(), bytes);
    if plane.relays.is_full(client) {
        plane.clients.hold_input(client, true, &mut plane.outbox);
    }
}

/// Executes the requests in `bytes` for a client without pending input, and buffers the rest.
#[inline(always)]
fn run_in_place(plane: &mut DataPlane, client: ClientId, bytes: &[u8], limits: Limits) {
    let mut parser = core::mem::replace(&mut plane.executor.parser, fresh_parser());
    *parser.limits_mut() = limits;
    let done = run_requests(plane, client, bytes, &mut parser);
    let rest = bytes.get(done..).unwrap_or_default();
    let session = plane.clients.get_mut(client);
    // Drop the parser if the client is closing. After a protocol error, the parser is stuck in the
    // middle of a request and must not be reused.
    if let Some(session) = session.filter(|session| !session.is_closing()) {
        if rest.is_empty() {
            plane.executor.parser = parser;
        } else {
            session.pending = Some(Box::new(Pending::new(parser, rest)));
        }
    }
}

/// Handles new `bytes` from a client that is waiting or has pending input.
///
/// To complete a partial request, the bytes are appended to the query buffer in pieces. Once that
/// request has run, the remaining bytes are parsed in place.
fn continue_pending(plane: &mut DataPlane, client: ClientId, bytes: &[u8]) {
    plane.outbox.has_left_fast_path = true;
    let session = plane.clients.get_mut(client);
    let pending = session.and_then(|session| session.pending.as_mut());
    let bytes = match pending.map_or(Ok(bytes), |pending| pending.discard(bytes)) {
        Ok(rest) => rest,
        Err(error) => {
            return (plane.clients).reject_protocol_error(client, error, &mut plane.outbox);
        }
    };
    let (mut appended, mut lookahead) = (0, LOOKAHEAD);
    while let Some(session) = plane.clients.get_mut(client).filter(|it| !it.is_closing()) {
        let waits = session.blocked.is_some()
            || session.has_stored_command()
            || session.flags.intersects(Flags::YIELDED | Flags::RESUMING);
        let mut piece = &bytes[appended..];
        match session.pending.as_deref() {
            _ if waits => {}
            Some(pending)
                if pending.len() > appended || pending.has_detached() || appended == 0 =>
            {
                let len = pending.missing().saturating_add(lookahead);
                piece = piece.get(..len).unwrap_or(piece);
                lookahead = lookahead.saturating_mul(2);
            }
            // All unconsumed input is also in `bytes`.
            _ => {
                let rest = &bytes[appended - session.unread()..];
                // Drop the parser too. If an I/O thread has already parsed the request that it has
                // begun, it would never finish that request.
                session.pending = None;
                let limits = session.limits(&plane.env.settings.limits);
                return run_in_place(plane, client, rest, limits);
            }
        }
        (plane.clients).buffer_input(client, piece, &plane.env.settings, &mut plane.outbox);
        // A client that has begun to wait during this call is resumed in the usual order.
        if !waits || appended == 0 {
            run_pending(plane, client);
        }
        appended += piece.len();
        if appended == bytes.len() {
            return;
        }
    }
}

/// Executes the complete requests in a client's pending input, unless the client is blocked or
/// waits for its next turn.
pub(crate) fn run_pending(plane: &mut DataPlane, client: ClientId) {
    let can_run = |session: &&mut Session| session.blocked.is_none() && !session.is_closing();
    let Some(session) = plane.clients.get_mut(client).filter(can_run) else {
        return;
    };
    if session.flags.contains(Flags::YIELDED) {
        return;
    }
    plane.telemetry.timing.begin_turn();
    if plane.executor.inline != Inline::Off && session.has_stored_command() {
        plane.clients.resume_later(client);
        return;
    }
    // Finish the client's unfinished command before parsing more of its input. There are two
    // kinds:
    //
    // - A blocking command whose retry was postponed, for example by a pause.
    // - An `EXEC` that was split by one of its queued commands, such as `MIGRATE`.
    if let Some(waiter) = session.waiter.take() {
        retry_blocked(plane, client, waiter);
    } else if session.flags.contains(Flags::EXECUTING) {
        resume_split_transaction(plane, client);
    }
    let Some(session) = plane.clients.get_mut(client).filter(can_run) else {
        return;
    };
    let Some(mut pending) = session.pending.take_if(|it| it.discarding().is_none()) else {
        return;
    };
    *pending.parser.limits_mut() = session.limits(&plane.env.settings.limits);
    let unread = pending.len();
    let is_large = pending.buffer.len() >= LARGE_ARGUMENT || pending.has_detached();
    let may_be_complete = pending.missing() == 0;
    let mut parser = core::mem::replace(&mut pending.parser, fresh_parser());
    let done = if is_large && may_be_complete {
        // The value is about to count as data.
        plane.clients.end_upload(client);
        back_pressure::input::end_claim(plane, client);
        run_large(plane, client, &mut pending, &mut parser)
    } else {
        run_requests(plane, client, pending.rest(), &mut parser)
    };
    pending.parser = parser;
    pending.advance(done);
    pending.update_upload(unread);
    if !pending.rest().is_empty()
        && let Some(session) = plane.clients.get_mut(client)
        && !session.is_closing()
    {
        pending.detach_if_large();
        session.pending = Some(pending);
    }
}

/// Like [`run_requests`], for a query buffer that holds large arguments. Shares the buffer with
/// the keyspace, so that those arguments can be stored without a copy.
fn run_large(
    plane: &mut DataPlane,
    client: ClientId,
    pending: &mut Pending,
    parser: &mut RequestParser,
) -> usize {
    let input = Bytes::from(core::mem::take(&mut pending.buffer));
    let is_large = input.len() >= LARGE_ARGUMENT;
    plane.keyspace.share_input(is_large.then(|| input.clone()));
    let rest = input.get(pending.start..).unwrap_or_default();
    let mut first = Step::Continue(0);
    if !pending.detached.is_empty() {
        let detached = pending.detached.iter().map(|(_, bytes)| bytes.clone());
        plane.keyspace.share_arguments(detached);
        first = run_next(plane, client, rest, &pending.detached, parser);
    }
    if first.taken() > 0 {
        pending.detached.clear();
    }
    let done = match first {
        Step::Continue(taken) => {
            taken + run_requests(plane, client, rest.get(taken..).unwrap_or_default(), parser)
        }
        Step::End(taken) => taken,
    };
    plane.keyspace.share_input(None);
    if done < rest.len() && input.is_unique() {
        // Keep the remaining input in this buffer instead of copying it. That is possible
        // because no value in the keyspace shares the buffer.
        pending.buffer = Vec::from(input);
        return done;
    }
    pending.buffer = rest.get(done..).unwrap_or_default().to_vec();
    pending.start = 0;
    0
}

/// Executes the requests in `input`, and returns the number of bytes consumed.
fn run_requests(
    plane: &mut DataPlane,
    client: ClientId,
    input: &[u8],
    parser: &mut RequestParser,
) -> usize {
    let mut batch = core::mem::take(&mut plane.executor.batch);
    let mut done = 0;
    let mut step = Step::Continue(0);
    while let Step::Continue(taken) = step {
        done += taken;
        let rest = input.get(done..).unwrap_or_default();
        step = if rest.is_empty() {
            Step::End(0)
        } else {
            run_batch(plane, client, rest, parser, &mut batch)
        };
    }
    plane.executor.batch = batch;
    done + step.taken()
}

/// Parses a batch of pipelined requests from the start of `input`, prefetches their keys and
/// executes them.
///
/// Some requests cannot be parsed in a batch, such as an incomplete one. The batch ends before
/// such a request, and `run_next` handles it.
fn run_batch(
    plane: &mut DataPlane,
    client: ClientId,
    input: &[u8],
    parser: &mut RequestParser,
    batch: &mut Batch,
) -> Step {
    let executed = plane.telemetry.stats.commands;
    if input.len() >= plane.telemetry.timing.large_request() || plane.telemetry.is_sample_due(0) {
        return run_next(plane, client, input, &[], parser);
    }
    let session = plane.clients.get(client);
    let (db, mut start) = session.map_or((0, 0), |it| (it.db, it.unsent()));
    let prepared = &mut plane.executor.prepared;
    if !prepared.take(input, parser, &plane.keyspace, batch) {
        batch.find(parser, input, db, &plane.env.names, &plane.keyspace);
    } else if !plane.executor.prepared.are_prefetched() {
        batch.prefetch_pipeline(input, db, &plane.keyspace);
    }
    if plane.telemetry.is_sample_due(batch.len() as u64) {
        // `HOTKEYS` is due to sample one request of this batch. Cut the batch off before that
        // request, so that its cost can be measured separately.
        batch.shorten(plane.telemetry.hot_keys.distance(executed));
    }
    let check_interval =
        OUTPUT_CHECK_INTERVAL.min(plane.telemetry.timing.large_reply().saturating_sub(1));
    let (mut done, mut next_check) = (0, check_interval);
    for (request, resolved) in batch.iter(input) {
        let len = request.bytes.len();
        let request = Request {
            args: request.args,
            raw: Some(request.bytes),
        };
        match execute_request(plane, client, request, resolved) {
            Flow::Next => done += len,
            Flow::Stop => return Step::End(done + len),
            Flow::Hold => return Step::End(done),
        }
        let Some(session) = plane.clients.get(client) else {
            return Step::End(input.len());
        };
        let (output, buffered) = (session.unsent(), session.output.len());
        let limits_changed = session.update_parser_limits(parser, &plane.env.settings.limits);
        if output > next_check {
            Recorder::of(plane).record_reply_len(
                client,
                request.args,
                output.saturating_sub(start),
            );
            let closed = plane.clients.limit_output(client, &mut plane.outbox);
            if closed {
                return Step::End(input.len());
            }
            back_pressure::output::note_reply(plane, client, output.saturating_sub(start));
            if buffered >= OUTPUT_FREEZE_LEN {
                plane.clients.freeze_output(client);
            }
            next_check = output + check_interval;
        }
        start = output;
        if limits_changed {
            // This command changed the request size limits, as `AUTH` does. The rest of the
            // batch was parsed under the old limits, so parse it again.
            return Step::Continue(done);
        }
    }
    if plane
        .clients
        .enforce_output_limit(client, &mut plane.outbox)
    {
        return Step::End(input.len());
    }
    if batch.is_full() || done == input.len() {
        return Step::Continue(done);
    }
    let rest = input.get(done..).unwrap_or_default();
    run_next(plane, client, rest, &[], parser).after(done)
}

/// Parses and executes the first request in `input`.
///
/// `detached` lists the request's large arguments that were received into separate buffers
/// instead of `input`. Each entry is an argument's index and its bytes.
fn run_next(
    plane: &mut DataPlane,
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
            let resolved = Resolved::of(request.args, &plane.env.names, &plane.keyspace);
            match execute_and_record(plane, client, request, resolved) {
                Flow::Next => Step::Continue(consumed),
                Flow::Stop => return Step::End(consumed),
                Flow::Hold => return Step::End(0),
            }
        }
        Ok(Progress::Skipped { consumed }) => Step::Continue(consumed),
        Ok(Progress::Incomplete) => return Step::End(0),
        Err(error) => {
            let migrations = &mut plane.resharding.slot_migrations;
            if !migrations.handle_protocol_error(client, error) {
                plane
                    .clients
                    .reject_protocol_error(client, error, &mut plane.outbox);
            }
            return Step::End(input.len());
        }
    };
    if let Some(session) = plane.clients.get(client) {
        session.update_parser_limits(parser, &plane.env.settings.limits);
    }
    step
}

/// Executes a request, and records its cost for `COMMANDLOG` and `HOTKEYS` if needed.
fn execute_and_record(
    plane: &mut DataPlane,
    client: ClientId,
    request: Request<'_>,
    resolved: Option<Resolved>,
) -> Flow {
    let output = |plane: &DataPlane| plane.clients.get(client).map_or(0, Session::unsent);
    let start = output(plane);
    let sampled = plane.telemetry.is_sample_due(0);
    let sampled = sampled.then(|| {
        (
            Recorder::of(plane).sample(client, request.args),
            plane.telemetry.timing.read(),
        )
    });
    let flow = execute_request(plane, client, request, resolved);
    if flow == Flow::Hold {
        return flow;
    }
    let reply_len = output(plane).saturating_sub(start);
    if request.len() >= plane.telemetry.timing.large_request() {
        Recorder::of(plane).log_large(client, request.args, LogKind::LargeRequest, request.len());
    }
    Recorder::of(plane).record_reply_len(client, request.args, reply_len);
    if let Some((mut sample, began)) = sampled {
        sample.nanos = plane.telemetry.timing.since(began);
        sample.bytes = (request.len() + reply_len) as u64;
        let (executed, keyspace) = (plane.telemetry.stats.commands, &plane.keyspace);
        let hot_keys = &mut plane.telemetry.hot_keys;
        hot_keys.add(&sample, executed, keyspace, &mut plane.env.rng);
    }
    let has_grown = (start + reply_len) / OUTPUT_CHECK_INTERVAL > start / OUTPUT_CHECK_INTERVAL;
    if has_grown && flow == Flow::Next && plane.dataset.budget.size() > 0 {
        if plane.clients.output_len(client) >= OUTPUT_FREEZE_LEN {
            plane.clients.freeze_output(client);
        }
        plane.clients.count_memory_of(client);
        back_pressure::output::note_reply(plane, client, reply_len);
    }
    flow
}

pub(crate) fn process_inputs(plane: &mut DataPlane, buffer: &[u8], inputs: &[ClientInput]) {
    for inputs in inputs.chunks(RequestBatch::CAPACITY) {
        if !plane.executor.prepared.are_prefetched() {
            let (clients, names) = (&plane.clients, &plane.env.names);
            plane.executor.batch.prefetch(
                &plane.executor.parser,
                buffer,
                inputs,
                clients,
                names,
                &plane.keyspace,
            );
        }
        for input in inputs {
            let bytes = buffer.get(input.range.clone()).unwrap_or_default();
            process_input(plane, input.client, bytes);
        }
    }
}
