//! `shoal import --follow` ends with identical data, or fails with the reason.

use std::path::Path;

use super::Cluster;
use super::follower::{ACROSS_SLOTS, Follower, WITHIN_SLOTS, Writer, assert_identical};
use crate::harness::cluster::{self, Node, wait_long};
use crate::harness::dataset::{change, change_field_ttls, fill, fill_field_ttls};
use crate::harness::{
    REDIS_7, REDIS_8, Server, json_lines, output_text, peers, python, request, run,
    serve_all_slots, shoal, valkey, wait_for, with_each_peer, words,
};

const SOURCE_OPTIONS: [&str; 6] = [
    "--save",
    "",
    "--repl-diskless-sync-delay",
    "0",
    "--enable-debug-command",
    "yes",
];
const NODE_CONF: [&str; 2] = ["cluster-node-timeout 4000", "repl-diskless-sync-delay 0"];

/// A standalone source, and a target with four databases.
struct Setup {
    source: Server,
    cluster: Cluster,
}

impl Setup {
    fn new(program: &Path) -> Self {
        Self {
            source: Server::start_program(program, &SOURCE_OPTIONS),
            cluster: Cluster::start_with("4"),
        }
    }

    fn redis_8() -> Self {
        Self::new(REDIS_8.require())
    }

    fn follow(&self, options: &[&str]) -> Follower {
        Follower::start(self.source.port, self.cluster.0[0].port, options)
    }

    /// Like [`Self::follow`], and waits until the import is ready for the cut-over.
    fn follow_until_ready(&self, options: &[&str]) -> Follower {
        Follower::start_until_ready(self.source.port, self.cluster.0[0].port, options)
    }

    fn write(&self) -> Writer {
        let commands = [WITHIN_SLOTS, ACROSS_SLOTS].concat();
        Writer::start(vec![self.source.port], commands)
    }

    /// Runs commands, whose arguments are separated by spaces, over one connection to the source.
    #[track_caller]
    fn run(&self, commands: &[&str]) {
        let mut client = self.source.client();
        for command in commands {
            let reply = client.text(&words(command));
            assert!(!reply.starts_with('-'), "{command}: {reply}");
        }
    }

    fn wait_for_copy(&self, key: &str, value: &str) {
        wait_for(key, || self.cluster.text(&["GET", key]) == value);
    }

    #[track_caller]
    fn assert_identical(&self, keys_min: usize) {
        assert_identical(&[self.source.port], &self.cluster.ports(), keys_min);
        self.cluster.assert_import_mode_is_off();
    }
}

impl Cluster {
    fn assert_import_mode_is_off(&self) {
        for node in &self.0 {
            let mode = node.client().text(&["CONFIG", "GET", "import-mode"]);
            assert_eq!(mode, "import-mode no");
            assert!(!node.client().text(&["INFO"]).contains("import_lease"));
        }
    }
}

fn move_standalone_server(setup: &Setup, has_field_ttls: bool) {
    let mut client = setup.source.client();
    fill(&mut client);
    fill_field_ttls(&mut client);
    let writer = setup.write();
    writer.wait_for_more_writes();
    // The manual gives the same command for a standalone server.
    let heading = "Move in from a Valkey cluster";
    let mut follower = Follower::start_example(heading, setup.source.port, setup.cluster.0[0].port);
    follower.wait_until_ready();
    change(&mut client, "later");
    if has_field_ttls {
        change_field_ttls(&mut client, "later");
    }
    writer.wait_for_more_writes();
    drop(writer);
    follower.cut_over();
    setup.assert_identical(500);
}

#[test]
#[ignore = "needs Redis 8"]
fn follow_of_standalone_redis_8_under_writes_ends_with_identical_data() {
    move_standalone_server(&Setup::redis_8(), true);
}

#[test]
#[ignore = "needs redis-server"]
fn follow_of_standalone_redis_7_under_writes_ends_with_identical_data() {
    move_standalone_server(&Setup::new(REDIS_7.require()), false);
}

