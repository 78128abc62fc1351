//! The world: nodes, network, clients, time. One step at a time, always the earliest.

mod cluster;
mod connection;
mod machine;
mod options;
mod prefetch;
mod query;
mod schedule;
mod session;
mod stuck;

use core::fmt;
use core::time::Duration;

use bytes::Bytes;
use rand_core::{Rng, SeedableRng};
use rand_pcg::Pcg64Mcg;
use shoal_resp::Frame;
use shoal_simnet::{Arrival, HostId, Network};
use shoal_slots::{Instant, Now};

pub use connection::Connection;
pub use options::{Options, Sabotage};
pub(crate) use session::Session;
pub use stuck::Stuck;

use crate::check::Checker;
use crate::clients::{Clients, FIRST_CLIENT, Manners, Reach, slot_of};
use crate::disk::{Disk, Loss};
use crate::log::{EventLog, Traffic};
use crate::node::{Node, Surroundings};
use crate::scenario::Jump;
use schedule::Schedule;

/// When the simulated world begins, in microseconds of Unix time.
const BEGINNING: u64 = 1_700_000_000_000_000;

/// A simulated cluster: nodes, network, disks and clients in virtual time.
///
/// A `World` can be moved to, used on and dropped on any thread. A move changes a run only if the
/// run uses Lua: it resets the variables of function libraries and aborts a script that is paused.
/// See [the thread rules of the data plane](shoal_core#threads).
pub struct World {
    seed: u64,
    options: Options,
    now: Instant,
    rng: Pcg64Mcg,
    network: Network<Bytes>,
    /// By the number of their host.
    nodes: Vec<Node>,
    schedule: Schedule,
    pub(crate) clients: Clients,
    checker: Checker,
    log: EventLog,
    traffic: Traffic,
    views: u64,
    /// Into how many shards the slots were divided at the beginning.
    shards: u16,
    /// Steps since time last moved.
    steps_at_now: u32,
}

/// How long an answer may take, in steps of a millisecond.
const PATIENCE: u32 = 2000;
/// How often [`World::run_until`] looks: to see whether many nodes agree takes longer than most of what happens.
const LOOK: Duration = Duration::from_millis(10);
/// So many things may happen at one time; more means that a node spins.
const STEPS_AT_ONE_TIME: u32 = 10_000;
/// More nodes than these do not fit into a processor's cache. Their packets arrive on a grid of [`GRAIN`].
const MANY_NODES: u32 = 100;
const GRAIN: Duration = Duration::from_micros(200);

impl World {
    /// All nodes started, none of them knowing another.
    #[must_use]
    pub fn new(seed: u64, options: Options) -> Self {
        let mut world = Self::stopped(seed, options);
        for host in world.hosts() {
            // An empty disk is always good enough to start from.
            let _ = world.restart(host);
        }
        world
    }

    /// Creates the machines with empty disks and starts none. [`Self::restart`] starts a node.
    #[must_use]
    pub fn stopped(seed: u64, options: Options) -> Self {
        let mut rng = Pcg64Mcg::seed_from_u64(seed);
        let mut network = Network::new(rng.next_u64(), options.faults);
        if options.nodes > MANY_NODES {
            network.set_grain(GRAIN);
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
            network,
            nodes,
            schedule: Schedule::default(),
            clients: Clients::none(),
            checker: Checker::default(),
            log: EventLog::default(),
            traffic: Traffic::default(),
            views: 0,
            shards: 1,
            steps_at_now: 0,
            rng,
        }
    }

    /// The seed that makes this run again.
    #[must_use]
    pub const fn seed(&self) -> u64 {
        self.seed
    }

    /// What happened so far.
    #[must_use]
    pub const fn log(&self) -> &EventLog {
        &self.log
    }

    pub(crate) const fn log_mut(&mut self) -> &mut EventLog {
        &mut self.log
    }

    /// What the nodes have said to each other on the cluster bus so far.
    #[must_use]
    pub const fn traffic(&self) -> Traffic {
        self.traffic
    }

    /// Another number than before if any node has come, gone, or changed its mind about the cluster.
    pub(crate) const fn views(&self) -> u64 {
        self.views
    }

    pub(crate) const fn options(&self) -> &Options {
        &self.options
    }

    pub(crate) const fn now(&self) -> Instant {
        self.now
    }

    /// How long disks take for a sync now.
    pub(crate) const fn disk_delay(&self) -> Duration {
        self.options.disk_delay
    }

