//! The life of a request: when it is sent, and whether it is retried.

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::string::ToString;
use alloc::vec::Vec;
use core::time::Duration;

use foldhash::fast::FixedState;
use hashbrown::HashMap;
use hashbrown::hash_map::Entry;
use shoal_slots::{Instant, Slot};

use crate::assembly::Outcome;
use crate::confirmation::count;
use crate::lane::{Access, Lane};
use crate::network::{Network, Verdict};
use crate::rejection::is_refusal;
use crate::request::Target;
use crate::shape::Quirk;
use crate::window::{Pending, Window};
use crate::{Cause, Config, ConnectionId, Error, Full, Reply, Request, RequestId};

/// The number of consecutive redirections to follow without a delay. A longer chain means that the
/// nodes disagree about the owner of the slot.
const IMMEDIATE_HOPS: u32 = 3;

/// The time within which a rejection of a blocking command is taken to precede its wait.
const PROMPT: Duration = Duration::from_millis(100);

pub(crate) struct Scheduler {
    pub(crate) window: Window,
    /// The lanes that are not idle.
    lanes: HashMap<LaneKey, Lane, FixedState>,
    /// The paused lanes, by the time at which they resume.
    timers: BTreeSet<(Instant, LaneKey)>,
    /// A random offset of this client's retry times, in microseconds.
    phase: u32,
}

#[derive(Clone, Copy, Eq, Hash, Ord, PartialEq, PartialOrd)]
enum LaneKey {
    /// A sequence, and a slot unless the requests have no keys.
    Shared(u64, Option<Slot>),
    /// The same for confirmed requests, which use other connections.
    Confirmed(u64, Option<Slot>),
    /// The lane of a request that is not ordered with any other.
    Own(RequestId),
}

impl LaneKey {
    fn of(id: RequestId, request: &Request) -> Self {
        let slot = match request.spans_slots {
            // Any slot will do, if it is always the same.
            true => Slot::new(0),
            false => request.target.slot(),
        };
        match request.is_exclusive() || request.target.is_fixed() {
            true => Self::Own(id),
            false if request.confirmation.is_some() => Self::Confirmed(request.sequence, slot),
            false => Self::Shared(request.sequence, slot),
        }
    }
}

impl Scheduler {
    pub(crate) fn new(config: &Config, phase: u32) -> Self {
        Self {
            window: Window::new(config),
            lanes: HashMap::default(),
            timers: BTreeSet::new(),
            phase,
        }
    }

    pub(crate) fn submit(
        &mut self,
        now: Instant,
        mut request: Request,
        network: &mut Network,
    ) -> Result<RequestId, Full> {
        request.spans_slots |= network.config.strict_order;
        let account = network.account_of(&request);
        let (id, pending) = self.window.push(now, request, account, &network.config)?;
        if !pending.request.is_supported(network.config.protocol) {
            self.window.fail(id, Cause::Unsupported);
            return Ok(id);
        }
        let key = LaneKey::of(id, &pending.request);
        let lane = self.lanes.entry(key).or_default();
        let sent = match lane.waiting.is_empty() {
            true => network.try_send(now, id, pending, lane),
            false => Ok(false),
        };
        match sent {
            Ok(true) => {}
            Ok(false) => lane.waiting.push_back(id),
            Err(cause) => {
                self.window.fail(id, cause);
                self.resume(now, key, network);
            }
        }
        Ok(id)
    }

    /// Delivers a request's reply immediately, and prevents any further attempt. Returns the
    /// connection that must be closed, if the request has one of its own.
    pub(crate) fn cancel(
        &mut self,
        now: Instant,
        id: RequestId,
        cause: Cause,
        network: &mut Network,
    ) -> Option<ConnectionId> {
        let pending = self.window.pending(id).filter(|it| !it.is_canceled)?;
        pending.is_canceled = true;
        if let Some((_, connection)) = pending.unconfirmed {
            let is_own = pending.request.is_exclusive()
                || matches!(pending.request.target, Target::Connection(_));
            let result = pending.confirm(&Err(cause.to_string()))?;
            self.window.deliver(Reply::new(id, result));
            return is_own.then_some(connection);
        }
        let (attempt, request) = (pending.attempt, &pending.request);
        let (is_exclusive, read_only) = (request.is_exclusive(), request.read_only);
        let is_withdrawn = attempt.is_some_and(|attempt| {
            let connection = network.pool.get_mut(attempt.connection);
            connection.is_some_and(|open| open.withdraw(attempt.start, &network.config))
        });
        let error = match attempt.is_none() || is_withdrawn || read_only {
            true => Error::NotApplied(pending.last_failure.take().map_or(cause, |it| *it)),
            false => Error::OutcomeUnknown(cause),
        };
        self.window.deliver(Reply::new(id, Err(error)));
        if is_withdrawn {
            self.handle_outcome(now, id, Outcome::Unsent(Cause::Canceled), network);
            return None;
        }
        attempt.filter(|_| is_exclusive).map(|it| it.connection)
    }

