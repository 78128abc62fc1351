//! Nodes that are built without their default features. `.ci/minimal` runs these tests.

use std::fs;
use std::net::TcpListener;

use shoal_server::shoal_resp::write_command;
use shoal_server::{Frame, LocalClient, ProcessControl, Server, StartErrorKind};
use shoal_testkit::{Client, text_of, wait_for_long};

use crate::{Test, call, connect, meet, ok, port, send, wait_for_text};

const NO_SCRIPTING: &str = "built without the 'scripting' feature";
const SCRIPT: &str = "redis.call('SET', 'key', 'script')";

#[test]
fn options_of_missing_features_fail_at_startup_and_in_config_set() {
    let test = Test::new();
    let node = test.start("a", "cluster-enabled yes\ntls-cert-file unused");
    for (option, on, off, feature) in [
        ("tls-port", "1", "0", "tls"),
        ("tls-replication", "yes", "no", "tls"),
        ("tls-cluster", "yes", "no", "tls"),
        ("metrics-port", "1", "0", "metrics"),
    ] {
        let reason = format!("{option}: shoal-server was built without the '{feature}' feature");
        let error = test.builder("b", &format!("{option} {on}")).start();
        let error = error.unwrap_err();
        assert_eq!(error.kind(), StartErrorKind::Config);
        assert!(error.to_string().contains(&reason), "{error}");

        let reply = send(&node, &format!("CONFIG SET {option} {on}"));
        assert!(
            reply.starts_with("-ERR") && reply.contains(&reason),
            "{reply}"
        );
        let value = send(&node, &format!("CONFIG GET {option}"));
        assert_eq!(value, format!("{option} {off}"));
    }
    ok(&node, "CONFIG SET bind-source-addr 127.0.0.1");
}

#[test]
fn proxy_port_without_its_feature_fails_at_startup() {
    let test = Test::new();
    let error = test
        .builder("a", "cluster-enabled yes\nproxy-port 1")
        .start()
        .unwrap_err();
    let reason = "proxy-port: shoal-server was built without the 'proxy' feature";
    assert!(error.to_string().contains(reason), "{error}");
}

#[test]
fn used_memory_without_jemalloc_follows_the_data() {
    let test = Test::new();
    let builder = test.builder("a", "maxmemory 16mb");
    let node = builder.process_control(ProcessControl::ALLOCATOR).start();
    let node = node.unwrap();
    let mut client = Client::try_connect(port(&node)).unwrap().long_timeout();
    let value = "v".repeat(10_000);
    let is_stored = |key: &u64| client.text(&["SET", &key.to_string(), &value]) == "OK";
    let stored = (0..2000).take_while(is_stored).count();
    assert!((1400..1700).contains(&stored), "{stored}");

    client.ok(&["CONFIG", "SET", "maxmemory-policy", "allkeys-lru"]);
    client.ok(&["CONFIG", "SET", "maxmemory", "12mb"]);
    wait_for_long("eviction", || client.info_number("used_memory") <= 12 << 20);
    let kept = client.number(&["DBSIZE"]);
    assert!(kept > 1000, "{kept}");

    client.ok(&["FLUSHALL", "SYNC"]);
    wait_for_long("free memory", || {
        client.info_number("used_memory") < 2 << 20
    });
    client.ok(&["SET", "key", &value]);
    assert!(client.info_number("used_memory_rss") > 0 || !cfg!(target_os = "linux"));
}

#[test]
fn commands_that_need_lua_name_the_feature() {
    let test = Test::new();
    let node = start_with_library(&test, "a", "");
    let mut client = connect(&node);
    let sha = "0".repeat(40);
    for command in [
        &["EVAL", SCRIPT, "0"][..],
        &["EVAL_RO", SCRIPT, "0"],
        &["EVALSHA", &sha, "0"],
        &["EVALSHA_RO", &sha, "0"],
        &["SCRIPT", "LOAD", SCRIPT],
        &["FCALL", "a", "0"],
        &["FCALL_RO", "a", "0"],
        &["FUNCTION", "LOAD", &library("b")],
    ] {
        let reply = text_of(&client.call(command).unwrap());
        assert!(reply.contains(NO_SCRIPTING), "{command:?}: {reply}");
    }
    let full = client.call(["FUNCTION", "DUMP"]).unwrap();
    assert!(restore(&mut client, &full).contains(NO_SCRIPTING));
    assert_eq!(sources(&node), [library("a")]);

    // `redis-cli --cluster add-node` restores the cluster's libraries even if there are none.
    ok(&node, "FUNCTION DELETE a");
    let empty = client.call(["FUNCTION", "DUMP"]).unwrap();
    assert_eq!(restore(&mut client, &empty), "OK");
}

