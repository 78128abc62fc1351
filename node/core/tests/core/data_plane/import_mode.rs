//! `import-mode`, `CLIENT IMPORT-SOURCE` and `CLIENT IMPORT-LEASE`.

use shoal_core::ClientId;

use crate::support::Rig;
use crate::support::net::Net;

const OK: &str = "+OK\r\n";
const NIL: &str = "$-1\r\n";

/// Returns a server in import mode whose key `k` has expired, an import source and another client.
fn with_expired_key() -> (Rig, ClientId, ClientId) {
    let (mut rig, [source, other]) = Rig::standalone("import-mode yes").with_clients();
    rig.expect(source, "CLIENT IMPORT-SOURCE ON", OK);
    rig.ask(source, "SET k 1 PX 10");
    rig.advance_ms(1000);
    (rig, source, other)
}

#[test]
fn import_source_needs_import_mode_and_appears_in_client_list() {
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    for (command, reply) in [
        (
            "CLIENT IMPORT-SOURCE ON",
            "-ERR Server is not in import mode\r\n",
        ),
        ("CLIENT IMPORT-SOURCE OFF", OK),
        ("CONFIG SET import-mode yes", OK),
        ("CLIENT IMPORT-SOURCE maybe", "-ERR syntax error\r\n"),
        ("CLIENT IMPORT-SOURCE ON", OK),
        ("CLIENT IMPORT-SOURCE ON", OK),
    ] {
        rig.expect(client, command, reply);
    }
    rig.expect_contains(client, "CLIENT LIST FLAGS I", " flags=I ");
}

#[test]
fn expired_key_is_kept_and_visible_only_to_import_source() {
    let (mut rig, source, other) = with_expired_key();
    for (command, visible, hidden) in [
        ("GET k", "$1\r\n1\r\n", NIL),
        ("TTL k", ":0\r\n", ":-2\r\n"),
        ("KEYS *", "*1\r\n$1\r\nk\r\n", "*0\r\n"),
        (
            "SCAN 0",
            "*2\r\n$1\r\n0\r\n*1\r\n$1\r\nk\r\n",
            "*2\r\n$1\r\n0\r\n*0\r\n",
        ),
        ("EVAL return(redis.call('GET','k')) 0", "$1\r\n1\r\n", NIL),
        ("DBSIZE", ":1\r\n", ":1\r\n"),
    ] {
        rig.expect(source, command, visible);
        rig.expect(other, command, hidden);
    }
    rig.expect(source, "INCR k", ":2\r\n");
    rig.expect(source, "PERSIST k", ":1\r\n");
    rig.expect(other, "GET k", "$1\r\n2\r\n");
}

#[test]
fn expired_hash_field_is_kept_and_visible_only_to_import_source() {
    let (mut rig, source, other) = with_expired_key();
    rig.ask(source, "HSETEX h PX 10 FIELDS 1 f v");
    rig.advance_ms(1000);
    rig.expect(other, "HGET h f", NIL);
    rig.expect(source, "HGET h f", "$1\r\nv\r\n");
}

#[test]
fn expiry_time_in_the_past_keeps_key_until_import_mode_ends() {
    let (mut rig, source, _) = with_expired_key();
    rig.ask(source, "SET past 1");
    rig.expect(source, "EXPIREAT past -1", ":1\r\n");
    rig.expect(source, "GET past", "$1\r\n1\r\n");
    rig.ask(source, "CONFIG SET import-mode no");
    rig.expect(source, "GET past", NIL);
    rig.advance_ms(1000);
    rig.expect(source, "DBSIZE", ":0\r\n");
}

#[test]
fn restart_in_import_mode_keeps_expired_keys() {
    let (mut rig, source, _) = with_expired_key();
    rig.ask_and_run(source, "SAVE");
    let (mut rig, [source]) = Rig::boot("import-mode yes", rig.disk).with_clients();
    rig.ask(source, "CLIENT IMPORT-SOURCE ON");
    rig.expect(source, "GET k", "$1\r\n1\r\n");
}

#[test]
fn import_mode_refuses_writes_instead_of_evicting() {
    let (mut rig, source, _) = with_expired_key();
    rig.ask(
        source,
        "CONFIG SET maxmemory-policy allkeys-lru maxmemory 1",
    );
    rig.expect_prefix(source, "SET more 1", "-OOM");
    rig.advance_ms(1000);
    assert_eq!(rig.stat(source, "evicted_keys"), 0);
    rig.expect(source, "PERSIST k", ":1\r\n");
    rig.ask(source, "CONFIG SET import-mode no");
    rig.advance_ms(1000);
    assert_eq!(rig.stat(source, "evicted_keys"), 1);
}

