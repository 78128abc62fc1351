//! The life of a request: when and where it is sent, and whether it is retried.

use alloc::boxed::Box;
use alloc::collections::BTreeSet;

use foldhash::fast::FixedState;
use hashbrown::HashMap;
use hashbrown::hash_map::Entry;
use shoal_resp::{Frame, Version};
use shoal_slots::{Address, Instant, RedirectKind, Slot};

use crate::connection::Outcome;
use crate::discovery::Discovery;
use crate::lane::{Access, Lane};
use crate::pool::Pool;
use crate::rejection::{Rejection, error_text};
use crate::request::{Shape, Target};
use crate::window::{Pending, Redirection, Window};
use crate::{Cause, Config, ConnectionId, Error, Full, Reply, Request, RequestId};

/// The number of consecutive redirections to follow without a delay. A longer chain means that the
/// nodes disagree about the owner of the slot.
const IMMEDIATE_HOPS: u32 = 3;

pub(crate) struct Scheduler {
    window: Window,
    /// The lanes that are not idle. Requests without a key use the lane `None`.
    lanes: HashMap<Option<Slot>, Lane, FixedState>,
    /// The paused lanes, by the time at which they resume.
    timers: BTreeSet<(Instant, Option<Slot>)>,
    /// A random offset of this client's retry times, in microseconds.
    phase: u32,
}

/// The parts of the client that the scheduler needs to reach a node.
pub(crate) struct Network {
    pub(crate) config: Config,
    pub(crate) pool: Pool,
    pub(crate) discovery: Discovery,
}

/// The decision after an attempt.
enum Verdict {
    Finish(Result<Frame, Error>),
    Retry(Cause, Option<Box<Redirection>>),
}

impl Scheduler {
    pub(crate) fn new(phase: u32) -> Self {
        Self {
            window: Window::default(),
            lanes: HashMap::default(),
            timers: BTreeSet::new(),
            phase,
        }
    }

    pub(crate) fn submit(
        &mut self,
        now: Instant,
        request: Request,
        network: &mut Network,
    ) -> Result<RequestId, Full> {
        let is_supported = match request.shape {
            Shape::Command | Shape::Transaction { .. } => true,
            Shape::Subscription => network.config.protocol == Version::Resp3,
            Shape::Unsupported => false,
        };
        let id = self.window.push(now, request, &network.config)?;
        if !is_supported {
            self.window.fail(id, Cause::Unsupported);
            return Ok(id);
        }
        let Some(pending) = self.window.pending(id) else {
            return Ok(id);
        };
        if let Target::Node(address) = &pending.request.target {
            let (_, connection) = network.pool.connect(now, address, &network.config);
            connection.send(now, id, &pending.request, false);
            return Ok(id);
        }
        let lane = self.lanes.entry(pending.request.target.slot()).or_default();
        if !(lane.waiting.is_empty() && network.try_send(now, id, pending, lane)) {
            lane.waiting.push_back(id);
        }
        Ok(id)
    }

    /// Finishes or retries a request, given the outcome of its attempt on `connection`.
    pub(crate) fn handle_outcome(
        &mut self,
        now: Instant,
        id: RequestId,
        outcome: Outcome,
        connection: ConnectionId,
        network: &mut Network,
    ) {
        let Some(pending) = self.window.pending(id) else {
            return;
        };
        let verdict = network.judge(pending, outcome, connection);
        if let Target::Node(_) = pending.request.target {
            // A request for one node has no lane, and is never retried.
            let result = match verdict {
                Verdict::Finish(result) => result,
                Verdict::Retry(cause, _) => Err(Error::NotApplied(cause)),
            };
            self.window.finish(id, result);
            return;
        }
        let (slot, access) = (pending.request.target.slot(), Access::of(&pending.request));
        let Entry::Occupied(mut entry) = self.lanes.entry(slot) else {
            debug_assert!(false, "a lane with a request in flight is never removed");
            return;
        };
        let lane = entry.get_mut();
        match verdict {
            Verdict::Finish(Ok(_)) if lane.is_premature_read(access) => {
                lane.reject(id, access, now);
            }
            Verdict::Finish(result) => {
                if let Err(error) = &result {
                    expire_waiting(now, lane, &mut self.window, error.cause());
                }
                let executed = !matches!(result, Err(Error::NotApplied(_)));
                lane.finish(id, access, executed);
                self.window.finish(id, result);
            }
            Verdict::Retry(cause, redirection) => {
                pending.failed_attempts += 1;
                pending.redirection = redirection;
                if let Some(at) = retry_time(now, pending, self.phase, &network.config) {
                    lane.reject(id, access, at);
                } else {
                    expire_waiting(now, lane, &mut self.window, &cause);
                    lane.finish(id, access, false);
                    self.window.fail(id, cause);
                }
            }
        }
        if let Some(recovered) = lane.recover() {
            for id in recovered.overtaken {
                self.window.fail(id, Cause::Overtaken);
            }
            if recovered.retry_at > now {
                lane.paused = true;
                self.timers.insert((recovered.retry_at, slot));
            }
        }
        network.send_waiting(now, lane, &mut self.window);
        if lane.is_idle() {
            entry.remove();
        }
    }

