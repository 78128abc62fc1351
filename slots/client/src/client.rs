//! The public state machine, which connects the scheduler, the connections and the slot map.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::fmt;

use rand_core::{Rng, SeedableRng};
use rand_pcg::Pcg32;
use shoal_resp::{Frame, Version};
use shoal_slots::{Address, Instant, SlotMap};

use crate::assembly::Outcome;
use crate::connection::{Incoming, Origin, Role};
use crate::discovery::Discovery;
use crate::network::Network;
use crate::pool::Pool;
use crate::role::ServerRole;
use crate::scheduler::Scheduler;
use crate::{Cause, Config, ConnectionId, Full, Reply, Request, RequestId};

/// A sans-IO client for one cluster. The [crate documentation](crate) describes the driver's loop.
///
/// Methods that take a [`ConnectionId`] ignore a connection that is already closed.
///
/// ```
/// use shoal_client::{Address, ClusterClient, Config, Event, Instant, Slot};
///
/// let (now, node) = (Instant::ORIGIN, Address::new("10.0.0.1", 7000));
/// let mut client = ClusterClient::new(Config::new(node.clone()), 1, now);
/// let Some(Event::Connect { connection, .. }) = client.poll_event() else { panic!() };
///
/// let query = client.output(connection);
/// assert_eq!(query, b"*2\r\n$7\r\nCLUSTER\r\n$5\r\nSLOTS\r\n");
/// client.handle_written(now, connection, query.len());
///
/// let reply = b"*1\r\n*3\r\n:0\r\n:16383\r\n*2\r\n$8\r\n10.0.0.1\r\n:7000\r\n";
/// client.handle_input(now, connection, reply);
/// assert_eq!(client.slot_map().primary(Slot::of_key(b"foo")), Some(&node));
/// ```
pub struct ClusterClient {
    scheduler: Scheduler,
    network: Network,
    pushes: VecDeque<Push>,
    dropped_pushes: u64,
    /// The cause of each failure whose [`Event::Close`] has not been polled.
    failures: VecDeque<(ConnectionId, Cause)>,
    close_cause: Option<Cause>,
}

/// An instruction or a notification for the driver.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum Event {
    /// The driver must open a connection, and call [`ClusterClient::handle_closed`] if that fails.
    Connect {
        /// The identifier of the new connection.
        connection: ConnectionId,
        /// The node to connect to.
        address: Address,
    },
    /// The driver must close the connection, or stop opening it. Every connection ends with this
    /// event, and its subscriptions and key tracking end with it.
    Close {
        /// The connection to close.
        connection: ConnectionId,
    },
    /// The slot map has been reloaded.
    Refreshed,
    /// No known node returned a slot map. Contains the reason why the last one failed.
    RefreshFailed(Cause),
}

/// A RESP3 push, such as a Pub/Sub message or a key invalidation.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Push {
    /// The node that sent the push.
    pub node: Address,
    /// The connection on which the push arrived.
    pub connection: ConnectionId,
    /// The push itself.
    pub frame: Frame,
}

impl ClusterClient {
    /// Creates a client, which starts by loading the slot map. `seed` randomizes the retry times
    /// and the choice of replicas, so it should differ between clients.
    ///
    /// Requests may be submitted at once. Until the map arrives, they go to a seed node.
    #[must_use]
    pub fn new(config: Config, seed: u64, now: Instant) -> Self {
        let mut client = Self::idle(config, seed, now);
        client.query_if_due(now);
        client
    }

    /// Creates a second client for the same nodes, whose own connections use `protocol`. It starts
    /// with the slot map of this one, and so routes its first requests without a redirection.
    #[must_use]
    pub fn with_protocol(&self, protocol: Version, seed: u64, now: Instant) -> Self {
        let mut config = self.network.config.clone();
        config.protocol = protocol;
        let mut client = Self::idle(config, seed, now);
        client.network.discovery = self.network.discovery.inherited(&client.network.config);
        client.query_if_due(now);
        client
    }

