//! The event loop of the simulator, which always executes the earliest pending event.

mod appenders;
mod cluster;
mod connection;
mod error;
mod guests;
mod machine;
mod managed;
mod memory;
mod options;
mod prefetch;
mod query;
mod real_time;
mod schedule;
mod session;
mod sync;

use core::fmt;
use core::time::Duration;

use bytes::Bytes;
use rand_core::{Rng, SeedableRng};
use rand_pcg::Pcg64Mcg;
use shoal_resp::Frame;
use shoal_simnet::{Arrival, HostId, Network};
use shoal_slots::Instant;

pub use connection::Connection;
pub use error::SimError;
pub use options::Options;
pub use session::Session;

use crate::check::Checker;
use crate::clients::{ClientContext, ClientOptions, Clients, FIRST_CLIENT, slot_of};
use crate::disk::{Disk, Loss};
use crate::log::{EventLog, Traffic};
use crate::node::{Addresses, Jump, Node, NodeContext};
use schedule::Schedule;

const START_UNIX_MICROS: u64 = 1_700_000_000_000_000;

/// A simulated cluster: nodes, network, disks and clients in virtual time.
///
/// A `World` can be moved to another thread, and used or dropped there. Moving it affects only Lua:
/// the variables of function libraries are reset, and a paused script is aborted. See [the thread
/// rules of the data plane](shoal_core#threads).
///
/// ```
/// use shoal_simnet::HostId;
/// use shoal_simworld::{Options, World};
///
/// let mut world = World::new(7, Options { nodes: 3, ..Options::default() });
/// let client = world.connect(HostId(0)).unwrap();
/// world.send(client, b"PING\r\n");
/// assert_eq!(world.receive(client), b"+PONG\r\n");
/// ```
pub struct World {
    seed: u64,
    options: Options,
    now: Instant,
    /// The wall clock time at [`Instant::ORIGIN`].
    origin_unix_micros: u64,
    rng: Pcg64Mcg,
    network: Network<Bytes>,
    addresses: Addresses,
    /// The machines that each DNS name resolves to.
    names: std::collections::BTreeMap<String, Vec<HostId>>,
    /// The simulated machines, indexed by host number.
    nodes: Vec<Node>,
    schedule: Schedule,
    #[doc(hidden)]
    pub clients: Clients,
    /// The unread network events of each host from [`Self::add_guest`].
    guests: std::collections::BTreeMap<HostId, Vec<Arrival<Bytes>>>,
    checker: Checker,
    /// Whether a node with a working disk may exit with a fatal error without failing the run.
    allows_fatal_errors: bool,
    /// Whether nodes start with `Node::shorten_turns`.
    #[doc(hidden)]
    pub has_short_turns: bool,
    /// The arguments of `DataPlane::shrink_sizes` for each node that starts.
    #[doc(hidden)]
    pub small_sizes: (u32, usize),
    log: EventLog,
    traffic: Traffic,
    views: u64,
    /// The initial number of shards.
    shards: u16,
    /// The number of steps since time last advanced.
    steps_at_now: u32,
}

impl fmt::Debug for World {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("World")
            .field("seed", &self.seed)
            .field("now", &self.now)
            .field("nodes", &self.nodes.len())
            .finish_non_exhaustive()
    }
}

const REPLY_TIMEOUT_MS: u32 = 2000;
/// The interval at which [`World::run_until`] evaluates its condition. Evaluating it after every
/// event could cost more than the events themselves.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The maximum number of steps at one instant. More indicate a busy loop in a node. With short
/// turns, a pipeline with a command for each slot takes 16,384 steps.
const MAX_STEPS_PER_INSTANT: u32 = 50_000;
/// The number of nodes above which the simulator optimizes for CPU cache misses.
///
/// A larger simulation does not fit in the cache. Its packet arrival times are rounded to
/// [`GRAIN`], so that packets arrive in batches and the memory for a whole batch can be prefetched.
const MANY_NODES: u32 = 100;
const GRAIN: Duration = Duration::from_micros(200);

impl World {
    /// Creates and starts the nodes. They do not know each other yet.
    #[must_use]
    pub fn new(seed: u64, options: Options) -> Self {
        let mut world = Self::stopped(seed, options);
        world.start_empty();
        world
    }

