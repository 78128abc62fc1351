//! Request parsing, pipelining and reply order, and basic connection and server commands.

use crate::support::{Rig, assert_contains, encode, whole_cluster};

#[test]
fn pipeline_replies_arrive_in_request_order() {
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    let pipeline = [
        encode("SET k 1"),
        encode("INCR k"),
        encode("GET k"),
        encode("PING"),
    ]
    .concat();
    assert_eq!(
        rig.send(client, &pipeline),
        "+OK\r\n:2\r\n$1\r\n2\r\n+PONG\r\n"
    );
}

#[test]
fn pipeline_split_into_any_chunk_size_yields_same_replies() {
    let pipeline = [
        encode("SET key value"),
        b"PING\r\n".to_vec(),
        encode("GET key"),
        b"\r\n*0\r\n".to_vec(),
    ]
    .concat();
    let expected = "+OK\r\n+PONG\r\n$5\r\nvalue\r\n";
    for size in 1..pipeline.len() {
        let (mut rig, [client]) = Rig::cluster(whole_cluster(), "").with_clients();
        let answer: String = pipeline
            .chunks(size)
            .map(|piece| rig.send(client, piece))
            .collect();
        assert_eq!(answer, expected, "in pieces of {size}");
    }
}

#[test]
fn empty_requests_in_pipeline_are_ignored() {
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    let mixed = b"*0\r\n\r\n*-1\r\n*1\r\n$4\r\nPING\r\n\r\n   \r\n*0\r\nPING\r\n*-1\r\n*2\r\n$4\r\nECHO\r\n$1\r\nx\r\n";
    assert_eq!(rig.send(client, mixed), "+PONG\r\n+PONG\r\n$1\r\nx\r\n");
    for size in 1..mixed.len() {
        let answer: String = mixed
            .chunks(size)
            .map(|piece| rig.send(client, piece))
            .collect();
        assert_eq!(
            answer, "+PONG\r\n+PONG\r\n$1\r\nx\r\n",
            "in pieces of {size}"
        );
    }
}

#[test]
fn invalid_commands_return_errors_and_keep_connection() {
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    for (command, answer) in [
        (
            "NOSUCH a b",
            "-ERR unknown command 'NOSUCH', with args beginning with: 'a' 'b' \r\n",
        ),
        (
            "GET",
            "-ERR wrong number of arguments for 'get' command\r\n",
        ),
        (
            "PING a b",
            "-ERR wrong number of arguments for 'ping' command\r\n",
        ),
        (
            "CLUSTER NOSUCH",
            "-ERR unknown subcommand 'NOSUCH'. Try CLUSTER HELP.\r\n",
        ),
        (
            "CLUSTER NODES x",
            "-ERR wrong number of arguments for 'cluster|nodes' command\r\n",
        ),
        (
            "CLUSTER",
            "-ERR wrong number of arguments for 'cluster' command\r\n",
        ),
        (
            "CLUSTER INFO",
            "-ERR This instance has cluster support disabled\r\n",
        ),
        ("READONLY", "+OK\r\n"),
        ("READWRITE", "+OK\r\n"),
        (
            "ASKING",
            "-ERR This instance has cluster support disabled\r\n",
        ),
        ("SELECT 16", "-ERR DB index is out of range\r\n"),
        (
            "SELECT x",
            "-ERR value is not an integer or out of range\r\n",
        ),
        ("HELLO 4", "-NOPROTO unsupported protocol version\r\n"),
        (
            "HELLO x",
            "-ERR Protocol version is not an integer or out of range\r\n",
        ),
        ("HELLO 3 FOO", "-ERR Syntax error in HELLO option 'FOO'\r\n"),
        ("DEBUG SLEEP 0", "-ERR DEBUG command not allowed."),
    ] {
        rig.expect_prefix(client, command, answer);
    }
    assert!(rig.closed.is_empty());
}

