//! Test clusters, and shorthands for [`World`] that panic on failure.

use core::fmt::Display;
use core::time::Duration;

use shoal_core::ToData;
use shoal_gossip::Gossip;
use shoal_gossip::wire::{Body, Dialect, Packet};
use shoal_sim::{Connection, Extensions, Faults, HostId, Loss, Options, TraceEvent, World};
use shoal_slots::{Role, Slot};

/// The primary of slots 0-5460, at 10.0.0.1. `B` and `C` own the remaining slots, and `D` to `F`
/// are replicas.
pub const A: HostId = HostId(0);
pub const B: HostId = HostId(1);
pub const C: HostId = HostId(2);
pub const D: HostId = HostId(3);
pub const E: HostId = HostId(4);
pub const F: HostId = HostId(5);

pub const NODE_TIMEOUT: Duration = Duration::from_secs(2);
pub const OK: &str = "+OK\r\n";

/// Returns the extensions that the `shoal` binary has by default.
pub fn extensions() -> Extensions {
    Extensions::new([&shoal_json::JSON, &shoal_bloom::BLOOM]).unwrap()
}

/// Returns the fixed node ID of a host. Nodes `A` to `D` have the same IDs as in the replies
/// captured from Redis.
pub fn id(host: HostId) -> &'static str {
    [
        "803e233873a5123f4288341de5c94e4d81d0fc29",
        "78e9c3e073440e1218a563fcb0520faaadc6446e",
        "b7c95ca79b47c99d28c746908bd840cf6f82a984",
        "ce44245be0d66b765a01860111e81cc5457cdb30",
        "d000000000000000000000000000000000000004",
        "d000000000000000000000000000000000000005",
        "d000000000000000000000000000000000000006",
    ][host.0 as usize]
}

/// Returns the nodes.conf files of three primaries and of one replica per entry of `replicas_of`.
pub fn nodes_confs(replicas_of: &[HostId]) -> Vec<Option<String>> {
    let primaries = [A, B, C].iter().chain(replicas_of);
    let nodes = (0..).map(HostId).zip(primaries.copied());
    let line = |me: HostId, (host, primary): (HostId, HostId)| {
        let myself = if host == me { "myself," } else { "" };
        let hostname = if host == A { "node-a.example" } else { "" };
        let shard = match primary {
            A => "0ba5cdaa0ea6bc5c6f9af116daf82b2e2e404718".into(),
            HostId(n) => format!("{n:040x}"),
        };
        let (role, slots) = match [" 0-5460", " 5461-10921", " 10922-16383"].get(host.0 as usize) {
            Some(slots) => ("master -".into(), *slots),
            None => (format!("slave {}", id(primary)), ""),
        };
        let (id, epoch) = (id(host), primary.0 + 1);
        format!(
            "{id} {host}:7000@17000,{hostname},tls-port=0,shard-id={shard} \
             {myself}{role} 0 0 {epoch} connected{slots}\n"
        )
    };
    let file = |(me, _)| {
        let lines: String = nodes.clone().map(|node| line(me, node)).collect();
        Some(lines + "vars currentEpoch 4 lastVoteEpoch 0\n")
    };
    nodes.clone().map(file).collect()
}

/// Starts one node per nodes.conf. Disks take no time, and each network hop takes 1 ms.
pub fn start(nodes_confs: Vec<Option<String>>, conf: &str) -> World {
    let latency = Duration::from_millis(1);
    let options = Options {
        nodes: nodes_confs.len().try_into().unwrap(),
        node_timeout: NODE_TIMEOUT,
        faults: Faults {
            delay_min: latency,
            delay_max: latency,
            ..Faults::default()
        },
        disk_delay: Duration::ZERO,
        // The nodes start with slots but without data. Set `cluster-lost-data-patience 0`, so that
        // the primaries do not treat this as data loss and wait for a replica to take over.
        conf: format!("cluster-lost-data-patience 0\ncluster-allow-reads-when-down no\n{conf}"),
        ..Options::default()
    };
    let mut world = World::stopped(7, options);
    world.enable_traces();
    world.append_conf(A, "cluster-announce-hostname node-a.example\n");
    for (host, text) in world.hosts().into_iter().zip(nodes_confs) {
        world.replace_disk(host, text);
        world.restart(host).unwrap();
    }
    world
}

/// Returns a healthy cluster of three primaries and one replica per entry of `replicas_of`.
pub fn cluster(replicas_of: &[HostId]) -> World {
    cluster_with(replicas_of, "")
}

/// Returns a [`cluster`] with additional lines of redis.conf.
pub fn cluster_with(replicas_of: &[HostId], conf: &str) -> World {
    let mut world = start(nodes_confs(replicas_of), conf);
    world.advance_ms(5000);
    for host in world.hosts() {
        let info = world.cmd(host, "CLUSTER INFO");
        assert!(info.contains("cluster_state:ok"), "{info}{}", world.log());
        world.clear_steps(host);
    }
    world
}