#[test]
#[ignore = "needs Valkey 9"]
fn follow_of_standalone_shoal_into_a_valkey_cluster_ends_with_identical_data() {
    let valkey = valkey();
    let setup = Setup {
        source: Server::start(&SOURCE_OPTIONS),
        cluster: Cluster::start_program(valkey, &["--cluster-databases", "4"]),
    };
    move_standalone_server(&setup, true);
}

#[test]
#[ignore = "needs Valkey 9"]
fn follow_of_a_valkey_cluster_survives_its_failover_and_ends_with_identical_data() {
    let valkey = valkey();
    let nodes = Vec::from_iter((0..4).map(|_| Node::start(valkey.into(), &NODE_CONF)));
    let mut source = cluster::Cluster::form(nodes).nodes;
    let target = Cluster::start();
    let writer = Writer::start(
        source.iter().map(|it| it.port).collect(),
        WITHIN_SLOTS.into(),
    );
    writer.wait_for_more_writes();
    let heading = "Move in from a Valkey cluster";
    let mut follower = Follower::start_example(heading, source[0].port, target.0[0].port);
    follower.wait_until_ready();

    // A failover that loses writes would stop the import.
    source[0].ok(&["CLIENT", "PAUSE", "600000", "WRITE"]);
    let offset = |node: &Node| node.client().info_number("master_repl_offset");
    let last = offset(&source[0]);
    wait_long("the replica", || offset(&source[2]) >= last);
    source[0].kill();
    source[2].ok(&["CLUSTER", "FAILOVER", "TAKEOVER"]);
    follower.wait_for("has failed over to");
    writer.wait_for_more_writes();
    // The cut-over waits for the writes to stop.
    follower.signal("USR1");
    writer.wait_for_more_writes();
    drop(writer);
    assert!(!follower.expect_exit(0).contains("differed"));
    assert_identical(&[source[1].port, source[2].port], &target.ports(), 500);
}

#[test]
#[ignore = "needs Valkey 9"]
fn follow_deletes_only_the_keys_of_a_flushed_shard_and_follows_the_move_of_an_empty_slot() {
    let valkey = valkey();
    let source = Cluster::start_program(valkey, &SOURCE_OPTIONS[2..]);
    let target = Server::start_node(&["--save", ""]);
    let mut client = target.client();
    serve_all_slots(&mut client);
    // Key `b` is in the first shard, and `a` in the second.
    for key in ["a", "b"] {
        assert_eq!(source.text(&["SET", key, "1"]), "OK");
    }
    let mut follower = Follower::start_until_ready(source.0[0].port, target.port, &[]);
    source.0[0].ok(&["FLUSHALL"]);
    client.wait_for_reply(&["KEYS", "*"], "a");

    let id = source.0[1].client().text(&["CLUSTER", "MYID"]);
    for node in source.0.iter().rev() {
        node.ok(&["CLUSTER", "SETSLOT", "0", "NODE", &id]);
    }
    assert_contains!(follower.cut_over(), "has moved slots");
    assert_eq!(client.text(&["KEYS", "*"]), "a");
    let mode = client.text(&["CONFIG", "GET", "import-mode"]);
    assert_eq!(mode, "import-mode no");
}

#[test]
#[ignore = "slow"]
fn follow_ignores_a_failover_request_and_reads_the_keys_of_a_migration_record_again() {
    for record in ["TRIMSLOTS RANGES 1 0 16383", "RESTORE-ASKING a 0 payload"] {
        let setup = Setup::new(&shoal());
        let mut follower = setup.follow_until_ready(&[]);
        setup.run(&["DEBUG REPLICATE CLUSTER FAILOVER REPLICAID a", "SET a 1"]);
        setup.wait_for_copy("a", "1");
        setup.run(&[&format!("DEBUG REPLICATE {record}")]);
        follower.cut_over();
        setup.assert_identical(1);
    }
}

