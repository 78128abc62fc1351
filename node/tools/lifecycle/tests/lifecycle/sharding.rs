//! Sharding and unsharding databases, and the plans for a first split.

use core::time::Duration;

use shoal_lifecycle::{DatabaseSet, Frame, Goal, Measure, Plan};
use shoal_observer::Info;
use shoal_sim::{HostId, Options, World};

use crate::harness::{A, B, C, D, Harness, address};

const CONF: &str = "cluster-name orders\ncluster-auth require\ncluster-managed yes\n\
                    cluster-auth-secret 0123456789abcdef0123456789abcdef\n\
                    cluster-lost-data-patience 0\ncluster-databases 3";

fn set(text: &str) -> DatabaseSet {
    text.parse().unwrap()
}

fn shard(shards: Option<u16>, force: bool) -> Goal {
    let databases = set("0");
    Goal::Shard {
        databases,
        shards,
        force,
    }
}

/// Returns a managed cluster of the primary `A` and its replicas `B` and `C`. `D` is spare.
fn one_shard(seed: u64, conf: &str) -> Harness {
    let options = |nodes| Options {
        nodes,
        conf: format!("{CONF}\n{conf}"),
        ..Options::default()
    };
    let template = World::preconfigured(seed, options(3), 1).unwrap();
    let mut world = World::stopped(seed + 1, options(8));
    for host in [A, B, C, D] {
        world.replace_disk(
            host,
            (host != D).then(|| template.nodes_conf(host).unwrap()),
        );
        world.restart(host).unwrap();
    }
    let mut harness = Harness::of(world);
    harness.wait_until(|it| [B, C].iter().all(|host| it.world.is_in_sync(*host)));
    harness.add_voters([A, B, C]);
    harness.advance(Duration::from_secs(2));
    harness.wait_until(|it| it.writer.acknowledged >= 64);
    harness.config.lock = Some("tool".into());
    harness
}

/// Like [`one_shard`], with the unsharded databases 0 and 1.
fn unsharded(seed: u64, conf: &str) -> Harness {
    let mut harness = one_shard(seed, conf);
    harness.reach(&Goal::Unshard(set("0-1")));
    harness
}

/// Returns the unsharded databases and `cluster-autopilot-shards`, as in `0-1/auto`.
fn state(harness: &mut Harness, host: HostId) -> String {
    let info = Info::new(harness.command(host, "CLUSTER INFO"));
    let shards = harness.command(host, "CONFIG GET cluster-autopilot-shards");
    let databases = info.get("cluster_unsharded_databases").unwrap_or_default();
    format!("{databases}/{}", shards.lines().last().unwrap())
}

#[track_caller]
fn assert_warns(plan: &Plan, text: &str) {
    assert!(
        plan.warnings.iter().any(|it| it.contains(text)),
        "{plan:#?}"
    );
}

/// Replies `TRYAGAIN` to the next ten requests with `word`, which is more than a step's attempts.
fn postpone(harness: &mut Harness, word: &'static str) {
    let mut refusals = 0..10;
    harness.intercept = Some(Box::new(move |_, request| {
        let matches = String::from_utf8_lossy(request.bytes()).contains(word);
        let replies = || Ok(vec![Frame::error("TRYAGAIN"); request.command_count()]);
        (matches && refusals.next().is_some()).then(replies)
    }));
}

#[test]
fn interrupted_conversions_keep_the_keys_and_never_allow_an_early_split() {
    let mut harness = one_shard(1, "cluster-autopilot yes");
    for (goal, halfway, end) in [
        (Goal::Unshard(set("0-1")), "/1", "0-1/1"),
        (shard(Some(3), false), "1/1", "1/3"),
        (Goal::Unshard(set("0")), "1/1", "0-1/1"),
    ] {
        assert_eq!(harness.run(&goal, |_, _| false).result, None);
        assert_eq!(state(&mut harness, A), halfway);
        postpone(&mut harness, "KEEPKEYS");
        assert_eq!(harness.reach(&goal).steps.len(), 1);
        assert_eq!(harness.reach(&goal).mutations, 0);
        harness.assert_layout("A:16384+B+C");
        assert_eq!(state(&mut harness, C), end);
    }
}

