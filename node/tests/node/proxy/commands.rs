//! The table of commands in the manual, with real nodes.

use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};

use super::driver::lone_node;
use super::{KEYS, Proxied, ProxyProcess, check, connect, expect_closed, send};
use crate::harness::cluster::{Cluster, Node, wait_long};
use crate::harness::{Client, Server, free_port, shoal, text_of, words};
use crate::managed::founded;

const LIBRARY: &str = "#!lua name=lib\n\
    redis.register_function('incr', function(keys) return redis.call('INCR', keys[1]) end)";

#[test]
#[ignore = "slow"]
fn commands_on_three_shards_behave_as_the_manual_says() {
    let port = free_port();
    let common = "cluster-databases 4\nnotify-keyspace-events K$\nrepl-diskless-sync-delay 0\n\
        user limited on >secret ~b ~c &* +@all -flushall";
    let start = |(index, zone)| {
        let proxy = format!("proxy-port {}", if index == 5 { port } else { 0 });
        let zone = format!("availability-zone {zone}");
        Node::start(shoal(), &[common, super::SPLIT_LINE, &zone, &proxy])
    };
    let zones = ["west", "west", "west", "east", "west", "east"];
    let cluster = Cluster::form(zones.into_iter().enumerate().map(start).collect());
    let process = None;
    let proxied = Proxied {
        port,
        process,
        cluster,
    };
    let mut proxied = proxied.once_serving();
    run_checks(
        &proxied,
        &[
            split_commands_cover_all_shards,
            scan_continues_through_another_proxy,
            transactions_need_one_slot,
            scripts_reach_every_shard,
            blocked_client_delays_no_other,
            messages_reach_subscribers,
            notifications_come_from_all_shards,
            tracking_covers_all_shards,
            readonly_uses_replicas_of_the_own_zone,
            select_applies_to_all_shards,
            info_describes_one_server,
            commands_about_one_node_are_refused,
            nodes_enforce_the_acl,
            moved_slot_ends_what_depends_on_its_node,
        ],
    );
    wait_returns_the_minimum(&mut proxied);
}

/// Runs each check on an empty database, and continues after a failure to report them all.
fn run_checks(proxied: &Proxied, checks: &[fn(&Proxied)]) {
    let has_failed = |check: &&fn(&Proxied)| {
        proxied.client().ok(&["FLUSHALL"]);
        catch_unwind(AssertUnwindSafe(|| check(proxied))).is_err()
    };
    assert_eq!(checks.iter().filter(has_failed).count(), 0, "failed checks");
}

fn split_commands_cover_all_shards(proxied: &Proxied) {
    check(
        &mut proxied.client(),
        &[
            ("RANDOMKEY", "(nil)"),
            ("MSET a 1 b 2 c 3 a 4", "OK"),
            ("MGET c missing a b c", "3 (nil) 4 2 3"),
            ("EXISTS a b missing a", "3"),
            ("TOUCH a b c missing", "3"),
            ("MSETNX a 1 b 2", "-CROSSSLOT"),
            ("RENAME a b", "-CROSSSLOT"),
            ("DBSIZE", "3"),
            ("KEYS [ab]", "b a"),
            ("DEL a missing", "1"),
            ("UNLINK a b", "1"),
            ("RANDOMKEY", "c"),
            ("MSET a 1 b 2", "OK"),
            ("FLUSHDB", "OK"),
            ("DBSIZE", "0"),
        ],
    );
}

fn scan_continues_through_another_proxy(proxied: &Proxied) {
    let other = ProxyProcess::start(&proxied.cluster.nodes[0].address(), &[]);
    let mut clients = [proxied.client(), connect(other.port)];
    let keys = BTreeSet::from_iter((0..60).map(|index| format!("key:{index}")));
    for key in &keys {
        clients[0].ok(&["MSET", key, "1", &format!("other:{key}"), "1"]);
    }
    let (mut cursor, mut found) = ("0".to_owned(), BTreeSet::new());
    loop {
        clients.reverse();
        let page = clients[0].text(&["SCAN", &cursor, "MATCH", "key:*", "COUNT", "10"]);
        let mut page = page.split_whitespace().map(str::to_owned);
        cursor = page.next().unwrap();
        found.extend(page);
        // JavaScript clients store the cursor in a double.
        assert!(cursor.parse::<u64>().unwrap() < 1 << 53);
        if cursor == "0" {
            break;
        }
    }
    assert_eq!(found, keys);
}

