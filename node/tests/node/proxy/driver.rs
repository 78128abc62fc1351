//! The sockets, options, metrics and shutdown of the proxy.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::process::Command;

use super::{KEYS, Place, Proxied, ProxyProcess, connect};
use crate::harness::cluster::{Cluster, Node, wait_long};
use crate::harness::netns::Namespaces;
use crate::harness::{
    Client, Process, WAIT_TIMEOUT, expect_failure, free_port, request, run_shoal, serve_all_slots,
    shoal, text_of, wait_for, with_each_peer,
};
use crate::metrics::{get, scrape};

/// Starts a node that owns all slots. Returns it with its `proxy-port`.
pub(super) fn lone_node(lines: &[&str]) -> (Node, u16) {
    let port = free_port();
    let line = format!("proxy-port {port}");
    let node = Node::start(shoal(), &[&[&line, "bind 127.0.0.1"], lines].concat());
    let mut client = node.client();
    client.ask(&["AUTH", "secret"]);
    serve_all_slots(&mut client);
    (node, port)
}

fn check_commands(proxied: &Proxied) {
    let (mut client, [first, second, third]) = (proxied.client(), KEYS);
    client.ok(&["MSET", first, "1", second, "2", third, "3"]);
    assert_eq!(client.text(&["MGET", third, first, second]), "3 1 2");
    assert_eq!(client.text(&["DBSIZE"]), "3");
    for (node, key) in proxied.cluster.nodes.iter().zip(KEYS) {
        assert_eq!(node.text(&["KEYS", "*"]), key);
    }

    // Many sockets are ready in the same turn, with less and with more than one short read.
    let mut clients = Vec::from_iter((0..20).map(|_| proxied.client()));
    for depth in [1, 1, 300] {
        for (index, client) in clients.iter_mut().enumerate() {
            client.send(&request(&["INCR", &format!("{depth}:{index}")]).repeat(depth));
        }
        for client in &mut clients {
            let first = client.receive().as_integer().unwrap();
            for count in first + 1..first + depth as i64 {
                assert_eq!(client.receive().as_integer(), Some(count));
            }
        }
    }
}

#[test]
fn node_serves_the_keys_of_all_shards_on_its_proxy_port() {
    check_commands(&Proxied::start(Place::Node, &[]));
}

#[test]
#[ignore = "slow"]
fn process_without_io_uring_serves_the_keys_of_all_shards() {
    let cluster = Cluster::start(&[]);
    let proxied = Proxied::in_front_of(cluster, &["--io-uring", "no"]);
    check_commands(&proxied);
    proxied.process.unwrap().wait_for_log("(shards: 3)");
}

#[test]
#[ignore = "needs Redis and Valkey"]
fn process_serves_clusters_of_redis_and_valkey() {
    with_each_peer(|program| {
        let cluster = Cluster::start_program(program, &["repl-diskless-sync-delay 0"]);
        check_commands(&Proxied::in_front_of(cluster, &[]));
    });
}

#[test]
fn half_closed_client_gets_replies_larger_than_the_socket_buffers() {
    let (_node, port) = lone_node(&[]);
    let value = "v".repeat(4 << 20);
    let mut stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
    stream.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
    connect(port).ok(&["SET", "key", &value]);
    stream
        .write_all(&request(&["GET", "key"]).repeat(3))
        .unwrap();
    stream.shutdown(Shutdown::Write).unwrap();
    let mut replies = String::new();
    stream.read_to_string(&mut replies).unwrap();
    assert!(replies == format!("${}\r\n{value}\r\n", value.len()).repeat(3));
}

#[test]
fn clients_need_their_own_login_whereas_the_topology_needs_none_in_a_node() {
    let (node, port) = lone_node(&[
        "requirepass secret",
        "user reader on >reading ~* +get",
        "user watcher on >watching +cluster|shards +cluster|info",
    ]);
    let host = format!("redis://watcher:watching@localhost:{}", node.port);
    let process = ProxyProcess::start(&host, &[]);
    for port in [port, process.port] {
        let mut client = connect(port);
        assert_contains!(client.text(&["GET", "key"]), "-NOAUTH");
        assert_contains!(client.text(&["AUTH", "wrong"]), "-WRONGPASS");
        client.ok(&["AUTH", "secret"]);
        client.ok(&["SET", "key", "value"]);
        client.ok(&["AUTH", "reader", "reading"]);
        assert_eq!(client.text(&["GET", "key"]), "value");
        assert_contains!(client.text(&["SET", "key", "other"]), "-NOPERM");
    }
    let without_login = ProxyProcess::start(&node.address(), &[]);
    without_login.wait_for_log("NOAUTH");
}

