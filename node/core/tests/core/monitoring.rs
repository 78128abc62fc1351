//! `INFO` fields, escaping of user-supplied text, and the node's internal queries for metrics.

use shoal_core::{PeerInfo, ToData};

use crate::support::{Rig, assert_contains, whole_cluster};

#[test]
fn errorstats_with_script_error_codes_match_redis() {
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    let (longest, too_long) = ("L".repeat(30), "X".repeat(31));
    for code in ["a:b#c", "a#b:c", &longest, &too_long] {
        rig.ask(client, &format!("EVAL return{{err='{code}\\32text'}} 0"));
    }
    rig.ask(client, "EVAL return{err='oneword'} 0");
    let info = rig.ask(client, "INFO errorstats");
    let lines = info.lines().filter(|line| line.starts_with("errorstat_"));
    let longest = format!("errorstat_{longest}:count=1");
    let expected = ["errorstat_ERR:count=2", &longest, "errorstat_a_b_c:count=2"];
    assert_eq!(lines.collect::<Vec<_>>(), expected);
}

#[test]
fn line_breaks_in_addresses_cannot_inject_info_fields() {
    let (mut rig, [client, replica]) = Rig::standalone("").with_clients();
    let command = "REPLCONF ip-address a,port=1\r\nforged:1";
    rig.expect(replica, command, "+OK\r\n");
    rig.ask(replica, "PSYNC ? -1");
    let expected = "slave0:ip=a_port_1__forged:1,port=0,";
    rig.expect_contains(client, "INFO replication", expected);

    rig.expect(client, "REPLICAOF b\r\nforged:1 1", "+OK\r\n");
    rig.expect_contains(client, "INFO replication", "master_host:b__forged:1\r\n");
}

/// An internal client can also run commands that `rename-command` has disabled.
#[test]
fn commands_from_an_internal_connection_are_hidden_from_stats_slowlog_and_monitor() {
    let mut rig = Rig::standalone("rename-command PING \"\"\nslowlog-log-slower-than 0");
    let peer = PeerInfo {
        addr: "127.0.0.1:50000".into(),
        ..PeerInfo::default()
    };
    let own = rig
        .plane
        .connect_internal(rig.now, peer)
        .expect("a local peer");
    let monitor = rig.client();
    rig.ask(monitor, "MONITOR");
    let slow = rig.ask(own, "SLOWLOG LEN");

    rig.expect(own, "PING", "+PONG\r\n");
    rig.expect_prefix(own, "CLUSTER INFO", "-ERR");
    let info = rig.ask(own, "INFO all");
    assert_contains(&info, "total_commands_processed:1\r\n");
    assert!(
        !info.contains("errorstat_") && !info.contains("cmdstat_ping"),
        "{info}"
    );
    rig.expect(own, "SLOWLOG LEN", &slow);
    rig.expect_output(monitor, "");
}

#[test]
fn info_counts_subscribers_watchers_and_watched_keys() {
    let (mut rig, [admin, a, b, subscriber]) = Rig::standalone("").with_clients();
    let fields = ["pubsub_clients", "watching_clients", "total_watched_keys"];
    let counts = |rig: &mut Rig| fields.map(|field| rig.stat(admin, field));
    rig.ask(subscriber, "SUBSCRIBE x y");
    rig.ask(subscriber, "PSUBSCRIBE z*");
    rig.ask(a, "WATCH k1 k2");
    rig.ask(b, "WATCH k2 k3");
    assert_eq!(counts(&mut rig), [1, 2, 3]);
    rig.ask(admin, "SET k1 changed");
    rig.ask(subscriber, "UNSUBSCRIBE");
    assert_eq!(counts(&mut rig), [1, 1, 2]);
    rig.ask(subscriber, "PUNSUBSCRIBE");
    rig.disconnect(b);
    assert_eq!(counts(&mut rig), [0, 0, 0]);
}

#[test]
fn info_reports_client_pause_until_it_ends() {
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    let fields = [
        "paused_reason",
        "paused_actions",
        "paused_timeout_milliseconds",
    ];
    let pause = |rig: &mut Rig| fields.map(|field| rig.info(client, field));
    rig.ask(client, "CLIENT PAUSE 1000 WRITE");
    rig.advance_ms(400);
    assert_eq!(pause(&mut rig), ["client_pause", "write", "600"]);
    rig.advance_ms(600);
    assert_eq!(pause(&mut rig), ["none", "none", "0"]);
}

#[test]
fn info_counts_database_denials_without_cluster() {
    let (mut rig, [admin, client]) = Rig::standalone("").with_clients();
    rig.ask(admin, "ACL SETUSER u on nopass +@all ~* db=0");
    rig.ask(client, "AUTH u any");
    rig.expect_prefix(client, "SELECT 1", "-NOPERM");
    assert_eq!(rig.stat(admin, "acl_access_denied_db"), 1);
}

#[test]
fn memory_stats_match_info_for_bus_links_scripts_and_functions() {
    let (mut rig, [client]) = Rig::cluster(whole_cluster(), "").with_clients();
    rig.control(ToData::BusBuffers(4096));
    rig.ask(client, "SCRIPT LOAD return(1)");
    let library = b"#!lua name=lib\nredis.register_function('f', function() end)";
    rig.call(client, &[b"FUNCTION", b"LOAD", library]);
    let stats = rig.ask(client, "MEMORY STATS");
    for (name, field) in [
        ("cluster.links", "mem_cluster_links"),
        ("lua.caches", "used_memory_scripts_eval"),
        ("functions.caches", "used_memory_functions"),
    ] {
        let bytes = rig.stat(client, field);
        assert_ne!(bytes, 0, "{field}");
        assert_contains(&stats, &format!("{name}\r\n:{bytes}\r\n"));
    }
}
