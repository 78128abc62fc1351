//! Members of the recommended setup that answer on the cluster bus, but serve badly.

use core::time::Duration;

use shoal_sim::{Connection, HostId, Loss, World};

use super::autopilot::{await_idle, shards, share, sizes};
use super::broken_machine::{RECOMMENDED, SYNCHRONOUS, increment, recommended};
use super::login::log_in;
use super::{SECRET, field, founded, text, text_on, wait_for};
use crate::set_aside::files;
use crate::support::WorldExt;

const STEP_MS: u64 = 50;
/// The time within which a shard must have recovered from a lasting fault.
const RECOVERY_MS: u64 = 15_000;

/// Sends `INCR n` to the primary in every step, unless the last one is unanswered.
#[derive(Default)]
struct Writer {
    client: Option<(HostId, Connection)>,
    is_waiting: bool,
    /// The last value that was acknowledged.
    last: u64,
    may_lose_writes: bool,
}

impl Writer {
    /// Writes for `millis`, and returns the share of the steps with an acknowledgment, in percent.
    /// `fault` is called with the time before each step.
    fn run(
        &mut self,
        world: &mut World,
        millis: u64,
        mut fault: impl FnMut(&mut World, u64),
    ) -> u64 {
        let mut acknowledged = 0;
        for _ in 0..millis / STEP_MS {
            fault(world, world.elapsed().as_millis() as u64);
            self.follow_primary(world);
            if let Some((_, client)) = self.client.filter(|_| !self.is_waiting) {
                world.send(client, b"INCR n\r\n");
                self.is_waiting = true;
            }
            world.advance_ms(STEP_MS);
            acknowledged += u64::from(self.read(world));
        }
        acknowledged * 100 * STEP_MS / millis
    }

    fn follow_primary(&mut self, world: &mut World) {
        let owner = world.owner_of(b"n");
        if owner != self.client.map(|(host, _)| host) {
            self.client = owner.and_then(|host| Some((host, world.connect(host)?)));
            self.is_waiting = false;
        }
    }

    fn read(&mut self, world: &mut World) -> bool {
        let reply = self.client.map(|(_, client)| world.read(client));
        let reply = reply.unwrap_or_default();
        self.is_waiting &= reply.is_empty();
        let Some(value) = reply.strip_prefix(':') else {
            return false;
        };
        let value = value.trim().parse().unwrap();
        assert!(
            self.may_lose_writes || value > self.last,
            "a lost write\n{}",
            world.log()
        );
        self.last = value;
        true
    }
}

fn no_fault(_: &mut World, _: u64) {}

fn epoch(world: &mut World, host: HostId) -> u64 {
    let epoch = field(world, host, "cluster_current_epoch");
    epoch.unwrap().parse().unwrap()
}

fn has_quarantined(world: &World) -> bool {
    world.log().to_string().contains("is quarantined")
}

/// Returns a fault that freezes `host` for the first `frozen` milliseconds of each `period`.
fn starve(host: HostId, frozen: u64, period: u64) -> impl Fn(&mut World, u64) + Copy {
    move |world, now| match now % period < frozen {
        true => world.suspend_process(host),
        false => world.resume_process(host).unwrap(),
    }
}

#[test]
fn starved_primary_gives_way_without_losing_a_write() {
    for (lines, frozen, period) in [("", 2000, 2500), ("", 3000, 6000), (SYNCHRONOUS, 600, 800)] {
        let (mut world, [primary, other, _]) = recommended(lines);
        let (mut writer, fault) = (Writer::default(), starve(primary, frozen, period));
        let before = epoch(&mut world, other);
        writer.run(&mut world, RECOVERY_MS + 2000, fault);
        assert!(
            writer.run(&mut world, 20_000, fault) > 90,
            "{}",
            world.log()
        );
        assert_eq!(epoch(&mut world, other), before + 1);
    }
}

#[test]
fn brief_freezes_cause_a_failover_only_if_they_take_much_of_the_time() {
    for (period, is_replaced) in [(2000, false), (450, true)] {
        let (mut world, [primary, ..]) = recommended("");
        let fault = starve(primary, 350, period);
        Writer::default().run(&mut world, RECOVERY_MS, fault);
        let rate = Writer::default().run(&mut world, 20_000, fault);
        assert!(rate > 75, "{rate}\n{}", world.log());
        assert_eq!(has_quarantined(&world), is_replaced, "{}", world.log());
    }
}

