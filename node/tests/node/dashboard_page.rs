//! The dashboard of `shoal local` in a real browser, while a primary is killed.

#![allow(clippy::print_stdout, reason = "prints measurements")]

use crate::harness::cluster::run_to_end;
use crate::harness::javascript::javascript;
use crate::harness::{Client, free_ports, tool, wait_for};
use crate::local;

#[test]
fn browser_shows_failover_and_runs_simulation() {
    let Some(browser) = tool("chromium") else {
        return;
    };
    let Some(mut command) = javascript("dashboard.cjs", "playwright-core") else {
        return;
    };
    let (first, home) = (free_ports(6), tempfile::tempdir().unwrap());
    let (_local, mut lines) = local::start(first, home.path());
    let url = lines.by_ref().map(Result::unwrap).find_map(|line| {
        let (_, address) = line.split_once("http://")?;
        Some(format!("http://{address}"))
    });
    // Keep draining the output, or the process would block on a full pipe.
    std::thread::spawn(move || lines.count());
    let mut client = wait_for("the first node", || Client::try_connect(first));
    let pid = client.info("process_id");

    command.arg(browser).arg(url.unwrap()).arg(pid);
    command.arg(format!("127.0.0.1:{first}"));
    let (succeeded, text) = run_to_end(command);
    assert!(succeeded && text.trim_end().ends_with("ok"), "{text}");
    println!("{text}");
}
