//! Plain clients behind proxies, during the faults of a [`CommandRun`](super::CommandRun).

mod client;
mod history;
mod mirror;
mod request;
mod reshard;
mod session;

use core::time::Duration;

use shoal_core::Extensions;
use shoal_proxy::{Address, Config, Order};
use shoal_simnet::HostId;
use shoal_slots::Slot;

use super::cluster::{Cluster, TAGS, TIMEOUT};
use super::faults::{Injector, Trigger};
use super::setup::{NODE_TIMEOUT, Setup};
use super::{Outcome, TICK, checks, ensure, recovery};
use crate::draw::Draw;
use crate::node::CLIENT_PORT;
use crate::proxy::ProxyHost;
use crate::world::SimError;
use client::{Client, Role};
use history::History;
use mirror::Mirror;
use request::{LISTS, Storage, list_key};

/// The user as which some clients log in.
const USER: &str = "user app on >secret ~* &* +@all\n";
/// The time after the last repair within which every command must be answered.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(15);
/// The time in seconds after which a proxy without clients has closed its links.
const IDLE_SECONDS: u32 = 14;
/// The memory in bytes that a proxy without clients may use, for its script cache.
const IDLE_MEMORY_MAX: u64 = 1024;

/// A randomized run in which clients without cluster support use two proxies, which run inside
/// nodes or on their own hosts.
///
/// Every run has planned failovers and slot migrations. Two runs in three also have *outages*:
/// crashes, freezes and partitions of nodes and proxies, and resets of their links. In one run in
/// four, the nodes lack `CLIENT ORDERED`, as Redis and Valkey do.
///
/// The run checks that:
///
/// - No write executes twice, and none that was answered with an error has executed.
/// - A client's commands on one slot, or all of them in strict order, execute in the order sent.
/// - No redirection of a node reaches a client, and every error that a script makes up does.
/// - With synchronous replication, the history of each list is linearizable.
/// - With synchronous replication or without outages, no acknowledged write, popped element or
///   update under `WATCH` is lost, and `SCAN` and `KEYS` return every key that existed throughout,
///   unless they overlap a key-by-key migration.
/// - Without outages, no client gets an error or is closed, and no subscriber misses a message. Only
///   the subscriber of a shard channel may be closed.
/// - After the last repair, commands succeed again, and the cache of a tracking client is current.
/// - Without clients, the proxies and the nodes release their links and their memory.
///
/// ```
/// let report = shoal_sim::ProxyRun::from_seed(1).run();
/// assert_eq!(report.outcome.result, Ok(()));
/// ```
#[derive(Clone, Debug)]
pub struct ProxyRun {
    seed: u64,
    is_synchronous: bool,
    /// An `Option`, so that the constructor can be `const`.
    extensions: Option<Extensions>,
}

/// The result and statistics of a [`ProxyRun`].
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct ProxyOutcome {
    /// The result of the checks. `acknowledged` counts the appends, and `moved` the slots that ended
    /// in another shard.
    pub outcome: Outcome,
    /// Whether the run required every acknowledged write to survive until its end.
    pub is_lossless: bool,
    /// The number of requests that the proxies sent again.
    pub retries: u64,
    /// The number of errors that clients received, except those that scripts made up.
    pub errors: u64,
    /// The number of clients that a proxy closed.
    pub closed: u64,
}

impl ProxyRun {
    /// Creates the run for `seed`, with `sync-replication yes`.
    #[must_use]
    pub const fn from_seed(seed: u64) -> Self {
        Self {
            seed,
            is_synchronous: true,
            extensions: None,
        }
    }

    /// Returns the run for the same seed with `sync-replication no`. Only such runs migrate slots
    /// key by key.
    #[must_use]
    pub const fn with_mode_off(mut self) -> Self {
        self.is_synchronous = false;
        self
    }

    /// Returns a run whose nodes and proxies have `extensions`.
    ///
    /// One more client of each proxy sends their commands, as in a
    /// [`CommandRun`](super::CommandRun::with_extensions), and compares the replies with those of a
    /// standalone server. If the `JSON.*` commands exist, half of the lists and the counter under
    /// `WATCH` are JSON documents.
    #[must_use]
    pub fn with_extensions(mut self, extensions: Extensions) -> Self {
        self.extensions = Some(extensions);
        self
    }