#[test]
fn writes_that_use_expired_keys_leave_replica_identical() {
    let mut net = Net::start(2, "import-mode yes\nenable-debug-command yes");
    net.ask(1, "REPLICAOF 127.0.0.1 7000");
    net.advance_ms(2000);
    let source = net.rigs[0].client();
    net.ask_as(0, source, "CLIENT IMPORT-SOURCE ON");
    for key in ["a", "b", "c"] {
        net.ask_as(0, source, &format!("SADD {key} old"));
        net.ask_as(0, source, &format!("PEXPIRE {key} 10"));
    }
    net.advance_ms(1000);
    assert_eq!(net.ask_as(0, source, "SUNIONSTORE from-a a"), ":1\r\n");
    net.expect(0, "SUNIONSTORE from-b b", ":0\r\n");
    net.expect(0, "SADD c new", ":1\r\n");
    net.advance_ms(100);
    net.expect(1, "DBSIZE", ":3\r\n");
    assert_eq!(net.ask(1, "DEBUG DIGEST"), net.ask(0, "DEBUG DIGEST"));
}

const RENEW: &str = "CLIENT IMPORT-LEASE RENEW tool 60000";

/// Returns a server with an import lease and an expired key, the holder and another client.
fn with_lease() -> (Rig, ClientId, ClientId) {
    let (mut rig, [holder, other]) = Rig::standalone("").with_clients();
    rig.expect(holder, "CLIENT IMPORT-LEASE ACQUIRE tool 60000", OK);
    rig.expect(holder, "CLIENT IMPORT-SOURCE ON", OK);
    rig.ask(holder, "SET k 1 PX 10");
    rig.advance_ms(1000);
    rig.expect(holder, "GET k", "$1\r\n1\r\n");
    (rig, holder, other)
}

#[test]
fn import_lease_ends_after_its_connection_closes() {
    let (mut rig, holder, other) = with_lease();
    assert_eq!(rig.stat(other, "import_lease"), 1);
    rig.disconnect(holder);
    rig.advance_ms(4000);
    rig.expect(other, "DBSIZE", ":1\r\n");
    rig.advance_ms(2000);
    rig.expect(other, "DBSIZE", ":0\r\n");
    assert!(!rig.ask(other, "INFO").contains("import_lease"));
    rig.expect_prefix(other, RENEW, "-NOLEASE");
}

#[test]
fn import_lease_renewed_by_a_new_connection_continues() {
    let (mut rig, holder, other) = with_lease();
    rig.disconnect(holder);
    rig.advance_ms(4000);
    rig.expect(other, RENEW, OK);
    rig.advance_ms(10_000);
    rig.expect(other, "DBSIZE", ":1\r\n");
}

#[test]
fn import_lease_of_a_silent_connection_ends_and_eviction_resumes() {
    let (mut rig, holder, other) = with_lease();
    rig.ask(holder, "PERSIST k");
    rig.ask(other, "CONFIG SET maxmemory-policy allkeys-lru maxmemory 1");
    rig.advance_ms(58_000);
    assert_eq!(rig.stat(other, "evicted_keys"), 0);
    rig.advance_ms(2000);
    rig.expect_prefix(holder, RENEW, "-NOLEASE");
    assert_eq!(rig.stat(other, "evicted_keys"), 1);
}

#[test]
fn import_lease_ends_when_its_primary_is_demoted() {
    let (mut rig, holder, other) = with_lease();
    rig.expect(other, "REPLICAOF 127.0.0.1 1", OK);
    rig.expect_prefix(holder, RENEW, "-NOLEASE");
    let expected = "-READONLY";
    rig.expect_prefix(holder, "CLIENT IMPORT-LEASE ACQUIRE tool 60000", expected);
    rig.expect(other, "REPLICAOF NO ONE", OK);
    rig.expect_prefix(holder, RENEW, "-NOLEASE");
    rig.advance_ms(1000);
    rig.expect(other, "DBSIZE", ":0\r\n");
}

#[test]
fn import_lease_and_import_mode_option_are_independent() {
    let (mut rig, holder, other) = with_lease();
    assert!(rig.ask(other, "CONFIG GET import-mode").ends_with("no\r\n"));
    for value in ["yes", "no", "yes"] {
        rig.ask(other, &format!("CONFIG SET import-mode {value}"));
        rig.advance_ms(1000);
        rig.expect(other, "DBSIZE", ":1\r\n");
    }
    rig.expect(holder, "CLIENT IMPORT-LEASE RENEW tool 0", OK);
    rig.advance_ms(1000);
    rig.expect(other, "DBSIZE", ":1\r\n");
    rig.ask(other, "CONFIG SET import-mode no");
    rig.advance_ms(1000);
    rig.expect(other, "DBSIZE", ":0\r\n");
}

#[test]
fn import_lease_rejects_invalid_arguments_and_a_replaced_name() {
    let (mut rig, holder, other) = with_lease();
    let long = format!("ACQUIRE {} 1", "x".repeat(129));
    for args in [
        "KEEP a 1",
        "ACQUIRE a -1",
        "ACQUIRE a 3600001",
        "ACQUIRE a x",
        &long,
    ] {
        rig.expect_prefix(other, &format!("CLIENT IMPORT-LEASE {args}"), "-ERR");
    }
    rig.expect(holder, RENEW, OK);
    rig.expect(other, "CLIENT IMPORT-LEASE ACQUIRE next 1000", OK);
    rig.expect_prefix(holder, RENEW, "-NOLEASE");
}
