//! RDB snapshots with real processes: crash recovery, compatibility with Redis, and corrupt files.

use std::path::Path;

use crate::harness::dataset::{digest, fill};
use crate::harness::{Client, Server, require, run, shoal, tool, wait_for, wait_for_long};

const DEBUG: [&str; 2] = ["--enable-debug-command", "yes"];

fn start(args: &[&str]) -> Server {
    Server::start(&[&DEBUG[..], args].concat())
}

fn save_in_background(client: &mut Client) {
    assert_eq!(client.text(&["BGSAVE"]), "Background saving started");
    client.wait_for_text(&["INFO", "persistence"], "rdb_bgsave_in_progress:0");
}

#[test]
fn save_and_bgsave_survive_kill() {
    let mut server = start(&[]);
    let mut client = server.client();
    fill(&mut client);
    let before = digest(&mut client);
    for save in [true, false] {
        if save {
            client.ok(&["SAVE"]);
        } else {
            save_in_background(&mut client);
        }
        server.kill();
        server.restart();
        client = server.client();
        assert_eq!(digest(&mut client), before);
    }
    let log = server.log();
    for line in [
        "Background saving started by pid",
        "DB saved on disk",
        "Background saving terminated with success",
        "Done loading RDB, keys loaded: ",
        "DB loaded from disk: ",
    ] {
        assert!(log.contains(line), "{line}");
    }
}

#[test]
#[ignore = "needs redis-server"]
fn rdb_is_compatible_with_redis_in_both_directions() {
    let redis = tool("redis-server");
    let theirs = Server::start_program(&redis, &DEBUG);
    let mut their_client = theirs.client();
    fill(&mut their_client);
    let expected = digest(&mut their_client);
    their_client.ok(&["SAVE"]);
    let mut ours = start(&[]);
    load(&mut ours, &theirs.file("dump.rdb"));
    let mut our_client = ours.client();
    assert_eq!(digest(&mut our_client), expected);
    for option in ["rdbcompression", "rdbchecksum"] {
        // `rdbchecksum` cannot be changed at runtime, so the reply is ignored.
        our_client.text(&["CONFIG", "SET", option, "no"]);
        our_client.ok(&["SAVE"]);
        let mut back = Server::start_program(&redis, &DEBUG);
        load(&mut back, &ours.file("dump.rdb"));
        assert_eq!(digest(&mut back.client()), expected);
    }
}

/// Restarts a server with `file` as its snapshot.
fn load(server: &mut Server, file: &Path) {
    server.kill();
    std::fs::copy(file, server.file("dump.rdb")).unwrap();
    server.restart();
}

#[test]
fn kill_during_bgsave_keeps_previous_snapshot() {
    let mut server = start(&[]);
    let mut client = server.client();
    client.text(&["DEBUG", "POPULATE", "5000", "key", "200"]);
    client.ok(&["SAVE"]);
    let saved = digest(&mut client);
    client.text(&["SET", "new", "value"]);
    client.text(&["CONFIG", "SET", "rdb-key-save-delay", "1000"]);
    assert_eq!(client.text(&["BGSAVE"]), "Background saving started");
    client.wait_until(&["INFO", "persistence"], |info| {
        !info.contains("current_save_keys_processed:0\r\n")
    });
    // During the save, commands are served but a second BGSAVE is rejected.
    assert_eq!(client.text(&["GET", "new"]), "value");
    assert_eq!(
        client.text(&["BGSAVE"]),
        "-ERR Background save already in progress"
    );
    server.kill();
    server.restart();
    assert_eq!(digest(&mut server.client()), saved);
}