    /// Runs the simulation.
    #[must_use]
    pub fn run(&self) -> ProxyOutcome {
        let mut run = Run::new(self);
        let result = run.simulate();
        let (setup, rules) = (&run.cluster.setup, run.history.rules);
        let world = &mut run.cluster.world;
        world.note(HostId(0), format_args!("end of {setup:?}, {rules:?}"));
        ProxyOutcome {
            outcome: Outcome {
                result,
                log: core::mem::take(world.log_mut()),
                elapsed: world.elapsed(),
                acknowledged: run.history.acknowledged,
                ..run.cluster.totals.outcome
            },
            is_lossless: run.cluster.is_lossless,
            retries: run.proxies.iter().map(|it| it.stats().retries).sum(),
            errors: run.history.errors,
            closed: run.history.closed,
        }
    }
}

/// The properties of a run that decide what clients may send and must receive.
#[derive(Clone, Copy, Debug)]
struct Rules {
    is_synchronous: bool,
    has_outages: bool,
    /// Whether the nodes know `CLIENT ORDERED`.
    has_ordered: bool,
    /// The type of the counter, and of the second list of each hash tag.
    storage: Storage,
    phase: Phase,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Phase {
    Faults,
    /// The clients only wait for their replies.
    Draining,
    /// The cluster has recovered, and does not change anymore.
    Calm,
}

impl Rules {
    const fn storage_of(self, list: usize) -> Storage {
        if list < TAGS.len() {
            Storage::BuiltIn
        } else {
            self.storage
        }
    }

    /// Returns whether a client may get an error, or be closed.
    fn allows_failures(self) -> bool {
        self.has_outages && self.phase != Phase::Calm
    }
}

struct Run {
    cluster: Cluster,
    injector: Injector,
    proxies: Vec<ProxyHost>,
    /// Each client, with the index of its proxy.
    clients: Vec<(usize, Client)>,
    history: History,
    /// The source of the choices of the clients, the drivers and the faults of the proxies.
    draw: Draw,
}

impl Run {
    fn new(run: &ProxyRun) -> Self {
        let mut schedule = Draw::new(run.seed ^ 0x9801_1E50_0000_0000);
        let setup = Setup::for_proxies(&mut schedule, run.is_synchronous, USER);
        let extensions = run.extensions.clone().unwrap_or_default();
        let storage = match extensions.commands().lookup(b"JSON.SET") {
            Some(_) => Storage::Json,
            None => Storage::BuiltIn,
        };
        let rules = Rules {
            is_synchronous: run.is_synchronous,
            has_outages: !schedule.one_in(3),
            has_ordered: !schedule.one_in(4),
            storage,
            phase: Phase::Faults,
        };
        Self {
            injector: Injector::for_proxies(schedule, &setup, rules.has_outages),
            cluster: Cluster::new(run.seed, setup, extensions),
            proxies: Vec::new(),
            clients: Vec::new(),
            history: History::new(rules),
            draw: Draw::new(run.seed ^ 0xC11E_2750_0000_0000),
        }
    }

    fn simulate(&mut self) -> Result<(), SimError> {
        self.cluster.start()?;
        let baseline = checks::memory_baseline(&mut self.cluster)?;
        for key in history::static_keys() {
            (self.cluster).ask_owner(Slot::of_key(key.as_bytes()), &["SET", &key, "1"])?;
        }
        let rules = self.history.rules;
        for list in (0..LISTS).filter(|it| rules.storage_of(*it) == Storage::Json) {
            let key = list_key(list);
            let create = ["JSON.SET", &key, "$", "[]"];
            (self.cluster).ask_owner(Slot::of_key(key.as_bytes()), &create)?;
        }
        self.add_proxy()?;
        self.add_proxy()?;
        self.run_clients(Duration::from_millis(100), None)?;
        self.inject_faults()?;

        self.history.rules.phase = Phase::Draining;
        self.proxies.iter_mut().for_each(ProxyHost::repair);
        recovery::recover(&mut self.cluster)?;
        self.wait_for_quiet()?;
        // A partition delays a packet beyond its end, and a proxy may be using an outdated map.
        self.run_clients(Duration::from_millis(300), None)?;
        self.drain()?;
        self.history.rules.phase = Phase::Calm;
        self.run_clients(Duration::from_millis(60), None)?;
        self.drain()?;

        self.history.verify(&mut self.cluster)?;
        self.wait_for_pushes()?;
        self.cluster.totals.outcome.moved = self.cluster.moved_slots();
        self.check_idle_proxies()?;
        checks::check_convergence(&mut self.cluster)?;
        checks::check_memory(&mut self.cluster, baseline)
    }

