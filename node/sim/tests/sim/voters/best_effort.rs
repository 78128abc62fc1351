//! Nodes whose saves of nodes.conf hang, or fail with `cluster-config-save-behavior best-effort`.

use shoal_sim::{HostId, World};

use super::{A, B, C, call, cluster_with_voters, ok};
use crate::support::WorldExt;

fn break_saves(world: &mut World, host: HostId) {
    ok(
        world,
        host,
        "CONFIG SET cluster-config-save-behavior best-effort",
    );
    world.fail_nodes_conf_saves(host, true);
}

fn has_saved(world: &World, host: HostId, text: &str) -> bool {
    world
        .nodes_conf(host)
        .is_some_and(|file| file.contains(text))
}

#[test]
fn node_keeps_serving_if_only_a_minor_change_is_unsaved() {
    let mut world = cluster_with_voters(3, 1);
    break_saves(&mut world, A);
    ok(
        &mut world,
        B,
        "CONFIG SET cluster-announce-hostname renamed",
    );
    world.advance_ms(5000);
    assert!(call(&mut world, A, "CLUSTER SAVECONFIG").starts_with("-ERR error saving"));
    ok(&mut world, A, "SET key value");
    assert!(world.is_primary(A) && !has_saved(&world, A, "renamed"));
    world.fail_nodes_conf_saves(A, false);
    world.wait_for(2000, |world| has_saved(world, A, "renamed"));
}

#[test]
fn replaced_primary_that_cannot_save_refuses_writes_until_it_rejoins() {
    let mut world = cluster_with_voters(3, 1);
    world.wait_for(1000, World::replicas_caught_up);
    break_saves(&mut world, A);
    ok(&mut world, B, "CLUSTER FAILOVER FORCE");
    world.wait_for(10_000, |world| world.is_primary(B));
    world.advance_ms(5000);
    assert!(call(&mut world, A, "SET key stale").starts_with("-CLUSTERDOWN"));
    assert!(call(&mut world, A, "CLUSTER NODES").contains("suspended until it can save"));
    assert!(call(&mut world, A, "INFO").contains("role:"));
    assert!(call(&mut world, A, "BGSAVE").starts_with('+'));
    ok(&mut world, A, "CONFIG SET cluster-blacklist-ttl 5");
    ok(&mut world, B, "SET key value");
    world.fail_nodes_conf_saves(A, false);
    world.wait_for(20_000, |world| world.digest_of(A) == world.digest_of(B));
    assert!(call(&mut world, A, "SET key stale").starts_with("-MOVED"));
}

#[test]
fn voter_that_cannot_save_withholds_its_vote_until_it_can() {
    let mut world = cluster_with_voters(3, 1);
    world.wait_for(1000, World::replicas_caught_up);
    break_saves(&mut world, C);
    world.kill(A);
    world.advance_ms(10_000);
    assert!(world.is_running(C) && !world.is_primary(B) && !world.is_primary(C));
    world.fail_nodes_conf_saves(C, false);
    world.wait_for(20_000, |world| world.is_primary(B) || world.is_primary(C));
}

#[test]
fn replaced_primary_whose_save_hangs_refuses_writes_until_it_rejoins() {
    let mut world = cluster_with_voters(3, 1);
    world.wait_for(1000, World::replicas_caught_up);
    world.suspend_disk(A);
    ok(&mut world, B, "CLUSTER FAILOVER FORCE");
    world.wait_for(10_000, |world| world.is_primary(B));
    world.advance_ms(5000);
    let client = world.client(A);
    assert!(
        world
            .ask(client, "SET key stale")
            .starts_with("-CLUSTERDOWN")
    );
    assert!(world.logged(A, "suspended until it can save"));
    world.resume_disk(A).unwrap();
    for _ in 0..200 {
        assert!(world.ask(client, "SET key stale").starts_with('-'));
        world.advance_ms(1);
    }
    world.wait_for(20_000, World::is_fully_healthy);
    assert!(call(&mut world, A, "SET key stale").starts_with("-MOVED"));
}
