//! `metrics-port`: Prometheus metrics and health probes.

use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Command;

use shoal_observer::metrics::{COMMANDS, page};

use crate::harness::cluster::{Cluster, wait_long};
use crate::harness::{
    Client, Server, WAIT_TIMEOUT, free_port, run_with_input, tool, wait_for, words,
};

/// The names that `promtool` objects to, and that are kept because redis_exporter uses them.
const UNCONVENTIONAL_NAMES: [&str; 20] = [
    "redis_aof_current_rewrite_duration_sec",
    "redis_aof_last_rewrite_duration_sec",
    "redis_cluster_messages_received_total",
    "redis_cluster_messages_sent_total",
    "redis_current_eviction_exceeded_time_ms",
    "redis_dump_payload_sanitizations",
    "redis_eviction_exceeded_time_ms_total",
    "redis_expire_cycle_cpu_time_ms_total",
    "redis_instantaneous_eventloop_cycles_per_sec",
    "redis_io_threaded_reads_processed",
    "redis_io_threaded_writes_processed",
    "redis_memory_used_vm_total",
    "redis_migrate_cached_sockets_total",
    "redis_rdb_current_bgsave_duration_sec",
    "redis_rdb_last_bgsave_duration_sec",
    "redis_rdb_saves_total",
    "redis_total_error_replies",
    "redis_total_reads_processed",
    "redis_total_writes_processed",
    "redis_unexpected_error_replies",
];

/// Sends an HTTP GET request, and returns the status code and body.
pub(crate) fn get(port: u16, path: &str) -> (u16, String) {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
    stream.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
    write!(stream, "GET {path} HTTP/1.0\r\n\r\n").unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    let status = answer.split(' ').nth(1).unwrap().parse().unwrap();
    let (_, body) = answer.split_once("\r\n\r\n").unwrap();
    (status, body.to_owned())
}

/// Returns the page of `/metrics`, which must be served with status 200.
#[track_caller]
pub(crate) fn scrape(port: u16) -> String {
    let (status, page) = get(port, "/metrics");
    assert_eq!(status, 200);
    page
}

pub(crate) fn start_with_metrics(port: u16, options: &[&str]) -> Server {
    Server::start(&[options, &["--metrics-port", &port.to_string()]].concat())
}

/// Returns the name and label names of every series, without label values.
fn series(page: &str) -> BTreeSet<String> {
    let samples = page.lines().filter(|line| !line.starts_with('#'));
    let shape = |sample: &str| {
        let (series, value) = sample.rsplit_once(' ').unwrap();
        assert!(value.parse::<f64>().is_ok(), "{sample}");
        let mut quoted = false;
        let outside = series.chars().filter(|char| {
            quoted ^= *char == '"';
            !quoted
        });
        outside.collect()
    };
    samples.map(shape).collect()
}

/// Runs commands so that every kind of series has a sample.
fn generate_activity(client: &mut Client) {
    for args in [
        &["SET", "a", "1", "EX", "1000"][..],
        &["GET", "a"],
        &["CONFIG", "SET", "latency-monitor-threshold", "1"],
        &["DEBUG", "SLEEP", "0.02"],
        &["GET"],
    ] {
        client.ask(args);
    }
}

/// The expected series are built from a Redis server's replies to the same commands.
#[test]
#[ignore = "needs redis-server"]
fn metrics_endpoint_exports_every_metric_that_is_available_for_redis() {
    let redis = tool("redis-server");
    let options = ["--enable-debug-command", "yes", "--save", ""];
    let redis = Server::start_program(&redis, &options);
    generate_activity(&mut redis.client());
    let mut client = redis.client();
    let replies: Vec<_> = COMMANDS.iter().map(|args| client.ask(args)).collect();
    let wanted = series(&page(0, &replies));
    assert!(wanted.len() > 150, "{}", wanted.len());

    let port = free_port();
    let server = start_with_metrics(port, &options);
    generate_activity(&mut server.client());
    let page = scrape(port);
    let missing: Vec<_> = wanted.difference(&series(&page)).cloned().collect();
    assert_eq!(missing, [""; 0], "{page}");
    for sample in [
        "redis_up 1",
        "redis_db_keys{db=\"db0\"} 1",
        "redis_db_keys{db=\"db15\"} 0",
        "redis_commands_total{cmd=\"set\"} 1",
        "redis_errors_total{err=\"ERR\"} 1",
        "redis_config_maxclients 10000",
        "# TYPE redis_commands_total counter",
    ] {
        assert!(page.lines().any(|line| line == sample), "{sample}\n{page}");
    }
}