    /// Resumes the lanes whose backoff has ended.
    pub(crate) fn handle_timeout(&mut self, now: Instant, network: &mut Network) {
        while let Some(&(_, slot)) = self.timers.first().filter(|(at, _)| *at <= now) {
            self.timers.pop_first();
            if let Entry::Occupied(mut entry) = self.lanes.entry(slot) {
                entry.get_mut().paused = false;
                network.send_waiting(now, entry.get_mut(), &mut self.window);
                if entry.get().is_idle() {
                    entry.remove();
                }
            }
        }
    }

    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.timers.first().map(|&(at, _)| at)
    }

    pub(crate) fn poll_reply(&mut self) -> Option<Reply> {
        self.window.pop()
    }

    pub(crate) fn outstanding(&self) -> usize {
        self.window.len()
    }
}

impl Network {
    /// Sends the waiting requests of `lane` in order, as far as its rules allow.
    fn send_waiting(&mut self, now: Instant, lane: &mut Lane, window: &mut Window) {
        while let Some(&id) = lane.waiting.front()
            && let Some(pending) = window.pending(id)
            && self.try_send(now, id, pending, lane)
        {
            lane.waiting.pop_front();
        }
    }

    /// Queues a request on its connection. Returns `false` if the request must wait in its lane.
    fn try_send(
        &mut self,
        now: Instant,
        id: RequestId,
        pending: &Pending,
        lane: &mut Lane,
    ) -> bool {
        let (request, access) = (&pending.request, Access::of(&pending.request));
        if !lane.admits(access) {
            return false;
        }
        // A read stays on the primary if a replica has failed it, or if it follows a write that is
        // in flight, which the replica would probably not have yet.
        let prefer_replica = self.config.read_from_replicas
            && request.read_only
            && pending.failed_attempts == 0
            && !lane.has_writes();
        if prefer_replica {
            self.discovery.handle_replica_read(now);
        }
        let (address, asking) = match &pending.redirection {
            Some(redirection) => (&redirection.address, redirection.asking),
            None => (
                self.discovery
                    .node_for(request.target.slot(), prefer_replica),
                false,
            ),
        };
        let (connection_id, connection) = self.pool.connect(now, address, &self.config);
        let admitted = lane.try_begin(connection_id, access);
        if admitted {
            connection.send(now, id, request, asking);
        }
        admitted
    }

    /// Decides whether an outcome is final, and updates the slot map from it.
    fn judge(&mut self, pending: &Pending, outcome: Outcome, connection: ConnectionId) -> Verdict {
        let cause = match outcome {
            Outcome::Reply(reply) => return self.judge_reply(pending, reply, connection),
            Outcome::Unsent(cause @ Cause::Handshake(..)) => {
                return Verdict::Finish(Err(Error::NotApplied(cause)));
            }
            Outcome::Lost(cause) if !pending.request.read_only => {
                self.discovery.request_refresh();
                return Verdict::Finish(Err(Error::OutcomeUnknown(cause)));
            }
            Outcome::Unsent(cause) | Outcome::Lost(cause) => cause,
        };
        self.discovery.request_refresh();
        Verdict::Retry(cause, None)
    }

    fn judge_reply(
        &mut self,
        pending: &Pending,
        reply: Frame,
        connection: ConnectionId,
    ) -> Verdict {
        let Some(rejection) = reply.as_error().and_then(Rejection::parse) else {
            return Verdict::Finish(Ok(reply));
        };
        let node = match (&pending.request.target, self.pool.get(connection)) {
            (Target::Node(_), _) | (_, None) => return Verdict::Finish(Ok(reply)),
            (_, Some(connection)) => connection.address().clone(),
        };
        let redirection = self.follow(rejection, &node).map(|(address, asking)| {
            let hops = pending.redirection.as_ref().map_or(0, |last| last.hops) + 1;
            Box::new(Redirection {
                address,
                asking,
                hops,
            })
        });
        Verdict::Retry(Cause::Rejected(node, error_text(&reply)), redirection)
    }

    /// Applies a rejection from `node` to the slot map. Returns the address that the rejection
    /// redirects to, if any, and whether that node needs ASKING.
    fn follow(&mut self, rejection: Rejection, node: &Address) -> Option<(Address, bool)> {
        if let Rejection::Redirect(redirect) = &rejection
            && let Some(address) = redirect.address(&node.host)
        {
            if redirect.kind == RedirectKind::Moved {
                self.discovery.handle_moved(redirect.slot, address.clone());
            }
            return Some((address, redirect.kind == RedirectKind::Ask));
        }
        if rejection != Rejection::Busy {
            self.discovery.request_refresh();
        }
        None
    }
}

/// Returns the time of the next attempt, or `None` if the request has used up its retry budget.
///
/// The time is the next multiple of the backoff period, shifted by `phase`. All lanes that wait for
/// a failed node therefore share one connection attempt, while different clients are spread out.
fn retry_time(now: Instant, pending: &Pending, phase: u32, config: &Config) -> Option<Instant> {
    if pending.failed_attempts >= config.max_attempts || now >= pending.deadline {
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
