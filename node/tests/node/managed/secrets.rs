//! Marked passwords, keys and values appear only where they belong.

use std::path::{Path, PathBuf};
use std::process::Command;

use super::SECRET;
use super::recommended::Recommended;
use crate::harness::cluster::{Node, run_to_end, wait_long};
use crate::harness::{Client, Process, Server, free_port, mode_of, shoal_command, wait_for, words};

const ADMIN_PASSWORD: &str = "marked-password-of-admin";
const APP_PASSWORD: &str = "marked-password-of-app";
const PASSWORDS: [&str; 2] = ["marked-password", SECRET];
const DATA: [&str; 2] = ["marked-key", "marked-value"];

#[track_caller]
fn assert_omits(place: &str, text: &str, marks: &[&str]) {
    for line in text.lines() {
        let is_marked = marks.iter().any(|mark| line.contains(mark));
        assert!(!is_marked, "{place} has a secret: {line}");
    }
}

#[track_caller]
fn assert_unmarked(place: &str, text: &str) {
    assert_omits(place, text, &[PASSWORDS, DATA].concat());
}

/// Returns a subcommand that runs in `directory`, and logs in as the administrator.
fn tool(directory: &Path, line: &str) -> Command {
    let mut command = shoal_command(&words(line));
    command.current_dir(directory);
    command.env("XDG_STATE_HOME", directory.join("state"));
    command.env("REDISCLI_AUTH", ADMIN_PASSWORD);
    command
}

/// Runs a subcommand, checks its output, and returns it.
#[track_caller]
fn run_unmarked(command: Command) -> (bool, String) {
    let name = format!("{:?}", command.get_args());
    let (succeeded, output) = run_to_end(command);
    assert!(!output.is_empty(), "{name} printed nothing");
    assert_unmarked(&name, &output);
    (succeeded, output)
}

fn files_below(directory: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in std::fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            files.extend(files_below(&path));
        } else {
            files.push(path);
        }
    }
    files
}

/// Checks that only its owner can use a file, and that it has no password. Returns its text.
#[track_caller]
fn read_private(file: &Path) -> String {
    let name = file.display().to_string();
    assert_eq!(mode_of(file) & 0o077, 0, "others can use {name}");
    let text = String::from_utf8_lossy_owned(std::fs::read(file).unwrap());
    assert_omits(&name, &text, &PASSWORDS);
    text
}

fn log_in(port: u16, user: &str, password: &str) -> Client {
    wait_long("a login", || {
        let mut client = Client::try_connect(port)?.long_timeout();
        (client.try_text(&["AUTH", user, password])? == "OK").then_some(client)
    })
}

/// Gives the cluster its passwords as the guide does, and checks the plans.
fn apply_passwords(directory: &Path, node: &Node) {
    let file = format!("requirepass {ADMIN_PASSWORD}\nuser app on >{APP_PASSWORD} ~* &* +@all\n");
    std::fs::write(directory.join("shoal.conf"), file).unwrap();
    let apply = |option: &str| {
        let line = format!("apply shoal.conf {} --partial {option}", node.address());
        let mut command = tool(directory, &line);
        command.env_remove("REDISCLI_AUTH");
        command.env("SHOAL_CLUSTER_SECRET", SECRET);
        run_unmarked(command)
    };
    assert_contains!(apply("--dry-run").1, "password");
    wait_long("the file to apply", || apply("--yes").0);
}

/// Sends marked data in commands that succeed, and in those whose failure a node may log.
fn send_marked_commands(port: u16) {
    let mut client = log_in(port, "app", APP_PASSWORD);
    client.wait_for_reply(&["SET", "marked-key", "marked-value"], "OK");
    let failures = [
        "LPUSH marked-key marked-value",
        "RESTORE marked-key-2 0 marked-value",
        "EVAL error(KEYS[1]..ARGV[1]) 1 marked-key marked-value",
        "AUTH app marked-password-with-a-typo",
        "AUTH marked-password-as-a-name x",
    ];
    for command in failures {
        let reply = client.text(&words(command));
        assert!(reply.starts_with('-'), "{command}: {reply}");
    }
    client.send(b"*3\r\n$3\r\nSET\r\n$10\r\nmarked-key\r\nmarked-value\r\n");
    assert!(client.receive().as_error().is_some());
}

