//! `INFO sharding`: the use that needs several slots on one node.

use shoal_core::ClientId;
use shoal_slots::{ClusterState, ClusterView, SlotSet};

use crate::support::{Rig, assert_contains, half_a_cluster, node};

fn view(layout: &str) -> ClusterView {
    let mut builder = ClusterView::builder(node(0));
    let me = builder.myself();
    builder.table_mut().assign(&SlotSet::full(), me);
    builder.state(ClusterState::Ok);
    builder.databases(layout.parse().expect("a layout"));
    builder.build()
}

/// Returns a node with all slots and the unsharded databases 0 and 1.
fn unsharded() -> (Rig, [ClientId; 2]) {
    Rig::cluster(view("1/0-1/"), "cluster-databases 3").with_clients()
}

/// Sends `commands` on a new connection, and returns the counts, such as `db0_commands=1`.
fn count(rig: &mut Rig, commands: &str) -> String {
    let client = rig.client();
    rig.ask(client, "CONFIG RESETSTAT");
    for command in commands.split("; ") {
        let reply = rig.ask(client, command);
        assert!(
            !reply.contains("-ERR") && !reply.starts_with('-'),
            "{command}: {reply}"
        );
    }
    let info = rig.ask(client, "INFO sharding");
    let counts = info
        .lines()
        .filter_map(|it| it.strip_prefix("sharding_")?.split_once(",idle"));
    Vec::from_iter(counts.map(|it| it.0.replace(":count", ""))).join(" ")
}

#[test]
fn commands_and_transactions_count_only_if_sharding_would_break_them() {
    let (mut rig, _) = unsharded();
    for (commands, expected) in [
        (
            "SET a b; DEL a; MGET {a}1 {a}2 a; KEYS *; SUNSUBSCRIBE a a",
            "",
        ),
        (
            "MGET a b; SELECT 1; SUNION a b c",
            "db0_commands=1 db1_commands=1",
        ),
        (
            "CLIENT PROXY PRIVATE; MSET a 1 b 2; MGET a b; TOUCH a b; DEL a b",
            "db0_split_commands=4",
        ),
        (
            "FLUSHDB; CLIENT PROXY PRIVATE; DEL {a}1 {a}2; SELECT 1; FLUSHDB",
            "db1_split_commands=1",
        ),
        (
            "CLIENT PROXY PRIVATE; MSETNX x 1 y 2; MSETEX 2 x 1 y 2",
            "db0_commands=2",
        ),
        ("RPUSH b 1; BLPOP a b 0; WATCH a b", "db0_commands=2"),
        ("SORT a BY nosort GET #; SORT a BY {a}* GET {a}*", ""),
        (
            "SORT a BY w*; SORT_RO a GET w*; SORT a STORE b",
            "db0_commands=3",
        ),
        ("WATCH a; MULTI; GET a; PING; GET {a}1; EXEC", ""),
        ("MULTI; GET a; GET b; DISCARD", ""),
        ("MULTI; GET a; GET b; GET c; EXEC", "db0_transactions=1"),
        (
            "CLIENT PROXY PRIVATE; MULTI; MGET a b; EXEC",
            "db0_transactions=1",
        ),
        ("WATCH a; MULTI; GET b; EXEC", "db0_transactions=1"),
        (
            "MULTI; SELECT 1; DBSIZE; EXEC; MULTI; SORT a BY w*; EXEC",
            "db1_transactions=2",
        ),
        ("SELECT 2; MULTI; DBSIZE; EXEC", ""),
    ] {
        assert_eq!(count(&mut rig, commands), expected, "{commands}");
    }
}

#[test]
fn script_counts_once_if_it_leaves_its_slot_or_database() {
    let (mut rig, _) = unsharded();
    let proxied = "CLIENT PROXY PRIVATE; SELECT 2";
    for (before, calls, keys, expected) in [
        ("PING", "get,{a}1 time mget,a,{a}2", "2 a {a}3", ""),
        ("PING", "get,b", "2 a b", "db0_scripts=1"),
        ("PING", "get,a get,b get,c", "1 a", "db0_scripts=1"),
        ("PING", "get,a", "0", "db0_scripts=1"),
        ("PING", "scan,0", "1 a", "db0_scripts=1"),
        ("PING", "sort,a,by,w*", "1 a", "db0_scripts=1"),
        ("PING", "select,1 select,0 get,a", "1 a", ""),
        (
            "PING",
            "select,1 get,a get,b",
            "1 a",
            "db1_cross_database_scripts=1",
        ),
        (
            "SELECT 2",
            "select,0 get,a",
            "1 a",
            "db0_cross_database_scripts=1",
        ),
        ("SELECT 2", "get,{a}1", "1 a", ""),
        (
            "SELECT 2",
            "get,a get,b get,c",
            "1 a",
            "db2_colocated_scripts=1",
        ),
        ("SELECT 2", "keys,* get,a get,b", "0", ""),
        (proxied, "keys,*", "0", "db2_colocated_scripts=1"),
    ] {
        let call = |it: &str| format!("redis.call('{}')", it.replace(',', "','"));
        let script = String::from_iter(calls.split(' ').map(call));
        let commands = format!("{before}; EVAL {script} {keys}");
        assert_eq!(count(&mut rig, &commands), expected, "{commands}");
    }
}

