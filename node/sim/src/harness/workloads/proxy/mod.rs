//! Clients without cluster support, behind two proxies.

mod client;
mod history;
mod mirror;
mod request;
mod session;

use core::time::Duration;

use shoal_acl::NodeLogin;
use shoal_acl::audit::Selection;
use shoal_proxy::{Address, Config, Order};
use shoal_simnet::HostId;
use shoal_simworld::{CLIENT_PORT, Draw, MANAGED, SimError};
use shoal_slots::UnixMillis;

use super::{Workload, split};
use crate::harness::cluster::{Cluster, TAGS};
use crate::harness::known::Excuse;
use crate::harness::layout::Place;
use crate::proxy::ProxyHost;
use client::{Client, Role};
use history::History;
use mirror::Mirror;
use request::{LISTS, Request, Storage, list_key, mark_key};
use session::Session;

/// The line of redis.conf for the user as which some clients log in.
pub(crate) const PROXY_USER: &str = "user app on >secret ~* &* +@all\n";
/// The time after the last repair within which every command must be answered.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(15);
/// The time in seconds after which a proxy without clients has closed its links.
const IDLE_SECONDS: u32 = 14;
/// The memory in bytes that a proxy without clients may use, for its script cache.
const IDLE_MEMORY_MAX: u64 = 1024;
/// The time after which no command of a client that has left may execute. A proxy allows one second,
/// and checks that once per second.
const DEPARTURE_MILLIS: u64 = 2100;
/// A proxy begins a graceful shutdown in one of this number of turns.
const STOP_ODDS: u32 = 400;

/// The properties of a run that decide what clients may send and must receive.
#[derive(Clone, Copy, Debug, Default)]
struct Rules {
    is_synchronous: bool,
    has_outages: bool,
    /// Whether nodes may refuse commands for lack of memory.
    may_be_full: bool,
    /// Whether the nodes know `CLIENT ORDERED` and `CLIENT PROXY`.
    has_ordered: bool,
    /// The database of all keys.
    db: usize,
    /// Whether that database is unsharded throughout the run.
    is_unsharded: bool,
    /// Whether the proxies have `proxy-transactions split`.
    splits: bool,
    /// The type of the counter, and of the second list of each hash tag.
    storage: Storage,
    phase: Phase,
}

#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
enum Phase {
    #[default]
    Faults,
    /// The clients only wait for their replies.
    Draining,
    /// The cluster has recovered, and does not change anymore.
    Faultless,
}

impl Rules {
    const fn storage_of(self, list: usize) -> Storage {
        if list < TAGS.len() {
            Storage::BuiltIn
        } else {
            self.storage
        }
    }
}

pub(crate) struct Proxied {
    /// Each client, with the index of its proxy.
    clients: Vec<(usize, Client)>,
    history: History,
}

impl Proxied {
    /// `has_outages` says whether the run has anything but planned failovers and migrations.
    pub(crate) fn start(
        cluster: &mut Cluster,
        draw: &mut Draw,
        has_outages: bool,
    ) -> Result<Self, SimError> {
        let odds = if cluster.setup.unsharded.contains(0) || cluster.setup.convertible.contains(0) {
            [0, 0, 0, 2]
        } else {
            [0, 2, 2, 2]
        };
        let db = if cluster.setup.has_unsharded() {
            draw.pick(&odds)
        } else {
            0
        };
        let rules = Rules {
            is_synchronous: cluster.setup.is_synchronous(),
            has_outages,
            may_be_full: cluster.memory.limits.is_some(),
            has_ordered: !draw.one_in(4),
            db,
            is_unsharded: cluster.setup.stays_unsharded(db),
            splits: draw.one_in(2),
            storage: match cluster.setup.extensions.commands().lookup(b"JSON.SET") {
                Some(_) => Storage::Json,
                None => Storage::BuiltIn,
            },
            phase: Phase::Faults,
        };
        cluster.add_busy(TAGS.map(|tag| Place::of(rules.db, tag)));
        for key in history::static_keys() {
            cluster.ask_key_in(rules.db, &format!("SET {key} 1"))?;
        }
        for list in (0..LISTS).filter(|it| rules.storage_of(*it) == Storage::Json) {
            cluster.ask_key_in(rules.db, &format!("JSON.SET {} $ []", list_key(list)))?;
        }
        let mut workload = Self {
            clients: Vec::new(),
            history: History::new(rules),
        };
        cluster.note(HostId(0), format_args!("{rules:?}"));
        workload.add_proxy(cluster, draw)?;
        workload.add_proxy(cluster, draw)?;
        Ok(workload)
    }

