//! Three nodes with the recommended file and its real timeouts, of which one stays broken.

use core::time::Duration;

use shoal_sim::{DiskFault, HostId, Loss, World};

use super::autopilot::{
    await_detail, await_idle, await_target, id, is_listed, kill, pass, piloted, shards, share,
    sizes, start,
};
use super::{field, founded, text, wait_for};
use crate::set_aside::{files, keys};
use crate::support::WorldExt;

pub(super) const RECOMMENDED: &str = include_str!("../../../src/harness/presets/recommended.conf");
pub(super) const SYNCHRONOUS: &str = "sync-replication yes\nappendfsync always\ncluster-autopilot-replicas 2\nsync-read-lease 1000\n";
const OUTAGE_MAX: Duration = Duration::from_secs(15);

/// Returns a cluster with three stopped spare machines, and its nodes, the primary first.
pub(super) fn recommended(lines: &str) -> (World, [HostId; 3]) {
    // The first line restores a default that other simulated nodes change.
    let conf = format!("cluster-allow-reads-when-down no\n{RECOMMENDED}{lines}");
    let mut world = founded(1, 6, 3, &conf);
    await_idle(&mut world);
    pass(&mut world, Duration::from_secs(2));
    let shard = shards(&world).remove(0).try_into().unwrap();
    (world, shard)
}

/// Increments a counter, and returns its value if the reply arrives within 200 ms.
pub(super) fn increment(world: &mut World) -> Option<u64> {
    let client = world.owner_of(b"n").and_then(|it| world.connect(it));
    client.inspect(|it| world.send(*it, b"INCR n\r\n"));
    world.advance_ms(200);
    let reply = world.read(client?);
    world.disconnect(client?);
    reply.strip_prefix(':')?.trim().parse().ok()
}

/// Writes until a node other than `broken` acknowledges, and checks that it has all earlier writes.
#[track_caller]
fn assert_taken_over(world: &mut World, broken: HostId, mut last: u64) {
    let deadline = world.elapsed() + OUTAGE_MAX;
    while world.elapsed() < deadline {
        let is_replaced = world.owner_of(b"n") != Some(broken);
        if let Some(count) = increment(world) {
            assert!(count > core::mem::replace(&mut last, count));
            if is_replaced {
                return;
            }
        }
    }
    panic!("{}", world.log());
}

#[test]
fn primary_with_a_hung_disk_is_replaced() {
    for lines in ["", SYNCHRONOUS] {
        let (mut world, [primary, ..]) = recommended(lines);

        let last = (0..20).filter_map(|_| increment(&mut world)).max().unwrap();
        world.suspend_disk(primary);
        assert_taken_over(&mut world, primary, last);
        world.advance_ms(500);
        let client = world.connect(primary).unwrap();
        world.send(client, b"GET n\r\n");
        assert!(!world.read(client).starts_with('$'), "a stale read");
        world.advance_ms(12_000);
        world.resume_disk(primary).unwrap();
        let client = world.connect(primary).unwrap();
        for _ in 0..80 {
            world.send(client, b"INCR n\r\n");
            world.advance_ms(100);
            assert!(!world.read(client).starts_with(':'), "a lost write");
        }
        assert!(!world.is_primary(primary));
    }
}

#[test]
fn primary_with_a_blocked_client_port_is_replaced() {
    for lines in ["", SYNCHRONOUS] {
        let (mut world, [primary, ..]) = recommended(lines);
        let last = increment(&mut world).unwrap();
        world.network_mut().block_port(primary, 7000);
        world.wait_for(14_000, |it| it.owner_of(b"n") != Some(primary));
        assert_taken_over(&mut world, primary, last);
    }
}

#[test]
fn occasional_restarts_cause_no_quarantine() {
    let (mut world, [_, restarted, _]) = recommended("");
    for _ in 0..4 {
        world.advance_ms(10_000);
        world.reboot(restarted);
    }
    world.advance_ms(5000);
    let log = world.log().to_string();
    assert!(!log.contains("quarantined"), "{log}");
}

#[test]
fn quarantine_of_a_replica_delays_no_failover_from_a_hung_disk() {
    let (mut world, [primary, slow, _]) = recommended("");
    world.slow_down_disk(slow, Duration::from_millis(2100));
    (0..75).for_each(|_| _ = increment(&mut world));
    world.wait_for(10_000, |it| flags_a_member(it, primary));
    let last = (0..20).filter_map(|_| increment(&mut world)).max().unwrap();
    world.suspend_disk(primary);
    assert_taken_over(&mut world, primary, last);
}