/// Returns a cluster formed with `CLUSTER MEET`, whose IDs and latencies depend on the seed.
pub fn formed(seed: u64, nodes: u32, shards: u16, conf: &str) -> World {
    let options = Options {
        nodes,
        conf: conf.into(),
        ..Options::default()
    };
    let mut world = World::new(seed, options);
    let formed = world.form_cluster(shards);
    formed.unwrap_or_else(|error| panic!("{}\nseed {seed}: {error}", world.log()));
    world
}

/// Returns a healthy cluster without voters. The first `shards` nodes are the primaries.
pub fn preconfigured(seed: u64, nodes: u32, shards: u16, conf: &str) -> World {
    let options = Options {
        nodes,
        conf: conf.into(),
        ..Options::default()
    };
    let mut world = World::preconfigured(seed, options, shards).unwrap();
    world.enable_traces();
    world.wait_for(20_000, World::is_fully_healthy);
    world
}

/// Shorthands for tests. Commands are strings whose arguments are separated by single spaces.
pub trait WorldExt {
    fn client(&mut self, host: HostId) -> Connection;
    fn read(&mut self, client: Connection) -> String;
    /// Sends a command and returns the immediate reply, which is empty if the command waits.
    fn ask(&mut self, client: Connection, command: &str) -> String;
    /// Sends a command on a new connection and returns the immediate reply, which is empty if the
    /// command waits.
    fn cmd(&mut self, host: HostId, command: &str) -> String;
    /// Sends a command and advances time until its reply arrives.
    fn call(&mut self, client: Connection, command: &str) -> String;
    /// Sends a command, advances time by `millis`, and returns everything received meanwhile.
    fn ask_and_advance(&mut self, client: Connection, command: &str, millis: u64) -> String;
    /// Runs [`Self::call`] for each command on a new connection, and returns the last reply.
    fn run(&mut self, host: HostId, commands: &[&str]) -> String;

    fn advance(&mut self, time: Duration);
    fn advance_ms(&mut self, millis: u64);
    /// Advances time in steps of 5 ms until `done` holds, and returns the elapsed time.
    fn wait_for(&mut self, limit_ms: u64, done: impl Fn(&World) -> bool) -> Duration;

    fn kill(&mut self, host: HostId);
    /// Kills `primary`, and waits up to 10 s until `replica` is a primary.
    fn kill_and_await_promotion(&mut self, primary: HostId, replica: HostId);
    fn crash_all(&mut self, hosts: &[HostId], loss: Loss);
    fn restart_all(&mut self, hosts: &[HostId]);
    /// Kills a node and restarts it at once.
    fn reboot(&mut self, host: HostId);
    /// Kills a node and restarts it at once with additional lines of redis.conf.
    fn reboot_with(&mut self, host: HostId, conf: &str);
    /// Restarts a node with no file but its nodes.conf.
    fn restart_empty(&mut self, host: HostId);
    /// Drops or delays all traffic of a node without closing its connections.
    fn isolate(&mut self, host: HostId);

    fn view(&self, host: HostId) -> &Gossip;
    fn is_primary(&self, host: HostId) -> bool;
    /// Returns whether `replica` considers itself a replica of `primary`.
    fn follows(&self, replica: HostId, primary: HostId) -> bool;
    fn logged(&self, host: HostId, part: &str) -> bool;
    /// Returns the packets that a node has sent since [`Self::clear_steps`].
    fn packets(&self, host: HostId) -> Vec<Packet>;
    /// Returns the names of a node's trace events since [`Self::clear_steps`].
    fn steps(&self, host: HostId) -> Vec<&'static str>;
    fn count_steps(&self, host: HostId, name: &str) -> usize;
    fn clear_steps(&mut self, host: HostId);
}

impl WorldExt for World {
    fn client(&mut self, host: HostId) -> Connection {
        self.connect(host).expect("the node is running")
    }

    fn read(&mut self, client: Connection) -> String {
        String::from_utf8_lossy(&self.receive(client)).into_owned()
    }

    fn ask(&mut self, client: Connection, command: &str) -> String {
        let args: Vec<&str> = command.split(' ').collect();
        String::from_utf8_lossy(&self.request(client, &args)).into_owned()
    }

    fn cmd(&mut self, host: HostId, command: &str) -> String {
        let client = self.client(host);
        let reply = self.ask(client, command);
        self.disconnect(client);
        reply
    }

    fn call(&mut self, client: Connection, command: &str) -> String {
        let deadline = self.elapsed() + Duration::from_secs(5);
        let mut reply = self.ask(client, command);
        while reply.is_empty() {
            assert!(self.elapsed() < deadline, "{command}\n{}", self.log());
            self.advance(Duration::from_micros(50));
            reply = self.read(client);
        }
        reply
    }

    fn ask_and_advance(&mut self, client: Connection, command: &str, millis: u64) -> String {
        let at_once = self.ask(client, command);
        self.advance_ms(millis);
        at_once + &self.read(client)
    }

    fn run(&mut self, host: HostId, commands: &[&str]) -> String {
        let client = self.client(host);
        commands
            .iter()
            .fold(String::new(), |_, command| self.call(client, command))
    }

    #[track_caller]
    fn advance(&mut self, time: Duration) {
        if let Err(error) = self.run_for(time) {
            panic!("{error}\n{}", self.log());
        }
    }

