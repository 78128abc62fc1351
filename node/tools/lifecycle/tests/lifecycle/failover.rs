//! Manual and forced failovers.

use core::time::Duration;

use shoal_lifecycle::{Force, Goal, Shards};
use shoal_sim::{HostId, Loss};

use crate::harness::*;
use crate::interruptions::{kill_after_each_change, restart_after_each_change};
use crate::writer::Writer;

fn goal(shards: Shards, force: Force) -> Goal {
    let unclean = false;
    Goal::Failover {
        shards,
        force,
        unclean,
    }
}

fn from(primary: HostId, force: Force) -> Goal {
    goal(Shards::From(member(primary)), force)
}

fn unclean(shards: Shards) -> Goal {
    let (force, unclean) = (Force::None, true);
    Goal::Failover {
        shards,
        force,
        unclean,
    }
}

fn lose_majority(harness: &mut Harness) {
    harness.world.run_for(Duration::from_millis(100)).unwrap();
    harness.world.crash(B, Loss::Nothing);
    harness.world.crash(C, Loss::Nothing);
}

#[test]
fn manual_failover_completes_after_a_kill_and_does_not_fail_back() {
    for goal in [
        from(B, Force::None),
        goal(Shards::To(member(E)), Force::None),
    ] {
        let layout = "A:5461+D C:5462+F E:5461+B";
        assert_eq!(kill_after_each_change(Harness::new, &goal, layout), 1);
    }
}

#[test]
fn forced_failover_elects_the_replica_with_the_newest_data() {
    for (stale, newest, layout) in [(E, X, "X:5461+E"), (X, E, "E:5461+X")] {
        let mut harness = Harness::with_conf(2, "cluster-replica-no-failover yes\n");
        let (new, of) = (address(X), Some(member(B)));
        harness.reach(&Goal::AddReplica { new, of });
        harness.assert_refused(&from(B, Force::Election), "is running");
        harness.world.network_mut().isolate(stale, [B]);
        harness.advance(Duration::from_secs(1));
        harness.kill(B);
        harness.assert_refused(&from(B, Force::None), "--force");

        let to_stale = goal(Shards::To(member(stale)), Force::Election);
        let warnings = harness.plan(&to_stale).warnings.join("\n");
        assert!(
            warnings.contains(&format!("{newest}:7000 may have newer")),
            "{warnings}"
        );
        let trace = harness.reach(&from(B, Force::Election));
        assert_eq!(trace.kinds(), "elect");
        assert!(trace.plan.warnings[0].ends_with("has not received are lost"));
        assert!(harness.layout().contains(layout), "{}", harness.layout());
        harness.writer.verify(&mut harness.world);
    }
}

#[test]
fn forced_failover_does_not_choose_while_a_replica_is_down() {
    let mut harness = Harness::with_conf(2, "cluster-replica-no-failover yes\n");
    let (new, of) = (address(X), Some(member(B)));
    harness.reach(&Goal::AddReplica { new, of });
    harness.world.network_mut().isolate(E, [B]);
    harness.advance(Duration::from_secs(1));
    harness.kill(B);
    harness.kill(X);
    let reason = format!("may have newer data: {X}:7000");
    harness.assert_refused(&from(B, Force::Election), &reason);
    let stopped = goal(Shards::Stopped, Force::Takeover);
    harness.assert_refused(&stopped, &format!("--to {E}:7000"));

    let to = goal(Shards::To(member(E)), Force::Election);
    let new = address(Y);
    let (old, force) = (member(B), true);
    for goal in [&to, &Goal::Replace { old, new, force }] {
        let warnings = harness.plan(goal).warnings.join("\n");
        assert!(
            warnings.contains(&format!("{X}:7000 does not reply")),
            "{warnings}"
        );
    }
    harness.writer = Writer::new();
    assert_eq!(harness.reach(&to).kinds(), "elect");
}

#[test]
fn member_of_the_sync_set_is_chosen_although_a_replica_is_down() {
    let mut harness = Harness::with_sync(0);
    let (new, of) = (address(X), Some(member(B)));
    harness.reach(&Goal::AddReplica { new, of });
    harness.command(E, "CONFIG SET cluster-replica-no-failover yes");
    harness.kill(X);
    harness.kill(B);
    assert_eq!(harness.reach(&from(B, Force::Election)).kinds(), "elect");
}