#[test]
fn primary_with_a_slow_disk_gives_way_without_losing_a_write() {
    let always = "appendfsync always\n";
    for (lines, millis) in [
        ("", 1500),
        ("", 3000),
        (always, 300),
        (SYNCHRONOUS, 300),
        (SYNCHRONOUS, 3000),
    ] {
        let (mut world, [primary, ..]) = recommended(lines);
        let mut writer = Writer::default();
        world.slow_down_disk(primary, Duration::from_millis(millis));
        writer.run(&mut world, RECOVERY_MS, no_fault);
        assert!(
            writer.run(&mut world, 20_000, no_fault) > 90,
            "{}",
            world.log()
        );
    }
}

#[test]
fn health_check_of_a_node_does_not_wait_for_the_disk_but_other_replies_do() {
    for lines in ["appendfsync always\n", SYNCHRONOUS] {
        let (mut world, [primary, ..]) = recommended(lines);
        let [writer, user, namesake] = [(); 3].map(|()| world.connect(primary).unwrap());
        world.suspend_disk(primary);
        world.send(writer, b"INCR n\r\n");
        let voter = log_in(&mut world, primary, SECRET);
        world.send(voter, b"INFO health\r\nGET n\r\nINFO health\r\n");
        world.send(user, b"INFO health\r\n");
        world.send(namesake, b"HELLO 3 SETNAME shoal-node\r\n");
        world.advance_ms(100);
        let output = world.read(voter);
        assert_eq!(output.matches("health_lost_ms").count(), 1, "{output}");
        assert!(!output.contains("$1\r\n1\r\n"), "{output}");
        assert_eq!([writer, user].map(|client| world.read(client)), ["", ""]);
        // With a read lease, a reply that reveals nothing needs no fsync.
        assert!(lines == SYNCHRONOUS || world.read(namesake).is_empty());
        world.resume_disk(primary).unwrap();
        world.advance_ms(100);
        assert!(world.read(voter).starts_with("$1\r\n1\r\n"));
    }
}

#[test]
fn slow_disk_under_overlapping_writes_is_not_taken_for_the_network() {
    for lines in ["appendfsync always\n", SYNCHRONOUS] {
        let (mut world, [primary, ..]) = recommended(lines);
        let client = world.connect(primary).unwrap();
        world.slow_down_disk(primary, Duration::from_millis(1500));
        for _ in 0..RECOVERY_MS / STEP_MS {
            world.send(client, b"INCR n\r\n");
            world.advance_ms(STEP_MS);
        }
        let log = world.log().to_string();
        assert_ne!(world.owner_of(b"n"), Some(primary), "{log}");
        let verdicts = Vec::from_iter(log.lines().filter(|line| line.contains("is quarantined")));
        assert_eq!(verdicts.len(), 2, "{log}");
        let spares_port = |line: &&str| line.contains("did not respond for 0 ms");
        assert!(verdicts.iter().all(spares_port), "{log}");
    }
}

fn is_quarantined(world: &mut World, host: HostId) -> bool {
    (world.info_field(host, "cluster", "cluster_quarantined")).is_some()
}

/// Sends `INCR n` every 5 ms for `millis`, and returns the last value that was acknowledged.
fn increment_rapidly(world: &mut World, client: Connection, millis: u64) -> Option<u64> {
    let mut acknowledged = None;
    for _ in 0..millis / 5 {
        world.send(client, b"INCR n\r\n");
        world.advance_ms(5);
        let replies = world.read(client);
        let values = replies
            .lines()
            .filter_map(|line| line.strip_prefix(':')?.parse().ok());
        acknowledged = values.max().or(acknowledged);
    }
    acknowledged
}

/// Starves a replica for long enough to quarantine it, and lets it catch up.
fn quarantine_replica(world: &mut World, host: HostId) {
    Writer::default().run(world, RECOVERY_MS, starve(host, 600, 800));
    world.resume_process(host).unwrap();
    world.advance_ms(1100);
    assert!(is_quarantined(world, host), "{}", world.log());
}

