//! The recovery from a lost majority of the voters.

use core::time::Duration;

use shoal_lifecycle::{Force, Goal, Shards, Step};
use shoal_observer::Info;
use shoal_resp::Frame;
use shoal_sim::{HostId, Loss, Options, World};

use crate::harness::*;
use crate::writer::Writer;

const RECOMMENDED: &str = include_str!("../data/recommended.conf");
const SYNCHRONOUS: &str =
    "sync-replication yes\nappendfsync always\ncluster-autopilot-replicas 2\n";
const RECOVER: Goal = Goal::Failover {
    shards: Shards::Stopped,
    force: Force::ResetVoters,
    unclean: false,
};

/// Returns a cluster of `A`, `B` and `C` with the recommended file, in which only `A` still runs.
fn lone_survivor(lines: &str, primary: HostId) -> Harness {
    let conf = format!(
        "{RECOMMENDED}{lines}cluster-name orders\ncluster-seeds nodes\n\
         cluster-founders node-0 node-1 node-2\n\
         cluster-auth-secret 0123456789abcdef0123456789abcdef\n"
    );
    let mut world = World::stopped(
        1,
        Options {
            nodes: 8,
            conf,
            ..Options::default()
        },
    );
    world.set_dns("nodes", &[A, B, C]);
    for host in [A, B, C] {
        world.set_dns(&format!("node-{}", host.0), &[host]);
    }
    let mut harness = Harness::of(world);
    harness.has_secret = true;
    start(&mut harness, [A, B, C]);
    await_target(&mut harness, [A, B, C]);
    harness.reach(&Goal::Promote(member(primary)));
    harness.wait_until(|it| it.writer.acknowledged >= 64);
    harness.advance(Duration::from_secs(1));
    harness.kill(C);
    harness.kill(B);
    harness.config.lock = Some("operator".into());
    harness
}

fn start<const N: usize>(harness: &mut Harness, hosts: [HostId; N]) {
    for host in hosts {
        harness.world.restart(host).unwrap();
    }
}

fn pass(harness: &mut Harness, seconds: u64) {
    harness.world.run_for(Duration::from_secs(seconds)).unwrap();
}

/// Waits until `hosts` are the members and the voters, and the autopilot has nothing left to do.
#[track_caller]
fn await_target(harness: &mut Harness, hosts: [HostId; 3]) {
    for seconds in 0.. {
        pass(harness, 1);
        let infos = hosts.map(|it| harness.command(it, "CLUSTER INFO"));
        let is_complete = |it: &String| {
            it.contains("cluster_voters_reachable:3") && it.contains("cluster_known_nodes:3")
        };
        if infos.iter().all(is_complete) && infos.concat().contains("at its target") {
            return;
        }
        assert!(seconds < 100, "{infos:#?}");
    }
}

#[track_caller]
fn assert_recovered(harness: &mut Harness, lines: &str, hosts: [HostId; 3]) {
    await_target(harness, hosts);
    let info = Info::new(harness.command(A, "INFO replication"));
    assert_eq!(info.get("role"), Some("master"));
    assert_eq!(info.get("sync_state") == Some("ok"), lines == SYNCHRONOUS);
    harness.writer.verify(&mut harness.world);
}

#[test]
#[ignore = "slow"]
fn lone_survivor_recovers_after_an_interruption_at_any_step() {
    for (lines, primary, starts_early) in [
        ("", A, true),
        ("", B, false),
        (SYNCHRONOUS, A, false),
        (SYNCHRONOUS, B, true),
    ] {
        for last in 1.. {
            let mut harness = lone_survivor(lines, primary);
            if starts_early {
                start(&mut harness, [X, Y]);
            }
            pass(&mut harness, 8);
            let trace = harness.run(&RECOVER, |_, mutations| mutations < last);
            if last % 2 == 0 && trace.result.is_none() {
                harness.kill(A);
                start(&mut harness, [A]);
                pass(&mut harness, 8);
            }
            harness.reach(&RECOVER);
            if !starts_early {
                start(&mut harness, [X, Y]);
            }
            assert_recovered(&mut harness, lines, [A, X, Y]);
            if let Some(result) = trace.result {
                result.unwrap();
                break;
            }
        }
    }
}

