//! `shoal apply` on real processes with the recommended file.

use std::path::Path;

use super::recommended::Recommended;
use super::{SECRET, cluster_info, edit, founded};
use crate::harness::cluster::{Node, wait_long};
use crate::harness::load::{ClusterClient, Outcome};
use crate::harness::{
    Worker, expect_success, free_port, run_shoal_with, shoal_command, text_of, words,
};

const ROOT: &str = env!("CARGO_MANIFEST_DIR");
const NEW_SECRET: &str = "a-new-secret-that-must-stay-hidden";

/// Writes `text` to a file, and applies it. Returns the exit code and the output.
fn apply(directory: &Path, text: &str, args: &str) -> (Option<i32>, String) {
    std::fs::write(directory.join("shoal.conf"), text).unwrap();
    let mut command = shoal_command(&words(format!("apply shoal.conf {args}").trim()));
    command
        .current_dir(directory)
        .env("SHOAL_CLUSTER_SECRET", SECRET);
    let output = command.output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(!text.contains("hidden") && !text.contains(SECRET), "{text}");
    (output.status.code(), text)
}

#[track_caller]
fn expect((code, output): (Option<i32>, String), expected: i32, part: &str) {
    assert!(
        code == Some(expected) && output.contains(part),
        "{code:?}: {output}"
    );
}

#[test]
fn file_is_validated_without_a_node() {
    let home = tempfile::tempdir().unwrap();
    let run = |text: &str, args: &str| apply(home.path(), text, args);
    std::fs::create_dir(home.path().join("conf.d")).unwrap();
    std::fs::write(home.path().join("conf.d/empty.acl"), "").unwrap();
    std::fs::write(home.path().join("conf.d/a.conf"), "\nhz often\n").unwrap();
    let file = format!(
        "include {ROOT}/packaging/recommended.conf\ncluster-name orders\n\
         cluster-auth-secret {NEW_SECRET}\nuser app on +json.get\ndir /no/such/directory\n"
    );
    expect(run(&file, ""), 0, "shoal.conf is valid");
    expect(run(&file, "--dry-run"), 0, "Nothing was compared");
    expect(run(&file, "--yes"), 2, "<NODE>");
    expect(run(&file, "--complete"), 0, "shoal.conf is valid");
    expect(run("timeout 60", ""), 1, "is not complete");
    expect(run("timeout 60", "--partial"), 0, "is valid");
    expect(
        run(&format!("{file}requirepas hidden"), ""),
        1,
        "shoal.conf:6: 'requirepas' is not",
    );
    expect(run("dir conf.d\ninclude *.conf", ""), 1, "*.conf:2: hz: ");
    for (pattern, code, part) in [
        ("conf.d/*.acl", 0, "is valid"),
        ("*.acl", 1, "no file matches"),
        ("absent/*.conf", 1, "absent/"),
    ] {
        let text = format!("include {pattern}\n{file}");
        expect(run(&text, "--partial"), 0, "is valid");
        expect(run(&text, ""), code, part);
    }
    let relative = format!("{file}include conf.d/a.conf");
    expect(run(&relative, ""), 1, "dir, which is /no/such/directory");
    expect(run(&format!("{file}port 0"), ""), 1, "are both 0");
    expect(
        run(&format!("{file}port 6380"), ""),
        1,
        "both use port 6380",
    );
    expect(run("", ""), 1, "is empty");
    expect(
        run(&file, &format!("127.0.0.1:{}", free_port())),
        3,
        "no cluster was found",
    );
}

#[test]
fn dry_run_reports_drift_and_the_password_changes_with_the_file() {
    let (nodes, home) = (founded(3, &[]), tempfile::tempdir().unwrap());
    let contacts = format!("127.0.0.1:{},{}", free_port(), nodes[0].address());
    let run =
        |text: &str, args: &str| apply(home.path(), text, &format!("{contacts} --partial {args}"));
    let login = |password| nodes[1].text(&["AUTH", password]);
    let file = "requirepass hidden\nmaxmemory 1gb\n";
    expect(run(file, "--dry-run"), 4, "Change the password");
    expect(run(file, ""), 1, "add --yes");
    expect(run(&format!("{file}hz often"), "--yes"), 1, "shoal.conf:3");
    assert_eq!(nodes[1].text(&["PING"]), "PONG");
    for (flag, code) in [("--yes", 1), ("--yes --if-member", 0)] {
        let result = run(file, &format!("{flag} --drain pod-9"));
        expect(result, code, "pod-9 is not a member");
    }
    assert_eq!(login("hidden"), "OK");
    expect(run(file, "--dry-run"), 0, "Nothing to do");
    expect(
        run("tcp-backlog 99", "--dry-run"),
        4,
        "need a restart with the file: tcp-backlog",
    );

    // This login is the password that the file replaces.
    let path = home.path().join("shoal.conf");
    std::fs::write(&path, "requirepass newer").unwrap();
    let args = [
        "apply",
        path.to_str().unwrap(),
        &contacts,
        "--partial",
        "--yes",
    ];
    let environment = [
        ("REDISCLI_AUTH", "hidden"),
        ("SHOAL_PREVIOUS_PASS", "hidden"),
    ];
    let output = expect_success(run_shoal_with(&args, &environment));
    assert_contains!(output, "The previous password stays valid");
    assert_eq!(["newer", "hidden"].map(login), ["OK"; 2]);
    expect_success(run_shoal_with(&args, &environment[..1]));
    assert_eq!(login("newer"), "OK");
    assert_contains!(login("hidden"), "WRONGPASS");
}