#[test]
#[ignore = "slow"]
fn follow_replays_flushes_swapped_databases_and_functions_and_reports_in_json() {
    let setup = Setup::new(&shoal());
    let load = |name: &str| {
        let code = format!(
            "#!lua name={name}\nredis.register_function('{name}', function() return 7 end)"
        );
        assert_eq!(
            setup.source.client().text(&["FUNCTION", "LOAD", &code]),
            name
        );
    };
    load("old");
    setup.run(&["MSET a 1 b 2"]);
    let mut follower = setup.follow_until_ready(&["--json"]);
    assert_eq!(setup.cluster.text(&["FCALL", "old", "1", "a"]), "7");
    setup.run(&["SELECT 3", "SET swapped 1", "SWAPDB 0 3"]);
    setup.wait_for_copy("swapped", "1");
    setup.run(&["FLUSHALL", "SET c 3", "SELECT 3", "SET d 4", "FLUSHDB"]);
    setup.run(&["COPY c e DB 3", "PUBLISH news x", "FUNCTION DELETE old"]);
    load("new");
    let output = follower.cut_over();
    setup.assert_identical(2);
    assert_eq!(setup.cluster.text(&["FCALL", "new", "1", "a"]), "7");
    assert_contains!(setup.cluster.text(&["FCALL", "old", "1", "a"]), "not found");

    let events = json_lines(&output);
    assert!(
        events
            .iter()
            .any(|it| it["event"] == "switch" && it["keys"] == 2)
    );
    assert!(events.iter().any(|it| it.get("lag_bytes").is_some()));
    assert_eq!(events.last().unwrap()["event"], "done");
    assert_contains!(output, "did not forward 1 Pub/Sub message");
}

#[test]
#[ignore = "needs Redis 8"]
fn follow_keeps_a_key_whose_persist_arrives_after_its_expiry_time() {
    let setup = Setup::redis_8();
    let mut follower = setup.follow_until_ready(&[]);
    setup.run(&["SET lease 5 PX 3000"]);
    setup.wait_for_copy("lease", "5");
    follower.signal("STOP");
    setup.run(&["INCR lease", "PERSIST lease"]);
    setup.wait_for_copy("lease", "(nil)");
    follower.signal("CONT");
    follower.cut_over();
    assert_eq!(setup.cluster.text(&["GET", "lease"]), "6");
    setup.assert_identical(1);
}

#[test]
#[ignore = "needs Redis 8"]
fn follow_keeps_a_key_and_a_field_that_expire_during_the_transfer_of_the_snapshot() {
    let setup = Setup::redis_8();
    setup.run(&[
        "CONFIG SET rdb-key-save-delay 1700000",
        "SET lease 5 PX 3000",
        "HSETEX hash PX 3000 FIELDS 1 field 5",
    ]);
    let mut follower = setup.follow(&[]);
    let mut client = setup.source.client();
    client.wait_for_text(&["INFO"], "rdb_bgsave_in_progress:1");
    setup.run(&["PERSIST lease", "HPERSIST hash FIELDS 1 field"]);
    follower.cut_over();
    setup.assert_identical(2);
}

#[test]
#[ignore = "needs Redis 8"]
fn follow_resumes_after_a_disconnect_and_deletes_missed_keys_after_a_full_resync() {
    let setup = Setup::redis_8();
    setup.run(&["SET revoked 1", "CONFIG SET repl-backlog-size 64mb"]);
    let (writer, mut follower) = (setup.write(), setup.follow(&[]));
    follower.wait_until_ready();
    let mut client = setup.source.client();
    setup.run(&["CLIENT KILL TYPE replica"]);
    client.wait_for_text(&["INFO"], "sync_partial_ok:1");
    writer.wait_for_more_writes();
    setup.run(&["SET resumed 1"]);
    setup.wait_for_copy("resumed", "1");
    assert_eq!(client.info_number("sync_full"), 1);

    follower.signal("STOP");
    setup.run(&[
        "CLIENT KILL TYPE replica",
        "DEL revoked",
        "DEBUG CHANGE-REPL-ID",
    ]);
    follower.signal("CONT");
    follower.wait_for("Copying it again");
    writer.wait_for_more_writes();
    drop(writer);
    follower.cut_over();
    setup.assert_identical(300);
}