    /// Finishes or retries a request, given the outcome of its attempt.
    pub(crate) fn handle_outcome(
        &mut self,
        now: Instant,
        id: RequestId,
        outcome: Outcome,
        network: &mut Network,
    ) {
        let Some(pending) = self.window.pending(id) else {
            return;
        };
        let key = LaneKey::of(id, &pending.request);
        let (Some(attempt), Entry::Occupied(mut entry)) =
            (pending.attempt.take(), self.lanes.entry(key))
        else {
            debug_assert!(false, "a request in flight has an attempt and a lane");
            return;
        };
        let lane = entry.get_mut();
        let was_sent = !matches!(outcome, Outcome::Unsent(_));
        let needs_source = matches!(outcome, Outcome::NeedsSource(_));
        let verdict = network.judge(now, pending, outcome, attempt.connection);
        let connection = network.settle_reservation(pending, &verdict, attempt.connection);
        let access = Access::of(&pending.request);
        let needs_confirmation = verdict.needs_confirmation(pending);
        match verdict {
            Verdict::Finish(Ok(reply)) if needs_confirmation => {
                lane.finish(id, access, true);
                pending.unconfirmed = Some((Box::new(reply), attempt.connection));
                // The reply has just arrived, so its connection is open.
                if let Some(open) = network.pool.for_sending(attempt.connection) {
                    open.confirm(now, id);
                }
            }
            Verdict::Finish(Ok(_)) if lane.is_premature_read(access) => {
                lane.reject(id, access, now);
            }
            Verdict::Finish(result) => {
                let executed = !matches!(result, Err(Error::NotApplied(_)));
                lane.finish(id, access, executed);
                if let Err(error) = &result
                    && *error.cause() != Cause::Canceled
                {
                    expire_waiting(now, lane, &mut self.window, error.cause());
                }
                self.window.finish(Reply {
                    connection,
                    ..Reply::new(id, result)
                });
            }
            // Sending the source is part of the same attempt. It happens at most once.
            Verdict::Retry(_, redirection)
                if needs_source && !pending.is_canceled && !pending.request.target.is_fixed() =>
            {
                pending.redirection = redirection;
                lane.reject(id, access, now);
            }
            Verdict::Retry(cause, redirection) => {
                let config = &network.config;
                // The time for which a command has blocked as intended is not time spent retrying.
                let may_have_blocked = pending.request.blocks_for.is_some() && was_sent;
                let is_late = attempt.began + config.late_after <= now;
                if may_have_blocked && is_late && !matches!(cause, Cause::Timeout(_)) {
                    (pending.failed_attempts, pending.deadline) = (0, now + config.retry_timeout);
                }
                pending.failed_attempts += 1;
                pending.last_failure = redirection.is_none().then(|| Box::new(cause.clone()));
                pending.redirection = redirection;
                // Only a prompt rejection shows that the command has not begun to wait.
                let open = network.pool.get(attempt.connection);
                let is_prompt = open.is_some_and(|it| now < it.written_at + PROMPT);
                let would_skip = pending.request.quirk == Some(Quirk::StartsNow)
                    && may_have_blocked
                    && (!is_prompt || !is_refusal(&cause));
                if !would_skip && let Some(at) = retry_time(now, pending, self.phase, config) {
                    lane.reject(id, access, at);
                } else {
                    lane.finish(id, access, false);
                    expire_waiting(now, lane, &mut self.window, &cause);
                    self.window.fail(id, cause);
                }
            }
        }
        if let Some(recovered) = lane.recover() {
            for id in recovered.overtaken {
                // If the node has stopped responding, the caller needs to learn that instead.
                let last = self
                    .window
                    .pending(id)
                    .and_then(|it| it.last_failure.take());
                let silence =
                    last.filter(|it| matches!(**it, Cause::Timeout(_) | Cause::Replaced(_)));
                self.window
                    .fail(id, silence.map_or(Cause::Overtaken, |it| *it));
            }
            if recovered.retry_at > now {
                lane.paused = true;
                self.timers.insert((recovered.retry_at, key));
            }
        }
        send_waiting(now, lane, &mut self.window, network);
        if lane.is_idle() {
            entry.remove();
        }
    }

