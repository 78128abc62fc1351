//! `shoal backup --follow`.

use super::*;
use crate::harness::load::keys_in;
use crate::harness::{mode_of, with_each_peer};
use crate::object_storage::seaweed::Seaweed;

/// Checks that a restore has the values of all types from the snapshot and from the stream.
fn archive_standalone_server(program: &Path, archive: &Archive<'_>) {
    let (source, target) = (start_program(program), start_server());
    let mut client = source.client();
    dataset::fill(&mut client);
    let mut archiver = archive.record(&source.address(), &[]);
    archiver.wait_for_position(Timestamp::UNIX_EPOCH);
    dataset::change(&mut client, "later");
    let (time, expected) = (
        archive.checkpoint(&mut archiver),
        dataset::contents(&mut client),
    );
    client.ok(&["FLUSHALL"]);
    archiver.process.signal("TERM");
    assert!(archiver.process.wait_for_exit().success());
    expect_success(archive.restore_until(&target.address(), time));
    assert_eq!(dataset::contents(&mut target.client()), expected);
}

#[test]
fn standalone_shoal_is_archived_in_private_files() {
    let archive = Archive::in_directory();
    archive_standalone_server(&shoal(), &archive);
    assert!(archive.paths().iter().all(|it| mode_of(it) & 0o077 == 0));
}

#[test]
#[ignore = "needs Redis 7, Redis 8 and Valkey 9"]
fn standalone_redis_or_valkey_is_archived() {
    with_each_peer(|program| archive_standalone_server(program, &Archive::in_directory()));
}

#[test]
#[ignore = "needs root and SeaweedFS"]
fn archive_in_s3_has_the_writes_from_an_outage_during_which_the_lag_grows() {
    Seaweed::run(|s3| {
        let (source, archive, port) = (start_server(), Archive::in_bucket(s3), free_port());
        let mut archiver =
            archive.record(&source.address(), &["--metrics-port", &port.to_string()]);
        archiver.catch_up();
        s3.process.signal("STOP");
        wait_long("the lag to grow", || {
            source.client().number(&["INCR", "n"]);
            metric(port, "shoal_archive_lag_seconds") > 5.0
        });
        s3.process.signal("CONT");
        let (time, target) = (archive.checkpoint(&mut archiver), start_server());
        expect_success(archive.restore_until(&target.address(), time));
        let standby = Server::start(&["--standby", "yes"]);
        archive.follow(&standby.address(), &[]).catch_up();
        for copy in [target, standby] {
            assert_eq!(copy.text(&["GET", "n"]), source.text(&["GET", "n"]));
        }
    });
}

#[test]
#[ignore = "needs Redis 7, Redis 8 and Valkey 9"]
fn cluster_of_redis_or_valkey_is_archived_through_a_failover_and_a_slot_move() {
    with_each_peer(|program| {
        let (source, archive) = (start_cluster(program, 2, ""), Archive::in_directory());
        let (member, writer) = (source.nodes[1].address(), writer::start(source.client()));
        let mut archiver = archive.record(&member, &[]);
        archiver.catch_up();
        fail_over(&source);
        // Moves one list key by key.
        let [_, to, from] = &source.nodes[..] else {
            unreachable!()
        };
        let key = keys_in("list", 0..=8191, 1).remove(0);
        let slot = from.text(&["CLUSTER", "KEYSLOT", &key]);
        to.ok(&["CLUSTER", "SETSLOT", &slot, "IMPORTING", &from.id()]);
        from.ok(&["CLUSTER", "SETSLOT", &slot, "MIGRATING", &to.id()]);
        from.ok(&words(&format!(
            "MIGRATE 127.0.0.1 {} {key} 0 20000",
            to.port
        )));
        for node in [to, from] {
            node.ok(&["CLUSTER", "SETSLOT", &slot, "NODE", &to.id()]);
        }
        archiver.catch_up();
        writer.stop();
        let (time, target) = (archive.checkpoint(&mut archiver), start_server());
        expect_success(archive.restore_until(&target.address(), time));
        assert_eq!(writer::numbers(&target.address()), writer::numbers(&member));
    });
}

#[test]
#[ignore = "slow"]
fn second_archiver_replaces_the_first_and_neither_counts_for_wait() {
    let (source, archive, port) = (start_server(), Archive::in_directory(), free_port());
    let mut first = archive.record(&source.address(), &["--metrics-port", &port.to_string()]);
    first.catch_up();
    let mut client = source.client();
    client.number(&["INCR", "n"]);
    assert_eq!(client.number(&["WAIT", "1", "1500"]), 0);
    assert!(metric(port, "shoal_archive_lag_seconds") > 0.0);
    assert_eq!(metric(port, "shoal_archive_store_errors_total"), 0.0);

    let mut second = archive.record(&source.address(), &[]);
    assert!(!first.process.wait_for_exit().success());
    client.number(&["INCR", "n"]);
    second.catch_up();
    let target = start_server();
    expect_success(archive.restore(&target.address(), &["--until", "latest"]));
    assert_eq!(target.text(&["GET", "n"]), "2");
}

