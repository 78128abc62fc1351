//! The tools with the values and commands of extensions: JSON and Bloom filters, which the `shoal`
//! binary has, and a counter, which only the embedded nodes of these tests have.

use std::path::Path;

use shoal_keyspace::Extensions;
use shoal_keyspace::extension::{Call, Edit, Error, ModuleReader, ModuleWriter, ValueType};
use shoal_rdb::{Attributes, ModuleName, Writer, WriterConfig};
use tempfile::TempDir;

use super::Cluster;
use super::follower::{Follower, Writer as Load, assert_identical};
use crate::harness::{
    Client, Server, expect_failure, expect_success, output_text, path_of, run_shoal,
    serve_all_slots, succeeded, wait_for, words,
};

const SOURCE_OPTIONS: [&str; 4] = ["--save", "", "--repl-diskless-sync-delay", "0"];

#[derive(Clone, Debug)]
struct Counter(i64);

impl ValueType for Counter {
    const NAME: &str = "counter--";
    const VERSION: u16 = 1;

    fn save(&self, out: &mut ModuleWriter<'_>) {
        out.signed(self.0);
    }

    fn load(input: &mut ModuleReader, _version: u16) -> Result<Self, Error> {
        Ok(Self(input.signed()?))
    }

    fn heap_bytes(&self) -> usize {
        0
    }
}

fn add(call: &mut Call<'_>) -> Result<(), Error> {
    let (key, number) = (call.key()?, call.integer(2)?);
    let sum = call.db.update(key, |counter: &mut Edit<'_, Counter>| {
        counter.0 += number;
        Ok(counter.0)
    })?;
    if sum.is_none() {
        call.db.insert(key, Counter(number))?;
    }
    call.reply.integer(sum.unwrap_or(number));
    Ok(())
}

fn reset(call: &mut Call<'_>) -> Result<(), Error> {
    let key = call.key()?;
    call.db.insert(key, Counter(0))?;
    call.db.replicate_as(&[b"COUNTER.KEYLESS"]);
    call.reply.ok();
    Ok(())
}

shoal_keyspace::extension! {
    static COUNTER { name: "counter", version: 1, category: "counter", types: [Counter] }
    /// Adds to a counter, and returns the sum.
    fn add "COUNTER.ADD key number:integer" { flags: "write", keys: "RW access update", }
    /// Is replicated as a command whose keys no server can name.
    fn reset "COUNTER.RESET key" { flags: "write", keys: "OW update", }
}

/// An embedded node that has the counter.
struct CounterNode {
    port: u16,
    _node: (shoal_server::Server, TempDir),
}

impl CounterNode {
    fn start(is_cluster: bool) -> Self {
        let home = tempfile::tempdir().unwrap();
        let config = format!(
            "dir {:?}\nbind 127.0.0.1\nlogfile log.txt\nsave \"\"\nrepl-diskless-sync-delay 0\n\
             cluster-enabled {}",
            home.path(),
            if is_cluster { "yes" } else { "no" }
        );
        let builder = shoal_server::Builder::parse(config).unwrap();
        let builder = builder.extensions(Extensions::new([&COUNTER]).unwrap());
        let node = builder.ephemeral_ports(true).start().unwrap();
        let port = node.addresses().client[0].port();
        if is_cluster {
            serve_all_slots(&mut Client::try_connect(port).unwrap());
        }
        let _node = (node, home);
        Self { port, _node }
    }

    fn run(&self, line: &str) -> String {
        Client::try_connect(self.port).unwrap().text(&words(line))
    }
}

/// Writes an RDB file in which each key has a module type, an encoding version and one string.
fn write_rdb(home: &TempDir, keys: &[(&str, &str, u16, &str)]) -> String {
    let mut writer = Writer::new(WriterConfig {
        checksum: false,
        ..WriterConfig::default()
    });
    writer.select_db(0);
    for &(key, name, version, text) in keys {
        let (name, attributes) = (ModuleName::new(name).unwrap(), Attributes::default());
        writer
            .entry(&attributes, key.as_bytes())
            .module(name, version, |out| {
                out.string(text.as_bytes());
                // Version 2 of a JSON document ends with the number of its indexes.
                if version == 2 {
                    out.unsigned(0);
                }
            });
    }
    let path = format!("{}/modules.rdb", path_of(home));
    std::fs::write(&path, writer.finish()).unwrap();
    path
}