    fn add_proxy(&mut self) -> Result<(), SimError> {
        let extensions = &self.cluster.extensions;
        let (world, draw) = (&mut self.cluster.world, &mut self.draw);
        let address = |host: HostId| Address::new(host.to_string(), CLIENT_PORT);
        let mut config = Config::new(address(draw.pick(&world.hosts())));
        config.catalog = extensions.catalog();
        config.is_inside_node = draw.one_in(2);
        config.order = draw.pick(&[Order::Slot, Order::Slot, Order::Strict]);
        if self.history.rules.has_outages && draw.one_in(3) {
            config.hold_timeout = NODE_TIMEOUT / 4;
        }
        let proxy = ProxyHost::new(world, config, !self.history.rules.has_ordered);
        let (config, seed) = (proxy.config(), &proxy.config().seeds[0]);
        let place = if config.is_inside_node { "in" } else { "for" };
        world.note(proxy.host, format_args!("proxy {place} {seed}: {config:?}"));
        let others = [Role::Scanner, Role::Subscriber, Role::Tracker];
        let roles = [Role::Worker, Role::Worker, Role::Worker, draw.pick(&others)];
        for role in roles {
            self.clients.push((self.proxies.len(), Client::new(role)));
        }
        if extensions.iter().len() > 0 {
            let client = Client::mirrored(Mirror::new(extensions)?);
            self.clients.push((self.proxies.len(), client));
        }
        self.proxies.push(proxy);
        Ok(())
    }

    fn inject_faults(&mut self) -> Result<(), SimError> {
        let rules = self.history.rules;
        // Synchronous replication refuses such a migration, and an outage can lose its keys.
        let can_reshard =
            !rules.is_synchronous && !rules.has_outages && self.cluster.setup.topology.shards > 1;
        while let Some((pause, trigger)) = self.injector.next_pause() {
            let triggered = self.run_clients(pause.min(NODE_TIMEOUT * 2), trigger)?;
            if rules.has_outages {
                self.disturb_proxy();
            } else if rules.is_synchronous {
                // A demoted node cannot commit replies until it has its new primary's stream, and
                // closes the clients that wait for them if its role changes again before then.
                self.run_clients(NODE_TIMEOUT / 4, None)?;
            }
            if can_reshard && self.draw.one_in(2) {
                self.wait_for_quiet()?;
                self.history.resharded_until = Duration::MAX;
                reshard::migrate_key_by_key(self)?;
                self.history.resharded_until = self.cluster.world.elapsed();
            } else {
                self.injector.inject(&mut self.cluster, triggered)?;
            }
        }
        let time = self.draw.pick(&[NODE_TIMEOUT / 5, NODE_TIMEOUT]);
        self.run_clients(time, None).map(drop)
    }

    /// Injects a fault into a proxy, or none. A partition ends with the next repair of a node.
    fn disturb_proxy(&mut self) {
        let (world, draw) = (&mut self.cluster.world, &mut self.draw);
        let proxy = &mut self.proxies[draw.below(2) as usize];
        match draw.below(12) {
            0 => proxy.kill(world),
            1 => proxy.freeze(world, NODE_TIMEOUT * draw.below(200) / 100),
            2 | 3 => {
                let node = draw.pick(&world.hosts());
                world.note(proxy.host, format_args!("proxy cut off from {node}"));
                world.network_mut().isolate(proxy.host, [node]);
            }
            _ => {}
        }
    }