#[test]
fn cluster_shards_lists_the_owner_before_a_replaced_primary() {
    let (mut world, shard) = recommended("");
    for _ in 0..2 {
        let old = world.owner_of(b"n").unwrap();
        let old_id = kill(&mut world, old).to_string();
        assert_taken_over(&mut world, old, 0);
        let new = world.owner_of(b"n").unwrap();
        let reply = text(&mut world, new, &["CLUSTER", "SHARDS"]);
        assert!(reply.find(id(&world, new).as_str()).unwrap() < reply.find(&old_id).unwrap());
        world.restart_all(&shard);
        world.advance_ms(12_000);
    }
}

#[test]
fn voter_that_has_missed_the_start_of_a_quarantine_flags_the_member_fail() {
    let (mut world, [_, blocked, _]) = recommended("");
    let old = id(&world, blocked);
    world.network_mut().block_port(blocked, 7000);
    world.advance_ms(15_000);
    start(&mut world, [3]);
    world.advance_ms(40_000);
    let gossip = world.gossip(HostId(3)).unwrap();
    assert!(
        gossip.is_voter(&gossip.my_id()) && !gossip.is_voter(&old),
        "{}",
        world.log()
    );
    assert!(gossip.node(&old).unwrap().is_failed(), "{}", world.log());
}

#[test]
fn client_ports_that_are_all_blocked_cause_no_failover() {
    let (mut world, shard) = recommended("");
    shard
        .iter()
        .for_each(|it| world.network_mut().block_port(*it, 7000));
    world.advance_ms(30_000);
    assert!(
        !world.log().to_string().contains("quarantined"),
        "{}",
        world.log()
    );
}

#[test]
fn primary_in_a_crash_loop_is_replaced_and_later_trusted_again() {
    for lines in ["", SYNCHRONOUS] {
        let (mut world, [primary, other, _]) = recommended(lines);
        // The voters last see the replicas' links up before the final writes.
        let last = (0..20).filter_map(|_| increment(&mut world)).max().unwrap();
        for _ in 0..14 {
            world.reboot(primary);
            world.advance_ms(900);
        }
        assert!(!world.is_primary(primary), "{}", world.log());
        assert_taken_over(&mut world, primary, last);
        assert!(flags_a_member(&world, other));
        world.wait_for(15_000, |it| !flags_a_member(it, other));
    }
}

/// If a synchronous primary is also the voters' leader, each of its processes begins a new term.
#[test]
fn voter_in_a_fast_crash_loop_delays_no_election() {
    for uptime in [150, 170, 190] {
        let (mut world, mut hosts) = recommended(SYNCHRONOUS);
        let voters = world.control(hosts[0]).unwrap().voters().unwrap();
        let leader = voters.agreement().record().unwrap().leader();
        hosts.sort_by_key(|it| world.id_of(*it) != leader);
        let [primary, one, other] = hosts;
        world.cmd(primary, "CLUSTER FAILOVER");
        world.advance_ms(2000);
        assert!(world.is_primary(primary));
        let (deadline, mut failed_at) = (world.elapsed() + OUTAGE_MAX, None);
        while !world.is_primary(one) && !world.is_primary(other) {
            world.reboot(primary);
            world.advance_ms(uptime);
            assert!(world.elapsed() < deadline, "{}", world.log());
            let mut failed = world.view(one).failed_ids();
            failed_at = failed_at.or(failed.next().map(|_| world.elapsed()));
        }
        let delay = world.elapsed() - failed_at.unwrap();
        assert!(delay.as_millis() < 200, "{delay:?}\n{}", world.log());
    }
}

#[test]
fn primary_in_a_crash_loop_gives_way_to_an_outdated_replica_only_if_it_cannot_serve() {
    let (mut world, [primary, one, other]) = recommended("");
    for replica in [one, other] {
        world.suspend_replication(replica);
    }
    let last = (0..75).filter_map(|_| increment(&mut world)).max();
    for _ in 0..5 {
        world.reboot(primary);
        world.advance_ms(3000);
    }
    world.advance_ms(6000);
    assert!(increment(&mut world) > last, "{}", world.log());
    for _ in 0..40 {
        world.reboot(primary);
        world.advance_ms(1100);
    }
    assert_taken_over(&mut world, primary, 0);
}

