//! `shoal import` must not evict or overwrite data unasked on the source or the target, and exits
//! with 0 only after a complete copy.

use std::path::Path;
use std::process::Output;

use shoal_rdb::{Attributes, Writer, WriterConfig};
use tempfile::TempDir;

use super::{Cluster, import, succeeded};
use crate::harness::{
    Client, REDIS_7, REDIS_8, Server, free_port, json_lines, output_text, peers, run, shoal, words,
};

/// A source, a target and a directory for the state file.
struct Setup {
    source: Server,
    cluster: Cluster,
    home: TempDir,
}

impl Setup {
    fn new() -> Self {
        Self::of(Server::start(&["--save", ""]), Cluster::start())
    }

    fn of(source: Server, cluster: Cluster) -> Self {
        let home = tempfile::tempdir().unwrap();
        Self {
            source,
            cluster,
            home,
        }
    }

    fn import(&self, args: &[&str]) -> Output {
        let address = self.source.address();
        import(&address, &self.cluster, self.home.path(), args)
    }

    /// Runs a command on the source.
    fn run(&self, args: &[&str]) {
        let reply = self.source.client().text(args);
        assert!(!reply.starts_with('-'), "{args:?}: {reply}");
    }

    fn write_state(&self, text: &str) {
        std::fs::write(self.home.path().join("state"), text).unwrap();
    }
}

#[track_caller]
fn assert_fails(output: &Output, reason: &str) {
    let text = output_text(output);
    assert_eq!(output.status.code(), Some(1), "{text}");
    assert_contains!(text, reason);
}

fn library(name: &str, function: &str, result: u32) -> String {
    format!(
        "#!lua name={name}\nredis.register_function('{function}', function() return {result} end)"
    )
}

fn add_values(client: &mut Client, count: u32, size: usize) {
    let value = "x".repeat(size);
    for number in 0..count {
        client.ok(&["SET", &format!("{size}:{number}"), &value]);
    }
}

/// Makes a server evict keys once it uses `headroom` bytes more than now.
fn limit_memory(client: &mut Client, headroom: u64) {
    let limit = (client.info_number("used_memory") + headroom).to_string();
    client.ok(&["CONFIG", "SET", "maxmemory-policy", "allkeys-lru"]);
    client.ok(&["CONFIG", "SET", "maxmemory", &limit]);
}

#[test]
#[ignore = "needs Redis 7, Redis 8 and Valkey 9"]
fn import_from_source_near_maxmemory_evicts_no_keys() {
    for peer in peers() {
        let options = ["--save", "", "--rdbcompression", "no"];
        let setup = Setup::of(
            Server::start_program(&peer.program, &options),
            Cluster::start(),
        );
        let mut client = setup.source.client();
        add_values(&mut client, 200, 10);
        add_values(&mut client, 40, 100_000);
        // This value is larger than the source's free memory.
        add_values(&mut client, 1, 1_500_000);
        // Reconnect, because the old connection has a large query buffer that would count as used
        // memory.
        client.text(&["QUIT"]);
        let mut client = setup.source.client();
        limit_memory(&mut client, 1 << 20);

        succeeded(&setup.import(&[]));
        assert_eq!(client.info_number("evicted_keys"), 0, "{}", peer.name);
        assert_eq!(setup.cluster.size(), 241, "{}", peer.name);

        // Without `MEMORY USAGE` the import cannot size its batches, so it reads one key at a time.
        setup.run(&["ACL", "SETUSER", "default", "-memory"]);
        succeeded(&setup.import(&["--replace"]));
        assert_eq!(client.info_number("evicted_keys"), 0, "{}", peer.name);
    }
}

/// Runs with `--keep`, and with large existing values on the target.
#[test]
#[ignore = "needs redis-server"]
fn import_that_skips_existing_keys_causes_no_eviction_on_target_near_maxmemory() {
    let cluster = Cluster::start_program(REDIS_7.require(), &["--rdbcompression", "no"]);
    let setup = Setup::of(Server::start(&["--save", ""]), cluster);
    let large = "x".repeat(100_000);
    for number in 0..40 {
        let key = format!("{{one slot}}{number}");
        setup.run(&["SET", &key, "small"]);
        assert_eq!(setup.cluster.text(&["SET", &key, &large]), "OK");
    }
    for node in &setup.cluster.0 {
        limit_memory(&mut node.client(), 1 << 20);
    }
    succeeded(&setup.import(&["--keep"]));
    assert_eq!(setup.cluster.size(), 40);
}

