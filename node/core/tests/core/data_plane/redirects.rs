//! Compares redirections byte for byte with those of Redis 7.2.6 in `data/redirects-7.2.6.json`.
//!
//! In the capture, node A (port 21300) owns slots 0 to 5460 and has the keys `{06S}0..2` in slot 0.
//! B (21301) and C (21302) own the other slots, and a fourth node is a replica of A.

use serde_json::Value;
use shoal_core::{ClientId, PeerInfo};
use shoal_keyspace::command::lookup;
use shoal_slots::{ClientAddress, ClusterState, ClusterView, Role, RouteOptions, Slot, SlotSet};

use crate::support::{Rig, encode, encode_args, node, node_id};

const A: u8 = 0;
const B: u8 = 1;

#[derive(Clone, Copy, Default)]
struct ViewOptions {
    down: bool,
    reads_when_down: bool,
    migrating: bool,
    importing: bool,
    /// The slots of node C are unassigned.
    without_c: bool,
}

/// Returns the cluster view of node `me`. Node 3 is the replica of A.
fn view(me: u8, options: ViewOptions) -> ClusterView {
    let mut builder = ClusterView::builder(node(me));
    let mut indices = [None; 4];
    for n in 0..4 {
        indices[usize::from(n)] = if n == me {
            Some(builder.myself())
        } else {
            builder.add(node(n))
        };
    }
    let indices = indices.map(|index| index.expect("room"));
    let replica = builder.node_mut(indices[3]).expect("the replica");
    replica.role = Role::Replica;
    replica.primary = Some(indices[0]);
    for (n, slots) in ["0-5460", "5461-10921", "10922-16383"].iter().enumerate() {
        if n < 2 || !options.without_c {
            builder
                .table_mut()
                .assign(&slots.parse::<SlotSet>().expect("slots"), indices[n]);
        }
    }
    let zero = Slot::new(0).expect("slot");
    if options.migrating {
        builder.table_mut().set_migrating(zero, Some(indices[1]));
    }
    if options.importing {
        builder.table_mut().set_importing(zero, Some(indices[0]));
    }
    builder.state(if options.down {
        ClusterState::Fail
    } else {
        ClusterState::Ok
    });
    builder.options(RouteOptions {
        allow_reads_when_down: options.reads_when_down,
        ..RouteOptions::default()
    });
    builder.build()
}

fn captures() -> Vec<Value> {
    let text = include_str!("../../data/redirects-7.2.6.json");
    serde_json::from_str(text).expect("a JSON list")
}

/// Replays one captured exchange, skipping unknown commands. Returns the number replayed.
fn replay(rig: &mut Rig, client: ClientId, situation: &str) -> usize {
    let captures = captures();
    let found = captures
        .iter()
        .find(|entry| entry["situation"] == situation)
        .expect(situation);
    let mut replayed = 0;
    for pair in found["dialogue"].as_array().expect("a captured exchange") {
        let (command, answer) = (
            pair[0].as_str().expect("text"),
            pair[1].as_str().expect("text"),
        );
        let name = command.split(' ').next().unwrap_or_default();
        if lookup(name.as_bytes()).is_none() {
            continue;
        }
        let reply = rig.send(client, &request(command));
        assert_eq!(reply, answer, "{situation}: {command}");
        replayed += 1;
    }
    replayed
}

/// Encodes a captured command. Spaces separate arguments, except in a script `return <value>`.
fn request(command: &str) -> Vec<u8> {
    let Some((name, script)) = command.split_once(" return ") else {
        return encode(command);
    };
    let (value, rest) = script.split_once(' ').expect("a script with arguments");
    let script = format!("return {value}");
    encode_args([name, &script].into_iter().chain(rest.split(' ')))
}

fn rig(me: u8, options: ViewOptions) -> (Rig, ClientId) {
    let (mut rig, [client]) = Rig::cluster(view(A, ViewOptions::default()), "").with_clients();
    if me == A || me == 3 {
        for n in 0..3 {
            rig.expect(client, &format!("SET {{06S}}{n} v{n}"), "+OK\r\n");
        }
    }
    rig.set_view(view(me, options));
    if me == 3 {
        rig.become_replica_of(node_id(b'a'), "127.0.0.1", 21300);
    }
    (rig, client)
}

