//! Each goal, without interruptions.

use shoal_lifecycle::{Goal, Measure, NodeRef, Slot, SlotSet};
use shoal_rdb::dump_functions;

use crate::harness::*;

/// Reaches `goal` with exactly the planned steps, and checks that a second run changes nothing.
#[track_caller]
fn reach_as_planned(harness: &mut Harness, goal: &Goal) -> Trace {
    let trace = harness.reach(goal);
    // A replica can finish its resync before the operation has to wait for it.
    let texts = |steps: &[shoal_lifecycle::Step]| {
        let steps = steps.iter().filter(|step| step.kind() != "await-sync");
        Vec::from_iter(steps.map(ToString::to_string))
    };
    assert_eq!(texts(&trace.steps), texts(&trace.plan.steps));
    let again = harness.reach(goal);
    assert_eq!((again.plan.steps, again.mutations), (vec![], 0));
    trace
}

fn number(harness: &mut Harness, host: shoal_sim::HostId, command: &str) -> u64 {
    harness.command(host, command)[1..].trim().parse().unwrap()
}

#[test]
fn cluster_grows_and_shrinks_under_writes_and_reuses_the_removed_nodes() {
    let mut harness = Harness::new(1);
    reach_as_planned(&mut harness, &add_shard());
    harness.assert_layout("A:5461+D B:5461+E C:5462+F X:0+Y");
    let trace = reach_as_planned(&mut harness, &Goal::Rebalance(Measure::Slots));
    assert_eq!(trace.kinds(), "migrate migrate migrate");
    let mut counters = trace.reports.iter().flat_map(|report| &report.counters);
    assert!(
        counters.any(|(name, _)| *name == "keys_total"),
        "{trace:#?}"
    );
    harness.assert_layout("A:4096+D B:4096+E C:4096+F X:4096+Y");
    let trace = reach_as_planned(&mut harness, &Goal::RemoveShard(member(Y)));
    assert!(matches!(&trace.plan.warnings[..], [it] if it.contains("shoal remove-replica")));
    harness.assert_layout("A:5462+D B:5461+E C:5461+F");
    reach_as_planned(&mut harness, &add_shard());
    harness.assert_layout("A:5462+D B:5461+E C:5461+F X:0+Y");
}

#[test]
fn removal_of_the_third_last_shard_warns_about_failover() {
    let mut harness = Harness::new(2);
    let trace = reach_as_planned(&mut harness, &Goal::RemoveShard(member(B)));
    assert!(trace.plan.warnings[0].contains("automatic failover"));
    harness.assert_layout("A:8192+D C:8192+F");
}

#[test]
fn shard_drained_into_an_empty_shard_does_not_follow_its_slots() {
    let mut harness = Harness::new(3);
    harness.reach(&add_shard());
    reach_as_planned(&mut harness, &Goal::RemoveShard(member(B)));
    harness.assert_layout("A:5461+D C:5462+F X:5461+Y");
}

#[test]
fn new_shard_gets_the_function_libraries() {
    let mut harness = Harness::new(4);
    let library = "#!lua name=lib\nredis.register_function('one', function() return 1 end)";
    harness.world.command(B, &["FUNCTION", "LOAD", library]);
    reach_as_planned(&mut harness, &add_shard());
    for host in [X, Y] {
        assert!(harness.command(host, "FUNCTION LIST").contains("one"));
    }
}

#[test]
fn new_shard_gets_a_library_that_exceeds_the_time_limit() {
    let mut harness = Harness::new(4);
    // Each named registration makes a check due, so this is quick in real time.
    let library = "#!lua name=slow\nlocal function idle() end \
        for i = 1, 2e4 do redis.register_function{function_name = 'f' .. i, callback = idle} end";
    let payload = dump_functions::write(10, false, [library.as_bytes()]);
    let restore: [&[u8]; 5] = [b"FUNCTION", b"RESTORE", &payload, b"REPLACE", b"NOTIMEOUT"];
    let client = harness.world.connect(B).unwrap();
    let limited = harness.world.request(client, &restore[..4]);
    assert!(limited.ends_with(b"FUNCTION LOAD timeout\r\n"));
    assert_eq!(harness.world.request(client, &restore), b"+OK\r\n");
    reach_as_planned(&mut harness, &add_shard());
    assert!(harness.command(X, "FUNCTION STATS").contains(":20000\r\n"));
}

#[test]
fn new_replica_joins_the_shard_with_the_fewest_running_nodes_or_the_named_one() {
    let mut harness = Harness::new(5);
    harness.kill(E);
    let add = |host, of| Goal::AddReplica {
        new: address(host),
        of,
    };
    reach_as_planned(&mut harness, &add(X, None));
    reach_as_planned(&mut harness, &add(Y, Some(member(F))));
    harness.assert_layout("A:5461+D B:5461+E+X C:5462+F+Y");
    assert!(harness.world.is_in_sync(X) && harness.world.is_in_sync(Y));
}

#[test]
fn rebalance_by_keys_counts_all_databases() {
    let mut harness = Harness::with_conf(6, "cluster-databases 2\n");
    let client = harness.world.connect(A).unwrap();
    harness.world.request(client, &["SELECT", "1"]);
    for index in 0..900 {
        harness
            .world
            .request(client, &["SET", &format!("key:{index}"), "x"]);
    }
    harness.reach(&Goal::Rebalance(Measure::Keys));
    let keys = [A, B, C].map(|host| {
        let info = shoal_observer::Info::new(harness.command(host, "INFO keyspace"));
        info.databases().map(|(_, keys)| keys).sum::<u64>()
    });
    assert!(keys[0] > 100, "{keys:?}");
    assert!(keys.iter().all(|it| it.abs_diff(keys[0]) <= 3), "{keys:?}");
}

