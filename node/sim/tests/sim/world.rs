//! The client connections and the fault controls of the simulator itself.

use core::time::Duration;

use shoal_sim::{Options, World};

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
