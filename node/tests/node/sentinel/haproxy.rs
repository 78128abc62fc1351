//! HAProxy finds the primary among the data ports, with the health check of the manual.

use std::process::{Command, Stdio};

use super::Deployment;
use crate::harness::cluster::wait_long;
use crate::harness::{Client, Process, free_port, tool};

/// Returns the `backend` section of the manual, without its `server` lines.
fn backend_of_the_manual() -> String {
    let lines = include_str!("../../../docs/sentinel.md").lines();
    let section = lines.skip_while(|line| *line != "backend primary");
    let settings = section.take_while(|line| !line.trim_start().starts_with("server "));
    settings.flat_map(|line| [line, "\n"]).collect()
}

/// Waits until 20 consecutive connections can write, which round-robin allows only if no node
/// other than the primary passes the check.
fn wait_until_all_connections_write(port: u16) {
    let write = |_| Client::try_connect(port)?.try_text(&["SET", "k", "v"]);
    wait_long("writes through HAProxy", || {
        (0..20).map(write).all(|it| it.as_deref() == Some("OK"))
    });
}

#[test]
#[ignore = "needs HAProxy"]
fn haproxy_sends_writes_only_to_the_primary_through_a_failover() {
    let haproxy = tool("haproxy");
    let (mut deployment, port) = (Deployment::with_arbiter(), free_port());
    let mut conf = format!(
        "global\nmaxconn 100\ndefaults\nmode tcp\ntimeout connect 10s\ntimeout client 1m\n\
         timeout server 1m\nfrontend clients\nbind 127.0.0.1:{port}\ndefault_backend primary\n{}",
        backend_of_the_manual()
    );
    for node in &deployment.nodes {
        conf += &format!("server {} {}\n", node.port, node.address());
    }
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), conf).unwrap();
    let mut command = Command::new(haproxy);
    command.args(["-db", "-q", "-f"]).arg(file.path());
    let _haproxy = Process::spawn(command.stdout(Stdio::null()));
    wait_until_all_connections_write(port);
    deployment.fail_over();
    wait_until_all_connections_write(port);
    deployment.nodes[0].restart();
    // The node closes its clients when it learns of its demotion, so each check must reconnect.
    deployment.nodes[0].wait_until_synced();
    wait_until_all_connections_write(port);
}
