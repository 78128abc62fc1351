//! `shoal import --follow` from a source that postpones writes, refuses them, or loses its data.

use std::path::Path;

use super::Cluster;
use super::follower::{Follower, Writer};
use crate::harness::cluster::{self, Node, wait_long};
use crate::harness::{Server, peers, request, shoal, with_each_peer, words};

const OPTIONS: [&str; 4] = ["--save", "", "--repl-diskless-sync-delay", "0"];

fn cut_over_during_a_manual_failover(program: &Path) {
    let conf = ["cluster-node-timeout 15000", "repl-diskless-sync-delay 0"];
    let nodes = Vec::from_iter((0..4).map(|_| Node::start(program.into(), &conf)));
    let (source, target) = (cluster::Cluster::form(nodes).nodes, Cluster::start());
    let mut follower = Follower::start_until_ready(source[0].port, target.0[0].port, &[]);
    // The paused replica cannot catch up, so the failover lasts until its timeout.
    source[2].ok(&["CLIENT", "PAUSE", "600000", "WRITE"]);
    source[0].ok(&["SET", "b", "before"]);
    source[2].ok(&["CLUSTER", "FAILOVER"]);
    let mut client = source[0].client().long_timeout();
    client.wait_for_text(&["CLUSTER", "INFO"], "mfstart_received:1");
    client.send(&request(&["SET", "b", "postponed"]));
    follower.cut_over();
    assert_eq!(target.text(&["GET", "b"]), "postponed");
}

#[test]
#[ignore = "slow"]
fn cut_over_during_a_manual_failover_of_shoal_waits_for_the_postponed_write() {
    cut_over_during_a_manual_failover(&shoal());
}

#[test]
#[ignore = "needs Redis 7, Redis 8 and Valkey 9"]
fn cut_over_during_a_manual_failover_of_a_peer_waits_for_the_postponed_write() {
    for peer in peers() {
        cut_over_during_a_manual_failover(&peer.program);
    }
}

fn cut_over_during_client_pause(program: &Path) {
    let (source, target) = (Server::start_program(program, &OPTIONS), Cluster::start());
    let mut client = source.client();
    client.ok(&["SET", "key", "before"]);
    let mut follower = Follower::start_until_ready(source.port, target.0[0].port, &[]);
    client.ok(&["CLIENT", "PAUSE", "600000", "WRITE"]);
    client.send(&request(&["SET", "key", "postponed"]));
    follower.cut_over();
    assert_eq!(target.text(&["GET", "key"]), "before");
}

#[test]
#[ignore = "slow"]
fn cut_over_during_client_pause_completes_despite_a_postponed_write() {
    cut_over_during_client_pause(&shoal());
}

#[test]
#[ignore = "needs Redis 7, Redis 8 and Valkey 9"]
fn cut_over_during_client_pause_of_a_peer_completes_despite_a_postponed_write() {
    for peer in peers() {
        cut_over_during_client_pause(&peer.program);
    }
}

#[test]
#[ignore = "slow"]
fn refused_writes_delay_the_automatic_cut_over_but_not_a_requested_one() {
    let (source, target) = (Server::start(&OPTIONS), Cluster::start());
    source.ok(&["CONFIG", "SET", "min-replicas-to-write", "9"]);
    let writer = Writer::start(vec![source.port], vec!["INCR counter"]);
    writer.wait_for_more_writes();
    let options = ["--auto-cut-over", "--json", "--quiet-period", "1000"];
    let mut follower = Follower::start(source.port, target.0[0].port, &options);
    follower.wait_for("refuses commands with NOREPLICAS");
    follower.cut_over();
}