    #[track_caller]
    fn advance_ms(&mut self, millis: u64) {
        self.advance(Duration::from_millis(millis));
    }

    #[track_caller]
    fn wait_for(&mut self, limit_ms: u64, done: impl Fn(&World) -> bool) -> Duration {
        for elapsed in (0..=limit_ms).step_by(5) {
            if done(self) {
                return Duration::from_millis(elapsed);
            }
            self.advance_ms(5);
        }
        panic!("not reached within {limit_ms} ms\n{}", self.log());
    }

    fn kill(&mut self, host: HostId) {
        self.crash(host, Loss::Nothing);
    }

    #[track_caller]
    fn kill_and_await_promotion(&mut self, primary: HostId, replica: HostId) {
        self.kill(primary);
        self.wait_for(10_000, |world| world.is_primary(replica));
    }

    fn crash_all(&mut self, hosts: &[HostId], loss: Loss) {
        for host in hosts {
            self.crash(*host, loss);
        }
    }

    fn restart_all(&mut self, hosts: &[HostId]) {
        for host in hosts {
            self.restart(*host).unwrap();
        }
    }

    fn reboot(&mut self, host: HostId) {
        self.kill(host);
        self.restart(host).unwrap();
    }

    fn reboot_with(&mut self, host: HostId, conf: &str) {
        self.kill(host);
        self.append_conf(host, conf);
        self.restart(host).unwrap();
    }

    fn restart_empty(&mut self, host: HostId) {
        self.replace_disk(host, self.nodes_conf(host));
        self.restart(host).unwrap();
    }

    fn isolate(&mut self, host: HostId) {
        let others = self.hosts();
        self.network_mut().isolate(host, others);
    }

    fn view(&self, host: HostId) -> &Gossip {
        self.gossip(host).expect("the node is running")
    }

    fn is_primary(&self, host: HostId) -> bool {
        self.view(host).my_role() == Role::Primary
    }

    fn follows(&self, replica: HostId, primary: HostId) -> bool {
        let followed = self.view(replica).my_primary();
        followed.is_some_and(|node| node.id.as_str() == id(primary))
    }

    fn logged(&self, host: HostId, part: &str) -> bool {
        let log = &self.trace(host).unwrap().log;
        log.iter().any(|line| line.contains(part))
    }

    fn packets(&self, host: HostId) -> Vec<Packet> {
        let events = &self.trace(host).unwrap().events;
        events.iter().filter_map(packet).collect()
    }

    fn steps(&self, host: HostId) -> Vec<&'static str> {
        self.trace(host).unwrap().events.iter().map(name).collect()
    }

    fn count_steps(&self, host: HostId, name: &str) -> usize {
        self.steps(host).iter().filter(|it| **it == name).count()
    }

    fn clear_steps(&mut self, host: HostId) {
        self.trace_mut(host).unwrap().events.clear();
    }
}

fn packet(event: &TraceEvent) -> Option<Packet> {
    match event {
        TraceEvent::Sent(bytes) => Some(Packet::parse(bytes, Dialect::Redis72).unwrap()),
        _ => None,
    }
}

fn name(event: &TraceEvent) -> &'static str {
    match event {
        TraceEvent::SaveStarted { fsync: false } => "save",
        TraceEvent::SaveStarted { fsync: true } => "save with fsync",
        TraceEvent::Saved => "saved",
        TraceEvent::ToData(ToData::View(_)) => "view",
        TraceEvent::ToData(ToData::BecomePrimary) => "become primary",
        TraceEvent::ToData(ToData::BecomeReplicaOf { .. }) => "become replica",
        TraceEvent::ToData(ToData::PauseWrites { .. }) => "pause",
        TraceEvent::ToData(ToData::ResumeWrites) => "resume",
        TraceEvent::ToData(ToData::FlushAll) => "flush",
        TraceEvent::ToData(ToData::AdminReply { .. }) => "reply",
        _ => match packet(event).map(|packet| packet.body) {
            Some(Body::Ping(_)) => "ping",
            Some(Body::AuthRequest) => "auth request",
            Some(Body::AuthAck) => "auth ack",
            Some(Body::Update(_)) => "update",
            Some(_) => "packet",
            None => "message",
        },
    }
}

/// Returns a field of an `INFO` or `CLUSTER INFO` reply, which must exist.
pub fn info_field<'a>(info: &'a str, name: &str) -> &'a str {
    let value = |line: &'a str| line.strip_prefix(name)?.strip_prefix(':');
    info.lines().find_map(value).expect(info)
}

/// Returns the command that migrates one slot to the node with the ID `target`.
pub fn migrate_slot(slot: impl Display, target: &str) -> String {
    format!("CLUSTER MIGRATESLOTS SLOTSRANGE {slot} {slot} NODE {target}")
}

/// Returns the ID of the node that owns slot 0 in the view of `host`.
pub fn owner_of_slot_0(world: &World, host: HostId) -> String {
    let owner = world.view(host).slot_owner(Slot::new(0).unwrap());
    owner.expect("the slot has an owner").to_string()
}
