//! The figures of `INFO` that are not a sum over the primaries.

use shoal_proxy::ConnectionId;

use crate::harness::{Cluster, Driver, Fault};
use crate::shoal;

/// Returns the fields of `INFO`, separated by spaces.
fn fields(net: &mut Driver, client: ConnectionId) -> String {
    let text = net.call(client, "INFO stats errorstats replication");
    Vec::from_iter(text.lines().filter(|line| line.contains(':'))).join(" ")
}

#[test]
fn connected_slaves_is_the_minimum_over_the_primaries_without_addresses() {
    let mut net = shoal();
    let client = net.client();
    let replies = [
        "$48\r\n# Replication\r\nconnected_slaves:2\r\nslave0:ip=a\r\n\r\n",
        "$48\r\n# Replication\r\nconnected_slaves:1\r\nslave0:ip=b\r\n\r\n",
        "$48\r\n# Replication\r\nconnected_slaves:3\r\nslave0:ip=c\r\n\r\n",
    ];
    for (node, reply) in net.cluster.nodes.iter_mut().zip(replies) {
        node.always("INFO", Fault::Reply(reply));
    }
    assert_eq!(fields(&mut net, client), "connected_slaves:1");
}

#[test]
fn own_connections_and_errors_count_until_config_resetstat() {
    let mut net = Driver::new(Cluster::new(2, true), |config| config.max_clients = 1);
    let reply = "$100\r\n# Stats\r\ntotal_connections_received:7\r\nrejected_connections:5\r\n\
        total_error_replies:0\r\n# Errorstats\r\n\r\n";
    for node in &mut net.cluster.nodes {
        node.always("INFO", Fault::Reply(reply));
    }
    let [client, refused] = [net.connect(), net.connect()];
    assert_eq!(net.wait(refused, 0), "-ERR; closed");
    assert_eq!(
        net.call(client, "NOSUCH; GET; CLIENT NOSUCH"),
        "-ERR; -ERR; -ERR"
    );
    assert_eq!(
        fields(&mut net, client),
        "total_connections_received:1 rejected_connections:11 total_error_replies:3 \
         errorstat_ERR:count=3"
    );
    net.call(client, "CONFIG RESETSTAT");
    assert_eq!(
        fields(&mut net, client),
        "total_connections_received:0 rejected_connections:10 total_error_replies:0"
    );
}