#[test]
fn lost_majority_of_the_primaries_needs_a_takeover_which_survives_kills() {
    let prepare = |seed| {
        let mut harness = Harness::new(seed);
        lose_majority(&mut harness);
        harness
    };
    prepare(1).assert_refused(&from(B, Force::Election), "--takeover");
    let goal = goal(Shards::Stopped, Force::Takeover);
    kill_after_each_change(prepare, &goal, "A:5461+D B:0 C:0 E:5461 F:5462");
}

#[test]
fn takeover_ends_when_the_cluster_serves_or_warns_that_it_will_not() {
    let mut harness = Harness::new(1);
    lose_majority(&mut harness);
    let warnings = harness.reach(&from(B, Force::Takeover)).plan.warnings;
    assert!(
        warnings
            .join("\n")
            .contains("5462 slots will still have no primary")
    );
    let warnings = harness.reach(&from(C, Force::Takeover)).plan.warnings;
    assert!(!warnings.join("\n").contains("CLUSTERDOWN"));
    for host in [A, D, E, F] {
        let info = harness.command(host, "CLUSTER INFO");
        assert!(info.contains("cluster_state:ok"), "{host}");
    }
}

#[test]
#[ignore = "slow"]
fn lost_majority_of_the_voters_needs_their_reset_which_survives_kills() {
    let prepare = |_| {
        let mut harness = Harness::with_sync(0);
        lose_majority(&mut harness);
        harness
    };
    let mut harness = prepare(1);
    harness.assert_refused(&from(B, Force::Takeover), "--reset-voters");
    let warnings = harness
        .plan(&from(B, Force::ResetVoters))
        .warnings
        .join("\n");
    assert!(
        warnings.contains("never return") && warnings.contains("are lost"),
        "{warnings}"
    );
    let goal = goal(Shards::Stopped, Force::ResetVoters);
    let changes = kill_after_each_change(prepare, &goal, "A:5461+D E:5461 F:5462");
    assert!(changes > 4, "each of four nodes is reset");
}

#[test]
#[ignore = "slow"]
fn reset_of_the_voters_completes_after_a_survivor_restarts_at_any_step() {
    let prepare = |_| {
        let mut harness = Harness::with_sync(0);
        lose_majority(&mut harness);
        harness
    };
    let goal = goal(Shards::Stopped, Force::ResetVoters);
    restart_after_each_change(prepare, &goal, D, "A:5461+D E:5461 F:5462");
}

#[test]
fn lost_voters_that_return_after_their_reset_take_no_slots() {
    let mut harness = Harness::with_conf(1, "appendonly yes\nappendfsync always\n");
    harness.add_voters([A, B, C]);
    harness.enable_sync(0);
    lose_majority(&mut harness);
    for primary in [B, C] {
        harness.reach(&from(primary, Force::ResetVoters));
    }
    assert_eq!(harness.reach(&from(B, Force::ResetVoters)).kinds(), "");
    // Members refuse a forgotten ID for one minute in any case.
    harness.world.run_for(Duration::from_secs(65)).unwrap();
    for host in [B, C] {
        harness.world.restart(host).unwrap();
    }
    harness.world.run_for(Duration::from_secs(30)).unwrap();
    assert_eq!(harness.layout(), "A:5461+D E:5461 F:5462");
    for host in [B, C] {
        harness.kill(host);
    }
    harness.assert_layout("A:5461+D E:5461 F:5462");
}

#[test]
fn voters_with_a_majority_are_not_reset() {
    let mut harness = Harness::with_voters(1, [A, B, C]);
    harness.command(E, "CONFIG SET cluster-replica-no-failover yes");
    harness.kill(B);
    assert_eq!(
        harness.reach(&from(B, Force::ResetVoters)).kinds(),
        "take-over"
    );
}

#[test]
fn replica_outside_the_sync_set_is_promoted_only_by_an_unclean_failover() {
    let mut harness = Harness::with_sync(0);
    harness.world.network_mut().isolate(E, [B]);
    harness.await_sync_state(E, "not-member");
    harness.kill(B);
    harness.writer = Writer::new();
    harness.assert_refused(&from(B, Force::Takeover), "--unclean");
    let trace = harness.reach(&unclean(Shards::From(member(B))));
    assert_eq!(trace.kinds(), "promote-unclean");
    let warnings = trace.plan.warnings.join("\n");
    assert!(warnings.contains("Acknowledged writes") && warnings.contains("may have all"));
    assert_eq!(harness.layout(), "A:5461+D B:0 C:5462+F E:5461");
}

