//! The choice of a connection for an attempt, and the verdict on the attempt's outcome.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::hash::BuildHasher;
use core::time::Duration;

use foldhash::fast::FixedState;
use shoal_resp::Frame;
use shoal_slots::{Address, DatabaseSet, Instant, RedirectKind};

use crate::assembly::Outcome;
use crate::connection::{Origin, Role};
use crate::discovery::Discovery;
use crate::lane::{Access, Lane};
use crate::pool::Pool;
use crate::rejection::{Rejection, error_text, refuses_transaction};
use crate::request::Target;
use crate::role::ServerRole;
use crate::scripts::denies_source;
use crate::shape::{Quirk, Shape};
use crate::window::{Attempt, Pending, Redirection, Window};
use crate::{Cause, Config, ConnectionId, Error, Request, RequestId};

/// The number of reserved and spare connections up to which [`Network::deadline`] is exact. With
/// more, a pass over all connections after each input would cost too much.
const EXACT_MAX: usize = 16;

/// The parts of the client that the scheduler needs to reach a node.
pub(crate) struct Network {
    pub(crate) config: Config,
    pub(crate) pool: Pool,
    pub(crate) discovery: Discovery,
    /// A time before which no connection needs attention.
    pub(crate) next_scan: Instant,
    /// The time from which a published message causes a check of a standalone server's role.
    pub(crate) next_role_check: Instant,
    pub(crate) role: ServerRole,
}

/// The decision after an attempt.
pub(crate) enum Verdict {
    Finish(Result<Frame, Error>),
    Retry(Cause, Option<Box<Redirection>>),
}

impl Verdict {
    /// Returns whether the attempt has executed a write that WAIT must follow.
    pub(crate) fn needs_confirmation(&self, pending: &Pending) -> bool {
        let (Self::Finish(Ok(reply)), Some(_)) = (self, pending.request.wait()) else {
            return false;
        };
        let is_transaction = matches!(pending.request.shape, Shape::Transaction { .. });
        let has_failed = reply.as_error().is_some() || (is_transaction && reply.is_null());
        !has_failed && !pending.is_canceled
    }
}

impl Network {
    /// Returns the account whose limits apply to `request`.
    pub(crate) fn account_of(&self, request: &Request) -> u64 {
        if !self.config.limits_per_node {
            return 0;
        }
        let node = match &request.target {
            Target::Node(address) => Some(&**address),
            Target::Connection(id) => self.pool.get(*id).map(|open| open.address()),
            target => Some(self.discovery.node_for(target.slot(), false)),
        };
        FixedState::default().hash_one(node)
    }

    /// Queues a request on its connection. Returns `false` if the request must wait in its lane.
    pub(crate) fn try_send(
        &mut self,
        now: Instant,
        id: RequestId,
        pending: &mut Pending,
        lane: &mut Lane,
    ) -> Result<bool, Cause> {
        let access = Access::of(&pending.request);
        if !lane.admits(access) || self.could_be_redirected_apart(&pending.request, lane) {
            return Ok(false);
        }
        let connection = self.connection_for(now, pending, lane)?;
        let open = self.pool.for_sending(connection).ok_or(Cause::Closed)?;
        let is_suitable = match open.role {
            Role::Reserved { .. } => true,
            Role::Confirming => !pending.request.is_exclusive(),
            _ => !pending.request.is_exclusive() && pending.request.confirmation.is_none(),
        };
        if !is_suitable {
            return Err(Cause::Unsupported);
        }
        if !lane.try_begin(connection, access) {
            return Ok(false);
        }
        lane.last_slot = pending.request.target.slot();
        pending.attempt = Some(Attempt {
            connection,
            start: open.send(now, id, &pending.request, pending.is_asking()),
            began: now,
        });
        if pending.request.quirk == Some(Quirk::Publishes)
            && self.config.standalone
            && self.next_role_check <= now
        {
            self.next_role_check = now + self.config.late_after;
            open.send_command(now, Origin::RoleCheck, &[b"HELLO"]);
        }
        Ok(true)
    }

    /// Returns whether a node could redirect the requests in flight, and still execute `request`.
    fn could_be_redirected_apart(&self, request: &Request, lane: &Lane) -> bool {
        if !request.spans_slots || !lane.has_requests_in_flight() || self.config.standalone {
            return false;
        }
        match (lane.last_slot, request.target.slot()) {
            (Some(last), Some(slot)) => last != slot && !self.discovery.has_one_shard(),
            (last, slot) => last != slot,
        }
    }