/// Returns a file with the lines that all `nodes` have in their own.
fn common_file(nodes: &[Node]) -> String {
    let read = |node: &Node| std::fs::read_to_string(node.file("redis.conf")).unwrap();
    let (first, second) = (read(&nodes[0]), read(&nodes[1]));
    let lines = first
        .lines()
        .filter(|line| second.lines().any(|other| other == *line));
    let threads = std::env::var("SHOAL_IO_THREADS").ok();
    let threads =
        threads.map(|count| format!("io-threads {count}\nio-threads-always-active yes\n"));
    lines
        .map(|line| format!("{line}\n"))
        .chain(threads)
        .collect()
}

#[test]
fn verdict_covers_only_what_was_compared() {
    let (nodes, home) = (founded(3, &[]), tempfile::tempdir().unwrap());
    let (file, address) = (common_file(&nodes), nodes[0].address());
    let run = |lines: &str, args: &str| {
        apply(
            home.path(),
            &(file.clone() + lines),
            &format!("{address} {args}"),
        )
    };
    let matches = "Nothing to do: the cluster matches the file\n";
    expect(run("", "--dry-run --complete"), 0, matches);
    expect(
        run("timeout 3600", "--yes"),
        0,
        "to 3600 in the cluster (was 0)",
    );
    edit(&nodes[0], "ACL SETUSER intern on nopass ~* +@all");
    let mut intern = nodes[1].client();
    assert_eq!(intern.text(&["AUTH", "intern", "any"]), "OK");

    expect(
        run("", "--dry-run --partial"),
        0,
        "matches the file's lines",
    );
    expect(run("", "--dry-run"), 4, "Delete the user intern");
    expect(run("hz often", "--yes"), 1, "hz: ");
    let fragment = apply(home.path(), "hz 17", &format!("{address} --yes"));
    expect(fragment, 1, "add --partial");
    let unattended = run("", "--yes --before-restart");
    expect(unattended, 1, "lacks these users: intern");
    assert_eq!(intern.text(&["PING"]), "PONG");
    expect(run("", "--yes"), 0, "The cluster matches the file\n");
    assert_contains!(nodes[2].text(&["AUTH", "intern", "any"]), "WRONGPASS");
    assert_eq!(intern.try_text(&["PING"]), None);
    expect(run("", "--dry-run --complete"), 0, matches);

    let unreadable = run("aclfile absent.acl", "--yes --partial");
    expect(unreadable, 5, "Not verified: The users of absent.acl");
    for lines in ["rename-command FLUSHDB hidden", "hz 17\ndir /other"] {
        let (code, output) = run(lines, "--yes --partial");
        assert!(!output.contains("matches the file"), "{output}");
        expect((code, output), 0, "matches the rest of the file");
    }
}

#[test]
#[ignore = "slow"]
fn lone_survivor_is_a_cluster() {
    let mut nodes = founded(3, &["cluster-node-timeout 2000"]);
    nodes.sort_by_key(Node::is_replica);
    nodes[1..].iter_mut().for_each(|node| node.kill());
    let (address, home) = (nodes[0].address(), tempfile::tempdir().unwrap());
    let args = ["failover", &address, "--reset-voters", "--yes"];
    wait_long("the reset of the voters", || {
        run_shoal_with(&args, &[("SHOAL_CLUSTER_SECRET", SECRET)]);
        cluster_info(&nodes[0]).is_some_and(|info| info.get("cluster_known_nodes") == Some("1"))
    });
    let result = apply(home.path(), "hz 17", &format!("{address} --partial --yes"));
    expect(result, 0, "Set hz to 17");
}

