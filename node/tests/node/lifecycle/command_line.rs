//! Help, suggestions, completions and exit codes.

use super::run;
use crate::harness::{self, Server, expect_success, free_port, shoal};

fn exit_code(args: &[&str]) -> Option<i32> {
    harness::run(&shoal(), args).status.code()
}

#[test]
fn every_listed_subcommand_has_help_a_manual_page_and_completion() {
    let (ok, usage) = run(&["help"]);
    let names = usage
        .lines()
        .filter_map(|line| line.strip_prefix("  shoal ")?.split(' ').next());
    let names = Vec::from_iter(names);
    assert!(ok && names.len() > 15, "{usage}");
    let scripts = ["bash", "zsh", "fish"].map(|shell| run(&["completions", shell]).1);
    for name in names {
        for args in [["help", name], [name, "--help"]] {
            assert_contains!(expect_success(run(&args)), &format!("Usage: shoal {name} "));
        }
        assert_contains!(run(&["man", name]).1, &format!(".TH shoal-{name} 1"));
        assert!(scripts.iter().all(|script| script.contains(name)));
    }
    assert_contains!(run(&["man"]).1, "SUBCOMMANDS");
}

#[test]
fn help_lists_each_subcommand_once_and_those_of_the_guide_first() {
    let (usage, summary) = (run(&["help"]).1, shoal_tools::summary());
    for line in summary.lines() {
        assert_eq!(usage.matches(line).count(), 1, "{line}");
    }
    let position = |name: &str| usage.find(&format!("\n  shoal {name} ")).unwrap();
    let guide = "apply backup call check-aof doctor drain failover import ping replace restore top";
    let last = guide.split(' ').map(position).max().unwrap();
    assert_eq!(usage[..last].matches("\n  shoal ").count(), 11, "{usage}");
}

#[test]
fn misspelled_subcommand_gets_a_suggestion_but_a_file_name_does_not() {
    assert_contains!(run(&["rebalence", "7000"]).1, "Did you mean 'rebalance'?");
    assert_contains!(run(&["help", "nothing"]).1, "is not a subcommand");
    assert_contains!(run(&["rebalence.conf"]).1, "can't open config file");
}

#[test]
fn exit_code_distinguishes_invalid_arguments_from_failures() {
    assert_eq!(exit_code(&["rebalence"]), Some(2));
    assert_eq!(exit_code(&["rebalance"]), Some(2));
    assert_eq!(exit_code(&["rebalance", &free_port().to_string()]), Some(1));
}

#[test]
fn list_of_nodes_works_while_the_first_is_down() {
    let nodes = crate::managed::founded(3, &[]);
    let list = format!("{},{}", free_port(), nodes[0].address());
    for (args, part) in [
        (&["call", &list, "PING"][..], "PONG"),
        (&["top", "--once", &list], "3 nodes"),
        (
            &["drain", &list, "absent-9..", "--if-member", "--dry-run"],
            "Nothing to do",
        ),
        (&["rebalance", &list, "--dry-run"], "Nothing to do"),
    ] {
        assert_contains!(expect_success(run(args)), part);
    }
    let home = tempfile::tempdir().unwrap();
    let backup = home.path().join("backup");
    let backup = backup.to_str().unwrap();
    expect_success(run(&["backup", &list, backup, "--yes"]));
    expect_success(run(&["backup", "--verify", backup]));
    let running = format!("{},{}", nodes[0].address(), nodes[1].address());
    assert_eq!(exit_code(&["ping", &running]), Some(0));
    assert_eq!(exit_code(&["ping", &list]), Some(1));
}

#[test]
fn restore_and_import_take_lists_of_nodes() {
    let source = Server::start(&[]);
    source.client().ok(&["SET", "key", "backed up"]);
    let sources = format!("{},{}", free_port(), source.port);
    let nodes = crate::managed::founded(3, &[]);
    let targets = format!("{},{}", free_port(), nodes[0].address());
    let home = tempfile::tempdir().unwrap();
    let [backup, state] = ["backup", "state"].map(|name| home.path().join(name));
    let [backup, state] = [&backup, &state].map(|path| path.to_str().unwrap());
    let has_value = |value| nodes.iter().any(|node| node.text(&["GET", "key"]) == value);

    expect_success(run(&["backup", &sources, backup, "--yes"]));
    expect_success(run(&["restore", backup, &targets, "--yes"]));
    assert!(has_value("backed up"));

    source.client().ok(&["SET", "key", "imported"]);
    expect_success(run(&[
        "import",
        &sources,
        &targets,
        "--replace",
        "--state",
        state,
    ]));
    assert!(has_value("imported"));

    source.client().ok(&["SET", "key", "followed"]);
    let follow = [
        "import",
        &sources,
        &targets,
        "--follow",
        "--flush",
        "--auto-cut-over",
    ];
    expect_success(run(&follow));
    assert!(has_value("followed"));
}

#[test]
fn manual_page_has_exit_status_environment_and_examples() {
    for args in [&["man"][..], &["man", "call"]] {
        let page = run(args).1;
        for part in [
            "EXIT STATUS",
            "ENVIRONMENT",
            "SHOAL_OTHER_PASS",
            "EXAMPLES",
            "shoal call db1",
        ] {
            assert_contains!(page, part);
        }
    }
    assert!(!run(&["man", "check-rdb"]).1.contains("ENVIRONMENT"));
}

#[test]
fn node_timeout_with_a_unit_is_accepted() {
    let output = expect_success(run(&["simulate", "--node-timeout", "4s"]));
    assert_contains!(output, "cluster-node-timeout 4000");
    // The voters are checked after the arguments are parsed, and before a node starts.
    assert_eq!(
        exit_code(&["local", "--node-timeout", "4s", "--voters", "99"]),
        Some(1)
    );
}
