//! A restarted node of the recommended setup must not trust its own files.

use core::time::Duration;

use shoal_sim::{HostId, Loss, World};

use super::broken_machine::{SYNCHRONOUS, increment, recommended};
use super::text;
use crate::support::WorldExt;

#[test]
fn crash_in_the_pause_of_a_planned_failover_loses_no_later_write() {
    for swaps in [false, true] {
        // Otherwise the primary would wait for the position of the replica that is cut off.
        let (mut world, [primary, one, other]) = recommended("cluster-lost-data-patience 0\n");
        let (successor, other) = if swaps { (other, one) } else { (one, other) };
        increment(&mut world).unwrap();
        let client = world.client(successor);
        world.send(client, b"CLUSTER FAILOVER\r\n");
        while !world
            .log()
            .to_string()
            .contains("Starting a failover election")
        {
            world.advance(Duration::from_micros(20));
        }
        // The proposal arrives after the restarted primary has accepted writes.
        world.network_mut().isolate(successor, [primary, other]);
        world.suspend_replication(successor);
        world.reboot(primary);
        let last = (0..13).filter_map(|_| increment(&mut world)).max();
        world.network_mut().heal();
        world.advance_ms(2000);
        assert!(
            last.is_some() && increment(&mut world) > last,
            "{}",
            world.log()
        );
    }
}

#[test]
fn restarted_primary_accepts_no_write_until_the_voters_have_stored_its_confirmation() {
    let (mut world, [primary, one, other]) = recommended("");
    let last = increment(&mut world);
    [one, other]
        .iter()
        .for_each(|host| world.suspend_disk(*host));
    world.reboot(primary);
    assert_eq!((0..20).find_map(|_| increment(&mut world)), None);
    [one, other]
        .iter()
        .for_each(|host| world.resume_disk(*host).unwrap());
    assert!(
        (0..20).find_map(|_| increment(&mut world)) > last,
        "{}",
        world.log()
    );
}

#[test]
fn primary_in_a_crash_loop_cancels_no_proposal() {
    let (mut world, [primary, one, other]) = recommended("");
    let version = |world: &World| world.newest_record().unwrap().stamp().version;
    let before = version(&world);
    for _ in 0..5 {
        world.reboot(primary);
        world.advance_ms(700);
    }
    assert_eq!(version(&world), before, "{}", world.log());
    assert!(!world.is_primary(one) && !world.is_primary(other));
}

/// Copies the disk of `node`, lets `promote` give it a new epoch, and later restarts it from the copy.
#[track_caller]
fn assert_old_image_loses_no_write(
    world: &mut World,
    node: HostId,
    promote: fn(&mut World, HostId),
) {
    let nodes_conf = world.nodes_conf(node);
    let copy = |(path, _): (String, usize)| (world.file(node, &path).unwrap().to_vec(), path);
    let image = Vec::from_iter(world.files(node).into_iter().map(copy));
    promote(world, node);
    let last = (0..30).filter_map(|_| increment(world)).max();
    assert!(world.is_primary(node) && last.is_some(), "{}", world.log());

    world.crash_all(&[node], Loss::Nothing);
    world.replace_disk(node, nodes_conf);
    (image.iter()).for_each(|(bytes, path)| world.put_file(node, path, bytes));
    world.restart(node).unwrap();
    assert!(
        (0..75).find_map(|_| increment(world)) > last,
        "{}",
        world.log()
    );
}

#[test]
fn synchronous_primary_that_restarts_from_an_old_disk_image_loses_no_write() {
    let (mut world, [_, replica, _]) = recommended(SYNCHRONOUS);
    increment(&mut world).unwrap();
    assert_old_image_loses_no_write(&mut world, replica, |world, node| {
        assert_eq!(text(world, node, &["CLUSTER", "FAILOVER"]), "OK");
    });

    let (mut world, [primary, ..]) = recommended(SYNCHRONOUS);
    increment(&mut world).unwrap();
    let client = world.client(primary);
    world.send(client, b"SHUTDOWN\r\n");
    world.wait_for(15_000, |world| !world.is_running(primary));
    assert_old_image_loses_no_write(&mut world, primary, |world, node| {
        world.restart(node).unwrap()
    });
}

#[test]
fn asynchronous_primary_that_restarts_from_its_image_as_a_replica_loses_no_write() {
    let (mut world, [_, replica, _]) = recommended("");
    increment(&mut world).unwrap();
    assert_old_image_loses_no_write(&mut world, replica, |world, node| {
        assert_eq!(text(world, node, &["CLUSTER", "FAILOVER"]), "OK");
        // The node then loads its files before it learns of its promotion.
        for other in Vec::from_iter(world.running_hosts().filter(|other| *other != node)) {
            (world.network_mut()).slow_down(other, node, Duration::from_millis(20));
        }
    });
}