#[test]
fn process_with_a_user_but_no_password_logs_in_as_that_user() {
    let (node, _) = lone_node(&[
        "requirepass secret",
        "user watcher on nopass +cluster|shards +cluster|info",
        "user guarded on >guarding +cluster|shards +cluster|info",
    ]);
    for (user, line) in [("watcher", "(shards: 1)"), ("guarded", "WRONGPASS")] {
        ProxyProcess::start(&node.address(), &["--user", user]).wait_for_log(line);
    }
}

#[test]
fn topology_queries_in_a_node_ignore_renamed_commands_and_are_not_counted() {
    let port = free_port();
    let line = format!("proxy-port {port}");
    let node = Node::start(shoal(), &[&line, "rename-command CLUSTER HIDDEN"]);
    node.ok(&["HIDDEN", "ADDSLOTSRANGE", "0", "16383"]);
    node.ok(&["CONFIG", "RESETSTAT"]);
    let mut client = connect(port);
    client.ok(&["SET", "key", "value"]);
    assert_eq!(client.text(&["DBSIZE"]), "1");
    let statistics = node.text(&["INFO", "commandstats"]);
    assert!(!statistics.contains("cmdstat_cluster"), "{statistics}");
}

#[test]
fn config_set_applies_to_the_running_proxy() {
    let (node, port) = lone_node(&[]);
    let (mut admin, value) = (node.client(), "v".repeat(600_000));
    let mut client = connect(port);
    client.ok(&["SET", "key", &value]);

    admin.ok(&["CONFIG", "SET", "bind", "127.0.0.1 -127.0.0.2"]);
    assert_eq!(connect(port).text(&["PING"]), "PONG");
    if cfg!(target_os = "linux") {
        let mut moved = Client::over(TcpStream::connect(("127.0.0.2", port)).unwrap());
        assert_eq!(moved.text(&["PING"]), "PONG");
    }

    admin.ok(&["CONFIG", "SET", "maxclients", "1"]);
    assert_eq!(
        text_of(&connect(port).receive()),
        "-ERR max number of clients reached"
    );
    admin.ok(&["CONFIG", "SET", "maxclients", "100"]);

    admin.ok(&["CONFIG", "SET", "proxy-maxmemory", "1mb"]);
    assert_contains!(
        connect(port).text(&["SET", "key", &value]),
        "proxy-maxmemory"
    );
}

#[test]
fn burst_of_writes_above_the_memory_budget_waits_and_counts_in_the_pool() {
    let (node, port) = lone_node(&["maxmemory-rss 128mb"]);
    let write = request(&["SET", "key", &"x".repeat(1_000_000)]);
    let mut clients = Vec::from_iter((0..100).map(|_| connect(port).long_timeout()));
    std::thread::scope(|scope| {
        for client in &mut clients {
            scope.spawn(|| {
                client.send(&write);
                assert_eq!(text_of(&client.receive()), "OK");
            });
        }
    });
    assert_contains!(clients[0].text(&["INFO", "proxy"]), "proxy_evictions:0");
    wait_for("the proxy's memory in the pool", || {
        node.client().info_number("mem_pool_proxy") > 0
    });
}

#[test]
fn metrics_of_a_node_and_of_a_process_count_the_clients() {
    let (of_node, of_process) = (free_port(), free_port());
    let (node, port) = lone_node(&[&format!("metrics-port {of_node}")]);
    let process = ProxyProcess::start(
        &node.address(),
        &["--metrics-port", &of_process.to_string()],
    );
    for (port, metrics) in [(port, of_node), (process.port, of_process)] {
        let mut client = connect(port);
        client.ok(&["SET", "key", "value"]);
        wait_for("the metrics", || {
            scrape(metrics).contains("\nshoal_proxy_commands_total 1\n")
        });
        let page = scrape(metrics);
        assert_contains!(
            page,
            "# TYPE shoal_proxy_clients gauge\nshoal_proxy_clients 1\n"
        );
        assert!(!page.contains("field shoal_proxy"), "{page}");
        assert_eq!(get(metrics, "/ready").0, 200);
    }
}