/// Kills the recovery after each of its changes, starts the lost voters, and runs it again.
fn interrupt_and_start_lost_voters(lines: &str, primary: HostId) {
    for last in 1.. {
        let mut harness = lone_survivor(lines, primary);
        pass(&mut harness, 8);
        let trace = harness.run(&RECOVER, |_, mutations| mutations < last);
        pass(&mut harness, 1);
        let is_kept = harness.command(A, "SET kept 1") == "+OK\r\n";
        start(&mut harness, [B, C]);
        for _ in 0..150 {
            harness.world.run_for(Duration::from_millis(100)).unwrap();
            let replies = [A, B, C].map(|host| harness.command(host, "DEL absent"));
            let writable = replies.iter().filter(|reply| reply.starts_with(':'));
            assert!(writable.count() <= 1, "after {last} changes: {replies:?}");
        }
        harness.reach(&RECOVER);
        await_target(&mut harness, [A, B, C]);
        let replies = [A, B, C].map(|host| harness.command(host, "EXISTS kept"));
        assert!(
            !is_kept || replies.contains(&":1\r\n".into()),
            "{replies:?}"
        );
        harness.writer.verify(&mut harness.world);
        if trace.result.is_some() {
            break;
        }
    }
}

#[test]
fn lost_voters_that_return_after_any_step_never_give_a_second_primary() {
    interrupt_and_start_lost_voters("", B);
}

#[test]
#[ignore = "slow"]
fn lost_voters_that_return_after_any_step_never_give_a_second_synchronous_primary() {
    interrupt_and_start_lost_voters(SYNCHRONOUS, A);
    interrupt_and_start_lost_voters(SYNCHRONOUS, B);
}

#[test]
fn survivor_of_an_earlier_release_recovers_outside_voter_mode() {
    let mut harness = lone_survivor("", B);
    pass(&mut harness, 8);
    harness.intercept = Some(Box::new(|harness, request| {
        let hide = |frame: Frame| match frame.as_bytes().map(String::from_utf8_lossy) {
            Some(text) if text.contains("_resets:") => {
                Frame::Bulk(text.replace("_resets:", "_unknown:").into())
            }
            _ => frame,
        };
        let response = harness.exchange(request);
        Some(response.map(|frames| frames.into_iter().map(hide).collect()))
    }));
    assert_eq!(harness.reach(&RECOVER).steps[0], Step::ResetVoters);
    start(&mut harness, [X, Y]);
    assert_recovered(&mut harness, "", [A, X, Y]);
}

#[test]
fn second_reset_on_another_side_discards_no_data() {
    let mut harness = lone_survivor("", B);
    pass(&mut harness, 8);
    harness.reach(&RECOVER);
    assert_eq!(harness.command(A, "SET kept 1"), "+OK\r\n");
    harness.world.allow_epoch_conflicts();
    harness.world.network_mut().isolate(A, [C]);
    start(&mut harness, [C]);
    pass(&mut harness, 10);
    let id = harness.world.id_of(C).unwrap().to_string();
    let nodes = harness.world.gossip(C).unwrap().nodes();
    let mut lost = Vec::from_iter(nodes.map(|node| node.id.to_string()));
    lost.retain(|other| *other != id);
    let operator = harness.connect(C).unwrap();
    (harness.world).request(operator, &["CLUSTER", "RESETVOTERS", &id]);
    pass(&mut harness, 2);
    (harness.world).request(operator, &["CLUSTER", "FAILOVER", "TAKEOVER"]);
    pass(&mut harness, 2);
    for lost in lost {
        (harness.world).request(operator, &["CLUSTER", "FORGET", &lost]);
    }
    pass(&mut harness, 2);
    assert_eq!(harness.command(C, "SET rival 1"), "+OK\r\n");
    harness.world.network_mut().heal();
    for host in [A, C] {
        harness.world.crash(host, Loss::Nothing);
        start(&mut harness, [host]);
        pass(&mut harness, 20);
    }
    assert_eq!(harness.command(A, "EXISTS kept"), ":1\r\n");
    assert_eq!(harness.command(C, "EXISTS rival"), ":1\r\n");
}

#[test]
fn second_run_names_a_returned_node_that_cannot_adopt_the_new_voters() {
    let mut harness = lone_survivor("", B);
    pass(&mut harness, 8);
    harness.run(&RECOVER, |_, mutations| mutations < 1);
    // The partition keeps the node on its former record, as an earlier release would.
    harness.world.network_mut().isolate(A, [C]);
    start(&mut harness, [C]);
    pass(&mut harness, 8);
    harness.intercept = Some(Box::new(|harness, request| {
        let hide = |frame: Frame| match frame.as_bytes().map(String::from_utf8_lossy) {
            Some(text) if text.contains("_resets:0") => {
                Frame::Bulk(text.replace("_resets:", "_unknown:").into())
            }
            _ => frame,
        };
        let response = harness.exchange(request);
        Some(response.map(|frames| frames.into_iter().map(hide).collect()))
    }));
    let reason = format!("cannot adopt the new voters: {}. Stop", address(C));
    harness.assert_refused(&RECOVER, &reason);
}