    fn idle(config: Config, seed: u64, now: Instant) -> Self {
        let mut random = Pcg32::seed_from_u64(seed);
        Self {
            scheduler: Scheduler::new(&config, random.next_u32()),
            network: Network {
                discovery: Discovery::new(&config, random.next_u32() as u16),
                pool: Pool::default(),
                next_scan: now,
                next_role_check: now,
                role: ServerRole::default(),
                config,
            },
            pushes: VecDeque::new(),
            dropped_pushes: 0,
            failures: VecDeque::new(),
            close_cause: None,
        }
    }

    /// Queues a request. [`poll_reply`](Self::poll_reply) later returns exactly one reply for it.
    ///
    /// # Errors
    /// Returns the request if it would exceed [`Config::max_requests`] or
    /// [`Config::max_request_bytes`].
    pub fn submit(&mut self, now: Instant, request: Request) -> Result<RequestId, Full> {
        self.scheduler.submit(now, request, &mut self.network)
    }

    /// Ends a request immediately, unless it has finished already. The cause of the error is
    /// [`Cause::Canceled`], or that of the last failed attempt if the request was being retried.
    ///
    /// A request that has not been written is never sent, and its result is
    /// [`NotApplied`](crate::Error::NotApplied). A request that has been written may still execute,
    /// but is not retried. If it has a connection of its own, that connection is closed. A write that
    /// waits for its confirmation fails with [`Cause::Unconfirmed`].
    pub fn cancel(&mut self, now: Instant, request: RequestId) {
        self.give_up(now, request, Cause::Canceled);
    }

    fn give_up(&mut self, now: Instant, request: RequestId, cause: Cause) {
        let pending = self.scheduler.window.pending(request);
        let confirming = pending.and_then(|it| it.unconfirmed.as_ref().map(|it| it.1));
        let network = &mut self.network;
        if let Some(connection) = self.scheduler.cancel(now, request, cause, network) {
            self.abort(now, connection, |_| Cause::Canceled);
        } else if let Some(connection) = confirming {
            self.end_abandoned_wait(now, connection);
        }
    }

    /// Closes a connection that is blocked in a WAIT whose writes have all been canceled. It would
    /// hold back later confirmed writes for the whole timeout of the WAIT.
    fn end_abandoned_wait(&mut self, now: Instant, connection: ConnectionId) {
        let Some(open) = self.network.pool.get(connection) else {
            return;
        };
        let window = &mut self.scheduler.window;
        let is_canceled = |id: &RequestId| window.pending(*id).is_none_or(|it| it.is_canceled);
        // The newest is the last to time out, so this usually checks only one request.
        if open
            .waiting_batch()
            .is_some_and(|it| it.iter().rev().all(is_canceled))
        {
            // Unlike `Canceled`, this cause lets the withheld writes use another connection.
            let cause = |node| Cause::Disconnected(node, "its WAIT was canceled".into());
            self.abort(now, connection, cause);
        }
    }

    /// Sends UNWATCH on the connection of a [WATCH](Request::watch) or another
    /// [reserving](Request::reserving) request, and allows other requests to reserve the connection.
    /// The caller must not use or release the connection again.
    pub fn release(&mut self, now: Instant, connection: ConnectionId) {
        let pool = &mut self.network.pool;
        if pool.release(connection)
            && let Some(open) = pool.for_sending(connection)
        {
            open.send_command(now, Origin::Ignored, &[b"UNWATCH"]);
        }
    }

    /// Returns the reply to the oldest outstanding request, if that request has finished. Without
    /// [`Config::ordered_replies`], returns the replies in the order in which the requests finish.
    pub fn poll_reply(&mut self) -> Option<Reply> {
        self.scheduler.window.pop()
    }

    /// Returns the number of submitted requests whose replies have not been polled.
    #[must_use]
    pub fn outstanding(&self) -> usize {
        self.scheduler.window.outstanding()
    }

    /// Returns the oldest push that has not been polled.
    pub fn poll_push(&mut self) -> Option<Push> {
        self.pushes.pop_front()
    }

    /// Returns the number of pushes discarded so far, oldest first, because more than
    /// [`Config::max_pushes`] were waiting. A client-side cache must be flushed when this grows.
    #[must_use]
    pub const fn dropped_pushes(&self) -> u64 {
        self.dropped_pushes
    }

