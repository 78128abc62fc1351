//! The client connections and the fault controls of the simulator itself.

use shoal_sim::World;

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
