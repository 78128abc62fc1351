//! Crash reports for fatal signals.

#![cfg(target_os = "linux")]

use std::fs;
use std::hint::black_box;
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::Command;

use shoal_server::{Builder, ProcessControl};

use crate::harness::{Server, run};

const START: &str = "BUG REPORT START";
const END: &str = "BUG REPORT END";

fn embedded(dir: &Path) -> Builder {
    let options = format!("dir {dir:?}\nbind 127.0.0.1\nlogfile log\nsave \"\"");
    Builder::parse(options).unwrap().ephemeral_ports(true)
}

#[test]
fn fatal_signal_logs_a_report_and_ends_the_process() {
    for (name, number) in [
        ("SEGV", 11),
        ("BUS", 7),
        ("FPE", 8),
        ("ILL", 4),
        ("ABRT", 6),
    ] {
        let mut server = Server::start(&[]);
        server.signal(name);
        assert_eq!(server.wait_for_exit().signal(), Some(number));
        let log = server.log();
        assert_contains!(log, &format!("crashed by signal: {number} (SIG{name})"));
        for part in [START, "sent by process", END] {
            assert_contains!(log, part);
        }
        if cfg!(target_env = "gnu") {
            assert_contains!(log, " +0x");
        }
    }
}

#[test]
fn fatal_signal_with_crash_log_disabled_logs_one_line() {
    let mut server = Server::start(&[]);
    server.ok(&["CONFIG", "SET", "crash-log-enabled", "no"]);
    server.signal("SEGV");
    assert_eq!(server.wait_for_exit().signal(), Some(11));
    let log = server.log();
    assert_contains!(log.lines().last().unwrap(), "crashed by signal: 11");
    assert!(!log.contains(START), "{log}");
}

#[test]
#[ignore = "slow"]
fn fatal_signal_ends_the_process_although_the_log_is_blocked() {
    let mut server = Server::start(&[]);
    // Opening a FIFO that has no reader blocks.
    let log = server.client().text(&["CONFIG", "GET", "logfile"]);
    let log = server.file(log.strip_prefix("logfile ").unwrap());
    fs::remove_file(&log).unwrap();
    assert!(
        run(Path::new("mkfifo"), &[log.to_str().unwrap()])
            .status
            .success()
    );
    server.signal("SEGV");
    let status = server.wait_for_exit();
    fs::remove_file(&log).unwrap();
    assert_eq!(status.signal(), Some(11));
}

#[test]
fn deliberate_abort_is_not_reported_as_a_signal() {
    let mut server = Server::start(&["--enable-debug-command", "yes"]);
    let mut client = server.client();
    client.send(b"DEBUG PANIC\r\n");
    assert_eq!(server.wait_for_exit().signal(), Some(6));
    assert!(!server.log().contains("crashed by signal"));
}

fn recurse(depth: u64) -> u64 {
    let frame = black_box([depth; 64]);
    if frame[0] == u64::MAX {
        0
    } else {
        recurse(depth + 1) + black_box(frame)[1]
    }
}

/// The test runs itself in a child process, in which the stack overflows.
#[test]
fn stack_overflow_is_reported_in_the_log_and_by_the_runtime() {
    const DIR: &str = "SHOAL_TEST_OVERFLOW_DIR";
    if let Some(dir) = std::env::var_os(DIR) {
        let control = ProcessControl::SIGNALS | ProcessControl::EXIT;
        let _node = embedded(dir.as_ref())
            .process_control(control)
            .start()
            .unwrap();
        black_box(recurse(0));
    }
    let dir = tempfile::tempdir().unwrap();
    let output = Command::new(std::env::current_exe().unwrap())
        .arg("crash::stack_overflow_is_reported")
        .env(DIR, dir.path())
        .current_dir(dir.path())
        .output()
        .unwrap();
    assert_eq!(output.status.signal(), Some(6));
    assert_contains!(
        String::from_utf8_lossy(&output.stderr),
        "has overflowed its stack"
    );
    let log = fs::read_to_string(dir.path().join("log")).unwrap();
    for part in ["crashed by signal: 11", "fault at address", END] {
        assert_contains!(log, part);
    }
}

#[test]
fn embedded_node_installs_no_handler_for_fatal_signals() {
    let dir = tempfile::tempdir().unwrap();
    let _node = embedded(dir.path()).start().unwrap();
    let status = fs::read_to_string("/proc/self/status").unwrap();
    let caught = status.lines().find_map(|line| line.strip_prefix("SigCgt:"));
    let caught = u64::from_str_radix(caught.unwrap().trim(), 16).unwrap();
    // The Rust runtime catches SIGSEGV and SIGBUS in every program, so check the other three.
    for signal in [4, 6, 8] {
        assert_eq!(caught >> (signal - 1) & 1, 0, "signal {signal}");
    }
}