#[test]
fn node_counts_the_clients_and_refusals_of_its_proxy_once() {
    let metrics = free_port();
    let (node, port) = lone_node(&[&format!("metrics-port {metrics}"), "maxclients 20"]);
    let mut admin = node.client();
    admin.ok(&["CONFIG", "RESETSTAT"]);
    let mut clients = Vec::from_iter((0..20).map(|_| connect(port)));
    for client in &mut clients {
        client.ok(&["SET", "key", "value"]);
    }
    // Each of these clients gets a link of its own.
    for client in &mut clients[..5] {
        client.ok(&["WATCH", "key"]);
    }
    for _ in 0..3 {
        assert_contains!(text_of(&connect(port).receive()), "max number of clients");
    }
    admin.wait_for_text(&["INFO", "stats"], "rejected_connections:3\r");
    admin.wait_for_text(&["INFO", "clients"], "connected_clients:21\r");
    assert_eq!(admin.info_number("total_connections_received"), 20);
    assert_eq!(clients[0].info_number("rejected_connections"), 3);
    assert_eq!(clients[0].info_number("connected_clients"), 20);
    wait_for("the limit in the metrics", || {
        let page = scrape(metrics);
        let series = "shoal_limit_acting_seconds{limit=\"maxclients\"} ";
        let seconds = page.lines().find_map(|line| line.strip_prefix(series));
        seconds.is_some_and(|seconds| seconds.parse::<f64>().unwrap() > 0.0)
    });
    assert_contains!(scrape(metrics), "\nredis_rejected_connections_total 3\n");
    let (_, report) = run_shoal(&["doctor", &node.address()]);
    assert_contains!(report, "connected clients (maxclients is 20)");

    admin.ok(&["CONFIG", "RESETSTAT"]);
    drop(clients);
    admin.wait_for_text(&["INFO", "clients"], "connected_clients:1\r");
    assert_eq!(admin.info_number("rejected_connections"), 0);
}

#[test]
fn process_without_a_cluster_is_alive_but_not_ready() {
    let metrics = free_port();
    let nowhere = free_port().to_string();
    let process = ProxyProcess::start(&nowhere, &["--metrics-port", &metrics.to_string()]);
    process.wait_for_log(&format!("cannot connect to 127.0.0.1:{nowhere}"));
    assert_eq!(
        (get(metrics, "/health").0, get(metrics, "/ready").0),
        (200, 503)
    );

    let port = process.port.to_string();
    for (option, reason) in [
        (
            "--proxy-order=any",
            "Invalid value 'any' for --proxy-order: argument(s) must be",
        ),
        ("--bind=127.0.0.1", "Address already in use. Check --port"),
    ] {
        expect_failure(
            run_shoal(&["proxy", &nowhere, "--port", &port, option]),
            reason,
        );
    }
}

/// Returns a client of the proxy whose `INCR` is waiting on the node, which has paused writes.
fn client_with_write_in_flight(admin: &mut Client, port: u16) -> Client {
    let mut client = connect(port);
    client.ok(&["SET", "key", "1"]);
    admin.ok(&["CLIENT", "PAUSE", "600000", "WRITE"]);
    client.send(&request(&["INCR", "key"]));
    admin.wait_for_text(&["INFO", "clients"], "blocked_clients:1");
    client
}

/// Sends SIGTERM with `terminate`, and expects the proxy to close only after the reply.
fn check_drain(node: &Node, port: u16, terminate: impl FnOnce()) {
    let (mut admin, mut idle) = (node.client(), connect(port));
    assert_eq!(idle.text(&["PING"]), "PONG");
    let mut busy = client_with_write_in_flight(&mut admin, port);
    terminate();
    assert!(idle.try_receive().is_none());
    assert!(Client::try_connect(port).is_none());
    admin.try_ask(&["CLIENT", "UNPAUSE"]);
    assert_eq!(text_of(&busy.receive()), "2");
    assert!(busy.try_receive().is_none());
}