#[test]
#[ignore = "slow"]
fn follow_of_a_source_that_restarts_empty_warns_or_fails_and_keeps_the_copy() {
    for (keeps, starts_over) in [(true, false), (true, true), (false, false)] {
        let (mut source, target) = (Server::start(&OPTIONS), Cluster::start());
        source.ok(&["MSET", "a", "1", "b", "2", "c", "3"]);
        let options: &[&str] = if keeps { &[] } else { &["--accept-loss"] };
        let mut follower = Follower::start_until_ready(source.port, target.0[0].port, options);
        source.kill();
        if starts_over {
            start_over(&source, &target);
            follower.wait_for("Copying all data again");
        }
        let _ = std::fs::remove_file(source.file("dump.rdb"));
        source.restart();
        follower.wait_for("has lost its data");
        if keeps {
            follower.expect_exit(1);
        } else {
            follower.cut_over();
        }
        assert_eq!(target.size(), if keeps { 3 } else { 0 });
    }
}

#[test]
fn follow_keeps_the_copy_after_a_loss_that_clients_have_refilled() {
    let (mut source, target) = (Server::start(&OPTIONS), Cluster::start());
    source.ok(&["SET", "key", "value"]);
    let mut follower = Follower::start_until_ready(source.port, target.0[0].port, &["--keep-copy"]);
    follower.signal("STOP");
    source.kill();
    let _ = std::fs::remove_file(source.file("dump.rdb"));
    source.restart();
    source.ok(&["MSET", "a", "1", "b", "2"]);
    follower.signal("CONT");
    follower.wait_for("has lost its data");
    follower.expect_exit(1);
    assert_eq!(target.text(&["GET", "key"]), "value");
}

/// Kills and starts `source` while the import is stopped. `damage` runs in between, and `refill` is
/// a command for the new process.
fn restart_unseen(source: &mut Server, follower: &Follower, damage: fn(&Server), refill: &str) {
    follower.signal("STOP");
    source.kill();
    damage(source);
    source.restart();
    source.wait_for_text(&["INFO"], "\nloading:0");
    source.text(&words(refill));
    follower.signal("CONT");
}

fn delete_files(source: &Server) {
    let _ = std::fs::remove_file(source.file("dump.rdb"));
    let _ = std::fs::remove_dir_all(source.file("appendonlydir"));
}

fn check_hidden_losses(program: &Path) {
    let keep_files: fn(&Server) = |_| {};
    for (has_aof, damage, refill) in [
        // Clients create every key again, so neither the names nor their number show the loss.
        ("no", delete_files as fn(&Server), "MSET a 0 b 0 c 0"),
        ("no", keep_files, "PING"),
        ("yes", delete_files, "MSET w 0 x 0 y 0 z 0"),
    ] {
        let options = [&OPTIONS[..], &["--appendonly", has_aof]].concat();
        let (mut source, target) = (Server::start_program(program, &options), Cluster::start());
        source.ok(&words("MSET a 1 b 1 c 1"));
        let mut follower = Follower::start_until_ready(source.port, target.0[0].port, &[]);
        // The process that has sent the snapshot may still run.
        source.client().wait_for_reply(&["SAVE"], "OK");
        source.ok(&["SET", "a", "unsaved"]);
        wait_long("the write", || target.text(&["GET", "a"]) == "unsaved");
        restart_unseen(&mut source, &follower, damage, refill);
        follower.press_enter();
        assert_contains!(follower.expect_exit(1), "lost its data");
        assert_eq!(target.text(&["GET", "a"]), "unsaved");
    }
}

#[test]
#[ignore = "slow"]
fn follow_keeps_the_copy_after_a_loss_that_the_number_of_keys_hides() {
    check_hidden_losses(&shoal());
}

#[test]
#[ignore = "needs Redis 7, Redis 8 and Valkey 9"]
fn follow_of_a_peer_keeps_the_copy_after_a_loss_that_the_number_of_keys_hides() {
    with_each_peer(check_hidden_losses);
}

fn check_intact_restarts(program: &Path) {
    for has_aof in ["no", "yes"] {
        let persistence = ["--appendonly", has_aof, "--appendfsync", "always"];
        let options = [&OPTIONS[..], &persistence].concat();
        let (mut source, target) = (Server::start_program(program, &options), Cluster::start());
        source.ok(&words("MSET a 1 b 1 c 1"));
        source.ok(&["SAVE"]);
        let mut follower = Follower::start_until_ready(source.port, target.0[0].port, &[]);
        if has_aof == "yes" {
            source.ok(&["SET", "a", "2"]);
            wait_long("the write", || target.text(&["GET", "a"]) == "2");
        }
        restart_unseen(&mut source, &follower, |_| {}, "SET d 1");
        follower.cut_over();
        assert_eq!(target.size(), 4);
    }
}