#[test]
fn promotion_from_before_a_restart_without_data_erases_nothing() {
    let (mut world, [primary, replica, other]) = recommended("appendonly no\nsave \"\"\n");
    let last = increment(&mut world);
    world.advance_ms(100);
    for peer in [primary, other] {
        (world.network_mut()).slow_down(peer, replica, Duration::from_millis(20));
    }
    assert_eq!(text(&mut world, replica, &["CLUSTER", "FAILOVER"]), "OK");
    let nodes_conf = world.nodes_conf(replica);
    world.wait_for(5000, |world| world.is_primary(replica));
    world.crash_all(&[replica], Loss::Nothing);
    world.replace_disk(replica, nodes_conf);
    world.restart(replica).unwrap();
    let next = (0..100).find_map(|_| increment(&mut world));
    assert!(next > last, "{}", world.log());
}

#[test]
fn newest_replica_wins_although_it_has_missed_the_failure_in_a_restart() {
    for swaps in [false, true] {
        let (mut world, [primary, one, other]) = recommended("");
        let (newest, outdated) = if swaps { (other, one) } else { (one, other) };
        increment(&mut world).unwrap();
        world.suspend_replication(outdated);
        let last = increment(&mut world);
        world.kill(primary);
        // The replica has reported the failure, but does not receive the FAIL message.
        world.advance_ms(4000);
        world.network_mut().cut(outdated, newest);
        while world.view(outdated).failed_ids().next().is_none() {
            world.advance(Duration::from_millis(1));
        }
        world.reboot(newest);
        world.network_mut().heal();
        assert!(
            (0..75).find_map(|_| increment(&mut world)) > last,
            "{}",
            world.log()
        );
    }
}

/// Writes every 50 ms for `seconds`, to any node that accepts it. Fails if the counter repeats a value.
#[track_caller]
fn assert_counter_grows(world: &mut World, last: &mut u64, seconds: u64) {
    for _ in 0..seconds * 20 {
        let hosts = Vec::from_iter(world.running_hosts());
        let clients = Vec::from_iter(hosts.into_iter().filter_map(|host| world.connect(host)));
        (clients.iter()).for_each(|client| world.send(*client, b"INCR n\r\n"));
        world.advance_ms(50);
        for client in clients {
            let reply = world.read(client);
            world.disconnect(client);
            if let Some(count) = reply.strip_prefix(':') {
                let count = count.trim().parse().unwrap();
                assert!(count > core::mem::replace(last, count), "{}", world.log());
            }
        }
    }
}

/// Returns a cluster whose primary loads about 100 keys at a start, and its nodes.
fn with_keys() -> (World, [HostId; 3]) {
    let (mut world, shard) = recommended("auto-aof-rewrite-percentage 0\n");
    let script = "for n = 1, 100 do redis.call('SET', n, n) end";
    text(&mut world, shard[0], &["EVAL", script, "0"]);
    (world, shard)
}

/// Restarts `host`, which then takes about `load_ms` to load its data.
fn restart_with_load(world: &mut World, host: HostId, load_ms: u64) {
    text(world, host, &["BGREWRITEAOF"]);
    world.advance_ms(300);
    world.kill(host);
    (world.restart_slowly(host, Duration::from_micros(load_ms * 10))).unwrap();
}

#[test]
fn primary_that_is_quarantined_for_its_restarts_loses_no_write() {
    // The second load ends around the time at which the voters flag the node.
    for gap_ms in [6400, 7100, 7600] {
        for load_ms in (1000..2200).step_by(200) {
            let (mut world, [primary, ..]) = with_keys();
            restart_with_load(&mut world, primary, 3000);
            world.advance_ms(gap_ms);
            restart_with_load(&mut world, primary, load_ms);
            let mut last = 0;
            assert_counter_grows(&mut world, &mut last, 7);
            let log = world.log().to_string();
            assert!(last > 0 && log.contains("is quarantined"), "{log}");
        }
    }
}

#[test]
fn replica_with_a_fail_flag_from_before_the_confirmation_does_not_take_over() {
    // Otherwise the primary would wait for the position of the replica that is cut off.
    let (mut world, [primary, replica, other]) = recommended("cluster-lost-data-patience 0\n");
    let avoid = ["CONFIG", "SET", "cluster-replica-no-failover", "yes"];
    for host in [replica, other] {
        assert_eq!(text(&mut world, host, &avoid), "OK");
    }
    let mut last = increment(&mut world).unwrap();
    world.kill(primary);
    world.wait_for(10_000, |world| {
        world.view(replica).failed_ids().next().is_some()
    });
    // The replica learns of the primary's return only through the record.
    world.network_mut().isolate(replica, [primary]);
    world.restart(primary).unwrap();
    let before = last;
    assert_counter_grows(&mut world, &mut last, 12);
    assert!(last > before, "{}", world.log());
    let allow = ["CONFIG", "SET", "cluster-replica-no-failover", "no"];
    assert_eq!(text(&mut world, replica, &allow), "OK");
    assert_counter_grows(&mut world, &mut last, 5);
}
