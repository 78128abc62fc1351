//! `shoal backup` and `shoal restore`.

use std::net::{Shutdown, TcpListener, TcpStream};
use std::path::PathBuf;

use super::*;
use crate::comparison::expect_unverified;
use crate::harness::{REDIS_7, Server, mode_of, path_of, shoal_command};

const LIBRARY: &str = "#!lua name=lib\nredis.register_function('one', function() return 1 end)";

fn single_shard(lines: &[&str]) -> Node {
    let node = Node::start(shoal(), lines);
    create(std::slice::from_ref(&node));
    node
}

fn back_up_and_restore_cluster(program: &Path) {
    let source = Cluster::form(start(program, 4));
    let (member, keys) = (source.nodes[0].address(), keys_in("key", 0..=16383, 100));
    let mut client = source.client();
    for key in &keys {
        client.text(&["SET", key, key, "EX", "1000"]);
    }
    execute(&["call", &member, "FUNCTION", "LOAD", LIBRARY, "--primaries"]);
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("new/backup");
    let output = execute(&["backup", &member, path.to_str().unwrap()]);
    assert!(!output.contains("from the primary"), "{output}");
    assert_eq!(mode_of(&path.join("shard-2.rdb")) & 0o077, 0);

    let target = single_shard(&[]);
    execute(&["restore", path.to_str().unwrap(), &target.address()]);
    keys.iter()
        .for_each(|key| assert_eq!(target.text(&["GET", key]), *key));
    assert!((1..=1000).contains(&target.client().number(&["TTL", &keys[0]])));
    assert_eq!(target.text(&["FCALL", "one", "0"]), "1");
}

#[test]
fn restore_with_keep_names_the_first_keys_whose_values_it_skips() {
    let (server, dir) = (
        Server::start(&["--repl-diskless-sync-delay", "0"]),
        tempfile::tempdir().unwrap(),
    );
    let (address, path) = (server.address(), format!("{}/backup", path_of(&dir)));
    let mut client = server.client();
    client.ok(&["MSET", "equal", "1", "missing", "1", "jobs\n", "5000"]);
    client.text(&["SETRANGE", "large", "9000000", "x"]);
    let set_many = |value: &str| {
        let script = "for i = 1, 101 do redis.call('SET', 'many:' .. i, ARGV[1]) end";
        server.text(&["EVAL", script, "0", value]);
    };
    set_many("old");
    execute(&["backup", &address, &path]);
    client.text(&["DEL", "missing"]);
    client.ok(&["MSET", "jobs\n", "1", "large", "1"]);
    let restore = || execute(&["restore", &path, &address, "--keep"]);
    let output = restore();
    assert_contains!(output, r"Kept the existing key 'jobs\n' in database 0");
    assert_contains!(output, "Kept the existing key 'large' in database 0");
    assert_eq!(
        output.matches("Kept the existing key").count(),
        2,
        "{output}"
    );

    set_many("new");
    let output = restore();
    assert_eq!(output.matches("Kept the existing key").count(), 100);
    assert_contains!(output, "were not copied, nor were 3 more");
}

#[test]
fn restore_of_a_backup_that_cannot_be_read_back_is_unverified() {
    let server = Server::start(&["--repl-diskless-sync-delay", "0"]);
    let (dir, address) = (tempfile::tempdir().unwrap(), server.address());
    server.ok(&["SET", "k", "v"]);
    execute(&["backup", &address, path_of(&dir)]);
    server.ok(&words("ACL SETUSER default -dump"));
    for flags in [&[][..], &["--keep"], &["--replace"]] {
        server.ok(&["FLUSHALL"]);
        let args = [&["restore", path_of(&dir), &address, "--yes"], flags].concat();
        expect_unverified(shoal_command(&args), "refuses a read of 1 key");
        assert_eq!(server.text(&["GET", "k"]), "v");
    }
}

