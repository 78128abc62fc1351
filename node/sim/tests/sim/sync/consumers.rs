//! Change captures, backups and other consumers of the replication stream get only committed data.

use super::*;

const PSYNC: &[u8] = b"PSYNC ? -1\r\n";

fn consumer(world: &mut World, host: HostId, request: &[u8]) -> Connection {
    let client = world.client(host);
    world.send(client, request);
    client
}

/// Returns the bytes that arrive within 200 ms.
fn received(world: &mut World, client: Connection) -> String {
    let mut bytes = Vec::new();
    for _ in 0..20 {
        world.advance_ms(10);
        bytes.extend(world.receive(client));
    }
    String::from_utf8_lossy(&bytes).into_owned()
}

fn streaming(world: &mut World, host: HostId) -> Connection {
    let client = consumer(world, host, PSYNC);
    assert!(received(world, client).contains("REDIS"));
    client
}

#[test]
fn consumer_receives_a_write_only_after_its_commit() {
    for source in [A, C] {
        let mut world = shard("");
        let client = streaming(&mut world, source);
        world.suspend_data_plane(B);
        held(&mut world, A, "SET key pending");
        assert!(!received(&mut world, client).contains("pending"));
        resume(&mut world, B);
        assert!(received(&mut world, client).contains("pending"));
    }
}

#[test]
fn consumer_receives_a_snapshot_only_after_its_commit() {
    for (source, request) in [(A, PSYNC), (C, PSYNC), (A, b"SYNC\r\n")] {
        let mut world = shard("");
        world.suspend_data_plane(B);
        held(&mut world, A, "SET key pending");
        let client = consumer(&mut world, source, request);
        assert_eq!(received(&mut world, client), "");
        resume(&mut world, B);
        assert!(received(&mut world, client).contains("pending"));
    }
}

#[test]
fn consumer_never_receives_a_write_that_a_failover_discards() {
    let mut world = shard("");
    let client = streaming(&mut world, A);
    world.isolate(A);
    held(&mut world, A, "SET key discarded");
    let late = consumer(&mut world, A, PSYNC);
    await_primary(&mut world, &[B, C]);
    world.network_mut().heal();
    until(&mut world, |world| {
        let output = [client, late].map(|it| world.receive(it)).concat();
        assert!(!String::from_utf8_lossy(&output).contains("discarded"));
        !world.is_connected(client) && !world.is_connected(late)
    });
}

#[test]
fn consumer_follows_the_mode_as_it_is_turned_on_and_off() {
    let mut world = plain_cluster(3, 1, "");
    let client = streaming(&mut world, A);
    enable(&mut world, SyncMode::Yes);
    world.suspend_replication(B);
    world.suspend_replication(C);
    held(&mut world, A, "SET key pending");
    assert!(!received(&mut world, client).contains("pending"));
    world.set_sync_replication(SyncMode::No).unwrap();
    assert!(received(&mut world, client).contains("pending"));
}

#[test]
fn consumer_of_a_node_without_slots_does_not_wait() {
    streaming(&mut pair(""), C);
}

#[test]
fn withheld_snapshot_yields_to_the_replica_that_the_commit_needs() {
    let mut world = pair("rdbcompression no\n");
    // The snapshot must not fit in the consumer's queue.
    for key in 0..16 {
        world.run(A, &[&format!("SETRANGE large{key} 1000000 x")]);
    }
    world.kill(B);
    let writer = opted_out(&mut world, A);
    assert_eq!(world.ask(writer, "SET key pending"), OK);
    let client = consumer(&mut world, A, PSYNC);
    assert_eq!(received(&mut world, client), "");
    world.restart_empty(B);
    await_field(&mut world, B, "sync_state", "member");
    assert!(!world.is_connected(client));
}
