//! Clients without cluster support, behind two proxies.

mod client;
mod history;
mod mirror;
mod request;
mod session;

use core::time::Duration;

use shoal_proxy::{Address, Config, Order};
use shoal_simnet::HostId;
use shoal_slots::Slot;

use super::Workload;
use crate::draw::Draw;
use crate::harness::cluster::{Cluster, TAGS};
use crate::node::CLIENT_PORT;
use crate::proxy::ProxyHost;
use crate::world::SimError;
use client::{Client, Role};
use history::History;
use mirror::Mirror;
use request::{LISTS, Storage, list_key};

/// The line of redis.conf for the user as which some clients log in.
pub(crate) const PROXY_USER: &str = "user app on >secret ~* &* +@all\n";
/// The time after the last repair within which every command must be answered.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(15);
/// The time in seconds after which a proxy without clients has closed its links.
const IDLE_SECONDS: u32 = 14;
/// The memory in bytes that a proxy without clients may use, for its script cache.
const IDLE_MEMORY_MAX: u64 = 1024;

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

    /// Returns whether a client may get an error, or be closed.
    fn allows_failures(self) -> bool {
        self.has_outages && self.phase != Phase::Faultless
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
        let rules = Rules {
            is_synchronous: cluster.setup.is_synchronous(),
            has_outages,
            has_ordered: !draw.one_in(4),
            storage: match cluster.setup.extensions.commands().lookup(b"JSON.SET") {
                Some(_) => Storage::Json,
                None => Storage::BuiltIn,
            },
            phase: Phase::Faults,
        };
        cluster
            .busy_slots
            .extend(TAGS.map(|tag| vec![Slot::of_key(tag.as_bytes())]));
        for key in history::static_keys() {
            cluster.ask_owner(Slot::of_key(key.as_bytes()), &["SET", &key, "1"])?;
        }
        for list in (0..LISTS).filter(|it| rules.storage_of(*it) == Storage::Json) {
            let key = list_key(list);
            let create = ["JSON.SET", &key, "$", "[]"];
            cluster.ask_owner(Slot::of_key(key.as_bytes()), &create)?;
        }
        let mut workload = Self {
            clients: Vec::new(),
            history: History::new(rules),
        };
        workload.add_proxy(cluster, draw)?;
        workload.add_proxy(cluster, draw)?;
        Ok(workload)
    }

    fn add_proxy(&mut self, cluster: &mut Cluster, draw: &mut Draw) -> Result<(), SimError> {
        let (world, extensions) = (&mut cluster.world, &cluster.setup.extensions);
        let mut config = Config::new(address(draw.pick(&world.hosts())));
        config.catalog = extensions.catalog();
        config.is_inside_node = draw.one_in(2);
        config.order = draw.pick(&[Order::Slot, Order::Slot, Order::Strict]);
        if self.history.rules.has_outages && draw.one_in(3) {
            config.hold_timeout = cluster.setup.node_timeout() / 4;
        }
        let proxy = ProxyHost::new(world, config, !self.history.rules.has_ordered);
        let (config, seed) = (proxy.config(), &proxy.config().seeds[0]);
        let place = if config.is_inside_node { "in" } else { "for" };
        world.note(proxy.host, format_args!("proxy {place} {seed}: {config:?}"));
        let others = [Role::Scanner, Role::Subscriber, Role::Tracker];
        let roles = [Role::Worker, Role::Worker, Role::Worker, draw.pick(&others)];
        for role in roles {
            self.clients
                .push((cluster.proxies.len(), Client::new(role)));
        }
        if extensions.iter().len() > 0 {
            let client = Client::mirrored(Mirror::new(extensions)?);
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
        let (world, rules) = (&mut cluster.world, self.history.rules);
        self.history.resharded_until = cluster.resharded_until;
        for (index, client) in &mut self.clients {
            client.receive(world, &mut self.history)?;
            if may_send {
                client.send(world, &mut cluster.proxies[*index], &mut self.history, draw)?;
            }
        }
        for proxy in &mut cluster.proxies {
            if rules.has_outages && rules.phase == Phase::Faults && draw.one_in(200) {
                proxy.reset_link(draw);
            }
            proxy.step(world, draw)?;
        }
        Ok(())
    }

    /// Runs the clients for `time`, and then waits until `find_problem` finds none in any session.
    fn settle(
        &mut self,
        (cluster, draw): (&mut Cluster, &mut Draw),
        time: Duration,
        find_problem: impl Fn(&session::Session, &History) -> Option<String>,
    ) -> Result<(), SimError> {
        let end = cluster.world.now() + time;
        loop {
            let (now, mut sessions) = (
                cluster.world.now(),
                self.clients.iter().filter_map(|it| it.1.session()),
            );
            match sessions.find_map(|it| find_problem(it, &self.history)) {
                Some(problem) => ensure!(now < end + DRAIN_TIMEOUT, "{problem}"),
                None if now >= end => return Ok(()),
                None => {}
            }
            self.turn(
                cluster,
                draw,
                now < end && self.history.rules.phase == Phase::Faultless,
            )?;
            cluster.run_for(Duration::from_millis(2))?;
        }
    }

    fn check_idle_proxies(
        &mut self,
        cluster: &mut Cluster,
        draw: &mut Draw,
    ) -> Result<(), SimError> {
        self.clients.clear();
        for _ in 0..IDLE_SECONDS {
            self.turn(cluster, draw, false)?;
            cluster.run_for(Duration::from_millis(2))?;
            (cluster.proxies.iter_mut()).for_each(|it| it.skip_time(Duration::from_secs(1)));
        }
        // Each type of list has its own scripts.
        let limit = match self.history.rules.storage {
            Storage::BuiltIn => IDLE_MEMORY_MAX,
            Storage::Json => 2 * IDLE_MEMORY_MAX,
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

    fn verify(&mut self, cluster: &mut Cluster, draw: &mut Draw) -> Result<(), SimError> {
        self.history.rules.phase = Phase::Draining;
        let (hosts, has_changed_members) = (cluster.hosts(), cluster.has_changed_members);
        for proxy in cluster.proxies.iter_mut().filter(|_| has_changed_members) {
            // The nodes that the proxy knows may all have left.
            proxy.move_to(&mut cluster.world, draw.pick(&hosts));
        }
        cluster.await_writes()?;
        // A partition delays a packet beyond its end, and a proxy may be using an outdated map.
        self.settle((cluster, draw), Duration::from_millis(400), |it, _| {
            it.find_unanswered()
        })?;
        self.history.rules.phase = Phase::Faultless;
        self.settle((cluster, draw), Duration::from_millis(60), |it, _| {
            it.find_unanswered()
        })?;
        self.history.verify(cluster)?;
        self.settle(
            (cluster, draw),
            Duration::ZERO,
            session::Session::find_missing_push,
        )?;
        let totals = &mut cluster.totals;
        totals.outcome.acknowledged += self.history.acknowledged;
        totals.add("proxy: errors", self.history.errors);
        totals.add("proxy: closed clients", self.history.closed);
        totals.add(
            "proxy: retries",
            cluster.proxies.iter().map(|it| it.stats().retries).sum(),
        );
        self.check_idle_proxies(cluster, draw)
    }
}

fn address(host: HostId) -> Address {
    Address::new(host.to_string(), CLIENT_PORT)
}
