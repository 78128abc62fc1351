//! Clients that share a link behave as if each had a connection of its own.

use std::collections::BTreeSet;

use super::driver::lone_node;
use super::{Place, Proxied, ProxyProcess, check, connect, expect_closed, send, without_replicas};
use crate::harness::cluster::wait_long;
use crate::harness::{request, text_of, tool, words};
use crate::idle_connections::start_limited;

#[test]
#[ignore = "slow"]
fn wait_covers_every_earlier_write_of_the_client() {
    let proxied = Proxied::start(Place::Process, &["cluster-node-timeout 600000"]);
    // This is the replica of the shard of `a`.
    proxied.cluster.nodes[5].signal("STOP");
    for between in [
        &["BLPOP {a}empty 0.01"][..],
        &["WATCH a", "MULTI", "SETNX a 2", "EXEC"],
        &["WAIT 1 10", "SET b 1"],
        &["DEL {a}missing"],
    ] {
        let mut client = proxied.client();
        client.ok(&words("SET a 1"));
        check(
            &mut proxied.client(),
            &[("SET a 3", "OK"), ("WAIT 1 1", "0")],
        );
        between.iter().for_each(|it| drop(client.ask(&words(it))));
        assert_eq!(client.text(&words("WAIT 1 300")), "0", "{between:?}");
    }
    let mut client = proxied.client();
    client.ok(&words("MSET a 1 b 1"));
    proxied.cluster.nodes[5].signal("CONT");
    check(&mut client, &[("WAIT 1 0", "1")]);
}

#[test]
fn postponed_write_delays_nobody_and_is_dropped_when_its_client_leaves() {
    let (node, port) = lone_node(&[]);
    let (mut admin, mut writer, mut reader) = (node.client(), connect(port), connect(port));
    writer.ok(&words("SET key 1"));
    admin.ok(&words("CLIENT PAUSE 600000 WRITE"));
    send(&mut writer, &["INCR key"]);
    admin.wait_for_text(&["INFO", "clients"], "blocked_clients:1");
    check(&mut reader, &[("GET key", "1")]);
    drop(writer);
    admin.wait_for_text(&["INFO", "clients"], "blocked_clients:0");
    admin.ok(&words("CLIENT UNPAUSE"));
    check(&mut reader, &[("INCR key", "2")]);
}

#[test]
#[ignore = "slow"]
fn long_postponed_pipeline_on_a_private_link_is_dropped_when_its_client_leaves() {
    let (node, port) = lone_node(&[]);
    let (mut admin, mut writer) = (node.client(), connect(port));
    // After `WAIT`, all commands of a client use its own link.
    check(&mut writer, &[("WAIT 0 0", "0")]);
    admin.ok(&words("CLIENT PAUSE 600000 WRITE"));
    send(&mut writer, &["INCR key"]);
    admin.wait_for_text(&["INFO", "clients"], "blocked_clients:1");
    writer.send(&request(&["INCR", "key"]).repeat(10_000));
    drop(writer);
    admin.wait_for_text(&["INFO", "clients"], "blocked_clients:0");
    admin.ok(&words("CLIENT UNPAUSE"));
    check(&mut admin, &[("INCR key", "1")]);
}

#[test]
fn read_above_the_output_limit_closes_only_its_client() {
    let (node, port) = lone_node(&["client-output-buffer-limit normal 1mb 0 0"]);
    let (mut reader, mut other, item) = (connect(port), connect(port), "x".repeat(100_000));
    (0..300).for_each(|_| drop(other.ask(&["RPUSH", "list", &item])));
    send(&mut reader, &["LRANGE list 0 -1"]);
    (1..100).for_each(|count| assert_eq!(other.number(&["INCR", "n"]), count));
    expect_closed(&mut reader);
    check(&mut other, &[("INCR n", "100")]);
    let calls = node.info_field(&["INFO", "commandstats"], "cmdstat_lrange");
    let calls = calls.unwrap();
    assert!(
        (1..=3).any(|it| calls.starts_with(&format!("calls={it},"))),
        "{calls}"
    );
}

#[test]
#[ignore = "needs redis-cli"]
fn pipeline_can_have_ten_times_the_size_of_proxy_maxmemory() {
    let (node, port) = lone_node(&["proxy-maxmemory 4mb"]);
    let commands = request(&["APPEND", "key", &"x".repeat(200)]).repeat(200_000);
    let mut command = std::process::Command::new(tool("redis-cli"));
    command.args(["-p", &port.to_string(), "--pipe"]);
    let output = crate::harness::run_with_input(&mut command, str::from_utf8(&commands).unwrap());
    assert_contains!(
        crate::harness::succeeded(&output),
        "errors: 0, replies: 200000"
    );
    assert_eq!(node.text(&["STRLEN", "key"]), "40000000");
}