/// Starves a primary until it knows that it is quarantined. No election has started by then.
fn quarantine_primary(world: &mut World, host: HostId) {
    let deadline = world.elapsed() + Duration::from_millis(2 * RECOVERY_MS);
    let mut writer = Writer::default();
    while !has_quarantined(world) {
        assert!(world.elapsed() < deadline, "{}", world.log());
        writer.run(world, STEP_MS, starve(host, 600, 800));
    }
    world.resume_process(host).unwrap();
    await_quarantine(world, host, true);
}

/// Runs until `host` has learned of the start or the end of its quarantine.
fn await_quarantine(world: &mut World, host: HostId, is_on: bool) {
    let deadline = world.elapsed() + Duration::from_secs(5);
    while is_quarantined(world, host) != is_on {
        assert!(world.elapsed() < deadline, "{}", world.log());
        world.advance_ms(5);
    }
}

/// Sets whether a replica declines failovers. If all do, the voters end the primary's quarantine.
fn set_no_failover(world: &mut World, replica: HostId, value: &str) {
    let set = ["CONFIG", "SET", "cluster-replica-no-failover", value];
    assert_eq!(text(world, replica, &set), "OK");
}

#[test]
fn primary_accepts_no_write_while_its_fail_flag_outlasts_the_quarantine() {
    let (mut world, [primary, late, other]) = recommended("");
    quarantine_primary(&mut world, primary);
    // This replica is late to receive both the primary's PONG and its writes.
    (world.network_mut()).slow_down(primary, late, Duration::from_millis(1800));
    for replica in [late, other] {
        set_no_failover(&mut world, replica, "yes");
    }
    await_quarantine(&mut world, primary, false);
    let client = world.client(primary);
    let before = increment_rapidly(&mut world, client, 300);
    set_no_failover(&mut world, late, "no");
    let acknowledged = increment_rapidly(&mut world, client, 300).or(before);
    world.wait_for(RECOVERY_MS, |world| world.is_primary(late));
    world.network_mut().slow_down(primary, late, Duration::ZERO);
    world.wait_for(RECOVERY_MS, |world| !world.is_primary(primary));
    let next = increment(&mut world);
    assert!(next > acknowledged, "{next:?}\n{}", world.log());
    assert!(files(&world, primary).is_empty(), "{}", world.log());
}

#[test]
fn primary_serves_soon_after_a_quarantine_without_a_failover() {
    let (mut world, [primary, one, other]) = recommended("");
    quarantine_primary(&mut world, primary);
    for replica in [one, other] {
        set_no_failover(&mut world, replica, "yes");
    }
    await_quarantine(&mut world, primary, false);
    world.advance_ms(3000);
    assert!(increment(&mut world).is_some(), "{}", world.log());
    assert_eq!(world.owner_of(b"n"), Some(primary));
}

#[test]
fn outvoted_primary_hands_over_to_the_replica_that_is_not_quarantined() {
    for [starved, healthy] in [[1, 2], [2, 1]] {
        let (mut world, shard) = recommended("");
        quarantine_replica(&mut world, shard[starved]);
        let before = epoch(&mut world, shard[healthy]);
        world.corrupt_memory(shard[0], &["SET", "wrong", "value"]);
        let compare = ["REPLCONF", "COMPARE", "NOW"];
        assert_eq!(text(&mut world, shard[0], &compare), "OK");
        world.wait_for(5000, |world| world.is_primary(shard[healthy]));
        assert_eq!(epoch(&mut world, shard[healthy]), before + 1);
    }
}

#[test]
fn sentinel_failover_skips_a_quarantined_replica() {
    let (mut world, [primary, starved, healthy]) = recommended("sentinel-port 26379\n");
    quarantine_replica(&mut world, starved);
    let before = epoch(&mut world, healthy);
    for (host, expected) in [(starved, "is quarantined"), (primary, "OK")] {
        let client = world.connect_sentinel(host).unwrap();
        let reply = text_on(&mut world, client, &["SENTINEL", "FAILOVER", "mymaster"]);
        assert!(reply.contains(expected), "{reply}");
    }
    world.wait_for(5000, |world| world.is_primary(healthy));
    assert_eq!(epoch(&mut world, healthy), before + 1);
}