/// Returns an address that forwards its connections to each of `targets` in turn.
pub(super) fn start_load_balancer(targets: Vec<String>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    std::thread::spawn(move || {
        for (client, target) in listener.incoming().zip(targets.iter().cycle()) {
            let (client, server) = (client.unwrap(), TcpStream::connect(target).unwrap());
            for ends in [[&client, &server], [&server, &client]] {
                let [mut from, mut to] = ends.map(|it| it.try_clone().unwrap());
                std::thread::spawn(move || {
                    let _ = std::io::copy(&mut from, &mut to);
                    to.shutdown(Shutdown::Both)
                });
            }
        }
    });
    address
}

#[test]
fn backup_through_a_load_balancer_fails_instead_of_saving_the_wrong_shard() {
    let (nodes, dir) = (start(&shoal(), 3), tempfile::tempdir().unwrap());
    create(&nodes);
    let address = start_load_balancer(nodes.iter().map(Node::address).collect());
    let result = crate::harness::run_shoal(&["backup", &address, path_of(&dir), "--yes"]);
    crate::harness::expect_failure(result, "leads to different nodes");
}

#[test]
fn backup_of_shoal_restores_keys_ttls_and_functions() {
    back_up_and_restore_cluster(&shoal());
}

#[test]
#[ignore = "needs Redis 7, Redis 8 and Valkey 9"]
fn backup_of_redis_or_valkey_restores_keys_ttls_and_functions() {
    for peer in peers() {
        back_up_and_restore_cluster(&peer.program);
    }
}

#[test]
#[ignore = "slow"]
fn backup_during_an_atomic_migration_restores_only_the_keys_of_the_owner() {
    let nodes = Cluster::form(start(&shoal(), 4)).nodes;
    nodes[0].ok(&["SET", "b", "current"]);
    nodes[0].ok(&["DEBUG", "SLOTMIGRATION", "PREVENT-PAUSE", "1"]);
    assert_eq!(nodes[0].migrate_slots("0", "8000", &nodes[1]), "OK");
    wait_long("the snapshot to be sent", || {
        nodes[0]
            .text(&["CLUSTER", "GETSLOTMIGRATIONS"])
            .contains("waiting-to-pause")
            .then_some(())
    });
    let dir = tempfile::tempdir().unwrap();
    let dir = path_of(&dir);
    execute(&["backup", &nodes[0].address(), dir]);
    let target = single_shard(&[]);
    assert_contains!(execute(&["restore", dir, &target.address()]), "Copy 1 key ");
    assert_eq!(target.text(&["GET", "b"]), "current");
}

#[test]
#[ignore = "slow"]
fn backup_is_not_overwritten_and_a_damaged_one_is_not_restored() {
    let node = single_shard(&["cluster-databases 3"]);
    let dir = tempfile::tempdir().unwrap();
    let (member, path) = (node.address(), path_of(&dir));
    let mut client = node.client();
    client.ok(&["SELECT", "2"]);
    client.ok(&["SET", "a", "saved"]);
    assert_fails(&["restore", path, &member, "--yes"], "has completed");
    // An interrupted backup leaves a partial file, and no manifest.
    std::fs::write(dir.path().join("shard-1.rdb"), vec![0; 100_000]).unwrap();
    execute(&["backup", &member, path]);
    assert_fails(
        &["backup", &member, path, "--yes"],
        "already holds a backup",
    );

    client.ok(&["SET", "a", "changed"]);
    assert_fails(&["restore", path, &member, "--yes"], "already has 1 key");
    assert_fails(&["restore", path, &member, "--replace"], "add --yes");
    assert_eq!(client.text(&["GET", "a"]), "changed");
    let output = execute(&["restore", path, &member, "--replace", "--json"]);
    assert!(
        output.lines().all(|line| line.parse::<Value>().is_ok()),
        "{output}"
    );
    assert_eq!(client.text(&["GET", "a"]), "saved");

    let manifest = dir.path().join("manifest.json");
    let text = std::fs::read_to_string(&manifest).unwrap();
    for (old, new, reason) in [
        ("\"sha256\": \"", "\"sha256\": \"0", "the file is damaged"),
        ("shard-1", "../shard-1", "outside the backup"),
        ("0-16383", "1-16383", "no file for the slots 0"),
        ("\"format\": 1", "\"format\": 2", "a later version"),
    ] {
        std::fs::write(&manifest, text.replace(old, new)).unwrap();
        assert_fails(&["restore", path, &member, "--replace", "--yes"], reason);
    }
}