#[test]
#[ignore = "slow"]
fn follow_starts_over_after_a_failover_of_the_target_and_applies_each_write_once() {
    let source = Server::start(&SOURCE_OPTIONS);
    let nodes = Vec::from_iter((0..4).map(|_| Node::start(shoal(), &NODE_CONF)));
    let mut target = cluster::Cluster::form(nodes).nodes;
    let writer = Writer::start(vec![source.port], WITHIN_SLOTS.into());
    let mut follower = Follower::start_until_ready(source.port, target[0].port, &[]);
    writer.wait_for_more_writes();
    target[0].kill();
    target[2].ok(&["CLUSTER", "FAILOVER", "TAKEOVER"]);
    follower.wait_for("Copying all data again");
    writer.wait_for_more_writes();
    drop(writer);
    follower.cut_over();
    assert_identical(&[source.port], &[target[1].port, target[2].port], 300);
}

#[test]
#[ignore = "slow"]
fn keys_expire_again_after_follow_is_killed() {
    let setup = Setup::new(&shoal());
    setup.run(&["DEBUG SET-ACTIVE-EXPIRE 0"]);
    let follower = setup.follow_until_ready(&[]);
    setup.run(&["SET brief 1 PX 1", "SET kept 1"]);
    wait_for("both keys", || setup.cluster.size() == 2);
    drop(follower);
    wait_long("the key to expire", || setup.cluster.size() == 1);
    for node in &setup.cluster.0 {
        node.client()
            .wait_until(&["INFO"], |it| !it.contains("import_lease"));
    }
    setup.cluster.assert_import_mode_is_off();
}

#[test]
fn doctor_reports_import_mode() {
    let cluster = Cluster::start();
    let doctor = || output_text(&run(&shoal(), &["doctor", &cluster.address()]));
    assert!(!doctor().contains("import-mode"));
    let mut client = cluster.0[0].client();
    client.ok(&["CLIENT", "IMPORT-LEASE", "ACQUIRE", "tool", "600000"]);
    assert_contains!(doctor(), "An import is running");
    client.ok(&["CONFIG", "SET", "import-mode", "yes"]);
    let output = doctor();
    assert_contains!(output, "import-mode is on");
    assert_contains!(output, "CONFIG SET import-mode no");
}

/// Denying the lease makes the import set the option, as it does on Valkey.
#[test]
#[ignore = "slow"]
fn follow_starts_over_if_import_mode_is_interrupted() {
    for (permission, interruption) in [
        ("+client", "CLIENT IMPORT-LEASE ACQUIRE other 0"),
        ("-client|import-lease", "CONFIG SET import-mode no"),
    ] {
        let setup = Setup::new(&shoal());
        for node in &setup.cluster.0 {
            node.ok(&["ACL", "SETUSER", "default", permission]);
        }
        setup.run(&["MSET a 1 b 2"]);
        let mut follower = setup.follow_until_ready(&[]);
        setup.cluster.0[1].ok(&words(interruption));
        follower.press_enter();
        assert_contains!(follower.expect_exit(0), "Import mode was interrupted");
        setup.assert_identical(2);
    }
}

