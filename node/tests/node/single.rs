//! Startup, basic serving and shutdown of a single node.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::os::unix::net::{UnixDatagram, UnixStream};
use std::process::Command;
use std::time::Duration;

use crate::harness::{
    Client, Server, free_port, mode_of, path_of, redis_cli, request, run, serve_all_slots, shoal,
    text_of, uninterrupted, wait_for, words,
};
use crate::nodes_conf::failed_node_start;

#[test]
#[ignore = "needs redis-cli"]
fn redis_cli_sets_and_gets_on_a_node_with_all_slots() {
    let server = Server::start_node(&[]);
    let mut client = server.client();
    assert_eq!(
        client.text(&["SET", "k", "v"]),
        "-CLUSTERDOWN Hash slot not served"
    );
    serve_all_slots(&mut client);
    for (args, expected) in [
        (&["-c", "SET", "user:1", "Alice"][..], "OK"),
        (&["-c", "GET", "user:1"], "Alice"),
    ] {
        let answer = redis_cli(server.port, args);
        assert_eq!(answer, expected);
    }
}

#[test]
fn standalone_server_serves_configured_databases() {
    let server = Server::start(&["--databases", "4"]);
    let mut client = server.client();
    client.ok(&["SELECT", "3"]);
    assert_eq!(
        client.text(&["SELECT", "4"]),
        "-ERR DB index is out of range"
    );
    client.ok(&["SET", "k", "v"]);
    assert_eq!(client.text(&["GET", "k"]), "v");
    assert!(
        client
            .text(&["INFO", "server"])
            .contains(&format!("process_id:{}", server.pid()))
    );
    assert!(client.text(&["INFO"]).contains("redis_version:7.4"));
}

#[test]
fn startup_log_has_lines_that_redis_test_suite_expects() {
    let server = Server::start(&["--always-show-logo", "yes"]);
    let log = server.log();
    assert_contains!(log, &format!(" PID: {}", server.pid()));
    let after = log
        .split_once(&format!(" PID: {}", server.pid()))
        .unwrap()
        .1;
    assert!(after.contains("Server initialized"), "{log}");
    assert!(after.contains("Ready to accept connections tcp"), "{log}");
    let stamped = log
        .lines()
        .find(|line| line.contains("Ready to accept"))
        .unwrap();
    assert!(
        stamped.starts_with(&format!("{}:M ", server.pid())),
        "{stamped}"
    );
}

#[test]
fn inline_command_followed_by_empty_line_gets_reply() {
    let server = Server::start(&[]);
    let mut client = server.client();
    client.send(b"PING\r\n\r\n");
    assert_eq!(text_of(&client.receive()), "PONG");
}

#[test]
fn large_pipeline_gets_replies_in_order() {
    let server = Server::start(&[]);
    let mut client = server.client();
    let big = "x".repeat(300_000);
    let mut sent = Vec::new();
    for number in 0..200 {
        let key = format!("k{number}");
        shoal_resp::write_command(&mut sent, &[b"SET", key.as_bytes(), big.as_bytes()]);
        shoal_resp::write_command(&mut sent, &[b"STRLEN", key.as_bytes()]);
        shoal_resp::write_command(&mut sent, &[b"ECHO", key.as_bytes()]);
    }
    client.send(&sent);
    for number in 0..200 {
        assert_eq!(text_of(&client.receive()), "OK");
        assert_eq!(text_of(&client.receive()), "300000");
        assert_eq!(text_of(&client.receive()), format!("k{number}"));
    }
}

#[test]
fn large_values_round_trip_and_an_unfinished_one_is_discarded() {
    let server = Server::start(&[]);
    let mut client = server.client();
    let value: String = (0..500_000).map(|n| format!("{n:x} ")).collect();
    let mut sent = Vec::new();
    let bytes = value.as_bytes();
    shoal_resp::write_command(&mut sent, &[b"MSET", b"a", bytes, b"b", bytes]);
    shoal_resp::write_command(&mut sent, &[b"SET", b"c", bytes]);
    client.send(&sent);
    for _ in 0..2 {
        assert_eq!(text_of(&client.receive()), "OK");
    }
    for key in ["a", "b", "c"] {
        assert!(client.text(&["GET", key]) == value, "{key}");
    }

    sent.clear();
    shoal_resp::write_command(&mut sent, &[b"SET", b"unfinished", bytes]);
    let mut other = server.client();
    other.ok(&["SET", "connected", "1"]);
    other.send(&sent[..sent.len() / 2]);
    drop(other);
    client.wait_for_text(&["INFO", "clients"], "connected_clients:1\r");
    assert_eq!(client.text(&["EXISTS", "unfinished"]), "0");
}