    /// Runs the clients for `time`. Returns early with a node that is in the state of `trigger`.
    fn run_clients(
        &mut self,
        time: Duration,
        trigger: Option<Trigger>,
    ) -> Result<Option<HostId>, SimError> {
        let end = self.cluster.world.now() + time;
        while self.cluster.world.now() < end {
            self.tick(true)?;
            if let Some(host) = trigger.and_then(|it| it.find(&self.cluster)) {
                return Ok(Some(host));
            }
        }
        Ok(None)
    }

    fn tick(&mut self, may_send: bool) -> Result<(), SimError> {
        let (world, draw, rules) = (&mut self.cluster.world, &mut self.draw, self.history.rules);
        for (index, client) in &mut self.clients {
            client.receive(world, &mut self.history)?;
            if may_send && rules.phase != Phase::Draining {
                client.send(world, &mut self.proxies[*index], &mut self.history, draw)?;
            }
        }
        for proxy in &mut self.proxies {
            if rules.has_outages && rules.phase == Phase::Faults && draw.one_in(200) {
                proxy.reset_link(draw);
            }
            proxy.step(world, draw)?;
        }
        self.cluster.run_for(TICK)?;
        if rules.phase == Phase::Faults {
            self.injector.run_timers(&mut self.cluster)?;
        }
        Ok(())
    }

    /// Runs without new commands until `find_problem` finds none, for at most `limit`.
    fn run_until_solved(
        &mut self,
        limit: Duration,
        find_problem: impl Fn(&Self) -> Option<String>,
    ) -> Result<(), SimError> {
        let deadline = self.cluster.world.now() + limit;
        while let Some(problem) = find_problem(self) {
            ensure!(self.cluster.world.now() < deadline, "{problem}");
            self.tick(false)?;
        }
        Ok(())
    }

    /// Waits until no failover or atomic migration is under way.
    fn wait_for_quiet(&mut self) -> Result<(), SimError> {
        let find_problem = |run: &Self| {
            let is_importing = Trigger::Importing.find(&run.cluster).is_some();
            (is_importing || !run.cluster.world.is_fully_healthy())
                .then(|| "the cluster keeps changing".to_owned())
        };
        self.run_clients(Duration::from_millis(100), None)?;
        self.run_until_solved(TIMEOUT, find_problem)?;
        // Both procedures pause writes until they end.
        for tag in TAGS {
            (self.cluster).ask_owner(Slot::of_key(tag.as_bytes()), &["DEL", tag])?;
        }
        self.run_until_solved(TIMEOUT, find_problem)
    }

    /// Waits for all outstanding replies.
    fn drain(&mut self) -> Result<(), SimError> {
        self.run_until_solved(DRAIN_TIMEOUT, |run| {
            (run.clients.iter()).find_map(|it| it.1.session()?.find_unanswered())
        })
    }

    /// Waits for the messages and the invalidations that the clients must receive.
    fn wait_for_pushes(&mut self) -> Result<(), SimError> {
        self.run_until_solved(DRAIN_TIMEOUT, |run| {
            (run.clients.iter()).find_map(|it| it.1.session()?.find_missing_push(&run.history))
        })
    }

    fn check_idle_proxies(&mut self) -> Result<(), SimError> {
        self.clients.clear();
        for _ in 0..IDLE_SECONDS {
            self.tick(false)?;
            for proxy in &mut self.proxies {
                proxy.skip_time(Duration::from_secs(1));
            }
        }
        // Each type of list has its own scripts.
        let limit = match self.history.rules.storage {
            Storage::BuiltIn => IDLE_MEMORY_MAX,
            Storage::Json => 2 * IDLE_MEMORY_MAX,
        };
        for proxy in &self.proxies {
            let stats = proxy.stats();
            ensure!(
                (stats.clients, stats.links) == (0, 0) && stats.memory <= limit,
                "the proxy {} is not idle: {stats:?}",
                proxy.host
            );
        }
        Ok(())
    }
}