#[test]
#[ignore = "slow"]
fn follow_continues_after_a_restart_with_all_data() {
    check_intact_restarts(&shoal());
}

#[test]
#[ignore = "needs Redis 7, Redis 8 and Valkey 9"]
fn follow_of_a_peer_continues_after_a_restart_with_all_data() {
    with_each_peer(check_intact_restarts);
}

#[test]
#[ignore = "slow"]
fn follow_keeps_the_writes_that_a_promoted_replica_lacks() {
    let conf = ["cluster-node-timeout 60000", "repl-diskless-sync-delay 0"];
    let nodes = Vec::from_iter((0..4).map(|_| Node::start(shoal(), &conf)));
    let (mut source, target) = (cluster::Cluster::form(nodes).nodes, Cluster::start());
    source[0].ok(&words("MSET {b}1 x {b}2 x {b}3 x"));
    wait_long("the replica", || source[2].text(&["DBSIZE"]) == "3");
    let mut follower = Follower::start_until_ready(source[0].port, target.0[0].port, &[]);
    source[2].signal("STOP");
    source[0].text(&words("CLIENT KILL TYPE replica"));
    source[0].ok(&["SET", "b", "only copy"]);
    wait_long("the write", || target.size() == 4);
    source[0].kill();
    source[2].signal("CONT");
    source[2].ok(&["CLUSTER", "FAILOVER", "TAKEOVER"]);
    assert_contains!(follower.expect_exit(1), "its last writes");
    assert_eq!(target.text(&["GET", "b"]), "only copy");
}

#[test]
#[ignore = "slow"]
fn loss_during_a_snapshot_fails_and_keeps_the_incomplete_copy() {
    let options = [&OPTIONS[..], &["--rdbcompression", "no"]].concat();
    let (mut source, target) = (Server::start(&options), Cluster::start());
    let mut client = source.client();
    for key in 0..1000 {
        client.ok(&["SET", &key.to_string(), &"x".repeat(20_000)]);
    }
    client.ok(&["CONFIG", "SET", "rdb-key-save-delay", "100000"]);
    let mut follower = Follower::start(source.port, target.0[0].port, &[]);
    wait_long("a part of the snapshot", || target.size() > 0);
    follower.signal("STOP");
    let copied = target.size();
    source.kill();
    source.restart();
    // These keys outnumber the copied ones, but are less than half of the lost ones.
    let mut client = source.client();
    for key in 0..499 {
        client.ok(&["SET", &format!("new{key}"), "x"]);
    }
    follower.signal("CONT");
    follower.wait_for("the copy is incomplete");
    follower.expect_exit(1);
    assert!(target.size() >= copied);
}

#[test]
#[ignore = "slow"]
fn loss_before_the_snapshot_of_a_second_copy_fails_and_keeps_the_first() {
    let (mut source, target) = (Server::start(&OPTIONS), Cluster::start());
    source.ok(&["MSET", "a", "1", "b", "2", "c", "3"]);
    let mut follower = Follower::start_until_ready(source.port, target.0[0].port, &[]);
    source.ok(&["CONFIG", "SET", "repl-diskless-sync-delay", "600"]);
    start_over(&source, &target);
    source.wait_for_text(&["INFO", "stats"], "sync_full:2");
    source.kill();
    let _ = std::fs::remove_file(source.file("dump.rdb"));
    source.restart();
    follower.wait_for("has lost its data");
    follower.expect_exit(1);
    assert_eq!(target.size(), 3);
}

/// Ends the import mode of the target, so that the import copies all data again.
fn start_over(_source: &Server, target: &Cluster) {
    target.0[0].ok(&["CLIENT", "IMPORT-LEASE", "ACQUIRE", "other", "0"]);
}

