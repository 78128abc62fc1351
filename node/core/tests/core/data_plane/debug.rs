//! Access to `DEBUG`, and its subcommands.

use core::time::Duration;

use shoal_core::{DataEvent, ToControl};

use crate::support::{Rig, assert_contains, encode, whole_cluster};

const NOT_ALLOWED: &str = "-ERR DEBUG command not allowed. If the enable-debug-command option is set to \"local\", you can \
     run it from a local connection, otherwise you need to set this option in the configuration file, and then restart \
     the server.\r\n";

fn open() -> Rig {
    Rig::standalone("enable-debug-command yes")
}

#[test]
fn debug_is_refused_unless_enable_debug_command_allows_it() {
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    rig.expect(client, "DEBUG DIGEST", NOT_ALLOWED);
    let mut rig = Rig::standalone("enable-debug-command local\nprotected-mode no");
    let (near, far) = (
        rig.client_from("127.0.0.1:1"),
        rig.client_from("10.1.1.1:1"),
    );
    rig.expect(far, "DEBUG LOG x", NOT_ALLOWED);
    rig.expect(near, "DEBUG LOG x", "+OK\r\n");
    assert!(rig.logged("DEBUG LOG: x"));
}

#[test]
fn debug_unknown_subcommand_and_wrong_arity_return_same_error() {
    let (mut rig, [client]) = open().with_clients();
    for name in ["NOPE", "JMAP", "OBJECT", "SLEEP", "LEAK"] {
        let expected = format!(
            "-ERR unknown subcommand or wrong number of arguments for '{name}'. Try DEBUG HELP.\r\n"
        );
        rig.expect(client, &format!("DEBUG {name}"), &expected);
    }
}

#[test]
fn debug_object_reports_encoding_and_idle_time() {
    let (mut rig, [client]) = open().with_clients();
    rig.expect(client, "DEBUG OBJECT key", "-ERR no such key\r\n");
    rig.ask(client, "SET key abc");
    rig.advance(Duration::from_secs(10));
    let reply = rig.ask(client, "DEBUG OBJECT key");
    assert!(reply.starts_with("+Value at:0x"), "{reply}");
    for part in [
        " refcount:1 encoding:embstr serializedlength:4 lru:",
        " lru_seconds_idle:10\r\n",
    ] {
        assert_contains(&reply, part);
    }
    rig.ask(client, "CONFIG SET list-max-listpack-size 2");
    rig.ask(client, "RPUSH list a b c d e");
    let reply = rig.ask(client, "DEBUG OBJECT list");
    assert!(
        reply.contains(" encoding:quicklist ")
            && reply.contains(" ql_nodes:3 ql_avg_node:1.67 ql_listpack_max:2 ql_compressed:0 "),
        "{reply}"
    );
    let expected =
        "-ERR The value stored at the specified key is not represented using an hash table\r\n";
    rig.expect(client, "DEBUG HTSTATS-KEY list", expected);
    let expected = "-ERR Not a listpack encoded object.\r\n";
    rig.expect(client, "DEBUG LISTPACK list", expected);
}

#[test]
fn debug_reload_preserves_dataset_digest() {
    let (mut rig, [client]) = open().with_clients();
    for command in [
        "SET string 1",
        "HSET hash a 1",
        "RPUSH list a b",
        "SADD set 1 2",
        "ZADD zset 1 a",
        "XADD stream 1-1 a b",
        "PEXPIREAT string 99999999999999",
        "SELECT 3",
        "SET other x",
    ] {
        rig.ask(client, command);
    }
    let before = rig.ask(client, "DEBUG DIGEST");
    assert_ne!(before, format!("+{}\r\n", "0".repeat(40)));
    for reload in ["DEBUG RELOAD", "DEBUG RELOAD MERGE NOFLUSH"] {
        rig.expect(client, reload, "");
        rig.run_pending();
        rig.expect_output(client, "+OK\r\n");
        rig.expect(client, "DEBUG DIGEST", &before);
    }
    rig.ask(client, "DEL string");
    rig.expect(client, "DEBUG RELOAD NOSAVE", "");
    rig.run_pending();
    rig.expect_output(client, "+OK\r\n");
    rig.expect(client, "DEBUG DIGEST", &before);
    let expected = "-ERR DEBUG RELOAD only supports the MERGE, NOFLUSH and NOSAVE options.\r\n";
    rig.expect(client, "DEBUG RELOAD NOW", expected);
    // `NOFLUSH` keeps the existing keys, so every key in the RDB file is a duplicate. Without
    // `MERGE`, that fails the load.
    rig.expect(client, "DEBUG RELOAD NOFLUSH", "");
    rig.run_pending();
    assert_eq!(
        rig.read(client),
        "-ERR Error trying to load the RDB dump, check server logs.\r\n"
    );
    let value = rig.ask(client, "DEBUG DIGEST-VALUE other none");
    assert!(value.starts_with("*2\r\n+") && value.ends_with(&format!("+{}\r\n", "0".repeat(40))));
}

