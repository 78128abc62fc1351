//! Faults between the autopilot's survey and its commands, and while a shard has one complete copy.

use core::time::Duration;

use shoal_sim::{Connection, DiskFault, HostId, World};
use shoal_slots::Slot;

use super::autopilot::{
    await_detail, await_target, drain, id, is_listed, kill, leader, pass, piloted, shards, sizes,
    start,
};
use super::{field, text, text_on, wait_for};

const SECOND: Duration = Duration::from_secs(1);
/// The latency that gives a test the time to act between two requests of the leader.
const LATENCY: Duration = Duration::from_millis(200);

/// Returns one of the keys of [`piloted`] that `primary` owns.
fn key_of(world: &World, primary: HostId) -> String {
    let mut keys = (0..20).map(|it| it.to_string());
    let key = keys.find(|it| world.owner_of(it.as_bytes()) == Some(primary));
    key.expect("every shard has a key")
}

fn shards_without_the_leader(world: &World) -> Vec<Vec<HostId>> {
    let mut shards = shards(world);
    shards.retain(|it| !it.contains(&leader(world)));
    shards
}

/// Stops the autopilot until the returned connection closes.
fn take_lock(world: &mut World, host: HostId) -> Connection {
    let tool = world.connect(host).expect("a running node");
    let token = text_on(world, tool, &["CLUSTER", "LOCK", "ACQUIRE", "a tool"]);
    assert!(token.parse::<u64>().is_ok(), "{token}");
    tool
}

/// Waits until a leader has begun a goal whose description contains `part`, and returns that node.
fn await_goal(world: &mut World, part: &str) -> HostId {
    for _ in 0..6000 {
        let host = leader(world);
        if field(world, host, "cluster_autopilot_detail").is_some_and(|it| it.contains(part)) {
            return host;
        }
        pass(world, Duration::from_millis(10));
    }
    panic!("no goal has had '{part}'");
}

/// Restarts a primary without its data, and waits until it accepts commands.
fn restart_empty(world: &mut World, primary: HostId) {
    kill(world, primary);
    start(world, [primary.0]);
    wait_for(world, "the settings", |world| {
        field(world, primary, "cluster_refusing_clients").is_none()
    });
}

#[test]
#[ignore = "slow"]
fn primary_without_its_data_does_not_promote_a_replica_from_another_shard() {
    let mut world = piloted(5, 5, "save \"\"");
    let [small, large] = [0, 1].map(|it| shards(&world)[it].clone());
    let world = &mut world;
    world.suspend_replication(small[1]);
    let primary = id(world, small[0]);
    restart_empty(world, small[0]);
    let command = ["CLUSTER", "REPLICATE", primary.as_str()];
    assert_eq!(text(world, large[2], &command), "OK");
    pass(world, SECOND * 5);
    world.resume_replication(small[1]).unwrap();
    pass(world, SECOND * 5);
    await_target(world, |_| true);
}

/// Restarts the source (0) or the target (1) of a migration without its data, just before it begins.
fn migrate_after_restart(side: usize) {
    let mut world = piloted(4, 4, "save \"\"");
    let (shards, world) = (shards(&world), &mut world);
    let (source, target) = (shards[0][0], id(world, shards[1][0]));
    let slot = Slot::of_key(key_of(world, source).as_bytes());
    world.suspend_replication(shards[side][1]);
    restart_empty(world, shards[side][0]);
    pass(world, SECOND);
    let command = format!("CLUSTER MIGRATESLOTS SLOTSRANGE {slot} {slot} NODE {target}");
    text(world, source, &Vec::from_iter(command.split(' ')));
    pass(world, SECOND * 20);
    (world.resume_replication(shards[side][1])).expect("no invariant is broken");
    pass(world, SECOND * 8);
    await_target(world, |_| true);
}

#[test]
#[ignore = "slow"]
fn primary_without_its_data_exports_no_slots() {
    migrate_after_restart(0);
}

#[test]
#[ignore = "slow"]
fn primary_without_its_data_imports_no_slots() {
    migrate_after_restart(1);
}

