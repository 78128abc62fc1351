//! `shoal restore --until`.

use std::time::Duration;

use super::*;

const SECOND: Duration = Duration::from_secs(1);

#[test]
#[ignore = "slow"]
fn restore_to_the_second_before_a_flush_has_each_write_once_after_a_failover_and_a_rebalance() {
    let (mut source, archive) = (start_cluster(&shoal(), 2, ""), Archive::in_directory());
    let (member, writer) = (source.nodes[1].address(), writer::start(source.client()));
    let mut archiver = archive.record(&member, &[]);
    archiver.catch_up();
    fail_over(&source);
    add_shard(&mut source, "");
    let under_load = archive.checkpoint(&mut archiver);
    let (writes, expected) = (writer.stop(), writer::numbers(&member));
    archive.checkpoint(&mut archiver);
    expect_success(run_shoal(&[
        "call",
        &member,
        "FLUSHALL",
        "--primaries",
        "--yes",
    ]));
    archive.checkpoint(&mut archiver);

    let (target, before) = (
        start_cluster(&shoal(), 2, ""),
        archive.list("flush", "until")[0],
    );
    expect_success(archive.restore_until(&target.nodes[0].address(), before));
    assert_eq!(writer::numbers(&target.nodes[0].address()), expected);

    let target = start_server();
    expect_success(archive.restore_until(&target.address(), under_load));
    let restored = writer::numbers(&target.address());
    for (number, write) in writes.iter().enumerate() {
        let least = write
            .acknowledged
            .is_some_and(|it| it < under_load - SECOND);
        let most = write.sent.as_millisecond() <= under_load.as_millisecond();
        let count = restored.iter().filter(|it| **it == number).count();
        assert!(
            (least.into()..=most.into()).contains(&count),
            "{number}: {count}"
        );
    }
}

#[test]
#[ignore = "slow"]
fn gap_damage_or_time_outside_the_archive_fails_before_any_change() {
    let (source, target, archive) = (start_server(), start_server(), Archive::in_directory());
    let increment = || source.client().number(&["INCR", "n"]);
    increment();
    let mut archiver = archive.record(&source.address(), &[]);
    let first = archive.checkpoint(&mut archiver);
    drop(archiver);
    increment();
    let in_gap = Timestamp::now() + 2 * SECOND;
    wait_long("the gap", || Timestamp::now() > in_gap);
    let mut archiver = archive.record(&source.address(), &[]);
    increment();
    let last = archive.checkpoint(&mut archiver);
    drop(archiver);
    assert_eq!(source.client().info_number("sync_full"), 1);

    let assert_refused = |time, reason: &str| {
        expect_failure(archive.restore_until(&target.address(), time), reason);
        assert_eq!(target.text(&["DBSIZE"]), "0");
    };
    assert_refused(in_gap, "gap");
    assert_refused(archive.list("gap", "from")[0], "gap");
    assert_refused(first - 3600 * SECOND, "outside");
    assert_refused(last + 3600 * SECOND, "outside");

    // Each object is either unnecessary for this time, or named in the error.
    let mut needed = 0;
    for path in archive.paths().into_iter().filter(|it| it.is_file()) {
        let name = path
            .strip_prefix(&archive.location)
            .unwrap()
            .display()
            .to_string();
        let intact = std::fs::read(&path).unwrap();
        let mut damaged = intact.clone();
        damaged
            .iter_mut()
            .skip(intact.len() / 2)
            .take(1)
            .for_each(|it| *it ^= 1);
        std::fs::write(&path, damaged).unwrap();
        if archive.restore_until(&target.address(), last).0 {
            assert_eq!(target.text(&["GETDEL", "n"]), "3");
        } else {
            assert_refused(last, &name);
            if !name.starts_with("index/") {
                std::fs::remove_file(&path).unwrap();
                assert_refused(last, &name);
                needed += 1;
            }
        }
        std::fs::write(&path, intact).unwrap();
    }
    assert!(needed >= 2, "a snapshot and a segment are needed");
    expect_success(archive.restore(
        &target.address(),
        &["--until", &last.as_second().to_string()],
    ));
    assert_eq!(target.text(&["GET", "n"]), "3");
}

