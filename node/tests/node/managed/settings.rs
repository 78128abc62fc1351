//! Shared users, options and libraries.

use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::time::SystemTime;

use super::{SECRET, edit, founded};
use crate::harness::cluster::{Node, wait_long};

const FILE: &str = "nodes.conf.settings";
const LIBRARY: &str = "#!lua name=lib\nredis.register_function('seven', function() return 7 end)";
const OLD: &str = "first-password";
const NEW: &str = "second-password";

/// Returns the inode and the modification time of the files that a node replaces.
fn file_stamps(node: &Node) -> [(u64, SystemTime); 2] {
    ["nodes.conf", FILE].map(|name| {
        let metadata = node.file(name).metadata().expect("the file exists");
        (metadata.ino(), metadata.modified().expect("a time"))
    })
}

#[test]
fn edits_reach_every_node_and_leave_no_secret_in_the_open() {
    let nodes = founded(3, &["loglevel debug"]);
    edit(&nodes[1], &format!("ACL SETUSER app on >{OLD} +@all"));
    let mut sessions = Vec::from_iter(nodes.iter().map(Node::client));
    sessions
        .iter_mut()
        .for_each(|it| it.ok(&["AUTH", "app", OLD]));
    // Removing a password fails unless the user has it.
    edit(&nodes[2], &format!("ACL SETUSER app >{NEW} >{OLD} <{OLD}"));
    edit(&nodes[0], "CLUSTER CONFIG-SET maxmemory-samples 9");
    let load = ["FUNCTION", "LOAD", "REPLACE", LIBRARY];
    wait_long("the library", || nodes[1].text(&load) == "lib");

    let stored = std::fs::read(nodes[0].file(FILE)).unwrap();
    let huge = format!("#!lua name=huge\n--{}\n", "x".repeat((1 << 20) - 100));
    let huge = huge + "redis.register_function('f', function() end)";
    assert_contains!(nodes[0].text(&["FUNCTION", "LOAD", &huge]), "983040");
    assert!(std::fs::read(nodes[0].file(FILE)).unwrap() == stored);

    let user = nodes[0].text(&["ACL", "GETUSER", "app"]);
    let hash = user.split(' ').find(|it| it.len() == 64).unwrap();
    for (node, session) in nodes.iter().zip(&mut sessions) {
        assert_eq!(session.try_text(&["ACL", "WHOAMI"]), None);
        let mut session = node.client();
        assert_contains!(node.text(&["AUTH", "app", OLD]), "WRONGPASS");
        node.ok(&["AUTH", "app", NEW]);
        let option = node.text(&["CONFIG", "GET", "maxmemory-samples"]);
        assert_eq!(option, "maxmemory-samples 9");
        let libraries = session.wait_for_text(&["FUNCTION", "LIST"], "seven");
        assert!(!libraries.contains("huge"));

        let mode = node.file(FILE).metadata().unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
        let read = |name| {
            std::fs::read(node.file(name))
                .unwrap()
                .escape_ascii()
                .to_string()
        };
        let replies = [&["CLUSTER", "INFO"], &["INFO", "ALL"], &["SLOWLOG", "GET"]];
        let public = replies.map(|it| node.text(it)).concat() + &node.log() + &read("nodes.conf");
        for secret in [OLD, NEW, SECRET] {
            let hex = String::from_iter(secret.bytes().map(|it| format!("{it:02x}")));
            assert!(
                !public.contains(secret) && !public.contains(&hex),
                "{secret}"
            );
            assert!(!read(FILE).contains(secret), "{secret}");
        }
        assert!(!public.contains(hash));
    }
}

#[test]
#[ignore = "slow"]
fn restarted_node_has_the_edits_that_it_missed_before_its_first_client() {
    let mut nodes = founded(3, &["cluster-node-timeout 3000"]);
    edit(&nodes[0], &format!("ACL SETUSER app on >{OLD} +@all"));
    nodes[2].kill();
    edit(&nodes[0], &format!("ACL SETUSER app resetpass >{NEW}"));
    edit(&nodes[1], &format!("ACL SETUSER late on >{NEW} +@all"));
    nodes[2].restart_without_waiting();
    let mut client = wait_long("the first client", || {
        let mut client = nodes[2].try_client()?;
        client.try_text(&["AUTH", "app", OLD])?;
        let user = client.try_text(&["ACL", "WHOAMI"])?;
        assert_ne!(user, "app", "the revoked password works");
        (user == "default").then_some(client)
    });
    client.ok(&["AUTH", "late", NEW]);
    client.ok(&["AUTH", "app", NEW]);
}

#[test]
#[ignore = "slow"]
fn idle_cluster_replaces_no_file() {
    let nodes = founded(3, &[]);
    edit(&nodes[0], "ACL SETUSER app");
    let await_pings = |count: u64| {
        let name = "cluster_stats_messages_ping_received";
        let pings = || {
            nodes[0]
                .info_field(&["CLUSTER", "INFO"], name)?
                .parse::<u64>()
                .ok()
        };
        let expected = pings().map(|it| it + count);
        wait_long("further heartbeats", || pings() >= expected);
    };
    // The founding and the edit can cause saves for about another second.
    await_pings(30);
    let before = Vec::from_iter(nodes.iter().map(file_stamps));
    await_pings(20);
    assert_eq!(Vec::from_iter(nodes.iter().map(file_stamps)), before);
}

#[test]
#[ignore = "slow"]
fn member_that_cannot_save_applies_an_edit_and_is_named_in_the_reply() {
    let nodes = founded(3, &["cluster-autopilot yes"]);
    edit(&nodes[0], "ACL SETUSER app");
    let path = nodes[2].file(FILE);
    std::fs::remove_file(&path).unwrap();
    std::fs::create_dir(&path).unwrap();
    let command = ["ACL", "SETUSER", "app", "on", "nopass"];
    let reply = nodes[0].client().long_timeout().text(&command);
    assert_contains!(reply, "is committed");
    assert_contains!(reply, &nodes[2].id());
    nodes[2].wait_for_log("Cannot save the shared settings");
    (nodes[2].client()).wait_for_reply(&["AUTH", "app", OLD], "OK");
    let error = || nodes[2].info_field(&["CLUSTER", "INFO"], "cluster_settings_error");
    assert_contains!(wait_long("the error", error), FILE);
    wait_long("the autopilot to name the disk", || {
        let detail = |it: &Node| it.info_field(&["CLUSTER", "INFO"], "cluster_autopilot_detail");
        nodes
            .iter()
            .filter_map(detail)
            .any(|it| it.contains("cannot write to its disk"))
    });
    std::fs::remove_dir(&path).unwrap();
    wait_long("the file", || path.is_file() && error().is_none());
}
