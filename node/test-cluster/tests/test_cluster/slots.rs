//! Slot moves.

use redis::Commands;
use shoal_test_cluster::ErrorKind::{InvalidInput, InvalidState, Rejected};
use shoal_test_cluster::slot_of;

use crate::support::*;

#[test]
fn slots_of_several_owners_move_with_their_keys_and_can_move_back() {
    let cluster = start();
    let mut redis = cluster_client(&cluster);
    for number in 0..1000 {
        let () = redis.set(number, number).unwrap();
    }
    let (first, second) = (cluster.nodes()[0], cluster.nodes()[1]);
    for target in [second, second, first] {
        cluster.move_slots(0..=16383, target).unwrap();
        assert_eq!(try_send(target, "DBSIZE"), Ok(1000));
        let replica = cluster.replicas_of(target).unwrap()[0];
        assert_eq!(try_send(replica, "DBSIZE"), Ok(1000));
    }
    let drained = cluster.nodes()[2];
    assert_error(cluster.failover(drained), InvalidState, "owns no slots");
    for number in 0..1000 {
        assert_eq!(redis.get(number), Ok(number));
    }
}

#[test]
fn slot_that_moves_back_and_forth_under_load_loses_no_write() {
    let cluster = start();
    let (mut redis, slot) = (cluster_client(&cluster), slot_of("a"));
    std::thread::scope(|scope| {
        let moves = scope.spawn(|| {
            for target in cluster.nodes()[..3].repeat(2) {
                cluster.move_slots(slot..=slot, target).unwrap();
                assert_eq!(cluster.primary_of("a").unwrap(), target);
            }
        });
        for number in (1..).take_while(|_| !moves.is_finished()) {
            assert_eq!(redis.incr("a", 1), Ok(number));
        }
    });
}

#[test]
fn failed_migration_returns_the_reason_and_leaves_the_slot_with_its_owner() {
    let cluster = start();
    let (target, source, slot) = (cluster.nodes()[0], cluster.nodes()[2], slot_of("a"));
    send(source, "SET a 1");
    send(target, "CONFIG SET maxmemory 1");
    assert_error(cluster.move_slots(slot..=slot, target), Rejected, "OOM");
    assert_eq!(send(source, "GET a"), "1");
    send(target, "CONFIG SET maxmemory 0");
    cluster.move_slots(slot..=slot, target).unwrap();
    assert_eq!(send(target, "GET a"), "1");
}

#[test]
fn move_with_an_invalid_range_or_an_unavailable_node_returns_an_error() {
    let cluster = start();
    let [source, target, replica] = [0, 1, 3].map(|index| cluster.nodes()[index]);
    assert_error(cluster.move_slots(0..=16384, target), InvalidInput, "16383");
    let (first, last) = (9, 0);
    assert_error(
        cluster.move_slots(first..=last, target),
        InvalidInput,
        "empty",
    );
    assert_error(cluster.move_slots(0..=9, replica), InvalidState, "replica");
    cluster.kill(replica).unwrap();
    cluster.kill(source).unwrap();
    assert_error(cluster.move_slots(0..=9, target), InvalidState, "slot 0");
    assert_error(cluster.move_slots(0..=9, source), InvalidState, "is down");
}
