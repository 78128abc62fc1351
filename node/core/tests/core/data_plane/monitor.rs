//! The `MONITOR` command.

use crate::support::net::Net;
use crate::support::{Rig, assert_contains};

#[test]
fn monitor_shows_time_database_and_client_of_commands() {
    let mut rig = Rig::standalone("protected-mode no");
    let (watcher, client) = (rig.client(), rig.client_from("10.0.0.1:4242"));
    rig.expect(watcher, "MONITOR", "+OK\r\n");
    rig.ask(client, "SELECT 3");
    let expected = "+1767225600.000000 [3 10.0.0.1:4242] \"SELECT\" \"3\"\r\n";
    rig.expect_output(watcher, expected);
    rig.send(
        client,
        b"*3\r\n$3\r\nset\r\n$2\r\na\"\r\n$3\r\n\x00\n\xff\r\n",
    );
    let shown = "+1767225600.000000 [3 10.0.0.1:4242] \"set\" \"a\\\"\" \"\\x00\\n\\xff\"\r\n";
    rig.expect_output(watcher, shown);
    rig.ask_all(client, &["NOSUCH 1", "GET", "CONFIG GET port"]);
    assert_eq!(
        rig.read(watcher),
        "",
        "rejected and administrative commands should not be shown"
    );
    rig.expect_contains(client, "CLIENT LIST", "flags=O ");
}

#[test]
fn monitor_shows_commands_of_transactions_and_scripts_on_execution() {
    let (mut rig, [watcher, client]) = Rig::standalone("").with_clients();
    rig.ask(watcher, "MONITOR");
    rig.multi(client, &["INCR a"]);
    let multi = rig.read(watcher);
    assert!(
        multi.ends_with("\"MULTI\"\r\n") && !multi.contains("INCR"),
        "{multi}"
    );
    rig.ask(client, "EXEC");
    assert!(rig.read(watcher).contains("\"INCR\" \"a\"\r\n"));
    rig.ask(client, "EVAL return(redis.call('incr',KEYS[1])) 1 a");
    let script = rig.read(watcher);
    assert_contains(&script, " [0 lua] \"incr\" \"a\"\r\n");
}

#[test]
fn reset_or_disconnect_ends_monitor() {
    let (mut rig, [watcher, client]) = Rig::standalone("").with_clients();
    rig.ask(watcher, "MONITOR");
    rig.expect(watcher, "RESET", "+RESET\r\n");
    rig.ask(client, "SET a 1");
    rig.expect_output(watcher, "");
    let replies = rig.send(watcher, b"MONITOR\r\nRESET\r\nPING\r\n");
    assert!(replies.ends_with("+RESET\r\n+PONG\r\n"), "{replies}");
    rig.ask(watcher, "MONITOR");
    rig.disconnect(watcher);
    rig.expect(client, "SET a 1", "+OK\r\n");
}

#[test]
fn monitor_on_replica_shows_replicated_commands() {
    let mut net = Net::start(2, "");
    net.ask(1, "REPLICAOF 127.0.0.1 7000");
    net.advance_ms(2500);
    net.ask(1, "MONITOR");
    net.ask(0, "SELECT 3");
    net.ask(0, "SET a 1");
    net.advance_ms(40);
    let shown = net.read(1);
    assert!(
        shown.ends_with(" [3 127.0.0.1:7000] \"SET\" \"a\" \"1\"\r\n"),
        "{shown}"
    );
}
