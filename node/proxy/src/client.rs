//! A client's connection: its unparsed input, its session, and its end.

use core::net::SocketAddr;
use core::time::Duration;

use shoal_commands::clients::ClientInfo;
use shoal_relay::Departure;
use shoal_resp::{Limits, Progress, RequestError, RequestParser, write_args};
use shoal_slots::Instant;

use crate::buffer::Buffer;
use crate::commands::Access;
use crate::config::ALLOWANCE_MAX;
use crate::context::{Context, Pressure};
use crate::exchange::Abort;
use crate::id::ClientId;
use crate::intake::{Demand, Intake};
use crate::session::Session;
use crate::session::adoption::Greeting;
use crate::session::upload::{Start, Stop, TOO_LARGE, Upload};
use crate::{Output, wire};

/// The output from which replies are written without waiting for the rest of a pipeline.
const FLUSH_SIZE: usize = 16 << 10;
/// The time for which the commands of a client that has left may make no progress.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(1);
/// The silence after which a client whose input is being discarded is closed. Closing it earlier
/// would reset the connection before the client has read the error.
const LINGER: Duration = Duration::from_secs(1);

const TLS_RECORD: usize = 16 << 10;

const TOO_MANY: &str =
    "OOM The proxy has reached proxy-maxmemory, and this client has sent too much ahead";

pub(crate) struct Client {
    id: ClientId,
    input: Buffer,
    parser: RequestParser,
    /// Set while the input goes to a link instead of the parser.
    upload: Option<Box<Upload>>,
    /// Set while an adopted client's state is being repeated. Its input waits meanwhile.
    greeting: Option<Box<Greeting>>,
    pub(crate) intake: Intake,
    pub(crate) session: Session,
    pub(crate) accepted_at: Instant,
    /// The last time at which the client has sent or read something, or has begun a job.
    used_at: Instant,
    /// Set once the client's input has ended. Its remaining commands are dropped at this time.
    leaves_at: Option<Instant>,
    /// Set while the client's input is being discarded. It is not closed before this time.
    lingers_until: Option<Instant>,
    /// Whether the connection no longer accepts output.
    is_disconnected: bool,
    /// Whether the driver has an [`Output::Write`] for the current output.
    is_announced: bool,
    /// Whether the client is in the context's list of unflushed sessions.
    is_unflushed: bool,
    is_paused: bool,
    /// Whether the current job has made no progress between two sweeps while the client was not read.
    is_stalled: bool,
    /// Whether the client has been active since the last sweep.
    is_active: bool,
    /// Whether the client is in the proxy's queue of clients to run.
    pub(crate) is_queued: bool,
    /// This client's share of the context's `client_memory`.
    pub(crate) accounted: usize,
    /// This client's share of the statistic of the same name.
    pub(crate) tls_memory: u64,
}

impl Client {
    pub(crate) fn new(cx: &mut Context, id: ClientId, peer: SocketAddr) -> Self {
        Self {
            id,
            input: Buffer::default(),
            parser: RequestParser::new(Limits::unauthenticated()),
            session: Session::new(cx, id, peer),
            upload: None,
            greeting: None,
            intake: Intake::default(),
            accepted_at: cx.now,
            used_at: cx.now,
            leaves_at: None,
            lingers_until: None,
            is_disconnected: false,
            is_announced: false,
            is_unflushed: false,
            is_paused: false,
            is_stalled: false,
            is_active: true,
            is_queued: false,
            accounted: 0,
            tls_memory: 0,
        }
    }

    /// Continues where a node has stopped serving the client. Call [`Self::run`] afterward.
    pub(crate) fn adopt(&mut self, cx: &Context, mut departure: Departure) {
        if let Some(blocked) = departure.state.blocked.take() {
            self.input.extend(&blocked.request);
        }
        self.input.extend(&departure.input);
        let greeting = (self.session).begin_adoption(cx, departure.state, &departure.output);
        self.greeting = Some(Box::new(greeting));
    }

    /// Plans the next command of an adopted client's greeting, or ends that greeting.
    #[cold]
    fn plan_greeting(&mut self, cx: &mut Context, mut greeting: Box<Greeting>) {
        let Some(command) = greeting.commands.pop() else {
            return self.session.finish_adoption(cx, &greeting);
        };
        if self.plan(cx, &command) == 0 {
            greeting.commands.push(command);
        }
        self.greeting = Some(greeting);
    }

