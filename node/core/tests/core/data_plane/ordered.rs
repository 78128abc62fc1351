//! `CLIENT ORDERED`. In these tests, the key `bar` is local and `foo` is on another node.

use crate::support::{Rig, half_a_cluster};

const MOVED: &str = "-MOVED 12182 127.0.0.1:21301\r\n";
const SKIPPED: &str = "-SKIPPED An earlier command was rejected\r\n";

#[test]
fn commands_behind_a_redirection_are_skipped_until_off() {
    let (mut rig, [client]) = Rig::cluster(half_a_cluster(), "").with_clients();
    rig.expect(client, "CLIENT ORDERED ON", "+OK\r\n");
    rig.expect(client, "INCR bar", ":1\r\n");
    rig.expect(client, "INCR foo", MOVED);
    for command in ["INCR bar", "GET bar", "PING", "NOSUCHCOMMAND"] {
        rig.expect(client, command, SKIPPED);
    }
    rig.expect(client, "CLIENT ORDERED OFF", ":1\r\n");
    rig.expect(client, "INCR foo", MOVED);
    rig.expect(client, "INCR bar", ":2\r\n");
}

#[test]
fn cross_slot_error_stops_the_connection_of_a_proxy() {
    let (mut rig, [client]) = Rig::cluster(half_a_cluster(), "").with_clients();
    rig.ask_all(client, &["CLIENT PROXY SHARED", "CLIENT ORDERED ON"]);
    rig.expect_prefix(client, "MGET bar b", "-CROSSSLOT");
    rig.expect(client, "INCR bar", SKIPPED);
    rig.expect(client, "CLIENT ORDERED OFF", ":1\r\n");
}

#[test]
fn final_errors_and_errors_of_scripts_do_not_stop_the_connection() {
    let (mut rig, [client]) = Rig::cluster(half_a_cluster(), "").with_clients();
    rig.expect(client, "CLIENT ORDERED ON", "+OK\r\n");
    rig.expect_prefix(client, "MGET bar b", "-CROSSSLOT");
    rig.expect_prefix(client, "EVAL return{err='MOVED'} 1 bar", "-MOVED");
    rig.expect(client, "INCR bar", ":1\r\n");
    rig.expect(client, "CLIENT ORDERED OFF", ":0\r\n");
}

#[test]
fn off_discards_the_transaction_of_a_rejected_command() {
    let (mut rig, [client]) = Rig::cluster(half_a_cluster(), "").with_clients();
    rig.ask_all(client, &["CLIENT ORDERED ON", "MULTI", "INCR bar"]);
    rig.expect(client, "INCR foo", MOVED);
    rig.expect(client, "EXEC", SKIPPED);
    rig.expect(client, "CLIENT ORDERED OFF", ":1\r\n");
    rig.expect(client, "INCR bar", ":1\r\n");
}

#[test]
fn ordered_needs_no_permission_and_grants_none() {
    let (mut rig, [client]) = Rig::cluster(half_a_cluster(), "").with_clients();
    rig.expect(client, "ACL SETUSER default -@all +get", "+OK\r\n");
    rig.expect(client, "CLIENT ORDERED ON", "+OK\r\n");
    rig.expect_prefix(client, "INCR bar", "-NOPERM");
    rig.expect(client, "CLIENT ORDERED OFF", ":0\r\n");
}

#[test]
fn off_outside_of_a_transaction_keeps_watched_keys() {
    let (mut rig, [client, other]) = Rig::cluster(half_a_cluster(), "").with_clients();
    rig.ask_all(client, &["WATCH bar", "CLIENT ORDERED ON", "GET foo"]);
    rig.expect(client, "CLIENT ORDERED OFF", ":1\r\n");
    rig.expect(other, "INCR bar", ":1\r\n");
    rig.ask_all(client, &["MULTI", "INCR bar"]);
    rig.expect(client, "EXEC", "*-1\r\n");
}