#[test]
fn hello_returns_server_properties_and_switches_protocol() {
    let (mut rig, [client]) = Rig::cluster(whole_cluster(), "").with_clients();
    let body = |proto: u8| {
        format!(
            "$6\r\nserver\r\n$5\r\nredis\r\n$7\r\nversion\r\n$5\r\n7.4.7\r\n$5\r\nproto\r\n:{proto}\r\n$2\r\nid\r\n:1\r\n\
             $4\r\nmode\r\n$7\r\ncluster\r\n$4\r\nrole\r\n$6\r\nmaster\r\n$7\r\nmodules\r\n*0\r\n"
        )
    };
    rig.expect(client, "HELLO", &format!("*14\r\n{}", body(2)));
    rig.expect(client, "HELLO 3 SETNAME me", &format!("%7\r\n{}", body(3)));
    rig.expect(client, "CLIENT GETNAME", "$2\r\nme\r\n");
    rig.expect(client, "GET missing", "_\r\n");
    rig.expect(client, "RESET", "+RESET\r\n");
    rig.expect(client, "GET missing", "$-1\r\n");
}

#[test]
fn quit_closes_connection_and_discards_rest_of_pipeline() {
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    assert_eq!(rig.send(client, b"QUIT\r\nSET k 1\r\n"), "+OK\r\n");
    assert!(rig.closed.contains(&client));
    rig.disconnect(client);
    let other = rig.client();
    rig.expect(other, "EXISTS k", ":0\r\n");
    assert_eq!(
        rig.send(client, b"PING\r\n"),
        "",
        "the ID of a closed client must be ignored"
    );
}

#[test]
fn client_reply_off_and_skip_suppress_replies() {
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    let commands = [
        "CLIENT REPLY SKIP",
        "SET k 1",
        "GET k",
        "CLIENT REPLY OFF",
        "GET k",
        "NOSUCH",
        "CLIENT REPLY ON",
        "PING",
    ];
    let pipeline: Vec<u8> = commands
        .iter()
        .flat_map(|command| encode(command))
        .collect();
    assert_eq!(rig.send(client, &pipeline), "$1\r\n1\r\n+OK\r\n+PONG\r\n");
}

#[test]
fn client_list_shows_clients_and_client_kill_closes_them() {
    let mut rig = Rig::standalone("");
    let (first, second) = (
        rig.client_from("127.0.0.1:1001"),
        rig.client_from("127.0.0.1:1002"),
    );
    rig.expect(first, "CLIENT SETNAME one", "+OK\r\n");
    let list = rig.ask(first, "CLIENT LIST");
    let expected =
        "id=1 addr=127.0.0.1:1001 laddr=127.0.0.1:6379 fd=8 name=one age=0 idle=0 flags=N db=0";
    assert_contains(&list, expected);
    let expected = "cmd=client|list user=default redir=-1 resp=2 lib-name= lib-ver= tot-net-in=";
    assert_contains(&list, expected);
    assert_eq!(rig.ask(first, "CLIENT LIST ID 2").matches("id=").count(), 1);
    rig.expect(first, "CLIENT KILL ID 2", ":1\r\n");
    assert!(rig.closed.contains(&second));
    rig.expect(first, "CLIENT KILL 127.0.0.1:9", "-ERR No such client\r\n");
    rig.expect(first, "CLIENT KILL TYPE normal SKIPME no", ":1\r\n");
    assert!(rig.closed.contains(&first));
}

#[test]
fn idle_connection_releases_large_buffers() {
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    let big = vec![b'x'; 1 << 20];
    let mut request = Vec::new();
    shoal_resp::write_command(&mut request, &[b"SET", b"big", &big]);
    for piece in request.chunks(16 * 1024) {
        rig.send(client, piece);
    }
    assert_eq!(rig.ask(client, "GET big").len(), (1 << 20) + 12);
    let other = rig.client();
    let line = rig.ask(other, "CLIENT LIST ID 1");
    assert_contains(&line, "qbuf=0 qbuf-free=0");
    assert_contains(&line, "rbs=0");
}

