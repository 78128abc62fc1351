//! `shoal backup --verify` and `--list`, and the restores that they suggest.

use std::fs;
use std::time::Duration;

use super::*;

#[test]
fn backups_are_listed_and_verify_names_any_missing_or_damaged_file() {
    let (source, home) = (start_server(), Archive::in_directory());
    let inspect = |mode| run_shoal(&["backup", mode, &home.location]);
    expect_failure(inspect("--verify"), "no complete backup");
    source.ok(&["SET", "k", "v"]);
    for _ in 0..2 {
        expect_success(run_shoal(&[
            "backup",
            &source.address(),
            &home.location,
            "--keep",
            "2",
            "--yes",
        ]));
    }
    drop(source);
    assert_eq!(home.list("backup", "time").len(), 2);
    assert_contains!(expect_success(inspect("--verify")), "2 backups are intact");
    for path in home.paths().iter().filter(|it| it.is_file()).take(5) {
        let (name, intact) = (path.to_str().unwrap(), fs::read(path).unwrap());
        let mut variants = vec![[&intact[..], b"\n"].concat()];
        for at in [0, intact.len() / 2, intact.len() - 1] {
            let mut altered = intact.clone();
            altered[at] ^= 1;
            variants.extend([altered, intact[..at].to_vec()]);
        }
        for damaged in variants {
            fs::write(path, damaged).unwrap();
            expect_failure(inspect("--verify"), name);
        }
        fs::remove_file(path).unwrap();
        if name.ends_with("manifest.sha256") {
            // An earlier release writes no checksum, and an unfinished run no manifest either.
            expect_success(inspect("--verify"));
            let [manifest, aside] = ["json", "aside"].map(|it| path.with_extension(it));
            fs::rename(&manifest, &aside).unwrap();
            assert_contains!(expect_success(inspect("--verify")), "has no manifest");
            fs::rename(aside, manifest).unwrap();
        } else {
            let dir = path.parent().unwrap().to_str().unwrap();
            expect_failure(run_shoal(&["backup", "--verify", dir]), name);
            expect_failure(inspect("--verify"), name);
        }
        fs::write(path, intact).unwrap();
    }
    // `--keep` of an earlier release leaves the checksum behind.
    let paths = home.paths();
    let receipt = paths
        .iter()
        .find(|it| it.ends_with("manifest.sha256"))
        .unwrap();
    for path in paths
        .iter()
        .filter(|it| it.parent() == receipt.parent() && *it != receipt)
    {
        fs::remove_file(path).unwrap();
    }
    assert_contains!(expect_success(inspect("--verify")), "1 backup is intact");
}

#[test]
#[ignore = "slow"]
fn damaged_snapshot_fails_verify_and_is_replaced_after_a_signal() {
    let (source, archive) = (start_server(), Archive::in_directory());
    let verify = || run_shoal(&["backup", "--verify", &archive.location]);
    source.ok(&["SET", "k", "v"]);
    let mut archiver = archive.record(&source.address(), &["--interval", "1s"]);
    archiver.catch_up();
    assert_contains!(expect_success(verify()), "with 1 key");
    let (paths, segments) = (
        archive.paths(),
        Path::new(&archive.location).join("segment"),
    );
    let snapshot = paths
        .iter()
        .filter(|path| !path.to_string_lossy().ends_with("-empty-start"))
        .find(|it| it.is_file() && it.starts_with(&segments));
    fs::write(snapshot.unwrap(), "damaged").unwrap();
    expect_failure(verify(), "send SIGUSR1");
    archiver.process.signal("USR1");
    wait_long("the snapshot", || {
        archiver.catch_up();
        verify().1.contains("with 1 key")
    });
    expect_failure(verify(), "Only earlier times");
}

#[test]
#[ignore = "slow"]
fn flush_in_a_gap_is_undone_as_the_list_suggests() {
    let (source, target, archive) = (start_server(), start_server(), Archive::in_directory());
    let record =
        || archive.checkpoint(&mut archive.record(&source.address(), &["--interval", "1s"]));
    source.ok(&["SET", "k", "early"]);
    record();
    source.ok(&["SET", "k", "late"]);
    source.ok(&["FLUSHALL"]);
    let in_gap = Timestamp::now() + Duration::from_secs(2);
    wait_long("the gap", || Timestamp::now() > in_gap);
    record();
    let list = expect_success(run_shoal(&["backup", "--list", &archive.location]));
    let hint = list
        .lines()
        .find_map(|it| it.split_once("to undo it, restore "));
    expect_success(archive.restore(&target.address(), &words(hint.unwrap().1)));
    assert_eq!(target.text(&["GETDEL", "k"]), "late");

    expect_failure(
        archive.restore_until(&target.address(), in_gap),
        "--allow-stale",
    );
    let args = ["--until", &in_gap.to_string(), "--allow-stale"];
    let output = expect_success(archive.restore(&target.address(), &args));
    assert_contains!(output, "The slots 0-16383 are stale");
    assert_eq!(target.text(&["GET", "k"]), "early");
}

#[test]
#[ignore = "slow"]
fn intact_backup_does_not_hide_an_archive_that_has_lost_all_indexes() {
    let (source, archive) = (start_server(), Archive::in_directory());
    let (address, location) = (source.address(), &archive.location);
    archive.record(&address, &[]).catch_up();
    expect_success(run_shoal(&[
        "backup", &address, location, "--keep", "1", "--yes",
    ]));
    fs::remove_dir_all(format!("{location}/index")).unwrap();
    expect_failure(run_shoal(&["backup", "--verify", location]), "no archive");
}