    /// Disks become slower or quicker.
    pub(crate) fn set_disk_delay(&mut self, delay: Duration) {
        if self.options.disk_delay == delay {
            return;
        }
        self.options.disk_delay = delay;
        for host in self.hosts() {
            self.note(host, format_args!("its disk syncs in {delay:?}"));
        }
    }

    /// The time that has passed.
    #[must_use]
    pub fn elapsed(&self) -> Duration {
        self.now - Instant::ORIGIN
    }

    /// All machines.
    #[must_use]
    pub fn hosts(&self) -> Vec<HostId> {
        self.nodes.iter().map(|node| node.host).collect()
    }

    /// The network, to look at.
    pub(crate) const fn network(&self) -> &Network<Bytes> {
        &self.network
    }

    /// The network, to make it worse.
    pub const fn network_mut(&mut self) -> &mut Network<Bytes> {
        &mut self.network
    }

    /// Commands given at a machine, whose replies are wanted as far as they come at once.
    pub(crate) fn tell(&mut self, host: HostId, commands: &[&[&str]]) -> Vec<Frame> {
        let Some(mut session) = Session::open(self, host, commands) else {
            return Vec::new();
        };
        let replies = core::iter::from_fn(|| session.hear(self)).collect();
        session.hang_up(self);
        replies
    }

    /// From now on disks do what [`Options::sabotage`] says.
    pub(crate) fn sabotage_disks(&mut self) {
        let sabotage = self.options.sabotage;
        self.nodes
            .iter_mut()
            .for_each(|node| node.disk.sabotage(sabotage));
    }

    /// Sets how long data threads take to wake up after an I/O thread has executed commands.
    pub(crate) fn set_wake_delay(&mut self, delay: Duration) {
        for node in &mut self.nodes {
            node.wake_delay = delay;
        }
    }

    /// When the disk of a machine has done all that the data plane has asked for.
    pub(crate) fn disk_busy_until(&self, host: HostId) -> Instant {
        let node = self.node(host);
        let busy = node.and_then(|node| node.disk.busy_until());
        busy.unwrap_or(self.now)
    }

    /// Whether the disk of a machine fails.
    pub(crate) fn has_faulty_disk(&self, host: HostId) -> bool {
        let node = self.node(host);
        node.is_some_and(|node| node.disk.is_faulty())
    }

    /// The process ends without a word.
    pub fn crash(&mut self, host: HostId, loss: Loss) {
        let Some(node) = self.nodes.get_mut(host.0 as usize) else {
            return;
        };
        if node.stop() {
            node.disk.crash(loss, &mut self.rng);
            self.views += 1;
            self.schedule.set(host, None);
            self.network.crash(self.now, host);
            self.checker.forget(host);
            let (clients, mut reach) = self.clients_and_reach();
            clients.crashed(&mut reach, host);
            clients.ledger.forget(host);
            self.note(host, format_args!("crashes, losing {loss:?}"));
        }
    }

    /// The process starts, if none runs.
    ///
    /// # Errors
    /// [`Stuck::CannotStart`] if what it wrote itself cannot be read back.
    pub fn restart(&mut self, host: HostId) -> Result<(), Stuck> {
        if self.is_running(host) {
            return Ok(());
        }
        let timeout = self.options.node_timeout;
        let started = self.with(host, |node, world| node.start(world, timeout));
        started.transpose().map_err(Stuck::CannotStart)?;
        self.bury(host)
    }

    /// A command given at a machine, and its reply: when the machine has loaded its data, and when the disk lets the
    /// reply go.
    pub(crate) fn ask(&mut self, host: HostId, words: &[&str]) -> Result<Frame, Stuck> {
        for _ in 0..PATIENCE {
            let reply = self.ask_once(host, words)?;
            let loading = |error: &[u8]| error.starts_with(b"LOADING");
            if !reply.as_error().is_some_and(loading) {
                return Ok(reply);
            }
            self.run_for(Duration::from_millis(1))?;
        }
        Err(Stuck::Refused(format!("{host} still loads its data")))
    }

    fn ask_once(&mut self, host: HostId, words: &[&str]) -> Result<Frame, Stuck> {
        let Some(mut session) = Session::open(self, host, &[words]) else {
            return Err(Stuck::Refused(format!("{host} does not run")));
        };
        for _ in 0..PATIENCE {
            if let Some(reply) = session.hear(self) {
                session.hang_up(self);
                return Ok(reply);
            }
            self.run_for(Duration::from_millis(1))?;
        }
        Err(Stuck::Refused(format!("{host} does not answer {words:?}")))
    }

    /// Writes down what happens at a machine.
    pub(crate) fn note(&mut self, host: HostId, text: fmt::Arguments<'_>) {
        self.log.add(self.now, host, text);
    }

