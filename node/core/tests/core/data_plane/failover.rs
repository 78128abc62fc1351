//! The `FAILOVER` command of standalone servers.

use crate::support::net::Net;
use crate::support::{Rig, assert_contains};

const READ_ONLY: &str = "-READONLY You can't write against a read only replica.\r\n";

/// Returns `count` servers, of which server 0 is the primary and the others are its replicas.
fn servers(count: u64) -> Net {
    let mut net = Net::start(count, "");
    for n in 1..net.rigs.len() {
        net.ask(n, "REPLICAOF 127.0.0.1 7000");
    }
    net.advance_ms(2500);
    net.ask(0, "SET before 1");
    net.advance_ms(1500);
    net
}

fn state(net: &mut Net, n: usize) -> String {
    let role = net.info(n, "role");
    let state = net.info(n, "master_failover_state");
    format!("{role} {state}")
}

#[test]
fn failover_promotes_replica_without_full_resync() {
    for args in ["", " TO 127.0.0.1 7001", " TO 127.0.0.1 7001 TIMEOUT 5000"] {
        let mut net = servers(3);
        if args.is_empty() {
            // For `FAILOVER` without a target, interrupt replication first, so that the primary has
            // to wait for a replica to catch up.
            net.cut(2);
            net.unreachable.push(0);
            net.ask_locally(0, "SET last 1");
            net.unreachable.clear();
            net.advance_ms(40);
        }
        net.expect(0, &format!("FAILOVER{args}"), "+OK\r\n");
        net.advance_ms(2500);
        let (host, roles): (_, Vec<String>) = (
            net.ask(0, "ROLE"),
            (0..3).map(|n| state(&mut net, n)).collect(),
        );
        let promoted = if host.contains(":7001\r\n") { 1 } else { 2 };
        assert_eq!(roles[0], "slave no-failover", "{args}");
        assert_eq!(roles[promoted], "master no-failover", "{args}");
        net.ask(promoted, "SET after 1");
        net.advance_ms(1500);
        for n in 0..net.rigs.len() {
            assert_eq!(net.ask(n, "GET after"), "$1\r\n1\r\n", "{args}: {n}");
        }
        let stats = net.ask(promoted, "INFO stats");
        assert!(stats.contains("sync_full:0\r\n"), "{args}: {stats}");
        assert!(net.rigs[promoted].logged("Failover request received for replid "));
    }
}

#[test]
fn failover_with_invalid_arguments_or_state_is_rejected() {
    let mut net = servers(2);
    for (command, error) in [
        ("FAILOVER ABORT", "No failover in progress."),
        ("FAILOVER TO 127.0.0.1", "syntax error"),
        ("FAILOVER TIMEOUT", "syntax error"),
        ("FAILOVER FORCE FORCE", "syntax error"),
        ("FAILOVER ABORT TIMEOUT 1", "syntax error"),
        (
            "FAILOVER TO 127.0.0.1 x",
            "value is not an integer or out of range",
        ),
        (
            "FAILOVER TIMEOUT 0",
            "FAILOVER timeout must be greater than 0",
        ),
        (
            "FAILOVER TIMEOUT 100 FORCE",
            "FAILOVER with force option requires both a timeout and target HOST and IP.",
        ),
        (
            "FAILOVER TO 127.0.0.1 7001 FORCE",
            "FAILOVER with force option requires both a timeout and target HOST and IP.",
        ),
        (
            "FAILOVER TO 127.0.0.1 7009",
            "FAILOVER target HOST and PORT is not a replica.",
        ),
        (
            "FAILOVER TO elsewhere 7001",
            "FAILOVER target HOST and PORT is not a replica.",
        ),
    ] {
        net.expect(0, command, &format!("-ERR {error}\r\n"));
    }
    let expected = "-ERR FAILOVER is not valid when server is a replica.\r\n";
    net.expect(1, "FAILOVER", expected);
    let mut alone = Rig::seeded("", 9);
    let client = alone.client();
    assert_eq!(
        alone.ask(client, "FAILOVER"),
        "-ERR FAILOVER requires connected replicas.\r\n"
    );
}

