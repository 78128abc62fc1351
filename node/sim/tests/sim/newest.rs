//! A restart or a second operation directly after a failover, a merge or a change of shard keeps the
//! newest copy of the data, and its owner.
//!
//! The keys `b`, `c` and `a` belong to the shards of the primaries A, B and C.

mod claims;
mod files;
mod replicas;
mod saves;
mod waiting;

use shoal_sim::{HostId, World};

use crate::support::{A, B, C, D, E, OK, WorldExt, preconfigured};
use crate::voters::{call, fails, id, ok};

/// The second replica of A in a cluster of seven nodes.
const G: HostId = HostId(6);

const NO_FILES: &str = "save \"\"\n";
const RDB: &str = "save 3600 1\n";
const AOF: &str = "save \"\"\nappendonly yes\n";

/// Returns a cluster of three shards. A full resync leaves the RDB file of a replica in place.
fn cluster(nodes: u32, conf: &str, has_voters: bool) -> World {
    let conf = format!("repl-diskless-load swapdb\n{conf}");
    let mut world = preconfigured(1, nodes, 3, &conf);
    if has_voters {
        world.add_voters(&[A, B, C]).unwrap();
    }
    world
}

/// Runs `test` with each kind of persistence, with and without voters.
#[allow(clippy::print_stdout, reason = "a failing test shows its mode")]
fn in_each_mode(nodes: u32, test: impl Fn(&mut World)) {
    for conf in [NO_FILES, RDB, AOF] {
        for has_voters in [false, true] {
            println!("{conf:?}, voters: {has_voters}");
            test(&mut cluster(nodes, conf, has_voters));
        }
    }
}

/// Sets `key`, and waits until `replicas` replicas have the write.
#[track_caller]
fn write(world: &mut World, host: HostId, key: &str, value: &str, replicas: u32) {
    let commands = [format!("SET {key} {value}"), format!("WAIT {replicas} 0")];
    let client = world.client(host);
    assert_eq!(world.call(client, &commands[0]), OK);
    assert_eq!(world.call(client, &commands[1]), format!(":{replicas}\r\n"));
}

/// Returns a value that takes a shard's offset beyond that of any other.
fn large() -> String {
    "x".repeat(5000)
}

/// Waits until `replica` has synchronized with `primary`.
#[track_caller]
fn await_copy(world: &mut World, replica: HostId, primary: HostId) {
    world.wait_for(20_000, |it| {
        it.view(replica).myself().primary == it.id_of(primary)
            && !it.view(replica).has_foreign_data()
            && it.is_in_sync(replica)
            && it.digest_of(replica) == it.digest_of(primary)
    });
}

#[track_caller]
fn attach(world: &mut World, replica: HostId, primary: HostId) {
    let command = format!("CLUSTER REPLICATE {}", id(world, primary));
    ok(world, replica, &command);
    await_copy(world, replica, primary);
}

/// Moves all slots of A to B, and waits until A replicates B.
#[track_caller]
fn merge(world: &mut World) {
    let target = id(world, B);
    let command = format!("CLUSTER MIGRATESLOTS SLOTSRANGE 0 5460 NODE {target}");
    ok(world, A, &command);
    await_copy(world, A, B);
}

/// Promotes `replica`, and waits until it accepts writes.
#[track_caller]
fn fail_over(world: &mut World, replica: HostId) {
    ok(world, replica, "CLUSTER FAILOVER");
    await_promotion(world, &[replica]);
}

/// Waits until one of `hosts` is a primary on both planes, and returns it.
#[track_caller]
fn await_promotion(world: &mut World, hosts: &[HostId]) -> HostId {
    let find = |world: &World| {
        let leads = |host: &HostId| {
            let status = world.data(*host).unwrap().replication_status();
            world.is_primary(*host) && status.role == shoal_slots::Role::Primary
        };
        hosts.iter().copied().find(leads)
    };
    world.wait_for(20_000, |it| find(it).is_some());
    find(world).unwrap()
}

/// Keeps a node from connecting to a primary, so that its copy keeps its replication ID.
pub fn block_resync(world: &mut World, host: HostId) {
    ok(world, host, "CONFIG SET masterauth wrong masteruser nobody");
}

pub fn allow_resync(world: &mut World, host: HostId) {
    let reply = world.command(host, &["CONFIG", "SET", "masterauth", "", "masteruser", ""]);
    assert_eq!(reply.unwrap(), OK.as_bytes());
}

/// Waits until the cluster has settled, and returns the owner of `key`, whose value must be `new`.
#[track_caller]
fn assert_kept(world: &mut World, key: &str) -> HostId {
    world.advance_ms(100);
    world.wait_for(30_000, World::is_fully_healthy);
    let owner = world.owner_of(key.as_bytes()).unwrap();
    let reply = call(world, owner, &format!("GET {key}"));
    assert_eq!(reply, "$3\r\nnew\r\n", "{}", world.log());
    owner
}
