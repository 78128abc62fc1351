//! The user `shoal-node` on a managed node, and the refusal of all other clients.

use shoal_acl::{NodeClaim, NodeLogin};
use shoal_core::management::FromManager;
use shoal_core::{ClientId, DataEvent, LinkInput, PeerInfo};

use crate::support::{Rig, assert_contains, half_a_cluster, whole_cluster};

const SECRET: &str = "0123456789abcdef0123456789abcdef";
const NEW_SECRET: &str = "fedcba9876543210fedcba9876543210";
const REMOTE: &str = "10.0.0.9:50000";
const FULL: &str = "-ERR max number of clients reached\r\n";

/// Returns a managed node that serves clients.
pub(super) fn managed(lines: &str) -> Rig {
    let conf = format!(
        "cluster-name orders\ncluster-auth require\ncluster-auth-secret {SECRET}\n\
         cluster-managed yes\n{lines}"
    );
    let mut rig = Rig::cluster(whole_cluster(), &conf);
    refuse(&mut rig, None);
    rig
}

fn refuse(rig: &mut Rig, reason: Option<&str>) {
    let message = FromManager::Refuse(reason.map(Into::into));
    rig.plane.handle_manager(rig.now, message);
    rig.drain();
}

fn password(secret: &str) -> String {
    let claim = NodeClaim::Password(Some([127, 0, 0, 1].into()));
    NodeLogin::new(secret.as_bytes()).sign(claim)
}

/// Connects from another machine, and logs in as a node.
fn node(rig: &mut Rig, secret: &str) -> ClientId {
    let client = rig.client_from(REMOTE);
    let command = format!("AUTH shoal-node {}", password(secret));
    rig.expect(client, &command, "+OK\r\n");
    client
}

fn identify(secret: &str, name: &str, ip: [u8; 4]) -> String {
    let ip = ip.into();
    let signature = NodeLogin::new(secret.as_bytes()).sign(NodeClaim::Challenge(ip, b"nonce"));
    format!("CLUSTER IDENTIFY {name} {ip} nonce {signature}")
}

#[test]
fn node_user_is_listed_and_can_be_killed_but_not_defined() {
    let (mut rig, [client, other]) = managed("").with_clients();
    let hello = format!("HELLO 3 AUTH shoal-node {}", password(SECRET));
    rig.expect_prefix(client, &hello, "%");
    rig.expect(client, "ACL WHOAMI", "$10\r\nshoal-node\r\n");
    rig.expect_contains(other, "CLIENT LIST", "user=shoal-node");
    rig.expect(client, "RESET", "+RESET\r\n");
    rig.expect_prefix(client, "CLUSTER MANAGER EXPORT", "-NOPERM");
    node(&mut rig, SECRET);
    rig.expect(other, "CLIENT KILL USER shoal-node", ":1\r\n");
    rig.expect_contains(other, "ACL SETUSER shoal-node on", "is reserved");
}

#[test]
fn local_user_with_the_reserved_name_fails_the_start() {
    let error = managed("user shoal-node on\n").plane.load_acl_users(None);
    assert_contains(&error.unwrap_err(), "shoal-node is reserved");
    let file = Some(Ok(b"user shoal-node on\n".to_vec()));
    let error = managed("aclfile users.acl\n").plane.load_acl_users(file);
    assert_contains(&error.unwrap_err(), "shoal-node is reserved");
    let mut unmanaged = Rig::standalone("user shoal-node on\n");
    assert_eq!(unmanaged.plane.load_acl_users(None), Ok(()));
}

#[test]
fn connections_close_when_their_secret_is_no_longer_accepted() {
    let (mut rig, [admin]) = managed("").with_clients();
    let old = node(&mut rig, SECRET);
    let swap = format!("cluster-auth-secret {NEW_SECRET} cluster-auth-other-secret {SECRET}");
    rig.set_cluster_option(admin, &swap);
    let new = node(&mut rig, NEW_SECRET);
    assert!(rig.closed.is_empty());
    rig.set_cluster_option(admin, &format!("cluster-auth-other-secret {NEW_SECRET}"));
    assert!(rig.closed.iter().eq([&old]));
    rig.expect(new, "PING", "+PONG\r\n");
    let login = format!("AUTH shoal-node {}", password(SECRET));
    rig.expect_prefix(admin, &login, "-WRONGPASS");
}

