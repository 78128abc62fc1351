//! Nodes with extensions.

use shoal_test_cluster::{Builder, ErrorKind, Extensions, TestCluster, slot_of};

use crate::support::{error_code, send};

fn with_json(builder: Builder) -> Builder {
    builder.extensions(Extensions::new([&shoal_json::JSON]).unwrap())
}

#[test]
fn document_survives_a_restart_a_failover_and_both_migrations() {
    let builder = TestCluster::builder(3, 1).config("appendonly yes");
    let cluster = with_json(builder).start().unwrap();
    let read = || send(cluster.primary_of("a").unwrap(), "JSON.GET a");
    let first = cluster.primary_of("a").unwrap();
    assert_eq!(send(first, "JSON.SET a $ [1,2]"), "OK");

    let replica = cluster.replicas_of(first).unwrap()[0];
    cluster.kill(replica).unwrap();
    cluster.restart(replica).unwrap();
    cluster.failover(first).unwrap();
    assert_eq!(cluster.primary_of("a").unwrap(), replica);
    assert_eq!(read(), "[1,2]");

    let slot = slot_of("a");
    let [second, third] = ["b", "c"].map(|key| cluster.primary_of(key).unwrap());
    cluster.move_slots(slot..=slot, second).unwrap();
    assert_eq!(read(), "[1,2]");
    cluster.start_migration(slot, third).unwrap();
    cluster.finish_migration(slot).unwrap();
    assert_eq!(send(third, "JSON.GET a"), "[1,2]");
}

#[test]
fn user_line_names_only_commands_that_the_nodes_have() {
    let builder = TestCluster::builder(1, 0)
        .standalone()
        .config("user default on nopass ~* +@all -@json +json.set");
    let error = builder.clone().start().unwrap_err();
    assert_eq!(error.kind(), ErrorKind::InvalidInput);

    let cluster = with_json(builder).start().unwrap();
    let node = cluster.nodes()[0];
    assert_eq!(send(node, "JSON.SET a $ 1"), "OK");
    assert_eq!(error_code(node, "JSON.GET a").as_deref(), Some("NOPERM"));
}