#[test]
#[ignore = "slow"]
fn primary_without_its_data_gives_no_slot_away_key_by_key() {
    let mut world = piloted(4, 4, "save \"\"");
    let (shards, world) = (shards(&world), &mut world);
    let (source, target) = (shards[0][0], shards[1][0]);
    let (from, to) = (id(world, source), id(world, target));
    let key = key_of(world, source);
    let slot = Slot::of_key(key.as_bytes());
    world.suspend_replication(shards[0][1]);
    restart_empty(world, source);
    pass(world, SECOND);
    // A tool finds no key to move between the second command and the third.
    for (host, change) in [
        (target, format!("IMPORTING {from}")),
        (source, format!("MIGRATING {to}")),
        (target, format!("NODE {to}")),
    ] {
        let command = format!("CLUSTER SETSLOT {slot} {change}");
        if text(world, host, &Vec::from_iter(command.split(' '))) != "OK" {
            break;
        }
    }
    (world.resume_replication(shards[0][1])).expect("no invariant is broken");
    pass(world, SECOND * 8);
    let owner = world.owner_of(key.as_bytes()).unwrap();
    assert_eq!(text(world, owner, &["EXISTS", &key]), "1");
}

#[test]
#[ignore = "slow"]
fn replica_stays_until_the_remaining_one_has_its_writes() {
    let mut world = piloted(3, 3, "");
    let (shard, world) = (shards(&world).remove(0), &mut world);
    world.suspend_replication(shard[1]);
    let client = world.connect(shard[0]).unwrap();
    assert_eq!(text_on(world, client, &["SET", "new", "1"]), "OK");
    assert_eq!(text_on(world, client, &["WAIT", "1", "0"]), "1");
    drain(world, shard[2]);
    pass(world, SECOND * 10);
    assert_eq!(sizes(world), [3]);
    world.resume_replication(shard[1]).unwrap();
    await_detail(world, "", |it| sizes(it) == [2]);
}

#[test]
#[ignore = "slow"]
fn member_that_takes_the_address_of_a_surveyed_node_does_not_get_its_command() {
    let mut world = piloted(
        7,
        6,
        "cluster-autopilot-shards 3\ncluster-autopilot-grace 10",
    );
    let (shards, world) = (shards_without_the_leader(&world), &mut world);
    let (new, moving) = (HostId(6), shards[1][1]);
    kill(world, shards[0][1]);
    await_detail(world, "is down", |_| true);
    let pilot = leader(world);
    world.network_mut().slow_down(pilot, shards[0][0], LATENCY);
    start(world, [new.0]);
    await_goal(world, "Restoring copies");
    pass(world, LATENCY / 4);

    kill(world, new);
    let moved = kill(world, moving);
    world.replace_disk(new, world.nodes_conf(moving));
    start(world, [new.0]);
    pass(world, SECOND);
    let node = world.gossip(new).unwrap().myself();
    assert_eq!(
        (node.id, node.primary),
        (moved, Some(id(world, shards[1][0])))
    );
}

#[test]
#[ignore = "slow"]
fn command_that_arrives_after_its_timeout_does_not_remove_a_second_copy() {
    let mut world = piloted(5, 5, "save \"\"");
    let (shard, world) = (shards(&world).remove(1), &mut world);
    // With more latency, the voters would quarantine the replicas first.
    let latency = Duration::from_millis(80);
    let tool = take_lock(world, shard[0]);
    for replica in &shard[1..] {
        drain(world, *replica);
        for host in world.hosts() {
            world.network_mut().slow_down(host, *replica, latency);
        }
    }
    world.disconnect(tool);
    let pilot = await_goal(world, "out of its shard");
    pass(world, latency / 4);
    // TCP retransmits the command only after the leader has opened another connection.
    let delay = Duration::from_millis(5500);
    world.network_mut().slow_down(pilot, shard[1], delay);
    pass(world, latency * 3 / 2);
    world.network_mut().recover(shard[1]);
    let first = id(world, shard[1]);
    let command = ["CLUSTER", "AUTOPILOT", "UNDRAIN", first.as_str()];
    assert_eq!(text(world, pilot, &command), "OK");
    for _ in 0..100 {
        pass(world, SECOND / 10);
        assert!(sizes(world)[0] >= 2, "{:?}", shards(world));
    }
    let log = world.log().to_string();
    assert!(log.contains("no reply"), "{log}");
}

#[test]
#[ignore = "slow"]
fn node_that_is_wiped_twice_replaces_both_of_its_former_ids() {
    let mut world = piloted(3, 3, "");
    let (pilot, world) = (leader(&world), &mut world);
    let (host, tool) = (HostId((pilot.0 + 1) % 3), take_lock(world, pilot));
    let former = [(); 2].map(|()| {
        let old = kill(world, host);
        world.replace_disk(host, None);
        start(world, [host.0]);
        pass(world, SECOND * 8);
        assert!(is_listed(world, id(world, host)));
        old
    });
    world.disconnect(tool);
    await_target(world, |world| {
        sizes(world) == [3] && !former.iter().any(|it| is_listed(world, *it))
    });
}

