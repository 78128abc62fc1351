//! Operations that are killed, and clusters that fail during an operation.

use core::time::Duration;

use shoal_lifecycle::{Goal, Measure, Slot};
use shoal_sim::{HostId, Loss};

use crate::harness::*;
use crate::writer::key;

/// Kills the operation after each request that changes the cluster, and runs it again: at once, or
/// after the cluster has had time to react. Returns the number of such requests.
pub fn kill_after_each_change(start: impl Fn(u64) -> Harness, goal: &Goal, layout: &str) -> usize {
    let mut last = 0;
    loop {
        last += 1;
        for delay_ms in [0, 3000] {
            let mut harness = start(last as u64);
            let trace = harness.run(goal, |_, mutations| mutations < last);
            if let Some(result) = trace.result {
                result.unwrap();
                return trace.mutations;
            }
            harness.advance(Duration::from_millis(delay_ms));
            let again = harness.reach(goal);
            assert_eq!(harness.layout(), layout, "{trace:#?}\n{again:#?}");
            // Gossip completes a `CLUSTER FORGET` that has reached only some members.
            harness.advance(Duration::from_secs(1));
            harness.assert_layout(layout);
        }
    }
}

/// Crashes `host` after each request that changes the cluster, while the operation is killed too or
/// continues. Then restarts `host`, and runs the operation again.
pub fn restart_after_each_change(
    start: impl Fn(u64) -> Harness,
    goal: &Goal,
    host: HostId,
    layout: &str,
) {
    for last in 1.. {
        for continues in [false, true] {
            let mut harness = start(last as u64);
            let trace = harness.run(goal, |harness, mutations| {
                if mutations == last {
                    harness.world.crash(host, Loss::Nothing);
                }
                continues || mutations < last
            });
            if trace.mutations < last {
                return;
            }
            harness.world.restart(host).unwrap();
            harness.advance(Duration::from_secs(1));
            let again = harness.reach(goal);
            assert_eq!(harness.layout(), layout, "{trace:#?}\n{again:#?}");
            harness.assert_layout(layout);
        }
    }
}

fn kill_at_every_step(prepare: fn(&mut Harness), goal: &Goal, layout: &str) {
    let start = |seed| {
        let mut harness = Harness::new(seed);
        prepare(&mut harness);
        harness
    };
    let changes = kill_after_each_change(start, goal, layout);
    assert!(changes > 1, "the operation has several steps");
}

#[test]
fn add_shard_completes_after_a_kill_at_any_step() {
    kill_at_every_step(|_| {}, &add_shard(), "A:5461+D B:5461+E C:5462+F X:0+Y");
}

#[test]
fn add_replica_completes_after_a_kill_at_any_step() {
    let (new, of) = (address(X), Some(member(B)));
    let layout = "A:5461+D B:5461+E+X C:5462+F";
    kill_at_every_step(|_| {}, &Goal::AddReplica { new, of }, layout);
}

#[test]
fn rebalance_completes_after_a_kill_at_any_step() {
    let prepare = |harness: &mut Harness| drop(harness.reach(&add_shard()));
    let layout = "A:4096+D B:4096+E C:4096+F X:4096+Y";
    kill_at_every_step(prepare, &Goal::Rebalance(Measure::Slots), layout);
}

#[test]
#[ignore = "slow"]
fn migration_key_by_key_completes_after_a_kill_at_any_step() {
    let slots = (0..).map(|index| Slot::of_key(key(index).as_bytes()));
    let slots = Box::new(slots.filter(|slot| slot.get() < 5461).take(2).collect());
    let (goal, layout) = (
        Goal::MoveSlots {
            slots,
            to: member(B),
        },
        "A:5459+D B:5463+E C:5462+F",
    );
    kill_at_every_step(Harness::disable_atomic_migration, &goal, layout);
}

#[test]
#[ignore = "slow"]
fn remove_shard_named_by_its_primary_completes_after_a_kill_at_any_step() {
    kill_at_every_step(|_| {}, &Goal::RemoveShard(member(B)), "A:8192+D C:8192+F");
}

#[test]
#[ignore = "slow"]
fn remove_shard_named_by_a_replica_completes_after_a_kill_at_any_step() {
    kill_at_every_step(|_| {}, &Goal::RemoveShard(member(E)), "A:8192+D C:8192+F");
}

#[test]
#[ignore = "slow"]
fn remove_shard_with_a_dead_replica_completes_after_a_kill_at_any_step() {
    kill_at_every_step(
        |it| it.kill(E),
        &Goal::RemoveShard(member(B)),
        "A:8192+D C:8192+F",
    );
}