fn transactions_need_one_slot(proxied: &Proxied) {
    let mut client = proxied.client();
    check(
        &mut client,
        &[
            ("WATCH a", "OK"),
            ("MULTI", "OK"),
            ("INCR a", "QUEUED"),
            ("SELECT 0", "QUEUED"),
            ("MSET {a}1 1 {a}2 2", "QUEUED"),
            ("EXEC", "1 OK OK"),
            ("MULTI", "OK"),
            ("INCR a", "QUEUED"),
            ("INCR b", "-CROSSSLOT"),
            ("DBSIZE", "-CROSSSLOT"),
            ("SELECT 1", "-ERR The proxy does not allow SELECT"),
            ("EXEC", "-EXECABORT"),
            ("WATCH a", "OK"),
        ],
    );
    check(&mut proxied.client(), &[("INCR a", "2")]);
    check_watch_has_failed(&mut client, "a");
}

#[track_caller]
pub(super) fn check_watch_has_failed(client: &mut Client, key: &str) {
    let write = format!("SET {key} unseen");
    check(
        client,
        &[("MULTI", "OK"), (&write, "QUEUED"), ("EXEC", "(nil)")],
    );
    assert_ne!(client.text(&["GET", key]), "unseen");
}

fn scripts_reach_every_shard(proxied: &Proxied) {
    let (mut client, primaries) = (proxied.client(), &proxied.cluster.nodes[..3]);
    let script = "return redis.call('INCR', KEYS[1])";
    let sha = client.text(&["SCRIPT", "LOAD", script]);
    assert_eq!(client.text(&["FUNCTION", "LOAD", LIBRARY]), "lib");
    for (node, key) in primaries.iter().zip(KEYS) {
        assert_eq!(node.text(&["SCRIPT", "EXISTS", &sha]), "1");
        node.ok(&["SCRIPT", "FLUSH"]);
        assert_eq!(client.text(&["SCRIPT", "EXISTS", &sha]), "0");
        assert_eq!(client.text(&["EVALSHA", &sha, "1", key]), "1");
        assert_eq!(client.text(&["EVAL", script, "1", key]), "2");
        assert_eq!(client.text(&["FCALL", "incr", "1", key]), "3");
    }
    check(
        &mut client,
        &[
            (
                "EVAL return(redis.call('KEYS','*')) 0",
                "-ERR Inside a script",
            ),
            ("EVAL return(1) 2 a b", "-CROSSSLOT"),
            ("SCRIPT FLUSH", "OK"),
            (&format!("EVALSHA {sha} 1 a"), "-NOSCRIPT"),
            ("FUNCTION DELETE lib", "OK"),
            ("FCALL incr 1 a", "-ERR Function not found"),
        ],
    );
}

fn blocked_client_delays_no_other(proxied: &Proxied) {
    let [mut popper, mut reader, mut other] = [(); 3].map(|()| proxied.client());
    send(&mut popper, &["BLPOP a 0", "PING"]);
    send(&mut reader, &["XREAD BLOCK 0 STREAMS c $"]);
    other.wait_for_text(&["INFO", "clients"], "blocked_clients:2");
    check(
        &mut other,
        &[
            ("BLPOP b 0.01", "(nil)"),
            ("BLPOP a b 0", "-CROSSSLOT"),
            ("RPUSH a job", "1"),
            ("XADD c 1-1 field value", "1-1"),
        ],
    );
    assert_eq!(text_of(&popper.receive()), "a job");
    assert_eq!(text_of(&popper.receive()), "PONG");
    assert_eq!(text_of(&reader.receive()), "c 1-1 field value");
}

fn messages_reach_subscribers(proxied: &Proxied) {
    let (mut subscriber, mut publisher) = (proxied.client(), proxied.client());
    check(
        &mut subscriber,
        &[
            ("SUBSCRIBE news", "subscribe news 1"),
            ("PSUBSCRIBE n*", "psubscribe n* 2"),
            ("SSUBSCRIBE a", "ssubscribe a 1"),
            ("SSUBSCRIBE c", "ssubscribe c 2"),
            ("GET a", "-ERR Can't execute 'get'"),
        ],
    );
    let mut direct = proxied.cluster.nodes[4].client();
    check(&mut direct, &[("SUBSCRIBE news", "subscribe news 1")]);
    for (command, count, messages) in [
        (
            "PUBLISH news 1",
            "2",
            &["message news 1", "pmessage n* news 1"][..],
        ),
        ("SPUBLISH a 2", "1", &["smessage a 2"]),
        ("SPUBLISH c 3", "1", &["smessage c 3"]),
    ] {
        check(&mut publisher, &[(command, count)]);
        for message in messages {
            assert_eq!(text_of(&subscriber.receive()), *message);
        }
    }
    check(
        &mut publisher,
        &[
            ("PUBSUB CHANNELS", "news"),
            ("PUBSUB NUMSUB news", "news 2"),
            ("PUBSUB SHARDCHANNELS", "a c"),
        ],
    );
    check(&mut subscriber, &[("RESET", "RESET"), ("GET a", "(nil)")]);
}

