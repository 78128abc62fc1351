//! `shoal import` from Redis and Valkey servers, from a cluster and from an RDB file.

mod connecting;
mod databases;
mod follow;
pub(crate) mod follower;
mod interruptions;
#[cfg(all(feature = "bloom", feature = "json"))]
mod modules;
mod moves;
mod partial_info;
mod pieces;
mod safety;
mod sentinels;
mod streams;

use std::io::read_to_string;
use std::path::Path;
use std::process::{Command, Output, Stdio};

use crate::harness::dataset::fill;
use crate::harness::{
    Client, Process, Server, output_text, peers, shoal, shoal_command, succeeded, wait_for,
};

/// Two primaries that each own half of the slots.
struct Cluster([Server; 2]);

impl Cluster {
    fn start() -> Self {
        Self::start_with("1")
    }

    fn start_with(databases: &str) -> Self {
        Self::start_program(&shoal(), &["--cluster-databases", databases])
    }

    fn start_program(program: &Path, options: &[&str]) -> Self {
        let options = [&["--save", "", "--cluster-enabled", "yes"], options].concat();
        let nodes = [(); 2].map(|()| Server::start_program(program, &options));
        let [one, other] = &nodes;
        for (node, slots) in [(one, ["0", "8191"]), (other, ["8192", "16383"])] {
            node.ok(&["CLUSTER", "ADDSLOTSRANGE", slots[0], slots[1]]);
        }
        let port = other.port.to_string();
        one.ok(&["CLUSTER", "MEET", "127.0.0.1", &port]);
        for node in &nodes {
            node.client().wait_until(&["CLUSTER", "INFO"], |info| {
                info.contains("cluster_state:ok") && info.contains("cluster_slots_ok:16384")
            });
        }
        Self(nodes)
    }

    fn address(&self) -> String {
        self.0[1].address()
    }

    /// Sends a command to each node in turn, and returns the first reply that is not MOVED.
    fn text(&self, args: &[&str]) -> String {
        let ask = |node: &Server| {
            Some(node.client().text(args)).filter(|text| !text.starts_with("-MOVED"))
        };
        self.0.iter().find_map(ask).unwrap()
    }

    /// Imports from `source`. All imports into this cluster share one state file.
    fn import(&self, source: &str, args: &[&str]) -> Output {
        import(source, self, self.0[0].home.path(), args)
    }

    fn ports(&self) -> [u16; 2] {
        self.0.each_ref().map(|node| node.port)
    }

    fn size(&self) -> u64 {
        self.0
            .iter()
            .map(|node| node.client().number(&["DBSIZE"]))
            .sum()
    }
}

fn import_command(source: &str, cluster: &Cluster, home: &Path, args: &[&str]) -> Command {
    let mut command = shoal_command(&["import", source, &cluster.address(), "--state"]);
    command.arg(home.join("state")).args(args);
    command
}

fn import(source: &str, cluster: &Cluster, home: &Path, args: &[&str]) -> Output {
    let mut command = import_command(source, cluster, home, args);
    command.output().unwrap()
}

/// Adds `count` small keys, half in database 0 and half in database 3.
fn add_many(client: &mut Client, count: u32) {
    for (database, first) in [("3", 0), ("0", count / 2)] {
        client.ok(&["SELECT", database]);
        let mut request = Vec::new();
        for number in first..first + count / 2 {
            let (key, value) = (format!("many:{number}"), format!("value {number}"));
            shoal_resp::write_command(&mut request, &[b"SET", key.as_bytes(), value.as_bytes()]);
        }
        client.send(&request);
        for _ in 0..count / 2 {
            assert!(client.receive().as_error().is_none());
        }
    }
}

#[test]
#[ignore = "needs Redis 7, Redis 8 and Valkey 9"]
fn import_from_redis_and_valkey_copies_and_verifies_keys() {
    for peer in peers() {
        let source = Server::start_program(&peer.program, &["--save", ""]);
        let mut client = source.client();
        fill(&mut client);
        add_many(&mut client, 20_000);
        let library = "#!lua name=lib\nredis.register_function('f', function() return 7 end)";
        client.text(&["FUNCTION", "LOAD", library]);
        client.text(&["PEXPIRE", "many:19999", "1000000"]);
        let cluster = Cluster::start();
        let address = source.address();
        let refused = cluster.import(&address, &[]);
        let text = output_text(&refused);
        assert!(!refused.status.success(), "{}: {text}", peer.name);
        assert!(
            text.contains("10,001 in database 3") && text.contains("--databases"),
            "{text}"
        );

        let text = succeeded(&cluster.import(&address, &["--databases", "prefix"]));
        let all = client.number(&["DBSIZE"]) + 10_001;
        assert_eq!(cluster.size(), all, "{}: {text}", peer.name);
        assert_contains!(text, " keys verified in ");
        assert_eq!(cluster.text(&["GET", "many:19999"]), "value 19999");
        assert_eq!(cluster.text(&["GET", "db3:many:0"]), "value 0");
        assert_eq!(cluster.text(&["GET", "db3:elsewhere"]), "1");
        let left: u64 = cluster.text(&["PTTL", "many:19999"]).parse().unwrap();
        assert!((500_000..=1_000_000).contains(&left), "{left}");
        assert_eq!(cluster.text(&["FCALL", "f", "1", "many:19999"]), "7");

        // Existing keys are overwritten only with `--replace`.
        client.text(&["SET", "many:19998", "changed"]);
        let refused = output_text(&cluster.import(&address, &[]));
        assert_contains!(refused, "--replace overwrites");
        let text = succeeded(&cluster.import(&address, &["--replace"]));
        assert_contains!(text, "Copied 1 key that differed from the source");
        assert_eq!(cluster.text(&["GET", "many:19998"]), "changed");
    }
}