fn flags_a_member(world: &World, host: HostId) -> bool {
    world
        .gossip(host)
        .unwrap()
        .suspected_or_failed()
        .next()
        .is_some()
}

#[test]
fn quarantined_voter_counts_as_soon_as_the_majority_needs_it() {
    let (mut world, [primary, blocked, dead]) = recommended("");
    world.network_mut().block_port(blocked, 7000);
    world.wait_for(15_000, |it| flags_a_member(it, primary));
    world.kill(dead);
    assert!(
        (0..60).all(|_| increment(&mut world).is_some()),
        "{}",
        world.log()
    );
}

#[test]
fn primary_with_a_full_disk_is_replaced_even_after_a_manual_change() {
    let (mut world, [_, primary, _]) = recommended("");
    assert_eq!(text(&mut world, primary, &["CLUSTER", "FAILOVER"]), "OK");
    await_detail(&mut world, "Paused", |it| it.is_primary(primary));
    world.set_disk_fault(primary, Some(DiskFault::Full { room: 0 }));
    assert_taken_over(&mut world, primary, 0);
}

#[test]
fn spare_joins_a_shard_whose_replica_has_a_hung_disk() {
    let (mut world, [primary, hung, _]) = recommended("cluster-autopilot-replicas 2\n");
    // The spare waits for the other nodes of a second shard.
    share(&mut world, "cluster-autopilot-shards", "2");
    start(&mut world, [3]);
    world.advance_ms(5000);
    assert!(world.is_primary(HostId(3)));
    world.suspend_disk(hung);
    increment(&mut world).unwrap();
    world.wait_for(40_000, |it| {
        keys(it, HostId(3)) == 1 && it.is_primary(primary)
    });
}

#[test]
fn spare_replaces_a_hung_replica_that_was_outside_the_sync_set() {
    let (mut world, [_, hung, _]) = recommended(SYNCHRONOUS);
    share(&mut world, "cluster-autopilot-grace", "4");
    world.suspend_replication(hung);
    (0..20).for_each(|_| _ = increment(&mut world));
    world.resume_replication(hung).unwrap();
    world.suspend_disk(hung);
    increment(&mut world).unwrap();
    start(&mut world, [3]);
    world.wait_for(60_000, |it| keys(it, HostId(3)) == 1);
}

#[test]
fn replicas_that_all_withhold_replies_cost_an_asynchronous_primary_no_writes() {
    let (mut world, [_, one, other]) = recommended("appendfsync always\n");
    world.suspend_disk(one);
    world.suspend_disk(other);
    assert!(
        (0..200).all(|_| increment(&mut world).is_some()),
        "{}",
        world.log()
    );
}

#[test]
fn replacement_of_a_member_without_a_vote_is_not_ready_while_it_is_empty() {
    let (mut world, _) = recommended("");
    share(&mut world, "cluster-autopilot-replicas", "3");
    start(&mut world, [3]);
    await_detail(&mut world, "at its target", |it| sizes(it) == [4]);
    kill(&mut world, HostId(3));
    start(&mut world, [4]);
    wait_for(&mut world, "readiness", |world| {
        field(world, HostId(4), "cluster_membership").is_some_and(|it| it == "member")
            && field(world, HostId(4), "cluster_awaits_autopilot").is_none()
    });
    assert!(!world.is_primary(HostId(4)), "{}", world.log());
}

#[test]
fn disks_that_all_hang_cause_no_failover_and_stop_no_reads() {
    let (mut world, shard) = recommended("");
    for _ in 0..2 {
        shard.iter().for_each(|it| world.suspend_disk(*it));
        (0..100).for_each(|_| _ = increment(&mut world));
        assert_eq!(text(&mut world, shard[0], &["EXISTS", "n"]), "1");
        shard.iter().for_each(|it| world.resume_disk(*it).unwrap());
    }
    world.advance_ms(2000);
    assert_eq!(world.owner_of(b"n"), Some(shard[0]));
}

#[test]
fn primary_with_a_hung_disk_stays_if_the_majority_needs_its_vote() {
    let (mut world, [primary, dead, _]) = recommended("");
    world.kill(dead);
    world.advance_ms(10_000);
    world.suspend_disk(primary);
    (0..100).for_each(|_| _ = increment(&mut world));
    assert!(world.is_healthy(), "{}", world.log());
}