    /// Sets the clock of a machine.
    pub(crate) fn set_clock(&mut self, host: HostId, jump: Jump) {
        let micros = |time: Duration| i64::try_from(time.as_micros()).unwrap_or(i64::MAX);
        if let Some(node) = self.node_mut(host) {
            node.clock = match jump {
                Jump::Forward(by) => node.clock.saturating_add(micros(by)),
                Jump::Back(by) => node.clock.saturating_sub(micros(by)),
            };
        }
        self.note(host, format_args!("its clock jumps: {jump:?}"));
    }

    /// Two machines on which nothing runs come back with each other's address.
    pub(crate) fn swap_addresses(&mut self, one: HostId, other: HostId) {
        let (one, other) = (one.0 as usize, other.0 as usize);
        if let Ok([one, other]) = self.nodes.get_disjoint_mut([one, other]) {
            core::mem::swap(&mut one.disk, &mut other.disk);
        }
    }

    /// From now on an operator moves slots.
    pub(crate) const fn expect_operator(&mut self) {
        self.checker.operated = true;
    }

    /// Clients come and begin to write.
    pub(crate) fn add_clients(&mut self, manners: Manners) {
        self.clients = Clients::new(self.rng.next_u64(), manners);
    }

    /// Runs until something is true; it is looked at every ten milliseconds.
    ///
    /// # Errors
    /// [`Stuck::TimedOut`] after that much virtual time, [`Stuck::Violated`] at once.
    pub fn run_until(
        &mut self,
        limit: Duration,
        mut done: impl FnMut(&Self) -> bool,
    ) -> Result<(), Stuck> {
        let deadline = self.now + limit;
        let mut look = self.now;
        loop {
            if self.now >= look {
                if done(self) {
                    return Ok(());
                }
                look = self.now + LOOK;
            }
            let Some(next) = self.next_event().filter(|at| *at <= deadline) else {
                self.now = deadline;
                let result = done(self).then_some(());
                return result.ok_or(Stuck::TimedOut);
            };
            self.step(next)?;
        }
    }

    /// Runs for a while.
    ///
    /// # Errors
    /// [`Stuck::Violated`].
    pub fn run_for(&mut self, time: Duration) -> Result<(), Stuck> {
        match self.run_until(time, |_| false) {
            Err(Stuck::TimedOut) => Ok(()),
            other => other,
        }
    }

    fn next_event(&self) -> Option<Instant> {
        let clients = self.clients.next_timeout().map(|at| at.max(self.now));
        [self.schedule.next(), self.network.next_arrival(), clients]
            .into_iter()
            .flatten()
            .min()
    }

    /// Lets everything happen that happens at this time.
    fn step(&mut self, at: Instant) -> Result<(), Stuck> {
        if at > self.now {
            self.now = at;
            self.steps_at_now = 0;
        }
        self.steps_at_now += 1;
        if self.steps_at_now > STEPS_AT_ONE_TIME {
            return Err(Stuck::Spins);
        }
        self.deliver_all()?;
        self.wake_all()?;
        let (clients, mut reach) = self.clients_and_reach();
        clients.handle_timeout(&mut reach);
        Ok(())
    }

    const fn is_large(&self) -> bool {
        self.options.nodes > MANY_NODES
    }

    fn deliver_all(&mut self) -> Result<(), Stuck> {
        let mut arrivals = Vec::new();
        while let Some(first) = self.network.poll(self.now) {
            if !self.is_large() {
                self.deliver(first)?;
                continue;
            }
            let more = core::iter::from_fn(|| self.network.poll(self.now));
            arrivals.extend([first].into_iter().chain(more).take(prefetch::AHEAD));
            prefetch::arrivals(&self.nodes, &mut arrivals);
            arrivals.drain(..).try_for_each(|it| self.deliver(it))?;
        }
        Ok(())
    }

    fn wake_all(&mut self) -> Result<(), Stuck> {
        for hosts in self.schedule.due(self.now).chunks(prefetch::AHEAD) {
            if self.is_large() {
                prefetch::wakes(&self.nodes, hosts, self.now);
            }
            for host in hosts {
                // What woke the others may have put it off.
                if self.schedule.is_due(*host, self.now) {
                    self.turn(*host, |node, world| node.handle_timeout(world))?;
                }
            }
        }
        Ok(())
    }