fn notifications_come_from_all_shards(proxied: &Proxied) {
    let (mut subscriber, mut writer) = (proxied.client(), proxied.client());
    subscriber.ask(&["PSUBSCRIBE", "__keyspace@0__:*"]);
    // The second round would reveal a duplicate from the first.
    for key in KEYS.repeat(2) {
        writer.ok(&["SET", key, "1"]);
        let expected = format!("pmessage __keyspace@0__:* __keyspace@0__:{key} set");
        assert_eq!(text_of(&subscriber.receive()), expected);
    }
}

fn tracking_client(proxied: &Proxied, options: &str) -> Client {
    let mut client = proxied.client();
    client.ask(&["HELLO", "3"]);
    client.ok(&words(&format!("CLIENT TRACKING {options}")));
    client
}

fn tracking_covers_all_shards(proxied: &Proxied) {
    let mut writer = proxied.client();
    let refusal = "-ERR The proxy supports client tracking only";
    check(&mut writer, &[("CLIENT TRACKING ON", refusal)]);
    let mut reader = tracking_client(proxied, "ON");
    let mut listener = tracking_client(proxied, "ON BCAST");
    check(&mut reader, &[("CLIENT TRACKING ON REDIRECT 1", refusal)]);
    reader.ask(&["MGET", "a", "b", "c"]);
    for key in KEYS {
        writer.ok(&["SET", key, "1"]);
        for client in [&mut reader, &mut listener] {
            assert_eq!(text_of(&client.receive()), format!("invalidate {key}"));
        }
    }
}

fn readonly_uses_replicas_of_the_own_zone(proxied: &Proxied) {
    let mut client = proxied.client();
    let has_read = |index: usize| {
        let statistics = proxied.cluster.nodes[index].text(&["INFO", "commandstats"]);
        statistics.contains("cmdstat_strlen")
    };
    check(&mut client, &[("READONLY", "OK"), ("SET b 1", "OK")]);
    wait_long("reads from the replicas", || {
        let lengths = KEYS.map(|key| client.text(&["STRLEN", key]));
        lengths == ["1", "0", "0"] && has_read(3) && has_read(5)
    });
    // The second shard has no replica in the zone.
    assert!(has_read(1) && !has_read(4));

    check(
        &mut client,
        &[("READWRITE", "OK"), ("CONFIG RESETSTAT", "OK")],
    );
    assert!(!has_read(0) && !has_read(1));
    check(&mut client, &[("STRLEN b", "1")]);
    assert!(has_read(0));
}

fn select_applies_to_all_shards(proxied: &Proxied) {
    check(
        &mut proxied.client(),
        &[
            ("SELECT 3", "OK"),
            ("MSET a 1 b 2 c 3", "OK"),
            ("SELECT 4", "-ERR DB index is out of range"),
            ("DBSIZE", "3"),
            ("SELECT 0", "OK"),
            ("EXISTS a b c", "0"),
        ],
    );
}

fn info_describes_one_server(proxied: &Proxied) {
    let mut client = proxied.client();
    client.ok(&words("MSET a 1 b 2 c 3"));
    let info = client.text(&["INFO"]);
    for part in [
        "redis_mode:standalone",
        "role:master",
        "connected_slaves:1",
        "cluster_enabled:0",
        "db0:keys=3,",
        "# Proxy",
    ] {
        assert_contains!(info, part);
    }
    assert_contains!(client.text(&["HELLO"]), "mode standalone role master");
}

fn commands_about_one_node_are_refused(proxied: &Proxied) {
    let not_managed = "-ERR The proxy forwards";
    check(
        &mut proxied.client(),
        &[
            ("CLUSTER NODES", "-ERR This instance has cluster support"),
            (
                "CLIENT UNPAUSE",
                "-ERR CLIENT UNPAUSE concerns a single node",
            ),
            ("MONITOR", "-ERR MONITOR concerns a single node"),
            ("DEBUG HELP", "-ERR DEBUG concerns a single node"),
            ("CONFIG SET maxmemory-samples 9", not_managed),
            ("CLUSTER CONFIG-UNSET maxmemory-samples", not_managed),
            ("ACL SETUSER new", not_managed),
            ("ACL DELUSER limited", not_managed),
            ("CONFIG GET maxmemory-samples", "maxmemory-samples 5"),
        ],
    );
}