#[test]
fn resumed_import_overwrites_existing_keys_only_with_replace_flag() {
    let setup = Setup::new();
    setup.run(&["SET", "key", "source"]);
    succeeded(&setup.import(&[]));
    assert_eq!(setup.cluster.text(&["SET", "key", "target"]), "OK");
    // Try state files (the saved progress of an import) in the formats of earlier versions.
    for position in ["end", "scan 0 127.0.0.1:1 gone 0", "done"] {
        let state = format!("merge false\n1\n{position}\n");
        setup.write_state(&state);
        succeeded(&setup.import(&["--keep"]));
        setup.write_state(&state);
        assert_fails(&setup.import(&[]), "--replace overwrites");
        assert_eq!(setup.cluster.text(&["GET", "key"]), "target", "{position}");
    }
    setup.write_state("merge true\n1\nend\n");
    succeeded(&setup.import(&["--replace"]));
    assert_eq!(setup.cluster.text(&["GET", "key"]), "source");
}

#[test]
fn import_requires_the_databases_flag_once_the_source_starts_using_a_second_database() {
    let setup = Setup::new();
    setup.run(&["SET", "key", "0"]);
    succeeded(&setup.import(&[]));
    let mut client = setup.source.client();
    client.text(&["SELECT", "3"]);
    client.text(&["SET", "new", "3"]);
    assert_fails(&setup.import(&["--replace"]), "--databases");
    setup.write_state("skip false\n1\nend\n");
    succeeded(&setup.import(&["--replace", "--databases", "prefix"]));
    assert_eq!(setup.cluster.text(&["GET", "db3:new"]), "3");
    assert_eq!(setup.cluster.size(), 2);
}

#[test]
fn import_updates_function_libraries_only_with_replace_flag() {
    let setup = Setup::new();
    setup.run(&["SET", "key", "1"]);
    setup.run(&["FUNCTION", "LOAD", &library("one", "f", 1)]);
    succeeded(&setup.import(&[]));
    let call = |function| setup.cluster.text(&["FCALL", function, "1", "key"]);

    // Move function `f` from library `one` to a new library, in two steps.
    setup.run(&["FUNCTION", "LOAD", "REPLACE", &library("one", "g", 2)]);
    succeeded(&setup.import(&["--keep"]));
    assert_eq!(call("f"), "1");
    setup.run(&["FUNCTION", "LOAD", &library("another", "f", 3)]);
    succeeded(&setup.import(&["--replace"]));
    assert_eq!([call("g"), call("f")], ["2", "3"]);

    // The import does not delete libraries from the target. After a library is renamed on the
    // source, its function conflicts with the copy under the old name.
    setup.run(&["FUNCTION", "DELETE", "another"]);
    setup.run(&["FUNCTION", "LOAD", &library("renamed", "f", 4)]);
    let output = setup.import(&["--replace"]);
    assert!(!output.status.success());
    assert!(String::from_utf8_lossy(&output.stderr).contains("FUNCTION DELETE"));
}

/// A second import with `--replace` updates the keys by the same rule.
#[test]
fn import_that_merges_databases_takes_duplicate_key_from_lowest_numbered_database() {
    let setup = Setup::new();
    let mut client = setup.source.client();
    let mut set = |database, key, value| {
        client.text(&["SELECT", database]);
        client.ok(&["SET", key, value]);
    };
    set("1", "shared", "lower");
    set("3", "shared", "higher");
    set("3", "own", "old");
    succeeded(&setup.import(&["--databases", "merge"]));
    set("3", "own", "new");
    set("1", "shared", "lower, new");
    succeeded(&setup.import(&["--databases", "merge", "--replace"]));
    assert_eq!(setup.cluster.text(&["GET", "own"]), "new");
    assert_eq!(setup.cluster.text(&["GET", "shared"]), "lower, new");
}

#[test]
fn import_fails_if_target_evicts_keys_and_succeeds_with_more_memory() {
    let setup = Setup::new();
    add_values(&mut setup.source.client(), 400, 20_000);
    for node in &setup.cluster.0 {
        limit_memory(&mut node.client(), 3 << 20);
    }
    assert_fails(&setup.import(&[]), "The cluster evicted");
    for node in &setup.cluster.0 {
        node.client().text(&["CONFIG", "SET", "maxmemory", "0"]);
    }
    succeeded(&setup.import(&[]));
    assert_eq!(setup.cluster.size(), 400);
}

