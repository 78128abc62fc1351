//! The commands that replicas serve after `READONLY`.

use crate::harness::{Cluster, Driver};

#[test]
fn object_goes_to_the_primary_after_readonly() {
    let mut cluster = Cluster::new(1, true);
    cluster.add_replica(0);
    let mut net = Driver::new(cluster, |_| {});
    let client = net.connect();
    assert_eq!(
        net.call(client, "READONLY; STRLEN a; OBJECT FREQ a"),
        "OK; a; a"
    );
    assert_eq!(net.cluster.executed, ["1: STRLEN a", "0: OBJECT FREQ a"]);
    assert_eq!(
        net.call(client, "MULTI; OBJECT FREQ a; EXEC"),
        "OK; QUEUED; [a]"
    );
}