#[test]
fn failover_in_progress_rejects_role_changes_until_aborted() {
    let mut net = servers(2);
    // The write is not delivered, so the replica lags.
    net.ask_locally(0, "SET more 1");
    assert_eq!(net.ask_locally(0, "FAILOVER"), "+OK\r\n");
    for (command, answer) in [
        ("FAILOVER", "-ERR FAILOVER already in progress.\r\n"),
        (
            "REPLICAOF NO ONE",
            "-ERR REPLICAOF not allowed while failing over.\r\n",
        ),
        (
            "PSYNC ? -1",
            "-NOMASTERLINK Can't SYNC while failing over\r\n",
        ),
        ("GET more", "$1\r\n1\r\n"),
    ] {
        assert_eq!(net.ask_locally(0, command), answer, "{command}");
    }
    assert_eq!(state(&mut net, 0), "master waiting-for-sync");
    let writer = net.rigs[0].client();
    net.rigs[0].expect(writer, "SET held 1", "");
    assert_eq!(net.ask_locally(0, "FAILOVER ABORT"), "+OK\r\n");
    assert_eq!(net.rigs[0].read(writer), "+OK\r\n");
    assert_eq!(state(&mut net, 0), "master no-failover");
    assert!(net.rigs[0].logged("FAILOVER to any replica aborted: Failover manually aborted"));
}

#[test]
fn failover_that_times_out_promotes_the_lagging_replica_only_if_force_was_given() {
    for (force, expected) in [
        ("", "master no-failover"),
        (" FORCE", "slave failover-in-progress"),
    ] {
        let mut net = servers(2);
        net.ask_locally(0, "SET more 1");
        let command = format!("FAILOVER TO 127.0.0.1 7001 TIMEOUT 500{force}");
        assert_eq!(net.ask_locally(0, &command), "+OK\r\n");
        net.rigs[0].advance_ms(400);
        assert_eq!(state(&mut net, 0), "master waiting-for-sync");
        net.rigs[0].advance_ms(200);
        assert_eq!(state(&mut net, 0), expected, "{force:?}");
        net.advance_ms(3000);
        let expected = match force {
            "" => ["master no-failover", "slave no-failover"],
            _ => ["slave no-failover", "master no-failover"],
        };
        for n in [0, 1] {
            assert_eq!(state(&mut net, n), expected[n], "{force:?}: {n}");
        }
    }
}

#[test]
fn write_sent_during_a_failover_gets_a_readonly_error_once_the_primary_is_demoted() {
    let mut net = servers(2);
    net.ask_locally(0, "SET more 1");
    net.ask_locally(0, "FAILOVER");
    let writer = net.rigs[0].client();
    net.rigs[0].expect(writer, "SET held 1", "");
    net.advance_ms(2500);
    assert_eq!(state(&mut net, 0), "slave no-failover");
    assert_eq!(net.rigs[0].read(writer), READ_ONLY);
}

#[test]
fn failover_rejected_by_target_restores_primary_role() {
    let mut net = servers(2);
    // No replication traffic is delivered here, so the primary does not learn that its replica was
    // promoted.
    net.ask_locally(1, "REPLICAOF NO ONE");
    let writer = net.rigs[0].client();
    assert_eq!(net.ask_locally(0, "FAILOVER TO 127.0.0.1 7001"), "+OK\r\n");
    assert_eq!(
        state(&mut net, 0),
        "slave failover-in-progress",
        "the replica had already caught up"
    );
    net.rigs[0].expect(writer, "SET late 1", READ_ONLY);
    net.advance_ms(500);
    assert_eq!(state(&mut net, 0), "master no-failover");
    net.rigs[0].expect(writer, "SET late 1", "+OK\r\n");
    assert!(
        net.rigs[0]
            .logged("FAILOVER to 127.0.0.1:7001 aborted: Failover target rejected psync request")
    );
}