#[test]
#[ignore = "slow"]
fn remove_shard_after_a_failover_completes_after_a_kill_at_any_step() {
    let fail_over = |harness: &mut Harness| {
        harness.kill(B);
        harness.wait_until(|it| it.world.gossip(E).unwrap().myself().is_primary());
    };
    for named in [B, E] {
        let goal = Goal::RemoveShard(member(named));
        kill_at_every_step(fail_over, &goal, "A:8192+D C:8192+F");
    }
}

#[test]
#[ignore = "slow"]
fn replacement_of_a_running_primary_completes_after_a_kill_at_any_step() {
    kill_at_every_step(|_| {}, &replace(B, false), "A:5461+D C:5462+F X:5461+E");
}

#[test]
#[ignore = "slow"]
fn replacement_of_a_running_replica_completes_after_a_kill_at_any_step() {
    kill_at_every_step(|_| {}, &replace(E, false), "A:5461+D B:5461+X C:5462+F");
}

#[test]
#[ignore = "slow"]
fn replacement_of_a_dead_primary_completes_after_a_kill_at_any_step() {
    kill_at_every_step(
        |it| it.kill(B),
        &replace(B, false),
        "A:5461+D C:5462+F E:5461+X",
    );
}

/// Runs `goal`, and calls `fault` while its first migration is held before the write pause.
fn run_with_fault(harness: &mut Harness, goal: &Goal, fault: fn(&mut Harness)) -> Trace {
    harness.command(C, "DEBUG SLOTMIGRATION PREVENT-PAUSE 1");
    let mut is_due = true;
    harness.run(goal, |harness, _| {
        if is_due && harness.command(C, "CLUSTER GETSLOTMIGRATIONS") != "*0\r\n" {
            is_due = false;
            fault(harness);
            harness
                .world
                .command(C, &["DEBUG", "SLOTMIGRATION", "PREVENT-PAUSE", "0"]);
        }
        true
    })
}

#[test]
fn rebalance_continues_after_a_failover_of_the_source_or_the_target() {
    let faults: [(fn(&mut Harness), _); 2] = [
        (|it| it.kill(C), "A:4096+D B:4096+E C:0 F:4096 X:4096+Y"),
        (|it| it.kill(X), "A:4096+D B:4096+E C:4096+F X:0 Y:4096"),
    ];
    for (fault, layout) in faults {
        let mut harness = Harness::new(1);
        harness.reach(&add_shard());
        // A primary without slots is not failed over.
        let (slots, to) = (Box::new("0".parse().unwrap()), member(X));
        harness.reach(&Goal::MoveSlots { slots, to });
        let trace = run_with_fault(&mut harness, &Goal::Rebalance(Measure::Slots), fault);
        assert_eq!(trace.result, Some(Ok(())), "{trace:#?}");
        harness.assert_layout(layout);
    }
}

#[test]
fn remove_shard_continues_after_a_failover_of_that_shard() {
    let mut harness = Harness::new(2);
    let trace = run_with_fault(&mut harness, &Goal::RemoveShard(member(C)), |it| it.kill(C));
    assert_eq!(trace.result, Some(Ok(())), "{trace:#?}");
    harness.assert_layout("A:8192+D B:8192+E");
}

#[test]
fn canceled_migration_ends_the_operation() {
    let mut harness = Harness::new(3);
    let cancel = |it: &mut Harness| drop(it.command(C, "CLUSTER CANCELSLOTMIGRATIONS"));
    let trace = run_with_fault(&mut harness, &Goal::RemoveShard(member(C)), cancel);
    let error = trace.result.unwrap().unwrap_err();
    assert_eq!(error.to_string(), "The migration was canceled");
    harness.assert_layout("A:5461+D B:5461+E C:5462+F");
}

#[test]
fn full_target_fails_the_operation_until_it_has_memory() {
    let mut harness = Harness::new(4);
    harness.reach(&add_shard());
    harness.command(X, "CONFIG SET maxmemory 1");
    let goal = Goal::Rebalance(Measure::Slots);
    let (error, _) = harness.fail(&goal);
    assert!(error.contains("OOM"), "{error}");
    harness.command(X, "CONFIG SET maxmemory 0");
    harness.reach(&goal);
    harness.assert_layout("A:4096+D B:4096+E C:4096+F X:4096+Y");
}

#[test]
fn rebalance_fails_if_its_empty_target_dies() {
    let mut harness = Harness::new(1);
    harness.reach(&add_shard());
    harness.config.timeout = Duration::from_secs(20);
    let trace = run_with_fault(&mut harness, &Goal::Rebalance(Measure::Slots), |it| {
        it.kill(X)
    });
    let error = trace.result.unwrap().unwrap_err().to_string();
    assert!(
        error.contains(&format!("{X}:7000, which is down")),
        "{error}"
    );
}
