//! Interaction with the OS: process title, OOM score, CPU affinity, missing features and shutdown.

#![cfg(target_os = "linux")]

use std::fs::File;
use std::path::Path;

use crate::harness::faults::start_with;
use crate::harness::{Server, run, shoal, tool, wait_for, words};

fn read(server: &Server, file: &str) -> String {
    std::fs::read_to_string(format!("/proc/{}/{file}", server.pid())).unwrap()
}

/// Returns the process title, with the program path and port replaced by placeholders.
fn title(server: &Server, program: &Path) -> String {
    let shown = read(server, "cmdline");
    let title = shown.split('\0').next().unwrap();
    title
        .replace(program.to_str().unwrap(), "PROGRAM")
        .replace(&server.port.to_string(), "PORT")
}

#[test]
#[ignore = "needs redis-server"]
fn process_title_matches_redis() {
    let real = tool("redis-server");
    let titles = |program: &Path| {
        let server = Server::start_program(program, &["--cluster-enabled", "yes"]);
        let mut client = server.client();
        let mut titles = vec![title(&server, program)];
        for template in [
            "TEST {title} {listen-addr} {port} {tls-port} {unixsocket} {config-file}",
            "{title}{port}",
            "{{title}",
            "{title}}",
            "  a ",
            "{nope}",
            "{title",
            "{title} ",
            "",
            "{title} {listen-addr} {server-mode}",
        ] {
            let answer = client.text(&["CONFIG", "SET", "proc-title-template", template]);
            titles.extend([answer, title(&server, program)]);
        }
        client.text(&["CONFIG", "SET", "bind", "127.0.0.1 ::1"]);
        titles.push(title(&server, program));
        titles
    };
    let ours = titles(&shoal());
    assert_eq!(ours.first().unwrap(), "PROGRAM 127.0.0.1:PORT [cluster]");
    assert_eq!(ours, titles(&real));
}

#[test]
fn process_title_is_unchanged_if_set_proc_title_is_disabled() {
    let server = Server::start(&["--set-proc-title", "no"]);
    assert!(read(&server, "cmdline").contains("--set-proc-title\0no\0"));
}

#[test]
#[ignore = "needs redis-server"]
fn oom_score_adj_matches_redis() {
    let real = tool("redis-server");
    let scores = |program: &Path| {
        let server = Server::start_program(program, &[]);
        let mut client = server.client();
        let mut scores = vec![read(&server, "oom_score_adj")];
        for line in [
            "CONFIG SET oom-score-adj yes oom-score-adj-values",
            "REPLICAOF 127.0.0.1 1",
            "REPLICAOF NO ONE",
            "CONFIG SET oom-score-adj absolute",
            "CONFIG SET oom-score-adj no",
        ] {
            let mut args = words(line);
            if line.ends_with("values") {
                args.push("10 20 30");
            }
            scores.extend([client.text(&args), read(&server, "oom_score_adj")]);
        }
        scores
    };
    let ours = scores(&shoal());
    assert_eq!(ours, scores(&real));
    let score = |at: usize| ours.get(at).unwrap().trim().parse::<i32>().unwrap();
    assert_eq!(
        (score(2), score(4), score(8)),
        (score(0) + 10, score(0) + 20, 10)
    );
}

#[test]
fn cpulist_options_set_thread_affinity() {
    let server = Server::start(&["--server_cpulist", "0", "--bgsave_cpulist", "0-1023"]);
    let (mut pinned, mut free) = (Vec::new(), Vec::new());
    for thread in std::fs::read_dir(format!("/proc/{}/task", server.pid())).unwrap() {
        let read = |file| std::fs::read_to_string(thread.as_ref().unwrap().path().join(file));
        let allowed = read("status").unwrap();
        let allowed = allowed
            .lines()
            .find_map(|line| line.strip_prefix("Cpus_allowed_list:"));
        let list = if allowed.unwrap().trim() == "0" {
            &mut pinned
        } else {
            &mut free
        };
        list.push(read("comm").unwrap().trim().to_owned());
    }
    assert!(pinned.contains(&"shoal".to_owned()), "{pinned:?}");
    let many = std::thread::available_parallelism().unwrap().get() > 1;
    assert_eq!(
        many,
        free.contains(&"shoal-snapshot".to_owned()),
        "{free:?}"
    );
}

#[test]
#[ignore = "slow"]
fn persistence_works_without_directory_fsync() {
    let args = ["--cluster-enabled yes --appendonly yes"];
    let mut server = start_with("NO_DIRECTORY_FSYNC", &args);
    server.wait_until_ready();
    let mut client = server.client();
    for (args, answer) in [
        (&["CLUSTER", "ADDSLOTSRANGE", "0", "16383"][..], "OK"),
        (&["CLUSTER", "BUMPEPOCH"], "BUMPED 1"),
        (&["CLUSTER", "SAVECONFIG"], "OK"),
        (&["SAVE"], "OK"),
    ] {
        assert_eq!(client.text(args), answer, "{args:?}");
    }
    client.wait_for_reply(&["SET", "k", "v"], "OK");
    server.terminate();
    server.restart();
    server.client().wait_for_reply(&["GET", "k"], "v");
}