#[test]
fn import_fails_if_keys_still_differ_after_repeated_verification() {
    // `--databases prefix` renames `key` of database 3 to `db3:key`, which also exists in database
    // 0. Each verification pass overwrites one with the other.
    let setup = Setup::new();
    let mut client = setup.source.client();
    client.text(&["SET", "db3:key", "0"]);
    client.text(&["SELECT", "3"]);
    client.text(&["SET", "key", "3"]);
    assert_fails(&setup.import(&["--databases", "prefix"]), "still differed");
}

#[test]
fn import_fails_if_the_source_is_a_replica_that_is_not_in_sync() {
    let setup = Setup::new();
    setup.run(&["REPLICAOF", "127.0.0.1", &free_port().to_string()]);
    assert_fails(&setup.import(&[]), "not in sync with its primary");
}

#[test]
#[ignore = "slow"]
fn import_fails_if_the_source_cluster_has_no_slots_or_is_migrating_a_slot() {
    let setup = Setup::of(Server::start_node(&["--save", ""]), Cluster::start());
    assert_fails(&setup.import(&[]), "serves no slots");

    let source = Cluster::start();
    let id = source.0[1].client().text(&["CLUSTER", "MYID"]);
    source.0[0].ok(&["CLUSTER", "SETSLOT", "0", "MIGRATING", &id]);
    let output = import(&source.address(), &setup.cluster, setup.home.path(), &[]);
    assert_fails(&output, "is migrating a slot");
}

/// A second run does not resume, but refuses the cluster because it already has keys.
#[test]
fn import_fails_with_noperm_if_source_denies_the_function_command() {
    let setup = Setup::new();
    setup.run(&["SET", "key", "1"]);
    setup.run(&["ACL", "SETUSER", "default", "-function"]);
    assert_fails(&setup.import(&[]), "NOPERM");
    assert_eq!(setup.cluster.size(), 1);
    assert_fails(&setup.import(&[]), "already has 1 key.");
}

/// Imports hashes with field TTLs from a server and a file into a cluster of `program`.
fn import_field_ttls(name: &str, program: &Path) {
    const YEAR_2100_MS: i64 = 4_102_444_800_000;
    let mut writer = Writer::new(WriterConfig::default());
    let attributes = Attributes::default();
    let mut hash = writer.entry(&attributes, b"file").hash_with_ttls(3);
    hash.pair_with_ttl(b"timed", b"1", Some(YEAR_2100_MS));
    hash.pair_with_ttl(b"expired", b"2", Some(1));
    hash.pair_with_ttl(b"lasting", b"3", None);
    let mut hash = writer.entry(&attributes, b"gone").hash_with_ttls(1);
    hash.pair_with_ttl(b"expired", b"1", Some(1));
    let files = tempfile::tempdir().unwrap();
    let file = files.path().join("backup.rdb");
    std::fs::write(&file, writer.finish()).unwrap();
    let far = YEAR_2100_MS.to_string();

    let cluster = Cluster::start_program(program, &[]);
    let setup = Setup::of(Server::start(&["--save", ""]), cluster);
    setup.run(&[
        "HSETEX", "server", "PXAT", &far, "FIELDS", "1", "timed", "1",
    ]);
    let output = setup.import(&[]);
    let probe = setup.cluster.text(&["HLEN", "server"]);
    if name == "Redis 7" && probe == "0" {
        assert_fails(&output, "hash field TTLs need");
        return;
    }
    succeeded(&output);
    let file = file.to_str().unwrap();
    succeeded(&import(file, &setup.cluster, files.path(), &["--keep"]));
    succeeded(&import(file, &setup.cluster, files.path(), &["--replace"]));
    for key in ["server", "file"] {
        let time = setup
            .cluster
            .text(&["HPEXPIRETIME", key, "FIELDS", "1", "timed"]);
        assert!(time.contains(&far), "{name} {key}: {time}");
    }
    assert_eq!(
        setup.cluster.text(&["HEXISTS", "file", "expired"]),
        "0",
        "{name}"
    );
    assert_eq!(
        setup.cluster.text(&["HGET", "file", "lasting"]),
        "3",
        "{name}"
    );
}