#[test]
fn grafana_dashboard_uses_only_exported_series() {
    let port = free_port();
    let replica = start_with_metrics(port, &["--replicaof", "127.0.0.1 1"]);
    generate_activity(&mut replica.client());
    let (_, page) = get(port, "/metrics");
    let panels = include_str!("../../packaging/grafana/shoal.json");
    let names = panels.split(|char: char| !char.is_ascii_alphanumeric() && char != '_');
    let names: BTreeSet<&str> = names.filter(|name| name.starts_with("redis_")).collect();
    assert!(names.len() > 15, "{names:?}");
    // These series need cluster mode or a connected replica.
    let others = [
        "redis_cluster_slots_ok",
        "redis_connected_slave_offset_bytes",
    ];
    for name in names.iter().filter(|name| !others.contains(name)) {
        assert!(page.contains(&format!("\n{name}")), "{name}\n{page}");
    }
}

#[test]
fn cluster_metrics_are_served_despite_requirepass_and_maxclients() {
    let port = free_port();
    let args = ["--requirepass", "secret", "--metrics-port"];
    let server = Server::start_node(&[&args[..], &[&port.to_string()]].concat());
    let mut client = server.client();
    client.ask(&["AUTH", "secret"]);
    // Metrics must stay available when `maxclients` is reached.
    client.ok(&["CONFIG", "SET", "maxclients", "1"]);
    let page = scrape(port);
    for sample in [
        "redis_cluster_enabled 1",
        "redis_cluster_state 0",
        "redis_cluster_slots_ok 0",
    ] {
        assert!(page.lines().any(|line| line == sample), "{sample}\n{page}");
    }
    // The scrape must not leak a client.
    let alone = |info: &str| info.contains("connected_clients:1\r\n");
    client.wait_until(&["INFO", "clients"], alone);
}

#[test]
fn probe_waits_for_a_long_command() {
    let port = free_port();
    let server = start_with_metrics(port, &["--enable-debug-command", "yes"]);
    let mut client = server.client();
    client.send(b"DEBUG SLEEP 3\r\n");
    // The first probe can overtake the command.
    for _ in 0..3 {
        assert_eq!(get(port, "/ready"), (200, "ok\n".into()));
    }
}

#[test]
fn loading_node_is_healthy_but_not_ready() {
    let port = free_port();
    let server = Server::start(&["--enable-debug-command", "yes"]);
    let mut client = server.client();
    client.ok(&["CONFIG", "SET", "metrics-port", &port.to_string()]);
    assert_eq!(get(port, "/health"), (200, "ok\n".into()));
    assert_eq!(get(port, "/ready"), (200, "ok\n".into()));
    assert_eq!(get(port, "/primary").0, 200);
    assert_eq!(get(port, "/other").0, 404);

    client.ask(&["DEBUG", "POPULATE", "3000"]);
    client.ask(&["CONFIG", "SET", "key-load-delay", "500"]);
    client.send(b"*2\r\n$5\r\nDEBUG\r\n$6\r\nRELOAD\r\n");
    let loading = wait_for("the node to start loading", || {
        let ready = get(port, "/ready");
        (ready.0 != 200).then_some(ready)
    });
    assert_eq!(loading.0, 503);
    assert!(loading.1.starts_with("LOADING "), "{}", loading.1);
    assert_eq!(get(port, "/health"), (200, "ok\n".into()));
    assert_eq!(client.long_timeout().receive().as_bytes(), Some(&b"OK"[..]));

    let mut client = server.client();
    client.ok(&["CONFIG", "SET", "metrics-port", "0"]);
    assert!(TcpStream::connect(("127.0.0.1", port)).is_err());
}

fn is_name(name: &str) -> bool {
    name.starts_with(|char: char| char.is_ascii_alphabetic() || char == '_')
        && name
            .chars()
            .all(|char| char.is_ascii_alphanumeric() || char == '_')
}

/// Checks `name="value",...` against the text format.
fn assert_valid_labels(mut labels: &str) {
    while !labels.is_empty() {
        let (name, rest) = labels.split_once("=\"").unwrap();
        assert!(is_name(name), "{labels}");
        let mut chars = rest.chars();
        loop {
            match chars.next().unwrap() {
                '"' => break,
                '\\' => assert!(matches!(chars.next(), Some('\\' | '"' | 'n')), "{labels}"),
                _ => {}
            }
        }
        let rest = chars.as_str();
        assert!(rest.is_empty() || rest.starts_with(','), "{labels}");
        labels = rest.strip_prefix(',').unwrap_or(rest);
    }
}

/// Checks a page against Prometheus' text format.
fn assert_valid(page: &str) {
    let (mut families, mut seen) = (BTreeSet::new(), BTreeSet::new());
    let mut described = None;
    for line in page.lines() {
        if let Some(help) = line.strip_prefix("# HELP ") {
            let (name, text) = help.split_once(' ').unwrap();
            let is_placeholder = text.starts_with("The server's field");
            assert!(!is_placeholder, "add {name} to metrics/help.rs");
            described = Some(name);
            continue;
        }
        if let Some(declaration) = line.strip_prefix("# TYPE ") {
            let (name, _) = declaration.split_once(' ').unwrap();
            assert!(is_name(name) && families.insert(name), "{line}");
            assert_eq!(described, Some(name));
            continue;
        }
        let (series, value) = line.rsplit_once(' ').unwrap();
        assert!(value.parse::<f64>().is_ok(), "{line}");
        assert!(seen.insert(series), "duplicate series: {line}");
        let (name, labels) = series.split_once('{').unwrap_or((series, "}"));
        assert!(is_name(name), "{line}");
        assert_valid_labels(labels.strip_suffix('}').unwrap());
    }
}