    fn add_proxy(&mut self, cluster: &mut Cluster, draw: &mut Draw) -> Result<(), SimError> {
        let (world, extensions) = (&mut cluster.world, &cluster.setup.extensions);
        let seed = draw.pick(&world.hosts()).to_string();
        let mut config = Config::new(Address::new(seed, CLIENT_PORT));
        config.catalog = extensions.catalog();
        if world.seed() % 2 == 1 {
            config.audit = Selection::parse("+@all", &config.catalog).ok();
        }
        config.is_inside_node = draw.one_in(2);
        if config.is_inside_node && world.seed().is_multiple_of(3) {
            // A full node leaves its proxy so little memory that clients must wait.
            config.memory_share = 128 * 1024;
        }
        if self.history.rules.has_ordered && world.seed() % 5 == 2 {
            // Scripts and most transactions exceed this size.
            (config.streams_above, config.max_streamed_request) = (90, usize::MAX);
        }
        // A query and a probe take a round trip, which is long in relation to this node timeout.
        config.node_timeout = 2 * cluster.setup.node_timeout();
        if cluster.setup.management.is_some() {
            let secret = MANAGED
                .lines()
                .find_map(|line| line.strip_prefix("cluster-auth-secret "));
            config.topology_login = secret.map(|secret| NodeLogin::new(secret.as_bytes()));
        }
        config.order = draw.pick(&[Order::Slot, Order::Slot, Order::Strict]);
        config.splits_commands = true;
        config.splits_transactions = self.history.rules.splits;
        config.idle_timeout = draw.one_in(3).then_some(Duration::from_secs(1));
        if self.history.rules.has_outages && draw.one_in(3) {
            config.hold_timeout = cluster.setup.node_timeout() / 4;
        }
        // Only Shoal nodes have unsharded databases.
        let hides_ordered = !self.history.rules.has_ordered
            && !cluster.setup.has_unsharded()
            && cluster.setup.convertible.is_empty();
        let proxy = ProxyHost::new(world, config, hides_ordered);
        let (config, seed) = (proxy.config(), &proxy.config().seeds[0]);
        let place = if config.is_inside_node { "in" } else { "for" };
        world.note(proxy.host, format_args!("proxy {place} {seed}: {config:?}"));
        let observer = match draw.below(3) {
            0 => Role::Scanner,
            1 => Role::Subscriber,
            _ => Role::Tracker,
        };
        let mut roles = vec![Role::Worker, Role::Worker, Role::Worker, observer];
        if extensions.iter().len() > 0 || draw.one_in(2) {
            roles.push(Role::Mirrored(Box::new(Mirror::new(extensions)?)));
        }
        for client in roles.into_iter().map(Client::new) {
            self.clients.push((cluster.proxies.len(), client));
        }
        cluster.proxies.push(proxy);
        Ok(())
    }

    /// Runs the clients and the proxies once. The clients only receive unless they `may_send`.
    fn turn(
        &mut self,
        cluster: &mut Cluster,
        draw: &mut Draw,
        may_send: bool,
    ) -> Result<(), SimError> {
        self.watch(cluster)?;
        let (world, rules) = (&mut cluster.world, self.history.rules);
        self.history.listable_since = cluster.listable_since;
        for (index, client) in &mut self.clients {
            client.receive(world, &mut self.history)?;
            if may_send {
                client.send(world, &mut cluster.proxies[*index], &mut self.history, draw)?;
            }
        }
        // The other runs keep their sessions through several changes of the cluster.
        let may_stop = rules.phase == Phase::Faults && world.seed() % 3 == 1;
        for proxy in &mut cluster.proxies {
            if rules.has_outages && rules.phase == Phase::Faults && draw.one_in(200) {
                proxy.reset_link(draw);
            }
            if may_stop && draw.one_in(STOP_ODDS) {
                proxy.stop(world);
            }
            proxy.step(world, draw)?;
            if proxy.take_closed_link() {
                self.history.link_closed_at = Some(world.elapsed());
            }
        }
        Ok(())
    }