/// Inserts auxiliary data of the module type `ReJSON-RL` after the header of an RDB file.
fn add_auxiliary_data(path: &str) {
    let mut bytes = std::fs::read(path).unwrap();
    let data = b"\xf7\x81\x45\xe2\x52\x38\xdf\x91\x2c\x00\x02\x01\x00";
    bytes.splice(9..9, *data);
    std::fs::write(path, bytes).unwrap();
}

fn import(source: &str, target: &str, home: &TempDir, options: &[&str]) -> (bool, String) {
    let state = format!("{}/state-{target}", path_of(home));
    run_shoal(&[&["import", source, target, "--state", &state], options].concat())
}

#[test]
fn import_of_a_file_accepts_documents_that_the_target_stores_differently() {
    let (home, cluster) = (tempfile::tempdir().unwrap(), Cluster::start());
    let keys = [
        ("a", "ReJSON-RL", 3, "[1.10, 1e2]"),
        ("b", "ReJSON-RL", 2, "{}"),
    ];
    let path = write_rdb(&home, &keys);
    add_auxiliary_data(&path);
    assert_contains!(
        succeeded(&cluster.import(&path, &["--check"])),
        "2 keys and 0 function libraries can be copied"
    );
    let output = cluster.import(&path, &[]);
    assert_contains!(succeeded(&output), "2 keys verified");
    assert_contains!(output_text(&output), "ReJSON-RL that belongs to no key");
    assert_eq!(cluster.text(&["JSON.GET", "a"]), "[1.1,100.0]");

    // The comparison still detects another content.
    assert_eq!(cluster.text(&["JSON.SET", "a", "$[0]", "1.2"]), "OK");
    let text = succeeded(&cluster.import(&path, &["--keep"]));
    assert_contains!(text, "Skipped 1 key whose name is already used");
}

#[test]
fn import_of_an_unknown_type_or_an_invalid_value_fails_and_names_key_and_type() {
    let (home, cluster) = (tempfile::tempdir().unwrap(), Cluster::start());
    let keys = [
        ("good", "ReJSON-RL", 3, "1"),
        ("invalid", "ReJSON-RL", 3, "[1"),
        ("unknown", "example--", 1, "x"),
    ];
    let path = write_rdb(&home, &keys);
    for options in [&["--check"][..], &[]] {
        let result = import(&path, &cluster.address(), &home, options);
        let text = expect_failure(result, "2 items cannot be copied");
        for (key, name, ..) in &keys[1..] {
            let names_both = |line: &str| line.contains(&format!("'{key}'")) && line.contains(name);
            assert!(text.lines().any(names_both), "{text}");
        }
    }
    assert_eq!(cluster.size(), 1);

    let without_json = CounterNode::start(true);
    let result = import(&path, &without_json.port.to_string(), &home, &["--check"]);
    expect_failure(
        result,
        "'good' in database 0: the cluster lacks the module type",
    );
}

#[test]
fn import_backup_and_restore_copy_a_type_that_only_the_servers_have() {
    let (source, home) = (CounterNode::start(false), tempfile::tempdir().unwrap());
    assert_eq!(source.run("COUNTER.ADD c 5"), "5");
    let (from, backup) = (
        source.port.to_string(),
        format!("{}/backup", path_of(&home)),
    );
    expect_success(run_shoal(&["backup", &from, &backup, "--yes"]));

    let target = CounterNode::start(true);
    let to = target.port.to_string();
    expect_success(import(&from, &to, &home, &[]));
    assert_eq!(target.run("COUNTER.ADD c 1"), "6");
    expect_success(run_shoal(&["restore", &backup, &to, "--replace", "--yes"]));
    assert_eq!(target.run("COUNTER.ADD c 2"), "7");

    let without = Server::start(&[]);
    let result = run_shoal(&["restore", &backup, &without.address(), "--yes"]);
    let text = expect_failure(result, "key 'c'");
    assert_contains!(text, "counter--");
}

#[test]
fn import_with_replace_copies_later_changes_and_deletions_of_documents() {
    let (source, cluster) = (Server::start(&SOURCE_OPTIONS), Cluster::start());
    source.ok(&words("JSON.MSET a $ [1] b $ [2]"));
    assert_eq!(source.text(&["EXPIRE", "a", "1000"]), "1");
    succeeded(&cluster.import(&source.address(), &[]));
    assert_ne!(cluster.text(&["TTL", "a"]), "-1");
    source.ok(&["JSON.SET", "a", "$[0]", "3"]);
    assert_eq!(source.text(&["JSON.DEL", "b"]), "1");
    succeeded(&cluster.import(&source.address(), &["--replace"]));
    assert_eq!(cluster.text(&["JSON.GET", "a"]), "[3]");
    assert_eq!(cluster.size(), 1);
}