    /// Takes the client's input. Call [`Self::run`] afterward.
    #[inline]
    pub(crate) fn handle_input(&mut self, cx: &mut Context, mut bytes: &[u8]) {
        if !self.session.is_open() {
            self.lingers_until = self.lingers_until.map(|_| cx.now + LINGER);
            return;
        }
        self.intake.note_input(bytes.len());
        if !self.session.exchange.output.is_empty() {
            self.session.exchange.credit += bytes.len();
        }
        // The input of a stalled client is old, and must not postpone its departure.
        if !self.is_stalled {
            self.used_at = cx.now;
        }
        let is_ready = self.upload.is_none() && self.greeting.is_none();
        if self.input.is_empty() && self.session.is_idle() && is_ready {
            bytes = &bytes[self.plan(cx, bytes)..];
        }
        if self.session.is_open() {
            self.input.extend(bytes);
        }
        if self.input.len() > cx.config.query_buffer_max {
            self.input = Buffer::default();
            self.session
                .abort(cx, Abort("it has exceeded client-query-buffer-limit"));
        }
    }

    /// Plans the next job from the start of `input`. Returns the number of bytes consumed.
    #[inline]
    fn plan(&mut self, cx: &mut Context, input: &[u8]) -> usize {
        let mut at = 0;
        while self.session.has_room(cx) && at < input.len() {
            if self.session.access() == Access::Unscreened {
                break;
            }
            let limits = self.parser.limits_mut();
            limits.unauthenticated = self.session.access() != Access::Granted;
            (limits.bulk_len_max, limits.query_buffer_max) = (i64::MAX as u64, usize::MAX);
            let rest = &input[at..];
            let progress = self.parser.parse(rest);
            let size = match progress {
                Ok(Progress::Request { consumed }) => consumed,
                Ok(Progress::Incomplete) => rest
                    .len()
                    .saturating_add(self.parser.bytes_wanted(rest.len()).unwrap_or(0)),
                _ => 0,
            };
            if size > 0
                && (cx.streamed_sizes).contains(&size.saturating_add(self.session.queued_len()))
            {
                match Upload::begin(cx, &mut self.session, rest) {
                    Start::Begun(upload) => {
                        self.parser = RequestParser::new(Limits::unauthenticated());
                        self.upload = Some(upload);
                        break;
                    }
                    Start::Later => break,
                    Start::Impossible => {}
                }
            }
            at += match progress {
                Ok(Progress::Request { consumed }) if consumed > cx.config.upload_max() => {
                    self.session.refuse_with(&wire::error(TOO_LARGE));
                    consumed
                }
                Ok(Progress::Request { consumed }) => {
                    let args = self.parser.args(rest);
                    let mut encoded = Vec::new();
                    if self.parser.is_inline() {
                        write_args(&mut encoded, args);
                    }
                    let bytes = if encoded.is_empty() {
                        &rest[..consumed]
                    } else {
                        &encoded
                    };
                    if !self.session.plan(cx, args, bytes, consumed == input.len()) {
                        break;
                    }
                    consumed
                }
                Ok(Progress::Skipped { consumed }) => consumed,
                Ok(Progress::Incomplete) => {
                    if size > cx.config.upload_max() {
                        self.discard_input(cx, TOO_LARGE);
                    }
                    break;
                }
                Err(error) => {
                    self.handle_protocol_error(error);
                    break;
                }
            };
        }
        at
    }

    #[cold]
    fn handle_protocol_error(&mut self, error: RequestError) {
        use RequestError::{UnauthenticatedBulkLength, UnauthenticatedMultibulkLength};
        self.parser = RequestParser::new(Limits::unauthenticated());
        if self.session.access() == Access::Unknown
            && matches!(
                error,
                UnauthenticatedBulkLength | UnauthenticatedMultibulkLength
            )
        {
            return self.session.try_anonymous_login();
        }
        let mut reply = Vec::new();
        error.write_reply(&mut reply);
        self.session.close_with(reply);
    }

    /// Closes the client after its current job, with `error` as the reply to the next command.
    fn discard_input(&mut self, cx: &Context, error: &str) {
        self.session.close_with(wire::error(error));
        self.parser = RequestParser::new(Limits::unauthenticated());
        self.lingers_until = Some(cx.now + LINGER);
    }

    /// Records that the client will send nothing more, and possibly read nothing more.
    pub(crate) fn leave(&mut self, cx: &mut Context, is_disconnected: bool) {
        let is_waiting = self.session.exchange.job.in_flight > 0;
        let since = if is_waiting { self.used_at } else { cx.now };
        self.leaves_at.get_or_insert(since + LEAVE_TIMEOUT);
        self.session.exchange.retire_write_links(cx);
        self.is_disconnected |= is_disconnected;
    }