#[test]
fn config_set_cannot_remove_what_a_managed_node_needs() {
    let (mut rig, [client]) = managed("").with_clients();
    let before = rig.ask(client, "CONFIG GET *");
    for (name, value) in [
        ("cluster-auth", "off"),
        ("cluster-auth", "prefer"),
        ("cluster-auth-secret", ""),
        ("cluster-auth-secret", "fingerprint:0123456789abcdef"),
        ("cluster-name", ""),
        ("cluster-announce-ip", "example"),
    ] {
        let command = ["CONFIG", "SET", "hz", "7", name, value].map(str::as_bytes);
        assert_contains(&rig.call(client, &command), "cluster-managed needs");
    }
    assert_eq!(rig.ask(client, "CONFIG GET *"), before);
    let (mut rig, [client]) = Rig::cluster(whole_cluster(), "").with_clients();
    let reason = "cluster-autopilot needs 'cluster-managed yes'";
    rig.expect_contains(client, "CONFIG SET cluster-autopilot yes", reason);
}

#[test]
fn config_get_shows_fingerprints_instead_of_secrets() {
    let lines = format!("cluster-auth-other-secret {NEW_SECRET}\n");
    let (mut rig, [client]) = managed(&lines).with_clients();
    for patterns in ["*", "CLUSTER-AUTH-SECRET cluster-auth-other-secret"] {
        let reply = rig.ask(client, &format!("CONFIG GET {patterns}"));
        assert!(!reply.contains(SECRET) && !reply.contains(NEW_SECRET));
        assert_eq!(reply.matches("fingerprint:").count(), 2);
    }
}

#[test]
fn protected_mode_admits_only_the_node_login() {
    let mut rig = managed("");
    let node = node(&mut rig, SECRET);
    rig.expect(node, "SET a 1", "+OK\r\n");
    let twice = "HELLO 2 AUTH shoal-node x AUTH default x";
    for command in [
        "GET a",
        "NOSUCH",
        "AUTH default x",
        "RESET",
        "HELLO 3",
        twice,
    ] {
        let client = rig.client_from(REMOTE);
        rig.expect_prefix(client, "AUTH shoal-node wrong", "-WRONGPASS");
        rig.plane
            .authenticate_certificate(client, &[b"default".to_vec()]);
        rig.expect(node, "ACL SETUSER default +get", "+OK\r\n");
        rig.expect_prefix(
            client,
            command,
            "-DENIED Shoal is running in protected mode",
        );
        assert!(rig.closed.contains(&client));
    }
}

#[test]
fn full_node_has_a_bounded_reserve_for_nodes() {
    let (mut rig, [first, client, silent]) = managed("maxclients 1\n").with_clients();
    rig.expect(client, "PING", FULL);
    rig.advance_ms(2500);
    rig.expect_output(silent, FULL);
    assert!(rig.closed.iter().eq([&client, &silent]));
    rig.disconnect(client);
    rig.disconnect(silent);
    assert_eq!(rig.stat(first, "rejected_connections"), 2);
    let nodes = [(); 32].map(|()| node(&mut rig, SECRET));
    let rejected = rig.plane.connect(rig.now, PeerInfo::default()).unwrap_err();
    assert_eq!(rejected.reply, FULL.as_bytes());
    rig.advance_ms(2500);
    rig.expect(nodes[31], "PING", "+PONG\r\n");
}

#[test]
fn node_uses_original_command_names_except_for_writes() {
    let lines = "rename-command AUTH \"\"\nrename-command CLUSTER c\nrename-command SET put\n";
    let (mut rig, [client]) = managed(lines).with_clients();
    rig.expect_prefix(client, "AUTH default x", "-ERR unknown command");
    rig.expect_prefix(client, "CLUSTER KEYSLOT a", "-ERR unknown command");
    let challenge = identify(SECRET, "orders", [10, 0, 0, 2]);
    rig.expect_prefix(client, &challenge, "-WRONGADDR");
    let node = node(&mut rig, SECRET);
    rig.expect(node, "CLUSTER KEYSLOT a", ":15495\r\n");
    rig.expect_prefix(node, "SET a 1", "-ERR unknown command");
    rig.expect(node, "PUT a 1", "+OK\r\n");
}

#[test]
fn client_pause_holds_only_the_writes_of_a_node() {
    let (mut rig, [client]) = managed("").with_clients();
    rig.expect(client, "CLIENT PAUSE 10000 ALL", "+OK\r\n");
    let node = node(&mut rig, SECRET);
    rig.expect(node, "PING", "+PONG\r\n");
    rig.block(node, "SET a 1");
    rig.block(client, "PING");
}

#[test]
fn maxmemory_clients_spares_nodes() {
    let (mut rig, [client]) = managed("maxmemory-clients 128kb\n").with_clients();
    let node = node(&mut rig, SECRET);
    rig.ask(node, "SETRANGE a 500000 x");
    assert!(rig.ask(node, "GET a").len() > 500_000);
    rig.ask(client, "GET a");
    assert!(rig.closed.iter().eq([&client]));
}