#[test]
fn quarantined_primary_accepts_no_write_that_its_successor_lacks() {
    let (mut world, [primary, one, other]) = recommended("");
    for replica in [one, other] {
        let latency = Duration::from_millis(80);
        world.network_mut().slow_down(primary, replica, latency);
        world.network_mut().slow_down(replica, primary, latency);
    }
    // The disk also delays the news of the successor.
    world.slow_down_disk(primary, Duration::from_millis(2200));
    let client = world.client(primary);
    let acknowledged = increment_rapidly(&mut world, client, 20_000);
    assert_ne!(world.owner_of(b"n"), Some(primary));
    assert!(
        acknowledged.is_some() && increment(&mut world) > acknowledged,
        "{}",
        world.log()
    );
}

#[test]
fn unreachable_primary_does_not_give_way_to_outdated_replicas() {
    let (mut world, [primary, one, other]) = recommended("");
    let mut writer = Writer::default();
    [one, other]
        .iter()
        .for_each(|host| world.suspend_replication(*host));
    writer.run(&mut world, 20_000, no_fault);
    world.network_mut().block_port(primary, 7000);
    assert!(writer.run(&mut world, 50_000, no_fault) > 90);
    assert_eq!(world.owner_of(b"n"), Some(primary), "{}", world.log());
}

#[test]
fn slow_replica_leaves_the_sync_set_and_returns_after_its_repair() {
    let (mut world, [primary, slow, _]) = recommended(SYNCHRONOUS);
    let size = |world: &mut World| world.replication_info(primary, "sync_set_size").unwrap();
    let mut writer = Writer::default();
    world.slow_down_disk(slow, Duration::from_millis(400));
    writer.run(&mut world, RECOVERY_MS, no_fault);
    assert!(
        writer.run(&mut world, 20_000, no_fault) > 90,
        "{}",
        world.log()
    );
    assert_eq!(size(&mut world), "2");
    world.slow_down_disk(slow, Duration::ZERO);
    writer.run(&mut world, 1000, no_fault);
    assert!(is_quarantined(&mut world, slow));
    writer.run(&mut world, 12_000, no_fault);
    assert_eq!(size(&mut world), "3");
    assert!(!is_quarantined(&mut world, slow));
}

#[test]
fn quarantined_replica_refuses_a_planned_failover() {
    let (mut world, [primary, replica, _]) = recommended("");
    let mut writer = Writer::default();
    writer.run(&mut world, RECOVERY_MS, starve(replica, 600, 800));
    world.resume_process(replica).unwrap();
    let reply = text(&mut world, replica, &["CLUSTER", "FAILOVER"]);
    assert!(reply.contains("is quarantined"), "{reply}");
    writer.run(&mut world, RECOVERY_MS, no_fault);
    assert_eq!(world.owner_of(b"n"), Some(primary));
    assert_eq!(text(&mut world, replica, &["CLUSTER", "FAILOVER"]), "OK");
}

#[test]
fn stopping_primary_hands_over_to_the_replica_that_is_not_quarantined() {
    for [starved, healthy] in [[1, 2], [2, 1]] {
        let (mut world, shard) = recommended("");
        quarantine_replica(&mut world, shard[starved]);
        let before = epoch(&mut world, shard[healthy]);
        let client = world.client(shard[0]);
        world.send(client, b"SHUTDOWN FAILOVER\r\n");
        world.wait_for(15_000, |world| !world.is_running(shard[0]));
        assert_eq!(
            world.owner_of(b"n"),
            Some(shard[healthy]),
            "{}",
            world.log()
        );
        assert_eq!(epoch(&mut world, shard[healthy]), before + 1);
    }
}

#[test]
fn primary_with_a_flapping_link_is_replaced() {
    for (lines, down) in [
        ("", 2000),
        ("", 4000),
        (SYNCHRONOUS, 2000),
        (SYNCHRONOUS, 3000),
    ] {
        let (mut world, hosts) = recommended(lines);
        let flap = |world: &mut World, now| match now % (down + 1000) < down {
            true => world.network_mut().isolate(hosts[0], hosts),
            false => world.network_mut().heal(),
        };
        let mut writer = Writer {
            may_lose_writes: lines.is_empty(),
            ..Writer::default()
        };
        writer.run(&mut world, 20_000, flap);
        assert_ne!(world.owner_of(b"n"), Some(hosts[0]), "{}", world.log());
        assert!(writer.run(&mut world, 20_000, flap) > 90, "{}", world.log());
    }
}