    fn deliver(&mut self, arrival: Arrival<Bytes>) -> Result<(), Stuck> {
        if arrival.host().0 >= FIRST_CLIENT {
            self.client_hears(arrival.host(), arrival);
            return Ok(());
        }
        let node = self.node_mut(arrival.host());
        let Some(arrival) = node.and_then(|node| node.admit(arrival)) else {
            return Ok(());
        };
        match arrival {
            Arrival::Accepted {
                host,
                conn,
                from,
                port,
            } => self.turn(host, |node, world| node.accepted(world, conn, from, port)),
            Arrival::Connected { host, conn } => {
                self.turn(host, |node, world| node.connected(world, conn))
            }
            Arrival::Refused { host, conn } => {
                self.turn(host, |node, world| node.closed(world, conn, true))
            }
            Arrival::Closed { host, conn } => {
                self.turn(host, |node, world| node.closed(world, conn, false))
            }
            Arrival::Delivered {
                host,
                conn,
                payload,
            } => self.turn(host, |node, world| node.delivered(world, conn, &payload)),
        }
    }

    /// Lets a node do something, and then looks whether the rules still hold.
    fn turn(
        &mut self,
        host: HostId,
        act: impl FnOnce(&mut Node, &mut Surroundings<'_>),
    ) -> Result<(), Stuck> {
        let mut votes = Vec::new();
        self.with_votes(host, &mut votes, act);
        let Some(node) = self.nodes.get(host.0 as usize) else {
            return Ok(());
        };
        if node.changed == self.now {
            self.clients.ledger.forget(host);
        }
        for (candidate, vote) in &votes {
            self.checker.vote(host, *candidate, vote, &node.disk)?;
        }
        self.bury(host)?;
        let Some(node) = self.nodes.get(host.0 as usize) else {
            return Ok(());
        };
        if let Some(process) = &node.process {
            let running = self.nodes.iter().filter_map(|node| {
                let process = node.process.as_ref()?;
                Some((node.host, process.control.gossip()))
            });
            let gossip = process.control.gossip();
            self.views += u64::from(self.checker.look(host, gossip, running)?);
            if process.ended {
                self.crash(host, Loss::Nothing);
            }
        }
        Ok(())
    }

    /// A node may give up when its disk fails, and for no other reason.
    fn bury(&mut self, host: HostId) -> Result<(), Stuck> {
        let node = self.node(host);
        let process = node.and_then(|node| node.process.as_ref());
        let Some(reason) = process.and_then(|process| process.died.as_ref()) else {
            return Ok(());
        };
        if !self.has_faulty_disk(host) {
            return Err(Stuck::Died(format!("{host}: {reason}")));
        }
        self.crash(host, Loss::Nothing);
        Ok(())
    }

    fn client_hears(&mut self, client: HostId, arrival: Arrival<Bytes>) {
        let (clients, mut reach) = self.clients_and_reach();
        let Some(report) = clients.handle(&mut reach, client, arrival) else {
            return;
        };
        let lasting = self.is_served_by(slot_of(report.writer), report.by);
        let same = |host: HostId| {
            let node = self.nodes.get(host.0 as usize);
            node.is_some_and(|node| node.process.is_some() && node.changed < report.sent)
        };
        self.clients.ledger.note(self.now, &report, lasting, same);
    }

    fn clients_and_reach(&mut self) -> (&mut Clients, Reach<'_>) {
        let reach = Reach {
            network: &mut self.network,
            now: self.now,
            nodes: self.options.nodes,
        };
        (&mut self.clients, reach)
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
        act: impl FnOnce(&mut Node, &mut Surroundings<'_>) -> T,
    ) -> Option<T> {
        self.with_votes(host, &mut Vec::new(), act)
    }

    fn with_votes<T>(
        &mut self,
        host: HostId,
        sent_votes: &mut Vec<(Option<HostId>, Bytes)>,
        act: impl FnOnce(&mut Node, &mut Surroundings<'_>) -> T,
    ) -> Option<T> {
        let clock = self.nodes.get(host.0 as usize).map_or(0, |node| node.clock);
        let unix_micros = (BEGINNING + self.now.as_micros()).saturating_add_signed(clock);
        let mut surroundings = Surroundings {
            packs: self.is_large(),
            network: &mut self.network,
            log: &mut self.log,
            traffic: &mut self.traffic,
            views: &mut self.views,
            now: Now {
                instant: self.now,
                unix_micros,
            },
            disk_delay: self.options.disk_delay,
            sabotage: self.options.sabotage,
            sent_votes,
        };
        let node = self.nodes.get_mut(host.0 as usize)?;
        let result = act(node, &mut surroundings);
        self.schedule.set(host, node.next_timeout());
        Some(result)
    }
}
