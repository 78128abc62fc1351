//! `shoal import` from a primary that real Sentinels monitor.

use std::path::Path;

use super::follower::{Follower, WITHIN_SLOTS, Writer, assert_identical};
use super::{Cluster, succeeded};
use crate::harness::cluster::wait_long;
use crate::harness::{Server, output_text, valkey, words};

const OPTIONS: [&str; 4] = ["--save", "", "--repl-diskless-sync-delay", "0"];
const MASTER: [&str; 3] = ["SENTINEL", "MASTER", "mymaster"];

struct Deployment {
    primary: Server,
    replica: Server,
    sentinels: [Server; 3],
}

impl Deployment {
    fn start(program: &Path) -> Self {
        let primary = Server::start_program(program, &OPTIONS);
        let port = primary.port.to_string();
        let options = [&OPTIONS[..], &["--replicaof", "127.0.0.1", &port]].concat();
        let replica = Server::start_program(program, &options);
        replica.wait_for_text(&["INFO"], "master_link_status:up");
        let timeouts = "sentinel down-after-milliseconds mymaster 3000\n\
                        sentinel failover-timeout mymaster 5000";
        let sentinels = [(); 3].map(|()| Server::start_sentinel(program, primary.port, timeouts));
        for sentinel in &sentinels {
            wait_long("the Sentinels to meet", || {
                sentinel
                    .text(&MASTER)
                    .contains("num-slaves 1 num-other-sentinels 2")
            });
        }
        Self {
            primary,
            replica,
            sentinels,
        }
    }
}

/// Increments a counter `count` times, and returns its last acknowledged value.
fn increment(server: &Server, count: usize) -> String {
    let mut client = server.client();
    (0..count).fold(String::new(), |_, _| client.text(&["INCR", "checked"]))
}

#[test]
#[ignore = "needs Valkey 9"]
fn follow_survives_the_loss_of_its_sentinel_and_of_the_primary_with_a_partial_resync() {
    let valkey = valkey();
    let (mut source, target) = (Deployment::start(valkey), Cluster::start());
    let writer = Writer::start(vec![source.primary.port], WITHIN_SLOTS.into());
    let mut follower = Follower::start_example(
        "Move in from Sentinel",
        source.sentinels[0].port,
        target.0[0].port,
    );
    follower.wait_until_ready();
    source.sentinels[0].kill();
    writer.wait_for_more_writes();
    assert_eq!(increment(&source.primary, 100), "100");
    // Stop the import first, so that it is not ahead of the replica.
    follower.signal("STOP");
    let mut client = source.primary.client();
    client.text(&["CLIENT", "KILL", "TYPE", "replica"]);
    assert_eq!(client.text(&["INCR", "checked"]), "101");
    (source.replica.client()).wait_for_reply(&["GET", "checked"], "101");
    source.primary.kill();
    follower.signal("CONT");
    drop(writer);

    follower.wait_for("has failed over to");
    let writer = Writer::start(vec![source.replica.port], WITHIN_SLOTS.into());
    assert_eq!(increment(&source.replica, 100), "201");
    writer.wait_for_more_writes();
    drop(writer);
    let output = follower.cut_over();
    assert!(!output.contains("Pub/Sub"), "{output}");
    assert_eq!(
        source.replica.client().info_number("sync_full"),
        0,
        "{output}"
    );
    assert_eq!(target.text(&["GET", "checked"]), "201");
    assert_identical(&[source.replica.port], &target.ports(), 300);
}

#[test]
#[ignore = "needs Valkey 9"]
fn cut_over_during_a_failover_takes_the_data_of_the_successor_of_a_running_primary() {
    let valkey = valkey();
    let (source, target) = (Deployment::start(valkey), Cluster::start());
    let port = source.sentinels[0].port;
    let mut follower = Follower::start_until_ready(port, target.0[0].port, &["--accept-loss"]);
    let mut old = source.primary.client();
    // The Sentinels cannot demote the old primary, so it keeps accepting writes.
    old.ok(&["ACL", "SETUSER", "default", "-replicaof", "-slaveof"]);
    follower.signal("STOP");
    let mut leader = source.sentinels[1].client();
    wait_long("the failover", || {
        leader.text(&["SENTINEL", "FAILOVER", "mymaster"]) == "OK"
    });
    wait_long("the promotion", || {
        // The promotion closes all client connections.
        let info = source.replica.client().try_text(&["INFO"]);
        info.is_some_and(|info| info.contains("role:master"))
    });
    old.ok(&["SET", "discarded", "1"]);
    source.replica.ok(&["SET", "kept", "1"]);
    follower.signal("USR1");
    follower.signal("CONT");
    assert_contains!(follower.expect_exit(0), "has failed over to");
    assert_eq!(old.info("role"), "master");
    assert_eq!((target.size(), &*target.text(&["GET", "kept"])), (1, "1"));
}