/// Checks a page with `promtool`, which may object only to [`UNCONVENTIONAL_NAMES`].
fn assert_promtool_accepts(page: &str) {
    let promtool = tool("promtool");
    let output = run_with_input(Command::new(promtool).args(["check", "metrics"]), page);
    // Exit status 3 means that the page parses, and that each line of the output is advice.
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(matches!(output.status.code(), Some(0 | 3)), "{errors}");
    for advice in errors.lines() {
        let (name, _) = advice.split_once(' ').unwrap();
        assert!(UNCONVENTIONAL_NAMES.contains(&name), "{advice}");
    }
}

fn scrape_after_cluster_events(check: fn(&str)) {
    let cluster = Cluster::start(&[
        "repl-diskless-sync-delay 0",
        "latency-tracking-info-percentiles 50 50 99",
    ]);
    let nodes = &cluster.nodes;
    nodes[3].ok(&["CLUSTER", "FAILOVER"]);
    wait_long("the failover", || nodes[0].is_replica());
    cluster.wait_until_healthy();

    let (key, slot) = ("foo", "12182");
    nodes[2].ok(&["SET", key, "1"]);
    assert_eq!(nodes[2].migrate_slots(slot, slot, &nodes[1]), "OK");
    wait_long("the migration", || nodes[1].text(&["GET", key]) == "1");

    let mut pages = String::new();
    for node in nodes {
        for code in ["a:b#c", "a:d", r#"q"\\{,=}"#, r"\255", r"\254"] {
            let script = format!("return redis.error_reply('{code} text')");
            assert!(node.text(&["EVAL", &script, "0"]).ends_with(" text"));
        }
        let port = free_port();
        node.ok(&["CONFIG", "SET", "metrics-port", &port.to_string()]);
        let page = scrape(port);
        check(&page);
        assert_contains!(page, "\nredis_errors_total{err=\"a_b_c\"} 1\n");
        pages += &page;
    }
    assert!(pages.contains("\nredis_cluster_stats_messages_auth_req_sent "));
}

#[test]
#[ignore = "slow"]
fn metrics_page_stays_valid_after_a_failover_a_slot_migration_and_script_errors() {
    scrape_after_cluster_events(assert_valid);
}

fn scrape_every_metric(check: fn(&str)) {
    let port = free_port();
    let options = ["--appendonly", "yes", "--enable-debug-command", "yes"];
    let port_text = port.to_string();
    let options = [&options[..], &["--metrics-port", &port_text]].concat();
    let (mut pages, starters) = (String::new(), [Server::start, Server::start_node]);
    for start in starters {
        let server = start(&options);
        generate_activity(&mut server.client());
        let (_, page) = get(port, "/metrics");
        check(&page);
        pages += &page;
    }
    for name in UNCONVENTIONAL_NAMES {
        assert_contains!(pages, &format!("\n# TYPE {name} "));
    }
}

#[test]
fn every_metric_has_help() {
    scrape_every_metric(assert_valid);
}

fn scrape_unresponsive_server(check: fn(&str)) {
    let port = free_port();
    let options = words("--busy-reply-threshold 1 --rename-command INFO HIDDEN");
    let server = start_with_metrics(port, &options);
    let assert_complete = || {
        assert_eq!(get(port, "/health").0, 200);
        let page = scrape(port);
        check(&page);
        for series in ["\nredis_total_error_replies 0\n", "{role=\"master\","] {
            assert!(page.contains(series), "{series}\n{page}");
        }
    };
    let mut script = server.client();
    script.send(b"EVAL \"while true do end\" 0\r\n");
    wait_for("the script to become busy", || {
        get(port, "/ready").1.starts_with("BUSY ")
    });
    assert_complete();
    let mut client = server.client();
    client.ok(&["SCRIPT", "KILL"]);
    script.receive();

    client.ok(&["CONFIG", "RESETSTAT"]);
    client.ok(&["CLIENT", "PAUSE", "600000", "ALL"]);
    assert_eq!(get(port, "/ready").0, 200);
    assert_complete();
}

#[test]
fn metrics_are_served_even_if_info_is_renamed_clients_are_paused_or_a_script_is_busy() {
    scrape_unresponsive_server(assert_valid);
}

#[test]
#[ignore = "needs promtool"]
fn promtool_objects_only_to_names_of_redis_exporter() {
    scrape_after_cluster_events(assert_promtool_accepts);
    scrape_every_metric(assert_promtool_accepts);
    scrape_unresponsive_server(assert_promtool_accepts);
}