#[test]
#[ignore = "slow"]
fn killed_follow_starts_over_only_with_flush() {
    let setup = Setup::new(&shoal());
    setup.run(&["MSET kept 1 revoked 1"]);
    drop(setup.follow_until_ready(&[]));
    setup.run(&["DEL revoked", "INCR kept"]);
    assert_contains!(setup.follow(&[]).expect_exit(1), "add --flush");
    assert_eq!(setup.cluster.size(), 2);

    let mut follower = setup.follow_until_ready(&["--flush"]);
    follower.signal("INT");
    assert_contains!(follower.expect_exit(1), "Stopped");
    setup.cluster.assert_import_mode_is_off();
    setup.follow(&["--flush", "--auto-cut-over"]).expect_exit(0);
    setup.assert_identical(1);
}

#[test]
#[ignore = "slow"]
fn follow_repeated_after_a_cut_over_warns_and_does_not_advise_flush() {
    let setup = Setup::new(&shoal());
    setup.run(&["SET old 1"]);
    setup.follow(&["--auto-cut-over"]).expect_exit(0);
    assert_eq!(setup.cluster.text(&["SET", "newer", "1"]), "OK");
    let output = setup.follow(&["--auto-cut-over"]).expect_exit(1);
    assert_contains!(output, "completed its cut-over");
    assert!(!output.contains("--flush"), "{output}");
    assert_eq!(setup.cluster.size(), 2);

    let output = setup.follow(&["--auto-cut-over", "--flush"]).expect_exit(0);
    assert_contains!(output, "Delete 2 keys and 0 function libraries");
    assert_contains!(output, "completed its cut-over");
}

#[test]
#[ignore = "needs Python"]
fn flush_on_a_terminal_asks_unless_yes_is_given() {
    const SCRIPT: &str = "
import os, pty, subprocess, sys
controller, terminal = pty.openpty()
os.write(controller, sys.argv[2].encode() + b'\\n')
os.environ['XDG_STATE_HOME'] = sys.argv[1]
subprocess.run(sys.argv[3:], stdin=terminal, timeout=120)
";
    let python = python("pty");
    let (setup, program) = (Setup::new(&shoal()), shoal());
    let (source, target) = (setup.source.port.to_string(), setup.cluster.address());
    for (answer, options, keys_left) in [("n", &[][..], 1), ("y", &[], 0), ("n", &["--yes"], 0)] {
        assert_eq!(setup.cluster.text(&["SET", "key", "1"]), "OK");
        let script = [
            "-c",
            SCRIPT,
            env!("CARGO_TARGET_TMPDIR"),
            answer,
            program.to_str().unwrap(),
        ];
        let import = format!("import {source} {target} --follow --auto-cut-over --flush");
        let import = words(&import);
        let output = output_text(&run(&python, &[&script[..], &import, options].concat()));
        assert_contains!(output, "Delete 1 key");
        assert_eq!(output.contains("Proceed?"), options.is_empty(), "{output}");
        assert_eq!(setup.cluster.size(), keys_left, "{output}");
    }
}

#[test]
#[ignore = "slow"]
fn follow_fails_if_a_client_writes_to_the_cluster_before_or_to_the_source_after_the_cut_over() {
    let setup = Setup::new(&shoal());
    let mut follower = setup.follow_until_ready(&[]);
    assert_eq!(setup.cluster.text(&["SET", "early", "1"]), "OK");
    follower.press_enter();
    assert_contains!(follower.expect_exit(1), "Do not switch");

    let mut follower = setup.follow(&["--flush", "--auto-cut-over"]);
    let mut client = setup.source.client();
    follower.wait_for("Clients may switch");
    client.ok(&["CLIENT", "UNPAUSE"]);
    client.ok(&["SET", "late", "1"]);
    assert_contains!(follower.expect_exit(3), "lacks 1 write");
}