#[test]
fn primary_with_a_hung_disk_stays_if_a_quarantined_voter_has_died() {
    let (mut world, [primary, dead, _]) = recommended("");
    world.network_mut().block_port(dead, 7000);
    world.wait_for(15_000, |it| flags_a_member(it, primary));
    world.kill(dead);
    (0..10).for_each(|_| _ = increment(&mut world));
    world.suspend_disk(primary);
    (0..100).for_each(|_| _ = increment(&mut world));
    assert!(world.is_healthy(), "{}", world.log());
}

#[test]
fn two_of_three_machines_serve_after_a_power_cut() {
    for (lines, writes) in [("", 0), ("", 3), (SYNCHRONOUS, 3)] {
        let (mut world, shard) = recommended(lines);
        (0..writes).for_each(|_| _ = increment(&mut world).unwrap());
        world.advance_ms(2000);
        world.crash_all(&shard, Loss::Unsynced);
        world.restart_all(&shard[1..]);
        assert_taken_over(&mut world, shard[0], writes);
    }
}

#[test]
fn former_primary_of_a_shard_without_keys_stands_only_if_it_has_its_files() {
    for (has_files, restarts_again) in [(true, false), (true, true), (false, false), (false, true)]
    {
        let (mut world, [former, successor, other]) = recommended("");
        assert_eq!(
            text(
                &mut world,
                other,
                &["CONFIG", "SET", "cluster-replica-no-failover", "yes"]
            ),
            "OK"
        );
        increment(&mut world).unwrap();
        assert_eq!(text(&mut world, former, &["DEL", "n"]), "1");
        world.kill(former);
        world.lose_files(former, |it| !has_files && !it.starts_with("nodes.conf"));
        world.advance_ms(8000);
        world.kill(successor);
        world.restart(former).unwrap();
        if restarts_again {
            world.wait_for(5000, |it| !it.is_primary(former));
            world.advance_ms(100);
            world.reboot(former);
        }
        world.advance_ms(15_000);
        assert_eq!(
            increment(&mut world).is_some(),
            has_files,
            "{}",
            world.log()
        );
    }
}

#[test]
fn restarted_replica_with_the_newest_copy_wins() {
    for swaps in [false, true] {
        let (mut world, [primary, one, other]) = recommended("");
        let (newest, outdated) = if swaps { (other, one) } else { (one, other) };
        increment(&mut world).unwrap();
        world.suspend_replication(outdated);
        let last = increment(&mut world).unwrap();
        world.kill(primary);
        world.reboot(newest);
        assert_taken_over(&mut world, primary, last);
    }
}

#[test]
fn abandoned_writes_of_a_former_primary_win_no_election() {
    let (mut world, [former, one, other]) = recommended("");
    [one, other]
        .into_iter()
        .for_each(|it| world.suspend_replication(it));
    assert_eq!(
        text(
            &mut world,
            former,
            &["SET", "abandoned", &"x".repeat(100_000)]
        ),
        "OK"
    );
    world.kill(former);
    [one, other].into_iter().for_each(|it| world.reboot(it));
    assert_taken_over(&mut world, former, 0);
    world.advance_ms(12_000);
    let (successor, last) = (
        world.owner_of(b"n").unwrap(),
        increment(&mut world).unwrap(),
    );
    world.restart(former).unwrap();
    world.suspend_replication(former);
    world.wait_for(10_000, |it| !it.is_primary(former));
    world.kill(successor);
    assert_taken_over(&mut world, successor, last);
}

#[test]
fn primary_sets_aside_what_a_thawed_successor_has_missed() {
    let (mut world, [primary, frozen, other]) = recommended("repl-timeout 15\n");
    assert_eq!(
        text(
            &mut world,
            other,
            &["CONFIG", "SET", "cluster-replica-no-failover", "yes"]
        ),
        "OK"
    );
    world.suspend_process(frozen);
    world.advance_ms(20_000);
    increment(&mut world).unwrap();
    world.advance_ms(25_000);
    world.kill(primary);
    world.resume_process(frozen).unwrap();
    world.wait_for(30_000, |it| keys(it, other) == 0);
    assert_eq!((keys(&world, frozen), files(&world, other).len()), (0, 1));
    world.restart(primary).unwrap();
    world.wait_for(30_000, |it| {
        !it.is_primary(primary) && it.is_in_sync(primary) && keys(it, primary) == 0
    });
    assert_eq!(files(&world, primary).len(), 1);
}