#[test]
fn quarantined_primary_sets_aside_the_writes_that_it_could_not_replicate() {
    let (mut world, [primary, ..]) = recommended("");
    world.network_mut().block_port(primary, 7000);
    while world.owner_of(b"n") == Some(primary) {
        assert!(world.elapsed().as_secs() < 30, "{}", world.log());
        increment(&mut world);
    }
    world.wait_for(20_000, |world| files(world, primary).len() == 1);
}

#[test]
fn disks_that_are_all_slow_cause_no_quarantine() {
    for (lines, millis) in [
        ("", 3000),
        ("appendfsync always\n", 500),
        (SYNCHRONOUS, 400),
    ] {
        let (mut world, _) = recommended(lines);
        world.set_disk_delay(Duration::from_millis(millis));
        Writer::default().run(&mut world, 60_000, no_fault);
        assert!(!has_quarantined(&world), "{}", world.log());
    }
}

#[test]
fn majority_that_needs_a_voter_with_a_slow_disk_still_decides() {
    for (lines, kills_successor) in [("", true), (SYNCHRONOUS, true), (SYNCHRONOUS, false)] {
        // The duration of a whole save of nodes.conf, for which a real disk needs two fsyncs.
        for millis in [3000, 4000] {
            let (mut world, [slow, replica, _]) = recommended(lines);
            let mut writer = Writer {
                may_lose_writes: lines.is_empty(),
                ..Writer::default()
            };
            let wait = if kills_successor { RECOVERY_MS } else { 4000 };
            world.slow_down_disk(slow, Duration::from_millis(millis));
            writer.run(&mut world, wait, no_fault);
            let owner = world.owner_of(b"n").unwrap();
            assert_eq!(owner != slow, kills_successor, "{}", world.log());
            world.crash(if kills_successor { owner } else { replica }, Loss::Nothing);
            writer.run(&mut world, 5000, no_fault);
            // The primary closes a client whose write it cannot commit in time.
            let is_served = (0..15).any(|_| {
                let before = writer.last;
                writer.client = None;
                writer.run(&mut world, 10_000, no_fault);
                writer.last != before
            });
            assert!(is_served, "{millis} ms\n{}", world.log());
        }
    }
}

#[test]
fn long_commands_cause_no_quarantine() {
    for lines in ["", SYNCHRONOUS] {
        let (mut world, [primary, ..]) = recommended(lines);
        let block = |world: &mut World, now| match now % 4500 < 4000 {
            true => world.suspend_data_plane(primary),
            false => world.resume_data_plane(primary).unwrap(),
        };
        Writer::default().run(&mut world, 60_000, block);
        assert!(!has_quarantined(&world), "{}", world.log());
    }
}

#[test]
fn distant_replica_is_not_quarantined() {
    let (mut world, hosts @ [_, distant, _]) = recommended("");
    for other in hosts.into_iter().filter(|host| *host != distant) {
        let latency = Duration::from_millis(150);
        world.network_mut().slow_down(distant, other, latency);
        world.network_mut().slow_down(other, distant, latency);
    }
    // The voters take the first distance that they measure for the usual one.
    hosts.iter().for_each(|host| world.reboot(*host));
    world.advance_ms(60_000);
    assert!(!has_quarantined(&world), "{}", world.log());
}

#[test]
fn synchronous_primary_without_replication_links_is_replaced() {
    let (mut world, [primary, one, other]) = recommended(SYNCHRONOUS);
    let mut writer = Writer::default();
    [one, other]
        .iter()
        .for_each(|host| world.suspend_replication(*host));
    let repair = |world: &mut World, _| {
        if !world.is_primary(primary) {
            [one, other]
                .iter()
                .for_each(|host| world.resume_replication(*host).unwrap());
        }
    };
    writer.run(&mut world, RECOVERY_MS, repair);
    assert!(
        writer.run(&mut world, 5000, no_fault) > 90,
        "{}",
        world.log()
    );
}

