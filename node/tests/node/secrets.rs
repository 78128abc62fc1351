//! Passwords stay out of error messages and the process list.

use crate::harness::{Process, Server, free_port, run_shoal, shoal_command, wait_for, words};

const SECRET: &str = "hunter";

#[track_caller]
fn assert_fails_without_secret(args: &[&str]) {
    let (succeeded, output) = run_shoal(args);
    assert!(!succeeded && !output.is_empty(), "{args:?}: {output}");
    assert!(!output.contains(SECRET), "{args:?}: {output}");
}

#[test]
fn invalid_line_is_reported_without_its_secret() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("redis.conf");
    for line in [
        "requirepass hunter two",
        "requirepass \"hunter",
        "requirepas hunter",
        "requirepass=hunter",
        "requirepasshunter two",
        "hunter",
        "cluster-auth-secret hunter two",
        "user app on hunter",
        "user app on <hunter",
        "user app on >hunter bogus",
        "rename-command nothing hunter",
        "sentinel auth-pass mymaster hunter",
        "port 1 requirepass hunter",
    ] {
        std::fs::write(&path, line).unwrap();
        assert_fails_without_secret(&[path.to_str().unwrap()]);
    }
    for line in ["--port --requirepass hunter", "--port 1 -a hunter"] {
        assert_fails_without_secret(&words(line));
    }
}

#[test]
fn invalid_url_is_reported_without_its_password() {
    for line in [
        "ping redis://app:hunter@127.0.0.1:port",
        "ping app:hunter@127.0.0.1:port",
        "doctor redis://127.0.0.1:1?password=hunter",
        "import redis://:hunter@127.0.0.1:1/3 127.0.0.1:1",
        "rebalance 127.0.0.1:1 redis://hunter@127.0.0.1:1",
        "apply redis://hunter@127.0.0.1:1",
        "redis://app:hunter@127.0.0.1:1",
    ] {
        assert_fails_without_secret(&words(line));
    }
}

#[test]
#[cfg(target_os = "linux")]
fn process_list_shows_no_password() {
    let command_line = |pid: u32| std::fs::read_to_string(format!("/proc/{pid}/cmdline")).unwrap();
    let server = Server::start(&["--set-proc-title", "no", "--requirepass", SECRET]);
    assert!(!command_line(server.pid()).contains(SECRET));
    // Nothing listens on this port, so each command keeps waiting.
    let address = format!("127.0.0.1:{}", free_port());
    for login in [
        format!("{address} -a {SECRET}"),
        format!("{address} -a{SECRET}"),
        format!("--pass={SECRET} {address}"),
        format!("redis://app:{SECRET}@{address}"),
    ] {
        let line = format!("ping --wait 600 {login}");
        let process = Process::piped(&mut shoal_command(&words(&line)));
        let shown = wait_for("the hidden arguments", || {
            Some(command_line(process.id())).filter(|shown| shown.ends_with("...\0"))
        });
        assert!(shown.contains("ping") && !shown.contains(SECRET), "{shown}");
    }
}