    /// Starts the nodes of a [stopped](Self::stopped) world from their empty disks.
    #[doc(hidden)]
    pub fn start_empty(&mut self) {
        for host in self.hosts() {
            // Starting from an empty disk fails only if the configuration is invalid.
            let _ = self.restart(host);
        }
    }

    /// Creates the machines with empty disks and starts none. [`Self::restart`] starts a node.
    #[must_use]
    pub fn stopped(seed: u64, options: Options) -> Self {
        let mut rng = Pcg64Mcg::seed_from_u64(seed);
        let mut network = Network::new(rng.next_u64(), options.faults);
        if options.nodes > MANY_NODES {
            network.set_granularity(GRAIN);
        }
        let nodes = (0..options.nodes).map(|number| {
            let (host, disk) = (HostId(number), Disk::default());
            Node::new(host, rng.next_u64(), disk, &options.conf)
        });
        let nodes = nodes.collect();
        Self {
            seed,
            options,
            now: Instant::ORIGIN,
            origin_unix_micros: START_UNIX_MICROS,
            network,
            addresses: Addresses::Simulated,
            names: Default::default(),
            nodes,
            schedule: Schedule::default(),
            clients: Clients::none(),
            guests: Default::default(),
            checker: Checker::default(),
            allows_fatal_errors: false,
            has_short_turns: false,
            small_sizes: (0, 0),
            log: EventLog::default(),
            traffic: Traffic::default(),
            views: 0,
            shards: 1,
            steps_at_now: 0,
            rng,
        }
    }

    /// Returns the seed that reproduces this run.
    #[must_use]
    pub const fn seed(&self) -> u64 {
        self.seed
    }

    /// Returns the event log.
    #[must_use]
    pub const fn log(&self) -> &EventLog {
        &self.log
    }

    #[doc(hidden)]
    pub const fn log_mut(&mut self) -> &mut EventLog {
        &mut self.log
    }

    /// Returns the total cluster bus traffic so far.
    #[must_use]
    pub const fn traffic(&self) -> Traffic {
        self.traffic
    }

    /// Returns a counter that increases when a node starts, exits or changes its view of the
    /// cluster.
    #[doc(hidden)]
    pub const fn views(&self) -> u64 {
        self.views
    }

    #[doc(hidden)]
    pub const fn options(&self) -> &Options {
        &self.options
    }

    #[doc(hidden)]
    pub const fn now(&self) -> Instant {
        self.now
    }

    /// Returns the wall clock time of the nodes whose clock has not jumped.
    #[doc(hidden)]
    pub const fn unix_millis(&self) -> u64 {
        (self.origin_unix_micros + self.now.as_micros()) / 1000
    }

    #[doc(hidden)]
    pub const fn disk_delay(&self) -> Duration {
        self.options.disk_delay
    }

    #[doc(hidden)]
    pub fn set_disk_delay(&mut self, delay: Duration) {
        if self.options.disk_delay == delay {
            return;
        }
        self.options.disk_delay = delay;
        for host in self.hosts() {
            self.note(host, format_args!("fsync latency set to {delay:?}"));
        }
    }

    /// Returns the virtual time since the start of the simulation.
    #[must_use]
    pub fn elapsed(&self) -> Duration {
        self.now - Instant::ORIGIN
    }

    /// Returns all hosts, including those whose node is down.
    #[must_use]
    pub fn hosts(&self) -> Vec<HostId> {
        self.nodes.iter().map(|node| node.host).collect()
    }

    /// Returns the network, for inspecting partitions.
    #[must_use]
    pub const fn network(&self) -> &Network<Bytes> {
        &self.network
    }

    /// Returns the network, for injecting faults.
    pub const fn network_mut(&mut self) -> &mut Network<Bytes> {
        &mut self.network
    }

    /// Logs a space-separated command as an action of the operator, and sends it like
    /// [`Self::send_commands`].
    #[doc(hidden)]
    pub fn send_as_operator(&mut self, host: HostId, command: &str) -> Vec<Frame> {
        self.note(host, format_args!("operator sends {command}"));
        let words: Vec<&str> = command.split(' ').collect();
        self.send_commands(host, &[&words])
    }

