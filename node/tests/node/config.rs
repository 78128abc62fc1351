//! redis.conf and `CONFIG`, compared with Redis, including their error messages.

use std::collections::BTreeMap;
use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use crate::harness::{Server, mode_of, peers, run, shoal, tool, words};
use shoal_resp::Frame;

const INVALID_COMMAND_LINES: &[&str] = &[
    "--port",
    "--port 6379 6380",
    "--port x",
    "--port 70000",
    "--dir /nonexistent",
    "--logfile /nonexistent/log",
    "--cluster-enabled yes --replicaof 127.0.0.1 1",
    "--maxmemory abc",
    "--maxclients 0",
    "--maxclients -1",
    "--unixsocketperm 999",
    "--unixsocketperm 7777",
    "--maxmemory-clients 101%",
    "--save 1",
    "--save 900 1 x",
    "--appendonly maybe",
    "--appendonly --port 1",
    "--notify-keyspace-events q",
    "--client-output-buffer-limit foo 1 1 1",
    "--client-output-buffer-limit normal 1 1",
    "--client-output-buffer-limit normal 1 x 1",
    "--oom-score-adj-values 1 2",
    "--oom-score-adj-values 1 2 3000",
    "--latency-tracking-info-percentiles 101",
    "--latency-tracking-info-percentiles x",
    "--replicaof 127.0.0.1",
    "--replicaof 127.0.0.1 70000",
    "--bind a b c d e f g h i j k l m n o p q",
    "--dbfilename a/b",
    "--appendfilename a/b",
    "--appenddirname a/b",
    "--cluster-announce-hostname a,b",
    "--proc-title-template {nope}",
    "--shutdown-on-sigint save nosave",
    "--include",
];

/// Invalid lines that may hold a secret, so that the error omits their arguments.
const INVALID_SECRET_LINES: &[&str] = &[
    "--user foo --user foo",
    "--rename-command no-such-command x",
    "--rename-command json.get x",
    "--nonsense 1",
    "--nonsense",
    "--requirepass a b",
];

/// Runs a server that must fail, and returns its standard error without the version number.
fn startup_error(program: &Path, args: &[&str]) -> String {
    let output = run(program, args);
    assert!(!output.status.success(), "{args:?} was accepted");
    let text = String::from_utf8_lossy(&output.stderr).into_owned();
    let (before, after) = text.split_once("(Redis ").unwrap_or((&text, ""));
    let after = after.split_once(')').map_or("", |(_, after)| after);
    format!("{before}{after}")
}

#[test]
#[ignore = "needs redis-server"]
fn invalid_command_line_errors_match_redis() {
    let real = tool("redis-server");
    for line in INVALID_COMMAND_LINES {
        let args = words(line);
        assert_eq!(
            startup_error(&shoal(), &args),
            startup_error(&real, &args),
            "{line}"
        );
    }
}

#[test]
#[ignore = "needs redis-server"]
fn errors_of_secret_lines_give_the_reason_of_redis() {
    let real = tool("redis-server");
    for line in INVALID_SECRET_LINES {
        let [own, expected] = [&shoal(), &real].map(|program| startup_error(program, &words(line)));
        let reason = expected
            .lines()
            .last()
            .unwrap()
            .rsplit(": ")
            .next()
            .unwrap();
        assert!(own.trim_end().ends_with(reason), "{line}: {own}");
        assert_contains!(own, "...'\n");
    }
}

#[test]
#[ignore = "needs Redis 8.8"]
fn invalid_maxmemory_policy_error_matches_redis_8() {
    let real = tool("redis-server-8.8");
    let args = ["--maxmemory-policy", "lru"];
    assert_eq!(startup_error(&shoal(), &args), startup_error(&real, &args));
}

#[test]
fn loadmodule_fails_with_error_naming_the_module() {
    let message = startup_error(&shoal(), &["--loadmodule", "/usr/lib/redisbloom.so"]);
    let reason = "Shoal does not support modules and cannot load /usr/lib/redisbloom.so;";
    assert_contains!(message, reason);
}

#[test]
#[ignore = "needs redis-server"]
fn invalid_config_file_errors_match_redis() {
    let real = tool("redis-server");
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("r.conf");
    let path = path.to_str().unwrap();
    for text in [
        "# one\n\n\tport  x \n",
        "port \"1",
        "port '1'2",
        "dbfilename \"\\xzz\" 2",
        "loglevel",
        "sanitize-dump-payload maybe",
    ] {
        std::fs::write(path, text).unwrap();
        assert_eq!(
            startup_error(&shoal(), &[path]),
            startup_error(&real, &[path]),
            "{text}"
        );
    }
    std::fs::write(path, "include /nonexistent.conf").unwrap();
    let message = |program: &Path| {
        let output = String::from_utf8_lossy(&run(program, &[path]).stdout).into_owned();
        output.split_once(" # ").map(|(_, text)| text.to_owned())
    };
    assert_eq!(message(&shoal()), message(&real));
}