#[test]
#[ignore = "slow"]
fn match_restores_only_the_matching_keys_into_a_live_cluster() {
    let (cluster, archive) = (start_cluster(&shoal(), 2, ""), Archive::in_directory());
    let (member, mut client) = (cluster.nodes[0].address(), cluster.client());
    let mut run =
        |lines: &str| Vec::from_iter(lines.split("; ").map(|it| client.text(&words(it)))).join(" ");
    run("SET draft:{1} renamed; SET user:2 old; SET other old; SET gone old");
    let mut archiver = archive.record(&member, &[]);
    archiver.catch_up();
    run("RENAME draft:{1} user:{1}");
    let time = archive.checkpoint(&mut archiver).to_string();
    run("DEL user:{1}; SET user:2 new; SET user:3 new; SET other new; DEL gone");

    let read = "GET user:{1}; GET user:2; GET user:3; GET other; GET gone; GET draft:{1}";
    let restore = |more| archive.restore(&member, &words(&format!("--until {time}{more}")));
    expect_failure(restore(""), "already has 3 keys");
    assert_contains!(
        expect_success(restore(" --match user:* --dry-run")),
        "Restore 2 keys"
    );
    assert_eq!(run(read), "(nil) new new new (nil) (nil)");
    expect_success(restore(" --match user:*"));
    assert_eq!(run(read), "renamed new new new (nil) (nil)");
    expect_success(restore(" --match user:* --match gone --replace"));
    assert_eq!(run(read), "renamed old new new old (nil)");
}

#[test]
#[ignore = "slow"]
fn plan_counts_the_keys_that_have_expired_since_and_a_renewed_key_is_restored() {
    let (source, target, archive) = (start_server(), start_server(), Archive::in_directory());
    let mut archiver = archive.record(&source.address(), &[]);
    archiver.catch_up();
    // Repeats until the checkpoint precedes the expiry, which it may not on a busy machine.
    let time = wait_long("a checkpoint before the expiry", || {
        source.ok(&["SET", "renewed", "1", "EX", "6"]);
        source.ok(&["SET", "brief", "1", "EX", "6"]);
        source.text(&["EXPIRE", "renewed", "1000"]);
        let time = archive.checkpoint(&mut archiver);
        (source.text(&["EXISTS", "brief", "renewed"]) == "2").then_some(time)
    });
    source.wait_for_text(&["EXISTS", "brief"], "0");
    let output = expect_success(archive.restore_until(&target.address(), time));
    assert_contains!(output, "1 other key has expired since");
    assert_eq!(target.text(&["KEYS", "*"]), "renewed");
}

#[test]
#[ignore = "slow"]
fn flushes_in_consecutive_seconds_are_undone_together() {
    let (source, archive) = (start_server(), Archive::in_directory());
    let mut archiver = archive.record(&source.address(), &[]);
    archive.checkpoint(&mut archiver);
    let index = wait_long("two such flushes", || {
        source.ok(&["FLUSHALL"]);
        let times = archive.list("flush", "time");
        times.windows(2).position(|it| it[0] + SECOND == it[1])
    });
    let hints = archive.list("flush", "until");
    assert_eq!(hints[index], hints[index + 1]);
}

#[test]
fn contradictory_or_invalid_arguments_are_rejected() {
    let (target, archive) = (start_server(), Archive::in_directory());
    for (args, reason) in [
        ("--until 2026-05-04T13:45:09", "with a zone"),
        ("--until latest --users", "cannot be used with"),
        ("--follow --match a", "cannot be used with"),
        ("--match a", "--until <TIME>"),
        ("--force", "--promote"),
        ("--accept-loss", "For an archive, add --until"),
        ("--promote --accept-loss", "cannot be used with"),
        ("--until latest", "no archive"),
    ] {
        expect_failure(archive.restore(&target.address(), &words(args)), reason);
    }
    let args = [
        "backup",
        &target.address(),
        &archive.location,
        "--follow",
        "--keep-for",
        "7",
    ];
    expect_failure(run_shoal(&args), "such as 12h");
}