    /// Sends commands to a node, and returns the replies that arrive without advancing time.
    #[doc(hidden)]
    pub fn send_commands(&mut self, host: HostId, commands: &[&[&str]]) -> Vec<Frame> {
        if self.node(host).is_some_and(Node::is_data_suspended) {
            return Vec::new();
        }
        let Some(mut session) = Session::open(self, host, commands) else {
            return Vec::new();
        };
        let replies = core::iter::from_fn(|| session.poll_reply(self)).collect();
        session.disconnect(self);
        replies
    }

    #[doc(hidden)]
    pub fn inject_disk_bug(&mut self) {
        let bug = self.options.sabotage;
        self.nodes
            .iter_mut()
            .for_each(|node| node.disk.inject_bug(bug));
    }

    /// Sets how long data threads take to wake up after an I/O thread has executed commands.
    #[doc(hidden)]
    pub fn set_wake_delay(&mut self, delay: Duration) {
        for node in &mut self.nodes {
            node.wake_delay = delay;
        }
    }

    /// Returns the time at which a node's disk will have completed its queued operations.
    #[doc(hidden)]
    pub fn disk_busy_until(&self, host: HostId) -> Instant {
        let node = self.node(host);
        let busy = node.and_then(|node| Some(node.clock.when(node.disk.busy_until()?)));
        busy.unwrap_or(self.now)
    }

    #[doc(hidden)]
    pub fn has_faulty_disk(&self, host: HostId) -> bool {
        let node = self.node(host);
        node.is_some_and(|node| node.disk.is_faulty())
    }

    /// Crashes a node, losing the data that `loss` specifies. Does nothing if the node is down.
    pub fn crash(&mut self, host: HostId, loss: Loss) {
        let Some(node) = self.nodes.get_mut(host.0 as usize) else {
            return;
        };
        if node.stop() {
            node.disk.crash(loss, &mut self.rng);
            node.clock.set_asleep(self.now, false);
            self.views += 1;
            self.schedule.set(host, None);
            self.network.crash(self.now, host);
            self.checker.forget(host);
            let (clients, mut context) = self.clients_and_context();
            clients.crashed(&mut context, host);
            clients.history.forget(host);
            self.note(
                host,
                format_args!("process stopped (disk data lost: {loss:?})"),
            );
        }
    }

    /// Starts a node, unless it is already running. A managed node with damaged files counts as
    /// running only once it has moved them aside.
    ///
    /// # Errors
    /// Returns [`SimError::CannotStart`] if its redis.conf or nodes.conf is invalid, and
    /// [`SimError::Died`] if it exits with a fatal error although its disk works.
    pub fn restart(&mut self, host: HostId) -> Result<(), SimError> {
        if self.is_running(host) {
            return Ok(());
        }
        // The machine may be in the middle of a repair.
        self.crash(host, Loss::Nothing);
        let timeout = self.options.node_timeout;
        let small_sizes = self.small_sizes;
        self.with(host, |node, _| node.small_sizes = small_sizes);
        let started = self.with(host, |node, world| match node.start(world, timeout) {
            Err(_) if node.begin_repair(world, timeout) => Ok(()),
            result => result,
        });
        started.transpose().map_err(SimError::CannotStart)?;
        if self.has_short_turns {
            self.with(host, |node, _| node.shorten_turns());
        }
        self.handle_fatal_error(host)
    }

    /// Sends a command and advances time until the reply arrives. Retries while the node is
    /// loading.
    #[doc(hidden)]
    pub fn exchange(&mut self, host: HostId, words: &[&str]) -> Result<Frame, SimError> {
        self.exchange_in(host, 0, words)
    }

    /// Like [`Self::exchange`], in the database `db`.
    #[doc(hidden)]
    pub fn exchange_in(
        &mut self,
        host: HostId,
        db: usize,
        words: &[&str],
    ) -> Result<Frame, SimError> {
        for _ in 0..REPLY_TIMEOUT_MS {
            let reply = self.exchange_once(host, db, words)?;
            let loading = |error: &[u8]| error.starts_with(b"LOADING");
            if !reply.as_error().is_some_and(loading) {
                return Ok(reply);
            }
            self.run_for(Duration::from_millis(1))?;
        }
        Err(SimError::Refused(format!(
            "{host} is still loading its data"
        )))
    }