#[test]
fn fault_that_follows_the_role_causes_one_failover() {
    let (mut world, hosts) = recommended(SYNCHRONOUS);
    let before = epoch(&mut world, hosts[0]);
    hosts
        .iter()
        .for_each(|host| world.suspend_replication(*host));
    Writer::default().run(&mut world, 90_000, no_fault);
    assert_eq!(epoch(&mut world, hosts[0]), before + 1, "{}", world.log());
}

#[test]
fn busy_replicas_do_not_replace_their_primary() {
    let (mut world, [_, one, other]) = recommended(SYNCHRONOUS);
    for replica in [one, other] {
        assert_eq!(
            text(&mut world, replica, &["CLIENT", "PAUSE", "60000", "WRITE"]),
            "OK"
        );
    }
    Writer::default().run(&mut world, 40_000, no_fault);
    assert!(!has_quarantined(&world), "{}", world.log());
}

/// Returns six synchronous nodes in two shards.
fn two_shards(lines: &str) -> World {
    let mut world = founded(1, 6, 6, &format!("{RECOMMENDED}{lines}"));
    await_idle(&mut world);
    share(&mut world, "cluster-autopilot-shards", "2");
    wait_for(&mut world, "two shards", |world| sizes(world) == [3, 3]);
    world.advance_ms(5000);
    await_idle(&mut world);
    world
}

#[test]
fn broken_bus_link_of_a_primary_is_reopened_although_its_peer_is_heard() {
    let mut world = two_shards("cluster-autopilot-replicas 2\n");
    let (hosts, primary) = (shards(&world).concat(), shards(&world)[0][0]);
    let publish = |world: &mut World| {
        let client = world.connect(primary).unwrap();
        world.send(client, b"PUBLISH news text\r\n");
        world.advance_ms(5);
    };
    // After a lost packet, the receiver rejects the MAC of each further one on that connection.
    world.network_mut().isolate(primary, hosts.clone());
    publish(&mut world);
    world.network_mut().heal();
    world.advance_ms(9000);
    let subscribers = Vec::from_iter(hosts.iter().map(|host| world.connect(*host).unwrap()));
    for subscriber in &subscribers {
        world.send(*subscriber, b"SUBSCRIBE news\r\n");
    }
    publish(&mut world);
    world.advance_ms(100);
    for (host, subscriber) in hosts.into_iter().zip(subscribers) {
        let output = world.read(subscriber);
        assert!(output.contains("text"), "{host}\n{}", world.log());
    }
    assert!(world.log().to_string().contains("bus authentication"));
}

#[test]
fn fault_that_follows_the_role_causes_one_failover_per_shard() {
    let mut world = two_shards(SYNCHRONOUS);
    let before = epoch(&mut world, HostId(0));
    for _ in 0..75 {
        let mut primaries = world.hosts();
        primaries.retain(|host| world.is_primary(*host));
        primaries
            .iter()
            .for_each(|host| world.suspend_process(*host));
        world.advance_ms(600);
        (primaries.iter()).for_each(|host| world.resume_process(*host).unwrap());
        world.advance_ms(200);
    }
    assert_eq!(epoch(&mut world, HostId(0)), before + 2, "{}", world.log());
}

#[test]
fn successor_with_another_fault_is_replaced_too() {
    let (mut world, [primary, ..]) = recommended("");
    world.slow_down_disk(primary, Duration::from_millis(3000));
    while world.owner_of(b"n").is_none_or(|owner| owner == primary) {
        assert!(world.elapsed().as_secs() < 30, "{}", world.log());
        increment(&mut world);
    }
    world.slow_down_disk(primary, Duration::ZERO);
    let successor = world.owner_of(b"n").unwrap();
    world.advance_ms(1000);
    world.network_mut().block_port(successor, 7000);
    world.wait_for(30_000, |world| world.owner_of(b"n") != Some(successor));
}

#[test]
fn successor_that_has_served_well_is_replaced_after_the_same_fault() {
    let (mut world, [primary, ..]) = recommended(SYNCHRONOUS);
    let mut writer = Writer::default();
    world.slow_down_disk(primary, Duration::from_millis(3000));
    writer.run(&mut world, RECOVERY_MS + 10_000, no_fault);
    let successor = world.owner_of(b"n").unwrap();
    assert_ne!(successor, primary);
    world.slow_down_disk(primary, Duration::ZERO);
    writer.run(&mut world, 8000, no_fault);
    world.slow_down_disk(successor, Duration::from_millis(3000));
    writer.run(&mut world, RECOVERY_MS + 5000, no_fault);
    assert_ne!(world.owner_of(b"n"), Some(successor), "{}", world.log());
}

