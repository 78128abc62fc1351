//! Synchronous replication.

mod busy;
mod commands;
mod consumers;
mod copies;
mod expiry;
mod failover;
mod fault_runs;
mod leases;
mod loads;
mod lost_nodes_conf;
mod membership;
mod migration;
mod newest_copy;
mod node_commands;
mod non_members;
mod replicas;
mod replies;
mod restarts;
mod scenarios;
mod scripts;
mod slot_states;

use shoal_sim::{Connection, HostId, Options, World};
use shoal_slots::SyncMode;

use crate::support::{A, B, C, D, E, F, OK, WorldExt, info_field, migrate_slot, preconfigured};
use crate::voters::{call, detach, fails, id, ok};

const NIL: &str = "$-1\r\n";
const ALWAYS: &str = "appendonly yes\nappendfsync always\n";

/// Returns a healthy cluster without voters. The first `shards` nodes are the primaries. The node
/// timeout is 2 s.
fn plain_cluster(nodes: u32, shards: u16, conf: &str) -> World {
    preconfigured(1, nodes, shards, &format!("save \"\"\n{conf}"))
}

/// Makes A, B and C the voters, sets the mode, and waits until all replicas are members.
fn enable(world: &mut World, mode: SyncMode) {
    world.add_voters(&[A, B, C]).unwrap();
    let result = world.set_sync_replication(mode);
    result.unwrap_or_else(|error| panic!("{error}\n{}", world.log()));
    for host in world.hosts() {
        if !world.is_primary(host) {
            await_field(world, host, "sync_state", "member");
        }
    }
    world.advance_ms(100);
}

/// Returns a cluster in which the sync set consists of the primary A and its replicas B and C.
fn shard(conf: &str) -> World {
    let mut world = plain_cluster(3, 1, conf);
    enable(&mut world, SyncMode::Yes);
    world
}

/// Returns a cluster of the primary A, its replica B and the arbiter C.
fn pair(conf: &str) -> World {
    let mut world = plain_cluster(3, 1, conf);
    crate::voters::make_arbiter(&mut world, C);
    enable(&mut world, SyncMode::Yes);
    world
}

/// Returns two shards: A with the replicas C and E, and B with the replicas D and F.
fn two_shards() -> World {
    let mut world = plain_cluster(6, 2, "");
    enable(&mut world, SyncMode::Yes);
    world
}

/// Returns a field of `INFO replication`, or an empty string if it is absent.
fn field(world: &mut World, host: HostId, name: &str) -> String {
    world.replication_info(host, name).unwrap_or_default()
}

/// Advances time until `done` holds.
#[track_caller]
fn until(world: &mut World, mut done: impl FnMut(&mut World) -> bool) {
    for _ in 0..4000 {
        if done(world) {
            return;
        }
        world.advance_ms(5);
    }
    panic!("not reached within 20 s\n{}", world.log());
}

#[track_caller]
fn await_field(world: &mut World, host: HostId, name: &str, value: &str) {
    until(world, |world| field(world, host, name) == value);
}

/// Waits until one of `hosts` is a primary that serves, and returns it.
#[track_caller]
fn await_primary(world: &mut World, hosts: &[HostId]) -> HostId {
    let find = |world: &mut World| {
        let serves = |host: &HostId| {
            field(world, *host, "sync_state") == "ok"
                && world
                    .cmd(*host, "CLUSTER INFO")
                    .contains("cluster_state:ok")
        };
        hosts.iter().copied().find(serves)
    };
    until(world, |world| find(world).is_some());
    find(world).unwrap()
}

/// Returns the members of the sync set according to `host`.
fn members(world: &mut World, host: HostId) -> Vec<HostId> {
    let set = field(world, host, "sync_set");
    let is_listed = |other: &HostId| {
        let conf = world.nodes_conf(*other).unwrap();
        let own = conf.lines().find(|line| line.contains("myself")).unwrap();
        set.contains(&own[..40])
    };
    world.hosts().into_iter().filter(is_listed).collect()
}

/// Sends a command on a new connection, and asserts that it has no reply 50 ms later.
#[track_caller]
fn held(world: &mut World, host: HostId, command: &str) -> Connection {
    let client = world.client(host);
    assert_eq!(world.ask(client, command), "", "{command}");
    assert_silent(world, client);
    client
}

#[track_caller]
fn assert_silent(world: &mut World, client: Connection) {
    world.advance_ms(50);
    assert_eq!(world.read(client), "");
    assert!(world.is_connected(client));
}

/// Resumes the data plane of `host`, and gives the waiting replies time to commit.
fn resume(world: &mut World, host: HostId) {
    world.resume_data_plane(host).unwrap();
    world.advance_ms(50);
}

/// Asserts that `client` receives nothing until the suspended `host` resumes, and then `reply`.
#[track_caller]
fn assert_waits_for(world: &mut World, host: HostId, client: Connection, reply: &str) {
    assert_silent(world, client);
    resume(world, host);
    assert_eq!(world.read(client), reply);
}

/// Returns a connection whose replies do not wait.
fn opted_out(world: &mut World, host: HostId) -> Connection {
    let client = world.client(host);
    assert_eq!(world.ask(client, "CLIENT SYNC-REPLICATION OFF"), OK);
    client
}

fn bulk(text: &str) -> String {
    format!("${}\r\n{text}\r\n", text.len())
}
