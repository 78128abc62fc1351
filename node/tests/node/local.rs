//! `shoal local`, which runs a cluster on one machine.

#![allow(clippy::print_stdout, reason = "prints measurements")]

mod readme;
mod recommended;
mod stopping;

use std::time::{Duration, Instant};

use crate::harness::load::ClusterClient;
use crate::harness::local::Local;
use crate::harness::{Client, Process, free_ports, shoal_command, wait_for};

/// Limit on the startup time. The goal is three seconds for a release build on an idle machine; the
/// margin allows for debug builds and concurrent tests.
const READY_MAX: Duration = Duration::from_secs(if cfg!(debug_assertions) { 12 } else { 6 });

#[test]
fn cluster_starts_within_time_limit_and_stops_on_sigint() {
    let (first, home) = (free_ports(6), tempfile::tempdir().unwrap());
    // The proxy's default port is in use, by this listener or by another program.
    let _taken = std::net::TcpListener::bind("127.0.0.1:7979");
    let started = Instant::now();
    let local = Local::start(first, home.path(), &[]);

    let ports = first..first + 6;
    for port in ports.clone() {
        let mut client = wait_for("a node", || Client::try_connect(port));
        client.wait_until(&["CLUSTER", "INFO"], |info| {
            info.contains("cluster_state:ok") && info.contains("cluster_known_nodes:6")
        });
    }
    let took = started.elapsed();
    println!("cluster_state:ok on six nodes after {took:?}");
    assert!(took < READY_MAX, "{took:?}");

    let output = local.lines_until("Ctrl-C");
    let connect = format!("Connect with:  redis-cli -c -p {first}");
    assert!(output.contains(&connect), "{output:#?}");
    let mut client = ClusterClient::new(vec![format!("127.0.0.1:{first}")]);
    for key in ["user:1", "user:2"] {
        assert_eq!(client.text(&["SET", key, "Alice"]), "OK");
    }

    let line = output
        .iter()
        .find_map(|line| line.strip_prefix("Proxy:         port "));
    let proxy = line.unwrap().split(',').next().unwrap().parse().unwrap();
    let mut client = Client::try_connect(proxy).unwrap();
    for key in ["user:1", "user:2"] {
        assert_eq!(client.text(&["GET", key]), "Alice");
    }

    local.interrupt();
    for port in ports {
        assert!(Client::try_connect(port).is_none(), "{port} still accepts");
    }
}

/// The console also reports the resulting failovers.
#[test]
#[ignore = "slow"]
fn interactive_console_of_a_local_cluster_can_kill_and_restart_nodes() {
    let (first, home) = (free_ports(6), tempfile::tempdir().unwrap());
    let mut local = Local::start(first, home.path(), &[]);
    local.wait_for("Ctrl-C");

    local.process.enter(&format!("k {first}"));
    local.wait_for(&format!("{first} exited: "));
    let report = local.wait_for(&format!(" took over from {first} after "));
    assert_contains!(report, "; slots 0-5460 were unavailable for ");

    let conf = home.path().join(first.to_string()).join("redis.conf");
    let _by_hand = Process::spawn(shoal_command(&[]).arg(conf));
    let mut again = wait_for("the node", || Client::try_connect(first));
    again.wait_until(&["CLUSTER", "INFO"], |info| {
        info.contains("cluster_state:ok") && info.contains("cluster_known_nodes:6")
    });

    // The console command `e` shuts the primary down gracefully, which promotes its replica first.
    let second = first + 1;
    local.process.enter(&format!("e {second}"));
    local.wait_for(&format!("{second} exited: exit status: 0"));
    local.wait_for(&format!(" took over from {second} after 0."));
    local.process.enter(&format!("r {second}\n"));
    local.wait_for(&format!("{second} is running again"));
    local.wait_for("ops/sec");
    local.wait_for(&format!("  {second} "));
    local.process.enter("q");
    let status = local.process.wait_for_exit();
    assert!(status.success(), "{status}");
}
