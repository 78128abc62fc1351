//! `shoal dashboard`: its event stream, operator actions and access control.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::Stdio;
use std::time::Instant;

use crate::harness::cluster::{Cluster, Node, wait_long};
use crate::harness::{Process, Server, WAIT_TIMEOUT, peers, shoal, shoal_command, valkey};
use crate::idle_connections::{HTTP_PREFIXES, flood, wait_until_open_at_most};

/// A dashboard process that is killed on drop.
pub(crate) struct Dashboard {
    _process: Process,
    /// The host and port, such as `127.0.0.1:7980`.
    host: String,
    /// The path and query of the URL that the dashboard printed.
    path: String,
}

impl Dashboard {
    pub(crate) fn start(args: &[&str]) -> Self {
        let mut command = shoal_command(&[&["dashboard"], args].concat());
        let mut process = Process::spawn(command.stdin(Stdio::null()).stdout(Stdio::piped()));
        let mut banner = String::new();
        let mut output = BufReader::new(process.stdout.take().unwrap());
        output.read_line(&mut banner).unwrap();
        let (_, url) = banner.trim_end().split_once("http://").unwrap();
        let (host, path) = url.split_once('/').unwrap();
        Self {
            _process: process,
            host: host.into(),
            path: format!("/{path}"),
        }
    }

    /// Sends an HTTP request and reads the response until the connection closes.
    pub(crate) fn ask(
        &self,
        method: &str,
        path: &str,
        headers: &[(&str, &str)],
        body: &str,
    ) -> String {
        let mut answer = String::new();
        let mut stream = self.send(method, path, headers, body);
        stream.read_to_string(&mut answer).unwrap();
        answer
    }

    fn send(&self, method: &str, path: &str, headers: &[(&str, &str)], body: &str) -> TcpStream {
        let mut stream = TcpStream::connect(&self.host).unwrap();
        stream.set_read_timeout(Some(WAIT_TIMEOUT * 2)).unwrap();
        let mut request = format!("{method} {path} HTTP/1.1\r\nConnection: close\r\n");
        if !headers.iter().any(|(name, _)| *name == "Host") {
            request.push_str(&format!("Host: {}\r\n", self.host));
        }
        for (name, value) in headers {
            request.push_str(&format!("{name}: {value}\r\n"));
        }
        request.push_str(&format!("Content-Length: {}\r\n\r\n{body}", body.len()));
        stream.write_all(request.as_bytes()).unwrap();
        stream
    }

