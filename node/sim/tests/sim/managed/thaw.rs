//! An asynchronous primary of the recommended setup continues after its process has been frozen.

use core::time::Duration;

use shoal_sim::{HostId, World};

use super::broken_machine::{increment, recommended};
use super::text;
use crate::support::{OK, WorldExt};

fn has_logged(world: &World, text: &str) -> bool {
    world.log().to_string().contains(text)
}

/// Stops `host` by `freeze` until another node has acknowledged a write, with a write in its input.
/// Checks that the node acknowledges none as long as the other one stays the primary.
#[track_caller]
fn assert_no_write_after_thaw(world: &mut World, host: HostId, freeze: fn(&mut World, HostId)) {
    let client = world.client(host);
    freeze(world, host);
    world.send(client, b"SET late 1\r\n");
    world.advance_ms(14_000);
    world.wait_for(10_000, |it| it.owner_of(b"n") != Some(host));
    assert!(increment(world).is_some(), "{}", world.log());

    // The news of the failover arrives after the writes.
    for peer in world.hosts() {
        (world.network_mut()).slow_down(peer, host, Duration::from_millis(300));
    }
    world.resume_process(host).unwrap();
    for _ in 0..100 {
        world.send(client, b"SET late 1\r\n");
        world.advance_ms(20);
        assert!(!world.read(client).contains(OK), "{}", world.log());
    }
    world.network_mut().heal();
    world.wait_for(10_000, |it| !it.is_primary(host));
    assert!(!has_logged(world, "Repair the disk"), "{}", world.log());
}

#[test]
fn replaced_primary_acknowledges_no_write() {
    for freeze in [World::suspend_process, World::suspend_data_plane] {
        let (mut world, [primary, ..]) = recommended("");
        assert_no_write_after_thaw(&mut world, primary, freeze);
    }
}

#[test]
fn replica_that_is_frozen_during_its_promotion_acknowledges_no_write() {
    for delay in (0..=16).step_by(2).map(Duration::from_millis) {
        let (mut world, [_, replica, _]) = recommended("");
        let client = world.client(replica);
        world.send(client, b"CLUSTER FAILOVER\r\n");
        while !has_logged(&world, "Starting a failover election") {
            assert!(world.elapsed().as_secs() < 10, "{}", world.log());
            world.advance(Duration::from_micros(20));
        }
        world.advance(delay);
        assert_no_write_after_thaw(&mut world, replica, World::suspend_process);
    }
}

#[test]
fn replica_that_is_still_silent_after_a_freeze_completes_a_planned_failover() {
    for freeze in [World::suspend_process, World::suspend_data_plane] {
        let (mut world, [_, replica, _]) = recommended("");
        let client = world.client(replica);
        freeze(&mut world, replica);
        world.send(client, b"CLUSTER FAILOVER\r\n");
        world.advance_ms(6050);
        world.resume_process(replica).unwrap();
        world.wait_for(2000, |it| it.is_primary(replica));
        assert_eq!(world.read(client), OK);
    }
}

#[test]
fn primary_that_was_not_replaced_serves_again() {
    for (freeze_ms, outage_ms) in [(2000, 0), (8000, 500)] {
        let (mut world, hosts) = recommended("");
        let last = increment(&mut world).unwrap();
        hosts.iter().for_each(|it| world.suspend_process(*it));
        world.advance_ms(freeze_ms);
        (hosts.iter()).for_each(|it| world.resume_process(*it).unwrap());
        world.advance_ms(outage_ms);
        assert_eq!(increment(&mut world), Some(last + 1), "{}", world.log());
    }
}

#[test]
fn postponed_write_fails_if_the_disk_hangs_after_the_thaw() {
    let (mut world, [primary, ..]) = recommended("");
    let client = world.client(primary);
    world.suspend_process(primary);
    world.suspend_disk(primary);
    world.send(client, b"SET late 1\r\n");
    world.advance_ms(8000);
    world.resume_process(primary).unwrap();
    world.advance_ms(7000);
    // The node cannot save the newer record, without which it cannot confirm its users.
    assert!(world.read(client).starts_with("-LOADING"));
}

#[test]
fn long_command_that_causes_no_failover_causes_no_error() {
    let (mut world, [primary, ..]) = recommended("");
    let client = world.client(primary);
    world.suspend_data_plane(primary);
    world.send(client, b"SET late 1\r\n");
    world.advance_ms(6000);
    world.resume_data_plane(primary).unwrap();
    world.advance_ms(100);
    assert_eq!(world.read(client), OK);
}

#[test]
fn freezes_in_quick_succession_count_together() {
    let (mut world, hosts) = recommended("");
    for state in ["cluster_state:ok", "cluster_state:fail"] {
        hosts.iter().for_each(|it| world.suspend_process(*it));
        world.advance_ms(3000);
        (hosts.iter()).for_each(|it| world.resume_process(*it).unwrap());
        world.advance_ms(2);
        assert!(text(&mut world, hosts[0], &["CLUSTER", "INFO"]).contains(state));
    }
}