#[test]
fn library_from_rdb_file_survives_save_and_full_sync() {
    let test = Test::new();
    let node = start_with_library(&test, "a", "repl-diskless-sync-delay 0");
    let replica = test.start("b", &format!("replicaof 127.0.0.1 {}", port(&node)));
    wait_for_text(&mut connect(&replica), "INFO", "master_link_status:up");
    ok(&replica, "SAVE");
    drop(replica);
    assert_eq!(sources(&test.start("b", "")), [library("a")]);
}

#[test]
fn library_commands_in_aof_are_applied_and_survive_a_rewrite() {
    let test = Test::new();
    let dump = connect(&start_with_library(&test, "a", "")).call(["FUNCTION", "DUMP"]);
    let replacement = library("b") + " ";
    let mut aof = Vec::new();
    let dump = dump.unwrap();
    write_command(
        &mut aof,
        &[b"FUNCTION", b"RESTORE", dump.as_bytes().unwrap()],
    );
    aof.extend(encode(&[
        &["FUNCTION", "LOAD", &library("b")],
        &["FUNCTION", "LOAD", &library("c")],
        &["FUNCTION", "LOAD", "REPLACE", &replacement],
        &["FUNCTION", "DELETE", "c"],
    ]));
    let expected = [library("a"), replacement];
    for (name, preamble) in [("b", "yes"), ("c", "no")] {
        let options = format!("appendonly yes\naof-use-rdb-preamble {preamble}");
        let builder = test.builder(name, &options);
        fs::write(test.path(name).join("appendonly.aof"), &aof).unwrap();
        let node = builder.start().unwrap();
        assert_eq!(sources(&node), expected);
        let mut client = connect(&node);
        assert!(call(&mut client, "BGREWRITEAOF").starts_with("Background"));
        wait_for_text(&mut client, "INFO persistence", "aof_rewrites:1");
        wait_for_text(&mut client, "INFO persistence", "aof_rewrite_in_progress:0");
        assert!(call(&mut client, "INFO").contains("aof_last_bgrewrite_status:ok"));
        drop(node);
        assert_eq!(sources(&test.start(name, &options)), expected);
    }
}

#[test]
fn script_in_aof_stops_the_node_and_leaves_the_file_unchanged() {
    let test = Test::new();
    let sha = "0".repeat(40);
    for script in [
        ["EVAL", SCRIPT, "0"],
        ["EVALSHA", &sha, "0"],
        ["FCALL", "a", "0"],
    ] {
        let builder = test.builder("a", "appendonly yes\npropagation-error-behavior ignore");
        let aof = encode(&[&["MULTI"], &["SET", "a", "1"], &script, &["EXEC"]]);
        fs::write(test.path("a/appendonly.aof"), &aof).unwrap();
        let reason = match builder.start() {
            Ok(node) => format!("{:?}", node.wait()),
            Err(error) => error.to_string(),
        };
        assert!(reason.contains(NO_SCRIPTING), "{reason}");
        // A single-file AOF may already have been moved into the AOF directory.
        let moved = |_| fs::read(test.path("a/appendonlydir/appendonly.aof"));
        assert_eq!(
            fs::read(test.path("a/appendonly.aof"))
                .or_else(moved)
                .unwrap(),
            aof
        );
        fs::remove_dir_all(test.path("a")).unwrap();
    }
}

#[test]
fn replica_stores_libraries_and_resyncs_instead_of_skipping_a_script() {
    let test = Test::new();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    listener.set_nonblocking(true).unwrap();
    let port = listener.local_addr().unwrap().port();
    let options = format!(
        "replicaof 127.0.0.1 {port}\npropagation-error-behavior ignore\nhide-user-data-from-log no"
    );
    let replica = test.start("a", &options);
    let mut client = connect(&replica);

    let mut link = serve_full_sync(&listener, &rdb("old"));
    link.send(&encode(&[
        &["SELECT", "0"],
        &["FUNCTION", "LOAD", &library("b")],
        &["SET", "key", "streamed"],
    ]));
    wait_for_text(&mut client, "GET key", "streamed");
    assert_eq!(sources(&replica), [library("a"), library("b")]);

    link.send(&encode(&[&["EVAL", SCRIPT, "0"], &["SET", "key", "later"]]));
    wait_for_text(&mut client, "INFO", "master_link_status:down");
    assert_eq!(call(&mut client, "GET key"), "streamed");
    assert!(test.log("a").contains(NO_SCRIPTING));
    let _link = serve_full_sync(&listener, &rdb("script"));
    wait_for_text(&mut client, "GET key", "script");
}