#[test]
fn stalled_client_is_disconnected_without_blocking_others() {
    let server = Server::start(&["--client-output-buffer-limit", "normal", "4mb", "0", "0"]);
    let mut client = server.client();
    client.ok(&["SET", "big", &"x".repeat(1_000_000)]);
    let mut stalled = server.client();
    stalled.send(&b"*2\r\n$3\r\nGET\r\n$3\r\nbig\r\n".repeat(50));
    assert_eq!(client.text(&["PING"]), "PONG");
    wait_for("the output limit to disconnect the client", || {
        let list = client.text(&["CLIENT", "LIST"]);
        list.lines().count() == 1
    });
}

#[test]
fn protocol_error_gets_reply_and_closes_connection() {
    let server = Server::start(&[]);
    let mut client = server.client();
    client.send(b"*1\r\nfoo\r\n");
    assert_eq!(
        text_of(&client.receive()),
        "-ERR Protocol error: expected '$', got 'f'"
    );
    assert!(client.try_receive().is_none());
}

#[test]
fn unix_socket_serves_with_configured_permissions() {
    let server = Server::start(&["--unixsocket", "s.sock", "--unixsocketperm", "700"]);
    let path = server.file("s.sock");
    let mut stream = UnixStream::connect(&path).unwrap();
    std::io::Write::write_all(&mut stream, b"PING\r\n").unwrap();
    let mut answer = [0; 7];
    stream.read_exact(&mut answer).unwrap();
    assert_eq!(&answer, b"+PONG\r\n");
    assert_eq!(mode_of(&path) & 0o777, 0o700);
}

#[test]
fn server_that_was_suspended_and_resumed_still_exits_cleanly_on_sigterm() {
    let mut server = Server::start(&["--pidfile", "p.pid"]);
    let pidfile = server.file("p.pid");
    assert_eq!(
        std::fs::read_to_string(&pidfile).unwrap().trim(),
        server.pid().to_string()
    );
    server.signal("STOP");
    server.signal("CONT");
    server.terminate();
    assert!(server.log().contains("bye bye"), "{}", server.log());
    assert!(!pidfile.exists());
}

#[test]
fn shutdown_nosave_exits_successfully() {
    let mut server = Server::start(&[]);
    server.client().send(b"SHUTDOWN NOSAVE\r\n");
    assert!(server.wait_for_exit().success());
}

#[test]
fn port_in_use_fails_startup_with_reason() {
    let first = Server::start(&[]);
    let output = run(
        &shoal(),
        &["--port", &first.port.to_string(), "--bind", "127.0.0.1"],
    );
    assert!(!output.status.success());
    let output = String::from_utf8_lossy(&output.stdout).into_owned();
    assert_contains!(output, &format!("Failed listening on port {}", first.port));
    assert_contains!(output, "Address already in use");
}

#[test]
#[ignore = "slow"]
fn two_nodes_cannot_share_a_nodes_conf() {
    let server = Server::start_node(&[]);
    server.client().text(&["CLUSTER", "SAVECONFIG"]);
    let output = failed_node_start(server.home.path(), &[]);
    assert_contains!(
        output,
        "Sorry, the cluster configuration file nodes.conf is already used by a different Redis Cluster node."
    );
}

#[test]
fn corrupt_nodes_conf_fails_startup() {
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("nodes.conf"), "this is no node\n").unwrap();
    let output = failed_node_start(directory.path(), &[]);
    assert_contains!(output, "Unrecoverable error: corrupted cluster config file");
}