#[test]
#[ignore = "slow"]
fn idle_clients_below_maxclients_leave_the_node_its_descriptors() {
    let cluster = without_replicas(&[]);
    let port = crate::harness::free_port();
    let options = format!("--cluster-enabled yes --proxy-port {port} --maxclients 24");
    let host = start_limited(&words(&options));
    host.ok(&[
        "CLUSTER",
        "MEET",
        "127.0.0.1",
        &cluster.nodes[0].port.to_string(),
    ]);
    host.wait_for_text(&["CLUSTER", "INFO"], "cluster_state:ok");
    let limit = host.client().info_number("maxclients");
    let mut clients = Vec::from_iter((0..limit).map(|_| connect(port).long_timeout()));
    for client in &mut clients {
        for key in super::KEYS {
            client.ok(&["WATCH", key]);
            client.ok(&["UNWATCH"]);
        }
    }
    let mut direct = Vec::from_iter((2..limit).map(|_| host.client()));
    direct
        .iter_mut()
        .for_each(|it| check(it, &[("PING", "PONG")]));
    assert!(!host.log().contains("Too many open files"));
}

#[test]
#[ignore = "slow"]
fn cursor_of_a_large_slot_fits_a_javascript_number() {
    let (_node, port) = lone_node(&[]);
    let mut client = connect(port).long_timeout();
    let fill = "for i = 1, 100000 do redis.call('SET', '{jobs}:' .. i, '') end";
    client.ask(&["EVAL", fill, "1", "{jobs}"]);
    let (mut cursor, mut keys) = (0_u64, BTreeSet::new());
    for _ in 0..1000 {
        let reply = client.text(&["SCAN", &cursor.to_string(), "COUNT", "1000"]);
        let mut words = reply.split_whitespace().map(str::to_owned);
        cursor = words.next().unwrap().parse().unwrap();
        keys.extend(words);
        assert!(cursor < 1 << 53);
        if cursor == 0 {
            break;
        }
    }
    assert_eq!((cursor, keys.len()), (0, 100_000));
}

#[test]
fn script_cannot_take_one_shard_for_the_whole_database() {
    let proxied = Proxied::in_front_of(without_replicas(&[]), &[]);
    let mut client = proxied.client();
    client.ok(&words("MSET a 1 b 2 c 3"));
    for call in [
        "'FLUSHDB'",
        "'FLUSHALL'",
        "'DBSIZE'",
        "'KEYS','*'",
        "'SCAN',0",
        "'RANDOMKEY'",
    ] {
        let reply = client.text(&["EVAL", &format!("return redis.call({call})"), "0"]);
        assert_contains!(reply, "only one shard");
    }
    check(&mut client, &[("DBSIZE", "3")]);
    let direct = words("EVAL return(redis.call('DBSIZE')) 0");
    assert_eq!(proxied.cluster.nodes[0].text(&direct), "1");
}

#[test]
fn messages_of_transactions_and_plain_ones_stay_in_order() {
    let proxied = Proxied::in_front_of(without_replicas(&[]), &[]);
    let (mut subscriber, mut publisher) = (proxied.client(), proxied.client());
    subscriber.ask(&words("SUBSCRIBE news"));
    for _ in 0..100 {
        check(
            &mut publisher,
            &[
                ("MULTI", "OK"),
                ("PUBLISH news first", "QUEUED"),
                ("SET a 1", "QUEUED"),
                ("EXEC", "1 OK"),
                ("PUBLISH news second", "1"),
            ],
        );
    }
    for expected in ["message news first", "message news second"].repeat(100) {
        assert_eq!(text_of(&subscriber.receive()), expected);
    }
}

#[test]
fn split_transaction_runs_once_per_slot() {
    let cluster = without_replicas(&[]);
    let proxied = Proxied::in_front_of(cluster, &["--proxy-transactions", "split"]);
    let mut client = proxied.client();
    check(
        &mut client,
        &[
            ("MULTI", "OK"),
            ("MSET a 1 b 2 c 3", "QUEUED"),
            ("INCR c", "QUEUED"),
            ("ECHO x", "QUEUED"),
            ("LPOP b", "QUEUED"),
            ("MGET c a", "QUEUED"),
        ],
    );
    let reply = client.text(&["EXEC"]);
    assert!(
        reply.starts_with("OK 4 x -WRONGTYPE") && reply.ends_with(" 4 1"),
        "{reply}"
    );
    for commands in [
        &["WATCH a", "MULTI", "DEL a", "DEL b"][..],
        &["MULTI", "RENAME a b"],
    ] {
        let replies = commands.iter().chain(&["EXEC"]);
        let replies = String::from_iter(replies.map(|it| client.text(&words(it))));
        assert_contains!(replies, "CROSSSLOT");
    }
    proxied.cluster.nodes[0].ok(&words("CONFIG SET maxmemory 1"));
    check(
        &mut client,
        &[
            ("MULTI", "OK"),
            ("INCR a", "QUEUED"),
            ("INCR b", "QUEUED"),
            ("EXEC", "-PARTIAL"),
            ("MGET a b", "2 2"),
        ],
    );
}

