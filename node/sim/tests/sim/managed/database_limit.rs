//! Shards whose nodes have different numbers of databases, as during an upgrade.

use core::time::Duration;

use shoal_sim::{HostId, Loss, World};

use super::{cluster, text, text_on, wait_for};

fn restart_with(world: &mut World, host: HostId, count: u32) {
    world.crash(host, Loss::Nothing);
    world.append_conf(host, &format!("cluster-databases {count}\n"));
    world.restart(host).unwrap();
}

#[test]
fn database_that_a_replica_lacks_is_closed_until_all_have_it() {
    let mut world = cluster(1, 3, 1, "appendonly yes\ncluster-replica-no-failover yes\n");
    let primary = world.owner_of(b"k").unwrap();
    restart_with(&mut world, primary, 4);
    wait_for(&mut world, "a write", |world| {
        text(world, primary, &["SET", "k", "v"]) == "OK"
    });
    let client = world.connect(primary).unwrap();
    for command in [
        &["SELECT", "1"][..],
        &["MOVE", "k", "1"],
        &["COPY", "k", "k", "DB", "1"],
        &["EVAL", "redis.call('SELECT', 1)", "0"],
    ] {
        let reply = text_on(&mut world, client, command);
        assert!(reply.contains("DB index is out of range"), "{reply}");
    }
    for host in world.hosts().into_iter().filter(|host| *host != primary) {
        assert_ne!(text(&mut world, primary, &["SELECT", "1"]), "OK");
        restart_with(&mut world, host, 4);
    }
    wait_for(&mut world, "the database", |world| {
        text(world, primary, &["SELECT", "1"]) == "OK"
    });
}

#[test]
fn quick_restart_of_a_replica_with_fewer_databases_closes_them() {
    let lines = "appendonly yes\ncluster-replica-no-failover yes\ncluster-databases 4\n";
    let mut world = cluster(2, 3, 1, lines);
    let primary = world.owner_of(b"k").unwrap();
    world.run_for(Duration::from_secs(5)).unwrap();
    assert_eq!(text(&mut world, primary, &["SELECT", "1"]), "OK");
    let replica = world.hosts().into_iter().find(|host| *host != primary);
    restart_with(&mut world, replica.unwrap(), 1);
    wait_for(&mut world, "the limit", |world| {
        text(world, primary, &["SELECT", "1"]).contains("DB index is out of range")
    });
}

#[test]
fn client_that_has_selected_a_database_cannot_write_once_a_replica_lacks_it() {
    let lines = "appendonly yes\ncluster-replica-no-failover yes\ncluster-databases 4\n";
    let mut world = cluster(3, 3, 1, lines);
    let primary = world.owner_of(b"k").unwrap();
    world.run_for(Duration::from_secs(5)).unwrap();
    let client = world.connect(primary).unwrap();
    assert_eq!(text_on(&mut world, client, &["SELECT", "1"]), "OK");
    let replica = world.hosts().into_iter().find(|host| *host != primary);
    restart_with(&mut world, replica.unwrap(), 1);
    wait_for(&mut world, "the limit", |world| {
        text(world, primary, &["SELECT", "1"]).contains("DB index is out of range")
    });
    let script = ["EVAL", "return redis.call('SET', KEYS[1], 'v')", "1", "k"];
    for command in [&["SET", "k", "v"][..], &script] {
        let reply = text_on(&mut world, client, command);
        assert!(reply.contains("DB index is out of range"), "{reply}");
    }
    assert_eq!(text_on(&mut world, client, &["EXISTS", "k"]), "0");
    assert_eq!(text_on(&mut world, client, &["SELECT", "0"]), "OK");
    assert_eq!(text_on(&mut world, client, &["SET", "k", "v"]), "OK");
}