#[test]
fn unclean_failover_after_a_power_loss_promotes_the_newest_copy() {
    let mut harness = Harness::with_conf(1, "appendonly yes\n");
    harness.add_voters([A, C, D]);
    harness.enable_sync(0);
    harness.world.crash(E, Loss::Nothing);
    harness.advance(Duration::from_secs(4));
    harness.kill(B);
    for host in [B, E] {
        harness.world.restart(host).unwrap();
    }
    harness.await_sync_state(B, "awaiting-promotion");
    harness.advance(Duration::from_secs(3));
    harness.assert_refused(&from(B, Force::Takeover), "--unclean");
    harness.assert_refused(&Goal::RemoveReplica(member(E)), "newest copy");
    assert_eq!(
        harness.reach(&unclean(Shards::Stopped)).kinds(),
        "promote-unclean"
    );
    harness.await_sync_state(E, "member");
    harness.assert_layout("A:5461+D B:5461+E C:5462+F");
}

#[test]
fn manual_failover_prefers_a_replica_that_may_be_promoted() {
    for option in ["cluster-replica-no-failover yes", "replica-priority 0"] {
        let mut harness = Harness::new(3);
        let (new, of) = (address(X), Some(member(B)));
        harness.reach(&Goal::AddReplica { new, of });
        harness.command(X, &format!("CONFIG SET {option}"));
        harness.advance(Duration::from_secs(1));
        let steps = harness.plan(&from(B, Force::None)).steps;
        assert!(
            steps[0].to_string().contains(&format!("{E}:7000")),
            "{steps:?}"
        );
    }
}

#[test]
fn forced_failover_stops_if_its_replica_has_lost_data_since_the_plan() {
    let mut harness = Harness::with_conf(2, "cluster-replica-no-failover yes\n");
    harness.kill(B);
    harness.before_confirmation = Some(|harness| {
        let conf = harness.world.nodes_conf(E);
        harness.kill(E);
        harness.world.replace_disk(E, conf);
        harness.world.restart(E).unwrap();
        harness.advance(Duration::from_secs(1));
    });
    let goal = from(B, Force::Takeover);
    harness.assert_refused(&goal, "has less data than");
    let warnings = harness.plan(&goal).warnings.join("\n");
    assert!(warnings.contains("has no keys"), "{warnings}");
}

#[test]
fn primary_that_awaits_a_copy_serves_only_after_an_unclean_failover() {
    let mut harness = crate::lock::managed(1, [A, C, D]);
    harness.kill(E);
    harness.kill(B);
    harness
        .world
        .lose_files(B, |path| !path.starts_with("nodes.conf"));
    (harness.world).append_conf(B, "\nappendonly yes\ncluster-lost-data-patience auto\n");
    harness.world.restart(B).unwrap();
    harness.world.run_for(Duration::from_secs(70)).unwrap();
    harness.writer = Writer::new();
    let forced = goal(Shards::Stopped, Force::Election);
    harness.assert_refused(&forced, "has lost its data");
    let warnings = harness.plan(&unclean(Shards::Stopped)).warnings.join("\n");
    assert!(warnings.contains("may have newer data"), "{warnings}");
    let trace = harness.run(&unclean(Shards::Stopped), |_, _| true);
    assert_eq!(trace.kinds(), "promote-unclean");
    trace.result.unwrap().unwrap();
    assert!(
        harness
            .command(B, "CLUSTER INFO")
            .contains("cluster_state:ok")
    );
}

#[test]
fn failover_that_can_promote_no_node_fails() {
    let mut harness = Harness::with_voters(1, [A, C, D]);
    harness.make_arbiter(X);
    harness.command(X, &format!("CLUSTER MEET {A} 7000"));
    harness.advance(Duration::from_secs(2));
    harness.assert_refused(&goal(Shards::To(member(X)), Force::None), "arbiter");
    harness.kill(E);
    harness.kill(B);
    let stopped = goal(Shards::Stopped, Force::Takeover);
    harness.assert_refused(&stopped, "has no running replica");
}