#[test]
fn primary_must_keep_accepting_new_connections() {
    let (mut world, [primary, ..]) = recommended("");
    let accepted = |world: &mut World| -> u64 {
        let count = world.info_field(primary, "stats", "total_connections_received");
        count.unwrap().parse().unwrap()
    };
    world.advance_ms(RECOVERY_MS);
    let first = accepted(&mut world);
    let before = accepted(&mut world);
    // Each of the other two voters connects every 7.5 seconds.
    world.advance_ms(32_000);
    let own = before - first;
    assert!(accepted(&mut world) - before - own >= 8);
}

#[test]
fn primary_is_checked_often_only_while_it_takes_writes() {
    let (mut world, [primary, ..]) = recommended("");
    let [idle, busy] = [false, true].map(|writes| {
        let sent = |world: &mut World| -> u64 {
            let bytes = world.info_field(primary, "stats", "total_net_output_bytes");
            bytes.unwrap().parse().unwrap()
        };
        let before = sent(&mut world);
        for _ in 0..30 {
            assert!(!writes || increment(&mut world).is_some());
            world.advance_ms(if writes { 800 } else { 1000 });
        }
        sent(&mut world) - before
    });
    assert!(busy > idle * 3, "{idle} and {busy} bytes");
}

#[test]
fn synchronous_primary_is_not_blamed_for_absent_replicas() {
    for millis in [9000, 15_000] {
        let mut world = two_shards(SYNCHRONOUS);
        let is_voter = |host: &&HostId| world.view(**host).is_voter(&world.view(**host).my_id());
        let voting_replicas = |shard: &Vec<HostId>| shard[1..].iter().filter(is_voter).count();
        let shard = shards(&world)
            .into_iter()
            .min_by_key(voting_replicas)
            .unwrap();
        shard[1..].iter().for_each(|host| world.kill(*host));
        world.advance_ms(millis);
        world.restart_all(&shard[1..]);
        world.advance_ms(20_000);
        assert!(world.is_primary(shard[0]), "{}", world.log());
    }
}

#[test]
fn partition_of_all_nodes_causes_no_failover() {
    for (lines, millis) in [("", 9000), (SYNCHRONOUS, 9000), (SYNCHRONOUS, 20_000)] {
        let (mut world, hosts) = recommended(lines);
        (hosts.iter()).for_each(|host| world.network_mut().isolate(*host, hosts));
        world.advance_ms(millis);
        world.network_mut().heal();
        world.advance_ms(10_000);
        assert!(world.is_primary(hosts[0]), "{}", world.log());
    }
}

#[test]
fn freeze_during_an_fsync_counts_once() {
    let (mut world, [primary, ..]) = recommended(SYNCHRONOUS);
    let client = world.client(primary);
    // The execution time of a real fsync includes the freeze.
    world.slow_down_disk(primary, Duration::from_millis(4300));
    world.send(client, b"INCR n\r\n");
    world.advance_ms(1);
    world.slow_down_disk(primary, Duration::ZERO);
    world.suspend_process(primary);
    world.advance_ms(4300);
    world.resume_process(primary).unwrap();
    Writer::default().run(&mut world, 8000, no_fault);
    assert!(!has_quarantined(&world), "{}", world.log());
}

#[test]
fn synchronous_primary_that_is_cut_off_only_from_its_replicas_is_replaced() {
    let mut world = two_shards(SYNCHRONOUS);
    let is_voter = |host: &&HostId| world.view(**host).is_voter(&world.view(**host).my_id());
    let voters = |shard: &Vec<HostId>| shard.iter().filter(is_voter).count();
    let shard = shards(&world).into_iter().min_by_key(voters).unwrap();
    world.network_mut().isolate(shard[0], shard.clone());
    world.wait_for(20_000, |world| {
        shard[1..].iter().any(|host| world.is_primary(*host))
    });
}