    fn connection_for(
        &mut self,
        now: Instant,
        pending: &Pending,
        lane: &mut Lane,
    ) -> Result<ConnectionId, Cause> {
        let request = &pending.request;
        if request.target == Target::Any {
            if !self.config.standalone {
                self.discovery.check_fallback(now);
            }
            // Requests without keys stay in order on one connection, until its node is replaced.
            let current = lane.connection().and_then(|id| self.pool.get(id));
            let fallback = self.discovery.node_for(None, false);
            if !request.spans_slots && current.is_none_or(|open| open.address() != fallback) {
                lane.leave_connection();
            }
        }
        let address = match (&request.target, &pending.redirection) {
            (Target::Connection(id), _) => return Ok(*id),
            (Target::Node(address), _) => address,
            (_, Some(redirection)) => &redirection.address,
            (target, None) => {
                // A read stays on the primary if a replica has failed it, or if it follows a write
                // that is in flight, which the replica would probably not have yet.
                let prefer_replica = self.may_use_replica(request)
                    && pending.failed_attempts == 0
                    && !lane.has_writes();
                if prefer_replica {
                    self.discovery.refresh_if_old(now);
                    for replica in self.discovery.replicas_to_probe(now) {
                        let id = self.pool.shared(now, &replica, &self.config);
                        if let Some(open) = self.pool.for_sending(id) {
                            open.send_command(now, Origin::Ignored, &[b"PING"]);
                        }
                    }
                }
                self.discovery.node_for(target.slot(), prefer_replica)
            }
        };
        if !request.is_exclusive() {
            return Ok(match request.confirmation {
                Some(_) => self.pool.confirming(now, address, &self.config),
                None => self.pool.shared(now, address, &self.config),
            });
        }
        let reserved = match request.quirk {
            Some(Quirk::Interrupts) => self.pool.reserve_bare(now, address, &self.config),
            _ => self.pool.reserve(now, address, &self.config),
        };
        reserved.ok_or(Cause::Limit("max_connections"))
    }

    fn may_use_replica(&self, request: &Request) -> bool {
        self.config.read_from_replicas
            && request.read_only
            && request.confirmation.is_none()
            && request.quirk != Some(Quirk::NeedsPrimary)
    }

    /// Ends the reservation of an attempt on `connection`, unless the attempt has succeeded and
    /// keeps it. Returns the connection if it stays reserved.
    pub(crate) fn settle_reservation(
        &mut self,
        pending: &Pending,
        verdict: &Verdict,
        connection: ConnectionId,
    ) -> Option<ConnectionId> {
        if pending.request.reserves
            && !pending.is_canceled
            && matches!(verdict, Verdict::Finish(Ok(reply)) if reply.as_error().is_none())
        {
            let asking = pending.is_asking();
            self.pool.get_mut(connection)?.role = Role::Reserved { asking };
            return Some(connection);
        }
        if !verdict.needs_confirmation(pending) {
            self.end_reservation(&pending.request, connection);
        }
        None
    }

    /// Releases `connection` if it was reserved for `request` alone.
    pub(crate) fn end_reservation(&mut self, request: &Request, connection: ConnectionId) {
        if request.is_exclusive() && !matches!(request.target, Target::Connection(_)) {
            self.pool.release(connection);
        }
    }

    /// Decides whether the outcome of an attempt is final, and updates the slot map.
    pub(crate) fn judge(
        &mut self,
        now: Instant,
        pending: &mut Pending,
        outcome: Outcome,
        connection: ConnectionId,
    ) -> Verdict {
        let cause = match outcome {
            Outcome::Reply(reply) if has_demoted_script(&pending.request, &reply) => {
                self.discovery.request_refresh();
                self.leave_demoted_server(now, connection);
                return Verdict::Finish(Ok(reply));
            }
            Outcome::Reply(reply) => return self.judge_reply(now, pending, reply, connection),
            Outcome::NeedsSource(cause) => {
                if let Some(call) = &mut pending.request.by_digest {
                    call.has_failed = true;
                }
                return Verdict::Retry(cause, pending.redirection.take());
            }
            Outcome::ScriptReply(reply) => {
                if reply.as_error().is_none() {
                    self.note_script(&pending.request, connection);
                }
                // If the node is the wrong one, later requests should find the right one.
                let rejection = reply.as_error().and_then(Rejection::parse);
                if rejection.is_some_and(|rejection| rejection != Rejection::Busy) {
                    self.discovery.request_refresh();
                    self.leave_demoted_server(now, connection);
                }
                return Verdict::Finish(Ok(reply));
            }
            Outcome::Unsent(cause @ (Cause::Handshake(..) | Cause::Canceled)) => {
                return Verdict::Finish(Err(Error::NotApplied(cause)));
            }
            Outcome::TooLong(cause) if pending.request.read_only => {
                return Verdict::Finish(Err(Error::NotApplied(cause)));
            }
            Outcome::Unsent(cause) => cause,
            Outcome::Lost(cause) if pending.request.read_only => cause,
            Outcome::Lost(cause) | Outcome::TooLong(cause) => {
                self.refresh_after(&cause);
                return Verdict::Finish(Err(Error::OutcomeUnknown(cause)));
            }
        };
        self.refresh_after(&cause);
        Verdict::Retry(cause, None)
    }