#[test]
fn debug_populate_pads_values_and_keeps_existing_keys() {
    let (mut rig, [client]) = open().with_clients();
    rig.ask(client, "SET key:1 mine");
    rig.expect(client, "DEBUG POPULATE 3", "+OK\r\n");
    rig.expect(client, "DEBUG POPULATE 2 long 12", "+OK\r\n");
    rig.expect(client, "DEBUG POPULATE 2 short 3", "+OK\r\n");
    rig.expect(client, "DBSIZE", ":7\r\n");
    let expected = "*3\r\n$4\r\nmine\r\n$7\r\nvalue:2\r\n$3\r\nval\r\n";
    rig.expect(client, "MGET key:1 key:2 short:1", expected);
    rig.expect(client, "GET long:1", "$12\r\nvalue:1\0\0\0\0\0\r\n");
    for (arguments, error) in [
        ("x", "-ERR value is out of range, must be positive\r\n"),
        ("-1", "-ERR value is out of range, must be positive\r\n"),
    ] {
        rig.expect(client, &format!("DEBUG POPULATE {arguments}"), error);
    }
}

#[test]
fn debug_protocol_returns_each_reply_type_in_resp2_and_resp3() {
    let kinds = [
        ("string", "$11\r\nHello World\r\n", "$11\r\nHello World\r\n"),
        ("double", "$5\r\n3.141\r\n", ",3.141\r\n"),
        ("null", "$-1\r\n", "_\r\n"),
        (
            "set",
            "*3\r\n:0\r\n:1\r\n:2\r\n",
            "~3\r\n:0\r\n:1\r\n:2\r\n",
        ),
        (
            "map",
            "*6\r\n:0\r\n:0\r\n:1\r\n:1\r\n:2\r\n:0\r\n",
            "%3\r\n:0\r\n#f\r\n:1\r\n#t\r\n:2\r\n#f\r\n",
        ),
        (
            "verbatim",
            "$25\r\nThis is a verbatim\nstring\r\n",
            "=29\r\ntxt:This is a verbatim\nstring\r\n",
        ),
        ("true", ":1\r\n", "#t\r\n"),
        (
            "bignum",
            "$37\r\n1234567999999999999999999999999999999\r\n",
            "(1234567999999999999999999999999999999\r\n",
        ),
        (
            "attrib",
            "$39\r\nSome real reply following the attribute\r\n",
            "|1\r\n$14\r\nkey-popularity\r\n*2\r\n$7\r\nkey:123\r\n:90\r\n$39\r\nSome real reply following the attribute\r\n",
        ),
        (
            "push",
            "-ERR RESP2 is not supported by this command\r\n",
            ">2\r\n$16\r\nserver-cpu-usage\r\n:42\r\n$40\r\nSome real reply following the push reply\r\n",
        ),
    ];
    let (mut rig, [old, new]) = open().with_clients();
    rig.ask(new, "HELLO 3");
    for (kind, resp2, resp3) in kinds {
        rig.expect(old, &format!("DEBUG PROTOCOL {kind}"), resp2);
        rig.expect(new, &format!("DEBUG PROTOCOL {kind}"), resp3);
    }
    rig.expect(old, "DEBUG ERROR CODE", "-CODE\r\n");
}

#[test]
fn active_expiry_stops_while_a_debug_command_disables_it_or_pauses_cron() {
    let (mut rig, [client]) = open().with_clients();
    rig.expect(client, "DEBUG SET-ACTIVE-EXPIRE 0", "+OK\r\n");
    rig.ask(client, "SET key v PX 100");
    rig.advance(Duration::from_secs(1));
    rig.expect(client, "DBSIZE", ":1\r\n");
    rig.ask(client, "DEBUG SET-ACTIVE-EXPIRE 1");
    rig.ask(client, "DEBUG PAUSE-CRON 1");
    rig.advance(Duration::from_secs(1));
    rig.expect(client, "DBSIZE", ":1\r\n");
    rig.ask(client, "DEBUG PAUSE-CRON 0");
    rig.advance(Duration::from_secs(1));
    rig.expect(client, "DBSIZE", ":0\r\n");
}

#[test]
fn debug_crash_subcommands_emit_crash_event() {
    for name in ["SEGFAULT", "PANIC", "ASSERT", "OOM"] {
        let (mut rig, [client]) = open().with_clients();
        let both = [encode(&format!("DEBUG {name}")), encode("SET a 1")].concat();
        assert_eq!(rig.send(client, &both), "");
        let asked = rig.has_event(
            |event| matches!(event, DataEvent::Crash { reason } if reason.contains(name)),
        );
        assert!(asked, "{name}");
    }
}