    fn token(&self) -> String {
        let page = self.ask("GET", &self.path, &[], "");
        let (_, rest) = page
            .split_once(r#"<meta name="shoal-token" content=""#)
            .unwrap();
        rest.split('"').next().unwrap().to_owned()
    }

    pub(crate) fn url(&self) -> String {
        format!("http://{}{}", self.host, self.path)
    }

    fn act(&self, body: &str) -> String {
        self.post("/act", body)
    }

    /// Posts JSON with the headers that the page would send.
    pub(crate) fn post(&self, path: &str, body: &str) -> String {
        let (token, origin) = (self.token(), format!("http://{}", self.host));
        let headers = [
            ("Content-Type", "application/json"),
            ("Origin", &origin),
            ("X-Shoal-Token", &token),
        ];
        self.ask("POST", path, &headers, body)
    }

    /// Returns the messages of the server-sent event stream.
    pub(crate) fn feed(&self) -> impl Iterator<Item = String> {
        let lines = BufReader::new(self.send("GET", "/feed", &[], "")).lines();
        let lines = lines.map(|line| line.expect("the event stream should stay open"));
        lines.filter_map(|line| Some(line.strip_prefix("data: ")?.to_owned()))
    }
}

pub(crate) fn status(answer: &str) -> u16 {
    answer.split(' ').nth(1).unwrap().parse().unwrap()
}

/// Starts six nodes with a short node timeout, no full resync delay, and `DEBUG` enabled.
pub(crate) fn cluster() -> Cluster {
    Cluster::start(&[
        "cluster-node-timeout 2000",
        "repl-diskless-sync-delay 0",
        "enable-debug-command yes",
    ])
}

/// Also checks the security headers of the page.
#[test]
#[ignore = "slow"]
fn dashboard_event_stream_reports_each_stage_of_a_failover() {
    let mut cluster = cluster();
    let dashboard = Dashboard::start(&[&cluster.nodes[1].address()]);
    let page = dashboard.ask("GET", "/", &[], "");
    assert_eq!(status(&page), 200, "{page}");
    let head = page.split("\r\n\r\n").next().unwrap().to_ascii_lowercase();
    for header in [
        "x-frame-options: deny",
        "frame-ancestors 'none'",
        "script-src 'sha256-",
        "referrer-policy: no-referrer",
    ] {
        assert_contains!(head, header);
    }

    // The dashboard polls the nodes one at a time, so the order of events is not checked.
    let mut feed = dashboard.feed();
    let (primary, replica) = (cluster.nodes[0].id(), cluster.nodes[3].id());
    let (voter, address) = (cluster.nodes[1].id(), cluster.nodes[0].address());
    // An outage is reported only for a node that has replied before, so wait for that reply.
    let answered = |line: &String| {
        let mut nodes = line
            .split(r#"{"id":""#)
            .filter(|node| node.starts_with(&primary));
        nodes.any(|node| node.contains(&address) && node.contains(r#""memory":"#))
    };
    assert!(feed.any(|line| answered(&line)));
    let mut wait = |mut wanted: Vec<Vec<&str>>| {
        let deadline = Instant::now() + WAIT_TIMEOUT;
        while !wanted.is_empty() {
            let line = feed.next().filter(|_| Instant::now() < deadline);
            let line = line.unwrap_or_else(|| panic!("{wanted:?}"));
            wanted.retain(|parts| !parts.iter().all(|part| line.contains(part)));
        }
    };
    cluster.nodes[0].kill();
    wait(vec![
        vec![r#""kind":"unserved""#],
        vec![r#""kind":"suspected""#, &primary, r#""by":"#],
        vec![r#""kind":"failed""#, &primary],
        vec![r#""kind":"stands""#, &replica],
        vec![r#""kind":"voted""#, &voter, &replica],
        vec![r#""kind":"promoted""#, &replica],
        vec![r#""kind":"served""#],
    ]);
    // A browser that connects later also receives past events.
    let mut late_feed = dashboard.feed();
    assert!(late_feed.any(|line| line.contains(r#""kind":"failed""#) && line.contains(&primary)));
}

#[test]
fn dashboard_can_trigger_failover_move_slots_and_add_replica() {
    let cluster = cluster();
    let [first, second] = [cluster.nodes[0].id(), cluster.nodes[1].id()];
    let dashboard = Dashboard::start(&[&cluster.nodes[0].address()]);

    let answer = dashboard.act(&format!(r#"{{"do":"hand-over","node":"{first}"}}"#));
    assert_eq!(status(&answer), 200, "{answer}");
    assert_contains!(answer, &cluster.nodes[3].address());
    cluster.wait_until_healthy();
    assert!(cluster.nodes[0].is_replica());

    let promoted = cluster.nodes[3].id();
    let moves = format!(r#"{{"do":"move-slots","from":"{second}","to":"{promoted}","slots":20}}"#);
    let answer = dashboard.act(&moves);
    assert_eq!(status(&answer), 200, "{answer}");
    wait_long("the slots to move", || {
        let view = cluster.nodes[0].view()?;
        let slots = &view.0[&promoted].slots;
        (slots.len() == 2 && view.0[&second].slots.len() == 1).then_some(())
    });

    let new = Node::start(shoal(), &["cluster-node-timeout 2000"]);
    let address = new.address();
    let add = format!(r#"{{"do":"add-replica","address":"{address}","primary":"{second}"}}"#);
    let answer = dashboard.act(&add);
    assert_eq!(status(&answer), 200, "{answer}");
    new.wait_until_synced();
    let again = dashboard.act(&add);
    assert_eq!(status(&again), 409, "{again}");
    assert_contains!(again, "already belongs to a cluster");

    for (body, expected) in [
        ("{}", 400),
        (r#"{"do":"reboot"}"#, 400),
        (r#"{"do":"hand-over","node":"x"}"#, 409),
    ] {
        assert_eq!(status(&dashboard.act(body)), expected, "{body}");
    }
}

#[test]
#[ignore = "needs Redis 7, Redis 8 and Valkey 9"]
fn slot_move_between_redis_or_valkey_nodes_keeps_keys() {
    for peer in peers() {
        let cluster = Cluster::start_program(&peer.program, &["cluster-node-timeout 5000"]);
        let [first, second] = [cluster.nodes[0].id(), cluster.nodes[1].id()];
        // Find a hash tag in the last ten slots of the first primary.
        let tag = (0..).find(|number: &u32| {
            let slot = shoal_slots::Slot::of_key(number.to_string().as_bytes()).get();
            (5451..=5460).contains(&slot)
        });
        let keys: Vec<String> = (0..250)
            .map(|n| format!("{{{}}}{n}", tag.unwrap()))
            .collect();
        for key in &keys {
            cluster.nodes[0].ok(&["SET", key, "v"]);
        }
        let dashboard = Dashboard::start(&[&cluster.nodes[2].address()]);
        let moves = format!(r#"{{"do":"move-slots","from":"{first}","to":"{second}","slots":10}}"#);
        let answer = dashboard.act(&moves);
        assert_eq!(status(&answer), 200, "{}: {answer}", peer.name);
        wait_long("the slots to move", || {
            let view = cluster.nodes[2].view()?;
            (view.0[&second].slots == ["5451-10921"]).then_some(())
        });
        let mut owner = cluster.nodes[1].client();
        for key in &keys {
            assert_eq!(owner.text(&["GET", key]), "v", "{}", peer.name);
        }
    }
}

/// Starts two primaries with the given numbers of databases, and their replicas. The first primary
/// gets 150 keys of its last slot in each of the databases 0 and 2; these keys are returned.
fn cluster_with_databases(programs: [&Path; 2], databases: [u8; 2]) -> (Cluster, Vec<String>) {
    let start = |n: usize| {
        let databases = format!("cluster-databases {}", databases[n % 2]);
        let lines = [databases.as_str(), "repl-diskless-sync-delay 0"];
        Node::start(programs[n % 2].to_owned(), &lines)
    };
    let cluster = Cluster::form((0..4).map(start).collect());
    let tag = (0u32..).find(|n| shoal_slots::Slot::of_key(n.to_string().as_bytes()).get() == 8191);
    let keys: Vec<String> = (0..150)
        .map(|n| format!("{{{}}}{n}", tag.unwrap()))
        .collect();
    let mut client = cluster.nodes[0].client();
    for db in ["0", "2"] {
        client.ok(&["SELECT", db]);
        for key in &keys {
            client.ok(&["SET", key, db]);
        }
    }
    (cluster, keys)
}

/// Moves the last three slots of the first primary to the second, and returns the final report.
fn move_last_slots(cluster: &Cluster) -> String {
    let [from, to] = [cluster.nodes[0].id(), cluster.nodes[1].id()];
    let dashboard = Dashboard::start(&[&cluster.nodes[0].address()]);
    let mut feed = dashboard.feed();
    let body = format!(r#"{{"do":"move-slots","from":"{from}","to":"{to}","slots":3}}"#);
    let answer = dashboard.act(&body);
    assert_eq!(status(&answer), 200, "{answer}");
    let kinds = [r#""kind":"done""#, r#""kind":"refused""#];
    let report = feed.find(|line| kinds.iter().any(|kind| line.contains(kind)));
    report.unwrap()
}

fn assert_has_both_databases(node: &Node, keys: &[String]) {
    let mut client = node.client();
    for db in ["0", "2"] {
        client.ok(&["SELECT", db]);
        for key in keys {
            assert_eq!(client.text(&["GET", key]), db);
        }
    }
}

#[test]
#[ignore = "needs Valkey 9"]
fn slot_move_between_shoal_and_valkey_keeps_all_databases() {
    let valkey = valkey();
    let shoal = shoal();
    for programs in [[valkey, &shoal], [&shoal, valkey]] {
        let (cluster, keys) = cluster_with_databases(programs, [4, 4]);
        let report = move_last_slots(&cluster);
        assert_contains!(report, "Slots 8189-8191 moved");
        let migrations = cluster.nodes[0].text(&["CLUSTER", "GETSLOTMIGRATIONS"]);
        // With several databases, only Shoal imports slots atomically.
        assert_eq!(migrations.contains("state success"), programs[1] == shoal);
        assert_has_both_databases(&cluster.nodes[1], &keys);
    }
}

#[test]
#[ignore = "needs Valkey 9"]
fn slot_move_to_node_with_fewer_databases_is_refused() {
    let valkey = valkey();
    let (cluster, keys) = cluster_with_databases([valkey, &shoal()], [4, 2]);
    let [from, to] = [cluster.nodes[0].id(), cluster.nodes[1].id()];
    let dashboard = Dashboard::start(&[&cluster.nodes[0].address()]);
    let body = format!(r#"{{"do":"move-slots","from":"{from}","to":"{to}","slots":3}}"#);
    assert_contains!(
        dashboard.act(&body),
        "cluster-databases is '2' instead of '4'"
    );
    assert_has_both_databases(&cluster.nodes[0], &keys);
}

#[test]
fn cross_site_requests_are_rejected() {
    let node = Server::start_node(&[]);
    let dashboard = Dashboard::start(&[&node.address()]);
    // DNS rebinding: another site's host name resolves to this machine.
    let rebound = dashboard.ask("GET", "/", &[("Host", "evil.example")], "");
    assert_eq!(status(&rebound), 403, "{rebound}");
    assert!(!rebound.contains("shoal-token"), "{rebound}");

    let (token, ours) = (dashboard.token(), format!("http://{}", dashboard.host));
    let body = r#"{"do":"hand-over","node":"x"}"#;
    let json = ("Content-Type", "application/json");
    let (token, ours) = (("X-Shoal-Token", token.as_str()), ("Origin", ours.as_str()));
    let foreign = ("Origin", "http://evil.example");
    let form = ("Content-Type", "text/plain");
    for (headers, expected) in [
        (vec![json, ours, token], 409),
        (vec![json, ours], 401),
        (vec![json, foreign, token], 403),
        (vec![json, token], 403),
        (vec![form, ours, token], 415),
    ] {
        let answer = dashboard.ask("POST", "/act", &headers, body);
        assert_eq!(status(&answer), expected, "{headers:?}: {answer}");
    }
}

#[test]
fn dashboard_for_password_protected_cluster_requires_token() {
    let node = Server::start_node(&["--requirepass", "secret"]);
    let address = node.address();
    let dashboard = Dashboard::start(&[&address, "-a", "secret"]);
    assert!(dashboard.path.starts_with("/?token="), "{}", dashboard.path);
    for path in ["/", "/feed", "/?token=0"] {
        let answer = dashboard.ask("GET", path, &[], "");
        assert_eq!(status(&answer), 401, "{path}: {answer}");
    }
    let page = dashboard.ask("GET", &dashboard.path, &[], "");
    assert_eq!(status(&page), 200);
}

#[test]
#[ignore = "slow"]
fn dashboard_keeps_serving_requests_when_it_is_flooded_with_idle_connections() {
    let node = crate::harness::Server::start_node(&[]);
    let dashboard = Dashboard::start(&[&node.address()]);
    let address: std::net::SocketAddr = dashboard.host.parse().unwrap();
    let mut feed = dashboard.send("GET", "/feed", &[], "");
    let mut idle = flood(address.port(), 8, &HTTP_PREFIXES);
    assert_eq!(status(&dashboard.ask("GET", &dashboard.path, &[], "")), 200);
    wait_until_open_at_most(&mut idle, 0);
    // The event stream is older than the connections that timed out, and is still open.
    feed.set_nonblocking(true).unwrap();
    let end = feed.read_to_end(&mut Vec::new()).unwrap_err();
    assert_eq!(end.kind(), std::io::ErrorKind::WouldBlock);
}