#[test]
fn failover_to_unreachable_target_retries_until_success_or_abort() {
    let mut net = servers(2);
    net.unreachable.push(1);
    net.expect(0, "FAILOVER TO 127.0.0.1 7001", "+OK\r\n");
    net.advance_ms(2500);
    assert_eq!(state(&mut net, 0), "slave failover-in-progress");
    net.expect(0, "FAILOVER ABORT", "+OK\r\n");
    assert_eq!(state(&mut net, 0), "master no-failover");
    net.advance_ms(1500);
    net.expect(0, "FAILOVER TO 127.0.0.1 7001", "+OK\r\n");
    net.advance_ms(1500);
    net.unreachable.clear();
    net.advance_ms(2500);
    assert_eq!(state(&mut net, 0), "slave no-failover");
    assert_eq!(state(&mut net, 1), "master no-failover");
}

#[test]
fn replica_redirects_clients_with_capa_redirect_to_primary() {
    let mut net = servers(2);
    let sent = "-REDIRECT 127.0.0.1:7000\r\n";
    for (command, reply) in [
        ("GET before", "$1\r\n1\r\n"),
        ("CLIENT CAPA nosuch", "+OK\r\n"),
        ("SET a 1", READ_ONLY),
        ("CLIENT CAPA nosuch redirect", "+OK\r\n"),
        ("SET a 1", sent),
        ("GET before", sent),
        ("PING", "+PONG\r\n"),
        ("READONLY", "+OK\r\n"),
        ("GET before", "$1\r\n1\r\n"),
        ("SET a 1", sent),
        ("READWRITE", "+OK\r\n"),
        ("MULTI", "+OK\r\n"),
        ("GET before", sent),
        (
            "EXEC",
            "-EXECABORT Transaction discarded because of previous errors.\r\n",
        ),
    ] {
        net.expect(1, command, reply);
    }
    net.expect_contains(1, "CLIENT LIST CAPA r", " capa=r ");
}

#[test]
fn failover_redirects_blocked_clients_except_those_that_sent_readonly() {
    let mut net = servers(2);
    let (waiting, staying) = (net.rigs[0].client(), net.rigs[0].client());
    for client in [waiting, staying] {
        net.ask_as(0, client, "CLIENT CAPA redirect");
        if client == staying {
            net.ask_as(0, client, "READONLY");
        }
        assert_eq!(net.ask_as(0, client, "XREAD BLOCK 0 STREAMS s $"), "");
    }
    net.ask(0, "FAILOVER");
    net.advance_ms(2500);
    assert_eq!(net.rigs[0].read(waiting), "-REDIRECT 127.0.0.1:7001\r\n");
    assert!(!net.rigs[0].closed.contains(&waiting));
    net.ask(1, "XADD s 1-1 a b");
    net.advance_ms(40);
    let received = net.rigs[0].read(staying);
    assert_contains(&received, "1-1");
}

#[test]
fn failover_keeps_readonly_reader_without_capa_redirect_blocked() {
    let mut net = servers(2);
    let reader = net.rigs[0].client();
    assert_eq!(net.ask_as(0, reader, "READONLY"), "+OK\r\n");
    assert_eq!(net.ask_as(0, reader, "XREAD BLOCK 0 STREAMS s $"), "");
    net.ask(0, "FAILOVER");
    net.advance_ms(2500);
    net.ask(1, "XADD s 1-1 a b");
    net.advance_ms(40);
    let received = net.rigs[0].read(reader);
    assert_contains(&received, "1-1");
}

#[test]
fn aborted_failover_keeps_clients_blocked() {
    let mut net = servers(2);
    let waiting = net.rigs[0].client();
    assert_eq!(net.ask_as(0, waiting, "BLPOP list 0"), "");
    net.unreachable.push(1);
    net.ask(0, "FAILOVER TO 127.0.0.1 7001 TIMEOUT 100 FORCE");
    net.advance_ms(1500);
    assert_eq!(net.rigs[0].read(waiting), "");
    net.ask(0, "FAILOVER ABORT");
    net.advance_ms(100);
    net.ask(0, "RPUSH list a");
    assert_eq!(net.rigs[0].read(waiting), "*2\r\n$4\r\nlist\r\n$1\r\na\r\n");
}