#[test]
fn debug_change_repl_id_changes_replication_id() {
    let (mut rig, [client]) = open().with_clients();
    let name = |rig: &mut Rig| {
        let info = rig.ask(client, "INFO replication");
        info.lines()
            .find(|line| line.starts_with("master_replid:"))
            .map(str::to_owned)
    };
    let before = name(&mut rig);
    rig.expect(client, "DEBUG CHANGE-REPL-ID", "+OK\r\n");
    assert_ne!(name(&mut rig), before);
}

#[test]
fn debug_quicklist_packed_threshold_validates_memory_value() {
    let (mut rig, [client]) = open().with_clients();
    for (value, works) in [
        ("200b", true),
        ("0", true),
        ("1", true),
        ("4gb", false),
        ("x", false),
    ] {
        let reply = rig.ask(client, &format!("DEBUG QUICKLIST-PACKED-THRESHOLD {value}"));
        assert_eq!(reply == "+OK\r\n", works, "{value}: {reply}");
    }
}

#[test]
fn debug_sdslen_reports_lengths_of_string_values_only() {
    let (mut rig, [client]) = open().with_clients();
    rig.ask_all(client, &["SET key value", "SET number 12", "RPUSH list a"]);
    let answer = rig.ask(client, "DEBUG SDSLEN key");
    let expected = "+key_sds_len:3, key_sds_avail:0, key_zmalloc: 3, val_sds_len:5, val_sds_avail:0, val_zmalloc: ";
    assert!(answer.starts_with(expected), "{answer}");
    for key in ["number", "list"] {
        let command = format!("DEBUG SDSLEN {key}");
        rig.expect(client, &command, "-ERR Not an sds encoded string.\r\n");
    }
    rig.expect(client, "DEBUG SDSLEN none", "-ERR no such key\r\n");
}

#[test]
fn debug_skip_checksum_validation_lets_restore_accept_bad_checksum() {
    let (mut rig, [client]) = open().with_clients();
    let restore = b"*4\r\n$7\r\nRESTORE\r\n$1\r\nk\r\n$1\r\n0\r\n$13\r\n\x00\x01v\x0a\x00\x00\x00\x00\x00\x00\x00\x00\x00\r\n";
    let wrong = "-ERR DUMP payload version or checksum are wrong\r\n";
    assert_eq!(rig.send(client, restore), wrong);
    rig.ask(client, "DEBUG SET-SKIP-CHECKSUM-VALIDATION 1");
    assert_eq!(rig.send(client, restore), "+OK\r\n");
    rig.expect(client, "GET k", "$1\r\nv\r\n");
    rig.ask(client, "DEBUG SET-SKIP-CHECKSUM-VALIDATION 0");
    rig.ask(client, "DEL k");
    assert_eq!(rig.send(client, restore), wrong);
}

#[test]
fn debug_client_eviction_lists_memory_buckets() {
    let (mut rig, [client]) = open().with_clients();
    let expected = "-ERR maxmemory-clients is disabled.\r\n";
    rig.expect(client, "DEBUG CLIENT-EVICTION", expected);
    rig.ask(client, "CONFIG SET maxmemory-clients 100mb");
    let answer = rig.ask(client, "DEBUG CLIENT-EVICTION");
    assert_eq!(answer.matches("bucket ").count(), 19, "{answer}");
    assert_contains(&answer, ", clients: 1\n");
}

#[test]
fn debug_cluster_subcommands_are_forwarded_to_control_plane() {
    let (mut rig, [client]) = open().with_clients();
    rig.expect(client, "DEBUG DROP-CLUSTER-PACKET-FILTER 1", "+OK\r\n");
    assert_eq!(
        rig.ask(client, "DEBUG CLUSTERLINK KILL all x"),
        "-ERR Debug option only available for cluster mode enabled setup!\r\n"
    );
    let mut rig = Rig::cluster(whole_cluster(), "enable-debug-command yes");
    rig.messages();
    for command in [
        "DEBUG DROP-CLUSTER-PACKET-FILTER 1",
        "DEBUG CLUSTERLINK KILL to x",
    ] {
        let client = rig.client();
        rig.expect(client, command, "");
    }
    let asked: Vec<_> = rig
        .messages()
        .into_iter()
        .filter_map(|message| match message {
            ToControl::Cluster(call) => Some(format!("{:?}", call.request())),
            _ => None,
        })
        .collect();
    let expected = [
        "DropPackets(Some(1))",
        "CutLinks { direction: To, node: \"x\" }",
    ];
    assert_eq!(asked, expected);
}

#[test]
fn debug_help_lists_the_subcommands_that_take_0_or_1() {
    let (mut rig, [client]) = open().with_clients();
    let help = rig.ask(client, "DEBUG HELP");
    for name in [
        "PAUSE-CRON",
        "SET-ACTIVE-EXPIRE",
        "SET-DISABLE-DENY-SCRIPTS",
        "SET-SKIP-CHECKSUM-VALIDATION",
    ] {
        rig.expect(client, &format!("DEBUG {name} 0"), "+OK\r\n");
        assert!(help.contains(&format!("+{name} <0|1>\r\n")), "{name}");
    }
}