    fn exchange_once(
        &mut self,
        host: HostId,
        db: usize,
        words: &[&str],
    ) -> Result<Frame, SimError> {
        let Some(mut session) = Session::open_in(self, host, db, &[words]) else {
            return Err(SimError::Refused(format!("{host} is not running")));
        };
        for _ in 0..REPLY_TIMEOUT_MS {
            if let Some(reply) = session.poll_reply(self) {
                session.disconnect(self);
                return Ok(reply);
            }
            self.run_for(Duration::from_millis(1))?;
        }
        Err(SimError::Refused(format!(
            "{host} did not reply to {words:?}"
        )))
    }

    #[doc(hidden)]
    pub fn note(&mut self, host: HostId, text: fmt::Arguments<'_>) {
        self.log.add(self.now, host, text);
    }

    /// Moves the wall clock of a node forward or back.
    #[doc(hidden)]
    pub fn set_clock(&mut self, host: HostId, jump: Jump) {
        if let Some(node) = self.node_mut(host) {
            node.clock.jump(jump);
        }
        self.note(host, format_args!("wall clock changed: {jump:?}"));
    }

    /// Makes both clocks of a node run at `percent` of the true rate.
    #[doc(hidden)]
    pub fn set_clock_rate(&mut self, host: HostId, percent: u32) {
        self.with(host, |node, world| {
            node.clock.set_rate(world.true_now, percent)
        });
        self.note(host, format_args!("clocks run at {percent}%"));
    }

    /// Swaps the addresses of two stopped nodes. A simulated machine has a fixed address, so this
    /// swaps the disks, which hold the nodes' identities and data.
    #[doc(hidden)]
    pub fn swap_addresses(&mut self, one: HostId, other: HostId) {
        let (one, other) = (one.0 as usize, other.0 as usize);
        if let Ok([one, other]) = self.nodes.get_disjoint_mut([one, other]) {
            core::mem::swap(&mut one.disk, &mut other.disk);
        }
    }

    /// Disables the check that no two primaries claim a slot in the same epoch. Call this before
    /// sending commands that assign slots or bump epochs without an election, because such commands
    /// can legitimately cause conflicting claims.
    #[doc(hidden)]
    pub const fn allow_epoch_conflicts(&mut self) {
        self.checker.allows_epoch_conflicts = true;
    }

    #[doc(hidden)]
    pub fn add_clients(&mut self, client_options: ClientOptions) {
        self.clients = Clients::new(self.rng.next_u64(), client_options);
    }

    /// Runs until `done` returns `true`. The condition is checked every 10 ms of virtual time.
    ///
    /// # Errors
    /// Returns [`SimError::TimedOut`] after `limit`, and otherwise the errors of [`Self::run_for`].
    pub fn run_until(
        &mut self,
        limit: Duration,
        mut done: impl FnMut(&Self) -> bool,
    ) -> Result<(), SimError> {
        let deadline = self.now + limit;
        let mut next_poll = self.now;
        loop {
            if self.now >= next_poll {
                if done(self) {
                    return Ok(());
                }
                next_poll = self.now + POLL_INTERVAL;
            }
            let Some(next) = self.next_event().filter(|at| *at <= deadline) else {
                self.now = deadline;
                let result = done(self).then_some(());
                return result.ok_or(SimError::TimedOut);
            };
            self.step(next)?;
        }
    }

    /// Advances virtual time by `time`.
    ///
    /// # Errors
    /// Returns [`SimError::Violated`], [`SimError::Died`] or [`SimError::Spins`] as soon as a
    /// check fails.
    pub fn run_for(&mut self, time: Duration) -> Result<(), SimError> {
        match self.run_until(time, |_| false) {
            Err(SimError::TimedOut) => Ok(()),
            other => other,
        }
    }

    /// Executes the events that are due next. Returns [`SimError::TimedOut`] if there are none
    /// until `deadline`.
    #[doc(hidden)]
    pub fn run_next_event(&mut self, deadline: Instant) -> Result<(), SimError> {
        let next = self.next_event().filter(|at| *at <= deadline);
        self.step(next.ok_or(SimError::TimedOut)?)
    }

    fn next_event(&self) -> Option<Instant> {
        let clients = self.clients.next_timeout().map(|at| at.max(self.now));
        [self.schedule.next(), self.network.next_arrival(), clients]
            .into_iter()
            .flatten()
            .min()
    }