    /// Returns the slot map, which is empty until the first [`Event::Refreshed`] or MOVED reply.
    #[must_use]
    pub const fn slot_map(&self) -> &SlotMap {
        self.network.discovery.map()
    }

    /// Reloads the slot map as soon as [`Config::min_refresh_interval`] allows. The client also
    /// does this by itself after MOVED, CLUSTERDOWN, late replies and connection failures.
    pub fn refresh(&mut self, now: Instant) {
        self.network.discovery.request_refresh();
        self.query_if_due(now);
    }

    /// Sends all later requests on new connections. Each old connection is closed once its requests
    /// have finished and its reservation has ended.
    pub fn reconnect(&mut self) {
        self.network.pool.retire(|_| true);
    }

    /// Returns whether a refresh has started and not yet ended with an [`Event`]. A call to
    /// [`refresh`](Self::refresh) during that time causes a second one.
    #[must_use]
    pub const fn is_refreshing(&self) -> bool {
        self.network.discovery.is_refreshing()
    }

    /// Returns the next event. The driver must drain the events before it waits.
    pub fn poll_event(&mut self) -> Option<Event> {
        let event = self.network.pool.events.pop_front()?;
        if let Event::Close { connection } = event {
            let failure = self.failures.pop_front_if(|it| it.0 == connection);
            self.close_cause = failure.map(|(_, cause)| cause);
        }
        Some(event)
    }

    /// Returns the reason for the last [`Event::Close`] that was polled, or `None` if the connection
    /// was no longer needed.
    #[must_use]
    pub const fn close_cause(&self) -> Option<&Cause> {
        self.close_cause.as_ref()
    }

    /// Returns the node that gets the requests without keys.
    #[doc(hidden)]
    #[must_use]
    pub fn keyless_node(&self) -> &Address {
        self.network.discovery.node_for(None, false)
    }

    /// Asks a standalone server for its role, and replaces the connections if it has been demoted.
    #[doc(hidden)]
    pub fn check_role(&mut self, now: Instant, connection: ConnectionId) {
        if self.network.config.standalone
            && let Some(open) = self.network.pool.for_sending(connection)
        {
            open.send_command(now, Origin::RoleCheck, &[b"HELLO"]);
        }
    }

    /// Closes the idle connections that `is_needed` does not select.
    #[doc(hidden)]
    pub fn close_idle(&mut self, is_needed: impl Fn(ConnectionId) -> bool) {
        let pool = &mut self.network.pool;
        let idle = pool.iter().filter(|(_, open)| open.idle_since().is_some());
        for id in Vec::from_iter(idle.map(|(id, _)| id).filter(|id| !is_needed(*id))) {
            pool.close(id);
        }
    }

    /// Closes a connection, and sends the requests without keys to another node if there is one.
    #[doc(hidden)]
    pub fn avoid(&mut self, now: Instant, connection: ConnectionId, reason: &str) {
        if let Some(open) = self.network.pool.get(connection) {
            self.network.discovery.suspect(open.address());
            self.network.discovery.request_refresh();
        }
        self.handle_closed(now, connection, reason);
    }

    /// Returns a connection that may have new [`output`](Self::output), so that a driver need not
    /// check every connection. A connection can also have new output after its own input or write.
    pub fn poll_writable(&mut self) -> Option<ConnectionId> {
        self.network.pool.poll_writable()
    }

    /// Returns the next bytes to write to `connection`. More may follow once they are written.
    #[must_use]
    pub fn output(&self, connection: ConnectionId) -> &[u8] {
        let connection = self.network.pool.get(connection);
        connection.map_or(&[], |connection| connection.output())
    }

    /// Removes the first `len` bytes of [`output`](Self::output).
    ///
    /// The driver must report all bytes that may reach the node before it calls any other method
    /// that takes the time. The client retries a write request only if none of its bytes were
    /// reported here, or if the node has rejected it.
    pub fn handle_written(&mut self, now: Instant, connection: ConnectionId, len: usize) {
        if let Some(connection) = self.network.pool.get_mut(connection) {
            connection.advance_output(now, len);
        }
    }