    /// Runs the clients for `millis`, and then waits until no session has a problem.
    fn settle(
        &mut self,
        cluster: &mut Cluster,
        draw: &mut Draw,
        millis: u64,
        find_problem: impl Fn(&Session, &History) -> Option<String>,
    ) -> Result<(), SimError> {
        let end = cluster.world.now() + Duration::from_millis(millis);
        loop {
            let now = cluster.world.now();
            let mut sessions = self.clients.iter().filter_map(|it| it.1.session.as_ref());
            match sessions.find_map(|it| find_problem(it, &self.history)) {
                Some(problem) => ensure!(now < end + DRAIN_TIMEOUT, "{problem}"),
                None if now >= end => return Ok(()),
                None => {}
            }
            let may_send = now < end && self.history.rules.phase == Phase::Faultless;
            self.turn(cluster, draw, may_send)?;
            cluster.run_for(Duration::from_millis(2))?;
        }
    }

    /// Runs the clients while no write reaches a replica, so that `WAIT` must confirm none.
    fn stall_replicas(&mut self, cluster: &mut Cluster, draw: &mut Draw) -> Result<(), SimError> {
        let replicas = Vec::from_iter(cluster.world.replicas().map(|it| it.0));
        (replicas.iter()).for_each(|host| cluster.world.suspend_replication(*host));
        self.settle(cluster, draw, 600, |_, _| None)?;
        (replicas.iter()).try_for_each(|host| cluster.world.resume_replication(*host))?;
        self.settle(cluster, draw, 0, |it, _| it.find_unanswered())
    }

    /// Checks that a write which waits for `CLIENT PAUSE` is dropped once its client has left.
    fn check_departure(&mut self, cluster: &mut Cluster, draw: &mut Draw) -> Result<(), SimError> {
        let (db, now) = (self.history.rules.db, cluster.world.elapsed());
        let Some(mut session) = Session::open(&mut cluster.proxies[0], &mut self.history, now)
        else {
            return Ok(());
        };
        let key = mark_key(session.stamp());
        let Some(owner) = cluster.owner_of(db, &key) else {
            return Ok(());
        };
        let has_key = |cluster: &Cluster| {
            let mut nodes = cluster
                .world
                .running_hosts()
                .filter_map(|it| cluster.world.data(it));
            nodes.any(|it| it.keyspace().contains(db, key.as_bytes(), UnixMillis(0)))
        };
        cluster.send(owner, "CLIENT PAUSE 10000 WRITE");
        self.history.paused_at = Some(now);
        let commands = [format!("SELECT {db}"), format!("INCR {key}")];
        let pipeline = commands.iter().map(|it| (Request::Prepare, split(it)));
        session.send(&mut cluster.world, &mut self.history, pipeline.collect());
        let patience = draw.pick(&[2, 50, 300]);
        self.settle(cluster, draw, patience, |_, _| None)?;
        drop(session);
        self.settle(cluster, draw, DEPARTURE_MILLIS, |_, _| None)?;
        // A failover can end the pause early.
        let has_run_in_time = has_key(cluster);
        cluster.send(owner, "CLIENT UNPAUSE");
        self.settle(cluster, draw, 60, |it, _| it.find_unanswered())?;
        self.history.paused_at = None;
        ensure!(
            has_run_in_time || !has_key(cluster),
            "the write to {key} has executed long after its client has left"
        );
        cluster.totals.add(
            "check: write of a departed client",
            (!has_run_in_time).into(),
        );
        Ok(())
    }