#[test]
#[ignore = "slow"]
fn machines_with_new_names_replace_all_nodes_as_fast_as_they_get_ready() {
    for (lines, first) in [("", 0), (SYNCHRONOUS, 0), (SYNCHRONOUS, 1)] {
        let (mut world, mut hosts) = recommended(lines);
        hosts.rotate_left(first);
        let mut last = increment(&mut world);
        for index in 0..3 {
            let new = HostId(3 + index as u32);
            kill(&mut world, core::mem::replace(&mut hosts[index], new));
            world.set_dns("nodes", &hosts);
            start(&mut world, [new.0]);
            wait_for(&mut world, "readiness", |world| {
                field(world, new, "cluster_membership").is_some_and(|it| it == "member")
                    && field(world, new, "cluster_awaits_autopilot").is_none()
                    && world.is_in_sync(new)
                    && world
                        .replication_info(new, "sync_state")
                        .is_none_or(|it| it == "member")
            });
            let count = increment(&mut world);
            assert!(
                count > core::mem::replace(&mut last, count),
                "{}",
                world.log()
            );
        }
        share(&mut world, "cluster-autopilot-grace", "4");
        await_idle(&mut world);
    }
}

#[test]
#[ignore = "slow"]
fn crashes_of_all_synchronous_nodes_under_writes_leave_no_file() {
    let (mut world, mut hosts) = recommended(SYNCHRONOUS);
    let mut last = increment(&mut world);
    for round in 0..50 {
        hosts.rotate_left(1);
        // Some nodes store a write that is never committed.
        hosts[..round % 4]
            .iter()
            .for_each(|it| world.suspend_replication(*it));
        last = last.max(increment(&mut world));
        world.crash_all(&hosts, Loss::Torn);
        world.restart_all(&hosts);
        wait_for(&mut world, "a complete sync set", |world| {
            hosts.iter().all(|it| {
                world
                    .replication_info(*it, "sync_state")
                    .is_some_and(|it| it == "ok" || it == "member")
            }) && world.is_healthy()
                && increment(world)
                    .inspect(|it| assert!(Some(*it) > last))
                    .is_some()
        });
        assert!(
            hosts.iter().all(|it| files(&world, *it).is_empty()),
            "{}",
            world.log()
        );
    }
}

#[test]
fn forgotten_node_rejoins_a_shard_that_lacks_a_replica() {
    let mut world = piloted(5, 5, "appendonly yes\nappendfsync always");
    let shard = shards(&world).remove(1);
    let old = kill(&mut world, shard[1]);
    await_detail(&mut world, "at its target", |it| !is_listed(it, old));
    kill(&mut world, shard[2]);
    start(&mut world, [shard[1].0]);
    await_target(&mut world, |it| {
        sizes(it) == [2, 2] && id(it, shard[1]) != old
    });
}

#[test]
fn node_that_rejoins_without_a_restart_confirms_settings_under_its_new_id() {
    let mut world = piloted(4, 4, "cluster-autopilot-shards 1");
    let (shard, world) = (shards(&world).remove(0), &mut world);
    let (host, old) = (shard[3], id(world, shard[3]));
    assert_eq!(text(world, shard[0], &["ACL", "SETUSER", "one"]), "OK");
    world.isolate(host);
    world.wait_for(30_000, |it| !is_listed(it, old));
    world.network_mut().heal();
    await_target(world, |it| sizes(it) == [4] && id(it, host) != old);
    assert_eq!(text(world, shard[0], &["ACL", "SETUSER", "other"]), "OK");
}

#[test]
fn autopilot_surveys_a_node_that_rejoins_while_its_former_id_is_still_listed() {
    let mut world = piloted(4, 4, "cluster-autopilot-replicas 3");
    let (shard, world) = (shards(&world).remove(0), &mut world);
    let is_voter = |it: &&HostId| world.view(**it).is_voter(&id(world, **it));
    let host = *shard.iter().find(|it| !is_voter(it)).unwrap();
    let old = id(world, host);
    assert_eq!(text(world, host, &["CLUSTER", "RESET", "HARD"]), "OK");
    // The former ID stays until the node has its data again.
    world.suspend_replication(host);
    let meet = ["CLUSTER", "MEET", &host.to_string(), "7000"];
    assert_eq!(text(world, shard[0], &meet), "OK");
    world.wait_for(10_000, |it| it.view(shard[0]).failed_ids().count() == 1);
    world.resume_replication(host).unwrap();
    await_target(world, |it| sizes(it) == [4] && !is_listed(it, old));
}