#[test]
fn use_counted_on_any_node_needs_force() {
    let mut harness = unsharded(2, "");
    let reader = harness.world.connect(C).unwrap();
    for command in [&["READONLY"][..], &["SELECT", "1"], &["SUNION", "x", "y"]] {
        harness.world.request(reader, command);
    }
    assert_warns(&harness.plan(&shard(None, false)), "No use was counted");
    harness.before_confirmation = Some(|it| drop(it.command(A, "SUNION a b")));
    harness.assert_refused(&shard(None, false), r#"such as: sunion "a" "b""#);
    harness.world.request(reader, &["SELECT", "0"]);
    harness.world.request(reader, &["SINTER", "c", "d"]);
    harness.assert_refused(&shard(None, false), "--force");
    let plan = harness.reach(&shard(None, true)).plan;
    assert_warns(&plan, "Sharding database 0 breaks commands (2 counted");
    assert_warns(&plan, r#"sinter "c" "d"; sunion "a" "b""#);
    assert_warns(&plan, "The counts cover only the last");
    assert_warns(&plan, "unsharded database 1 will stay on one shard");
    harness.assert_layout("A:16384+B+C");
}

#[test]
fn conversion_that_cannot_complete_changes_nothing() {
    let mut harness = one_shard(3, "");
    harness.assert_refused(&Goal::Unshard(set("0,3")), "Cannot select database 3");
    let missing = Goal::Shard {
        databases: set("3"),
        shards: None,
        force: false,
    };
    harness.assert_refused(&missing, "Cannot select database 3");
    harness.assert_refused(&shard(Some(2), false), "The autopilot is off");
    harness.kill(C);
    harness.assert_refused(&Goal::Unshard(set("0")), "is down");
}

#[test]
fn first_split_names_the_unsharded_databases_and_ends_conversions() {
    let mut harness = unsharded(4, "");
    let (primary, replicas) = (address(D), Vec::new());
    let added = harness.reach(&Goal::AddShard { primary, replicas });
    // All keys are in slot 32, and moving that would not make the shards more even.
    assert_eq!(harness.plan(&Goal::Rebalance(Measure::Memory)).steps, []);
    postpone(&mut harness, "MIGRATESLOTS");
    for trace in [added, harness.reach(&Goal::Rebalance(Measure::Slots))] {
        assert_warns(
            &trace.plan,
            "databases 0-1 will stay on one shard each. Cluster-aware",
        );
    }
    harness.assert_layout("A:8192+B+C D:8192");
    harness.assert_refused(&shard(None, true), "one shard, and it has 2");
}

#[test]
fn plan_that_moves_an_unsharded_database_key_by_key_is_refused() {
    let mut harness = unsharded(
        5,
        "user default on nopass ~* +@all -cluster|getslotmigrations",
    );
    let (primary, replicas) = (address(D), Vec::new());
    harness.reach(&Goal::AddShard { primary, replicas });
    harness.assert_refused(
        &Goal::Rebalance(Measure::Slots),
        "database 1 can move only atomically",
    );
}

#[test]
fn autopilot_forms_the_stated_shards_and_logs_the_unsharded_databases() {
    let conf = "cluster-autopilot yes\ncluster-autopilot-shards 1\ncluster-autopilot-replicas 0\n\
                cluster-autopilot-grace 1";
    let mut harness = unsharded(6, conf);
    harness.reach(&shard(Some(2), false));
    let line = "Autopilot adds a second shard. With several shards, the unsharded database 1";
    harness.wait_until(|it| it.world.log().to_string().contains(line));
    harness.wait_until(|it| it.world.owner_of(b"a") != it.world.owner_of(b"b"));
    harness.advance(Duration::from_secs(5));
    harness.writer.verify(&mut harness.world);
}