#[test]
#[ignore = "slow"]
fn deletion_after_the_cut_over_fails_the_import_but_expiry_does_not() {
    let setup = Setup::new(&shoal());
    setup.run(&["SET consumed 1", "HSET hash a 1 b 2"]);
    let options = ["--auto-cut-over", "--keep-source-writable", "--flush"];
    let mut follower = setup.follow(&options);
    follower.wait_for("Clients may switch");
    setup.run(&["GETDEL consumed", "HDEL hash a"]);
    assert_contains!(follower.expect_exit(3), "lacks 2 writes");

    setup.run(&["DEBUG SET-ACTIVE-EXPIRE 0", "SET brief 1 PX 1500"]);
    let mut follower = setup.follow(&options);
    follower.wait_for("Clients may switch");
    setup.run(&["PEXPIRE brief 0"]);
    follower.expect_exit(0);
}

#[test]
fn second_follow_into_the_same_cluster_is_refused_and_leaves_the_first_intact() {
    let setup = Setup::new(&shoal());
    setup.run(&["SET key 1"]);
    let mut first = setup.follow_until_ready(&["--quiet-period", "50"]);
    assert_contains!(setup.follow(&["--flush"]).expect_exit(1), "Another import");
    assert_contains!(setup.cluster.text(&["INFO"]), "import_lease:1");
    first.cut_over();
    setup.assert_identical(1);
}

#[test]
#[ignore = "slow"]
fn cut_over_waits_for_the_replicas_of_the_cluster() {
    let source = Server::start(&SOURCE_OPTIONS);
    let nodes = [(); 2].map(|()| Node::start(shoal(), &NODE_CONF));
    let addresses = nodes.each_ref().map(Node::address);
    Follower::spawn(&["create", "--replicas", "1", &addresses[0], &addresses[1]]).expect_exit(0);
    nodes[1].wait_until_synced();
    nodes[1].signal("STOP");
    source.ok(&["SET", "key", "1"]);
    let mut follower = Follower::start(source.port, nodes[0].port, &["--auto-cut-over", "--json"]);
    follower.wait_for("waiting for the cluster's replica");
    assert!(!follower.output().contains("Clients may switch"));
    nodes[1].signal("CONT");
    follower.expect_exit(0);
    assert_eq!(nodes[1].text(&["DBSIZE"]), "1");
}

#[test]
#[ignore = "needs Redis 8"]
fn follow_reports_keys_of_an_unsupported_type_and_copies_the_others() {
    let setup = Setup::redis_8();
    setup.run(&[
        "SET plain 1",
        "VADD before VALUES 1 1 x",
        "VADD deleted VALUES 1 1 x",
    ]);
    let mut follower = setup.follow_until_ready(&[]);
    setup.run(&["VADD after VALUES 1 1 x", "DEL deleted"]);
    follower.press_enter();
    let output = follower.expect_exit(3);
    let (_, result) = output.split_once("Clients may switch").unwrap();
    assert_contains!(result, "2 items cannot be copied");
    assert!(result.contains("key 'before'") && result.contains("key 'after'"));
    assert_eq!(setup.cluster.size(), 1);
}

#[test]
#[ignore = "slow"]
fn follow_copies_values_above_the_longest_argument_in_pieces() {
    let setup = Setup::new(&shoal());
    for node in &setup.cluster.0 {
        node.ok(&["CONFIG", "SET", "proto-max-bulk-len", "1mb"]);
    }
    let mut client = setup.source.client();
    for number in 0..100 {
        let element = format!("{number:05}").repeat(20_000);
        client.text(&["RPUSH", "queue", &element]);
        client.text(&["HSET", "hash", &number.to_string(), &element[..20_000]]);
    }
    setup.run(&["CONFIG SET rdbcompression no", "EXPIRE queue 100000"]);
    let mut follower = setup.follow_until_ready(&[]);
    // The larger value is verified in ranges.
    assert_contains!(
        client.text(&["INFO", "commandstats"]),
        "cmdstat_dump:calls=1,"
    );
    setup.run(&["LPOP queue", "RENAME hash renamed", "HSET renamed last 1"]);
    setup.run(&["RENAME queue moved", "RPUSH moved last"]);
    follower.cut_over();
    setup.assert_identical(2);
}

