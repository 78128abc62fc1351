//! Cluster routing of transactions. Every key and channel is in slot 0.

use shoal_core::ClientId;
use shoal_slots::{ClusterState, ClusterView, Role, Slot, SlotSet};

use crate::support::{Rig, node, whole_cluster};

const ASK: &str = "-ASK 0 127.0.0.1:21301\r\n";
const MOVED: &str = "-MOVED 0 127.0.0.1:21301\r\n";
const TRYAGAIN: &str = "-TRYAGAIN Multiple keys request during rehashing of slot\r\n";

/// The role of the tested node toward the other node of the cluster, such as its replica, or the
/// source or target of a slot migration.
#[derive(Clone, Copy)]
enum Relation {
    Source,
    Target,
    Replica,
}

fn set_relation(rig: &mut Rig, relation: Relation) {
    let mut builder = ClusterView::builder(node(0));
    let (me, other) = (builder.myself(), builder.add(node(1)).expect("room"));
    let slot = Slot::new(0).expect("a slot");
    builder.table_mut().assign(&SlotSet::full(), other);
    match relation {
        Relation::Source => {
            builder.table_mut().assign(&SlotSet::full(), me);
            builder.table_mut().set_migrating(slot, Some(other));
        }
        Relation::Target => {
            builder.table_mut().set_importing(slot, Some(other));
        }
        Relation::Replica => {
            let myself = builder.node_mut(me).expect("this node");
            (myself.role, myself.primary) = (Role::Replica, Some(other));
        }
    }
    builder.state(ClusterState::Ok);
    rig.set_view(builder.build());
}

/// Returns a node that has `a` in database 0, and `b` and `c` in database 1.
fn with_keys() -> Rig {
    let (mut rig, [client]) = Rig::cluster(whole_cluster(), "cluster-databases 4\n").with_clients();
    for command in ["SET {06S}a 1", "SELECT 1", "MSET {06S}b 2 {06S}c 3"] {
        rig.expect(client, command, "+OK\r\n");
    }
    rig
}

/// Sends `MULTI` and queues the comma-separated `commands`, in which `#` is the hash tag.
#[track_caller]
fn queue(rig: &mut Rig, client: ClientId, commands: &str) {
    rig.expect(client, "MULTI", "+OK\r\n");
    for command in commands.replace('#', "{06S}").split(", ") {
        rig.expect(client, command, "+QUEUED\r\n");
    }
}

/// Runs each transaction on a new connection and compares the reply of `EXEC`.
#[track_caller]
fn assert_exec(rig: &mut Rig, asking: bool, cases: &[(&str, &str)]) {
    for (commands, expected) in cases {
        let client = rig.client();
        if asking {
            rig.ask(client, "ASKING");
        }
        queue(rig, client, commands);
        assert_eq!(rig.ask(client, "EXEC"), *expected, "{commands}");
    }
}

#[test]
fn exec_on_migration_source_returns_ask_if_the_key_is_not_in_the_selected_database() {
    let mut rig = with_keys();
    set_relation(&mut rig, Relation::Source);
    let cases = [
        ("SELECT 1, INCR #a", ASK),
        ("SELECT 1, STRLEN #b", "*2\r\n+OK\r\n:1\r\n"),
        ("SELECT 1, SELECT 0, INCR #b", ASK),
        ("SELECT 2, INCR #a, SELECT 3, INCR #a", ASK),
        ("INCR #a, SELECT 1, INCR #b", "*3\r\n:2\r\n+OK\r\n:3\r\n"),
        ("INCR #a, SELECT 1, INCR #a", TRYAGAIN),
        ("SELECT 1, MGET #a #b", TRYAGAIN),
        ("SELECT 1, EVAL return(1) 1 #a", ASK),
        ("SPUBLISH #news x, INCR #a", "*2\r\n:0\r\n:3\r\n"),
    ];
    assert_exec(&mut rig, false, &cases);
}

