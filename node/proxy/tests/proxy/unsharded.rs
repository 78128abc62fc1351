//! An unsharded database 0, which is on node 0.

use shoal_proxy::shoal_slots::Slot;

use crate::harness::{Cluster, Driver, Fault, State};

fn start(shards: usize) -> Driver {
    let mut cluster = Cluster::new(shards, true);
    cluster.unsharded = "0";
    Driver::new(cluster, |_| {})
}

#[test]
fn database_does_not_depend_on_other_shards() {
    let mut net = start(3);
    net.cluster.nodes[2].state = State::Down;
    let client = net.connect();
    for (command, reply) in [
        ("SCRIPT LOAD x; SCRIPT FLUSH", "x; FLUSH"),
        ("MULTI; SCRIPT LOAD x; EXEC", "OK; QUEUED; [x]"),
        ("HELLO 3; CLIENT TRACKING ON BCAST", "[mode standalone]; OK"),
        (
            "PSUBSCRIBE __keyevent@0__:*",
            "[psubscribe __keyevent@0__:* 1]",
        ),
    ] {
        assert_eq!(net.call(client, command), reply);
    }
    net.cluster.replace(2);
    net.advance(1500);
    assert!(net.is_open(client));
    // Notifications now come from all shards.
    net.cluster.unsharded = "";
    net.advance(1500);
    assert!(!net.is_open(client));
}

#[test]
fn broadcast_tracking_covers_the_shards_of_other_databases() {
    let mut net = start(3);
    let client = net.connect();
    net.call(client, "HELLO 3; CLIENT TRACKING ON BCAST");
    net.advance(1500);
    assert_eq!(net.cluster.count_received("CLIENT TRACKING"), 3);
}

#[test]
fn scan_continues_while_the_node_places_keys() {
    let mut net = start(1);
    let client = net.connect();
    net.cluster.nodes[0].always("CLUSTERSCAN", Fault::reject("TRYAGAIN A database is"));
    assert!(net.call(client, "SCAN 0").ends_with("[0/0]]"));
}

#[test]
fn scripts_share_one_link_that_other_commands_do_not_use() {
    let mut net = start(1);
    for _ in 0..10 {
        let client = net.connect();
        assert_eq!(net.call(client, "GET a"), "a");
        assert_eq!(net.call(client, "EVAL x 1 a; QUIT"), "a; OK; closed");
    }
    assert_eq!(net.cluster.count_received("CLIENT PROXY"), 2);
}

#[test]
fn script_that_starts_during_a_topology_query_does_not_make_the_database_sharded() {
    let mut net = start(3);
    let client = net.connect();
    net.cluster.nodes[0].always("CLUSTER INFO", Fault::reject("BUSY now"));
    net.advance(1500);
    assert_eq!(net.call(client, "RENAME a b"), "b");
}

#[test]
fn command_is_split_if_its_database_has_become_sharded() {
    let mut net = start(1);
    let client = net.connect();
    net.cluster.nodes[0].always("MGET a b", Fault::reject("CROSSSLOT"));
    assert_eq!(net.call(client, "MGET a b"), "[a b]");
}

/// Runs a test with and without `CLIENT ORDERED`, on a node that has just sharded the database.
fn after_conversion(test: impl Fn(Driver)) {
    for knows_ordered in [true, false] {
        let mut cluster = Cluster::new(1, knows_ordered);
        cluster.unsharded = "0";
        for command in ["MGET a b", "MSET a 1 b", "DEL a b", "RENAME"] {
            cluster.nodes[0].always(command, Fault::reject("CROSSSLOT"));
        }
        test(Driver::new(cluster, |it| it.splits_transactions = true));
    }
}

#[test]
fn pipelined_commands_are_split_in_order_if_their_database_has_become_sharded() {
    after_conversion(|mut net| {
        let client = net.connect();
        let writes = "SET a 0; MSET a 1 b 1; NOSUCH; RENAME a b; SET b 2; DEL a b";
        assert_eq!(net.call(client, writes), "OK; OK; -ERR; -CROSSSLOT; OK; 2");
        assert_eq!(
            net.cluster.executed.join("; ").replace("0: ", ""),
            "SET a 0; MSET a 1; MSET b 1; SET b 2; DEL a; DEL b"
        );
        let reads = "MGET a b; MGET a b; GET b; MSET a 1 b";
        assert_eq!(net.call(client, reads), "[a b]; [a b]; b; -ERR");
    });
}