pub(crate) fn all_options(server: &Server) -> BTreeMap<String, String> {
    let frame = server.client().ask(&["CONFIG", "GET", "*"]);
    pairs(&frame)
}

fn pairs(frame: &Frame) -> BTreeMap<String, String> {
    let text = |frame: &Frame| String::from_utf8_lossy(frame.as_bytes().unwrap()).into_owned();
    frame
        .as_pairs()
        .unwrap()
        .map(|(name, value)| (text(name), text(value)))
        .collect()
}

#[test]
#[ignore = "needs redis-server"]
fn option_defaults_match_redis() {
    let real = tool("redis-server");
    // Options that are not compared. Their defaults differ per process, between Redis 7.0 and 7.2,
    // or on purpose (see node/docs/differences).
    let own = [
        "activedefrag",
        "active-defrag-ignore-bytes",
        "port",
        "dir",
        "pidfile",
        "aof-disable-auto-gc",
        "maxclients",
        "propagation-error-behavior",
        "repl-diskless-load",
    ];
    let (real, ours) = (Server::start_program(&real, &[]), Server::start(&[]));
    let ours = all_options(&ours);
    let has_threads = std::env::var_os("SHOAL_IO_THREADS").is_some();
    for (name, value) in all_options(&real) {
        if !(own.contains(&name.as_str()) || has_threads && name == "io-threads") {
            assert_eq!(ours.get(&name), Some(&value), "{name}");
        }
    }
}

#[test]
#[ignore = "needs redis-server"]
fn config_set_and_get_replies_match_redis() {
    let real = tool("redis-server");
    let (real, ours) = (Server::start_program(&real, &[]), Server::start(&[]));
    let (mut real, mut ours) = (real.client(), ours.client());
    for line in [
        "maxclients",
        "nonsense 1",
        "nonsense 1 maxmemory x",
        "maxmemory 1gb",
        "maxmemory x",
        "MAXMEMORY 1 maxmemory 2",
        "databases 3",
        "databases 3 nonsense 1",
        "dbfilename x.rdb",
        "dir /tmp",
        "hash-max-ziplist-entries 5 hash-max-listpack-value 1kb",
        "slave-priority -1",
        "timeout 5 loglevel loud-but-different",
        "save 900",
        "notify-keyspace-events KEA",
        "client-output-buffer-limit normal",
        "cluster-announce-hostname a_b",
        "proto-max-bulk-len 1000",
        "maxmemory-clients 5%",
        "maxmemory-clients -1",
        "repl-timeout 0",
        "appendfsync sometimes",
    ] {
        let args = [vec!["CONFIG", "SET"], words(line)].concat();
        let (real, ours) = (real.text(&args), ours.text(&args));
        // Skip the `loglevel` error, which lists the valid levels: Redis 7.2 has more of them than
        // 7.0.
        if !line.contains("loglevel") {
            assert_eq!(ours, real, "{line}");
        }
    }
    for pattern in [
        "*max*",
        "slave-p*",
        "[hs]*-max-*",
        "?ort-nothing",
        "MAXMEMORY",
        "key-load-delay",
    ] {
        let args = ["CONFIG", "GET", pattern];
        let (real, mut ours) = (pairs(&real.ask(&args)), pairs(&ours.ask(&args)));
        // Ignore options that the installed Redis lacks.
        let newer = [
            "aof-load-corrupt-",
            "array-",
            "max-new-",
            "maxmemory-rss",
            "set-aside-",
            "prefetch-",
            "proxy-",
            "set-max-listpack",
            "slowlog-entry-",
            "stream-idmp-",
            "commandlog-",
            "cluster-slot-migration-",
            "slot-migration-",
        ];
        ours.retain(|name, _| {
            real.contains_key(name) || !newer.iter().any(|prefix| name.starts_with(prefix))
        });
        ours.remove("maxclients");
        let mut real = real;
        real.remove("maxclients");
        assert_eq!(ours, real, "{pattern}");
    }
}

