//! `cluster-start-unsharded`, in new clusters and in existing ones.

use shoal_sim::{HostId, Loss, World};

use super::autopilot::{await_detail, await_idle, conf, drain, is_listed, leader, sizes, start};
use super::{await_founded, cluster, field, founded, text, unfounded, wait_for};
use crate::support::WorldExt;

const OPTION: &str = "\ncluster-start-unsharded yes\nappendonly yes\nrepl-diskless-sync-delay 0\n";

/// Waits until all running nodes have this shared number of shards, and checks their databases.
#[track_caller]
fn expect(world: &mut World, unsharded: &str, shards: &str) {
    for host in world.hosts() {
        if world.is_running(host) {
            wait_for(world, &format!("{shards} shards"), |it| {
                field(it, host, "cluster_settings_pending").is_none()
                    && text(it, host, &["CONFIG", "GET", "cluster-autopilot-shards"])
                        .ends_with(shards)
            });
            let found = field(world, host, "cluster_unsharded_databases");
            assert_eq!(found.unwrap_or_default(), unsharded);
        }
    }
}

/// Restarts the first `count` nodes together, with `lines`.
fn restart(world: &mut World, count: usize, lines: &str) {
    let hosts = &world.hosts()[..count];
    for host in hosts {
        world.crash(*host, Loss::Nothing);
        world.append_conf(*host, lines);
    }
    world.restart_all(hosts);
}

fn reset_voters(world: &mut World, count: usize) {
    let hosts = &world.hosts()[..count];
    for host in hosts {
        assert_eq!(text(world, *host, &["CLUSTER", "RESETVOTERS"]), "OK");
    }
    world.advance_ms(3000);
    world.add_voters(&hosts[..3]).unwrap();
    world.advance_ms(3000);
}

#[test]
fn replacing_a_machine_of_a_new_cluster_adds_no_shard() {
    let mut world = founded(1, 4, 3, &conf(OPTION));
    start(&mut world, [3]);
    await_detail(&mut world, "at its target", |it| sizes(it) == [4]);
    expect(&mut world, "0-15", "1");
    let old = drain(&mut world, HostId(0));
    wait_for(&mut world, "the drain", |it| !is_listed(it, old));
    assert_eq!(sizes(&world), [3]);
}

#[test]
#[ignore = "slow"]
fn new_cluster_follows_the_other_options() {
    for (line, unsharded, shards) in [
        ("cluster-autopilot-shards 1", "0-15", 1),
        ("cluster-autopilot-shards 2", "1-15", 2),
        ("cluster-databases 4", "0-3", 1),
        ("cluster-databases 1", "0", 1),
        ("cluster-unsharded-databases 0,20", "0,20", 1),
        ("sentinel-port 26379", "", 1),
        ("cluster-allow-cross-slot-keys yes", "", 1),
    ] {
        let mut world = founded(1, 4, 4, &format!("{OPTION}{line}"));
        expect(&mut world, unsharded, &shards.to_string());
        assert_eq!(sizes(&world).len(), shards, "{line}");
    }
}

#[test]
fn arbiter_founds_the_cluster_with_the_shards_of_the_other_founders() {
    let has_led = (1..30).any(|seed| {
        let mut world = unfounded(seed, 5, 5, OPTION);
        for host in world.hosts() {
            let lines = ["\ncluster-arbiter yes\n", "\ncluster-autopilot-shards 2\n"];
            world.append_conf(host, lines[usize::from(host.0 > 0)]);
        }
        start(&mut world, 0..5);
        await_founded(&mut world);
        expect(&mut world, "1-15", "2");
        leader(&world) == HostId(0)
    });
    assert!(has_led);
}

#[test]
fn member_without_the_databases_delays_clients_only_while_it_runs() {
    let mut world = unfounded(1, 4, 4, OPTION);
    world.append_conf(HostId(3), "\ncluster-start-unsharded no\n");
    start(&mut world, 0..4);
    world.advance_ms(10_000);
    let host = leader(&world);
    let refusal = text(&mut world, host, &["PING"]);
    assert!(refusal.contains("cluster-databases is only 1"), "{refusal}");
    for host in 0..3 {
        assert!(text(&mut world, HostId(host), &["PING"]).starts_with("-LOADING"));
    }
    world.kill(HostId(3));
    await_founded(&mut world);
    expect(&mut world, "0-15", "1");
}

#[test]
#[ignore = "slow"]
fn founding_continues_without_its_leader_and_serves_no_client_early() {
    for delay in (0..).step_by(4) {
        let mut world = unfounded(1, 5, 5, OPTION);
        start(&mut world, 0..5);
        let has_settings = |it: String| it != "0";
        while !field(&mut world, HostId(0), "cluster_settings_version").is_some_and(has_settings) {
            world.advance_ms(1);
        }
        world.advance_ms(delay);
        let was_prepared = field(&mut world, HostId(0), "cluster_unsharded_databases").is_some();
        for host in world.hosts() {
            let serves = text(&mut world, host, &["PING"]) == "PONG";
            assert!(!serves || field(&mut world, host, "cluster_unsharded_databases").is_some());
        }
        world.crash(leader(&world), Loss::Unsynced);
        await_founded(&mut world);
        expect(&mut world, "0-15", "1");
        assert_eq!(sizes(&world), [4]);
        if was_prepared {
            break;
        }
    }
}

#[test]
#[ignore = "slow"]
fn new_cluster_keeps_one_shard_when_its_voters_or_settings_start_over() {
    let mut world = founded(1, 5, 5, &conf(OPTION));
    await_idle(&mut world);
    reset_voters(&mut world, 5);
    expect(&mut world, "0-15", "1");

    let off = "\ncluster-managed no\ncluster-autopilot no\ncluster-founders \"\"\n";
    restart(&mut world, 5, off);
    world.advance_ms(3000);
    // The last node prevents shared settings, so the autopilot has only the files.
    let on = "\ncluster-managed yes\ncluster-autopilot yes\n";
    restart(&mut world, 4, on);
    world.advance_ms(60_000);
    assert_eq!(sizes(&world), [5]);
    restart(&mut world, 5, on);
    expect(&mut world, "0-15", "1");
}

#[test]
fn existing_empty_cluster_keeps_its_layout_and_its_growth() {
    let mut world = founded(1, 4, 3, &conf("appendonly yes"));
    restart(&mut world, 3, OPTION);
    await_founded(&mut world);
    reset_voters(&mut world, 3);
    world.append_conf(HostId(3), OPTION);
    start(&mut world, [3]);
    await_detail(&mut world, "at its target", |it| sizes(it) == [2, 2]);
    expect(&mut world, "", "auto");
}

#[test]
fn cluster_that_an_operator_has_created_stays_sharded() {
    expect(&mut cluster(1, 3, 1, OPTION), "", "auto");
}
