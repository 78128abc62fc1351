//! HAProxy prefers the primary's proxy, with the configuration of the manual.

use std::io::{ErrorKind, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use super::recommended::Recommended;
use crate::harness::cluster::wait_long;
use crate::harness::{Client, Process, Worker, free_port, run, tool, words};
use crate::metrics::get;
use crate::tls::Authority;

const GUIDE: &str = include_str!("../../../docs/guide/connect.md");

/// Returns the configuration of the manual, with the ports of this test.
fn configuration(port: u16, proxies: &[u16], metrics: &[u16]) -> String {
    let mut blocks = GUIDE.split("```");
    let block = blocks.find(|it| it.contains("use_backend")).unwrap();
    let mut conf = block.replacen("text", "global\nmaxconn 100", 1);
    for (index, (proxy, metrics)) in proxies.iter().zip(metrics).enumerate() {
        let documented = format!("db-{index} db-{index}.example:6380 port 9121");
        let local = format!("db-{proxy} 127.0.0.1:{proxy} port {metrics}");
        conf = conf.replace(&documented, &local);
    }
    // Each node has another port here, so the check takes it from the server's name.
    conf = conf.replace("connect port 6380", "connect port srv_name,field(2,-)");
    assert!(!conf.contains("example") && conf.contains("bind :6380"));
    conf.replace("bind :6380", &format!("bind 127.0.0.1:{port}"))
}

/// Returns a running HAProxy, and its configuration file.
fn start_haproxy(configuration: &str) -> (Process, tempfile::NamedTempFile) {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, configuration).unwrap();
    let mut command = Command::new(tool("haproxy"));
    command.args(["-db", "-q", "-f"]).arg(file.path());
    (Process::spawn(command.stdout(Stdio::null())), file)
}

#[test]
#[ignore = "needs HAProxy"]
fn haproxy_prefers_the_primary_and_falls_back_to_the_other_nodes() {
    let (mut cluster, port) = (Recommended::found(""), free_port());
    let metrics = cluster.metrics.clone();
    let _haproxy = start_haproxy(&configuration(port, &cluster.proxies, &metrics));

    // Without a failover, a replica answers only after this time.
    cluster.share("proxy-hold-timeout", "5000");
    let proxies = cluster.proxies.clone();
    let reached = || {
        let info = Client::try_connect(port)?.try_text(&["CLIENT", "INFO"])?;
        (proxies.iter()).position(|port| info.contains(&format!("laddr=127.0.0.1:{port} ")))
    };
    let wait_for_primary = |cluster: &Recommended| {
        wait_long("all new connections to reach the primary", || {
            let first = reached().filter(|it| !cluster.nodes[*it].is_replica());
            first.filter(|_| (0..10).all(|_| reached() == first))
        })
    };
    let former = wait_for_primary(&cluster);
    let mut early = Client::try_connect(port).unwrap();
    early.ok(&["SET", "key", "value"]);
    let successor = &cluster.nodes[(former + 1) % 3];
    wait_long("a planned failover", || {
        successor.text(&["CLUSTER", "FAILOVER"]);
        cluster.nodes[former].is_synced_replica()
    });
    let primary = wait_for_primary(&cluster);
    assert_eq!(early.text(&["GET", "key"]), "value");
    let replica = (primary + 1) % 3;
    assert_eq!(get(metrics[replica], "/primary").0, 503);

    let forbid_failover = |cluster: &Recommended, value| {
        for index in (0..3).filter(|it| *it != primary) {
            let set = ["CONFIG", "SET", "cluster-replica-no-failover", value];
            assert_eq!(cluster.nodes[index].text(&set), "OK");
        }
    };
    forbid_failover(&cluster, "yes");
    let mut waiting = TcpStream::connect(("127.0.0.1", port)).unwrap();
    let mut client = Client::over(waiting.try_clone().unwrap()).long_timeout();
    client.text(&["PING"]);
    cluster.nodes[primary].signal("STOP");
    let end = waiting.read(&mut [0]).map_err(|it| it.kind());
    assert!(
        matches!(end, Ok(0) | Err(ErrorKind::ConnectionReset)),
        "{end:?}"
    );
    cluster.nodes[primary].kill();
    wait_long("a replica to get connections", || {
        let reply = Client::try_connect(port)?.try_text(&["GET", "key"]);
        reply.filter(|it| it.starts_with("-CLUSTERDOWN"))
    });
    forbid_failover(&cluster, "no");
    assert_ne!(wait_for_primary(&cluster), primary);
}

/// Listens on a free port, and passes each connection to `handle` until the worker is dropped.
fn serve(mut handle: impl FnMut(TcpStream) + Send + 'static) -> (u16, Worker) {
    let listener = TcpListener::bind(("127.0.0.1", free_port())).unwrap();
    listener.set_nonblocking(true).unwrap();
    let port = listener.local_addr().unwrap().port();
    let worker = Worker::start(move |is_running| {
        while is_running() {
            let accepted = wait_long("a connection", || match listener.accept() {
                Ok((stream, _)) => Some(Some(stream)),
                Err(_) => (!is_running()).then_some(None),
            });
            accepted.into_iter().for_each(&mut handle);
        }
    });
    (port, worker)
}