    /// Advances to `at`, and executes all events that are due.
    fn step(&mut self, at: Instant) -> Result<(), SimError> {
        if at > self.now {
            self.now = at;
            self.steps_at_now = 0;
        }
        self.steps_at_now += 1;
        if self.steps_at_now > MAX_STEPS_PER_INSTANT {
            return Err(SimError::Spins);
        }
        self.deliver_all()?;
        self.wake_all()?;
        let (clients, mut context) = self.clients_and_context();
        clients.handle_timeout(&mut context);
        Ok(())
    }

    const fn is_large(&self) -> bool {
        self.options.nodes > MANY_NODES
    }

    fn deliver_all(&mut self) -> Result<(), SimError> {
        let mut arrivals = Vec::new();
        while let Some(first) = self.network.poll(self.now) {
            if !self.is_large() {
                self.deliver(first)?;
                continue;
            }
            let more = core::iter::from_fn(|| self.network.poll(self.now));
            arrivals.extend([first].into_iter().chain(more).take(prefetch::BATCH_SIZE));
            prefetch::arrivals(&self.nodes, &mut arrivals);
            arrivals.drain(..).try_for_each(|it| self.deliver(it))?;
        }
        Ok(())
    }

    fn wake_all(&mut self) -> Result<(), SimError> {
        for hosts in self.schedule.due(self.now).chunks(prefetch::BATCH_SIZE) {
            if self.is_large() {
                prefetch::wakes(&self.nodes, hosts, self.now);
            }
            for host in hosts {
                // Check that this node's timeout is still due. Running an earlier node in this loop
                // may have postponed it.
                if self.schedule.is_due(*host, self.now) {
                    self.run_and_check(*host, |node, world| node.handle_timeout(world))?;
                    self.read_resumed_input(*host)?;
                }
            }
        }
        Ok(())
    }

    /// Delivers the input of the connections from which a node has resumed reading.
    fn read_resumed_input(&mut self, host: HostId) -> Result<(), SimError> {
        let Some(arrivals) = self.node_mut(host).and_then(Node::take_resumed_input) else {
            return Ok(());
        };
        self.run_and_check(host, Node::read_local_input)?;
        arrivals.into_iter().try_for_each(|it| self.deliver(it))
    }

    /// Closes the client connections of a node whose other end no longer exists, as `tcp-keepalive`
    /// does. A connection request that is in flight during a restart can leave one.
    #[doc(hidden)]
    pub fn close_half_open(&mut self, host: HostId) -> Result<(), SimError> {
        let process = self.node(host).and_then(|it| it.process.as_ref());
        let mut conns = process
            .map(|it| it.wires.client_conns())
            .unwrap_or_default();
        conns.retain(|conn| self.network.peer(*conn, host).is_none());
        (conns.into_iter()).try_for_each(|conn| self.deliver(Arrival::Closed { host, conn }))
    }

    fn deliver(&mut self, arrival: Arrival<Bytes>) -> Result<(), SimError> {
        if let Some(unread) = self.guests.get_mut(&arrival.host()) {
            unread.push(arrival);
            return Ok(());
        }
        if arrival.host().0 >= FIRST_CLIENT {
            self.deliver_to_client(arrival.host(), arrival);
            return Ok(());
        }
        let node = self.node_mut(arrival.host());
        if node.as_ref().is_some_and(|node| node.repair.is_some()) {
            return self.run_and_check(arrival.host(), |node, world| {
                node.advance_repair(world, Some(&arrival));
            });
        }
        let Some(arrival) = node.and_then(|node| node.admit(arrival)) else {
            return Ok(());
        };
        match arrival {
            Arrival::Accepted {
                host,
                conn,
                from,
                port,
            } => self.run_and_check(host, |node, world| node.accepted(world, conn, from, port)),
            Arrival::Connected { host, conn } => {
                self.run_and_check(host, |node, world| node.connected(world, conn))
            }
            Arrival::Refused { host, conn } => {
                self.run_and_check(host, |node, world| node.closed(world, conn, true))
            }
            Arrival::Closed { host, conn } => {
                self.run_and_check(host, |node, world| node.closed(world, conn, false))
            }
            Arrival::Delivered {
                host,
                conn,
                payload,
            } => self.run_and_check(host, |node, world| node.delivered(world, conn, &payload)),
        }
    }

