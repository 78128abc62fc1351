//! `SHUTDOWN FAILOVER`: a primary lets a replica take over before it ends.

use crate::support;

use core::time::Duration;

use shoal_slots::Role;
use support::town::{IDS, Town, town, town_with};
use support::{Rig, whole_cluster};

fn is_primary(town: &Town, n: usize) -> bool {
    town.members[n].control.gossip().my_role() == Role::Primary
}

fn owner_of_slot_0(town: &Town, n: usize) -> Option<String> {
    let slot = shoal_slots::Slot::new(0).expect("a slot");
    let owner = town.members[n].control.gossip().slot_owner(slot);
    owner.map(|id| id.to_string())
}

#[test]
fn a_replica_takes_over_before_the_end_and_has_every_write() {
    let mut town = town(&[0]);
    for n in 0..50 {
        town.command(0, &format!("SET {{la2}}{n} {n}"));
    }
    let (admin, writer, reader) = (town.client(0), town.client(0), town.client(0));
    assert_eq!(town.ask(0, admin, "SHUTDOWN FAILOVER"), "");
    assert_eq!(town.ask(0, writer, "SET {la2}0 late"), "", "held back");
    assert_eq!(town.ask(0, reader, "GET {la2}0"), "$1\r\n0\r\n");
    let took = town.until(5000, |town| town.members[0].ended);
    let took = took.unwrap_or_else(|| panic!("{:?}", town.members[0].log));
    assert!(took < Duration::from_millis(50), "{took:?}");
    assert!(is_primary(&town, 3) && !is_primary(&town, 0));
    assert_eq!(town.read(0, writer), "-MOVED 0 127.0.0.1:21203\r\n");
    town.crash(0);
    assert_eq!(town.command(3, "DBSIZE"), ":50\r\n");
    assert_eq!(town.command(3, "SET {la2}0 1"), "+OK\r\n");
}

#[test]
fn who_has_everything_first_is_chosen() {
    let mut town = town_with(&[0, 0], "cluster-migration-barrier 2\n");
    town.members[3].stuck = true;
    town.command(0, "SET la2 1");
    town.command(0, "SHUTDOWN FAILOVER");
    let ended = town.until(5000, |town| town.members[0].ended);
    ended.unwrap_or_else(|| panic!("{:?}", town.members[0].log));
    assert!(is_primary(&town, 4));
    assert_eq!(town.command(4, "GET la2"), "$1\r\n1\r\n");
}

/// Both may ask at any moment: there is one new primary, and the node ends soon.
#[test]
fn an_operator_who_wants_a_failover_at_the_same_time_is_no_hindrance() {
    for asked in [3, 4] {
        for lead in -8..=8i64 {
            let mut town = town_with(&[0, 0], "cluster-migration-barrier 2\n");
            town.command(0, "SET la2 1");
            let steps = [
                (0, "SHUTDOWN FAILOVER", lead.max(0)),
                (asked, "CLUSTER FAILOVER", (-lead).max(0)),
            ];
            let mut passed = 0;
            let mut steps = steps.to_vec();
            steps.sort_by_key(|(_, _, at)| *at);
            for (n, command, at) in steps {
                town.advance_ms(u64::try_from(at - passed).expect("sorted"));
                passed = at;
                town.command(n, command);
            }
            let ended = town.until(5000, |town| town.members[0].ended);
            let took = ended.unwrap_or_else(|| panic!("{lead}: {:?}", town.members[0].log));
            assert!(took < Duration::from_millis(200), "{lead}: {took:?}");
            town.crash(0);
            town.advance_ms(1000);
            let winner = if is_primary(&town, 3) { 3 } else { 4 };
            for n in 1..5 {
                let owner = owner_of_slot_0(&town, n);
                assert_eq!(owner.as_deref(), Some(IDS[winner]), "{asked} {lead} {n}");
            }
            assert_eq!(town.command(winner, "GET la2"), "$1\r\n1\r\n");
        }
    }
}

#[test]
fn what_is_taken_back_too_late_costs_the_role_but_no_write() {
    let mut town = town(&[0]);
    let writer = town.client(0);
    town.command(0, "SHUTDOWN FAILOVER");
    assert_eq!(town.command(0, "SHUTDOWN ABORT"), "+OK\r\n");
    assert_eq!(town.ask(0, writer, "SET la2 1"), "", "still held back");
    let taken = town.until(1000, |town| is_primary(town, 3) && !is_primary(town, 0));
    taken.unwrap_or_else(|| panic!("{:?}", town.members[0].log));
    assert_eq!(town.read(0, writer), "-MOVED 0 127.0.0.1:21203\r\n");
    town.advance_ms(20_000);
    assert!(!town.members[0].ended);
    // Nobody can take over: it goes on as the primary that it was.
    for n in [1, 2] {
        town.crash(n);
    }
    let writer = town.client(3);
    town.command(3, "SHUTDOWN FAILOVER");
    town.command(3, "SHUTDOWN ABORT");
    town.ask(3, writer, "SET la2 2");
    town.advance_ms(11_000);
    assert!(!town.members[3].ended && is_primary(&town, 3));
    assert!(!town.read(3, writer).is_empty());
}

#[test]
fn without_a_replica_it_ends_all_the_same() {
    let mut town = town(&[0]);
    // Node 1 has none, and node 3 is one.
    for n in [1, 3] {
        town.command(n, "SHUTDOWN FAILOVER");
        let ended = town.until(100, |town| town.members[n].ended);
        ended.unwrap_or_else(|| panic!("{:?}", town.members[n].log));
    }
    assert!(town.members[1].logged("Unable to find a replica"));
    assert!(!town.members[3].logged("Unable to find a replica"));
}

#[test]
fn without_a_majority_nobody_takes_over_and_it_ends_after_a_while() {
    let mut town = town(&[0]);
    town.crash(1);
    town.crash(2);
    let writer = town.client(0);
    town.command(0, "SHUTDOWN FAILOVER");
    town.ask(0, writer, "SET la2 1");
    town.advance_ms(4000);
    assert!(!town.members[0].ended);
    town.advance_ms(2000);
    assert!(town.members[0].ended);
    assert!(town.members[0].logged("No replica has taken over in time"));
}

/// A replica reports `master_link_status:up` before its primary receives the first acknowledgment.
#[test]
fn shutdown_failover_before_first_ack_waits_for_replica() {
    let mut rig = Rig::cluster(whole_cluster(), "repl-diskless-sync-delay 0\nsave \"\"");
    let (admin, replica) = (rig.client(), rig.client());
    rig.ask(replica, "REPLCONF capa eof capa psync2");
    let introduction = format!("REPLCONF set-cluster-node-id {}", IDS[3]);
    assert_eq!(rig.ask(replica, &introduction), "+OK\r\n");
    rig.ask(replica, "PSYNC ? -1");
    rig.advance_ms(200);
    rig.read_bytes(replica);
    let info = rig.ask(admin, "INFO replication");
    assert!(info.contains("state=send_bulk"), "{info}");

    rig.ask(admin, "SHUTDOWN FAILOVER");
    assert!(!rig.logged("Unable to find a replica"), "{:?}", rig.log);
    let mut stream = rig.ask(replica, "REPLCONF ACK 0");
    stream += &rig.read(replica);
    assert!(stream.contains("REPLICAID"), "{stream}");
}