#[test]
#[ignore = "needs HAProxy"]
fn haproxy_closes_the_connections_of_a_node_whose_outages_are_shorter_than_the_check_interval() {
    let mut connections = Vec::new();
    let (proxy, _proxy) = serve(move |mut stream| {
        // A health check may have closed the connection already.
        let _ = stream.write_all(b"+");
        connections.push(stream);
    });
    let flaps_since = Arc::<OnceLock<Instant>>::default();
    let since = flaps_since.clone();
    let requests = Arc::<AtomicUsize>::default();
    let answered = requests.clone();
    let (metrics, _metrics) = serve(move |mut stream| {
        stream.set_nonblocking(false).unwrap();
        let _ = stream.read(&mut [0; 100]);
        let is_down = (since.get()).is_some_and(|start| start.elapsed().as_millis() % 2300 < 800);
        let status = if is_down { "503 Down" } else { "200 OK" };
        let _ = write!(stream, "HTTP/1.0 {status}\r\n\r\n");
        answered.fetch_add(1, Ordering::Relaxed);
    });
    let port = free_port();
    let mut configuration = configuration(port, &[proxy; 3], &[metrics; 3]);
    let server = format!("    server db-{proxy} 127.0.0.1:{proxy} port {metrics}\n");
    configuration = configuration.replace(&server.repeat(3), &server);
    let _haproxy = start_haproxy(&configuration);
    let mut client = wait_long("a connection to the node", || {
        let mut client = TcpStream::connect(("127.0.0.1", port)).ok()?;
        client.read_exact(&mut [0]).ok().map(|()| client)
    });

    // Until a server has passed a check, one failure marks it as down.
    wait_long("the first checks", || requests.load(Ordering::Relaxed) >= 6);
    flaps_since.set(Instant::now()).unwrap();
    client
        .set_read_timeout(Some(Duration::from_secs(60)))
        .unwrap();
    let end = client.read(&mut [0]).map_err(|error| error.kind());
    assert!(
        matches!(end, Ok(0) | Err(ErrorKind::ConnectionReset)),
        "{end:?}"
    );
}

#[test]
#[ignore = "needs HAProxy and redis-cli"]
fn applications_move_to_tls_one_at_a_time_before_the_nodes_do() {
    let (mut cluster, authority) = (Recommended::found(""), Authority::new());
    let [plain, encrypted] = [(); 2].map(|()| free_port());
    let [ca, certificate, key] = [("ca", "crt"), ("node", "crt"), ("node", "key")]
        .map(|(name, kind)| authority.path(name, kind));
    let pem = authority.path("node", "pem");
    let joined = [&certificate, &key].map(|path| std::fs::read_to_string(path).unwrap());
    std::fs::write(&pem, joined.concat()).unwrap();
    let documented = |line: &str| {
        assert_contains!(GUIDE, &format!("`{line}`"));
        let line = line.replace(":6381", &format!("127.0.0.1:{encrypted}"));
        line.replace("/etc/haproxy/node.pem", &pem)
    };
    let original = configuration(plain, &cluster.proxies, &cluster.metrics);
    let plain_bind = format!("bind 127.0.0.1:{plain}");
    let wait_for_tls_reply = |command: &str, expected: &str| {
        let args = format!("--tls --cacert {ca} -h 127.0.0.1 -p {encrypted} {command}");
        wait_long("a reply over TLS", || {
            run(&tool("redis-cli"), &words(&args)).stdout.trim_ascii() == expected.as_bytes()
        });
    };

    let tls_bind = documented("bind :6381 ssl crt /etc/haproxy/node.pem");
    let haproxy =
        start_haproxy(&original.replace(&plain_bind, &format!("{plain_bind}\n{tls_bind}")));
    wait_for_tls_reply("set key value", "OK");
    wait_long("a reply without TLS", || {
        let reply = Client::try_connect(plain)?.try_text(&["GET", "key"]);
        reply.filter(|value| value == "value")
    });
    drop(haproxy);

    cluster.nodes.iter_mut().for_each(|node| node.terminate());
    for node in &mut cluster.nodes {
        let options = std::fs::read_to_string(node.file("redis.conf")).unwrap();
        let options = format!(
            "{options}port 0\ntls-port {}\ntls-cluster yes\ntls-replication yes\n\
             tls-ca-cert-file {ca}\ntls-cert-file {certificate}\ntls-key-file {key}\n\
             tls-auth-clients optional\n",
            node.port
        );
        std::fs::write(node.file("redis.conf"), options).unwrap();
        node.restart_without_waiting();
    }
    let _haproxy = start_haproxy(&original.replace(&plain_bind, &documented("bind :6381")));
    wait_for_tls_reply("get key", "value");
}