#[test]
fn follow_replays_extension_commands_and_recopies_the_keys_of_several_slots() {
    let (source, cluster) = (Server::start(&SOURCE_OPTIONS), Cluster::start());
    source.ok(&words("JSON.MSET a $ [0,0] b $ [0,0] {b}2 $ [0,0] c $ [0]"));
    let commands = vec![
        "JSON.NUMINCRBY a $[0] 1",
        "JSON.NUMINCRBY c $[0] 1",
        "BF.ADD filter N",
        "JSON.MSET a $[1] 1 b $[1] 2",
        "JSON.MSET b $[1] 3 {b}2 $[1] 4",
    ];
    let load = Load::start(vec![source.port], commands);
    let mut follower = Follower::start_until_ready(source.port, cluster.0[0].port, &[]);
    load.wait_for_more_writes();
    drop(load);
    source.ok(&words("JSON.MSET a $[1] 8 new $ 9"));
    follower.cut_over();
    assert_identical(&[source.port], &cluster.ports(), 6);
    let statistics = cluster.0[0].text(&["INFO", "commandstats"]);
    assert_contains!(statistics, "cmdstat_json.numincrby");
}

#[test]
fn follow_recopies_the_keys_of_an_unknown_command_and_fails_if_it_has_none() {
    let (source, target) = (CounterNode::start(false), CounterNode::start(true));
    assert_eq!(source.run("COUNTER.ADD c 5"), "5");
    let mut follower = Follower::start_until_ready(source.port, target.port, &[]);
    assert_eq!(source.run("COUNTER.ADD c 1"), "6");
    wait_for("the copy", || target.run("DUMP c") == source.run("DUMP c"));
    assert_eq!(source.run("COUNTER.RESET c"), "OK");
    let output = follower.expect_exit(1);
    assert_contains!(output, "COUNTER.KEYLESS, whose keys cannot be determined");
}

#[test]
fn follow_into_a_cluster_without_the_type_fails_and_names_key_and_type() {
    let (source, cluster) = (CounterNode::start(false), Cluster::start());
    assert_eq!(source.run("COUNTER.ADD c 5"), "5");
    let mut follower = Follower::start(source.port, cluster.0[0].port, &[]);
    follower.press_enter();
    let output = follower.expect_exit(3);
    assert_contains!(output, "key 'c' in database 0");
    assert_contains!(output, "counter--");
}

#[test]
fn check_rdb_counts_module_types_and_rejects_an_invalid_value() {
    let home = tempfile::tempdir().unwrap();
    let valid = [("a", "ReJSON-RL", 3, "1"), ("b", "example--", 1, "x")];
    let path = write_rdb(&home, &valid);
    add_auxiliary_data(&path);
    let text = expect_success(run_shoal(&["check-rdb", &path]));
    for part in [
        "1 of type ReJSON-RL\n",
        "1 of type example--, which this program lacks",
        "The key 'b' cannot be loaded",
        "Auxiliary data cannot be loaded",
    ] {
        assert_contains!(text, part);
    }
    let path = write_rdb(&home, &[("a", "ReJSON-RL", 3, "[1")]);
    for tool in ["check-rdb", "check-aof"] {
        let text = expect_failure(run_shoal(&[tool, &path]), "Error in key 'a'");
        assert_contains!(text, "Invalid value of module type ReJSON-RL");
    }
}

#[test]
fn check_aof_accepts_documents_in_the_base_file_and_commands_after_it() {
    let server = Server::start(&["--appendonly", "yes", "--appendfsync", "always"]);
    server.ok(&["JSON.SET", "a", "$", "[1]"]);
    server.text(&["BGREWRITEAOF"]);
    server
        .client()
        .wait_until(&["INFO", "persistence"], |info| {
            info.contains("aof_rewrite_in_progress:0") && info.contains("aof_rewrite_scheduled:0")
        });
    server.ok(&["JSON.SET", "b", "$", "[2]"]);
    let manifest = Path::new("appendonlydir/appendonly.aof.manifest");
    let manifest = server.home.path().join(manifest);
    let text = expect_success(run_shoal(&["check-aof", manifest.to_str().unwrap()]));
    assert_contains!(text, "1 of type ReJSON-RL\n");
}