#[test]
fn sigterm_lets_the_commands_in_flight_finish() {
    let (mut node, port) = lone_node(&[]);
    let mut proxy = ProxyProcess::start(&node.address(), &[]);
    check_drain(&node, proxy.port, || proxy.process.signal("TERM"));
    assert!(proxy.process.wait_for_exit().success());

    check_drain(&node, port, || node.signal("TERM"));
    node.wait_for_exit();
}

/// Sends SIGTERM with `terminate` while one worker is blocked, and another one's element is still on
/// a stalled node.
fn check_workers(node: &Node, port: u16, terminate: impl FnOnce()) {
    let mut admin = node.client();
    let [mut blocked, mut served, mut idle] = [(); 3].map(|()| connect(port));
    admin.ok(&["ACL", "SETUSER", "worker", "on", "nopass", "~*", "+@list"]);
    for (worker, key) in [(&mut blocked, "empty"), (&mut served, "jobs")] {
        worker.ok(&["AUTH", "worker", "any"]);
        worker.send(&request(&["BRPOP", key, "0"]));
    }
    assert_eq!(idle.text(&["PING"]), "PONG");
    let mut waiting = connect(port);
    waiting.send(&request(&["WAIT", "1", "0"]));
    admin.wait_for_text(&["INFO", "clients"], "blocked_clients:3");
    super::send(
        &mut admin,
        &["LPUSH jobs job", "DEBUG LOG popped", "DEBUG SLEEP 0.2"],
    );
    node.wait_for_log("popped");
    terminate();
    assert_contains!(text_of(&served.receive()), "job");
    assert!(blocked.receive().is_null());
    assert_eq!(text_of(&waiting.receive()), "0");
    assert!(
        [blocked, served, idle]
            .iter_mut()
            .all(|it| it.try_receive().is_none())
    );
}

#[test]
fn sigterm_ends_blocking_pops_with_their_replies() {
    let (node, _) = lone_node(&["enable-debug-command yes"]);
    let mut proxy = ProxyProcess::start(&node.address(), &["--shutdown-timeout", "600"]);
    check_workers(&node, proxy.port, || proxy.process.signal("TERM"));
    assert!(proxy.process.wait_for_exit().success());

    let (mut node, port) = lone_node(&["enable-debug-command yes"]);
    check_workers(&node, port, || node.signal("TERM"));
    node.wait_for_exit();
}

#[test]
fn sigterm_delivers_a_long_element_to_a_worker_that_keeps_sending() {
    let (node, _) = lone_node(&[]);
    let mut proxy = ProxyProcess::start(&node.address(), &["--shutdown-timeout", "600"]);
    let (mut admin, mut idle, job) = (node.client(), connect(proxy.port), "j".repeat(200_000));
    assert_eq!(idle.text(&["PING"]), "PONG");
    admin.number(&["LPUSH", "jobs", &job]);
    // The element exceeds the worker's receive buffer, but fits into the proxy's socket.
    let mut worker = TcpStream::connect(("127.0.0.1", proxy.port)).unwrap();
    worker.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
    worker.write_all(&request(&["BRPOP", "jobs", "0"])).unwrap();
    worker.peek(&mut [0]).unwrap();
    proxy.process.signal("TERM");
    assert!(idle.try_receive().is_none());
    worker.write_all(&request(&["PING"])).unwrap();
    let mut reply = vec![0; "*2\r\n$4\r\njobs\r\n$200000\r\n".len() + job.len()];
    worker.read_exact(&mut reply).unwrap();
    assert!(reply.ends_with(job.as_bytes()));
    assert!(proxy.process.wait_for_exit().success());
}

#[test]
fn process_gives_up_on_commands_in_flight_at_the_shutdown_timeout() {
    let (node, _) = lone_node(&[]);
    let mut proxy = ProxyProcess::start(&node.address(), &["--shutdown-timeout", "0"]);
    let mut client = client_with_write_in_flight(&mut node.client(), proxy.port);
    proxy.process.signal("INT");
    assert!(client.try_receive().is_none());
    assert!(proxy.process.wait_for_exit().success());
    assert_contains!(proxy.log(), "still waiting for replies: 1");
}

