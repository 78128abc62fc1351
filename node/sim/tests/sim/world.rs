//! The client connections and the fault controls of the simulator itself.

use core::time::Duration;

use shoal_sim::{Loss, Options, World};

use crate::support::*;

#[test]
fn simulated_connection_supports_transactions_and_binary_values() {
    let mut world = cluster(&[]);
    let client = world.client(A);
    assert_eq!(world.ask(client, "MULTI"), OK);
    world.send(client, b"*3\r\n$3\r\nSET\r\n$3\r\nla2\r\n$3\r\n\xff");
    assert_eq!(world.read(client), "");
    world.send(client, b"\0\n\r\nGET la2\r\nEXEC\r\n");
    let replies = b"+QUEUED\r\n+QUEUED\r\n*2\r\n+OK\r\n$3\r\n\xff\0\n\r\n";
    assert_eq!(world.receive(client), replies);
}

#[test]
fn simulated_client_can_read_replies_sent_before_its_connection_closed() {
    let mut world = cluster(&[]);
    let (quitting, old) = (world.client(A), world.client(A));
    assert_eq!(world.ask(quitting, "QUIT"), OK);
    assert!(!world.is_connected(quitting) && world.is_connected(old));

    world.send(old, b"PING\r\n");
    world.kill(A);
    assert_eq!(world.connect(A), None);
    world.restart_empty(A);
    let new = world.client(A);
    assert!(!world.is_connected(old));
    assert_eq!(world.ask(old, "ECHO lost"), "+PONG\r\n");
    assert_eq!(world.read(new), "");
}

#[test]
fn suspended_node_catches_up_on_commands_and_replication_when_it_is_resumed() {
    let mut world = cluster(&[A]);
    let client = world.client(D);
    world.suspend_data_plane(D);
    assert_eq!(world.ask(client, "PING"), "");
    assert_eq!(world.cmd(A, "SET la2 1"), OK);
    world.advance_ms(100);
    assert_ne!(world.digest_of(D), world.digest_of(A));
    world.resume_data_plane(D).unwrap();
    assert_eq!(world.read(client), "+PONG\r\n");
    assert_eq!(world.digest_of(D), world.digest_of(A));
}

#[test]
fn suspended_process_is_replaced_by_its_replica_and_follows_it_when_resumed() {
    let mut world = cluster(&[A]);
    let client = world.client(A);
    world.suspend_process(A);
    world.resume_data_plane(A).unwrap();
    assert_eq!(world.ask(client, "PING"), "");
    let limit = Duration::from_secs(60);
    let replaced = |world: &World| world.owner_of(b"la2") == Some(D);
    world.run_until(limit, replaced).unwrap();
    assert!(world.gossip(A).unwrap().myself().is_primary());

    world.resume_process(A).unwrap();
    assert_eq!(world.read(client), "+PONG\r\n");
    let demoted = |world: &World| world.gossip(A).unwrap().myself().is_replica();
    world.run_until(limit, demoted).unwrap();
}

#[test]
fn suspended_replication_delays_writes_and_acknowledgments_but_not_the_bus() {
    let mut world = cluster(&[A]);
    let client = world.client(A);
    world.suspend_replication(D);
    assert_eq!(world.ask(client, "SET la2 1"), OK);
    assert_eq!(world.ask(client, "WAIT 1 0"), "");
    world.advance_ms(5000);
    assert!(world.is_fully_healthy());
    assert_ne!(world.digest_of(D), world.digest_of(A));
    let replica = world.replication_info(A, "slave0").unwrap();
    assert!(
        replica.contains("lag=5") || replica.contains("lag=6"),
        "{replica}"
    );

    world.resume_replication(D).unwrap();
    world.advance_ms(100);
    assert_eq!(world.read(client), ":1\r\n");
}