#[test]
fn backup_is_refused_while_a_slot_is_open() {
    let nodes = Cluster::form(start(&shoal(), 4)).nodes;
    let dir = tempfile::tempdir().unwrap();
    nodes[1].ok(&["CLUSTER", "SETSLOT", "0", "IMPORTING", &nodes[0].id()]);
    let args = ["backup", &nodes[0].address(), path_of(&dir), "--yes"];
    assert_fails(&args, "is migrating slots");
}

#[test]
#[ignore = "slow"]
fn interrupted_restore_resumes_only_on_the_same_cluster() {
    let (source, dir) = (single_shard(&[]), tempfile::tempdir().unwrap());
    let (mut client, value) = (source.client(), "v".repeat(100_000));
    for key in 0..100 {
        client.ok(&["SET", &key.to_string(), &value]);
    }
    let backup = dir.path().join("backup");
    let backup = backup.to_str().unwrap();
    execute(&["backup", &source.address(), backup]);
    let restore = |target: &Node| {
        let mut command = Command::new(shoal());
        command.args(["restore", backup, &target.address(), "--yes"]);
        command.env("XDG_STATE_HOME", dir.path());
        run_to_end(command)
    };
    let interrupt = |target: &Node| {
        // Keys that were flushed count as used memory until they are freed in the background.
        let mut client = target.client();
        wait_long("the lazy free to finish", || {
            client.info_number("lazyfree_pending_objects") == 0
        });
        let limit = client.info_number("used_memory") + 7_000_000;
        target.ok(&["CONFIG", "SET", "maxmemory", &limit.to_string()]);
        assert!(!restore(target).0);
        target.ok(&["CONFIG", "SET", "maxmemory", "0"]);
    };

    let target = single_shard(&[]);
    interrupt(&target);
    let (ok, output) = restore(&target);
    assert!(ok, "{output}");
    assert_eq!(target.text(&["DBSIZE"]), "100");

    target.ok(&["FLUSHALL"]);
    interrupt(&target);
    target.ok(&["FLUSHALL"]);
    target.ok(&["CLUSTER", "RESET", "HARD"]);
    target.ok(&["CLUSTER", "ADDSLOTSRANGE", "0", "16383"]);
    target.wait_for_state("ok");
    target.ok(&["SET", "live", "1"]);
    assert_contains!(restore(&target).1, "already has 1 key");

    let (target, other) = (single_shard(&[]), Node::start(shoal(), &[]));
    execute(&["add-replica", &target.address(), &other.address()]);
    other.wait_for_state("ok");
    interrupt(&target);
    let (ok, output) = restore(&other);
    assert!(ok, "{output}");
    assert_eq!(target.text(&["DBSIZE"]), "100");
}

#[test]
#[ignore = "slow"]
fn backup_needs_only_the_documented_rights() {
    let rights = "+cluster +info +psync +replconf";
    let manual = include_str!("../../../docs/tools.md");
    assert_contains!(manual, rights);
    let node = single_shard(&[&format!("user backup on >secret {rights}")]);
    let dir = tempfile::tempdir().unwrap();
    let url = format!("redis://backup:secret@{}", node.address());
    let dir = path_of(&dir);
    let partial = shoal_command(&["backup", &url, &format!("{dir}/partial"), "--yes"]);
    expect_unverified(partial, "The backup has no ACL users");
    execute(&["backup", &url, dir, "--skip-settings"]);
    assert_fails(
        &["restore", dir, &node.address(), "--users"],
        "has no users",
    );

    let more = "+acl|list +config|get";
    assert_contains!(manual, more);
    call(&node.address(), &format!("ACL SETUSER backup {more}"));
    let output = execute(&["backup", &url, &format!("{dir}/full")]);
    assert!(!output.contains("Warning"), "{output}");
}

