//! Connects the client to a simulated cluster. The client's runtime and the cluster share one
//! virtual clock, so the tests can assert exact bounds on latencies.

use std::cell::{RefCell, RefMut};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::pin::{Pin, pin};
use std::sync::mpsc::{self, Receiver, Sender};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use shoal_client_tokio::{Address, Applied, Builder, Client, Error, ErrorKind};
use shoal_proxy::Instant;
use shoal_sim::{Connection, HostId, Loss, Options, Slot, World};
use tokio::io::{AsyncRead, AsyncWrite, DuplexStream, ReadBuf, duplex};
use tokio::sync::oneshot;
use tokio::task::unconstrained;
use tokio::time::sleep;

use crate::proxy::SimulatedProxy;

/// The interval at which bytes move between the client and the nodes.
pub(crate) const TICK: Duration = Duration::from_millis(10);
const SOCKET_BUFFER: usize = 64 << 10;

/// The host name of the proxy, which starts when it is first used.
pub(crate) const PROXY: &str = "proxy";

pub(crate) type Dial = (Address, oneshot::Sender<DuplexStream>);

pub(crate) struct Network {
    world: RefCell<World>,
    links: RefCell<Vec<Link>>,
    /// The hosts with which the client's connections exchange no bytes, without failing.
    unreachable: RefCell<BTreeSet<HostId>>,
    names: RefCell<BTreeMap<String, HostId>>,
    proxy: RefCell<Option<SimulatedProxy>>,
    dials: (Sender<Dial>, Receiver<Dial>),
    pub(crate) setup: Setup,
}

/// A cluster, and the way in which [`Network::builder`] reaches it.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Setup {
    /// The nodes' own ports.
    Direct,
    /// A proxy in front of three shards.
    Sharded,
    /// A proxy in front of three nodes with `recommended.conf`. They form one managed shard, whose
    /// databases are unsharded.
    Recommended,
}

struct Link {
    host: HostId,
    stream: DuplexStream,
    /// `None` until the node has accepted the connection.
    connection: Option<Connection>,
    to_client: Vec<u8>,
}

/// Runs `test` with a cluster of three shards and `nodes` nodes.
pub(crate) fn simulate<T>(seed: u64, nodes: u32, test: impl AsyncFnOnce(&Network) -> T) -> T {
    drive(three_shards(seed, nodes, ""), Setup::Direct, test)
}

/// Runs `test` in each [`Setup`]. The clusters with three shards have `nodes` nodes.
#[expect(clippy::print_stdout, reason = "a failure must name its setup")]
pub(crate) fn simulate_setups(nodes: u32, test: impl AsyncFn(&Network)) {
    for setup in [Setup::Direct, Setup::Sharded, Setup::Recommended] {
        println!("{setup:?}");
        match setup {
            Setup::Recommended => simulate_recommended(&test),
            _ => drive(three_shards(1, nodes, ""), setup, &test),
        }
    }
}

/// Runs `test` in [`Setup::Recommended`].
pub(crate) fn simulate_recommended(test: impl AsyncFnOnce(&Network)) {
    let options = Options {
        nodes: 3,
        conf: format!(
            "{}cluster-name test\ncluster-founders node-0 node-1 node-2\ncluster-seeds nodes\n\
             cluster-auth-secret 0123456789abcdef0123456789abcdef\n",
            include_str!("../data/recommended.conf")
        ),
        ..Options::default()
    };
    let mut world = World::stopped(1, options);
    let hosts = world.hosts();
    world.set_dns("nodes", &hosts);
    for &host in &hosts {
        world.set_dns(&format!("node-{}", host.0), &[host]);
    }
    hosts.iter().for_each(|it| world.restart(*it).unwrap());
    let is_ready = |world: &mut World, host| {
        let info = world.command(host, &["CLUSTER", "INFO"]);
        let info = String::from_utf8(info.unwrap_or_default()).unwrap();
        info.contains("cluster_membership:member")
            && !info.contains("cluster_membership_detail")
            && !info.contains("cluster_refusing_clients")
    };
    while !world.is_fully_healthy() || !hosts.iter().all(|it| is_ready(&mut world, *it)) {
        assert!(world.elapsed() < Duration::from_secs(120));
        world.run_for(10 * TICK).unwrap();
    }
    drive(world, Setup::Recommended, test);
}

