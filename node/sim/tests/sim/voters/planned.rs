//! Planned failovers that reach their time limit.

use core::time::Duration;

use shoal_sim::{HostId, World};

use super::{A, B, C, D, call, cluster, ok};
use crate::support::{OK, WorldExt};

/// The default of `cluster-manual-failover-timeout`, in milliseconds.
const TIMEOUT_MS: u64 = 5000;

/// Returns three shards. The replica of A is D.
fn shards(has_voters: bool) -> World {
    let mut world = cluster(6, 3);
    if has_voters {
        world.add_voters(&[B, C, D]).unwrap();
    }
    world
}

/// Starts a planned failover to D, which lacks a write.
fn start_lagging(world: &mut World) {
    world.suspend_replication(D);
    ok(world, A, "SET b old");
    ok(world, D, "CLUSTER FAILOVER");
}

/// Returns the value of the key `b` once the roles have settled.
fn final_value(world: &mut World) -> String {
    world.advance_ms(1000);
    world.wait_for(20_000, World::is_fully_healthy);
    let owner = world.owner_of(b"b").unwrap();
    call(world, owner, "GET b")
}

/// Advances time in small steps until `host` has logged `text`.
fn await_log(world: &mut World, host: HostId, text: &str) {
    while !world.logged(host, text) {
        assert!(world.elapsed().as_secs() < 60, "{}", world.log());
        world.advance(Duration::from_micros(20));
    }
}

#[test]
fn promotion_that_is_proposed_just_before_the_timeout_loses_no_write() {
    let mut promotions = 0;
    for margin in (0..100).step_by(10) {
        let mut world = shards(true);
        let (faults, latency) = (world.network_mut().faults_mut(), Duration::from_millis(10));
        (faults.delay_min, faults.delay_max) = (latency, latency);
        start_lagging(&mut world);
        world.advance_ms(TIMEOUT_MS - margin);
        let writer = world.client(A);
        assert_eq!(world.ask(writer, "SET b new"), "");
        world.network_mut().slow_down(D, A, latency * 3);
        world.resume_replication(D).unwrap();
        let (value, reply) = (final_value(&mut world), world.read(writer));
        assert!(reply == OK || reply.starts_with("-MOVED"), "{reply}");
        assert_eq!(value.contains("new"), reply == OK, "{}", world.log());
        promotions += u32::from(world.is_primary(D));
    }
    assert!((1..10).contains(&promotions), "{promotions}");
}

#[test]
fn election_whose_result_arrives_after_the_timeout_loses_no_write() {
    let mut world = shards(false);
    start_lagging(&mut world);
    world.advance_ms(TIMEOUT_MS - 100);
    let writer = world.client(A);
    assert_eq!(world.ask(writer, "SET b new"), "");
    world.resume_replication(D).unwrap();
    await_log(&mut world, B, "Failover auth granted");
    // The winner saves nodes.conf before it announces its slots.
    world.suspend_disk(D);
    world.advance_ms(300);
    world.resume_disk(D).unwrap();
    assert!(final_value(&mut world).contains("old"));
    assert!(world.read(writer).starts_with("-MOVED"), "{}", world.log());
}

#[test]
fn primary_whose_replica_does_not_catch_up_resumes_writes_at_the_timeout() {
    for has_voters in [true, false] {
        let mut world = shards(has_voters);
        start_lagging(&mut world);
        world.advance_ms(TIMEOUT_MS - 10);
        let writer = world.client(A);
        assert_eq!(world.ask(writer, "SET b new"), "");
        assert_eq!(
            world.ask_and_advance(writer, "PING", 200),
            "+OK\r\n+PONG\r\n"
        );
    }
}

#[test]
fn replica_that_is_frozen_during_its_election_loses_no_write() {
    for has_voters in [true, false] {
        let mut world = shards(has_voters);
        ok(&mut world, D, "CLUSTER FAILOVER");
        match has_voters {
            true => await_log(&mut world, D, "Starting a failover election"),
            // The votes then wait in the sockets.
            false => await_log(&mut world, B, "Failover auth granted"),
        }
        world.suspend_process(D);
        world.advance_ms(TIMEOUT_MS * 2 + 100);
        ok(&mut world, A, "SET b new");
        world.suspend_replication(D);
        world.resume_process(D).unwrap();
        world.advance_ms(500);
        world.resume_replication(D).unwrap();
        assert!(final_value(&mut world).contains("new"), "{}", world.log());
    }
}

/// Delays the packets from A to D, so that A's last PAUSED packets arrive after it has resumed.
fn time_out_with_a_late_notice(world: &mut World) {
    start_lagging(world);
    world.advance_ms(TIMEOUT_MS - 500);
    world
        .network_mut()
        .slow_down(A, D, Duration::from_millis(400));
    world.advance_ms(510);
    world.resume_replication(D).unwrap();
    world.advance_ms(90);
    ok(world, A, "SET b new");
    world.suspend_replication(D);
}

#[test]
fn retry_that_receives_the_offset_of_an_earlier_pause_loses_no_write() {
    let mut world = shards(true);
    time_out_with_a_late_notice(&mut world);
    ok(&mut world, D, "CLUSTER FAILOVER");
    world.advance_ms(1000);
    world.network_mut().heal();
    world.resume_replication(D).unwrap();
    assert!(final_value(&mut world).contains("new"), "{}", world.log());
}

#[test]
fn replica_with_a_longer_timeout_than_its_primary_loses_no_write() {
    let mut world = shards(true);
    ok(
        &mut world,
        D,
        "CONFIG SET cluster-manual-failover-timeout 20000",
    );
    time_out_with_a_late_notice(&mut world);
    world.advance_ms(1000);
    world.network_mut().heal();
    world.resume_replication(D).unwrap();
    assert!(final_value(&mut world).contains("new"), "{}", world.log());
}

#[test]
fn retry_succeeds_while_the_primary_revokes_the_first_attempt() {
    for pause in [0, 2, 5, 10, 50] {
        let mut world = shards(true);
        start_lagging(&mut world);
        world.advance_ms(TIMEOUT_MS + pause);
        world.resume_replication(D).unwrap();
        ok(&mut world, D, "CLUSTER FAILOVER");
        world.wait_for(1000, |it| it.is_primary(D));
    }
}

#[test]
fn revoked_failover_delays_no_automatic_one() {
    let mut world = shards(true);
    ok(
        &mut world,
        D,
        "CONFIG SET cluster-manual-failover-timeout 60000",
    );
    start_lagging(&mut world);
    world.advance_ms(TIMEOUT_MS + 500);
    world.resume_replication(D).unwrap();
    world.advance_ms(200);
    assert!(!world.is_primary(D));
    world.kill_and_await_promotion(A, D);
}