    /// Finishes the writes of a batch, given the outcome of their WAIT on `connection`.
    pub(crate) fn handle_wait(
        &mut self,
        connection: ConnectionId,
        batch: Vec<RequestId>,
        outcome: Outcome,
        network: &mut Network,
    ) {
        let count = count(outcome);
        for id in batch {
            if let Some(pending) = self.window.pending(id) {
                network.end_reservation(&pending.request, connection);
                let canceled = Err(Error::OutcomeUnknown(Cause::Canceled));
                let result = pending.confirm(&count).unwrap_or(canceled);
                self.window.finish(Reply::new(id, result));
            }
        }
    }

    /// Resumes the lanes whose backoff has ended.
    pub(crate) fn handle_timeout(&mut self, now: Instant, network: &mut Network) {
        while let Some(&(_, key)) = self.timers.first().filter(|(at, _)| *at <= now) {
            self.timers.pop_first();
            self.resume(now, key, network);
        }
    }

    fn resume(&mut self, now: Instant, key: LaneKey, network: &mut Network) {
        if let Entry::Occupied(mut entry) = self.lanes.entry(key) {
            entry.get_mut().paused = false;
            send_waiting(now, entry.get_mut(), &mut self.window, network);
            if entry.get().is_idle() {
                entry.remove();
            }
        }
    }

    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.timers.first().map(|&(at, _)| at)
    }
}

/// Sends the waiting requests of `lane` in order, as far as its rules allow.
fn send_waiting(now: Instant, lane: &mut Lane, window: &mut Window, network: &mut Network) {
    while let Some(&id) = lane.waiting.front()
        && let Some(pending) = window.pending(id)
    {
        let sent = match pending.is_canceled {
            true => Err(Cause::Canceled),
            false => network.try_send(now, id, pending, lane),
        };
        match sent {
            Ok(true) => {}
            Ok(false) => return,
            Err(cause) => window.fail(id, cause),
        }
        lane.waiting.pop_front();
    }
}

/// Returns the time of the next attempt, or `None` if the request may not be retried.
///
/// The time is the next multiple of the backoff period, shifted by `phase`. All lanes that wait for
/// a failed node therefore share one connection attempt, while different clients are spread out.
fn retry_time(now: Instant, pending: &Pending, phase: u32, config: &Config) -> Option<Instant> {
    let is_spent = pending.failed_attempts >= config.max_attempts || now >= pending.deadline;
    if is_spent || pending.is_canceled || pending.request.target.is_fixed() {
        return None;
    }
    let redirection = pending.redirection.as_ref();
    if redirection.is_some_and(|redirection| redirection.hops <= IMMEDIATE_HOPS) {
        return Some(now);
    }
    let factor = 2_u32.saturating_pow(pending.failed_attempts - 1);
    let period = config
        .min_backoff
        .saturating_mul(factor)
        .min(config.max_backoff);
    let period = u64::try_from(period.as_micros()).unwrap_or(u64::MAX).max(1);
    let elapsed = now.as_micros().wrapping_add(phase.into()) % period;
    let at = Instant::from_micros(now.as_micros().saturating_add(period - elapsed));
    Some(at.min(pending.deadline))
}

/// Fails the waiting requests of `lane` whose deadline has passed, after an earlier request has
/// failed for `cause`. Each of them could otherwise take a timeout of its own, one after the other.
fn expire_waiting(now: Instant, lane: &mut Lane, window: &mut Window, cause: &Cause) {
    while let Some(&id) = lane.waiting.front()
        && window
            .pending(id)
            .is_some_and(|pending| pending.deadline <= now)
    {
        lane.waiting.pop_front();
        window.fail(id, cause.clone());
    }
}