#[test]
fn node_keeps_id_and_slots_after_kill() {
    let mut server = Server::start_node(&[]);
    let id = server.client().text(&["CLUSTER", "MYID"]);
    server.text(&["CLUSTER", "ADDSLOTSRANGE", "0", "5"]);
    server.kill();
    server.restart();
    let mut client = server.client();
    assert_eq!(client.text(&["CLUSTER", "MYID"]), id);
    assert!(client.text(&["CLUSTER", "NODES"]).contains("connected 0-5"));
}

#[test]
fn config_set_port_moves_the_listener() {
    let server = Server::start(&[]);
    let mut client = server.client();
    let port = free_port();
    client.ok(&["CONFIG", "SET", "port", &port.to_string()]);
    let mut moved = wait_for("the new port", || Client::try_connect(port));
    assert_eq!(moved.text(&["PING"]), "PONG");
    assert_eq!(client.text(&["PING"]), "PONG");
}

#[test]
fn daemonized_server_serves_until_shutdown() {
    let directory = tempfile::tempdir().unwrap();
    let port = free_port();
    let options = format!("--daemonize yes --pidfile p.pid --logfile log.txt --port {port}");
    let args = [vec!["--dir", path_of(&directory)], words(&options)].concat();
    let output = run(&shoal(), &args);
    assert!(output.status.success());
    let mut client = wait_for("the background process", || Client::try_connect(port));
    assert_eq!(client.text(&["PING"]), "PONG");
    client.send(b"SHUTDOWN NOSAVE\r\n");
    wait_for("the process to exit", || {
        !directory.path().join("p.pid").exists()
    });
}

#[test]
fn empty_bind_closes_tcp_listener_and_keeps_unix_socket() {
    let server = Server::start(&["--unixsocket", "redis.sock"]);
    let ask = |args: &[&str]| {
        let mut socket = UnixStream::connect(server.file("redis.sock")).unwrap();
        socket.write_all(&request(args)).unwrap();
        let mut answer = [0; 5];
        socket.read_exact(&mut answer).unwrap();
        assert_eq!(&answer, b"+OK\r\n");
    };
    ask(&["CONFIG", "SET", "bind", ""]);
    assert!(TcpStream::connect(("127.0.0.1", server.port)).is_err());
    ask(&["CONFIG", "SET", "bind", "127.0.0.1"]);
    assert_eq!(server.client().text(&["PING"]), "PONG");
}

#[test]
#[cfg(target_os = "linux")]
fn replica_connects_from_bind_source_addr() {
    let primary = Server::start(&[]);
    let of = format!("127.0.0.1 {}", primary.port);
    let args = ["--replicaof", &of, "--bind-source-addr", "127.0.0.2"];
    let _replica = Server::start(&args);
    let mut client = primary.client();
    client.wait_for_text(&["INFO", "replication"], "slave0:ip=127.0.0.2,");
}

#[test]
fn systemd_receives_ready_and_stopping_notifications() {
    let home = tempfile::tempdir().unwrap();
    let socket = home.path().join("notify");
    let systemd = UnixDatagram::bind(&socket).unwrap();
    systemd
        .set_read_timeout(Some(Duration::from_secs(60)))
        .unwrap();
    let receive = || {
        let mut text = [0; 200];
        let len = uninterrupted(|| systemd.recv(&mut text)).unwrap();
        String::from_utf8_lossy(&text[..len]).into_owned()
    };
    let port = free_port();
    let mut child = Command::new(shoal())
        .env("NOTIFY_SOCKET", &socket)
        .current_dir(home.path())
        .args(["--supervised", "systemd", "--daemonize", "yes"])
        .args(["--logfile", "log.txt", "--port", &port.to_string()])
        .spawn()
        .unwrap();
    assert!(receive().ends_with("\nREADY=1\n"));
    let mut client = Client::try_connect(port).unwrap();
    let info = client.text(&["INFO", "server"]);
    assert_contains!(info, "process_supervised:systemd");
    client.send(b"SHUTDOWN NOSAVE\r\n");
    assert_eq!(receive(), "STOPPING=1\n");
    assert!(child.wait().unwrap().success());
}
