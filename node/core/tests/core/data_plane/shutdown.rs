//! `SHUTDOWN FAILOVER` in the data plane. Tests with a cluster are in `shoal-sim`.

use crate::support::{Rig, node, whole_cluster};

/// A replica reports `master_link_status:up` before its primary receives its first `REPLCONF ACK`.
/// A `SHUTDOWN FAILOVER` in that interval must wait for the replica, not report that there is none.
#[test]
fn shutdown_failover_waits_for_a_replica_that_is_just_finishing_its_full_sync() {
    let mut rig = Rig::cluster(whole_cluster(), "repl-diskless-sync-delay 0\nsave \"\"");
    let (admin, replica) = (rig.client(), rig.client());
    rig.ask(replica, "REPLCONF capa eof capa psync2");
    let introduction = format!("REPLCONF set-cluster-node-id {}", node(1).id);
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
