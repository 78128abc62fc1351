//! Options of Redis 8 and Valkey 9 that the I/O driver applies.

mod audit;

use std::os::unix::fs::MetadataExt;
use std::path::Path;

use crate::harness::{Server, run, shoal, valkey, words};

/// Returns the last line of the log that contains `DEBUG LOG`, with every digit replaced by `0`.
fn logged_shape(server: &Server, format: &str, timestamp: &str) -> String {
    let mut client = server.client();
    let set = format!("CONFIG SET log-format {format} log-timestamp-format {timestamp}");
    client.ok(&words(&set));
    client.ok(&["DEBUG", "LOG", "some text"]);
    let log = server.log();
    let line = log
        .lines()
        .rfind(|line| line.contains("DEBUG LOG"))
        .unwrap();
    let line = line.replacen(&server.pid().to_string(), "PID", 1);
    line.replace(|char: char| char.is_ascii_digit(), "0")
}

#[test]
#[ignore = "needs Valkey 9"]
fn log_lines_match_valkey_in_every_format() {
    let valkey = valkey();
    let args = ["--enable-debug-command", "yes"];
    let (real, ours) = (Server::start_program(valkey, &args), Server::start(&args));
    for format in ["legacy", "logfmt", "json"] {
        for timestamp in ["legacy", "iso8601", "milliseconds"] {
            let [ours, real] = [&ours, &real].map(|it| logged_shape(it, format, timestamp));
            assert_eq!(ours, real);
        }
    }
}

#[test]
fn structured_log_keeps_text_from_clients_inside_the_message() {
    let server = Server::start(&["--log-format", "json", "--always-show-logo", "yes"]);
    let text = "a\",\"level\":\"b\\\n{\u{1b}\u{2028}é\\";
    let log_it = ["EVAL", "redis.log(redis.LOG_WARNING, ARGV[1])", "0", text];
    let mut client = server.client();
    client.text(&log_it);
    let log = server.log();
    let parse = |line| serde_json::from_str::<serde_json::Value>(line).unwrap();
    let records: Vec<_> = log.lines().map(parse).collect();
    assert!(
        records
            .iter()
            .any(|it| it["message"] == text && it["level"] == "warning"),
        "{log}"
    );

    client.ok(&["CONFIG", "SET", "log-format", "logfmt"]);
    client.text(&log_it);
    let expected = r#" level=warning message="a\",\"level\":\"b\\\n{\u001b\u2028é\\""#;
    assert_contains!(server.log(), &format!("{expected}\n"));
}

#[test]
fn unixsocketgroup_sets_the_group_of_the_socket() {
    let ask_id = |flag| String::from_utf8(run(Path::new("id"), &[flag]).stdout).unwrap();
    // Only root can choose a group that the user is not in.
    let (names, is_root) = (ask_id("-Gn"), ask_id("-u").trim() == "0");
    let group = if is_root {
        "daemon"
    } else {
        names.split_whitespace().last().unwrap()
    };
    let server = Server::start(&["--unixsocket", "socket", "--unixsocketgroup", group]);
    let listing = run(
        Path::new("ls"),
        &["-l", server.file("socket").to_str().unwrap()],
    );
    let listing = String::from_utf8(listing.stdout).unwrap();
    assert_eq!(listing.split_whitespace().nth(3), Some(group), "{listing}");
}

#[test]
fn unknown_unixsocketgroup_logs_a_warning_and_keeps_the_group() {
    let server = Server::start(&["--unixsocket", "socket", "--unixsocketgroup", "no such"]);
    assert_contains!(
        server.log(),
        "Cannot give the Unix socket to the group 'no such'"
    );
    let group = |name| server.file(name).metadata().unwrap().gid();
    assert_eq!(group("socket"), group("log.txt"));
}

#[test]
fn best_effort_node_outlives_an_unwritable_nodes_conf_and_saves_it_later() {
    let args = words("--cluster-enabled yes --cluster-config-save-behavior best-effort");
    let server = Server::start_program(&shoal(), &args);
    let (mut client, path) = (server.client(), server.file("nodes.conf"));
    client.ok(&["CLUSTER", "SAVECONFIG"]);
    std::fs::remove_file(&path).unwrap();
    std::fs::create_dir(&path).unwrap();
    client.ok(&["CONFIG", "SET", "cluster-announce-hostname", "renamed"]);
    server.wait_for_log("Could not save the cluster configuration");
    assert_contains!(client.text(&["CLUSTER", "SAVECONFIG"]), "error saving");
    assert_contains!(client.text(&["CLUSTER", "NODES"]), "renamed");
    std::fs::remove_dir(&path).unwrap();
    server.wait_for_log("The cluster configuration can be saved again");
    assert_contains!(std::fs::read_to_string(&path).unwrap(), "renamed");
}
