//! Founding and joining.

use std::collections::BTreeSet;

use super::{SECRET, cluster_info, founded, founding_lines, start_node};
use crate::harness::cluster::wait_long;
use crate::harness::{expect_failure, free_port, path_of, run_shoal, words};

#[test]
fn six_identical_processes_form_a_cluster() {
    let nodes = founded(6, &[]);
    let field = |name| {
        BTreeSet::from_iter(
            nodes
                .iter()
                .map(|it| it.info_field(&["CLUSTER", "INFO"], name)),
        )
    };
    assert_eq!(field("cluster_id").into_iter().flatten().count(), 1);
    assert_eq!(field("cluster_size"), [Some("3".into())].into());
    assert_eq!(field("cluster_voters"), [Some("3".into())].into());
    assert_eq!(nodes.iter().filter(|it| it.is_replica()).count(), 3);
    let replies = nodes.iter().map(|it| it.text(&["SET", "key", "1"]));
    assert_eq!(replies.filter(|it| it == "OK").count(), 1);
}

#[test]
#[ignore = "slow"]
fn node_with_a_wrong_secret_or_of_another_cluster_is_refused_and_changes_nothing() {
    let (nodes, mut others) = (founded(3, &[]), founded(3, &[]));
    let lines = founding_lines(&Vec::from_iter(nodes.iter().map(|it| it.port)));
    let outsider = start_node(&[
        &lines,
        "cluster-auth-secret fedcba9876543210fedcba9876543210",
    ]);
    outsider.wait_for_log("This node has a different cluster-auth-secret");
    assert_contains!(outsider.text(&["PING"]), "different cluster-auth-secret");
    assert!(!outsider.file("nodes.conf.cluster-id").exists());

    // This node is empty, and has nothing left of its cluster but the ID.
    let mut foreign = others.remove(2);
    foreign.kill();
    std::fs::remove_file(foreign.file("nodes.conf")).unwrap();
    let conf = std::fs::read_to_string(foreign.file("redis.conf")).unwrap();
    std::fs::write(foreign.file("redis.conf"), conf + &lines).unwrap();
    let id = std::fs::read(foreign.file("nodes.conf.cluster-id")).unwrap();
    foreign.restart();
    foreign.wait_for_log("but the seeds lead to the cluster");
    let info = wait_long("CLUSTER INFO", || cluster_info(&foreign));
    assert_eq!(info.get("cluster_known_nodes"), Some("1"));
    assert_eq!(
        std::fs::read(foreign.file("nodes.conf.cluster-id")).unwrap(),
        id
    );

    for node in &nodes {
        assert_eq!(node.view().unwrap().0.len(), 3);
    }
    assert!(!outsider.log().contains("fedcba9876543210") && !foreign.log().contains(SECRET));
}

#[test]
fn invalid_founders_prevent_the_start() {
    let managed = format!(
        "--cluster-managed yes --cluster-name orders --cluster-auth require \
         --cluster-auth-secret {SECRET}"
    );
    let ports = Vec::from_iter((0..16).map(|_| format!("127.0.0.1:{}", free_port())));
    let names = |count| ports[..count].join(" ");
    for (options, founders, reason) in [
        ("", names(3), "cluster-founders needs 'cluster-managed yes'"),
        (
            "--cluster-managed yes",
            names(3),
            "cluster-managed needs a cluster-name",
        ),
        (&managed, names(2), "at least 3 names"),
        (&managed, names(16), "at most 15 names"),
        (
            &managed,
            names(2) + " " + &ports[0],
            &format!("lists {} twice", ports[0]),
        ),
    ] {
        let (home, port) = (tempfile::tempdir().unwrap(), free_port());
        let line = format!(
            "--port {port} --dir {} --cluster-enabled yes --cluster-founders {founders} {options}",
            path_of(&home)
        );
        expect_failure(run_shoal(&words(line.trim_end())), reason);
    }
}