#[test]
fn primary_redirects_keys_of_other_nodes() {
    let (mut rig, client) = rig(A, ViewOptions::default());
    assert_eq!(replay(&mut rig, client, "slot of another master"), 3);
    assert_eq!(replay(&mut rig, client, "keys in different slots"), 3);
    assert!(replay(&mut rig, client, "no key") >= 3);
    for (situation, steps) in [
        ("transaction touching a foreign slot", 4),
        ("transaction in one local slot", 4),
        ("transaction, keys of two slots of this node", 4),
    ] {
        assert_eq!(replay(&mut rig, client, situation), steps);
    }
}

#[test]
fn replica_serves_reads_only_after_readonly() {
    let (mut rig, client) = rig(3, ViewOptions::default());
    assert_eq!(replay(&mut rig, client, "replica, no READONLY"), 3);
    for (command, answer) in [
        ("READONLY", "+OK\r\n"),
        ("GET {06S}0", "$2\r\nv0\r\n"),
        ("SET {06S}0 x", "-MOVED 0 127.0.0.1:21300\r\n"),
        ("GET foo", "-MOVED 12182 127.0.0.1:21302\r\n"),
        ("READWRITE", "+OK\r\n"),
        ("GET {06S}0", "-MOVED 0 127.0.0.1:21300\r\n"),
        (
            "WAIT 1 10",
            "-ERR WAIT cannot be used with replica instances.",
        ),
    ] {
        rig.expect_prefix(client, command, answer);
    }
    assert_eq!(
        replay(
            &mut rig,
            client,
            "replica of the migrating source, READONLY"
        ),
        3
    );
    for situation in [
        "replica, READONLY",
        "replica, READONLY, transaction with a write",
    ] {
        let fresh = rig.client();
        assert!(replay(&mut rig, fresh, situation) >= 5);
    }
}

#[test]
fn migration_source_returns_ask_for_missing_keys() {
    let (mut rig, client) = rig(A, ViewOptions::default());
    // Replay this transaction first, because it creates a key that existed on the Redis server when
    // the following replies were captured.
    assert_eq!(replay(&mut rig, client, "transaction in one local slot"), 4);
    let options = ViewOptions {
        migrating: true,
        ..ViewOptions::default()
    };
    rig.set_view(view(A, options));
    for (situation, steps) in [
        ("migrating source: transaction", 4),
        ("migrating source: transaction with absent keys", 3),
        ("migrating source: transaction mixed", 4),
    ] {
        assert_eq!(replay(&mut rig, client, situation), steps);
    }
    assert_eq!(replay(&mut rig, client, "migrating source: key present"), 3);
    assert_eq!(replay(&mut rig, client, "migrating source: key absent"), 5);
    assert!(replay(&mut rig, client, "migrating source: some keys present") >= 2);
}

#[test]
fn migration_target_serves_importing_slot_only_after_asking() {
    let (mut rig, client) = rig(
        B,
        ViewOptions {
            importing: true,
            ..ViewOptions::default()
        },
    );
    assert_eq!(
        replay(&mut rig, client, "importing target: without ASKING"),
        2
    );
    assert_eq!(replay(&mut rig, client, "importing target: ASKING"), 7);
    assert_eq!(
        replay(
            &mut rig,
            client,
            "importing target: ASKING with several keys"
        ),
        8
    );
    assert_eq!(
        replay(
            &mut rig,
            client,
            "importing target: ASKING lasts for one command"
        ),
        3
    );
    for situation in [
        "importing target: ASKING before MULTI",
        "importing target: ASKING inside MULTI",
    ] {
        assert_eq!(replay(&mut rig, client, situation), 4);
    }
}

#[test]
fn cluster_down_returns_clusterdown_unless_reads_are_allowed() {
    let (mut rig, client) = rig(
        A,
        ViewOptions {
            down: true,
            ..ViewOptions::default()
        },
    );
    assert!(replay(&mut rig, client, "cluster down (require-full-coverage yes)") >= 3);
    let options = ViewOptions {
        down: true,
        reads_when_down: true,
        ..ViewOptions::default()
    };
    rig.set_view(view(A, options));
    let client = rig.client();
    assert_eq!(
        replay(
            &mut rig,
            client,
            "cluster down, cluster-allow-reads-when-down yes"
        ),
        3
    );
}

