//! An asynchronous primary of the recommended setup continues after its process has been frozen.

use core::time::Duration;

use shoal_sim::{HostId, World};

use super::broken_machine::{increment, recommended};
use crate::support::{OK, WorldExt};

fn has_logged(world: &World, text: &str) -> bool {
    world.log().to_string().contains(text)
}

/// Freezes `host` until another node has acknowledged a write, with a write in its input.
/// Checks that the node acknowledges none as long as the other one stays the primary.
#[track_caller]
fn assert_no_write_after_thaw(world: &mut World, host: HostId) {
    let client = world.client(host);
    world.suspend_process(host);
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
    let (mut world, [primary, ..]) = recommended("");
    assert_no_write_after_thaw(&mut world, primary);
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
        assert_no_write_after_thaw(&mut world, replica);
    }
}

#[test]
fn primary_that_was_not_replaced_serves_again() {
    for (freeze_ms, outage_ms) in [(2000, 0), (8000, 6500)] {
        let (mut world, hosts) = recommended("");
        let last = increment(&mut world).unwrap();
        hosts.iter().for_each(|it| world.suspend_process(*it));
        world.advance_ms(freeze_ms);
        (hosts.iter()).for_each(|it| world.resume_process(*it).unwrap());
        world.advance_ms(outage_ms);
        assert_eq!(increment(&mut world), Some(last + 1), "{}", world.log());
    }
}