#[test]
fn reset_replication_link_is_followed_by_a_partial_resync() {
    let mut world = cluster(&[A]);
    world.reset_replication_link(D).unwrap();
    assert!(!world.is_in_sync(D));
    world.wait_for(5000, World::is_fully_healthy);
    assert!(world.cmd(A, "INFO stats").contains("sync_partial_ok:1"));
}

#[test]
fn suspended_data_inbox_delays_only_replies_from_the_control_plane() {
    let mut world = cluster(&[]);
    let client = world.client(A);
    world.suspend_data_inbox(A);
    world.send(client, b"CLUSTER SAVECONFIG\r\n");
    world.advance_ms(100);
    assert_eq!(world.read(client), "");
    assert_eq!(world.cmd(A, "SET la2 1"), OK);
    world.resume_data_inbox(A).unwrap();
    assert_eq!(world.read(client), OK);
}

#[test]
fn failing_nodes_conf_volume_leaves_other_files_writable() {
    let mut world = cluster(&[]);
    world.fail_nodes_conf_saves(A, true);
    assert_eq!(world.run(A, &["SAVE"]), OK);
    assert_ne!(
        world.command(A, &["CLUSTER", "SAVECONFIG"]).unwrap(),
        OK.as_bytes()
    );
}

#[test]
fn slow_restart_loads_in_virtual_time() {
    let mut world = cluster(&[]);
    world.run(A, &["MSET {la2}a 1 {la2}b 2 {la2}c 3", "SAVE"]);
    let digest = world.digest_of(A);
    world.crash(A, Loss::Nothing);
    world.restart_slowly(A, Duration::from_millis(100)).unwrap();
    world.advance_ms(150);
    assert!(world.cmd(A, "DBSIZE").starts_with("-LOADING"));
    world.wait_for(500, |world| world.digest_of(A) == digest);
}

#[test]
fn machine_loses_only_the_chosen_files() {
    let mut world = cluster(&[]);
    world.run(A, &["SAVE"]);
    world.lose_power(A);
    world.lose_files(A, |path| path == "nodes.conf");
    assert!(world.nodes_conf(A).is_none() && !world.files(A).is_empty());
    world.lose_files(A, |_| true);
    assert_eq!(world.files(A), []);
}

#[test]
fn forget_node_reports_whether_every_node_has_forgotten_it() {
    let mut world = cluster(&[A, B]);
    let (replica, primary) = (world.id_of(D).unwrap(), world.id_of(B).unwrap());
    world.kill(D);
    assert_eq!(world.forget_node(replica), Ok(true));
    // A replica refuses to forget its primary.
    assert_eq!(world.forget_node(primary), Ok(false));
}

#[test]
fn loopback_world_reports_the_given_ports_and_wall_clock() {
    let (options, start) = (Options::default(), Duration::from_secs(1_800_000_000));
    let mut world = World::on_loopback(1, options, 2, &[40001, 40002], start).unwrap();
    let limit = Duration::from_secs(60);
    world.run_until(limit, World::is_fully_healthy).unwrap();
    assert_eq!(world.cmd(A, "GET foo"), "-MOVED 12182 127.0.0.1:40002\r\n");
    world.tick(Duration::from_millis(1), start * 2).unwrap();
    assert!(world.cmd(A, "TIME").contains("\r\n3600000000\r\n"));
}

/// The `World` is also dropped on that thread.
#[test]
fn simulated_cluster_still_runs_scripts_after_moving_to_another_thread() {
    let mut world = cluster(&[A]);
    let eval = |world: &mut World| {
        let reply = world.command(
            A,
            &["EVAL", "return redis.call('incr', KEYS[1])", "1", "la2"],
        );
        world.advance_ms(100);
        assert_eq!(world.digest_of(D), world.digest_of(A));
        reply.unwrap()
    };
    assert_eq!(eval(&mut world), b":1\r\n");
    let moved = move || eval(&mut { world });
    let reply = std::thread::scope(|scope| scope.spawn(moved).join().unwrap());
    assert_eq!(reply, b":2\r\n");
}