#[test]
fn slot_migration_moves_keys_and_leaves_libraries_on_the_source() {
    let test = Test::new();
    let source = start_with_library(&test, "a", "cluster-enabled yes");
    let target = test.start("b", "cluster-enabled yes");
    // The source has claimed the slot of the key that it loaded.
    assert_eq!(send(&source, "CLUSTER KEYSLOT key"), "12539");
    ok(&source, "CLUSTER ADDSLOTSRANGE 0 12538 12540 16383");
    meet(&target, &source);
    let id = send(&target, "CLUSTER MYID");
    for node in [&source, &target] {
        wait_for_text(&mut connect(node), "CLUSTER INFO", "cluster_state:ok");
    }
    ok(
        &source,
        &format!("CLUSTER MIGRATESLOTS SLOTSRANGE 12539 12539 NODE {id}"),
    );
    wait_for_text(&mut connect(&target), "GET key", "saved");
    assert_eq!(sources(&source), [library("a")]);
}

/// Returns the source of a library that has one function. Both are called `name`.
fn library(name: &str) -> String {
    format!("#!lua name={name}\nredis.register_function('{name}', function() end)")
}

/// Returns an RDB file with the library `a`, and with `value` in the key `key`.
fn rdb(value: &str) -> Vec<u8> {
    let string = |text: &str| {
        // Longer strings have another encoding.
        assert!(text.len() < 64);
        [&[text.len() as u8], text.as_bytes()].concat()
    };
    let (function, string_in_db_0, end) = (b"\xf5", b"\xfe\0\0", b"\xff");
    let no_checksum = &[0; 8];
    let parts: [&[u8]; 8] = [
        b"REDIS0010",
        function,
        &string(&library("a")),
        string_in_db_0,
        &string("key"),
        &string(value),
        end,
        no_checksum,
    ];
    parts.concat()
}

fn start_with_library(test: &Test, name: &str, options: &str) -> Server {
    let builder = test.builder(name, options);
    fs::write(test.path(name).join("dump.rdb"), rdb("saved")).unwrap();
    let node = builder.start().unwrap();
    assert_eq!(sources(&node), [library("a")]);
    node
}

/// Waits until the node has loaded its files, and returns the source of each library.
fn sources(node: &Server) -> Vec<String> {
    let mut client = connect(node);
    wait_for_text(&mut client, "INFO persistence", "\nloading:0");
    let list = client.call(["FUNCTION", "LIST", "WITHCODE"]).unwrap();
    let source = |library: &Frame| text_of(library.as_items().unwrap().last().unwrap());
    list.as_items().unwrap().iter().map(source).collect()
}

fn restore(client: &mut LocalClient, dump: &Frame) -> String {
    let command = [
        b"FUNCTION",
        &b"RESTORE"[..],
        dump.as_bytes().unwrap(),
        b"FLUSH",
    ];
    text_of(&client.call(command).unwrap())
}

fn encode(commands: &[&[&str]]) -> Vec<u8> {
    let mut encoded = Vec::new();
    for command in commands {
        write_command(
            &mut encoded,
            &Vec::from_iter(command.iter().map(|arg| arg.as_bytes())),
        );
    }
    encoded
}

/// Accepts a replica as a primary would, checks that it does not resume an earlier stream, and
/// sends `rdb`.
fn serve_full_sync(listener: &TcpListener, rdb: &[u8]) -> Client {
    let (stream, _) = wait_for_long("the replica", || listener.accept().ok());
    stream.set_nonblocking(false).unwrap();
    let mut link = Client::over(stream).long_timeout();
    let id = "a".repeat(40);
    loop {
        let request = text_of(&link.receive());
        if request.starts_with("PSYNC") {
            assert!(!request.contains(&id), "{request}");
            break;
        }
        link.send(if request == "PING" {
            b"+PONG\r\n"
        } else {
            b"+OK\r\n"
        });
    }
    link.send(format!("+FULLRESYNC {id} 0\r\n${}\r\n", rdb.len()).as_bytes());
    link.send(rdb);
    link
}