#[test]
#[ignore = "needs Valkey 9"]
fn import_and_check_take_a_master_name_and_a_separate_login_for_the_sentinel() {
    let valkey = valkey();
    let [primary, other] = [(); 2].map(|()| Server::start_program(valkey, &OPTIONS));
    let mut client = primary.client();
    client.ok(&["SET", "key", "1"]);
    client.ok(&["ACL", "SETUSER", "app", "on", ">data-secret", "~*", "+@all"]);
    let second = format!("sentinel monitor other 127.0.0.1 {} 2", other.port);
    let sentinel = Server::start_sentinel(valkey, primary.port, &second);
    let cluster = Cluster::start();
    let url = format!("redis://app:data-secret@127.0.0.1:{}", sentinel.port);
    let run = |args: &str| cluster.import(&url, &words(args));
    assert_contains!(output_text(&run("--check")), "with --master-name: ");
    let check = "--check --master-name mymaster";
    assert_contains!(succeeded(&run(check)), "1 key and 0 function libraries");

    let user = "ACL SETUSER watcher on >p@ss/word -@all +role +sentinel|master +sentinel|myid \
                +sentinel|replicas +sentinel|sentinels +sentinel|get-master-addr-by-name";
    let mut admin = sentinel.client();
    admin.ok(&words(user));
    admin.ok(&["ACL", "SETUSER", "default", "resetpass", ">admin"]);
    assert_contains!(output_text(&run(check)), "--sentinel-pass");
    succeeded(&run(
        "--master-name mymaster --sentinel-user watcher --sentinel-pass p@ss/word",
    ));
    assert_eq!(cluster.text(&["GET", "key"]), "1");

    let output = cluster.import(&other.port.to_string(), &["--master-name", "other"]);
    assert_contains!(output_text(&output), "is not a Sentinel");
}

/// Starts a Sentinel, and waits until it has read the `INFO` of `primary`.
fn start_informed_sentinel(program: &Path, primary: &Server) -> Server {
    let sentinel = Server::start_sentinel(program, primary.port, "");
    let run_id = primary.client().info("run_id");
    sentinel.client().wait_for_text(&MASTER, &run_id);
    sentinel
}

#[test]
#[ignore = "needs Valkey 9"]
fn import_from_a_monitored_primary_finds_its_sentinels_but_withholds_the_login_of_the_source() {
    let valkey = valkey();
    let (primary, target) = (Server::start_program(valkey, &OPTIONS), Cluster::start());
    let sentinel = start_informed_sentinel(valkey, &primary);
    let mut client = primary.client();
    client.wait_for_text(&["PUBSUB", "NUMSUB", "__sentinel__:hello"], " 1");
    sentinel.ok(&["ACL", "SETUSER", "default", "resetpass", ">secret"]);
    let run = |option| {
        // A pause would hold back the announcements that the next run needs.
        let options = [option, "secret", "--keep-source-writable"];
        Follower::start_until_ready(primary.port, target.0[0].port, &options).cut_over()
    };
    assert!(!run("--sentinel-pass").contains("name a Sentinel"));
    let output = run("--from-pass");
    assert_contains!(output, "needs --sentinel-pass");
    assert_contains!(output, "name a Sentinel");
    assert_contains!(output, "until SENTINEL RESET");
}

#[test]
#[ignore = "needs Valkey 9"]
fn import_that_a_sentinel_registers_prints_the_reset_command() {
    let valkey = valkey();
    let (primary, target) = (Server::start_program(valkey, &OPTIONS), Cluster::start());
    let sentinel = start_informed_sentinel(valkey, &primary);
    let mut follower = Follower::start_until_ready(sentinel.port, target.0[0].port, &[]);
    let mut client = sentinel.client();
    client.text(&["SENTINEL", "RESET", "mymaster"]);
    client.wait_for_text(&MASTER, "num-slaves 1");
    assert_contains!(
        client.text(&["SENTINEL", "FAILOVER", "mymaster"]),
        "NOGOODSLAVE"
    );
    let command = format!(
        "redis-cli -h 127.0.0.1 -p {} SENTINEL RESET mymaster",
        sentinel.port
    );
    assert_contains!(follower.cut_over(), &command);
}

#[test]
#[ignore = "needs Valkey 9"]
fn cut_over_waits_for_a_new_confirmation_and_the_reset_commands_cover_all_sentinels() {
    let valkey = valkey();
    let (mut source, target) = (Deployment::start(valkey), Cluster::start());
    for sentinel in &source.sentinels {
        sentinel.ok(&["ACL", "SETUSER", "watcher", "on", ">secret", "+@all"]);
    }
    let options = "--json --sentinel-user watcher --sentinel-pass secret";
    let options = words(options);
    let mut follower =
        Follower::start_until_ready(source.sentinels[0].port, target.0[0].port, &options);
    wait_long("the Sentinel to list the import", || {
        (source.sentinels[0].client().text(&MASTER)).contains("num-slaves 2")
    });
    source.sentinels[1].signal("STOP");
    source.sentinels[2].kill();
    follower.press_enter();
    follower.wait_for("Cannot confirm the primary");
    assert!(!follower.output().contains("Clients may switch"));
    source.sentinels[1].signal("CONT");
    let output = follower.expect_exit(0);
    assert!(!output.contains("waiting for the writes") && !output.contains("secret"));
    for port in [source.sentinels[0].port, source.sentinels[2].port] {
        let command = format!("-p {port} --user watcher --pass PASSWORD SENTINEL RESET");
        assert_contains!(output, &command);
    }
}