#[test]
fn unassigned_slot_returns_clusterdown() {
    let (mut rig, client) = rig(A, ViewOptions::default());
    assert_eq!(
        replay(
            &mut rig,
            client,
            "full coverage not required, failed master's slot"
        ),
        2
    );
    rig.set_view(view(
        A,
        ViewOptions {
            without_c: true,
            ..ViewOptions::default()
        },
    ));
    assert_eq!(
        replay(
            &mut rig,
            client,
            "full coverage not required, unassigned slot"
        ),
        2
    );
}

/// Also checks `SELECT`, `REPLICAOF` and the `CLUSTER` subcommands that need no slots.
#[test]
fn new_cluster_node_without_slots_rejects_key_commands_with_clusterdown() {
    let (mut rig, [client]) = Rig::standalone("cluster-enabled yes").with_clients();
    for (command, answer) in [
        ("GET foo", "-CLUSTERDOWN Hash slot not served\r\n"),
        ("SELECT 1", "-ERR SELECT is not allowed in cluster mode\r\n"),
        ("SELECT 0", "+OK\r\n"),
        (
            "REPLICAOF 127.0.0.1 1",
            "-ERR REPLICAOF not allowed in cluster mode.\r\n",
        ),
        ("CLUSTER KEYSLOT foo{}{bar}", ":8363\r\n"),
        ("CLUSTER KEYSLOT {foo}bar", ":12182\r\n"),
        ("CLUSTER COUNTKEYSINSLOT 16384", "-ERR Invalid slot\r\n"),
        (
            "CLUSTER COUNTKEYSINSLOT x",
            "-ERR value is not an integer or out of range\r\n",
        ),
        (
            "CLUSTER GETKEYSINSLOT 0 -1",
            "-ERR Invalid slot or number of keys\r\n",
        ),
        (
            "CLUSTER GETKEYSINSLOT 0 x",
            "-ERR value is not an integer or out of range\r\n",
        ),
        ("CLUSTER GETKEYSINSLOT 0 10", "*0\r\n"),
    ] {
        rig.expect(client, command, answer);
    }
}

/// The option is `cluster-outside-host`. Local clients still get the node's own address.
#[test]
fn clients_on_other_networks_are_redirected_to_the_configured_external_hostname() {
    let (mut rig, near) = rig(A, ViewOptions::default());
    let far = PeerInfo {
        addr: "127.0.0.1:50000".into(),
        outside: true,
        ..PeerInfo::default()
    };
    let far = rig.plane.connect(rig.now, far).expect("accepted");
    let moved = rig.ask(near, "GET foo");
    assert!(moved.starts_with("-MOVED 12182 127.0.0.1:"), "{moved}");
    rig.expect(far, "GET foo", &moved);

    rig.set_cluster_option(near, "cluster-outside-host db.example");
    rig.expect(near, "GET foo", &moved);
    let elsewhere = moved.replace("127.0.0.1", "db.example");
    rig.expect(far, "GET foo", &elsewhere);
}

#[test]
fn moved_uses_the_announced_client_address_for_the_ip_version_and_tls_mode() {
    let mut address = ClientAddress::default();
    address.ip_over_ipv4 = "192.0.2.1".into();
    address.ip_over_ipv6 = "2001:db8::1".into();
    (address.port, address.tls_port) = (7100, 7200);
    let mut builder = ClusterView::builder(node(A));
    let owner = builder.add(node(B)).expect("room");
    let slots: SlotSet = "0-16383".parse().expect("slots");
    builder.table_mut().assign(&slots, owner);
    builder.client_address(node(B).id, address);
    builder.state(ClusterState::Ok);
    let mut rig = Rig::cluster(builder.build(), "cluster-outside-host db.example");
    for (addr, tls, outside, expected) in [
        ("127.0.0.1:50000", false, false, "192.0.2.1:7100"),
        ("127.0.0.1:50000", true, false, "192.0.2.1:7200"),
        ("[::1]:50000", false, false, "2001:db8::1:7100"),
        ("127.0.0.1:50000", false, true, "db.example:7100"),
    ] {
        let peer = PeerInfo {
            addr: addr.into(),
            tls,
            outside,
            ..PeerInfo::default()
        };
        let client = rig.plane.connect(rig.now, peer).expect("accepted");
        rig.expect(client, "GET foo", &format!("-MOVED 12182 {expected}\r\n"));
    }
}