    fn check_idle(&mut self, cluster: &mut Cluster, draw: &mut Draw) -> Result<(), SimError> {
        self.clients.clear();
        // A proxy with `timeout` must close a silent client itself.
        for proxy in (cluster.proxies.iter_mut()).filter(|it| it.config().idle_timeout.is_some()) {
            cluster
                .totals
                .add("check: idle timeout", proxy.connect().is_some().into());
        }
        for _ in 0..IDLE_SECONDS {
            self.turn(cluster, draw, false)?;
            cluster.run_for(Duration::from_millis(2))?;
            (cluster.proxies.iter_mut()).for_each(|it| it.skip_time(Duration::from_secs(1)));
        }
        // JSON lists and unsharded databases have further scripts.
        let limit = match (self.history.rules.storage, self.history.rules.is_unsharded) {
            (Storage::BuiltIn, false) => IDLE_MEMORY_MAX,
            _ => 2 * IDLE_MEMORY_MAX,
        };
        for proxy in &cluster.proxies {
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

impl Workload for Proxied {
    fn step(&mut self, cluster: &mut Cluster, draw: &mut Draw) -> Result<(), SimError> {
        self.turn(cluster, draw, true)
    }

    fn watch(&mut self, cluster: &mut Cluster) -> Result<(), SimError> {
        self.history.observe_maps(&cluster.world);
        // A drain can end after the recovery, and take away the node of a proxy.
        let has_left = |proxy: &ProxyHost| {
            HostId::from_ip(&proxy.config().seeds[0].host)
                .is_some_and(|it| cluster.machine(it).shard.is_none())
        };
        if self.history.rules.phase == Phase::Faultless && cluster.proxies.iter().any(has_left) {
            self.history.rules.phase = Phase::Draining;
        }
        for session in self
            .clients
            .iter_mut()
            .filter_map(|it| it.1.session.as_mut())
        {
            session.observe_marks(cluster, self.history.rules.db);
        }
        Ok(())
    }

    fn verify(&mut self, cluster: &mut Cluster, draw: &mut Draw) -> Result<(), SimError> {
        self.history.rules.phase = Phase::Draining;
        let (hosts, has_changed_members) = (cluster.hosts(), cluster.has_changed_members);
        for proxy in cluster.proxies.iter_mut().filter(|_| has_changed_members) {
            // The nodes that the proxy knows may all have left.
            proxy.move_to(&mut cluster.world, draw.pick(&hosts));
        }
        cluster.await_writes()?;
        cluster.ask_key_in(self.history.rules.db, "DEL a")?;
        // A partition delays a packet beyond its end, and a proxy may be using an outdated map.
        self.settle(cluster, draw, 400, |it, _| it.find_unanswered())?;
        self.history.rules.phase = Phase::Faultless;
        self.settle(cluster, draw, 60, |it, _| it.find_unanswered())?;
        if !self.history.rules.is_synchronous && draw.one_in(3) {
            self.stall_replicas(cluster, draw)?;
        }
        // Redis and Valkey postpone a write on a link that other clients still need.
        if self.history.rules.has_ordered && draw.one_in(4) {
            self.check_departure(cluster, draw)?;
        }
        self.history.verify(cluster)?;
        self.settle(cluster, draw, 0, Session::find_missing_push)?;
        let mut sessions = self
            .clients
            .iter()
            .filter_map(|(_, client)| client.session.as_ref());
        if sessions.any(|session| session.missed_messages(&self.history).next().is_some()) {
            self.history.excuses.insert(Excuse::LostMessage);
        }
        for excuse in &self.history.excuses {
            cluster.tolerate(cluster.proxies[0].host, *excuse);
        }
        let totals = &mut cluster.totals;
        totals.outcome.acknowledged += self.history.acknowledged;
        totals.add("proxy: errors", self.history.errors);
        totals.add("proxy: closed clients", self.history.closed);
        for (name, count) in &self.history.counts {
            totals.add(name, *count);
        }
        for [served, moved] in cluster.proxies.iter().map(ProxyHost::served_totals) {
            totals.add("proxy-port: clients of one server", served);
            totals.add("proxy-port: clients moved to the proxy", moved);
        }
        let retries = cluster.proxies.iter().map(|it| it.stats().retries);
        totals.add("proxy: retries", retries.sum());
        let streamed = cluster.proxies.iter().map(|it| it.stats().streamed);
        totals.add("proxy: streamed requests", streamed.sum());
        self.check_idle(cluster, draw)
    }
}