    /// Processes bytes that were read from `connection`. They may be split at any point.
    pub fn handle_input(&mut self, now: Instant, connection: ConnectionId, bytes: &[u8]) {
        if let Some(open) = self.network.pool.get_mut(connection) {
            open.receive(now, bytes);
            self.network.discovery.trust(open.address());
        }
        while let Some(open) = self.network.pool.get_mut(connection) {
            match open.poll_incoming(&self.network.config) {
                Ok(None) => break,
                Ok(Some(Incoming::Outcome(Origin::Request(id), outcome))) => {
                    let network = &mut self.network;
                    self.scheduler.handle_outcome(now, id, outcome, network);
                    self.end_abandoned_wait(now, connection);
                }
                Ok(Some(Incoming::Outcome(Origin::Wait, outcome))) => {
                    let (batch, network) = (open.take_batch(), &mut self.network);
                    (self.scheduler).handle_wait(connection, batch, outcome, network);
                }
                Ok(Some(Incoming::Outcome(Origin::RoleCheck, Outcome::Reply(hello)))) => {
                    if self.network.role.update(now, &hello) {
                        self.network.leave_demoted_server(now, connection);
                    }
                }
                Ok(Some(Incoming::Outcome(Origin::Handshake, Outcome::Reply(reply)))) => {
                    // The connection is new, so there is no need to replace it.
                    self.network.role.update(now, &reply);
                }
                Ok(Some(Incoming::Outcome(origin, outcome))) => {
                    let node = open.address().clone();
                    self.handle_own_outcome(now, &node, origin, outcome);
                }
                Ok(Some(Incoming::Push(frame))) => {
                    let node = open.address().clone();
                    self.pushes.push_back(Push {
                        node,
                        connection,
                        frame,
                    });
                    if self.pushes.len() > self.network.config.max_pushes {
                        self.pushes.pop_front();
                        self.dropped_pushes += 1;
                    }
                }
                Err(cause) => self.abort(now, connection, |_| cause),
            }
        }
        self.query_if_due(now);
    }

    /// Reports that `connection` could not be opened, has failed or was closed by the node.
    /// `reason` appears in the errors of the affected requests.
    pub fn handle_closed(&mut self, now: Instant, connection: ConnectionId, reason: &str) {
        self.abort(now, connection, |node| {
            Cause::Disconnected(node, reason.into())
        });
        self.query_if_due(now);
    }