#[test]
fn proxy_port_reopens_after_a_refused_shutdown() {
    let (node, port) = lone_node(&["shutdown-on-sigterm safe"]);
    node.signal("TERM");
    node.wait_for_log("Errors trying to shut down");
    connect(port).ok(&["SET", "key", "value"]);
}

#[test]
#[cfg(feature = "jemalloc")]
fn buffers_of_the_proxy_do_not_count_as_used_memory() {
    check_exemption(false);
    check_exemption(true);
}

#[cfg(feature = "jemalloc")]
fn check_exemption(is_on_data_thread: bool) {
    let (node, port) = lone_node(&super::threads::OPTIONS);
    let (mut admin, mut client, mut other) = (node.client(), connect(port), connect(port));
    assert_eq!(client.text(&["PING"]), "PONG");
    if is_on_data_thread {
        super::threads::move_to_data_thread(&mut other, || node.log());
    }
    // Unlike the large buffer below, these come from jemalloc.
    let mut senders = Vec::from_iter((0..24).map(|_| connect(port)));
    let write = request(&["SET", "k", &"v".repeat(1 << 20)]);
    for sender in &mut senders {
        sender.send(&write[..1 << 20]);
    }
    client.send(format!("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n${}\r\n", 60 << 20).as_bytes());
    let rss = admin.info_number("used_memory_rss");
    client.send(&vec![b'v'; 40 << 20]);
    wait_for("the buffer", || {
        other.info_number("proxy_memory") > 64 << 20
    });
    // The resident size shows that the node has sampled its allocator since.
    wait_for("a sample", || {
        admin.info_number("used_memory_rss") > rss + (30 << 20)
    });
    let used = admin.info_number("used_memory");
    assert!(used < 20 << 20, "{used}");
}

#[test]
#[ignore = "needs root, for network namespaces"]
fn protected_mode_applies_to_the_address_of_the_client() {
    let netns = Namespaces::new(2);
    let (server, outside) = (netns.host(0), netns.host(1));
    // The harness reaches the node at its external address, so protected mode begins later.
    let node = Node::start_at(
        shoal(),
        server.clone(),
        6379,
        &["proxy-port 6380", "protected-mode no"],
    );
    let mut admin = node.client();
    serve_all_slots(&mut admin);
    let protected = ProxyProcess::start_at(&server, "6379", &[]);
    let open = ProxyProcess::start_at(&server, "6379", &["--protected-mode", "no"]);
    let ping = |port: u16| {
        let address = format!("{}:{port}", server.ip());
        wait_long("a connection", || outside.connect(&address)).text(&["PING"])
    };
    assert_eq!(ping(6380), "PONG");
    admin.ok(&["CONFIG", "SET", "protected-mode", "yes"]);
    assert_contains!(ping(6380), "-DENIED");
    assert_contains!(ping(protected.port), "-DENIED");
    assert_eq!(ping(open.port), "PONG");
    assert_eq!(
        server.connect("127.0.0.1:6380").unwrap().text(&["PING"]),
        "PONG"
    );

    admin.ok(&["CONFIG", "SET", "requirepass", "secret"]);
    assert_contains!(ping(6380), "-NOAUTH");
}

#[test]
fn blocked_standard_output_does_not_stop_the_proxy() {
    let ((node, _), port) = (lone_node(&[]), free_port());
    let (_reader, mut writer) = UnixStream::pair().unwrap();
    writer.set_nonblocking(true).unwrap();
    while writer.write(&[0; 4096]).is_ok() {}
    writer.set_nonblocking(false).unwrap();
    let mut command = Command::new(shoal());
    command.args(["proxy", &node.address(), "--port", &port.to_string()]);
    let _proxy = Process::spawn(command.stdout(OwnedFd::from(writer)));
    wait_for("the proxy to listen", || {
        TcpStream::connect(("127.0.0.1", port)).is_ok()
    });
    connect(port).ok(&["SET", "key", "value"]);
}
