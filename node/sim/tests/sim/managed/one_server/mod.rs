//! The clients of `proxy-port` in a cluster with one shard.

mod commands;
mod crashes;
mod handover;

use core::time::Duration;

use shoal_resp::{BytesMut, Decoder, Limits, write_command};
use shoal_sim::{Connection, HostId, World};

use super::{field, founded, text, wait_for};

const CONF: &str = "cluster-start-unsharded yes\nappendonly yes\nrepl-diskless-sync-delay 0\n\
    proxy-port 6380\ncluster-allow-reads-when-down no\ncluster-require-full-coverage no\n";
const SYNCHRONOUS: &str = "sync-replication yes\nappendfsync always\n";
/// The text of the reply that never comes because the connection has ended.
const CLOSED: &str = "(closed)";

/// Returns a primary and two replicas, all of which have their link.
fn cluster(seed: u64, lines: &str) -> World {
    let mut world = founded(seed, 3, 3, &format!("{CONF}{lines}"));
    let hosts = world.hosts();
    wait_for(&mut world, "the shared settings", |world| {
        let has_layout = |host| field(world, host, "cluster_unsharded_databases").is_some();
        hosts.iter().copied().all(has_layout)
    });
    settle(&mut world);
    world
}

/// Waits until both replicas could take over.
fn settle(world: &mut World) {
    wait_for(world, "both replicas", |world| {
        world.is_fully_healthy() && world.refusing_primaries().is_empty()
    });
    world.run_for(Duration::from_secs(1)).unwrap();
}

/// Returns the primary, and then the replicas.
fn roles(world: &World) -> [HostId; 3] {
    let primary = world.owner_of(b"any").unwrap();
    let mut hosts = world.hosts();
    hosts.sort_by_key(|host| *host != primary);
    hosts.try_into().unwrap()
}

fn begin_failover(world: &mut World, successor: HostId) {
    assert_eq!(text(world, successor, &["CLUSTER", "FAILOVER"]), "OK");
}

fn fail_over(world: &mut World, successor: HostId) {
    begin_failover(world, successor);
    wait_for(world, "the failover", |it| {
        it.owner_of(b"any") == Some(successor)
    });
    settle(world);
}

/// A connection to `proxy-port`. Its commands are words that spaces separate.
struct Client {
    connection: Connection,
    input: BytesMut,
    decoder: Decoder,
}

impl Client {
    fn connect(world: &mut World, host: HostId) -> Self {
        let peer = "127.0.0.9:50000".parse().unwrap();
        Self {
            connection: world.connect_proxy_port(host, peer).unwrap().unwrap(),
            input: BytesMut::new(),
            decoder: Decoder::new(Limits::default()),
        }
    }

    /// Connects, and sends `commands`, none of which may fail.
    fn prepare(world: &mut World, host: HostId, commands: &[&str]) -> Self {
        let mut client = Self::connect(world, host);
        for command in commands {
            let reply = client.ask(world, command);
            assert!(
                !reply.starts_with('-') && reply != CLOSED,
                "{command}: {reply}"
            );
        }
        client
    }

    fn send(&self, world: &mut World, command: &str) {
        world.send(self.connection, &encode(command));
    }

    /// Returns the next reply if it has arrived, or [`CLOSED`].
    fn poll(&mut self, world: &mut World) -> Option<String> {
        self.input.extend(world.receive(self.connection));
        match self.decoder.decode(&mut self.input).unwrap() {
            Some(frame) => Some(shoal_testkit::text_of(&frame)),
            None => (!world.is_connected(self.connection)).then(|| CLOSED.into()),
        }
    }

    #[track_caller]
    fn next(&mut self, world: &mut World) -> String {
        for _ in 0..30_000 {
            if let Some(reply) = self.poll(world) {
                return reply;
            }
            world.run_for(Duration::from_millis(2)).unwrap();
        }
        panic!("no reply")
    }

    #[track_caller]
    fn ask(&mut self, world: &mut World, command: &str) -> String {
        self.send(world, command);
        self.next(world)
    }

    #[track_caller]
    fn expect(&mut self, world: &mut World, exchanges: &[(&str, &str)]) {
        for (command, reply) in exchanges {
            assert_eq!(self.ask(world, command), *reply, "{command}");
        }
    }
}

fn encode(command: &str) -> Vec<u8> {
    let (args, mut bytes) = (
        Vec::from_iter(command.split(' ').map(str::as_bytes)),
        Vec::new(),
    );
    write_command(&mut bytes, &args);
    bytes
}