fn nodes_enforce_the_acl(proxied: &Proxied) {
    let mut client = proxied.client();
    check(
        &mut client,
        &[
            ("AUTH limited secret", "OK"),
            ("MSET b 1 c 1", "OK"),
            ("MGET a b", "-NOPERM"),
            ("MSET a 2 b 2", "-PARTIAL"),
            ("FLUSHALL", "-NOPERM"),
            ("MULTI", "OK"),
            ("SET a 3", "QUEUED"),
            ("EXEC", "-EXECABORT"),
        ],
    );
    check(&mut proxied.client(), &[("MGET a b c", "(nil) 2 1")]);

    for node in &proxied.cluster.nodes {
        node.ok(&words("ACL SETUSER limited resetpass"));
    }
    // The blocking command needs a new link, and therefore a new login.
    check(&mut client, &[("BLPOP c 0", "-WRONGPASS")]);
    expect_closed(&mut client);
}

fn moved_slot_ends_what_depends_on_its_node(proxied: &Proxied) {
    let [
        mut watcher,
        mut subscriber,
        mut reader,
        mut popper,
        mut other,
    ] = [(); 5].map(|()| proxied.client());
    let mut tracker = tracking_client(proxied, "ON");
    check(&mut tracker, &[("GET b", "(nil)")]);
    check(&mut watcher, &[("WATCH {a}watched", "OK")]);
    check(&mut subscriber, &[("SSUBSCRIBE a", "ssubscribe a 1")]);
    send(&mut reader, &["XREAD BLOCK 0 STREAMS {a}stream $"]);
    send(&mut popper, &["BLPOP {a}list 0"]);
    other.wait_for_text(&["INFO", "clients"], "blocked_clients:2");

    let nodes = &proxied.cluster.nodes;
    assert_eq!(nodes[2].migrate_slots("15495", "15495", &nodes[1]), "OK");
    nodes[2].wait_for_migration();
    assert_eq!(text_of(&tracker.receive()), "invalidate (nil)");
    check_watch_has_failed(&mut watcher, "{a}watched");
    expect_closed(&mut subscriber);
    expect_closed(&mut reader);
    check(&mut other, &[("RPUSH {a}list job", "1")]);
    assert_eq!(text_of(&popper.receive()), "{a}list job");
}

fn wait_returns_the_minimum(proxied: &mut Proxied) {
    let mut client = proxied.client();
    check(
        &mut client,
        &[
            ("MSET b 1 c 1", "OK"),
            ("WAIT 1 0", "1"),
            ("WAIT 2 10", "1"),
            ("WAITAOF 0 0 0", "0 0"),
        ],
    );
    proxied.cluster.nodes[3].kill();
    check(
        &mut client,
        &[
            ("MSET b 2 c 2", "OK"),
            ("WAIT 1 50", "0"),
            ("SET c 3", "OK"),
            ("WAIT 1 50", "0"),
        ],
    );
    check(
        &mut proxied.client(),
        &[("SET c 4", "OK"), ("WAIT 1 0", "1")],
    );
}

#[test]
fn one_shard_with_cross_slot_keys_runs_any_transaction() {
    let (node, port) = lone_node(&["cluster-allow-cross-slot-keys yes"]);
    let mut client = connect(port);
    check(
        &mut client,
        &[
            ("MSETNX a 1 b 2", "1"),
            ("WATCH a b", "OK"),
            ("MULTI", "OK"),
            ("RENAME a c", "QUEUED"),
            ("MGET b c", "QUEUED"),
            ("DBSIZE", "QUEUED"),
            ("EXEC", "OK 2 1 2"),
            ("EVAL return(redis.call('GET',KEYS[2])) 2 b c", "1"),
            ("SELECT 1", "-ERR"),
        ],
    );
    node.ok(&words("CONFIG SET cluster-allow-cross-slot-keys no"));
    check(
        &mut client,
        &[("RENAME c a", "-CROSSSLOT"), ("MGET b c", "-CROSSSLOT")],
    );
    node.ok(&words("CONFIG SET proxy-multi-key split"));
    client.wait_for_reply(&words("MGET b c"), "2 1");
}