#[test]
fn bind_skips_ipv6_addresses_if_ipv6_is_unavailable() {
    let args = ["--cluster-enabled yes --bind ::1 127.0.0.1"];
    let mut server = start_with("NO_IPV6", &args);
    server.wait_until_ready();
    assert!(
        server
            .log()
            .contains(&format!("socket ::1:{}", server.port))
    );
    let mut client = server.client();
    let mut set = |addresses| client.text(&["CONFIG", "SET", "bind", addresses]);
    assert_eq!(set("127.0.0.1 ::1 -::*"), "OK");
    assert!(
        set("::1").contains("Failed to bind"),
        "binding should fail if no address remains"
    );
}

#[test]
fn sigterm_exits_during_slow_dns_lookup() {
    let args = ["--cluster-enabled yes"];
    let mut server = start_with("SLOW_DNS", &args);
    server.wait_until_ready();
    let mut client = server.client();
    client.text(&["CLUSTER", "ADDSLOTSRANGE", "0", "16383"]);
    client.wait_for_reply(&["SET", "k", "v"], "OK");
    client.send(b"MIGRATE slow.test 6379 k 0 60000\r\n");
    let began = server.file("looking-up");
    wait_for("the name to be looked up", || began.exists());
    server.terminate();
}

#[test]
fn node_keeps_its_id_when_restarted_right_after_its_last_shutdown_log_line() {
    let mut server = Server::start_node(&[]);
    let id = server.client().text(&["CLUSTER", "MYID"]);
    server.signal("TERM");
    server.wait_for_log("bye bye");
    server.restart();
    assert_eq!(server.client().text(&["CLUSTER", "MYID"]), id);
}

#[test]
fn startup_waits_for_nodes_conf_lock() {
    let mut server = Server::start_node(&[]);
    server.kill();
    let nodes = File::open(server.file("nodes.conf")).unwrap();
    nodes.lock().unwrap();
    server.restart_without_waiting();
    server.wait_for_log("waiting up to 5 s");
    drop(nodes);
    server.wait_until_ready();
}

#[test]
fn sentinel_mode_fails_with_hint_to_use_redis_sentinel() {
    for args in [
        &["--sentinel"][..],
        &["/etc/sentinel.conf", "--sentinel", "--port", "1"],
        &["--sentinel monitor mymaster 127.0.0.1 6379 2"],
    ] {
        let output = run(&shoal(), args);
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(1));
        assert_contains!(stderr, "Run the redis-sentinel of Redis");
    }
}

/// Returns the field names of `INFO everything`, in order.
fn fields(server: &Server) -> Vec<String> {
    let info = server.client().text(&["INFO", "everything"]);
    let names = info.lines().filter_map(|line| line.split_once(':'));
    let names = names.map(|(name, _)| name.to_owned());
    // Per-command and per-error fields depend on the commands run so far.
    let counters = ["cmdstat_", "errorstat_", "latency_percentiles_"];
    let counts = |name: &String| counters.iter().any(|counter| name.starts_with(counter));
    names.filter(|name| !counts(name)).collect()
}

#[test]
#[ignore = "needs redis-server"]
fn info_has_all_redis_fields_in_same_order() {
    let real = tool("redis-server");
    let args = ["--repl-diskless-sync-delay", "0", "--appendonly", "yes"];
    let primary = Server::start_program(&real, &args);
    let port = primary.port.to_string();
    for args in [
        &["--appendonly", "yes"][..],
        &["--cluster-enabled", "yes"],
        &[
            "--replicaof",
            "127.0.0.1",
            &port,
            "--min-replicas-to-write",
            "1",
        ],
    ] {
        let shown = |program: &Path| {
            let server = Server::start_program(program, args);
            if args.contains(&"--replicaof") {
                let is_up = |info: &str| info.contains("master_link_status:up");
                server.client().wait_until(&["INFO", "replication"], is_up);
            }
            fields(&server)
        };
        let (theirs, mut ours) = (shown(&real), shown(&shoal()));
        ours.retain(|name| theirs.contains(name));
        assert_eq!(ours, theirs, "{args:?}");
    }
}

#[test]
fn long_final_save_extends_the_stop_timeout_of_systemd() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("notify");
    let systemd = std::os::unix::net::UnixDatagram::bind(&path).unwrap();
    systemd.set_nonblocking(true).unwrap();
    let options = "--supervised systemd --rdb-key-save-delay 1000000";
    let mut command = crate::harness::shoal_command(&words(options));
    command.env("NOTIFY_SOCKET", &path);
    let mut server = shoal_testkit::Server::launch(command, &[]);
    server.wait_until_ready();
    let mut client = server.client();
    for key in 0..600 {
        client.ok(&["SET", &key.to_string(), "value"]);
    }
    server.signal("TERM");
    wait_for("an extension", || {
        let mut message = [0; 256];
        systemd.recv(&mut message).is_ok() && message.starts_with(b"EXTEND_TIMEOUT_USEC=")
    });
}

#[test]
fn automatic_budget_is_below_the_memory_of_the_machine() {
    let server = Server::start(&[]);
    let mut client = server.client();
    let machine = client.info_number("total_system_memory");
    assert!((1..=machine).contains(&client.info_number("maxmemory_rss")));
}
