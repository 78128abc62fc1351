//! A node at the limit of its memory, its address space or its connections.

use std::path::Path;

use crate::harness::{Server, expect_success, request, run_shoal, shoal, wait_for_long};
use crate::io_threads::THREADS;

const BUDGET: usize = 128 << 20;

/// Writes `bytes` in values of `len` bytes, without waiting for each reply.
fn write(server: &Server, prefix: &str, len: usize, bytes: usize) {
    let (mut client, value) = (server.client().long_timeout(), "v".repeat(len));
    let batch = (1 << 20) / len;
    for first in (0..bytes / len).step_by(batch) {
        let set = |key| request(&["SET", &format!("{prefix}{key}"), &value]);
        client.send(&Vec::from_iter((first..first + batch).flat_map(set)));
        for _ in 0..batch {
            assert_eq!(client.receive().as_error(), None);
        }
    }
}

#[test]
#[ignore = "slow"]
fn cache_stays_within_its_budget_while_value_sizes_change_and_clients_stall() {
    for threads in [&[][..], THREADS] {
        let options = [
            "--maxmemory-rss",
            "128mb",
            "--maxmemory-policy",
            "allkeys-random",
        ];
        let server = Server::start(&[threads, &options].concat());
        let mut client = server.client().long_timeout();
        for (round, len) in [300, 4000, 700, 20_000].into_iter().enumerate() {
            write(&server, &format!("{round}:"), len, 100 << 20);
        }
        client.ok(&["SET", "large", &"v".repeat(30 << 20)]);
        client.number(&["DEL", "large"]);
        write(&server, "last:", 1000, 60 << 20);

        let keys = client.number(&["DBSIZE"]);
        let subscribers = [(); 50].map(|()| {
            let mut subscriber = server.client();
            subscriber.ask(&["SUBSCRIBE", "news"]);
            subscriber
        });
        let message = "m".repeat(8000);
        wait_for_long("subscribers to be closed", || {
            (0..200).any(|_| client.number(&["PUBLISH", "news", &message]) < 30)
        });
        drop(subscribers);
        assert!(client.number(&["DBSIZE"]) > keys * 9 / 10);

        let peak = server.peak_memory();
        assert!(peak <= BUDGET, "{peak}\n{}", server.log());
    }
}

#[test]
fn probes_and_administrators_get_in_at_maxclients() {
    let server = Server::start(&["--maxclients", "3"]);
    let mut held = Vec::new();
    while held
        .last_mut()
        .is_none_or(|it: &mut crate::harness::Client| it.text(&["PING"]) == "PONG")
    {
        held.push(server.client());
    }
    for flags in [&["--alive"][..], &[]] {
        expect_success(run_shoal(&[&["ping", &server.address()], flags].concat()));
    }
    server.ok(&["CONFIG", "SET", "maxclients", "100"]);
    server.ok(&["SET", "a", "1"]);
}

#[test]
fn values_of_many_sizes_fit_into_a_limited_address_space() {
    let (script, program) = ("ulimit -d 400000 && exec \"$0\" \"$@\"", shoal());
    let server = Server::start_program(Path::new("sh"), &["-c", script, program.to_str().unwrap()]);
    let mut client = server.client();
    for len in (8..16_000).step_by(7) {
        client.ok(&["SET", &len.to_string(), &"v".repeat(len)]);
    }
}

#[test]
fn restart_keeps_a_temporary_file_that_it_cannot_read() {
    let mut server = Server::start(&[]);
    let name = format!("temp-{}.rdb", server.pid());
    let path = server.file(&name);
    server.kill();
    // Permissions would not stop root.
    std::os::unix::fs::symlink(&path, &path).unwrap();
    server.restart();
    assert!(server.file(&format!("kept-1-{name}")).is_symlink());
}

#[test]
fn restart_gives_each_complete_temporary_file_a_name_of_its_own() {
    let mut server = Server::start(&[]);
    let name = format!("temp-{}.rdb", server.pid());
    let snapshots = ["1", "2"].map(|number| {
        server.ok(&["SET", "key", number]);
        server.ok(&["SAVE"]);
        server.kill();
        let rdb = std::fs::read(server.file("dump.rdb")).unwrap();
        std::fs::write(server.file(&name), &rdb).unwrap();
        server.restart();
        (format!("kept-{number}-{name}"), rdb)
    });
    assert!(!server.file(&name).exists());
    for (name, rdb) in snapshots {
        assert_eq!(std::fs::read(server.file(&name)).unwrap(), rdb);
    }
}

#[test]
fn restart_loads_a_temporary_file_that_appendfilename_names() {
    let dir = tempfile::tempdir().unwrap();
    let name = format!("temp-rewriteaof-{}.aof", i32::MAX);
    std::fs::write(dir.path().join(&name), "*2\r\n$4\r\nINCR\r\n$1\r\nk\r\n").unwrap();
    let dir = dir.path().display();
    let args = format!("--dir {dir} --appendonly yes --appendfilename {name}");
    let server = Server::start(&crate::harness::words(&args));
    assert_eq!(server.client().text(&["GET", "k"]), "1");
}

#[test]
fn restart_removes_the_aof_reserve_unless_appendfsync_is_always() {
    for (fsync, is_kept) in [("always", true), ("everysec", false)] {
        let mut server = Server::start(&["--appendonly", "yes", "--appendfsync", fsync]);
        let reserve = server.file("appendonlydir/appendonly.aof.reserve");
        server.kill();
        std::fs::write(&reserve, "space").unwrap();
        server.restart();
        assert_eq!(reserve.exists(), is_kept, "{fsync}");
    }
}

#[test]
fn restart_of_a_managed_node_keeps_the_aof_reserve_for_the_shared_settings() {
    let mut nodes = crate::managed::founded(3, &["appendonly yes"]);
    let reserve = nodes[0].file("appendonlydir/appendonly.aof.reserve");
    nodes[0].kill();
    std::fs::write(&reserve, "space").unwrap();
    nodes[0].restart();
    assert!(reserve.exists());
}

#[test]
fn restart_removes_the_incomplete_temporary_files_of_ended_processes() {
    let mut server = Server::start(&[]);
    server.ok(&["SAVE"]);
    let rdb = std::fs::read(server.file("dump.rdb")).unwrap();
    let (ended, running, partial) = (server.pid(), std::process::id(), &rdb[..20]);
    let files = [
        (format!("temp-{ended}.rdb"), partial, false),
        (format!("temp-rewriteaof-bg-{ended}.aof"), partial, false),
        (format!("temp-1.{ended}.rdb"), partial, false),
        (format!("temp-{running}.rdb"), partial, true),
    ];
    server.kill();
    for (name, contents, _) in &files {
        std::fs::write(server.file(name), contents).unwrap();
    }
    server.restart();
    for (name, _, is_kept) in files {
        assert_eq!(server.file(&name).exists(), is_kept, "{name}");
    }
}