    /// Returns the time at which the driver must call [`handle_timeout`](Self::handle_timeout).
    /// Any call that takes the time can change the result.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        let deadlines = [self.network.deadline(), self.scheduler.deadline()];
        deadlines.into_iter().flatten().min()
    }

    /// Closes the connections that have timed out, and starts the retries and the refresh that are
    /// due. Calling this early is harmless.
    pub fn handle_timeout(&mut self, now: Instant) {
        let Network { pool, config, .. } = &mut self.network;
        pool.retire(|open| open.retires_at(config).is_some_and(|at| at <= now));
        let expired: Vec<_> = pool
            .iter()
            .filter(|(_, open)| open.deadline(config).is_some_and(|at| at <= now))
            .map(|(id, open)| (id, open.timeout_cause()))
            .collect();
        for (connection, cause) in expired {
            if !self.wait_longer(now, connection, &cause) {
                self.abort(now, connection, |_| cause);
            }
        }
        for connection in self.network.check_silence(now) {
            // The reads would otherwise delay all later requests for their slots.
            let window = &mut self.scheduler.window;
            if self.network.has_only_replica_reads(connection, window) {
                self.abort(now, connection, Cause::Timeout);
            }
        }
        let event = (self.network.discovery).use_last_resort(now, &self.network.config);
        self.end_refresh(now, event);
        self.scheduler.handle_timeout(now, &mut self.network);
        self.query_if_due(now);
        self.network.schedule_scan(now);
    }

    /// Keeps a connection that has timed out if one of its requests has a longer timeout, and ends
    /// only the others. Returns whether it has done so.
    fn wait_longer(&mut self, now: Instant, connection: ConnectionId, cause: &Cause) -> bool {
        let Some(open) = self.network.pool.get_mut(connection) else {
            return false;
        };
        let (silence, window) = (open.tolerable_silence(now), &mut self.scheduler.window);
        let (patient, others): (Vec<_>, Vec<_>) = open.requests().partition(|&id| {
            let pending = window.pending(id).filter(|it| !it.is_canceled);
            (pending.zip(silence)).is_some_and(|(it, silence)| it.request.patience > silence)
        });
        if patient.is_empty() {
            return false;
        }
        open.extend(now);
        let is_shared = open.role == Role::Shared;
        let (node, timeout) = (open.address().clone(), self.network.config.response_timeout);
        for id in others.into_iter().rev() {
            let attempt = self.scheduler.window.pending(id).and_then(|it| it.attempt);
            if attempt.is_some_and(|it| it.began + timeout <= now) {
                self.give_up(now, id, cause.clone());
            }
        }
        // A refresh must not wait for this node any longer.
        for origin in [Origin::Refresh, Origin::StateCheck]
            .into_iter()
            .filter(|_| is_shared)
        {
            self.handle_own_outcome(now, &node, origin, Outcome::Lost(cause.clone()));
        }
        true
    }

    /// Handles the outcome of a command that the client has sent for itself.
    fn handle_own_outcome(
        &mut self,
        now: Instant,
        node: &Address,
        origin: Origin,
        outcome: Outcome,
    ) {
        let (result, network) = (outcome.into_result(), &mut self.network);
        let (discovery, config) = (&mut network.discovery, &network.config);
        let event = match origin {
            Origin::Refresh => discovery.handle_result(now, node, result, config),
            Origin::StateCheck => discovery.handle_state(now, node, result, config),
            _ => None,
        };
        self.end_refresh(now, event);
    }

    fn end_refresh(&mut self, now: Instant, event: Option<Event>) {
        if event == Some(Event::Refreshed) {
            self.network.mark_replaced(now, &mut self.scheduler.window);
        }
        self.network.pool.events.extend(event);
    }

    /// Closes a connection and fails its exchanges. `cause` receives the address of the node.
    fn abort(&mut self, now: Instant, id: ConnectionId, cause: impl FnOnce(Address) -> Cause) {
        let Some(mut connection) = self.network.pool.close(id) else {
            return;
        };
        let node = connection.address().clone();
        let cause = cause(node.clone());
        let is_idle = connection.idle_since().is_some();
        if cause != Cause::Canceled && !is_idle {
            self.network.discovery.suspect(&node);
        }
        if cause != Cause::Canceled && !(is_idle && matches!(cause, Cause::Timeout(_))) {
            self.failures.push_back((id, cause.clone()));
        }
        let (batch, failure) = (connection.take_batch(), Outcome::Lost(cause.clone()));
        (self.scheduler).handle_wait(id, batch, failure, &mut self.network);
        for (origin, outcome) in connection.abort(&cause) {
            match origin {
                Origin::Request(id) => {
                    let network = &mut self.network;
                    self.scheduler.handle_outcome(now, id, outcome, network);
                }
                _ => self.handle_own_outcome(now, &node, origin, outcome),
            }
        }
    }

    fn query_if_due(&mut self, now: Instant) {
        let network = &mut self.network;
        while let Some((node, subcommand)) = network.discovery.poll_query(now)
            && let id = network.pool.shared(now, node, &network.config)
            && let Some(connection) = network.pool.for_sending(id)
        {
            let (origin, query): (_, &[&[u8]]) = match subcommand {
                _ if network.config.standalone => (Origin::Refresh, &[b"PING"]),
                b"INFO" => (Origin::StateCheck, &[b"CLUSTER", subcommand]),
                _ => (Origin::Refresh, &[b"CLUSTER", subcommand]),
            };
            connection.send_command(now, origin, query);
        }
    }
}

impl fmt::Debug for ClusterClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClusterClient")
            .field("config", &self.network.config)
            .field("slot_map", self.slot_map())
            .field("outstanding", &self.outstanding())
            .finish_non_exhaustive()
    }
}