    /// Makes as much progress as possible. Returns whether the connection can be closed.
    pub(crate) fn run(&mut self, cx: &mut Context) -> bool {
        self.is_active = true;
        loop {
            self.check_departure(cx);
            let is_idle = self.session.advance(cx);
            if self.upload.is_some() {
                self.advance_upload(cx);
            }
            if !is_idle || self.upload.is_some() || !self.plan_next(cx) {
                break;
            }
        }
        self.check_departure(cx);
        if self.session.exchange.is_last_job(cx) && self.session.is_blocking() {
            self.session.exchange.unblock(cx);
        }
        if !self.session.is_open() {
            self.input = Buffer::default();
        }
        self.update_flow(cx);
        match cx.pressure {
            Pressure::None => self.account(cx),
            _ => self.trim(cx),
        }
        self.update_reading(cx);
        if cx.config.tls {
            self.count_tls_memory(cx);
        }
        let is_lingering =
            self.leaves_at.is_none() && self.lingers_until.is_some_and(|it| cx.now < it);
        let is_drained = self.session.exchange.output.is_empty() && !is_lingering;
        self.session
            .closes_at
            .is_some_and(|at| is_drained || cx.now >= at)
    }

    #[cold]
    fn advance_upload(&mut self, cx: &mut Context) {
        let Some(upload) = self.upload.as_mut().filter(|_| self.session.is_open()) else {
            return self.session.end(cx);
        };
        let before = self.input.len();
        match upload.advance(cx, &mut self.session, &mut self.input) {
            Stop::NeedsInput if self.leaves_at.is_some() => self.session.end(cx),
            Stop::NeedsInput | Stop::NeedsLink => {}
            Stop::Ended => self.upload = None,
            Stop::Failed(error) => {
                self.session.exchange.write(&wire::error(error));
                self.session.end(cx);
                self.lingers_until = Some(cx.now + LINGER);
            }
        }
        if self.input.len() < before {
            (self.is_stalled, self.used_at) = (false, cx.now);
            self.leaves_at = self.leaves_at.map(|_| cx.now + LEAVE_TIMEOUT);
        }
    }

    /// Plans the next job of an idle session. Returns whether there is anything new to do.
    #[inline]
    fn plan_next(&mut self, cx: &mut Context) -> bool {
        self.is_stalled = false;
        if self.is_disconnected {
            self.session.exchange.output = Buffer::default();
        }
        if self.session.exchange.is_last_job(cx) {
            self.session.end(cx);
            return false;
        }
        if self.session.access() == Access::Unscreened {
            self.session.try_anonymous_login();
            return true;
        }
        if cx.pressure != Pressure::None {
            self.session.exchange.release_buffers();
        }
        if self.greeting.is_some() && !self.session.has_room(cx) {
            return !self.session.is_open();
        }
        if let Some(greeting) = self.greeting.take() {
            self.plan_greeting(cx, greeting);
            return true;
        }
        let mut consumed = 0;
        if !self.input.is_empty() {
            let mut input = core::mem::take(&mut self.input);
            consumed = self.plan(cx, input.as_slice());
            input.consume(consumed);
            self.input = input;
        }
        let has_work = consumed > 0
            || self.upload.is_some()
            || !self.session.is_idle()
            || !self.session.is_open();
        if has_work {
            self.used_at = cx.now;
        }
        match &mut self.leaves_at {
            Some(at) if has_work => *at = cx.now + LEAVE_TIMEOUT,
            Some(_) if self.session.has_room(cx) => self.session.end(cx),
            _ => {}
        }
        has_work
    }

    /// Ends the session if its job should not continue. A client that has left would not learn the
    /// result, and may already have sent the commands again on another connection.
    #[inline]
    fn check_departure(&mut self, cx: &mut Context) {
        let leaves_at = self.leaves_at;
        let has_given_up =
            |at| self.is_overdue(cx, at) || self.session.is_blocking() || self.session.is_held();
        if leaves_at.is_some_and(has_given_up) {
            self.session.end(cx);
        } else if self.session.exchange.is_dismissed && self.session.is_waiting() {
            self.session.end_hold(cx);
        }
    }

    /// Returns whether the commands of a client that `leaves_at` some time have waited too long.
    #[cold]
    fn is_overdue(&mut self, cx: &mut Context, leaves_at: Instant) -> bool {
        let exchange = &mut self.session.exchange;
        let is_slowed = exchange.job.hold.is_slowed;
        if !is_slowed && cx.now >= leaves_at {
            exchange.begin_inquiry(cx.now);
        }
        let is_inquiring = exchange.advance_inquiry(cx);
        match is_slowed {
            true => cx.now >= leaves_at + cx.config.hold_timeout,
            false => cx.now >= leaves_at && !is_inquiring,
        }
    }