#[test]
fn exec_on_migration_target_looks_for_keys_in_selected_database() {
    let mut rig = with_keys();
    set_relation(&mut rig, Relation::Target);
    let cases = [
        ("SELECT 1, EXISTS #b #c", "*2\r\n+OK\r\n:2\r\n"),
        ("INCR #a, SELECT 1, INCR #b", "*3\r\n:2\r\n+OK\r\n:3\r\n"),
        ("SELECT 1, INCR #a, INCR #b", TRYAGAIN),
        ("SELECT 1, SELECT 2, EXISTS #b #c", TRYAGAIN),
    ];
    assert_exec(&mut rig, true, &cases);
    let client = rig.client();
    rig.ask(client, "SELECT 1");
    rig.ask(client, "ASKING");
    queue(&mut rig, client, "SELECT 0, MSET #b 0 #c 0");
    rig.expect(client, "EXEC", TRYAGAIN);
    queue(&mut rig, client, "SELECT 1");
    assert_eq!(rig.ask(client, "GET {06S}b"), MOVED, "without ASKING");
}

#[test]
fn invalid_select_in_a_transaction_does_not_affect_ask_redirection() {
    let mut rig = with_keys();
    set_relation(&mut rig, Relation::Source);
    for index in ["4", "-1", "x", "00", "4294967296"] {
        let client = rig.client();
        let selects = format!("SELECT 1, SELECT {index}");
        queue(&mut rig, client, &format!("{selects}, INCR #a"));
        assert_eq!(rig.ask(client, "EXEC"), ASK, "{index}");
        queue(&mut rig, client, &format!("{selects}, STRLEN #b"));
        let reply = rig.ask(client, "EXEC");
        assert!(reply.starts_with("*3\r\n+OK\r\n-ERR "), "{reply}");
        assert!(reply.ends_with("\r\n:1\r\n"), "{reply}");
    }
}

#[test]
fn exec_after_slot_starts_migrating_returns_ask_or_tryagain() {
    for (commands, expected) in [
        ("SELECT 1, INCR #a", ASK),
        ("MOVE #a 1", TRYAGAIN),
        ("COPY #a #a DB 1", TRYAGAIN),
    ] {
        let (mut rig, [client]) = with_keys().with_clients();
        queue(&mut rig, client, commands);
        set_relation(&mut rig, Relation::Source);
        assert_eq!(rig.ask(client, "EXEC"), expected, "{commands}");
        let reply = rig.ask(client, "GET {06S}a");
        assert_eq!(reply, "$1\r\n1\r\n", "database 0 is still selected");
    }
}

/// An ACL change makes the queued `SELECT` fail, so the write runs in a database without the key.
#[test]
fn transaction_cannot_recreate_a_migrated_key_on_the_source_node() {
    let mut rig = with_keys();
    set_relation(&mut rig, Relation::Source);
    let (admin, client) = (rig.client(), rig.client());
    rig.ask(admin, "ACL SETUSER app on nopass ~* +@all");
    rig.ask(client, "AUTH app x");
    queue(&mut rig, client, "SELECT 1, INCR #b");
    rig.ask(admin, "ACL SETUSER app -select");
    let reply = rig.ask(client, "EXEC");
    assert!(reply.starts_with("*2\r\n-NOPERM "), "{reply}");
    assert!(reply.ends_with(ASK), "{reply}");
    rig.expect(admin, "DBSIZE", ":1\r\n");
}

/// Covers a replica, and the source and target of a slot migration.
#[test]
fn transaction_with_spublish_and_no_keys_is_not_redirected() {
    for (relation, asking) in [
        (Relation::Replica, false),
        (Relation::Source, false),
        (Relation::Target, true),
    ] {
        let mut rig = Rig::cluster(whole_cluster(), "");
        set_relation(&mut rig, relation);
        let cases = [
            ("SPUBLISH #a x", "*1\r\n:0\r\n"),
            (
                "SPUBLISH #a x, PING, SPUBLISH #b x",
                "*3\r\n:0\r\n+PONG\r\n:0\r\n",
            ),
        ];
        assert_exec(&mut rig, asking, &cases);
    }
}

#[test]
fn replica_returns_moved_for_transaction_with_both_spublish_and_a_key_command() {
    for command in ["GET #a", "SET #a 1"] {
        let (mut rig, [client]) = Rig::cluster(whole_cluster(), "").with_clients();
        queue(&mut rig, client, &format!("SPUBLISH #a x, {command}"));
        set_relation(&mut rig, Relation::Replica);
        assert_eq!(rig.ask(client, "EXEC"), MOVED, "{command}");
    }
}