#[test]
fn recovery_without_the_secret_asks_for_it() {
    let mut harness = lone_survivor("", B);
    pass(&mut harness, 15);
    harness.has_secret = false;
    // The refusals of a pipeline exceed the output limit of a client that has not logged in.
    harness.intercept = Some(Box::new(|_, request| {
        (request.command_count() > 6).then(|| Err("connection closed by the server".into()))
    }));
    harness.assert_refused(&RECOVER, "SHOAL_CLUSTER_SECRET");
}

#[test]
fn second_run_reports_voters_that_returned_to_a_node_outside_voter_mode() {
    let mut harness = lone_survivor("", B);
    harness.command(A, "CLUSTER RESETVOTERS");
    start(&mut harness, [B, C]);
    pass(&mut harness, 8);
    harness.assert_refused(&RECOVER, "The former voters have returned");
}

#[test]
fn reset_with_new_voters_is_refused_while_a_majority_is_reachable() {
    let mut harness = Harness::with_voters(1, [A, B, C]);
    let command = format!("CLUSTER RESETVOTERS {}", harness.world.id_of(A).unwrap());
    let reply = harness.command(A, &command);
    assert!(reply.starts_with("-ERR A majority of the"), "{reply}");
}

#[test]
fn restarted_survivor_recovers_while_new_nodes_start_at_the_lost_addresses() {
    for primary in [A, B] {
        let mut harness = lone_survivor(SYNCHRONOUS, primary);
        harness.world.crash(A, Loss::Unsynced);
        harness.world.replace_disk(B, None);
        harness.world.replace_disk(C, None);
        start(&mut harness, [A, B, C]);
        pass(&mut harness, 8);
        harness.reach(&RECOVER);
        assert_recovered(&mut harness, SYNCHRONOUS, [A, B, C]);
    }
}

#[test]
fn synchronous_survivor_without_its_data_needs_unclean() {
    let mut harness = lone_survivor(SYNCHRONOUS, A);
    harness.world.crash(A, Loss::Nothing);
    harness
        .world
        .lose_files(A, |it| !it.starts_with("nodes.conf"));
    start(&mut harness, [A]);
    pass(&mut harness, 8);
    let named = Goal::Failover {
        shards: Shards::To(member(A)),
        force: Force::ResetVoters,
        unclean: false,
    };
    for (goal, reason) in [(RECOVER, "cannot be compared"), (named, "--unclean")] {
        let error = harness.run(&goal, |_, _| true).result.unwrap().unwrap_err();
        assert!(error.to_string().contains(reason), "{error}");
    }
    assert_eq!(harness.world.gossip(A).unwrap().nodes().count(), 3);
}

#[test]
fn lost_voters_that_return_together_accept_no_write_and_start_over() {
    for lines in ["", SYNCHRONOUS] {
        let mut harness = lone_survivor(lines, B);
        pass(&mut harness, 8);
        let warnings = harness.reach(&RECOVER).plan.warnings.concat();
        assert_eq!(warnings.contains("min-sync-replicas"), lines == SYNCHRONOUS);
        // Members refuse a forgotten ID for one minute in any case.
        pass(&mut harness, 65);
        start(&mut harness, [B, C]);
        for host in [B, C].repeat(50) {
            harness.world.run_for(Duration::from_millis(50)).unwrap();
            assert!(harness.command(host, "SET stale 1").starts_with('-'));
        }
        assert_recovered(&mut harness, lines, [A, B, C]);
    }
}