/// Returns a healthy cluster whose nodes also have `lines` in their files.
pub(crate) fn three_shards(seed: u64, nodes: u32, lines: &str) -> World {
    let options = Options {
        nodes,
        node_timeout: Duration::from_secs(1),
        conf: format!("cluster-require-full-coverage no\nrepl-diskless-sync-delay 0\n{lines}\n"),
        ..Options::default()
    };
    let mut world = World::preconfigured(seed, options, 3).unwrap();
    let is_ready = |world: &World| world.is_fully_healthy();
    world.run_until(Duration::from_secs(60), is_ready).unwrap();
    world
}

/// Runs `test` with two servers that are not in cluster mode.
pub(crate) fn simulate_standalone<T>(test: impl AsyncFnOnce(&Network) -> T) -> T {
    let options = Options {
        nodes: 2,
        conf: "cluster-enabled no\nrepl-diskless-sync-delay 0\n".into(),
        ..Options::default()
    };
    drive(World::new(1, options), Setup::Direct, test)
}

#[track_caller]
pub(crate) fn failure(result: Result<(), Error>) -> (ErrorKind, Applied) {
    let error = result.unwrap_err();
    (error.kind(), error.applied())
}

pub(crate) fn drive<T>(world: World, setup: Setup, test: impl AsyncFnOnce(&Network) -> T) -> T {
    let seed = world.seed();
    let network = Network {
        world: world.into(),
        links: RefCell::default(),
        unreachable: RefCell::default(),
        names: RefCell::default(),
        proxy: RefCell::default(),
        dials: mpsc::channel(),
        setup,
    };
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_time().start_paused(true).build().unwrap();
    runtime.block_on(async {
        tokio::select! {
            biased;
            value = test(&network) => value,
            () = unconstrained(network.run()) => panic!("seed {seed}: the test does not end"),
        }
    })
}