#[test]
#[ignore = "slow"]
fn follow_verifies_large_values_in_ranges_or_else_with_dump() {
    let fill = "for n = 1, 90 do local text = n .. string.rep('x', 100000) \
        redis.call('RPUSH', 'list', text) redis.call('SADD', 'set', text) \
        redis.call('ZADD', 'zset', n / 7, text) redis.call('HSET', 'hash', n, text) \
        redis.call('XADD', 'stream', n, 'field', text) redis.call('APPEND', 'text', text) end";
    for (source, target, dumps) in [
        ("+@all", "+@all", 0),
        ("-llen -xpending", "+@all", 2),
        ("+@all", "-lrange -hlen -eval", 6),
    ] {
        let setup = Setup::new(&shoal());
        setup.source.client().text(&["EVAL", fill, "0"]);
        setup.run(&[
            "XGROUP CREATE stream group 0",
            "XCLAIM stream group one 0 1 5 FORCE JUSTID",
            "XDEL stream 1",
            "HEXPIRE hash 100000 FIELDS 1 7",
            &format!("ACL SETUSER default {source}"),
        ]);
        for node in &setup.cluster.0 {
            node.ok(&words(&format!("ACL SETUSER default {target}")));
        }
        setup.follow_until_ready(&[]).cut_over();
        let stats = setup.source.client().text(&["INFO", "commandstats"]);
        match dumps {
            0 => assert!(!stats.contains("cmdstat_dump") && stats.contains("cmdstat_zscan")),
            _ => assert_contains!(stats, &format!("cmdstat_dump:calls={dumps},")),
        }
        assert_eq!(setup.cluster.size(), 6);
    }
}

#[test]
#[ignore = "slow"]
fn cached_scripts_are_not_copied_and_the_closing_message_says_so() {
    let setup = Setup::new(&shoal());
    let hash = setup.source.client().text(&["SCRIPT", "LOAD", "return 1"]);
    let plain = setup.cluster.import(&setup.source.port.to_string(), &[]);
    for output in [output_text(&plain), setup.follow(&[]).cut_over()] {
        assert_contains!(
            output.lines().last().unwrap(),
            "Cached scripts are not copied"
        );
    }
    assert_contains!(setup.cluster.text(&["EVALSHA", &hash, "0"]), "NOSCRIPT");
}

#[test]
#[ignore = "slow"]
fn import_names_the_users_that_the_target_lacks() {
    let setup = Setup::new(&shoal());
    for user in ["app", "shared"] {
        setup.source.ok(&["ACL", "SETUSER", user]);
    }
    for node in &setup.cluster.0 {
        node.ok(&["ACL", "SETUSER", "shared"]);
    }
    let plain = setup.cluster.import(&setup.source.port.to_string(), &[]);
    for output in [output_text(&plain), setup.follow(&[]).cut_over()] {
        assert_contains!(output, "which are not copied: app. Create them");
    }
}

#[test]
#[ignore = "needs Redis 7, Redis 8 and Valkey 9"]
fn follow_explains_that_the_source_forbids_psync() {
    let cluster = Cluster::start();
    for peer in peers() {
        for options in [
            "--rename-command PSYNC hidden",
            "--user default on nopass ~* +@all -psync -sync",
            "--user default on nopass ~* +@all -psync -acl",
        ] {
            let options = [&SOURCE_OPTIONS[..], &words(options)].concat();
            let source = Server::start_program(&peer.program, &options);
            let output = Follower::start(source.port, cluster.0[0].port, &[]).expect_exit(1);
            assert_contains!(output, "forbids replication");
        }
    }
    cluster.assert_import_mode_is_off();
}