#[test]
fn transaction_with_a_command_for_several_slots_is_not_split() {
    let (_node, port) = lone_node(&[
        "cluster-allow-cross-slot-keys yes",
        "proxy-transactions split",
    ]);
    let mut client = connect(port);
    for last in ["RENAME a b", "EVAL return(redis.call('SET','b',1)) 0"] {
        for line in ["MULTI", "SET a 1", "SET b 2", last, "EXEC"] {
            client.ask(&words(line));
        }
        check(&mut client, &[("GET b", "1")]);
    }
}

#[test]
fn client_commands_apply_to_the_clients_of_the_proxy() {
    let (node, port) = lone_node(&["user plain on nopass ~* +@all -@admin"]);
    let (mut admin, mut worker, mut plain) = (connect(port), connect(port), connect(port));
    worker.ok(&words("CLIENT SETNAME worker"));
    worker.ok(&words("CLIENT SETINFO LIB-NAME queue"));
    assert_contains!(admin.text(&words("CLIENT INFO")), "lib-name= ");
    check(
        &mut plain,
        &[
            ("AUTH plain x", "OK"),
            ("CLIENT KILL NAME worker", "-NOPERM"),
        ],
    );
    assert_eq!(admin.text(&words("CLIENT LIST")).lines().count(), 3);
    let line = admin.text(&words("CLIENT LIST NAME worker"));
    assert!(
        line.lines().count() == 1 && line.contains("lib-name=queue"),
        "{line}"
    );

    let lines = ["CLIENT REPLY OFF", "INCR n", "MGET a b", "CLIENT REPLY ON"];
    send(&mut worker, &lines);
    send(&mut worker, &["CLIENT REPLY SKIP", "INCR n", "INCR n"]);
    assert_eq!([(); 2].map(|()| text_of(&worker.receive())), ["OK", "3"]);

    check(
        &mut admin,
        &[
            ("CLIENT KILL NAME worker", "1"),
            ("CLIENT KILL USER nobody", "0"),
        ],
    );
    expect_closed(&mut worker);

    admin.ask(&words("SUBSCRIBE news"));
    node.ok(&words("CONFIG SET timeout 1"));
    expect_closed(&mut plain);
    check(&mut admin, &[("PING", "pong ")]);
}

#[test]
fn client_commands_have_the_fields_and_filter_errors_of_a_node() {
    let (node, port) = lone_node(&[]);
    let (mut direct, mut proxied, mut other) = (node.client(), connect(port), connect(port));
    let names = |line: String| {
        let fields = line.split(' ').filter_map(|field| field.split_once('='));
        Vec::from_iter(fields.map(|(name, _)| name.to_owned()))
    };
    let expected = names(direct.text(&words("CLIENT INFO")));
    let list = format!("CLIENT LIST ID {}", other.text(&words("CLIENT ID")));
    for command in ["CLIENT INFO", &list] {
        let line = proxied.text(&words(command));
        assert_contains!(line, &format!(" laddr=127.0.0.1:{port} "));
        assert_eq!(names(line), expected);
    }
    for filter in ["ID 0", "ID x", "MAXAGE 0", "FLAGS ?", "TYPE x", "x y"] {
        for subcommand in ["LIST", "KILL"] {
            let command = format!("CLIENT {subcommand} {filter}");
            assert_eq!(
                proxied.text(&words(&command)),
                direct.text(&words(&command))
            );
        }
    }
    let kill = format!("CLIENT KILL LADDR 127.0.0.1:{port}");
    check(&mut proxied, &[(&kill, "1")]);
    expect_closed(&mut other);
}

#[test]
#[ignore = "slow"]
fn command_for_a_hung_primary_fails_once_that_is_flagged() {
    let lines = [
        "cluster-require-full-coverage no",
        "cluster-node-timeout 2000",
    ];
    let nodes =
        [(); 3].map(|()| crate::harness::cluster::Node::start(crate::harness::shoal(), &lines));
    let cluster = crate::harness::cluster::Cluster::form_with_primaries(nodes.into(), 3);
    let proxy = ProxyProcess::start(
        &cluster.nodes[0].address(),
        &["--proxy-hold-timeout", "500", super::SPLIT_ARG],
    );
    let mut client = connect(proxy.port).long_timeout();
    wait_long("the proxy to serve", || {
        client.text(&words("MSET a 1 b 2")) == "OK"
    });
    cluster.nodes[2].signal("STOP");
    check(&mut client, &[("GET a", "-CLUSTERDOWN"), ("GET b", "2")]);
    assert_contains!(client.text(&["INFO"]), "redis_version");
}