impl Network {
    pub(crate) fn world(&self) -> RefMut<'_, World> {
        self.world.borrow_mut()
    }

    pub(crate) fn builder(&self) -> Builder {
        self.builder_with("")
    }

    /// Returns a builder whose URL ends with `options`.
    pub(crate) fn builder_with(&self, options: &str) -> Builder {
        match self.setup {
            Setup::Direct => self.builder_at(&HostId(0).ip().to_string(), options),
            Setup::Sharded | Setup::Recommended => self.builder_at(PROXY, options),
        }
    }

    pub(crate) fn builder_for(&self, host: &str) -> Builder {
        self.builder_at(host, "")
    }

    fn builder_at(&self, host: &str, options: &str) -> Builder {
        let dials = self.dials.0.clone();
        let connect = move |address| {
            let (sender, stream) = oneshot::channel();
            let _ = dials.send((address, sender));
            async {
                stream
                    .await
                    .or(Err(io::ErrorKind::ConnectionRefused.into()))
            }
        };
        let builder = Builder::from_url(&format!("redis://{host}:7000{options}"));
        let seed = self.world().seed();
        builder.unwrap().connector(connect).random_seed(seed)
    }

    pub(crate) async fn client(&self) -> Client {
        self.builder().connect().await.unwrap()
    }

    pub(crate) fn owner_of(&self, key: &str) -> HostId {
        self.world().owner_of(key.as_bytes()).unwrap()
    }

    pub(crate) fn replicas_of(&self, key: &str) -> Vec<HostId> {
        let (owner, world) = (self.owner_of(key), self.world());
        let primary = |host| world.gossip(host).and_then(|it| it.myself().primary);
        let hosts = world.hosts().into_iter();
        hosts
            .filter(|it| primary(*it) == world.id_of(owner))
            .collect()
    }

    /// Sends a command to a node over a separate connection, and returns the raw reply.
    pub(crate) fn command(&self, host: HostId, line: &str) -> String {
        let words: Vec<&str> = line.split(' ').collect();
        let reply = self.world().command(host, &words).unwrap_or_default();
        String::from_utf8(reply).unwrap()
    }

    /// Denies `command` to the default user of every node.
    pub(crate) fn deny(&self, command: &str) {
        let hosts = self.world().hosts();
        for host in hosts {
            self.command(host, &format!("ACL SETUSER default -{command}"));
        }
    }

    /// Starts to move the slot of `key` to `target`.
    pub(crate) fn migrate(&self, key: &str, target: HostId) {
        let source = self.world().owner_of(key.as_bytes());
        let (slot, id) = (Slot::of_key(key.as_bytes()), self.world().id_of(target));
        if let Some((source, id)) = source.zip(id) {
            let line = format!("CLUSTER MIGRATESLOTS SLOTSRANGE {slot} {slot} NODE {id}");
            self.command(source, &line);
        }
    }

    /// Makes `name` resolve to `host`.
    pub(crate) fn point(&self, name: &str, host: HostId) {
        self.names.borrow_mut().insert(name.into(), host);
    }

    /// Removes a replica from the cluster. It keeps running.
    pub(crate) fn remove(&self, replica: HostId) {
        let id = self.world().id_of(replica).unwrap();
        if self.command(replica, "CLUSTER RESET HARD") == "+OK\r\n" {
            self.world().forget_node(id).unwrap();
        }
    }

    pub(crate) fn isolate(&self, host: HostId) {
        let others = self.world().hosts().into_iter().filter(|it| *it != host);
        self.world().network_mut().isolate(host, others);
    }

    pub(crate) fn crash(&self, host: HostId) {
        self.world().crash(host, Loss::Nothing);
    }

    pub(crate) fn set_reachable(&self, host: HostId, is_reachable: bool) {
        let mut unreachable = self.unreachable.borrow_mut();
        match is_reachable {
            true => unreachable.remove(&host),
            false => unreachable.insert(host),
        };
    }

    /// Closes the connections to `host`. Replies that are in transit are lost.
    pub(crate) fn reset_connections(&self, host: HostId) {
        for link in self.links.borrow_mut().extract_if(.., |it| it.host == host) {
            link.connection.inspect(|it| self.world().disconnect(*it));
        }
    }

    pub(crate) fn connections(&self) -> usize {
        self.links.borrow().len()
    }

    async fn run(&self) {
        for _ in 0..60_000 {
            self.tick();
            sleep(TICK).await;
        }
    }

    fn tick(&self) {
        let (mut world, mut links) = (self.world(), self.links.borrow_mut());
        world.run_for(TICK).unwrap();
        let (mut proxy, now) = (self.proxy.borrow_mut(), Instant::ORIGIN + world.elapsed());
        if let Some(proxy) = &mut *proxy {
            proxy.tick(now, &self.dials.0);
        }
        for (address, client) in self.dials.1.try_iter() {
            let named = self.names.borrow().get(&address.host).copied();
            let host = named.or(HostId::from_ip(&address.host));
            let (near, stream) = duplex(SOCKET_BUFFER);
            if address.host == PROXY {
                let _ = client.send(near);
                let splits = self.setup == Setup::Direct;
                let proxy =
                    proxy.get_or_insert_with(|| SimulatedProxy::new(now, world.seed(), splits));
                proxy.accept(now, stream);
            } else if let Some(host) = host.filter(|&host| world.is_running(host))
                && client.send(near).is_ok()
            {
                links.push(Link {
                    host,
                    stream,
                    connection: None,
                    to_client: Vec::new(),
                });
            }
        }
        // A frozen node still executes the requests of a client that has given up on it.
        let unreachable = self.unreachable.borrow();
        links.retain_mut(|link| {
            let is_stalled =
                unreachable.contains(&link.host) || world.is_process_suspended(link.host);
            is_stalled || link.exchange(&mut world).is_some()
        });
    }
}

impl Link {
    /// Moves bytes in both directions. Returns `None` if the connection has closed.
    fn exchange(&mut self, world: &mut World) -> Option<()> {
        let connection = self.connection.or_else(|| world.connect(self.host))?;
        self.connection = Some(connection);
        let cx = &mut Context::from_waker(Waker::noop());
        self.to_client.extend(world.receive(connection));
        if !self.to_client.is_empty()
            && let Poll::Ready(Ok(len)) = pin!(&mut self.stream).poll_write(cx, &self.to_client)
        {
            self.to_client.drain(..len);
        }
        if !world.is_connected(connection) {
            return None;
        }
        let mut buffer = [0; 4096];
        let mut buffer = ReadBuf::new(&mut buffer);
        while Pin::new(&mut self.stream)
            .poll_read(cx, &mut buffer)
            .is_ready()
        {
            if buffer.filled().is_empty() {
                world.disconnect(connection);
                return None;
            }
            world.send(connection, buffer.filled());
            buffer.clear();
        }
        Some(())
    }
}
