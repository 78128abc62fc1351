//! Members that restart with damaged files.

use std::fs;
use std::os::unix::net::UnixDatagram;
use std::process::Command;
use std::time::Duration;

use super::founded;
use crate::harness::cluster::{Node, wait_long};
use crate::harness::{shoal, uninterrupted};

/// Damages the last AOF file of a stopped node. Returns its name and its new content.
pub(super) fn damage_aof(node: &Node) -> (String, Vec<u8>) {
    let manifest = fs::read_to_string(node.file("appendonlydir/appendonly.aof.manifest")).unwrap();
    let name = manifest
        .split(' ')
        .rfind(|it| it.ends_with(".incr.aof"))
        .unwrap();
    let path = node.file(&format!("appendonlydir/{name}"));
    let damaged = [fs::read(&path).unwrap(), vec![0; 512]].concat();
    fs::write(path, &damaged).unwrap();
    (name.into(), damaged)
}

#[test]
#[ignore = "slow"]
fn damaged_node_waits_for_its_cluster_and_then_rejoins_in_the_same_process() {
    let lines = [
        "cluster-autopilot yes",
        "cluster-autopilot-replicas 2",
        "appendonly yes",
        "cluster-node-timeout 3000",
    ];
    let mut nodes = founded(3, &lines);
    nodes.sort_by_key(Node::is_replica);
    let [primary, other, node] = &mut nodes[..] else {
        panic!("three nodes")
    };
    wait_long("the write", || primary.text(&["SET", "k", "1"]) == "OK");
    wait_long("the AOFs", || {
        primary.text(&["WAITAOF", "1", "2", "100"]) == "1 2"
    });
    let old = node.id();
    for it in [&mut *node, primary, other] {
        it.kill();
    }

    let (name, damaged) = damage_aof(node);
    node.restart_without_waiting();
    node.wait_for_log("keeps its damaged files");
    node.signal("TERM");
    node.wait_for_log("ready to exit");
    node.wait_for_exit();

    for it in [&mut *node, primary, other] {
        it.restart_without_waiting();
    }
    wait_long("the copy", || {
        let size = node.try_client()?.try_text(&["DBSIZE"])?;
        (size == "1").then_some(())
    });
    assert_ne!(node.id(), old);
    let kept = node.file(&format!("appendonlydir.damaged-1/{name}"));
    assert_eq!(fs::read(kept).unwrap(), damaged);
    assert!(
        node.text(&["INFO", "persistence"])
            .contains("damaged_files:")
    );

    node.kill();
    fs::rename(node.file("appendonlydir"), node.file("unused")).unwrap();
    std::os::unix::fs::symlink("appendonlydir.damaged-1", node.file("appendonlydir")).unwrap();
    node.restart_without_waiting();
    let status = wait_long("the exit", || node.process.try_wait().unwrap());
    assert!(!status.success() && node.file("appendonlydir").is_symlink());
}

#[test]
fn node_that_waits_with_damaged_files_completes_its_start_for_systemd() {
    let mut nodes = founded(3, &["appendonly yes"]);
    nodes.sort_by_key(Node::is_replica);
    wait_long("the write", || nodes[0].text(&["SET", "k", "1"]) == "OK");
    for it in &mut nodes {
        it.kill();
    }
    let node = &nodes[0];
    damage_aof(node);
    let socket = node.file("notify");
    let systemd = UnixDatagram::bind(&socket).unwrap();
    let timeout = Some(Duration::from_secs(60));
    systemd.set_read_timeout(timeout).unwrap();
    let mut child = Command::new(shoal())
        .env("NOTIFY_SOCKET", &socket)
        .current_dir(socket.parent().unwrap())
        .args(["redis.conf", "--supervised", "systemd"])
        .spawn()
        .unwrap();
    let mut bytes = [0; 200];
    let received = uninterrupted(|| systemd.recv(&mut bytes));
    child.kill().unwrap();
    child.wait().unwrap();
    let text = String::from_utf8_lossy(&bytes[..received.unwrap()]);
    for part in ["damaged files", "\nREADY=1\n"] {
        assert_contains!(text, part);
    }
}