#[test]
#[ignore = "needs redis-server"]
fn config_rewrite_output_matches_redis() {
    let real = tool("redis-server");
    let old = "# head\n\n\ntimeout 5\nslave-priority 7\n  # indented\nmaxmemory 100mb\nsave 5 6\nsave 7 8\nhz 20\n\n# tail\n";
    let rewritten = |program: &Path| {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("r.conf");
        std::fs::write(&path, old).unwrap();
        let server = Server::start_program(program, &[path.to_str().unwrap()]);
        let mut client = server.client();
        for line in [
            "timeout 9",
            "maxmemory 3gb",
            "requirepass p\"w",
            "save 1\x202",
            "slowlog-max-len 5",
            "repl-backlog-size 1500",
        ] {
            let args: Vec<&str> = ["CONFIG", "SET"]
                .into_iter()
                .chain(line.splitn(2, ' '))
                .collect();
            client.ok(&args);
        }
        client.ok(&["CONFIG", "REWRITE"]);
        let new = std::fs::read_to_string(&path).unwrap();
        let (kept, added) = new.split_once("# Generated by CONFIG REWRITE\n").unwrap();
        let own = |line: &&str| {
            ![
                "dir ",
                "port ",
                "user ",
                "io-threads",
                "latency-tracking-info",
            ]
            .iter()
            .any(|own| line.starts_with(own))
        };
        let mut added: Vec<String> = added.lines().filter(own).map(ToOwned::to_owned).collect();
        added.sort();
        (kept.to_owned(), added)
    };
    assert_eq!(rewritten(&shoal()), rewritten(&real));
}

#[test]
fn rewritten_and_new_files_are_private_with_any_umask() {
    let directory = tempfile::tempdir().unwrap();
    let at = |name: &str| directory.path().join(name);
    let mode = |path: &Path| mode_of(path) & 0o777;
    let write = |name: &str, text: &str, mode: u32| {
        std::fs::write(at(name), text).unwrap();
        std::fs::set_permissions(at(name), Permissions::from_mode(mode)).unwrap();
    };
    let users = at("users.acl");
    let conf = format!("appendonly yes\naclfile {}\n", users.display());
    write("redis.conf", &conf, 0o644);
    write("users.acl", "user default on nopass ~* &* +@all\n", 0o640);
    let program = shoal();
    let open = format!("#!/bin/sh\numask 0\nexec {} \"$@\"\n", program.display());
    write("open.sh", &open, 0o700);
    let server = Server::start_program(&at("open.sh"), &[at("redis.conf").to_str().unwrap()]);
    let mut client = server.client();
    for args in [&["CONFIG", "REWRITE"][..], &["ACL", "SAVE"], &["SAVE"]] {
        assert_eq!(client.text(args), "OK", "{args:?}");
    }
    assert_eq!((mode(&at("redis.conf")), mode(&users)), (0o600, 0o600));
    assert_eq!(mode(&server.file("log.txt")), 0o644);
    let home = server.home.path();
    let log = home.join("appendonlydir");
    assert_eq!(mode(&log), 0o700);
    let files = [home, &log].map(|directory| std::fs::read_dir(directory).unwrap());
    let files = files
        .into_iter()
        .flatten()
        .map(|entry| entry.unwrap().path());
    let modes: BTreeMap<_, _> = files
        .filter(|path| path.is_file() && !path.ends_with("log.txt"))
        .map(|path| (path.clone(), mode(&path)))
        .collect();
    assert!(
        modes.len() > 3 && modes.values().all(|mode| *mode == 0o600),
        "{modes:?}"
    );
}

#[test]
fn newline_in_script_log_message_is_escaped() {
    let server = Server::start(&[]);
    let forged = "x\n1:M 21 Dec 2026 09:00:00.000 # Forged";
    let script = "redis.log(redis.LOG_WARNING, ARGV[1]) return 1";
    let mut client = server.client();
    assert_eq!(client.text(&["EVAL", script, "0", forged]), "1");
    let log = server.log();
    assert_contains!(log, "x\\n1:M 21 Dec 2026");
    assert!(!log.lines().any(|line| line.starts_with("1:M")), "{log}");
}

#[test]
#[ignore = "needs Redis 7, Redis 8 and Valkey 9"]
fn node_starts_with_config_file_listing_every_redis_or_valkey_option() {
    for peer in peers() {
        let server = Server::start_program(&peer.program, &["--save", ""]);
        let options = server.client().ask(&["CONFIG", "GET", "*"]);
        let mut text = Vec::new();
        for (name, value) in options.as_pairs().unwrap() {
            let name = name.as_bytes().unwrap();
            // Skip `replicaof`, because no server accepts its empty value in a config file, and the
            // paths that the running Redis or Valkey server is using.
            if [&b"replicaof"[..], b"slaveof", b"dir", b"pidfile"].contains(&name) {
                continue;
            }
            text.extend_from_slice(name);
            text.push(b' ');
            shoal_config::quote(value.as_bytes().unwrap(), &mut text);
            text.push(b'\n');
        }
        let file = server.file("all.conf");
        std::fs::write(&file, text).unwrap();
        let node = Server::start(&[file.to_str().unwrap()]);
        assert_eq!(node.client().text(&["PING"]), "PONG", "{}", peer.name);
    }
}
