//! The proxy of a node that is broken, or cut off from the others.

use super::{connect, expect_closed};
use crate::harness::cluster::wait_long;
use crate::managed::edit;
use crate::managed::recommended::Recommended;

#[test]
fn proxy_of_a_hung_primary_serves_from_the_successor() {
    let cluster = Recommended::found_with("", "enable-debug-command yes");
    cluster.share("cluster-node-timeout", "2000");
    let primary = cluster
        .nodes
        .iter()
        .position(|it| !it.is_replica())
        .unwrap();
    // The proxy then needs the node login to read the topology from the others.
    edit(
        &cluster.nodes[primary],
        "ACL SETUSER admin on >secret ~* +@all",
    );
    let mut admin = cluster.nodes[primary].client().long_timeout();
    admin.ok(&["AUTH", "admin", "secret"]);
    wait_long("all nodes to confirm the change", || {
        admin.text(&["ACL", "SETUSER", "default", "off"]) == "OK"
    });
    // The unit is seconds, so the node stays hung until the test kills it.
    super::send(&mut admin, &["DEBUG LOG hanging", "DEBUG SLEEP 10000"]);
    cluster.nodes[primary].wait_for_log("hanging");
    wait_long("a write through the hung node's proxy", || {
        let mut client = connect(cluster.proxies[primary]).long_timeout();
        client.try_text(&["AUTH", "admin", "secret"]);
        client.try_text(&["SET", "key", "value"]).as_deref() == Some("OK")
    });
    // The write must have reached a successor, and not a primary that has woken up.
    let mut others = (0..3).filter(|index| *index != primary);
    assert!(others.any(|index| {
        let mut client = cluster.nodes[index].client().long_timeout();
        client.ok(&["AUTH", "admin", "secret"]);
        client
            .text(&["INFO", "replication"])
            .contains("role:master")
            && client.text(&["DBSIZE"]) == "1"
    }));
}

#[test]
fn proxy_of_an_isolated_primary_closes_its_clients() {
    let cluster = Recommended::found("");
    cluster.share("cluster-node-timeout", "2000");
    let primary = cluster
        .nodes
        .iter()
        .position(|it| !it.is_replica())
        .unwrap();
    let mut clients = [(); 2].map(|()| connect(cluster.proxies[primary]).long_timeout());
    clients[0].ok(&["SET", "key", "value"]);
    clients[1].text(&["SUBSCRIBE", "news"]);
    for other in (0..3).filter(|index| *index != primary) {
        cluster.nodes[other].signal("STOP");
    }
    clients.iter_mut().for_each(expect_closed);
}