#[test]
fn script_that_fails_after_a_split_still_counts() {
    let (mut rig, [client]) = Rig::cluster(half_a_cluster(), "").with_clients();
    rig.expect_contains(client, "EVAL redis.call('get','a') 1 b", "non local key");
    rig.expect_contains(client, "INFO sharding", "db0_colocated_scripts:count=1,");
}

#[test]
fn script_is_not_counted_where_any_keys_are_allowed_together() {
    let allowed = Rig::cluster(view("0/-/"), "cluster-allow-cross-slot-keys yes");
    for mut rig in [Rig::standalone(""), allowed] {
        assert_eq!(count(&mut rig, "EVAL redis.call('get','a') 1 b"), "");
    }
}

#[test]
fn script_cannot_start_in_or_select_a_closed_database() {
    let (mut rig, [client, _]) = unsharded();
    rig.set_view(view("2/0-1/1"));
    let script = "EVAL redis.call('select',1)redis.call('get','a') 0";
    rig.expect_contains(client, script, "closed");
    rig.ask(client, "SELECT 1");
    rig.expect_prefix(client, "EVAL return 0", "-CLUSTERDOWN");
}

#[test]
fn examples_are_few_short_and_escaped() {
    let (mut rig, [client, _]) = unsharded();
    rig.advance_ms(2000);
    for name in ["MGET", "MGET", "DEL", "EXISTS", "SUNION"] {
        rig.call(
            client,
            &[name.as_bytes(), b"a\r\n\"\x1b\xff", &[b'k'; 1000]],
        );
    }
    rig.advance_ms(1000);
    let info = rig.ask(client, "INFO sharding");
    assert_contains(
        &info,
        "seconds:3\r\nsharding_db0_commands:count=5,idle_seconds=1\r\n",
    );
    let key = "k".repeat(64);
    assert_contains(
        &info,
        &format!(r#"example1:del "a\r\n\"\x1b\xff" "{key}"..."#),
    );
    assert_eq!(info.matches("_example").count(), 3);
    assert!(!rig.ask(client, "INFO everything").contains("sharding_"));
}

#[test]
fn examples_have_keys_only_for_users_who_may_list_and_read_them_all() {
    let (mut rig, [admin, client]) = unsharded();
    rig.ask_all(admin, &["SELECT 1", "MGET secret other"]);
    for (rules, is_shown) in [
        ("~* +info +scan", true),
        ("~* +info", false),
        ("~app:* +@all", false),
        ("~* +@all db=0", false),
    ] {
        rig.expect(
            admin,
            &format!("ACL SETUSER u reset on nopass {rules}"),
            "+OK\r\n",
        );
        rig.ask(client, "AUTH u any");
        let info = rig.ask(client, "INFO sharding");
        assert_contains(&info, "sharding_db1_commands_example0:mget");
        assert_eq!(info.contains("secret"), is_shown, "{rules}");
    }
}

#[test]
fn no_cluster_script_runs_and_counts_only_in_an_unsharded_database() {
    let (mut rig, [client, _]) = unsharded();
    let library = b"#!lua name=lib\nredis.register_function{function_name='one', \
        callback=function() return 1 end, flags={'no-cluster'}}";
    rig.call(client, &[b"FUNCTION", b"LOAD", library]);
    let script = b"#!lua flags=no-cluster\nreturn 1";
    let calls: [&[&[u8]]; 2] = [&[b"FCALL", b"one", b"0"], &[b"EVAL", script, b"0"]];
    for call in calls {
        assert_eq!(rig.call(client, call), ":1\r\n");
    }
    rig.ask(client, "SELECT 2");
    for call in calls {
        assert_contains(&rig.call(client, call), "'no-cluster' flag is set");
    }
    let info = rig.ask(client, "INFO sharding");
    assert_contains(&info, "sharding_db0_scripts:count=2,");
    assert_contains(&info, "db0_scripts_example0:flags=no-cluster \"one\"\r\n");
    assert!(!info.contains("sharding_db2"), "{info}");
}

#[test]
fn info_hides_the_cluster_only_from_a_script_in_an_unsharded_database() {
    let (mut rig, [client, _]) = unsharded();
    let script = "EVAL return(redis.call('INFO')) 0";
    rig.expect_contains(client, script, "cluster_enabled:0\r\n");
    rig.expect_contains(client, script, "redis_mode:standalone\r\n");
    rig.expect_contains(client, "INFO", "cluster_enabled:1\r\n");
    rig.ask(client, "SELECT 2");
    rig.expect_contains(client, script, "cluster_enabled:1\r\n");
}

#[test]
fn config_get_hides_the_cluster_only_from_a_proxy() {
    let (mut rig, [client, _]) = unsharded();
    rig.expect_contains(client, "CONFIG GET cluster-enabled", "\r\nyes\r\n");
    rig.ask(client, "CLIENT PROXY SHARED");
    rig.expect_contains(client, "CONFIG GET cluster-enabled", "\r\nno\r\n");
}