#[test]
fn command_that_no_node_serves_fails_at_the_hold_timeout() {
    let (node, port) = lone_node(&[]);
    let mut client = connect(port);
    check(&mut client, &[("INCR a", "1")]);
    node.ok(&words("CONFIG SET proxy-hold-timeout 100"));
    node.ok(&words("CLUSTER DELSLOTS 15495"));
    check(&mut client, &[("INCR a", "-CLUSTERDOWN")]);
    node.ok(&words("CLUSTER ADDSLOTS 15495"));
    client.wait_for_reply(&["GET", "a"], "1");
}

#[test]
#[ignore = "slow"]
fn edits_reach_every_node_of_a_managed_cluster() {
    let nodes = founded(3, &[]);
    let proxy = ProxyProcess::start(&nodes[0].address(), &[]);
    let mut client = connect(proxy.port).long_timeout();
    // A new cluster refuses edits until its voters have a leader.
    let mut edit = |args: &[&str], reply: &str| {
        wait_long(args[0], || client.text(args) == reply);
    };
    edit(&words("ACL SETUSER app on >secret ~* +@all"), "OK");
    edit(&words("CONFIG SET maxmemory-samples 9"), "OK");
    edit(&["FUNCTION", "LOAD", "REPLACE", LIBRARY], "lib");
    for node in &nodes {
        let mut direct = node.client();
        direct.wait_for_reply(&words("AUTH app secret"), "OK");
        direct.wait_for_text(&words("CONFIG GET maxmemory-samples"), " 9");
        direct.wait_for_text(&words("FUNCTION LIST"), "incr");
    }

    // A node refuses CONFIG SET for as long as the option is shared.
    let local_change = words("CONFIG SET maxmemory-samples 7");
    assert_ne!(nodes[1].text(&local_change), "OK");
    client.ask(&words("CLUSTER CONFIG-UNSET maxmemory-samples"));
    nodes[1].client().wait_for_reply(&local_change, "OK");

    client.ask(&words("ACL DELUSER app"));
    for node in &nodes {
        node.client()
            .wait_for_text(&words("AUTH app secret"), "WRONGPASS");
    }
}

#[test]
fn login_keeps_the_database_but_grants_no_more_than_on_a_node() {
    let (node, port) = lone_node(&[
        "cluster-databases 4",
        "user fixed on >secret ~* +@all -select",
        "user elsewhere on >secret ~* +@all db=0",
    ]);
    let mut clients = [node.port, port, port].map(connect);
    for client in &mut clients {
        check(
            client,
            &[
                // The private link begins in database 0.
                ("BLPOP list 0.01", "(nil)"),
                ("SELECT 1", "OK"),
                ("RPUSH list x", "1"),
                ("AUTH fixed wrong", "-WRONGPASS"),
                ("AUTH elsewhere secret", "OK"),
                ("LLEN list", "-NOPERM"),
                ("AUTH fixed secret", "OK"),
                ("SELECT 2", "-NOPERM"),
                ("ACL WHOAMI", "fixed"),
                ("LLEN list", "1"),
                ("BLPOP list 1", "list x"),
            ],
        );
    }
    check(
        &mut connect(port),
        &[("AUTH fixed secret", "OK"), ("SELECT 1", "-NOPERM")],
    );
    // A failed login must not leave the shared link with the user that has selected the database.
    node.ok(&words("ACL SETUSER fixed resetpass"));
    check(
        &mut connect(port),
        &[("SELECT 1", "OK"), ("AUTH fixed secret", "-WRONGPASS")],
    );
    check(&mut clients[2], &[("ACL WHOAMI", "fixed")]);
}

#[test]
fn full_node_refuses_only_the_transactions_that_need_memory() {
    let (node, port) = lone_node(&[]);
    let mut client = connect(port);
    for (command, reply) in [("SET a 1", "-EXECABORT"), ("EXISTS a", "0")] {
        check(&mut client, &[("MULTI", "OK"), (command, "QUEUED")]);
        node.ok(&words("CONFIG SET maxmemory 1"));
        check(&mut client, &[("EXEC", reply)]);
        node.ok(&words("CONFIG SET maxmemory 0"));
    }
}

#[test]
fn replica_rejects_a_script_from_a_proxy_before_it_starts() {
    let replica = Server::start(&[]);
    let mut link = connect(replica.port);
    link.ok(&["REPLICAOF", "127.0.0.1", &free_port().to_string()]);
    check(
        &mut link,
        &[
            ("EVAL return(1) 0", "1"),
            ("CLIENT PROXY SHARED", "OK"),
            ("CLIENT ORDERED ON", "OK"),
            ("EVAL_RO return(1) 0", "1"),
            ("EVAL return(1) 0", "-READONLY"),
            ("CLIENT ORDERED OFF", "1"),
        ],
    );
}
