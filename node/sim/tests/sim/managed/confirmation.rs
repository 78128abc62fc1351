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