    /// Records that the node of `connection` probably has the script of `request`. Returns whether
    /// the connection will call it by its digest.
    fn note_script(&mut self, request: &Request, connection: ConnectionId) -> bool {
        let Some((call, open)) = request
            .by_digest
            .as_ref()
            .zip(self.pool.get_mut(connection))
        else {
            return false;
        };
        open.scripts.insert(call.digest);
        open.scripts.may_send(call)
    }

    fn refresh_after(&mut self, cause: &Cause) {
        if *cause != Cause::Canceled {
            self.discovery.request_refresh();
        }
    }

    fn judge_reply(
        &mut self,
        now: Instant,
        pending: &mut Pending,
        reply: Frame,
        connection: ConnectionId,
    ) -> Verdict {
        let (request, Some(error)) = (&mut pending.request, reply.as_error()) else {
            return Verdict::Finish(Ok(reply));
        };
        let node = match (&request.target, self.pool.get(connection)) {
            (Target::Node(_), _) | (_, None) => return Verdict::Finish(Ok(reply)),
            (_, Some(connection)) => connection.address().clone(),
        };
        let redirection = if request.shape == Shape::Script && refuses_transaction(error) {
            // The node may still run the script on its own.
            request.remove_transaction();
            pending.redirection.take()
        } else if denies_source(error) && self.note_script(request, connection) {
            pending.redirection.take()
        } else if self.config.standalone && error.starts_with(b"READONLY ") {
            // There is no other node to learn of, and more retries would delay the reads.
            if !self.leave_demoted_server(now, connection) || pending.failed_attempts > 0 {
                return Verdict::Finish(Ok(reply));
            }
            None
        } else if let Some(rejection) = Rejection::parse(error) {
            if let Rejection::Redirect(redirect) = &rejection
                && request.target.slot().is_some_and(|it| it != redirect.slot)
                    != self.discovery.database_slot.is_some()
            {
                let db = self.config.database as usize;
                let slot = DatabaseSet::from_iter([db]).slot_of(db);
                self.discovery.database_slot = slot.filter(|it| *it == redirect.slot);
            }
            let hops = pending.redirection.as_ref().map_or(0, |last| last.hops) + 1;
            self.follow(rejection, &node, hops)
        } else {
            return Verdict::Finish(Ok(reply));
        };
        Verdict::Retry(Cause::Rejected(node, error_text(&reply)), redirection)
    }

    /// Replaces the connections to a standalone server that is a replica on `connection`,
    /// because its name may now belong to the new primary. Returns `false` if `connection` is too
    /// new for that, which limits the rate of new connections to a replica.
    pub(crate) fn leave_demoted_server(&mut self, now: Instant, connection: ConnectionId) -> bool {
        let Some(open) = self.pool.get(connection).filter(|_| self.config.standalone) else {
            return false;
        };
        let is_old = open.opened_at + self.config.min_refresh_interval <= now;
        if !open.is_retired && is_old {
            self.pool.retire(|_| true);
            return true;
        }
        open.is_retired
    }

    /// Applies a rejection from `node` to the slot map. Returns its redirection, if any.
    fn follow(
        &mut self,
        rejection: Rejection,
        node: &Address,
        hops: u32,
    ) -> Option<Box<Redirection>> {
        if let Rejection::Redirect(redirect) = &rejection
            && let Some(address) = redirect.address(&node.host)
        {
            if redirect.kind == RedirectKind::Moved {
                self.discovery.handle_moved(redirect.slot, address.clone());
            }
            let asking = redirect.kind == RedirectKind::Ask;
            return Some(Box::new(Redirection {
                address,
                asking,
                hops,
            }));
        }
        if rejection != Rejection::Busy {
            self.discovery.request_refresh();
        }
        None
    }