#[test]
fn import_from_rdb_or_server_keeps_hash_field_ttls() {
    import_field_ttls("Shoal", &shoal());
}

#[test]
#[ignore = "needs Redis 7, Redis 8 and Valkey 9"]
fn import_into_redis_or_valkey_keeps_hash_field_ttls_if_target_supports_them() {
    for peer in peers() {
        import_field_ttls(peer.name, &peer.program);
    }
}

#[test]
fn import_with_replace_removes_only_its_own_copies_of_deleted_keys() {
    let setup = Setup::new();
    setup.run(&["MSET", "kept", "1", "revoked", "1", "taken", "1"]);
    assert_eq!(setup.cluster.text(&["SET", "taken", "target"]), "OK");
    succeeded(&setup.import(&["--keep"]));
    setup.run(&["DEL", "revoked", "taken"]);
    succeeded(&setup.import(&["--keep"]));
    assert_eq!(setup.cluster.size(), 3);
    assert_contains!(succeeded(&setup.import(&["--replace"])), "Removed 1 key");
    assert_eq!(setup.cluster.text(&["GET", "revoked"]), "(nil)");

    // The removed key is no longer the import's, so a client of the cluster may use its name.
    assert_eq!(setup.cluster.text(&["SET", "revoked", "target"]), "OK");
    succeeded(&setup.import(&["--replace"]));
    setup.run(&["FLUSHALL"]);
    assert_fails(&setup.import(&["--replace"]), "The source is empty");
    assert_eq!(setup.cluster.size(), 3);
}

