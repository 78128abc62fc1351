//! `SHUTDOWN FAILOVER` and `SHUTDOWN SAFE` in the data plane. Tests with a cluster are in
//! `shoal-sim`.

use shoal_core::ClientId;
use shoal_slots::SlotSet;

use crate::support::{Rig, assert_contains, encode, node, split_cluster, whole_cluster};

const REFUSED: &str = "-ERR Errors trying to SHUTDOWN. Check logs.\r\n";

/// Returns a primary of all slots, a client, and a replica that lacks the last write.
fn primary_with_lagging_replica() -> (Rig, ClientId, ClientId) {
    let rig = Rig::cluster(whole_cluster(), "repl-diskless-sync no\nsave \"\"");
    let (mut rig, [client, replica]) = rig.with_clients();
    rig.ask(
        replica,
        &format!("REPLCONF set-cluster-node-id {}", node(1).id),
    );
    rig.ask(replica, "PSYNC ? -1");
    rig.advance_ms(200);
    rig.read_bytes(replica);
    rig.ask(replica, "REPLCONF ACK 0");
    rig.ask(client, "SET k 1");
    (rig, client, replica)
}

/// A replica reports `master_link_status:up` before its primary receives its first `REPLCONF ACK`.
/// A `SHUTDOWN FAILOVER` in that interval must wait for the replica, not report that there is none.
#[test]
fn shutdown_failover_waits_for_a_replica_that_is_just_finishing_its_full_sync() {
    let mut rig = Rig::cluster(whole_cluster(), "repl-diskless-sync-delay 0\nsave \"\"");
    let (admin, replica) = (rig.client(), rig.client());
    rig.ask(replica, "REPLCONF capa eof capa psync2");
    let introduction = format!("REPLCONF set-cluster-node-id {}", node(1).id);
    rig.expect(replica, &introduction, "+OK\r\n");
    rig.ask(replica, "PSYNC ? -1");
    rig.advance_ms(200);
    rig.read_bytes(replica);
    rig.expect_contains(admin, "INFO replication", "state=send_bulk");

    rig.ask(admin, "SHUTDOWN FAILOVER");
    assert!(!rig.logged("Unable to find a replica"), "{:?}", rig.log);
    let mut stream = rig.ask(replica, "REPLCONF ACK 0");
    stream += &rig.read(replica);
    assert_contains(&stream, "FORCE\r\n$9\r\nREPLICAID");
}

#[test]
fn shutdown_safe_on_primary_with_slots_is_refused_without_pausing_writes() {
    let (mut rig, client, _) = primary_with_lagging_replica();
    let requests = ["SHUTDOWN SAFE", "shutdown nosave safe", "SET k 2"].map(encode);
    let replies = rig.send(client, &requests.concat());
    assert_eq!(replies, format!("{REFUSED}{REFUSED}+OK\r\n"));
    assert!(rig.logged("primary with slots") && !rig.has_exited());
    rig.expect(client, "SHUTDOWN SAFE ABORT", "-ERR syntax error\r\n");
}

#[test]
fn shutdown_safe_exits_if_forced_or_node_has_no_slots() {
    let no_slots = split_cluster(&SlotSet::new(), Some(&SlotSet::full()));
    for (rig, command) in [
        (
            Rig::cluster(whole_cluster(), ""),
            "SHUTDOWN NOSAVE SAFE FORCE",
        ),
        (Rig::cluster(no_slots, ""), "SHUTDOWN NOSAVE SAFE"),
        (Rig::standalone(""), "SHUTDOWN NOSAVE SAFE"),
    ] {
        let (mut rig, [client]) = rig.with_clients();
        rig.expect(client, command, "");
        assert!(rig.has_exited(), "{command}: {:?}", rig.log);
    }
}

#[test]
fn shutdown_safe_failover_now_with_lagging_replica_is_refused_without_failover_command() {
    let (mut rig, client, replica) = primary_with_lagging_replica();
    let requests = ["SHUTDOWN SAFE FAILOVER NOW", "SET k 2"].map(encode);
    let replies = rig.send(client, &requests.concat());
    assert_eq!(replies, format!("{REFUSED}+OK\r\n"));
    assert!(!rig.read(replica).contains("REPLICAID"));
    assert!(!rig.has_exited());
}