    /// Tells the driver what to write, and which links to read again.
    #[inline]
    fn update_flow(&mut self, cx: &mut Context) {
        let session = &mut self.session;
        if self.is_disconnected {
            session.exchange.output = Buffer::default();
        }
        let is_due = core::mem::take(&mut session.exchange.is_flush_due)
            || session.exchange.output.len() >= FLUSH_SIZE;
        if session.exchange.output.is_empty() {
            self.is_announced = false;
        } else if self.is_announced {
            // The driver writes until the output is empty.
        } else if is_due {
            self.is_announced = true;
            cx.outbox.push_back(Output::Write(self.id));
        } else if !core::mem::replace(&mut self.is_unflushed, true) {
            cx.flush_later(self.id);
        }
        for link in core::mem::take(&mut session.exchange.paused_links) {
            match session.exchange.is_congested(link, cx.reply_allowance()) {
                true => session.exchange.paused_links.push(link),
                false => _ = cx.links.set_paused(link, false, &mut cx.outbox),
            }
        }
    }

    /// Tells the driver whether to read the client.
    #[inline]
    fn update_reading(&mut self, cx: &mut Context) {
        let (queued, is_open) = (self.session.queued_len(), self.session.is_open());
        let exchange = &mut self.session.exchange;
        let (planned, output) = (exchange.job.requests.len(), exchange.output.len());
        exchange.credit = match output {
            0 => 0,
            _ => exchange.credit.min(output + planned + self.input.len()),
        };
        let backlog = match is_open {
            true => self.input.len() + queued + exchange.credit.min(output),
            false => 0,
        };
        let should_pause = !self.intake.is_exempt(backlog) && self.regulate(cx, backlog);
        if core::mem::replace(&mut self.is_paused, should_pause) != should_pause {
            cx.outbox.push_back(match should_pause {
                true => Output::Pause(self.id),
                false => Output::Resume(self.id),
            });
        }
    }

    /// Claims memory for the client's requests. Returns whether to stop reading the client.
    #[cold]
    fn regulate(&mut self, cx: &mut Context, backlog: usize) -> bool {
        let (session, job) = (&self.session, &self.session.exchange.job);
        let (is_tight, is_granted) = (
            cx.pressure >= Pressure::Tight,
            session.access() == Access::Granted,
        );
        let mut demand = Demand {
            backlog,
            planned: job.requests.len(),
            incomplete: session.queued_len(),
            uncopied: if job.in_flight == 0 {
                job.requests.len()
            } else {
                0
            },
            missing: None,
            is_ahead: session.exchange.credit > 0,
        };
        if self.leaves_at.is_some() || self.upload.is_some() {
            // No further input has to be kept.
        } else if session.exchange.is_clogged(cx) {
            // Many clients read no reply before they have sent their whole pipeline.
            let will_read = is_tight && self.intake.is_reading();
            demand.missing = ((is_granted || session.is_idle()) && !will_read).then_some(0);
        } else if session.is_idle() {
            demand.missing = self.parser.bytes_wanted(self.input.len()).or(Some(0));
            demand.incomplete += self.input.len();
            demand.uncopied = demand.incomplete;
        }
        let must_wait = self.intake.regulate(cx, self.id, &demand);
        if demand.missing.is_some() {
            return must_wait;
        }
        if self.upload.is_some() {
            return self.input.len() >= cx.allowance();
        }
        if is_tight {
            return backlog >= cx.allowance();
        }
        // Only a client that is read can be seen to leave.
        let may_wait_long = session.is_blocking()
            || session.is_held()
            || (self.is_stalled && cx.pressure == Pressure::None);
        let has_room =
            is_granted && may_wait_long && self.input.len() < cx.config.memory_limit() / 16;
        self.input.len() >= ALLOWANCE_MAX && !has_room
    }

