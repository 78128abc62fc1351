//! `shoal local`, which runs a cluster on one machine.

#![allow(clippy::print_stdout, reason = "prints measurements")]

use std::io::{BufRead, BufReader, Lines, Write};
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Stdio};
use std::sync::mpsc;
use std::time::{Duration, Instant};

use crate::harness::{Client, WAIT_TIMEOUT, free_ports, redis_cli, send_signal, shoal, wait_for};

/// Limit on the startup time. The goal is three seconds for a release build on an idle machine; the
/// margin allows for debug builds and concurrent tests.
const READY_MAX: Duration = Duration::from_secs(if cfg!(debug_assertions) { 12 } else { 6 });

/// A `shoal local` process that is terminated on drop.
pub(crate) struct Local(pub(crate) Child);

impl Local {
    /// Sends SIGINT, and expects a successful exit.
    pub(crate) fn interrupt(mut self) {
        send_signal(self.0.id(), "-INT");
        let status = wait_for("the end", || self.0.try_wait().unwrap());
        assert!(status.success(), "{status}");
    }
}

impl Drop for Local {
    fn drop(&mut self) {
        if let Ok(None) = self.0.try_wait() {
            // Send SIGTERM, because SIGKILL would leave the nodes that `shoal local` started
            // running.
            send_signal(self.0.id(), "-TERM");
            let _ = self.0.wait();
        }
    }
}

/// A process that is killed on drop.
struct KillOnDrop(Child);

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Starts a six-node cluster on ports from `first`. Returns the process and its output lines.
pub(crate) fn start(first: u16, home: &Path) -> (Local, Lines<BufReader<ChildStdout>>) {
    let mut child = Command::new(shoal())
        .args(["local", "--base-port", &first.to_string(), "--dir"])
        .arg(home)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let lines = BufReader::new(child.stdout.take().unwrap()).lines();
    (Local(child), lines)
}

#[test]
fn cluster_starts_within_time_limit_and_stops_on_sigint() {
    let (first, home) = (free_ports(6), tempfile::tempdir().unwrap());
    let started = Instant::now();
    let (local, mut lines) = start(first, home.path());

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

    let output: Vec<String> = lines
        .by_ref()
        .map(Result::unwrap)
        .take_while(|line| !line.starts_with("Ctrl-C"))
        .collect();
    let connect = format!("Connect with:  redis-cli -c -p {first}");
    assert!(output.contains(&connect), "{output:#?}");
    for (args, expected) in [
        (&["-c", "SET", "user:1", "Alice"], "OK"),
        (&["-c", "SET", "user:2", "Bob"], "OK"),
    ] {
        if let Some(answer) = redis_cli(first, args) {
            assert_eq!(answer, expected);
        }
    }

    local.interrupt();
    for port in ports {
        assert!(Client::try_connect(port).is_none(), "{port} still accepts");
    }
}

/// The console also reports the resulting failovers.
#[test]
fn interactive_console_of_a_local_cluster_can_kill_and_restart_nodes() {
    let (first, home) = (free_ports(6), tempfile::tempdir().unwrap());
    let (mut local, lines) = start(first, home.path());
    let (sender, output) = mpsc::channel();
    std::thread::spawn(move || {
        lines
            .map_while(Result::ok)
            .try_for_each(|line| sender.send(line))
    });
    let wait = |part: &str| loop {
        let line = output.recv_timeout(WAIT_TIMEOUT * 2);
        let line = line.unwrap_or_else(|error| panic!("{part}: {error}"));
        if line.contains(part) {
            return line;
        }
    };
    let mut typed = local.0.stdin.take().unwrap();
    wait("Ctrl-C");

    writeln!(typed, "k {first}").unwrap();
    wait(&format!("{first} exited: "));
    let report = wait(&format!(" took over from {first} after "));
    assert_contains!(report, "; slots 0-5460 were unavailable for ");

    let conf = home.path().join(first.to_string()).join("redis.conf");
    let _by_hand = KillOnDrop(Command::new(shoal()).arg(conf).spawn().unwrap());
    let mut again = wait_for("the node", || Client::try_connect(first));
    again.wait_until(&["CLUSTER", "INFO"], |info| {
        info.contains("cluster_state:ok") && info.contains("cluster_known_nodes:6")
    });

    // The console command `e` shuts the primary down gracefully, which promotes its replica first.
    let second = first + 1;
    writeln!(typed, "e {second}").unwrap();
    wait(&format!("{second} exited: exit status: 0"));
    wait(&format!(" took over from {second} after 0."));
    writeln!(typed, "r {second}\n").unwrap();
    wait(&format!("{second} is running again"));
    wait("ops/sec");
    wait(&format!("  {second} "));
    writeln!(typed, "q").unwrap();
    let status = wait_for("the end", || local.0.try_wait().unwrap());
    assert!(status.success(), "{status}");
}