#[test]
fn node_sees_the_cluster_despite_sentinel_port_and_a_restricted_certificate() {
    let (mut rig, [client]) = managed("sentinel-port 26379\n").with_clients();
    rig.ask(client, "ACL SETUSER restricted on -@all");
    rig.expect_prefix(client, "CLUSTER KEYSLOT a", "-ERR");
    rig.plane
        .authenticate_certificate(client, &[b"restricted".to_vec()]);
    let challenge = identify(SECRET, "orders", [10, 0, 0, 2]);
    rig.expect_prefix(client, &challenge, "-WRONGADDR");
    rig.ask(client, &format!("AUTH shoal-node {}", password(SECRET)));
    assert_eq!(rig.info(client, "cluster_enabled"), "1");
    rig.expect(client, "CLUSTER KEYSLOT a", ":15495\r\n");
}

#[test]
fn failed_identification_is_logged_at_most_once_per_second() {
    let (mut rig, [client]) = managed("").with_clients();
    for _ in 0..3 {
        let challenge = identify(NEW_SECRET, "orders", [127, 0, 0, 1]);
        rig.expect_prefix(client, &challenge, "-WRONGPASS");
    }
    assert_eq!(rig.count_logged("a different cluster-auth-secret"), 1);
    rig.advance_ms(1000);
    let challenge = identify(SECRET, "users", [127, 0, 0, 1]);
    rig.expect_contains(client, &challenge, "a different cluster-name");
    assert!(rig.logged("127.0.0.1:50000, which has a different cluster-name"));
}

#[test]
fn polling_by_nodes_appears_in_no_statistics() {
    let (mut rig, [monitor]) = managed("").with_clients();
    let node = node(&mut rig, SECRET);
    rig.ask(monitor, "MONITOR");
    rig.ask(node, "CONFIG RESETSTAT");
    rig.ask_all(node, &["PING", "INFO", "CLUSTER MANAGER APPLY invalid"]);
    assert_eq!(rig.stat(node, "total_commands_processed"), 0);
    assert_eq!(rig.stat(node, "total_error_replies"), 0);
    assert!(!rig.ask(node, "INFO commandstats").contains("cmdstat_"));
    rig.expect_output(monitor, "");
    rig.ask(node, "GET a");
    assert_eq!(rig.stat(node, "total_commands_processed"), 1);
}

#[test]
fn refusal_closes_and_rejects_every_kind_of_client_but_nodes() {
    let mut rig = managed("repl-diskless-sync no\n");
    let clients = [(); 5].map(|()| rig.client());
    let commands = ["SUBSCRIBE c", "MONITOR", "BLPOP l 0", "MULTI", "GET a"];
    for (client, command) in clients.into_iter().zip(commands) {
        rig.ask(client, command);
    }
    let (replica, node) = (rig.replica(), node(&mut rig, SECRET));
    refuse(&mut rig, Some("a test"));
    assert!(rig.closed.iter().eq(clients.iter().chain([&replica])));
    // Protected mode does not apply yet, because the default user may be outdated.
    let client = rig.client_from(REMOTE);
    let others = ["SET a 1", "EVAL return 0", "PSYNC ? -1", "AUTH default x"];
    for command in commands.into_iter().chain(others) {
        rig.expect_prefix(client, command, "-LOADING");
    }
    rig.expect(node, "SET a 1", "+OK\r\n");
    refuse(&mut rig, None);
    assert!(rig.closed.contains(&client) && !rig.closed.contains(&node));
}

#[test]
fn migrate_challenges_only_a_member() {
    for (port, is_member) in [(21301, true), (21302, false)] {
        let (mut rig, [client]) = managed("").with_clients();
        rig.set_view(half_a_cluster());
        rig.ask(client, "SET b 1");
        rig.block(client, &format!("MIGRATE 127.0.0.1 {port} b 0 1000"));
        let link = rig.events.iter().find_map(|event| match event {
            DataEvent::LinkConnect { link, .. } => Some(*link),
            _ => None,
        });
        let link = link.unwrap();
        let has_sent = |rig: &Rig, word: &str| {
            rig.has_event(|event| matches!(event, DataEvent::LinkWrite { bytes, .. } if String::from_utf8_lossy(bytes).contains(word)))
        };
        rig.plane.handle_link(rig.now, link, LinkInput::Connected);
        rig.drain();
        assert_eq!(has_sent(&rig, "IDENTIFY"), is_member);
        rig.plane
            .handle_link(rig.now, link, LinkInput::Bytes(b"+OK\r\n"));
        rig.drain();
        assert!(!has_sent(&rig, "shoal-node"));
        assert_eq!(has_sent(&rig, "RESTORE"), !is_member);
    }
}