#[test]
fn follow_refuses_to_flush_its_own_source() {
    let cluster = Cluster::start();
    assert_eq!(cluster.text(&["SET", "key", "1"]), "OK");
    let [one, other] = cluster.ports();
    let output = Follower::start(one, other, &["--flush"]).expect_exit(1);
    assert_contains!(output, "is a node of the target");
    assert_eq!(cluster.size(), 1);
}

#[test]
fn follow_does_not_count_as_a_replica_of_its_source() {
    let setup = Setup::new(&shoal());
    let mut follower = setup.follow_until_ready(&[]);
    let mut client = setup.source.client().long_timeout();
    client.ok(&["SET", "key", "1"]);
    setup.wait_for_copy("key", "1");
    assert_eq!(client.info_number("connected_slaves"), 0);
    assert_eq!(client.text(&["WAIT", "1", "100"]), "0");
    assert_eq!(client.text(&["WAITAOF", "0", "1", "100"]), "0 0");
    assert_contains!(client.text(&["FAILOVER"]), "requires connected replicas");
    client.ok(&["CONFIG", "SET", "min-replicas-to-write", "1"]);
    assert_contains!(client.text(&["SET", "key", "2"]), "NOREPLICAS");
    follower.cut_over();
}

fn check_source_stays_paused(program: &Path) {
    let setup = Setup::new(program);
    setup.run(&["SET early 1"]);
    let output = setup.follow(&["--auto-cut-over"]).expect_exit(0);
    assert_contains!(output, "CLIENT UNPAUSE");
    let mut writer = setup.source.client();
    writer.send(&request(&["SET", "late", "1"]));
    setup.source.wait_for_text(&["CLIENT", "LIST"], "flags=b");
    setup.assert_identical(1);
    setup.run(&["CLIENT UNPAUSE"]);
    assert!(writer.receive().as_error().is_none());
}

#[test]
fn source_acknowledges_no_write_after_an_automatic_cut_over() {
    check_source_stays_paused(&shoal());
}

#[test]
#[ignore = "needs Redis 7, Redis 8 and Valkey 9"]
fn peer_acknowledges_no_write_after_an_automatic_cut_over() {
    with_each_peer(check_source_stays_paused);
}

#[test]
#[ignore = "slow"]
fn cut_over_pauses_the_replicas_of_a_source_cluster() {
    let nodes = Vec::from_iter((0..4).map(|_| Node::start(shoal(), &NODE_CONF)));
    let (source, target) = (cluster::Cluster::form(nodes).nodes, Cluster::start());
    wait_long("the replicas", || {
        let slots = source[0].text(&["CLUSTER", "SLOTS"]);
        source.iter().all(|node| slots.contains(&node.id()))
    });
    Follower::start_until_ready(source[0].port, target.0[0].port, &[]).cut_over();
    for node in &source {
        assert_eq!(node.client().info("paused_actions"), "write");
    }
}

#[test]
fn cut_over_is_unverified_if_the_source_refuses_the_pause() {
    let setup = Setup::new(&shoal());
    setup.run(&["ACL SETUSER default -client|pause"]);
    let output = setup.follow(&["--auto-cut-over"]).expect_exit(5);
    assert_contains!(output, "refuses CLIENT PAUSE");
    for option in ["--accept-unverified", "--keep-source-writable"] {
        setup.follow(&["--auto-cut-over", option]).expect_exit(0);
    }
}

#[test]
fn cut_over_that_fails_before_the_switch_resumes_the_source() {
    let setup = Setup::new(&shoal());
    // The import sets the option `import-mode` instead of a lease, and then cannot unset it.
    setup.cluster.0[0].ok(&words("ACL SETUSER default -client|import-lease"));
    let mut follower = setup.follow_until_ready(&[]);
    setup.cluster.0[0].ok(&words("ACL SETUSER default -config|set"));
    follower.press_enter();
    follower.expect_exit(1);
    let mut client = setup.source.client();
    assert_contains!(client.text(&["INFO", "commandstats"]), "client|pause");
    client.ok(&["SET", "key", "1"]);
}