#[test]
#[ignore = "slow"]
fn import_with_replace_removes_deleted_keys_of_a_source_cluster() {
    let (source, cluster, home) = (Cluster::start(), Cluster::start(), TempDir::new().unwrap());
    for key in ["a", "b", "c", "d"] {
        assert_eq!(source.text(&["SET", key, "1"]), "OK");
    }
    succeeded(&import(&source.address(), &cluster, home.path(), &[]));
    assert_eq!(["a", "b"].map(|key| source.text(&["DEL", key])), ["1"; 2]);
    let args = ["--replace", "--json"];
    let output = succeeded(&import(&source.address(), &cluster, home.path(), &args));
    assert_contains!(output, r#""text":"Removed 2 keys"#);
    assert_eq!(cluster.size(), 2);
}

#[test]
fn import_with_follow_refuses_a_standby() {
    let standby = Cluster::start_program(&shoal(), &["--standby", "yes"]);
    let source = Server::start(&["--save", ""]);
    source.ok(&["SET", "key", "value"]);
    let (from, to) = (source.address(), standby.address());
    let args = [
        "import",
        &from,
        &to,
        "--follow",
        "--flush",
        "--auto-cut-over",
    ];
    assert_fails(&run(&shoal(), &args), "is a standby");
    assert_eq!(standby.size(), 0);
}

#[test]
#[ignore = "needs Redis 8"]
fn check_lists_what_would_not_be_copied_and_changes_nothing() {
    let program = REDIS_8.require();
    let source = Server::start_program(program, &["--save", ""]);
    let setup = Setup::of(source, Cluster::start());
    setup.run(&["SET", "plain", "1"]);
    setup.run(&["ACL", "SETUSER", "app"]);
    let output = succeeded(&setup.import(&["--check"]));
    assert_contains!(output, "ACL users are not copied: app");
    assert_contains!(output, "1 key and 0 function libraries can be copied");

    setup.run(&["VADD", "vectors", "VALUES", "1", "1", "x"]);
    setup.run(&["COPY", "plain", "other", "DB", "3"]);
    setup.run(&["ACL", "SETUSER", "default", "-psync"]);
    let (source, target) = (setup.source.port.to_string(), setup.cluster.address());
    let output = run(
        &shoal(),
        &["import", &source, &target, "--check", "--follow"],
    );
    for reason in [
        "key 'vectors'",
        "vectorset",
        "keys in database 3",
        "forbids replication",
    ] {
        assert_fails(&output, reason);
    }
    assert_eq!(setup.cluster.size(), 0);
    assert_eq!(setup.source.client().info_number("sync_full"), 0);
    assert_eq!(setup.home.path().read_dir().unwrap().count(), 0);
}

#[test]
fn import_fails_and_keeps_its_copy_if_the_source_restarts_empty_before_the_comparison() {
    let mut setup = Setup::new();
    setup.run(&["SET", "key", "value"]);
    let mut owner = setup.cluster.0[1].client();
    owner.ok(&["CLIENT", "PAUSE", "600000", "WRITE"]);
    let (address, cluster, home) = (setup.source.address(), &setup.cluster, setup.home.path());
    let output = std::thread::scope(|scope| {
        let import = scope.spawn(|| import(&address, cluster, home, &["--keep"]));
        owner.wait_until(&["CLIENT", "LIST"], |it| it.contains("flags=b"));
        setup.source.kill();
        setup.source.restart();
        owner.ok(&["CLIENT", "UNPAUSE"]);
        import.join().unwrap()
    });
    assert_fails(&output, "has lost most of its keys");
    assert_eq!(setup.cluster.text(&["GET", "key"]), "value");
}

#[test]
fn import_with_replace_keeps_the_copy_after_a_loss_that_clients_have_refilled() {
    let mut setup = Setup::new();
    setup.run(&["SET", "key", "value"]);
    succeeded(&setup.import(&[]));
    setup.source.kill();
    setup.source.restart();
    setup.run(&["MSET", "a", "1", "b", "2"]);
    assert_fails(&setup.import(&["--replace"]), "has lost most of its keys");
    assert_eq!(setup.cluster.text(&["GET", "key"]), "value");
}

#[test]
fn import_with_replace_keeps_the_copy_after_a_refilled_loss_of_a_shard_that_has_left() {
    let mut source = Cluster::start();
    let cluster = Cluster::start();
    let home = TempDir::new().unwrap();
    let address = source.address();
    source.0[1].ok(&["SET", "a", "only copy"]);
    succeeded(&import(&address, &cluster, home.path(), &[]));
    source.0[1].kill();
    source.0[1].restart();
    let [new_owner, emptied] = &source.0;
    for node in [new_owner, emptied] {
        (node.client()).wait_for_text(&["CLUSTER", "INFO"], "cluster_state:ok");
    }
    let id = new_owner.client().text(&["CLUSTER", "MYID"]);
    let migrate = format!("CLUSTER MIGRATESLOTS SLOTSRANGE 8192 16383 NODE {id}");
    emptied.ok(&words(&migrate));
    (new_owner.client()).wait_until(&["SET", "{a}new", "1"], |reply| reply == "OK");
    let output = import(&address, &cluster, home.path(), &["--replace"]);
    assert_fails(&output, "has lost most of its keys");
    assert_eq!(cluster.text(&["GET", "a"]), "only copy");
}

#[test]
#[ignore = "slow"]
fn import_with_replace_keeps_the_copy_of_a_shard_that_restarts_empty_among_the_deletions() {
    let (mut source, cluster, home) = (Cluster::start(), Cluster::start(), TempDir::new().unwrap());
    let address = source.address();
    // The import looks up the keys in the order in which it has copied them, 1,000 at a time.
    let keys = Vec::from_iter((0..1000).map(|it| format!("{{b}}{it}")));
    let mut client = source.0[0].client();
    keys.iter().for_each(|key| client.ok(&["SET", key, "1"]));
    succeeded(&import(&address, &cluster, home.path(), &[]));
    source.0[1].ok(&["SET", "a", "only copy"]);
    succeeded(&import(&address, &cluster, home.path(), &["--keep"]));
    client.number(&["DEL", &keys[0]]);

    let mut owner = cluster.0[0].client();
    owner.ok(&["CLIENT", "PAUSE", "600000", "WRITE"]);
    let output = std::thread::scope(|scope| {
        let import = scope.spawn(|| import(&address, &cluster, home.path(), &["--replace"]));
        owner.wait_until(&["CLIENT", "LIST"], |it| it.contains("flags=b"));
        source.0[1].kill();
        source.0[1].restart();
        (source.0[1].client()).wait_for_text(&["CLUSTER", "INFO"], "cluster_state:ok");
        owner.ok(&["CLIENT", "UNPAUSE"]);
        import.join().unwrap()
    });
    assert_fails(&output, "has lost most of its keys");
    assert_eq!(cluster.text(&["GET", "a"]), "only copy");
}

#[test]
fn import_of_a_file_keeps_a_key_that_a_client_creates_in_the_empty_target() {
    let setup = Setup::new();
    setup.run(&["SET", "key", "old"]);
    setup.run(&["SAVE"]);
    let file = setup.source.file("dump.rdb").display().to_string();
    let [mut admin, mut client] = [(); 2].map(|()| setup.cluster.0[1].client());
    let mut await_blocked = |count| {
        admin.wait_until(&["CLIENT", "LIST"], |it| {
            it.matches("flags=b").count() == count
        });
    };
    setup.cluster.0[1].ok(&["CLIENT", "PAUSE", "600000", "WRITE"]);
    client.send(b"SET key new\r\n");
    await_blocked(1);
    let (cluster, home) = (&setup.cluster, setup.home.path());
    let output = std::thread::scope(|scope| {
        let import = scope.spawn(|| import(&file, cluster, home, &[]));
        await_blocked(2);
        cluster.0[1].ok(&["CLIENT", "UNPAUSE"]);
        import.join().unwrap()
    });
    assert_fails(&output, "1 key with different values");
    assert_eq!(setup.cluster.text(&["GET", "key"]), "new");
}

#[test]
fn import_with_replace_removes_keys_after_a_restart_of_the_source_only_with_accept_loss() {
    let mut setup = Setup::new();
    setup.run(&words("MSET a 1 b 1 c 1"));
    setup.run(&["SAVE"]);
    setup.run(&["SET", "unsaved", "1"]);
    succeeded(&setup.import(&[]));
    setup.source.kill();
    setup.source.restart();
    setup.source.wait_for_text(&["DBSIZE"], "3");
    assert_fails(
        &setup.import(&["--replace"]),
        "may have lost the key 'unsaved'",
    );
    assert_eq!(setup.cluster.size(), 4);
    succeeded(&setup.import(&["--replace", "--accept-loss"]));
    assert_eq!(setup.cluster.size(), 3);
}

#[test]
fn key_of_a_client_is_no_copy_although_the_target_has_refused_one_of_that_name() {
    for (fault, repair) in [
        (
            "ACL SETUSER default resetkeys ~stays %R~*",
            "ACL SETUSER default allkeys",
        ),
        ("CONFIG SET maxmemory 1", "CONFIG SET maxmemory 0"),
    ] {
        let setup = Setup::new();
        let configure = |line| {
            setup
                .cluster
                .0
                .iter()
                .for_each(|node| node.ok(&words(line)))
        };
        setup.run(&["SET", "stays", "1"]);
        succeeded(&setup.import(&[]));
        setup.run(&["SET", "refused", "source"]);
        configure(fault);
        assert_eq!(setup.import(&["--replace"]).status.code(), Some(1));
        configure(repair);
        setup.run(&["DEL", "refused"]);
        assert_eq!(setup.cluster.text(&["SET", "refused", "client"]), "OK");
        succeeded(&setup.import(&["--replace"]));
        assert_eq!(setup.cluster.text(&["GET", "refused"]), "client", "{fault}");
    }
}

#[test]
fn import_is_unverified_if_the_source_denies_a_check_for_missed_keys() {
    let (source, cluster, home) = (Cluster::start(), Cluster::start(), TempDir::new().unwrap());
    assert_eq!(source.text(&["SET", "key", "1"]), "OK");
    let run = |args: &str| import(&source.address(), &cluster, home.path(), &words(args));
    for rule in ["-cluster|nodes", "+@all resetkeys ~key"] {
        source.0[1].ok(&words(&format!("ACL SETUSER default {rule}")));
        let output = run("--replace");
        assert_eq!(output.status.code(), Some(5), "{}", output_text(&output));
        succeeded(&run("--replace --accept-unverified"));
    }
    assert_eq!(cluster.size(), 1);
}

#[test]
fn import_with_json_names_each_kept_key_in_an_event() {
    let setup = Setup::new();
    setup.run(&["SET", "taken", "source"]);
    assert_eq!(setup.cluster.text(&["SET", "taken", "target"]), "OK");
    let events = json_lines(&succeeded(&setup.import(&["--keep", "--json"])));
    let kept = events.iter().find(|event| event["event"] == "kept");
    assert_eq!(kept.unwrap()["key"], "taken");
}