#[test]
fn time_lolwut_and_info_return_expected_fields() {
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    rig.expect(client, "TIME", "*2\r\n$10\r\n1767225600\r\n$1\r\n0\r\n");
    rig.expect_contains(client, "LOLWUT", "Redis ver. 7.4.7\n");
    rig.ask(client, "SET k v");
    let info = rig.ask(client, "INFO");
    for field in [
        "redis_version:7.4.7\r\n",
        "server_name:shoal\r\n",
        "redis_mode:standalone\r\n",
        "connected_clients:1\r\n",
        "used_memory:",
        "instantaneous_ops_per_sec:",
        "total_connections_received:1\r\n",
        "master_repl_offset:0\r\n",
        "keyspace_hits:0\r\n",
        "uptime_in_seconds:0\r\n",
        "role:master\r\n",
        "cluster_enabled:0\r\n",
        "db0:keys=1,expires=0,avg_ttl=0\r\n",
    ] {
        assert!(info.contains(field), "{field} is missing in {info}");
    }
    assert!(!info.contains("cmdstat_"));
    rig.expect_contains(client, "INFO commandstats", "cmdstat_set:calls=1,");
    rig.expect(client, "INFO nosuch", "$0\r\n\r\n");
}

#[test]
fn info_reports_field_expiry_under_redis_and_valkey_names() {
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    rig.ask(client, "HSETEX h EX 100 FIELDS 1 a 1");
    rig.ask(client, "HSETEX h EX 0 FIELDS 2 a 1 c 1");
    rig.ask(client, "HSETEX h EX 100 FIELDS 1 a 1");
    let info = rig.ask(client, "INFO");
    for field in [
        "expired_subkeys:2\r\n",
        "expired_fields:2\r\n",
        "avg_ttl=0,subexpiry=1,keys_with_volatile_items=1\r\n",
    ] {
        assert!(info.contains(field), "{field} is missing in {info}");
    }
}

/// Checks the rate of active expiry in virtual time. The required rate corresponds to a million
/// hash fields in two seconds.
#[test]
fn active_expiry_deletes_100k_hash_fields_within_200_ms() {
    for (hashes, fields) in [(20_000, 5), (10, 10_000)] {
        let (mut rig, [client]) = Rig::standalone("").with_clients();
        let pairs: String = (0..fields).map(|field| format!(" f{field} v")).collect();
        for hash in 0..hashes {
            let command = format!("HSETEX h{hash} PX 50 FIELDS {fields}{pairs}");
            rig.expect(client, &command, ":1\r\n");
        }
        // Active expiry starts at the first cron tick, after 100 ms.
        rig.advance_ms(100 + 200);
        assert_eq!(rig.ask(client, "DBSIZE"), ":0\r\n", "{hashes} hashes");
    }
}

#[test]
fn config_get_returns_value_and_config_set_takes_effect() {
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    let expected = "*2\r\n$10\r\nmaxclients\r\n$5\r\n10000\r\n";
    rig.expect(client, "CONFIG GET maxclients", expected);
    rig.expect(client, "CONFIG SET timeout 1", "+OK\r\n");
    let expected = "-ERR wrong number of arguments for 'config|set' command\r\n";
    rig.expect(client, "CONFIG SET timeout", expected);
    rig.advance_ms(3000);
    assert!(
        rig.closed.contains(&client),
        "idle for longer than the new timeout"
    );
}

#[test]
fn errorstats_count_each_error_exactly_once_even_while_writes_are_paused() {
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    rig.ask(client, "SET k text");
    rig.ask(client, "INCR k");
    // During a write pause even reads take the slow path, which runs all checks. The `INCR` above
    // failed on the fast path, which skips most of them.
    rig.ask(client, "CLIENT PAUSE 1000 WRITE");
    rig.ask(client, "HGET k f");
    rig.ask(client, "CLIENT UNPAUSE");
    let info = rig.ask(client, "INFO errorstats stats");
    assert_contains(&info, "errorstat_ERR:count=1\r\n");
    assert_contains(&info, "errorstat_WRONGTYPE:count=1\r\n");
    assert_contains(&info, "total_error_replies:2\r\n");
    assert_contains(&info, "total_commands_processed:5\r\n");
}