#[test]
fn truncated_rdb_fails_startup_with_file_name_and_offset() {
    let mut server = start(&[]);
    let mut client = server.client();
    fill(&mut client);
    client.ok(&["SAVE"]);
    server.kill();
    let path = server.file("dump.rdb");
    let whole = std::fs::read(&path).unwrap();
    for len in [0, 5, 100, whole.len() / 2, whole.len() - 1] {
        std::fs::write(&path, &whole[..len]).unwrap();
        let mut damaged = Server::start_without_waiting(
            &shoal(),
            &["--dir", &server.home.path().to_string_lossy()],
        );
        assert_eq!(damaged.wait_for_exit().code(), Some(1), "{len}");
        let log = std::fs::read_to_string(server.file("log.txt")).unwrap();
        let last: Vec<&str> = log.lines().rev().take(3).collect();
        assert!(
            last[0].contains("Terminating server after rdb file reading failure."),
            "{last:?}"
        );
        assert!(last[1].contains("dump.rdb: at offset "), "{last:?}");
        assert_eq!(
            std::fs::read(&path).unwrap().len(),
            len,
            "the file must be unchanged"
        );
    }
}

#[test]
fn reset_empties_the_snapshot_after_dir_is_set_to_another_spelling() {
    let mut server = start(&[
        "--cluster-enabled",
        "yes",
        "--enable-protected-configs",
        "yes",
    ]);
    let mut client = server.client();
    client.ok(&["CLUSTER", "ADDSLOTSRANGE", "0", "16383"]);
    client.wait_for_reply(&["SET", "a", "b"], "OK");
    client.ok(&["SAVE"]);
    let dir = client.text(&["CONFIG", "GET", "dir"]);
    std::os::unix::fs::symlink(".", server.file("link")).unwrap();
    client.ok(&["CONFIG", "SET", "dir", "link/."]);
    assert_eq!(client.text(&["CONFIG", "GET", "dir"]), dir);
    client.number(&["DEL", "a"]);
    client.ok(&["CLUSTER", "RESET"]);
    wait_for("the second save", || {
        server.log().matches("DB saved on disk").count() == 2
    });
    server.kill();
    server.restart();
    assert_eq!(server.client().number(&["DBSIZE"]), 0);
}

#[test]
fn sigterm_saves_and_exits_only_if_save_succeeds() {
    let mut server = start(&["--save", "3600 1", "--enable-protected-configs", "yes"]);
    let mut client = server.client();
    client.ok(&["SET", "a", "b"]);
    let before = digest(&mut client);
    server.terminate();
    server.restart();
    client = server.client();
    assert_eq!(digest(&mut client), before);
    let gone = server.file("gone");
    std::fs::create_dir(&gone).unwrap();
    let log = server.file("log.txt");
    client.ok(&["CONFIG", "SET", "dir", &gone.to_string_lossy()]);
    std::fs::remove_dir_all(&gone).unwrap();
    assert_eq!(client.text(&["SAVE"]), "-ERR");
    server.signal("TERM");
    // The save on SIGTERM fails, so the server must keep running. Check that with a command,
    // because the directory for its log has been deleted.
    client.wait_for_reply(&["SET", "still", "here"], "OK");
    assert!(log.exists());
    // Retry, because a `SHUTDOWN` that arrives while the shutdown started by SIGTERM is still in
    // progress fails together with it.
    while client.try_send(b"SHUTDOWN NOSAVE\r\n") && client.try_receive().is_some() {}
    assert!(server.wait_for_exit().success());
}

#[test]
#[ignore = "needs root, for mounting a tmpfs"]
fn bgsave_on_full_disk_fails_and_recovers_after_flushall() {
    let mut server = with_small_disk();
    let mut client = server.client();
    client.text(&["DEBUG", "POPULATE", "10", "key", "100"]);
    save_in_background(&mut client);
    assert_eq!(client.info("rdb_last_bgsave_status"), "ok");
    client.text(&["CONFIG", "SET", "rdbcompression", "no"]);
    client.text(&["DEBUG", "POPULATE", "40000", "more", "100"]);
    save_in_background(&mut client);
    assert_eq!(client.info("rdb_last_bgsave_status"), "err");
    let reply = client.text(&["SET", "a", "b"]);
    assert!(reply.starts_with("-MISCONF "), "{reply}");
    client.text(&["CONFIG", "SET", "stop-writes-on-bgsave-error", "no"]);
    client.ok(&["FLUSHALL"]);
    client.text(&["CONFIG", "SET", "stop-writes-on-bgsave-error", "yes"]);
    client.wait_for_reply(&["SET", "a", "b"], "OK");
    save_in_background(&mut client);
    assert_eq!(client.info("rdb_last_bgsave_status"), "ok");
    server.kill();
}