/// Makes the source refuse to continue its stream.
fn force_resync(source: &Server, _target: &Cluster) {
    source.ok(&["DEBUG", "CHANGE-REPL-ID"]);
    source.client().text(&["CLIENT", "KILL", "TYPE", "replica"]);
}

/// Starts a source with 20 MB, and an import that is ready.
fn follow_large_source() -> (Server, Cluster, Follower) {
    let options = ["--rdbcompression", "no", "--enable-debug-command", "yes"];
    let source = Server::start(&[&OPTIONS[..], &options].concat());
    let (mut client, target) = (source.client(), Cluster::start());
    for key in 0..1000 {
        client.ok(&["SET", &key.to_string(), &"x".repeat(20_000)]);
    }
    let follower = Follower::start_until_ready(source.port, target.0[0].port, &[]);
    (source, target, follower)
}

fn count_restores(target: &Cluster) -> Vec<String> {
    let calls = |node: &Server| {
        let stats = node.client().text(&["INFO", "commandstats"]);
        let line = stats.lines().find(|it| it.starts_with("cmdstat_restore"));
        line.unwrap_or_default().to_owned()
    };
    target.0.iter().map(calls).collect()
}

#[test]
#[ignore = "slow"]
fn loss_during_a_second_copy_keeps_every_key_of_the_first() {
    for interrupt in [start_over, force_resync] {
        let (mut source, target, mut follower) = follow_large_source();
        let before = count_restores(&target);
        source.ok(&["CONFIG", "SET", "rdb-key-save-delay", "100000"]);
        interrupt(&source, &target);
        wait_long("a part of the snapshot", || {
            count_restores(&target) != before
        });
        source.kill();
        source.restart();
        follower.wait_for("has lost its data");
        follower.expect_exit(1);
        assert_eq!(target.size(), 1000);
    }
}

#[test]
#[ignore = "slow"]
fn second_copy_deletes_outdated_keys_before_it_replays_writes_to_them() {
    for interrupt in [start_over, force_resync] {
        let (source, target, mut follower) = follow_large_source();
        let before = count_restores(&target);
        follower.signal("STOP");
        source.ok(&["CONFIG", "SET", "rdb-key-save-delay", "100000"]);
        interrupt(&source, &target);
        // The import must not receive the deletions.
        force_resync(&source, &target);
        source.client().text(&["DEL", "1", "2"]);
        follower.signal("CONT");
        wait_long("a part of the snapshot", || {
            count_restores(&target) != before
        });
        source.client().text(&["APPEND", "2", "new"]);
        source.ok(&["CONFIG", "SET", "rdb-key-save-delay", "0"]);
        follower.cut_over();
        assert_eq!(target.size(), 999);
        assert_eq!(target.text(&["GET", "2"]), "new");
    }
}

#[test]
#[ignore = "slow"]
fn second_copy_of_a_shard_reports_each_verified_key_once() {
    let options = [&OPTIONS[..], &["--enable-debug-command", "yes"]].concat();
    let (source, target) = (Server::start(&options), Cluster::start());
    let mut client = source.client();
    client.ok(&["MSET", "a", "1", "b", "2"]);
    let mut follower = Follower::start_until_ready(source.port, target.0[0].port, &[]);
    force_resync(&source, &target);
    follower.wait_for("Copying it again");
    let output = follower.cut_over();
    assert_eq!(output.matches("2 keys verified. Ready").count(), 2);
}

#[test]
#[ignore = "slow"]
fn lost_target_node_causes_a_warning_only_if_it_had_the_import_mode_option() {
    for (permission, warns) in [("+client", false), ("-client|import-lease", true)] {
        let (source, mut target) = (Server::start(&OPTIONS), Cluster::start());
        target.0[1].ok(&["ACL", "SETUSER", "default", permission]);
        let mut follower = Follower::start_until_ready(source.port, target.0[0].port, &[]);
        target.0[1].kill();
        follower.signal("INT");
        let output = follower.expect_exit(1);
        assert_eq!(output.contains("import-mode no"), warns, "{output}");
    }
}