fn back_up_and_restore_standalone_server(program: &Path) {
    let start = || Server::start_program(program, &["--repl-diskless-sync-delay", "0"]);
    let (source, target, dir) = (start(), start(), tempfile::tempdir().unwrap());
    let [from, to] = [source.port, target.port].map(|port| port.to_string());
    let (mut client, dir) = (source.client(), path_of(&dir));
    client.ok(&["MSET", "a", "1", "b", "2"]);
    client.ok(&["SELECT", "9"]);
    client.ok(&["SET", "a", "nine"]);
    client.ok(&[
        "ACL",
        "SETUSER",
        "app",
        "on",
        ">pw",
        "~a*",
        "+get",
        "(~b +set)",
    ]);
    client.ok(&["CONFIG", "SET", "maxmemory-policy", "allkeys-lfu"]);
    execute(&["call", &from, "FUNCTION", "LOAD", LIBRARY]);
    let saved = events(&execute(&["backup", &from, dir, "--json"]));
    assert!(
        saved
            .iter()
            .any(|it| it["received_bytes"].as_u64() > Some(0))
    );

    let restored = events(&execute(&[
        "restore",
        dir,
        &to,
        "--users",
        "--options",
        "--json",
    ]));
    assert!(
        restored
            .iter()
            .any(|it| it["keys"] == 3 && it["total_keys"] == 3)
    );
    let mut copy = target.client();
    assert_eq!(copy.text(&["MGET", "a", "b"]), "1 2");
    assert_eq!(copy.text(&["FCALL", "one", "0"]), "1");
    copy.ok(&["SELECT", "9"]);
    for query in [
        &["GET", "a"][..],
        &["ACL", "LIST"],
        &["CONFIG", "GET", "maxmemory-policy"],
    ] {
        // Redis 7.0 lists this default rule only for a user that has been reset.
        let [restored, saved] =
            [&mut copy, &mut client].map(|it| it.text(query).replace(" sanitize-payload", ""));
        assert_eq!(restored, saved);
    }
}

#[test]
fn standalone_shoal_is_backed_up_restored_and_called() {
    back_up_and_restore_standalone_server(&shoal());
}

#[test]
#[ignore = "needs Redis 7, Redis 8 and Valkey 9"]
fn standalone_redis_or_valkey_is_backed_up_restored_and_called() {
    for peer in peers() {
        back_up_and_restore_standalone_server(&peer.program);
    }
}

#[test]
fn backup_with_keep_deletes_only_the_old_backups_of_its_source() {
    let (node, other) = (single_shard(&CONF), single_shard(&CONF));
    let home = tempfile::tempdir().unwrap();
    let back_up = |node: &Node| {
        let args = ["backup", &node.address(), path_of(&home), "--keep", "2"];
        let output = execute(&args);
        PathBuf::from(output.trim_end().rsplit(" to ").next().unwrap())
    };
    let dirs = [&other, &node, &node, &node].map(back_up);
    assert_eq!(
        dirs.each_ref().map(|dir| dir.exists()),
        [true, false, true, true]
    );
    let newest = format!(" is {}", dirs[3].display());
    assert_fails(&["restore", path_of(&home), &other.address()], &newest);
    let restore = ["restore", dirs[3].to_str().unwrap(), &other.address()];
    assert_fails(&restore, "Another cluster or server became the source");
    assert_contains!(
        run(&["backup", "--list", path_of(&home)]).1,
        "from another source"
    );

    // Both sources are alive, and only share the directory.
    back_up(&other);
    execute(&[
        "restore",
        back_up(&node).to_str().unwrap(),
        &other.address(),
    ]);
}