#[test]
fn transaction_is_split_if_its_database_has_become_sharded() {
    after_conversion(|mut net| {
        let client = net.connect();
        let replies = net.call(
            client,
            "MULTI; DEL a b; EXEC; MULTI; RENAME a b; EXEC; GET a",
        );
        assert_eq!(replies, "OK; QUEUED; [2]; OK; QUEUED; -EXECABORT; a");
        assert_eq!(net.cluster.executed, ["0: DEL a", "0: DEL b", "0: GET a"]);
    });
}

#[test]
fn transaction_of_one_slot_survives_a_conversion_between_its_commands() {
    let mut net = start(3);
    let client = net.connect();
    assert_eq!(net.call(client, "MULTI; SET a 1"), "OK; QUEUED");
    net.cluster.unsharded = "";
    net.advance(1500);
    assert_eq!(net.call(client, "GET a; EXEC"), "QUEUED; [OK a]");
}

#[test]
fn cross_slot_error_of_the_only_shard_names_the_remedy() {
    let mut net = Driver::new(Cluster::new(1, true), |_| {});
    let error = "CROSSSLOT Keys in request don't hash to the same slot";
    net.cluster.nodes[0].always("RENAME", Fault::reject(error));
    for commands in ["RENAME a b", "MULTI; RENAME a b; EXEC"] {
        let client = net.client();
        net.send(client, commands);
        net.settle();
        let reply = String::from_utf8_lossy(&net.peer(client).input);
        assert!(
            reply.contains(error) && reply.ends_with("(shoal unshard)\r\n"),
            "{reply}"
        );
    }
}

#[test]
fn scan_starts_again_after_a_conversion() {
    const OF_UNSHARDED: &str = "*2\r\n$7\r\n7-{a}-9\r\n*0\r\n";
    const OF_SHARDED: &str = "*2\r\n$7\r\n5-{a}-9\r\n*0\r\n";
    let mut net = start(1);
    let client = net.connect();
    for (page, next_set, fingerprint, slot) in [(OF_UNSHARDED, "", 0, 0), (OF_SHARDED, "0", 2, 32)]
    {
        net.cluster.nodes[0].once("CLUSTERSCAN", Fault::Reply(page));
        let cursor = net.call(client, "SCAN 0").replace(['[', ']', ' '], "");
        net.cluster.unsharded = next_set;
        net.advance(1500);
        net.cluster.executed.clear();
        net.call(client, &format!("SCAN {cursor}"));
        let tag = Slot::new(slot).unwrap().tag().escape_ascii().to_string();
        assert_eq!(
            net.cluster.executed[0],
            format!("0: CLUSTERSCAN {fingerprint}-{{{tag}}}-0")
        );
    }
    // The node has converted the database, and the proxy has not noticed.
    net.cluster.nodes[0].once("CLUSTERSCAN", Fault::Reply(OF_SHARDED));
    assert!(net.call(client, "SCAN 0").ends_with("[0/0]]"));
}

#[test]
fn scan_by_shard_covers_only_the_shard_of_the_database() {
    let mut net = start(3);
    let client = net.connect();
    net.cluster.nodes[0].always("CLUSTERSCAN", Fault::reject("NOPERM"));
    let reply = net.call(client, "SCAN 0");
    let cursor = reply[1..].split(' ').next().unwrap();
    assert_eq!(net.call(client, &format!("SCAN {cursor}")), "[0 [0/1]]");
}

#[test]
fn transaction_from_before_a_conversion_stays_ahead_of_later_writes() {
    let mut net = start(3);
    let client = net.connect();
    assert_eq!(net.call(client, "MULTI; SET b 1"), "OK; QUEUED");
    net.cluster.unsharded = "";
    net.advance(1500);
    net.client();
    assert_eq!(net.call(client, "EXEC; SET b 2"), "[OK]; OK");
    assert_eq!(net.cluster.executed, ["1: SET b 1", "1: SET b 2"]);
}