#[test]
fn rebalance_by_memory_spreads_the_large_values() {
    let mut harness = Harness::new(7);
    let is_on_a = |key: &String| Slot::of_key(key.as_bytes()).get() < 5461;
    let keys = (0..).map(|index| format!("large:{index}")).filter(is_on_a);
    let keys = Vec::from_iter(keys.take(30));
    for key in &keys {
        assert_eq!(
            number(&mut harness, A, &format!("SETRANGE {key} 99999 x")),
            100_000
        );
    }
    harness.reach(&Goal::Rebalance(Measure::Memory));
    for host in [A, B, C] {
        let owned = keys
            .iter()
            .filter(|it| harness.world.owner_of(it.as_bytes()) == Some(host));
        assert_eq!(owned.count(), 10);
    }
}

#[test]
fn migration_key_by_key_moves_the_keys_of_all_databases() {
    let mut harness = Harness::with_conf(8, "cluster-databases 3\n");
    harness.disable_atomic_migration();
    let client = harness.world.connect(C).unwrap();
    for db in ["0", "2"] {
        harness.world.request(client, &["SELECT", db]);
        for index in 0..150 {
            harness
                .world
                .request(client, &["SET", &format!("{{a}}{index}"), db]);
        }
    }
    let slots: SlotSet = [Slot::of_key(b"a")].into_iter().collect();
    let (slots, to) = (Box::new(slots), member(B));
    let goal = Goal::MoveSlots { slots, to };
    let warnings = harness.plan(&goal).warnings;
    let trace = reach_as_planned(&mut harness, &goal);
    assert!(trace.steps[0].to_string().ends_with("key by key"));
    assert!(warnings[0].contains("can lose saved keys"), "{warnings:?}");
    assert_eq!(
        trace.reports[0].counters,
        [("slots_done", 0), ("slots_total", 1)]
    );
    harness.assert_layout("A:5461+D B:5462+E C:5461+F");
    assert!(
        harness
            .command(B, "INFO keyspace")
            .contains("db2:keys=150,")
    );
    assert_eq!(
        number(&mut harness, B, "CLUSTER COUNTKEYSINSLOT 15495"),
        150
    );
}

#[test]
fn running_primary_is_replaced_after_a_manual_failover() {
    let mut harness = Harness::new(9);
    reach_as_planned(&mut harness, &replace(B, false));
    harness.assert_layout("A:5461+D C:5462+F X:5461+E");
    assert_eq!(number(&mut harness, B, "DBSIZE"), 0);
}

#[test]
fn primary_that_has_just_died_is_replaced_after_its_failover() {
    let mut harness = Harness::new(10);
    let old = NodeRef::Id(harness.world.id_of(B).unwrap());
    harness.kill(B);
    let (new, force) = (address(X), false);
    reach_as_planned(&mut harness, &Goal::Replace { old, new, force });
    harness.assert_layout("A:5461+D C:5462+F E:5461+X");
}

#[test]
fn primary_of_a_shard_without_slots_is_replaced() {
    let mut harness = Harness::new(11);
    harness.reach(&Goal::RemoveShard(member(C)));
    let (primary, replicas) = (address(C), vec![address(F)]);
    harness.reach(&Goal::AddShard { primary, replicas });
    reach_as_planned(&mut harness, &replace(C, false));
    harness.assert_layout("A:8192+D B:8192+E X:0+F");
}

#[test]
fn lost_shard_is_replaced_only_by_force() {
    let mut harness = Harness::new(12);
    harness.kill(E);
    harness.kill(B);
    let (error, mutations) = harness.fail(&replace(B, false));
    assert!(
        error.contains("its data would be lost") && mutations == 0,
        "{error}"
    );
    harness.writer = crate::writer::Writer::new();
    let trace = harness.run(&replace(B, true), |_, _| true);
    assert_eq!(trace.result, Some(Ok(())));
    assert!(trace.plan.warnings[0].contains("The data of 5461 slots is lost"));
    assert!(trace.plan.warnings[0].contains("shoal restore with --keep"));
    harness.reach(&Goal::RemoveShard(member(E)));
    assert_eq!(harness.layout(), "A:5461+D C:5462+F X:5461");
    harness.wait_until(|it| it.writer.acknowledged > 64);
}

#[test]
#[ignore = "slow"]
fn forced_replacement_without_a_majority_promotes_the_surviving_replica() {
    let mut harness = Harness::new(13);
    harness.reach(&Goal::RemoveShard(member(C)));
    harness.kill(B);
    let (error, _) = harness.fail(&replace(B, false));
    assert!(error.contains("no majority"), "{error}");
    harness.reach(&replace(B, true));
    harness.assert_layout("A:8192+D E:8192+X");
}

#[test]
fn forced_failover_promotes_a_replica_only_if_its_primary_is_down() {
    let mut harness = Harness::new(13);
    harness.reach(&Goal::RemoveShard(member(C)));
    let goal = Goal::ForceFailover(member(E));
    let (error, mutations) = harness.fail(&goal);
    assert!(error.contains("is running") && mutations == 0, "{error}");
    harness.kill(B);
    assert_eq!(harness.reach(&goal).kinds(), "take-over");
    assert!(harness.reach(&goal).plan.steps.is_empty());
}
