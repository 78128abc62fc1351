//! Clusters with voters.

mod best_effort;
mod commands;
mod failover;
mod fault_runs;
mod forgotten;
mod lagging;
mod planned;
mod reset;
mod standalone;

use shoal_sim::{HostId, World};

use crate::support::{A, B, C, D, WorldExt, info_field, preconfigured};

/// Returns a healthy cluster without voters. The first `shards` nodes are the primaries.
fn cluster(nodes: u32, shards: u16) -> World {
    preconfigured(1, nodes, shards, "")
}

/// Returns a healthy cluster in which A, B and C are the voters.
fn cluster_with_voters(nodes: u32, shards: u16) -> World {
    let mut world = cluster(nodes, shards);
    world.add_voters(&[A, B, C]).unwrap();
    world
}

pub fn id(world: &World, host: HostId) -> String {
    world.id_of(host).unwrap().to_string()
}

/// Sends a command, and waits for its reply even if the voters time out.
pub fn call(world: &mut World, host: HostId, command: &str) -> String {
    let client = world.client(host);
    let mut reply = world.ask(client, command);
    for _ in 0..2000 {
        if !reply.is_empty() {
            break;
        }
        world.advance_ms(5);
        reply = world.read(client);
    }
    reply
}

#[track_caller]
pub fn ok(world: &mut World, host: HostId, command: &str) {
    assert_eq!(call(world, host, command), "+OK\r\n", "{command}");
}

#[track_caller]
pub fn fails(world: &mut World, host: HostId, command: &str, part: &str) {
    let reply = call(world, host, command);
    assert!(
        reply.starts_with('-') && reply.contains(part),
        "{command}: {reply}"
    );
}

/// Returns the number of voters that each running node knows.
fn voter_counts(world: &World) -> Vec<usize> {
    let nodes = world.hosts().into_iter().filter_map(|it| world.gossip(it));
    let voters = nodes.map(|gossip| gossip.authority().voters().unwrap_or_default());
    voters.map(<[_]>::len).collect()
}

/// Makes the replica `host` an empty primary.
pub fn detach(world: &mut World, host: HostId) {
    ok(world, host, "CLUSTER REPLICATE NO ONE");
    world.advance_ms(500);
}

pub fn make_arbiter(world: &mut World, host: HostId) {
    detach(world, host);
    world.reboot_with(host, "cluster-arbiter yes\n");
    world.wait_for(20_000, World::is_fully_healthy);
}