#[test]
fn recommended_cluster_keeps_secrets_out_of_logs_plans_backups_and_shared_files() {
    let mut cluster = Recommended::found_with("", "loglevel debug\naudit-log audit.log");
    let home = tempfile::tempdir().unwrap();
    apply_passwords(home.path(), &cluster.nodes[0]);
    for port in &cluster.proxies {
        send_marked_commands(*port);
    }
    let address = cluster.nodes[0].address();
    let run = |line: &str| run_unmarked(tool(home.path(), line));
    wait_long("a backup", || {
        run(&format!("backup {address} backups --keep 1 --yes")).0
    });
    run(&format!("doctor {address}"));
    run(&format!("top --once {address}"));
    run(&format!("failover {address} --dry-run"));
    run(&format!("shard {address} --shards 2 --dry-run"));
    let target = Server::start(&["--requirepass", ADMIN_PASSWORD]);
    let backups = std::fs::read_dir(home.path().join("backups")).unwrap();
    let newest = backups.map(|entry| entry.unwrap().path()).max().unwrap();
    let restore = format!("restore {} {}", newest.display(), target.address());
    let (succeeded, output) = run(&format!("{restore} --users --options --yes"));
    assert!(succeeded, "{output}");

    let backup = files_below(&home.path().join("backups"));
    let texts = Vec::from_iter(backup.iter().map(|file| read_private(file)));
    assert!(texts.iter().any(|text| text.contains("marked-value")));

    for node in &cluster.nodes {
        log_in(node.port, "default", ADMIN_PASSWORD).wait_for_reply(&["SAVE"], "OK");
    }
    for node in &mut cluster.nodes {
        node.kill();
        assert_unmarked("the log", &node.log());
        // The test has written the configuration file, and the log has no secret to protect.
        let exempt = [node.file("redis.conf"), node.file("log.txt")];
        let mut files = files_below(node.home.path());
        files.retain(|file| !exempt.contains(file));
        assert!(files.contains(&node.file("dump.rdb")), "{files:?}");
        for file in files {
            read_private(&file);
        }
    }
}

#[test]
fn errors_in_files_and_arguments_omit_passwords() {
    let home = tempfile::tempdir().unwrap();
    let lines = [
        "requirepas marked-password",
        "requirepass marked-password extra",
        "requirepass \"marked-password",
        "masterauth marked-password extra",
        "user app on >marked-password +no-such-command",
        "user app on marked-password",
        "cluster-auth-secret marked-password extra",
        "cluster-seeds redis://:marked-password@127.0.0.1:1",
    ];
    for line in lines {
        std::fs::write(home.path().join("bad.conf"), format!("{line}\n")).unwrap();
        let start = format!("bad.conf --port {}", free_port());
        for command in [&start, "apply bad.conf --partial"] {
            let (succeeded, output) = run_unmarked(tool(home.path(), command));
            assert!(!succeeded, "{line}: {output}");
        }
    }
    let closed = format!("redis://app:marked-password@127.0.0.1:{}", free_port());
    let urls = [
        "redis://app:marked-password@127.0.0.1:port",
        "redis://app:marked-password@127.0.0.1:1/database",
        "http://app:marked-password@127.0.0.1:1",
        &closed,
    ];
    for url in urls {
        let commands = [
            format!("ping {url}"),
            format!("backup {url} backup --yes"),
            format!("import {url} {url} --check"),
            format!("doctor {closed} --no-such-option {url}"),
        ];
        for command in commands {
            let (succeeded, output) = run_unmarked(tool(home.path(), &command));
            assert!(!succeeded, "{command}: {output}");
        }
    }
}

#[test]
#[cfg(target_os = "linux")]
fn running_tools_keep_passwords_and_archives_private() {
    let is_hidden = |id: u32| {
        let arguments = std::fs::read_to_string(format!("/proc/{id}/cmdline")).unwrap();
        arguments.contains("shoal") && !arguments.contains("marked-password")
    };
    let options = format!("--requirepass {ADMIN_PASSWORD} --repl-diskless-sync-delay 0");
    let server = Server::start(&words(&options));
    assert!(is_hidden(server.pid()));
    log_in(server.port, "default", ADMIN_PASSWORD).ok(&["SET", "marked-key", "marked-value"]);

    let home = tempfile::tempdir().unwrap();
    let address = server.address();
    let url = format!("redis://:{ADMIN_PASSWORD}@{address}");
    let lines = [
        format!(
            "dashboard {address} -a {ADMIN_PASSWORD} --listen {}",
            free_port()
        ),
        format!("backup {url} archive --follow --yes"),
    ];
    let mut processes = lines.map(|line| {
        let mut command = tool(home.path(), &line);
        command.env_remove("REDISCLI_AUTH");
        let log = tempfile::NamedTempFile::new().unwrap();
        command.stdout(log.as_file().try_clone().unwrap());
        command.stderr(log.as_file().try_clone().unwrap());
        (Process::spawn(&mut command), log)
    });
    for ((process, log), ready) in processes.iter_mut().zip(["http://", "is restorable"]) {
        let output = || std::fs::read_to_string(log.path()).unwrap();
        wait_for(ready, || output().contains(ready));
        assert!(is_hidden(process.id()), "{}", output());
        process.signal("TERM");
        process.wait_for_exit();
        assert_unmarked("the output", &output());
    }
    let archive = files_below(&home.path().join("archive"));
    assert!(!archive.is_empty());
    for file in archive {
        read_private(&file);
    }
}