/// Starts a server on a 2 MiB tmpfs in a private mount namespace. Requires root.
fn with_small_disk() -> Server {
    let unshare = tool("unshare");
    require("root, for mounting a tmpfs", || {
        let probe = run(&unshare, &["-m", "mount", "-t", "tmpfs", "tmpfs", "/mnt"]);
        let is_allowed = probe.status.success();
        is_allowed
            .then_some(())
            .ok_or("run it as root with CAP_SYS_ADMIN")
    });
    let script = "mount -t tmpfs -o size=2m tmpfs . && cd \"$PWD\" && exec \"$0\" \"$@\"";
    let binary = shoal();
    let args = ["-m", "sh", "-c", script, &binary.to_string_lossy()];
    let args = [&args[..], &DEBUG, &["--save", "3600 1000000"]].concat();
    Server::start_program(&unshare, &args)
}

#[test]
#[ignore = "slow"]
fn commands_during_rdb_load_get_loading_error() {
    let mut server = start(&["--key-load-delay", "1000"]);
    let mut client = server.client();
    client.text(&["DEBUG", "POPULATE", "3000", "key", "100"]);
    client.ok(&["SAVE"]);
    server.kill();
    server.restart_without_waiting();
    let mut client = wait_for("the server to accept", || Client::try_connect(server.port));
    assert_eq!(
        client.text(&["GET", "key:1"]),
        "-LOADING Redis is loading the dataset in memory"
    );
    assert_eq!(client.info("loading"), "1");
    assert_ne!(client.info("loading_total_bytes"), "");
    // The per-key delays can take much longer than configured on a busy machine.
    wait_for_long("the end of the load", || client.text(&["PING"]) == "PONG");
    assert_eq!(client.text(&["DBSIZE"]), "3000");
    assert_eq!(client.info("rdb_last_load_keys_loaded"), "3000");
}

/// The file contains a string and an array, a type that was added in Redis 8.8.
#[test]
fn check_rdb_reports_keys_of_unsupported_types() {
    let home = tempfile::tempdir().unwrap();
    let path = home.path().join("dump.rdb");
    let file = b"REDIS0014\xfe\0\x1c\x03arr\x01\0\0\0\x01a\0\x01k\x01v\xff\0\0\0\0\0\0\0\0";
    std::fs::write(&path, file).unwrap();
    let output = run(&shoal(), &["check-rdb", &path.to_string_lossy()]);
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{text}");
    for part in [
        "The key 'arr' cannot be loaded: unsupported value type: Redis 8 array",
        "RDB looks OK!",
        "[info] 1 keys read",
        "set 'rdb-skip-unknown yes' to skip them",
    ] {
        assert_contains!(text, part);
    }
}

#[test]
fn check_rdb_accepts_valid_and_rejects_truncated_file() {
    let server = start(&[]);
    let mut client = server.client();
    fill(&mut client);
    client.ok(&["SAVE"]);
    let path = server.file("dump.rdb");
    let check = |path: &Path| run(&shoal(), &["check-rdb", &path.to_string_lossy()]);
    let valid = check(&path);
    let text = String::from_utf8_lossy(&valid.stdout).into_owned();
    assert!(valid.status.success(), "{text}");
    assert_contains!(text, "RDB looks OK!");
    assert_contains!(text, "[info] 2 of type stream");
    let mut bytes = std::fs::read(&path).unwrap();
    let middle = bytes.len() / 2;
    bytes.truncate(middle);
    std::fs::write(&path, bytes).unwrap();
    let damaged = check(&path);
    let text = String::from_utf8_lossy(&damaged.stdout).into_owned();
    assert_eq!(damaged.status.code(), Some(1));
    assert_contains!(text, "--- RDB ERROR DETECTED ---\n[offset ");
}