    pub(crate) fn describe(&self, cx: &Context) -> ClientInfo<'_> {
        let mut info = self.session.describe(cx);
        info.idle_seconds = cx.now.since(self.used_at).as_secs();
        info.input_len = self.input.len();
        info.input_free = self.input.capacity() - self.input.len();
        info.memory = self.accounted;
        info
    }

    /// Closes the client at once.
    pub(crate) fn kill(&mut self, cx: &mut Context) {
        self.session.end(cx);
        (self.is_disconnected, self.lingers_until) = (true, None);
    }

    pub(crate) fn consume_output(&mut self, cx: &Context, count: usize) {
        self.session.exchange.output.consume(count);
        self.is_announced &= !self.session.exchange.output.is_empty();
        if count > 0 {
            self.intake.note_reading();
            self.session.exchange.credit = self.session.exchange.credit.saturating_sub(count);
            self.used_at = cx.now;
            self.leaves_at = self.leaves_at.map(|_| cx.now + LEAVE_TIMEOUT);
        }
    }

    pub(crate) const fn flush(&mut self) {
        (self.is_unflushed, self.session.exchange.is_flush_due) = (false, true);
    }

    /// Frees memory because the proxy has reached its limit.
    pub(crate) fn evict(&mut self, cx: &mut Context) {
        if self.input.capacity() >= self.accounted / 2 {
            self.refuse_input(cx);
        } else {
            self.expel(cx, "it is the largest client at proxy-maxmemory");
        }
    }

    /// Drops the commands that have not begun, and closes the client with an error after the others.
    pub(crate) fn refuse_input(&mut self, cx: &mut Context) {
        cx.counters().evictions += 1;
        (self.session).log_closing(cx, "its requests do not fit into proxy-maxmemory");
        self.discard_input(cx, TOO_MANY);
    }

    /// Closes the client at once for lack of memory.
    pub(crate) fn expel(&mut self, cx: &mut Context, reason: &str) {
        cx.counters().evictions += 1;
        self.session.log_closing(cx, reason);
        self.kill(cx);
    }

    /// Returns whether the proxy has long waited for the client to read, or to complete a request.
    pub(crate) fn is_stuck(&self, cx: &Context) -> bool {
        let (exchange, is_silent) = (&self.session.exchange, self.intake.has_stopped_sending());
        if exchange.output.is_empty() {
            return is_silent && self.session.is_idle() && self.intake.has_claim();
        }
        // A paused client may wait for the memory of those whose link it blocks.
        self.intake.has_stopped_reading()
            && (is_silent || (self.is_paused && exchange.blocks_others(cx)))
    }

    /// Does the periodic work under pressure. Returns whether the client may have to run.
    pub(crate) fn tick(&mut self, cx: &mut Context) -> bool {
        let exchange = &mut self.session.exchange;
        let has_output = !exchange.output.is_empty();
        self.intake.tick(cx, self.id, self.is_paused, has_output);
        exchange.vacate_shared_links(cx);
        let holds_links = !exchange.paused_links.is_empty();
        self.trim(cx);
        has_output
            || holds_links
            || self.is_paused
            || self.intake.has_claim()
            || !self.input.is_empty()
    }

    /// Frees the spare capacity of the buffers.
    #[cold]
    pub(crate) fn trim(&mut self, cx: &mut Context) {
        self.input.release();
        self.parser.release();
        self.session.exchange.release_buffers();
        self.account(cx);
    }

    /// Does periodic work. Returns whether the client has a state that [`Self::run`] must check.
    pub(crate) fn sweep(&mut self, cx: &mut Context) -> bool {
        if !core::mem::take(&mut self.is_active) {
            self.is_stalled |= self.is_paused;
            self.trim(cx);
        }
        let is_late = |timeout| cx.now > self.used_at + timeout;
        if cx.config.idle_timeout.is_some_and(is_late)
            && (self.session.is_idle() || (self.upload.is_some() && !self.is_paused))
            && !self.session.is_subscribed()
        {
            self.kill(cx);
        }
        self.session.reach_all_primaries(cx);
        self.session.probe_links(cx);
        if self.leaves_at.is_some() {
            self.session.exchange.begin_inquiry(cx.now);
        }
        self.leaves_at.is_some() || self.session.has_ended() || self.is_stalled
    }

    #[inline]
    fn account(&mut self, cx: &mut Context) {
        let arguments = self.parser.ranges().map_or(0, size_of_val);
        let memory = size_of::<Self>() + self.input.capacity() + arguments + self.session.memory();
        cx.client_memory = cx.client_memory - self.accounted + memory;
        self.accounted = memory;
    }

    fn count_tls_memory(&mut self, cx: &mut Context) {
        let exchange = &self.session.exchange;
        let paused = usize::from(self.is_paused) + exchange.paused_links.len();
        let memory = (2 * paused * TLS_RECORD + exchange.output.len().min(TLS_RECORD)) as u64;
        cx.counters().tls_memory += memory;
        cx.counters().tls_memory -= core::mem::replace(&mut self.tls_memory, memory);
    }

    pub(crate) fn check_invariants(&self, cx: &Context) {
        assert!(!self.is_queued);
        assert!(!self.is_unflushed || cx.unflushed.contains(&self.id));
        // Output that neither the driver nor the timer knows about would never be written.
        let has_output = !self.session.exchange.output.is_empty();
        assert!(!has_output || self.is_announced || self.is_unflushed);
    }
}
