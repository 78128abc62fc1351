//! What a newcomer does first: `shoal local`, its page in a browser, and a primary that is killed from another terminal.

#![allow(clippy::print_stdout, reason = "prints measurements")]

use crate::harness::cluster::run_to_end;
use crate::harness::javascript::javascript;
use crate::harness::{Client, free_ports, tool, wait_for};
use crate::local;

#[test]
fn a_failover_can_be_watched_and_rehearsed_in_a_browser() {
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
    // It goes on to tell what happens, and waits if nobody reads that.
    std::thread::spawn(move || lines.count());
    let mut client = wait_for("the first node", || Client::try_connect(first));
    let pid = client.info("process_id");

    command.arg(browser).arg(url.unwrap()).arg(pid);
    command.arg(format!("127.0.0.1:{first}"));
    let (succeeded, text) = run_to_end(command);
    assert!(succeeded && text.trim_end().ends_with("ok"), "{text}");
    println!("{text}");
}