    /// Calls `f` on a node, and then checks the invariants.
    fn run_and_check(
        &mut self,
        host: HostId,
        f: impl FnOnce(&mut Node, &mut NodeContext<'_>),
    ) -> Result<(), SimError> {
        let mut votes = Vec::new();
        self.with_votes(host, &mut votes, f);
        let Some(node) = self.nodes.get(host.0 as usize) else {
            return Ok(());
        };
        if node.changed == self.now {
            self.clients.history.forget(host);
        }
        for (candidate, vote) in &votes {
            self.checker.vote(host, *candidate, vote, &node.disk)?;
        }
        self.handle_fatal_error(host)?;
        let Some(node) = self.nodes.get(host.0 as usize) else {
            return Ok(());
        };
        if node.repair.as_ref().is_some_and(|it| it.is_done) {
            return self.restart(host);
        }
        if let Some(process) = &node.process {
            let running = self.nodes.iter().filter_map(|node| {
                let process = node.process.as_ref()?;
                Some((node.host, process.control.gossip()))
            });
            let gossip = process.control.gossip();
            self.views += u64::from(self.checker.check_node(host, gossip, running)?);
            if process.ended {
                self.crash(host, Loss::Nothing);
            }
        }
        Ok(())
    }

    /// Stops a node that reported a fatal error. This fails the run unless its disk is faulty, or
    /// it has refused to load damaged files.
    fn handle_fatal_error(&mut self, host: HostId) -> Result<(), SimError> {
        let Some(node) = self.nodes.get_mut(host.0 as usize) else {
            return Ok(());
        };
        let Some((reason, process)) = node
            .process
            .as_ref()
            .and_then(|it| Some((it.died.as_ref()?, it)))
        else {
            return Ok(());
        };
        node.has_failed_to_load = node.has_damaged_files && !process.has_loaded;
        node.has_found_damage = process.data.has_damaged_files();
        if !self.allows_fatal_errors && !process.has_died_of_disk && !node.has_failed_to_load {
            return Err(SimError::Died(format!("{host}: {reason}")));
        }
        self.crash(host, Loss::Nothing);
        let timeout = self.options.node_timeout;
        self.with(host, |node, world| node.begin_repair(world, timeout));
        Ok(())
    }

    fn deliver_to_client(&mut self, client: HostId, arrival: Arrival<Bytes>) {
        let (clients, mut context) = self.clients_and_context();
        let Some(report) = clients.handle(&mut context, client, arrival) else {
            return;
        };
        let is_owner = self.is_served_by(slot_of(report.writer), report.by);
        let is_unchanged = |host: HostId| {
            let node = self.nodes.get(host.0 as usize);
            node.is_some_and(|node| node.process.is_some() && node.changed < report.sent)
        };
        self.clients
            .history
            .note(self.now, &report, is_owner, is_unchanged);
    }

    fn clients_and_context(&mut self) -> (&mut Clients, ClientContext<'_>) {
        let context = ClientContext {
            network: &mut self.network,
            now: self.now,
            nodes: self.options.nodes,
        };
        (&mut self.clients, context)
    }

    fn node(&self, host: HostId) -> Option<&Node> {
        self.nodes.get(host.0 as usize)
    }

    fn node_mut(&mut self, host: HostId) -> Option<&mut Node> {
        self.nodes.get_mut(host.0 as usize)
    }

    fn with<T>(
        &mut self,
        host: HostId,
        f: impl FnOnce(&mut Node, &mut NodeContext<'_>) -> T,
    ) -> Option<T> {
        self.with_votes(host, &mut Vec::new(), f)
    }

    fn with_votes<T>(
        &mut self,
        host: HostId,
        sent_votes: &mut Vec<(Option<HostId>, Bytes)>,
        f: impl FnOnce(&mut Node, &mut NodeContext<'_>) -> T,
    ) -> Option<T> {
        let now = self
            .node(host)?
            .clock
            .read(self.now, self.origin_unix_micros);
        let disk_delay = self.options.disk_delay.max(self.node(host)?.disk.delay);
        let mut context = NodeContext {
            packs: self.is_large(),
            network: &mut self.network,
            addresses: &self.addresses,
            names: &self.names,
            log: &mut self.log,
            traffic: &mut self.traffic,
            views: &mut self.views,
            now,
            true_now: self.now,
            disk_delay,
            bug: self.options.sabotage,
            sent_votes,
        };
        let node = self.nodes.get_mut(host.0 as usize)?;
        let result = f(node, &mut context);
        self.schedule.set(host, node.next_timeout());
        Some(result)
    }
}
