//! Nodes that run after the cluster has forgotten them.

use super::*;
use crate::support::{self, OK};

const AUTH: &str = "cluster-auth require\ncluster-auth-secret 0123456789abcdef\n";

fn shard(conf: &str) -> World {
    let mut world = preconfigured(1, 3, 1, &format!("appendonly yes\n{conf}"));
    world.add_voters(&[A, B, C]).unwrap();
    ok(&mut world, A, "SET k old");
    world.advance_ms(2000);
    world
}

/// Makes the primary A fail, waits for its replacement, and removes it from the cluster.
fn replace_and_forget(world: &mut World, fault: fn(&mut World, HostId)) {
    let old = id(world, A);
    fault(world, A);
    world.wait_for(20_000, |world| world.is_primary(B) || world.is_primary(C));
    ok(world, B, &format!("CLUSTER DELVOTER {old}"));
    world.advance_ms(500);
    for host in [B, C] {
        ok(world, host, &format!("CLUSTER FORGET {old}"));
    }
}

#[track_caller]
fn assert_refuses_writes(world: &mut World) {
    for _ in 0..200 {
        world.advance_ms(50);
        fails(world, A, "SET k stale", "CLUSTERDOWN");
    }
}

#[test]
fn forgotten_primary_serves_nothing_after_a_restart() {
    for conf in ["cluster-allow-reads-when-down yes\n", AUTH] {
        let mut world = shard(conf);
        replace_and_forget(&mut world, World::kill);
        world.restart(A).unwrap();
        assert_refuses_writes(&mut world);
        fails(&mut world, A, "GET k", "CLUSTERDOWN");
        assert!(world.logged(A, "too few voting nodes know this node"));

        for host in [B, C] {
            ok(&mut world, host, &format!("CLUSTER MEET {A} 7000"));
        }
        world.wait_for(90_000, |world| {
            !world.is_primary(A) && world.is_fully_healthy()
        });
    }
}

#[test]
fn forgotten_primary_serves_nothing_after_a_partition() {
    let mut world = shard("");
    replace_and_forget(&mut world, World::isolate);
    world.network_mut().heal();
    assert_refuses_writes(&mut world);
}

#[test]
fn forgotten_primary_serves_nothing_before_the_voters_answer() {
    let mut world = shard("");
    replace_and_forget(&mut world, World::kill);
    world.isolate(A);
    // Otherwise the wait for its replicas would keep A down as well.
    world.append_conf(A, "cluster-lost-data-patience 0\n");
    world.append_conf(A, "cluster-node-timeout 15000\n");
    world.restart(A).unwrap();
    assert_refuses_writes(&mut world);
}

#[test]
fn forgotten_primary_without_voters_serves_nothing() {
    let mut world = support::cluster(&[]);
    for host in [B, C] {
        ok(
            &mut world,
            host,
            &format!("CLUSTER FORGET {}", support::id(A)),
        );
    }
    world.advance_ms(2000);
    fails(&mut world, A, "SET la2 stale", "CLUSTERDOWN");
}

#[test]
fn member_keeps_serving_while_its_links_authenticate_again() {
    let mut world = shard(&format!("{AUTH}enable-debug-command yes\n"));
    for host in [B, C] {
        let command = format!("DEBUG CLUSTERLINK KILL ALL {}", id(&world, host));
        assert_eq!(world.cmd(A, &command), OK);
    }
    for _ in 0..100 {
        world.advance_ms(10);
        ok(&mut world, A, "SET k v");
    }
}

#[test]
fn forgotten_replica_refuses_the_reads_of_sentinel_clients() {
    let mut world = cluster_with_voters(4, 1);
    world.reboot_with(D, "sentinel-port 26379\n");
    world.wait_for(20_000, World::is_fully_healthy);
    assert_eq!(world.cmd(D, "GET k"), "$-1\r\n");
    let forget = format!("CLUSTER FORGET {}", id(&world, D));
    for host in [A, B, C] {
        ok(&mut world, host, &forget);
    }
    world.advance_ms(2000);
    assert!(world.cmd(D, "GET k").starts_with('-'));
}