#[test]
fn backups_from_after_a_loss_are_marked_and_not_restored_by_default() {
    let mut source = Server::start(&["--repl-diskless-sync-delay", "0", "--save", ""]);
    let (target, home) = (Server::start(&[]), tempfile::tempdir().unwrap());
    let back_up = |source: &Server| {
        let output = execute(&["backup", &source.address(), path_of(&home), "--keep", "2"]);
        PathBuf::from(output.trim_end().rsplit(" to ").next().unwrap())
    };
    let restore = |dir: &Path, more: &[&str]| {
        let args = [
            "restore",
            dir.to_str().unwrap(),
            &target.address(),
            "--replace",
            "--yes",
        ];
        run(&[&args, more].concat())
    };
    source.ok(&words("MSET a 1 b 1 c 1"));
    let good = back_up(&source);
    source.kill();
    source.restart();
    source.ok(&words("SET new 1"));
    let [_, earlier, newest] = [(); 3].map(|()| back_up(&source));

    // An earlier release records no history.
    let path = earlier.join("manifest.json");
    let mut manifest: Value = std::fs::read_to_string(&path).unwrap().parse().unwrap();
    manifest.as_object_mut().unwrap().remove("history").unwrap();
    std::fs::write(path, manifest.to_string()).unwrap();
    let name = good.file_name().unwrap().to_str().unwrap();
    for dir in [&earlier, &newest] {
        let reason = format!("lost data after the backup {name}");
        crate::harness::expect_failure(restore(dir, &[]), &reason);
    }
    assert_eq!(target.text(&["DBSIZE"]), "0");
    let (_, list) = run(&["backup", "--list", path_of(&home)]);
    assert_eq!(list.matches("after a loss").count(), 2, "{list}");
    assert!(restore(&good, &[]).0 && restore(&newest, &["--accept-loss"]).0);

    std::fs::remove_dir_all(good).unwrap();
    assert!(restore(&back_up(&source), &[]).0);
}

#[test]
fn backup_with_keep_of_an_emptied_source_keeps_the_newest_backup_with_keys() {
    let (node, home) = (single_shard(&CONF), tempfile::tempdir().unwrap());
    let back_up = |command: &str| {
        assert_eq!(node.client().text(&words(command)), "OK");
        let output = execute(&["backup", &node.address(), path_of(&home), "--keep", "1"]);
        PathBuf::from(output.trim_end().rsplit(" to ").next().unwrap())
    };
    let dirs = ["SET a 1", "SET a 2", "FLUSHALL", "FLUSHALL"].map(back_up);
    assert_eq!(
        dirs.each_ref().map(|dir| dir.exists()),
        [false, true, false, true]
    );
    back_up("SET a 3");
    assert_eq!(home.path().read_dir().unwrap().count(), 1);
}

#[test]
fn backup_with_keep_never_deletes_the_last_backup_from_before_a_loss() {
    // The backup also stays once the source has more keys than before.
    assert_backup_before_a_loss_stays(&[1, 1, 200, 200]);
}

#[test]
fn backup_with_keep_notices_a_loss_that_clients_have_refilled() {
    assert_backup_before_a_loss_stays(&[200, 200]);
}

#[test]
fn backup_with_keep_notices_a_refilled_loss_of_a_shard_that_is_drained_since() {
    let conf = [&CONF[..], &["save \"\""]].concat();
    let nodes = Vec::from_iter((0..2).map(|_| Node::start(shoal(), &conf)));
    let mut source = Cluster::form_with_primaries(nodes, 2);
    let home = tempfile::tempdir().unwrap();
    let member = source.nodes[0].address();
    let back_up = || execute(&["backup", &member, path_of(&home), "--keep", "1"]);
    let keys = keys_in("key", 0..=16383, 100);
    let mut client = source.client();
    for key in &keys {
        assert_eq!(client.text(&["SET", key, "1"]), "OK");
    }
    back_up();
    source.nodes[1].kill();
    source.nodes[1].restart();
    source.wait_until_healthy();
    execute(&["remove-shard", &member, &source.nodes[1].address()]);
    for key in &keys {
        source.nodes[0].ok(&["SET", key, "2"]);
    }
    assert_contains!(back_up(), "is the last backup before");
    assert_eq!(home.path().read_dir().unwrap().count(), 2);
}

