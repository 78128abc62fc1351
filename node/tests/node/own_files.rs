//! The files of a node: who can read them, and what happens to other names of them.

use std::collections::BTreeMap;
use std::fs::{self, File, Permissions};
use std::io::{Read, Write};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};

use crate::harness::{
    Server, mode_of, request, run_with_input, shoal_command, succeeded, wait_for, words,
};

const MANIFEST: &str = "appendonlydir/appendonly.aof.manifest";
const FIRST_INCREMENT: &str = "appendonlydir/appendonly.aof.1.incr.aof";
const SECOND_BASE: &str = "appendonlydir/appendonly.aof.2.base.rdb";

fn start() -> Server {
    let options = "--appendonly yes --appendfsync always --rdbcompression no";
    Server::start(&words(options))
}

fn rewrite(server: &Server) {
    let mut client = server.client();
    let base = || {
        fs::read_to_string(server.file(MANIFEST))
            .unwrap()
            .lines()
            .next()
            .map(String::from)
    };
    let before = base();
    client.text(&["BGREWRITEAOF"]);
    wait_for("a new base", || base() != before);
    client.wait_for_text(&["INFO", "persistence"], "aof_rewrite_in_progress:0");
}

fn entries(directory: &Path) -> Vec<PathBuf> {
    let entries = directory.read_dir().unwrap();
    entries.map(|entry| entry.unwrap().path()).collect()
}

/// Hard-links the files of the AOF into a new directory, and returns the content of each link.
fn link_aof(server: &Server) -> BTreeMap<PathBuf, Vec<u8>> {
    let backup = tempfile::tempdir_in(server.home.path()).unwrap().keep();
    let link = |path: PathBuf| {
        let link = backup.join(path.file_name().unwrap());
        fs::hard_link(&path, &link).unwrap();
        (link, fs::read(path).unwrap())
    };
    entries(&server.file("appendonlydir"))
        .into_iter()
        .map(link)
        .collect()
}

#[track_caller]
fn assert_intact(backup: &BTreeMap<PathBuf, Vec<u8>>) {
    for (path, content) in backup {
        assert!(fs::read(path).unwrap().starts_with(content), "{path:?}");
    }
}

fn append(path: &Path, bytes: &[u8]) {
    let mut file = File::options().append(true).open(path).unwrap();
    file.write_all(bytes).unwrap();
}

fn check_aof(server: &Server, option: &str) {
    let mut command = shoal_command(&["check-aof", option]);
    succeeded(&run_with_input(command.arg(server.file(MANIFEST)), "y\n"));
}

#[test]
fn rewrite_leaves_hard_links_symbolic_links_and_open_readers_intact() {
    let server = start();
    server.ok(&["SET", "large", &"v".repeat(9 << 20)]);
    let mut backup = link_aof(&server);
    rewrite(&server);
    let (base, moved) = (server.file(SECOND_BASE), server.file("moved.rdb"));
    fs::rename(&base, &moved).unwrap();
    symlink(&moved, &base).unwrap();
    backup.insert(moved.clone(), fs::read(&moved).unwrap());
    server.ok(&["SET", "large", &"w".repeat(9 << 20)]);
    let increment = server.file("appendonlydir/appendonly.aof.2.incr.aof");
    let mut reader = File::open(&increment).unwrap();
    rewrite(&server);
    wait_for("the removal", || !base.is_symlink() && !increment.exists());
    assert_intact(&backup);
    assert!(reader.read_to_end(&mut Vec::new()).unwrap() > 9 << 20);
}

#[test]
fn repairs_leave_hard_links_intact() {
    let mut server = start();
    server.ok(&["SET", "key", "first"]);
    server.kill();
    let increment = server.file(FIRST_INCREMENT);
    let edited = fs::read_to_string(&increment)
        .unwrap()
        .replace("first", "other");
    fs::write(&increment, edited).unwrap();
    let mut backup = link_aof(&server);
    check_aof(&server, "--accept-edit");
    append(&increment, b"garbage");
    backup.extend(link_aof(&server));
    check_aof(&server, "--fix");
    append(&increment, b"*2\r\n$3\r\nDEL");
    backup.extend(link_aof(&server));
    server.restart();
    assert_eq!(server.text(&["GET", "key"]), "other");
    assert_intact(&backup);
}

#[test]
fn fix_keeps_the_commands_that_another_server_has_appended() {
    let mut server = start();
    server.ok(&["SET", "own", "1"]);
    server.kill();
    let increment = server.file(FIRST_INCREMENT);
    append(&increment, &request(&["SET", "foreign", "1"]));
    append(&increment, b"garbage");
    check_aof(&server, "--fix");
    server.restart();
    assert_eq!(server.text(&["EXISTS", "own", "foreign"]), "2");
}

#[test]
fn replaced_base_loads_but_invalidates_the_replication_position() {
    const WARNING: &str = "was replaced or changed";
    let mut server = start();
    server.ok(&["SET", "key", "old"]);
    server.ok(&["SAVE"]);
    let old = fs::read(server.file("dump.rdb")).unwrap();
    server.ok(&["SET", "key", "new"]);
    rewrite(&server);
    server.kill();
    server.restart();
    assert!(!server.log().contains(WARNING));
    server.kill();
    fs::write(server.file(SECOND_BASE), old).unwrap();
    server.restart();
    assert_eq!(server.text(&["GET", "key"]), "old");
    server.wait_for_log(WARNING);
    server.wait_for_log("Discarding the replication history");
}

#[test]
fn empty_start_survives_restarts_from_a_base_of_commands() {
    let mut server = Server::start(&words("--appendonly yes --aof-use-rdb-preamble no"));
    let empty_start = |server: &Server| server.client().info_number("empty_start_ms");
    let recorded = empty_start(&server);
    assert!(recorded > 0);
    for _ in ["the first base", "a rewritten base"] {
        server.ok(&["SET", "key", "1"]);
        server.terminate();
        server.restart();
        assert_eq!(empty_start(&server), recorded);
        rewrite(&server);
    }
}

#[test]
fn start_makes_existing_data_files_private_and_leaves_other_files() {
    let mut server = Server::start_node(&["--appendonly", "yes"]);
    server.ok(&["SAVE"]);
    server.kill();
    for name in ["set-aside-1.rdb", "dump.rdb.damaged-1", "notes.txt"] {
        fs::write(server.file(name), "").unwrap();
    }
    let directories = [server.home.path(), &server.file("appendonlydir")].map(entries);
    for path in directories.iter().flatten() {
        fs::set_permissions(path, Permissions::from_mode(0o755)).unwrap();
    }
    server.restart();
    let exposed = directories.iter().flatten();
    let exposed = exposed.filter(|path| path.exists() && mode_of(path) & 0o077 != 0);
    let mut names = Vec::from_iter(exposed.map(|path| path.file_name().unwrap()));
    names.sort_unstable();
    assert_eq!(names, ["log.txt", "notes.txt"]);
}