#[test]
#[ignore = "slow"]
fn keep_for_deletes_old_history_but_not_old_keys() {
    let (source, target, archive) = (start_server(), start_server(), Archive::in_directory());
    source.ok(&["SET", "old", "1"]);
    let mut archiver = archive.record(&source.address(), &["--keep-for", "3s"]);
    let early = archive.checkpoint(&mut archiver);
    wait_long("the pruning", || {
        archiver.catch_up();
        archive.list("period", "from").first() > Some(&early)
    });
    drop(archiver);
    expect_failure(
        archive.restore_until(&target.address(), early),
        "Nothing was changed",
    );
    expect_success(archive.restore(&target.address(), &["--until", "latest"]));
    assert_eq!(target.text(&["GET", "old"]), "1");
}

#[test]
#[ignore = "slow"]
fn archiver_needs_only_the_documented_rights() {
    let rights = "+client|capa +cluster|info +cluster|nodes +cluster|slots +info +ping +psync +replconf +role +time";
    assert_contains!(include_str!("../../../docs/archive.md"), rights);
    let source = start_cluster(&shoal(), 1, &format!("user archiver on >secret {rights}"));
    let (archive, member) = (Archive::in_directory(), source.nodes[0].address());
    let mut refused = archive.record(&member, &words("--user archiver -a wrong"));
    assert!(!refused.process.wait_for_exit().success());
    assert_contains!(refused.output(), "WRONGPASS");
    (archive.record(&member, &words("--user archiver -a secret"))).catch_up();
    for node in &source.nodes {
        let log = node.text(&["ACL", "LOG"]);
        assert!(!log.contains("reason command"), "{log}");
    }
}

#[test]
#[ignore = "needs Redis 7, Redis 8 and Valkey 9"]
fn archiver_follows_a_failover_given_a_sentinel_or_the_primary() {
    with_each_peer(|program| {
        let (old, new, archive) = (
            start_program(program),
            start_program(program),
            Archive::in_directory(),
        );
        new.ok(&["REPLICAOF", "127.0.0.1", &old.port.to_string()]);
        old.ok(&["SET", "n", "1"]);
        new.wait_for_text(&["GET", "n"], "1");
        let sentinel = Server::start_sentinel(program, old.port, "");
        let name = sentinel.text(&["ROLE"]).replace("sentinel ", "");
        old.wait_for_text(&["PUBSUB", "NUMSUB", "__sentinel__:hello"], " 1");
        let other = Archive::in_directory();
        let mut archivers = [(&archive, &sentinel), (&other, &old)]
            .map(|(archive, node)| archive.record(&node.address(), &["--interval", "1s"]));
        archivers.iter_mut().for_each(|it| it.catch_up());
        wait_long("the failover", || {
            sentinel.text(&["SENTINEL", "FAILOVER", &name]) == "OK"
        });
        drop(old);
        // The Sentinel closes the connections of the new primary's clients.
        wait_long("the promotion", || {
            archivers
                .iter()
                .all(|it| it.output().contains("have promoted"))
        });
        new.text(&["INCR", "n"]);
        archivers.iter_mut().for_each(|it| it.catch_up());
        for archive in [&archive, &other] {
            let target = start_server();
            expect_success(archive.restore(&target.address(), &["--until", "latest"]));
            assert_eq!(target.text(&["GET", "n"]), "2");
        }
    });
}

#[test]
#[ignore = "needs Valkey 9"]
fn json_of_valkey_is_restored_as_valkey_has_it_or_not_at_all() {
    let (source, archive) = (
        start_program(crate::harness::valkey()),
        Archive::in_directory(),
    );
    let mut archiver = archive.record(&source.address(), &["--interval", "1s"]);
    archiver.catch_up();
    // The commands stand in for those of valkey-json.
    let replicate = |line| source.ok(&words(&format!("DEBUG REPLICATE {line}")));
    replicate("JSON.SET k $ 1");
    replicate("PEXPIREAT k 99999999999999");
    replicate(r#"JSON.SET k $ {"n":"ann"}"#);
    archiver.catch_up();
    let (target, standby) = (
        start_server(),
        Server::start_program(&shoal(), &["--standby", "yes"]),
    );
    let restore = || archive.restore(&target.address(), &words("--until latest --replace"));
    expect_success(restore());
    let mut follower = archive.follow(&standby.address(), &[]);
    follower.catch_up();
    for server in [&target, &standby] {
        assert_eq!(server.text(&["JSON.GET", "k"]), r#"{"n":"ann"}"#);
        assert_eq!(server.text(&["TTL", "k"]), "-1");
    }

    let delay_snapshots =
        |seconds| source.ok(&["CONFIG", "SET", "repl-diskless-sync-delay", seconds]);
    delay_snapshots("600");
    replicate("JSON.CLEAR k $.n");
    let cause = "JSON.CLEAR: Valkey may have computed another value for the key 'k'";
    wait_long("the warnings", || {
        archiver.output().contains(cause) && follower.output().contains(cause)
    });
    expect_failure(restore(), cause);
    expect_failure(run_shoal(&["backup", "--verify", &archive.location]), cause);
    delay_snapshots("0");
    archiver.catch_up();
    expect_success(restore());
}