/// Takes a backup with each of these numbers of keys after a restart without data.
fn assert_backup_before_a_loss_stays(later_keys: &[usize]) {
    let (mut node, home) = (
        single_shard(&[&CONF[..], &["save \"\""]].concat()),
        tempfile::tempdir().unwrap(),
    );
    let back_up = |node: &Node, keys: usize| {
        let mut client = node.client();
        for key in 0..keys {
            let write = ["SET", &key.to_string(), "1"];
            wait_long("a write", || (client.text(&write) == "OK").then_some(()));
        }
        let output = execute(&["backup", &node.address(), path_of(&home), "--keep", "1"]);
        let dir = PathBuf::from(output.trim_end().rsplit(" to ").next().unwrap());
        (dir, output)
    };
    back_up(&node, 100);
    let (good, _) = back_up(&node, 100);
    node.kill();
    node.restart();
    for &keys in later_keys {
        let (_, output) = back_up(&node, keys);
        assert!(good.join("manifest.json").exists(), "{output}");
        assert_contains!(
            output,
            &format!("{} is the last backup before", good.display())
        );
        assert_eq!(home.path().read_dir().unwrap().count(), 2);
    }
    execute(&["backup", "--verify", path_of(&home)]);
}

#[test]
fn backup_with_keep_reports_the_remains_of_a_killed_run() {
    let (node, home) = (single_shard(&CONF), tempfile::tempdir().unwrap());
    let remains = home.path().join("2020-01-01T00-00-00.000000Z");
    std::fs::create_dir(&remains).unwrap();
    std::fs::write(remains.join("shard-1.rdb"), "").unwrap();
    let output = execute(&["backup", &node.address(), path_of(&home), "--keep", "1"]);
    assert_contains!(output, &format!("{} has no manifest", remains.display()));
    assert!(remains.join("shard-1.rdb").exists());
}

#[test]
fn backup_that_cannot_be_written_names_the_file_and_prunes_nothing() {
    let (node, home) = (single_shard(&CONF), tempfile::tempdir().unwrap());
    let path = path_of(&home);
    let args = ["backup", &node.address(), path, "--keep", "1", "--yes"];
    assert!(run(&args).0);
    let mut command = Command::new("sh");
    command.args(["-c", "trap '' XFSZ; ulimit -f 0; exec \"$@\"", "sh"]);
    command.arg(shoal()).args(args);
    let (ok, output) = run_to_end(command);
    let error = output.lines().last().unwrap();
    assert!(
        !ok && error.starts_with(&format!("Cannot write {path}/")),
        "{output}"
    );
    let left = Vec::from_iter(home.path().read_dir().unwrap().map(|it| it.unwrap().path()));
    assert!(matches!(&left[..], [dir] if dir.join("manifest.json").exists()));
}

#[test]
#[ignore = "needs redis-server"]
fn option_keyword_that_the_target_lacks_is_skipped_and_unverified() {
    let (source, dir) = (Server::start(&[]), tempfile::tempdir().unwrap());
    let target = Server::start_program(REDIS_7.require(), &[]);
    let [from, to] = [source.port, target.port].map(|port| port.to_string());
    let dir = path_of(&dir);
    source.ok(&["CONFIG", "SET", "hz", "17"]);
    execute(&["backup", &from, dir]);
    let restore = shoal_command(&["restore", dir, &to, "--options", "--yes"]);
    expect_unverified(restore, "CONFIG SET propagation-error-behavior");
    assert_eq!(target.client().text(&["CONFIG", "GET", "hz"]), "hz 17");
}

#[test]
fn call_with_a_whole_command_in_one_argument_does_not_print_it() {
    let server = Server::start(&[]);
    let args = ["call", &server.port.to_string(), "AUTH hunter2", "--yes"];
    let (ok, output) = run(&args);
    assert!(!ok && !output.contains("hunter2"), "{output}");
}