    /// Marks the silent connections whose node the new slot map no longer uses for their requests.
    pub(crate) fn mark_replaced(&mut self, now: Instant, window: &mut Window) {
        let (map, config) = (self.discovery.map(), &self.config);
        for (_, connection) in self.pool.iter_mut() {
            let node = connection.address();
            let is_misplaced = |id| {
                let pending = window.pending(id).filter(|pending| !pending.is_asking())?;
                let slot = pending.request.target.slot()?;
                let slot = self.discovery.database_slot.unwrap_or(slot);
                let is_replica_read = config.read_from_replicas
                    && pending.request.read_only
                    && map.replicas(slot).contains(node);
                Some(map.primary(slot).is_some() && !is_replica_read)
            };
            let oldest = connection
                .stalled_requests(now, config)
                .find_map(is_misplaced);
            let is_replaced = oldest == Some(true) && map.primaries().all(|it| it != node);
            connection.set_replaced(now, is_replaced);
        }
    }

    /// Returns the time at which a refresh, [`Self::check_silence`] or a connection timeout is due.
    /// The time may be too early.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        let connections = match self.pool.unshared() <= EXACT_MAX {
            true => self.scan(),
            false => Some(self.next_scan),
        };
        connections
            .into_iter()
            .chain(self.discovery.deadline())
            .min()
    }

    /// Updates `next_scan`. No later input can start a timeout that is shorter than the shortest.
    pub(crate) fn schedule_scan(&mut self, now: Instant) {
        let config = &self.config;
        let shortest = config.connect_timeout.min(config.response_timeout);
        let limit = now
            + shortest
                .min(config.late_after)
                .max(Duration::from_millis(1));
        self.next_scan = self.scan().map_or(limit, |deadline| deadline.min(limit));
    }

    /// Returns the first time at which a connection needs attention.
    fn scan(&self) -> Option<Instant> {
        let deadlines = self.pool.iter().flat_map(|(_, connection)| {
            let check = match connection.is_blocked() {
                _ if self.config.standalone => None,
                true => self.discovery.old_at(),
                false => connection.late_at(&self.config),
            };
            let check = check.map(|at| at.max(self.discovery.not_before()));
            let retirement = connection.retires_at(&self.config);
            [connection.deadline(&self.config), check, retirement]
        });
        deadlines.flatten().min()
    }

    /// Requests a refresh if a reply is late, or if a request is blocked and the slot map is old.
    /// Returns the connections that are late.
    pub(crate) fn check_silence(&mut self, now: Instant) -> Vec<ConnectionId> {
        let mut late = Vec::new();
        for (id, connection) in self.pool.iter_mut().filter(|_| !self.config.standalone) {
            if connection.is_blocked() {
                self.discovery.refresh_if_old(now);
            } else if connection.late_at(&self.config).is_some_and(|at| at <= now) {
                connection.report_late(now);
                self.discovery.suspect(connection.address());
                self.discovery.request_refresh();
                late.push(id);
            }
        }
        late
    }

    /// Returns whether a connection to a replica has reads, and nothing that the primary could not
    /// execute as well.
    pub(crate) fn has_only_replica_reads(&self, id: ConnectionId, window: &mut Window) -> bool {
        let Some(open) = self.pool.get(id) else {
            return false;
        };
        let is_replica_read = |id| {
            let request = window.pending(id).map(|pending| &pending.request);
            let slot = request
                .filter(|it| self.may_use_replica(it))
                .and_then(|it| it.target.slot());
            let slot = slot.map(|slot| self.discovery.database_slot.unwrap_or(slot));
            slot.is_some_and(|slot| self.discovery.map().replicas(slot).contains(open.address()))
        };
        open.requests().next().is_some() && open.requests().all(is_replica_read)
    }
}

/// Returns whether a script in a transaction has failed because it ran on a replica.
fn has_demoted_script(request: &Request, reply: &Frame) -> bool {
    let is_refusal = |it: &Frame| it.as_error().is_some_and(|it| it.starts_with(b"READONLY "));
    matches!(request.shape, Shape::Transaction { .. })
        && reply.as_items().unwrap_or_default().iter().any(is_refusal)
}