#[test]
#[ignore = "slow"]
fn latest_after_a_loss_fails_and_names_the_time_before_it() {
    let (mut source, target) = (start_server(), start_server());
    let archive = Archive::in_directory();
    source.ok(&["CONFIG", "SET", "save", ""]);
    source.ok(&["DEBUG", "POPULATE", "1000"]);
    let mut archiver = archive.record(&source.address(), &[]);
    archive.checkpoint(&mut archiver);
    source.kill();
    source.restart();
    source.ok(&["SET", "new", "1"]);
    archiver.catch_up();

    let restore = |args: &str| archive.restore(&target.address(), &words(args));
    let output = expect_failure(restore("--until latest"), "lacks 1000 of 1000 keys");
    assert_eq!(target.text(&["DBSIZE"]), "0");
    let offer = output
        .lines()
        .find_map(|line| line.split_once("before a loss, use "));
    assert_contains!(
        expect_success(restore("--until latest --accept-loss")),
        "Restored 1 key "
    );
    expect_success(restore(&format!("{} --keep", offer.unwrap().1)));
    assert_eq!(target.text(&["DBSIZE"]), "1001");
}

#[test]
#[ignore = "slow"]
fn library_with_other_code_needs_replace_or_keep() {
    let (server, archive) = (start_server(), Archive::in_directory());
    let load = |result| {
        let code =
            format!("#!lua name=l\nredis.register_function('f', function() return {result} end)");
        assert_eq!(server.text(&["FUNCTION", "LOAD", "REPLACE", &code]), "l");
    };
    load(1);
    archive.record(&server.address(), &[]).catch_up();
    let restore =
        |more| archive.restore(&server.address(), &words(&format!("--until latest{more}")));
    expect_success(restore(""));
    load(2);
    expect_failure(restore(""), "1 function library with other code");
    assert_contains!(
        expect_success(restore(" --keep")),
        "keeps 1 function library"
    );
    assert_eq!(server.text(&["FCALL", "f", "0"]), "2");
    expect_success(restore(" --replace"));
    assert_eq!(server.text(&["FCALL", "f", "0"]), "1");
}

#[test]
#[ignore = "slow"]
fn restore_to_a_standalone_replica_overwrites_no_key_of_its_primary() {
    let (primary, replica, archive) = (start_server(), start_server(), Archive::in_directory());
    primary.ok(&["SET", "key", "old"]);
    archive.record(&primary.address(), &[]).catch_up();
    primary.ok(&["SET", "key", "new"]);
    replica.ok(&["REPLICAOF", "127.0.0.1", &primary.port.to_string()]);
    (replica.client()).wait_for_text(&["INFO", "replication"], "master_link_status:up");
    let restore = |option| archive.restore(&replica.address(), &["--until", "latest", option]);
    let notice = format!("is a replica of {}", primary.address());
    expect_failure(restore("--replace"), &notice);
    let output = expect_success(restore("--keep"));
    assert_contains!(output, &notice);
    assert_contains!(output, "Kept the existing key 'key' in database 0");
    assert_eq!(primary.text(&["GET", "key"]), "new");
}

#[test]
fn restore_that_cannot_read_its_keys_back_has_its_own_exit_code() {
    let (source, target, archive) = (start_server(), start_server(), Archive::in_directory());
    source.ok(&["SET", "k", "v"]);
    archive.record(&source.address(), &[]).catch_up();
    target.ok(&words("ACL SETUSER default -dump"));
    let args = ["restore", &archive.location, &target.address()];
    let options = words("--until latest --replace");
    expect_unverified(archive.command(&args, &options), "refuses a read");
    assert_eq!(target.text(&["GET", "k"]), "v");
    let accepting = [&options[..], &["--accept-unverified"]].concat();
    expect_success(archive.restore(&target.address(), &accepting));
}