#[test]
#[ignore = "slow"]
fn edits_change_the_shards_the_mode_and_the_secret_under_checked_writes() {
    let (mut cluster, home) = (Recommended::found(""), tempfile::tempdir().unwrap());
    cluster.double();
    let seeds = Vec::from_iter(cluster.nodes.iter().map(|it| it.address()));
    let (mut client, mut written) = (ClusterClient::new(seeds.clone()), Vec::new());
    let writer = Worker::start(move |is_running| {
        for key in (0..)
            .map(|it| format!("key:{it}"))
            .take_while(|_| is_running())
        {
            if let Outcome::Reply(..) = client.ask(&key, &["SET", &key, "1"]) {
                written.push(key);
            }
        }
        written
    });
    let mut file = format!(
        "include {ROOT}/packaging/recommended.conf\nmaxmemory-rss 1gb\ncluster-auth-secret {SECRET}\n"
    );
    let mut edit = |lines: &str, step: &str| {
        file += lines;
        expect(
            apply(home.path(), &file, &format!("{} --partial --yes", seeds[0])),
            0,
            step,
        );
        // The autopilot may still move replicas, and each then writes a new AOF.
        let plan = wait_long("the replicas' AOFs", || {
            let plan = apply(
                home.path(),
                &file,
                &format!("{} --partial --dry-run", seeds[1]),
            );
            let mut steps = plan
                .1
                .lines()
                .filter(|line| line.starts_with("  "))
                .peekable();
            let only_waits =
                steps.peek().is_some() && steps.all(|step| step.ends_with("has written its AOF"));
            (!only_waits).then_some(plan)
        });
        expect(plan, 0, "Nothing to do");
    };
    let on_all = |args: &str, part: &str| {
        for node in &cluster.nodes {
            node.client().wait_for_text(&words(args), part);
        }
    };
    edit("cluster-autopilot-shards 3\n", "Shard database 0");
    on_all("CLUSTER INFO", "cluster_size:3");
    edit(
        "cluster-autopilot-shards 1\n",
        "Wait until the cluster has 1 shard",
    );
    on_all("CLUSTER INFO", "cluster_size:1");
    edit(
        "sync-replication yes\nappendfsync always\ncluster-autopilot-replicas 2\nsync-read-lease 1000\n",
        "Set sync-replication to yes",
    );
    on_all("INFO replication", "sync_state:");
    edit(
        &format!("cluster-auth-secret {NEW_SECRET}\n"),
        "Change the cluster secret",
    );
    let ping = |secret| {
        let args = ["ping", "--cluster", &seeds[2]];
        run_shoal_with(&args, &[("SHOAL_CLUSTER_SECRET", secret)]).1
    };
    assert_contains!(ping(SECRET), "WRONGPASS");
    assert!(!ping(NEW_SECRET).contains("WRONGPASS"));

    let (written, mut client) = (writer.stop(), ClusterClient::new(seeds));
    assert!(written.len() > 100);
    for key in &written {
        let value = wait_long("the key", || match client.ask(key, &["GET", key]) {
            Outcome::Reply(value, _) => Some(value),
            _ => None,
        });
        assert_eq!(text_of(&value), "1", "{key}");
    }
}

#[test]
fn complete_file_has_drifted_until_a_restart_would_keep_its_options() {
    let (nodes, home) = (founded(3, &[]), tempfile::tempdir().unwrap());
    let own_file = |node: &Node| std::fs::read_to_string(node.file("redis.conf")).unwrap();
    let is_common = |line: &&str| {
        nodes
            .iter()
            .all(|node| own_file(node).lines().any(|own| own == *line))
    };
    let common = Vec::from_iter(
        own_file(&nodes[0])
            .lines()
            .filter(is_common)
            .map(String::from),
    );
    let local = "aof-load-truncated no";
    let file = format!("{}\ntimeout 3600\n{local}\n", common.join("\n"));
    let contact = nodes[0].address();
    let run = |flag: &str| apply(home.path(), &file, &format!("{contact} {flag}"));

    // The cluster must store this value too, although the nodes have it already.
    for node in &nodes {
        node.ok(&["CONFIG", "SET", "timeout", "3600"]);
    }
    let warning = "would change aof-load-truncated. Update the file";
    expect(run("--yes"), 0, warning);
    expect(run("--dry-run"), 4, warning);
    for node in &nodes {
        let text = format!("{}\n{local}\n", own_file(node));
        std::fs::write(node.file("redis.conf"), text).unwrap();
    }
    // No node's file has the shared option.
    wait_long("no drift", || run("--dry-run").0 == Some(0));
}

#[test]
fn removed_founders_are_drift_until_the_nodes_files_lack_them() {
    let (nodes, home) = (founded(3, &[]), tempfile::tempdir().unwrap());
    let without_founders = |text: String| text.replace("cluster-founders", "# founders");
    let file = without_founders(common_file(&nodes));
    let args = format!("{} --dry-run", nodes[0].address());
    let run = || apply(home.path(), &file, &args);
    wait_long("the drift", || {
        run().1.contains("still have cluster-founders")
    });
    assert_eq!(run().0, Some(4));
    for path in nodes.iter().map(|node| node.file("redis.conf")) {
        let text = std::fs::read_to_string(&path).unwrap();
        std::fs::write(path, without_founders(text)).unwrap();
    }
    wait_long("no drift", || run().0 == Some(0));
}

#[test]
fn doctor_names_a_user_that_the_nodes_files_lack() {
    let nodes = founded(3, &["user listed on >secret +ping"]);
    edit(&nodes[0], "ACL SETUSER former on >secret +ping");
    wait_long("the finding", || {
        let (_, output) = run_shoal_with(&["doctor", &nodes[0].address()], &[]);
        output.contains("lacks these users: former\n")
    });
}