#[test]
fn slots_of_a_shard_without_a_survivor_go_to_another_shard() {
    let give_up = Goal::Failover {
        shards: Shards::Stopped,
        force: Force::ResetVoters,
        unclean: true,
    };
    for last in [5, usize::MAX] {
        let mut harness = Harness::with_sync(0);
        harness.kill(E);
        harness.world.crash(B, Loss::Nothing);
        harness.world.crash(C, Loss::Nothing);
        harness.writer = Writer::new();
        harness.assert_refused(&RECOVER, "add --unclean");
        if last == usize::MAX {
            harness.reach(&Goal::Failover {
                shards: Shards::To(member(F)),
                force: Force::ResetVoters,
                unclean: false,
            });
            harness.assert_refused(&RECOVER, "add --unclean");
            assert!(!harness.layout().contains("10922"));
        }
        let trace = harness.run(&give_up, |_, mutations| mutations < last);
        assert!(
            trace
                .plan
                .warnings
                .concat()
                .contains("The data of 5461 slots is lost")
        );
        harness.reach(&give_up);
        assert_eq!(harness.layout(), "A:10922+D F:5462");
        harness.await_sync_state(F, "ok");
    }
}

#[test]
fn canceled_appointment_is_repeated_with_the_former_options() {
    let mut harness = Harness::with_sync(0);
    harness.kill(B);
    harness.world.crash(C, Loss::Nothing);
    harness.command(A, "CLUSTER RESETVOTERS");
    harness.intercept = Some(Box::new(|_, request| {
        let is_appointment = String::from_utf8_lossy(request.bytes()).contains("ADDVOTER");
        is_appointment.then(|| Err("interrupted".into()))
    }));
    harness.fail(&RECOVER);
    harness.intercept = None;
    // A primary with an open slot refuses the new record.
    let id = harness.world.id_of(A).unwrap();
    for (host, command) in [
        (E, format!("CLUSTER SETSLOT 0 IMPORTING {id}")),
        (A, format!("CLUSTER ADDVOTER {id}")),
        (E, "CLUSTER SETSLOT 0 STABLE".into()),
    ] {
        harness.command(host, &command);
        pass(&mut harness, 2);
    }
    assert_eq!(
        harness.reach(&RECOVER).kinds(),
        "add-voter add-voter add-voter"
    );
    harness.await_sync_state(E, "ok");
    harness.assert_layout("A:5461+D E:5461 F:5462");
}

#[test]
fn lost_voters_that_were_only_cut_off_stop_serving_when_the_partition_heals() {
    let mut harness = lone_survivor("", B);
    pass(&mut harness, 8);
    harness.reach(&RECOVER);
    harness.world.network_mut().isolate(A, [B, C]);
    start(&mut harness, [B, C]);
    pass(&mut harness, 20);
    assert_eq!(harness.command(B, "PING"), "+PONG\r\n");
    harness.world.network_mut().heal();
    pass(&mut harness, 10);
    for host in [B, C] {
        assert!(harness.command(host, "SET stale 1").starts_with('-'));
    }
}

#[test]
fn node_that_cannot_join_without_voters_does_not_block_their_appointment() {
    let mut harness = lone_survivor("", A);
    pass(&mut harness, 8);
    let operator = harness.connect(A).unwrap();
    (harness.world).request(operator, &["CLUSTER", "RESETVOTERS"]);
    start(&mut harness, [X, Y]);
    harness.command(A, &format!("CLUSTER MEET {X} 7000"));
    pass(&mut harness, 2);
    assert!(harness.command(X, "CLUSTER NODES").starts_with("-LOADING"));
    harness.reach(&RECOVER);
    assert_recovered(&mut harness, "", [A, X, Y]);
}

#[test]
fn replica_of_a_lost_primary_without_slots_leaves_it() {
    let mut harness = Harness::with_voters(1, [A, B, C]);
    harness.reach(&add_shard());
    for host in [X, B, C] {
        harness.kill(host);
    }
    harness.reach(&RECOVER);
    harness.assert_layout("A:5461+D E:5461 F:5462 Y:0");
}

#[test]
fn plan_never_advises_wiping_a_shard_that_it_leaves_without_a_primary() {
    let mut harness = Harness::with_sync(0);
    harness.kill(E);
    harness.world.crash(B, Loss::Nothing);
    harness.world.crash(C, Loss::Nothing);
    harness.writer = Writer::new();
    // The only running node in the shard of `B` is empty.
    harness
        .world
        .lose_files(E, |it| !it.starts_with("nodes.conf"));
    start(&mut harness, [E]);
    pass(&mut harness, 8);
    let plan = harness.plan(&Goal::Failover {
        shards: Shards::To(member(F)),
        force: Force::ResetVoters,
        unclean: false,
    });
    let mut warnings = plan.warnings.iter();
    let wipe = warnings.find(|it| it.contains("never return")).unwrap();
    assert!(wipe.contains(&address(C).to_string()), "{wipe}");
    assert!(!wipe.contains(&address(B).to_string()), "{wipe}");
}