#[test]
#[ignore = "slow"]
fn replica_of_an_empty_primary_that_a_new_node_never_knew_is_placed() {
    let mut world = piloted(6, 3, "cluster-autopilot-shards 1");
    let (pilot, world) = (leader(&world), &mut world);
    let tool = take_lock(world, pilot);
    start(world, [3, 4]);
    let old = id(world, HostId(3));
    wait_for(world, "the replica", |world| {
        text(world, HostId(4), &["CLUSTER", "REPLICATE", old.as_str()]) == "OK"
    });
    pass(world, SECOND);
    kill(world, HostId(3));
    world.replace_disk(HostId(3), None);
    start(world, [3]);
    pass(world, SECOND * 8);
    // The members have erased the address, so they do not gossip about that node.
    start(world, [5]);
    pass(world, SECOND * 4);
    assert!(world.gossip(HostId(5)).unwrap().node(&old).is_none());
    world.disconnect(tool);
    await_target(world, |it| sizes(it) == [6] && !is_listed(it, old));
}

#[test]
#[ignore = "slow"]
fn forgotten_node_saves_its_keys_if_its_shard_was_emptied_and_refilled_unseen() {
    let mut world = piloted(5, 5, "");
    let (shard, world) = (shards(&world).remove(0), &mut world);
    let (host, key) = (shard[0], key_of(world, shard[0]));
    assert_eq!(text(world, host, &["SET", &key, "the only copy"]), "OK");
    assert_eq!(text(world, host, &["SAVE"]), "OK");
    let old = kill(world, host);
    await_detail(world, "at its target", |it| !is_listed(it, old));
    // For the forgotten node, this is like the forced promotion of an empty replica.
    let primary = world.owner_of(key.as_bytes()).unwrap();
    assert_eq!(text(world, primary, &["FLUSHALL"]), "OK");
    for number in 0..20 {
        let command = ["SET", &format!("{{{key}}}{number}"), "new"];
        assert_eq!(text(world, primary, &command), "OK");
    }

    // The pause lets the node write nodes.conf before its disk is full.
    let switch = |value| ["CLUSTER", "CONFIG-SET", "cluster-autopilot", value];
    assert_eq!(text(world, primary, &switch("no")), "OK");
    start(world, [host.0]);
    pass(world, SECOND * 5);
    world.set_disk_fault(host, Some(DiskFault::Full { room: 0 }));
    assert_eq!(text(world, primary, &switch("yes")), "OK");
    pass(world, SECOND * 3);
    assert_eq!(id(world, host), old);
    let detail = field(world, host, "cluster_membership_detail").unwrap();
    assert!(detail.contains("cannot save its keys"), "{detail}");

    world.set_disk_fault(host, None);
    await_detail(world, "at its target", |it| sizes(it) == [2, 3]);
    let name = format!("forgotten-{old}.rdb");
    kill(world, host);
    world.lose_files(host, |path| !path.ends_with(&name));
    world.append_conf(host, &format!("\ndbfilename {name}\n"));
    start(world, [host.0]);
    pass(world, SECOND);
    let connection = world.connect_internal(host).unwrap();
    let keys = text_on(world, connection, &["KEYS", "*"]);
    assert!(keys.split(' ').any(|it| it == key), "{keys}");
}

#[test]
#[ignore = "slow"]
fn surplus_replica_keeps_the_last_copy_if_its_primary_dies_before_the_command() {
    let lines = "cluster-autopilot-shards 2\ncluster-autopilot-replicas 0";
    let mut world = piloted(7, 7, lines);
    let (shard, world) = (shards_without_the_leader(&world).remove(0), &mut world);
    let (pilot, key) = (leader(world), key_of(world, shard[0]));
    for replica in &shard[2..] {
        let old = drain(world, *replica);
        await_target(world, |it| !is_listed(it, old));
    }
    assert_eq!(leader(world), pilot);
    let tool = take_lock(world, pilot);
    drain(world, shard[1]);
    await_detail(world, "held by 'a tool'", |it| leader(it) == pilot);
    world.network_mut().slow_down(pilot, shard[1], LATENCY);
    world.disconnect(tool);
    await_goal(world, "out of its shard");
    // Both nodes have confirmed their roles by now, and the command is under way.
    pass(world, LATENCY * 7 / 4);
    kill(world, shard[0]);
    pass(world, SECOND * 10);
    assert_eq!(text(world, shard[1], &["GET", &key]), key);
}