/// With `--keep`, existing keys are not overwritten. A damaged RDB file is refused.
#[test]
fn import_copies_keys_from_a_cluster_and_from_an_rdb_file() {
    let source = Cluster::start();
    for node in &source.0 {
        let mut client = node.client();
        for number in 0..2000 {
            client.text(&["SET", &format!("key:{number}"), "old"]);
        }
    }
    let (cluster, home) = (Cluster::start(), tempfile::tempdir().unwrap());
    succeeded(&cluster.import(&source.address(), &[]));
    assert_eq!(cluster.size(), 2000);

    let server = Server::start(&["--save", ""]);
    let mut client = server.client();
    add_many(&mut client, 4000);
    client.text(&["SET", "key:7", "new"]);
    // Create a conflict: the same key in another database.
    client.text(&["SELECT", "3"]);
    client.text(&["SET", "key:7", "newest"]);
    client.ok(&["SAVE"]);
    let file = server.file("dump.rdb");
    let file = file.to_str().unwrap();
    let text = succeeded(&cluster.import(file, &["--keep", "--databases", "merge"]));
    assert_contains!(text, "Skipped 2 keys whose name is already used");
    assert_contains!(text, "Kept the existing key 'key:7' in database 0");
    assert_eq!(cluster.text(&["GET", "key:7"]), "old");
    assert_eq!(cluster.size(), 6000);

    let mut bytes = std::fs::read(file).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 0xff;
    let damaged = home.path().join("damaged.rdb");
    std::fs::write(&damaged, bytes).unwrap();
    let refused = import(
        damaged.to_str().unwrap(),
        &cluster,
        &home.path().join("other"),
        &["--replace"],
    );
    assert!(!refused.status.success() && output_text(&refused).contains("damaged.rdb: "));
}

#[test]
#[ignore = "slow"]
fn interrupted_import_resumes() {
    let source = Server::start(&["--save", ""]);
    add_many(&mut source.client(), 200_000);
    let (cluster, home) = (Cluster::start(), tempfile::tempdir().unwrap());
    let address = source.address();
    let args = ["--databases", "merge"];
    let state = home.path().join("state");
    let mut command = import_command(&address, &cluster, home.path(), &args);
    let mut child = Process::piped(command.stderr(Stdio::piped()));
    wait_for("the first keys", || state.exists());
    child.signal("INT");
    let output = read_to_string(child.stdout.take().unwrap()).unwrap()
        + &read_to_string(child.stderr.take().unwrap()).unwrap();
    assert!(!child.wait_for_exit().success() && output.contains("Stopped"));
    assert!(cluster.size() < 200_000);

    let text = succeeded(&import(&address, &cluster, home.path(), &[]));
    assert!(text.starts_with("Resuming the import: "), "{text}");
    assert_eq!(cluster.size(), 200_000);
}

#[test]
fn import_keeps_database_numbers_if_cluster_has_enough_databases() {
    let source = Server::start(&["--save", ""]);
    let mut client = source.client();
    add_many(&mut client, 2000);
    client.text(&["SELECT", "3"]);
    client.text(&["SET", "many:1999", "another one"]);
    let cluster = Cluster::start_with("4");
    let address = source.address();
    let text = succeeded(&cluster.import(&address, &[]));
    assert_contains!(text, "2,001 keys verified");
    let mut found = Vec::new();
    for node in &cluster.0 {
        let mut client = node.client();
        for database in ["0", "3"] {
            client.text(&["SELECT", database]);
            found.push(client.text(&["GET", "many:1999"]));
        }
    }
    found.retain(|text| !text.starts_with("-MOVED"));
    assert_eq!(found, ["value 1999", "another one"]);
    client.text(&["SELECT", "9"]);
    client.text(&["SET", "a", "b"]);
    let args = ["--replace", "--databases", "same"];
    let home = tempfile::tempdir().unwrap();
    let refused = output_text(&import(&address, &cluster, home.path(), &args));
    assert_contains!(refused, "has 4 databases");
}
