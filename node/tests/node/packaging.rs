//! The container entrypoint, the Debian package and the Grafana dashboard.

use std::fs::{Permissions, set_permissions, write};
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use serde_json::{Value, json};

use crate::harness::cluster::run_to_end;
use crate::harness::{Server, expect_success, run_shoal, shoal, tool};

#[test]
fn entrypoint_runs_shoal_and_leaves_protected_mode_on() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("plain.conf");
    write(&file, "maxmemory 1gb\r\n").unwrap();
    set_permissions(file, Permissions::from_mode(0o755)).unwrap();
    let script = include_str!("../../packaging/container/entrypoint.sh");
    let script = script.replace("exec \"$@\"", "echo \"$@\"");
    for (args, expected) in [
        ("", "shoal"),
        ("--port 1", "shoal --port 1"),
        ("./plain.conf --port 1", "shoal ./plain.conf --port 1"),
        ("./missing.conf", "shoal ./missing.conf"),
        ("add-shard a b", "shoal add-shard a b"),
        ("sh -c true", "sh -c true"),
    ] {
        let mut command = Command::new("sh");
        command.args(["-c", &script, "entrypoint.sh"]);
        command.args(args.split_whitespace()).current_dir(&dir);
        assert_eq!(run_to_end(command).1.trim(), expected);
    }
}

#[test]
fn manual_shows_the_recommended_configuration_unchanged() {
    let file = include_str!("../../packaging/recommended.conf");
    let page = include_str!("../../docs/guide/install.md");
    assert!(page.contains(&format!("```text\n{file}```")));
}

#[test]
#[ignore = "needs gzip"]
fn debian_package_has_its_generated_files_and_a_changelog_of_this_version() {
    tool("gzip");
    let (dir, root) = (tempfile::tempdir().unwrap(), env!("CARGO_MANIFEST_DIR"));
    std::os::unix::fs::symlink(shoal(), dir.path().join("shoal")).unwrap();
    let mut command = Command::new(format!("{root}/packaging/debian/generate"));
    command.arg(dir.path());
    expect_success(run_to_end(command));
    let assets = include_str!("../../Cargo.toml")
        .split("[\"target/release/")
        .skip(1);
    let assets = Vec::from_iter(assets.filter_map(|rest| rest.split('"').next()));
    assert_eq!(assets.len(), 5);
    for asset in assets {
        for name in ["shoal", "shoal-backup"] {
            let path = dir.path().join(asset.replace('*', name));
            assert!(path.metadata().unwrap().len() > 0, "{asset}");
        }
    }
    let first = format!("shoal ({}-1)", env!("CARGO_PKG_VERSION"));
    assert!(include_str!("../../packaging/debian/changelog").starts_with(&first));
}

/// Nodes export only the histogram buckets that they have used, so their buckets cannot be added.
#[test]
#[ignore = "needs promtool"]
fn grafana_queries_are_valid_and_percentiles_are_correct_for_nodes_with_different_buckets() {
    let promtool = tool("promtool");
    let text = include_str!("../../packaging/grafana/shoal.json");
    assert!(
        !text.contains("m])"),
        "a fixed range fails for long scrape intervals"
    );
    let text = text.replace("$__rate_interval", "4m").replace("$job", ".*");
    let dashboard: Value = serde_json::from_str(&text.replace("$node", ".*")).unwrap();
    let panels = dashboard["panels"].as_array().unwrap().iter();
    let targets = panels.filter_map(|panel| panel["targets"].as_array());
    let queries = Vec::from_iter(targets.flatten().filter_map(|it| it["expr"].as_str()));
    let percentile = queries.iter().find(|it| it.contains("quantile")).unwrap();

    let bucket = |node: &str, bound: &str| {
        let labels = format!(r#"cmd="get",instance="{node}",le="{bound}""#);
        let series = format!("redis_commands_latencies_usec_bucket{{{labels}}}");
        json!({ "series": series, "values": "0+100x10" })
    };
    // No call takes more than 4 µs, but node b has used a high bucket in the past.
    let buckets = [
        ("a", "2"),
        ("a", "+Inf"),
        ("b", "4"),
        ("b", "16384"),
        ("b", "+Inf"),
    ];
    let rule = |query| json!({ "record": "query", "expr": query });
    let rules =
        json!({ "groups": [{ "name": "all", "rules": Vec::from_iter(queries.iter().map(rule)) }] });
    let tests = json!({ "rule_files": ["rules.json"], "tests": [{
        "interval": "1m",
        "input_series": buckets.map(|(node, bound)| bucket(node, bound)),
        "promql_expr_test": [{
            "expr": format!("ceil({percentile})"),
            "eval_time": "10m",
            "exp_samples": [{ "labels": r#"{cmd="get"}"#, "value": 4 }],
        }],
    }] });
    let dir = tempfile::tempdir().unwrap();
    write(dir.path().join("rules.json"), rules.to_string()).unwrap();
    write(dir.path().join("tests.json"), tests.to_string()).unwrap();
    let mut command = Command::new(promtool);
    command
        .args(["test", "rules", "tests.json"])
        .current_dir(&dir);
    expect_success(run_to_end(command));
}

#[test]
fn doctor_reports_a_node_that_serves_other_machines_without_a_password() {
    let server = Server::start(&["--protected-mode", "no"]);
    let set = |name, value| server.client().ok(&["CONFIG", "SET", name, value]);
    set("bind", "127.0.0.1");
    let is_reported = || {
        let (_, output) = run_shoal(&["doctor", &server.port.to_string()]);
        output.contains("No password is needed")
    };
    assert!(!is_reported());
    // No machine has this optional address, so the server stays on the loopback interface.
    set("bind", "127.0.0.1 -192.0.2.1");
    assert!(is_reported());
    set("protected-mode", "yes");
    assert!(!is_reported());
}
