//! Compares the output of redis-cli modes and redis-benchmark between Shoal and Redis, ignoring
//! values that vary between runs, such as times and sizes.

use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use crate::harness::cluster::Cluster;
use crate::harness::{Process, Server, output_text, run_with_input, shoal, tool, wait_for};

/// A redis-cli invocation, and a function that extracts the comparable part of its output.
struct Mode {
    args: &'static [&'static str],
    input: &'static str,
    compared: fn(&str) -> String,
}

const fn mode(args: &'static [&'static str], compared: fn(&str) -> String) -> Mode {
    Mode {
        args,
        input: "",
        compared,
    }
}

/// Modes that exit on their own.
const MODES: &[Mode] = &[
    mode(&["--scan", "--pattern", "user:*"], sorted),
    mode(
        &["--scan", "--count", "2", "--quoted-pattern", "\"user:1*\""],
        sorted,
    ),
    mode(&["--bigkeys"], summary),
    mode(&["--memkeys"], summary_without_numbers),
    mode(&["--hotkeys"], all),
    mode(&["--latency", "-i", "0.1"], without_numbers),
    mode(&["-3", "HGETALL", "hash"], all),
    mode(
        &["-3", "--no-raw", "ZRANGE", "zset", "0", "-1", "WITHSCORES"],
        all,
    ),
    mode(&["--no-raw", "HGETALL", "hash"], all),
    mode(&["--csv", "LRANGE", "list", "0", "-1"], all),
    mode(&["--json", "HGETALL", "hash"], all),
    mode(&["--quoted-input", "SET", "\"a\\x00b\"", "v"], all),
    mode(&["-n", "3", "DBSIZE"], all),
    mode(&["-r", "3", "-i", "0.01", "INCR", "turns"], all),
    mode(&["-d", "|", "LRANGE", "list", "0", "-1"], all),
    mode(&["-e", "LPUSH", "user:1", "x"], all),
    mode(&["--show-pushes", "no", "-3", "PING"], all),
    Mode {
        args: &["-x", "SET", "from-input"],
        input: "some text",
        compared: all,
    },
    Mode {
        args: &["-X", "here", "MSET", "a", "here", "b", "2"],
        input: "more text",
        compared: all,
    },
    Mode {
        args: &["--pipe"],
        input: "*3\r\n$3\r\nSET\r\n$1\r\np\r\n$1\r\n1\r\n*2\r\n$4\r\nINCR\r\n$1\r\np\r\n*1\r\n$4\r\nOOPS\r\n",
        compared: all,
    },
    Mode {
        args: &[],
        input: "SELECT 2\nSET k v\nGET k\nMULTI\nINCR n\nEXEC\nQUIT\n",
        compared: all,
    },
];

/// Modes that run until killed, each with the number of lines to read and a command that another
/// client sends meanwhile.
const ENDLESS: &[(Mode, usize, &[&str])] = &[
    (mode(&["--stat", "-i", "0.05"], without_numbers), 3, &[]),
    (mode(&["--lru-test", "100"], without_numbers), 1, &[]),
    (
        mode(&["--latency-history", "-i", "0.1"], without_numbers),
        2,
        &[],
    ),
    (
        mode(&["SUBSCRIBE", "news"], all),
        6,
        &["PUBLISH", "news", "hello"],
    ),
    (
        mode(&["PSUBSCRIBE", "n*"], all),
        7,
        &["PUBLISH", "news", "hello"],
    ),
    (mode(&["MONITOR"], without_numbers), 2, &["ECHO", "watched"]),
];

fn all(text: &str) -> String {
    text.to_owned()
}

fn sorted(text: &str) -> String {
    let mut lines: Vec<&str> = text.lines().collect();
    lines.sort_unstable();
    lines.join("\n")
}

fn summary(text: &str) -> String {
    let (_, summary) = text.split_once("-------- summary").unwrap();
    sorted(summary)
}

fn summary_without_numbers(text: &str) -> String {
    without_numbers(&summary(text))
}

/// Replaces each number with `#`, and removes spaces because padding depends on the numbers.
fn without_numbers(text: &str) -> String {
    let mut out = String::new();
    for char in text.chars().filter(|char| *char != ' ') {
        let number = char.is_ascii_digit() || char == '.';
        if !number {
            out.push(char);
        } else if !out.ends_with('#') {
            out.push('#');
        }
    }
    // Remove size units as well, because the same size may be `K` on one server and `M` on the
    // other.
    ["#K", "#M", "#B"]
        .iter()
        .fold(out, |out, unit| out.replace(unit, "#"))
}

fn cli(program: &Path, port: u16, args: &[&str]) -> Command {
    let mut command = Command::new(program);
    command.args(["-p", &port.to_string()]).args(args);
    command.stdin(Stdio::piped()).stdout(Stdio::piped());
    command.stderr(Stdio::piped());
    command
}

/// Runs redis-cli, and returns its exit code and comparable output.
fn run(program: &Path, port: u16, mode: &Mode) -> String {
    let output = run_with_input(&mut cli(program, port, mode.args), mode.input);
    let text = output_text(&output);
    format!("{:?}\n{}", output.status.code(), (mode.compared)(&text))
}

/// Runs redis-cli until it has printed `lines` lines, and returns their comparable part.
fn head(
    program: &Path,
    server: &Server,
    (mode, lines, trigger): &(Mode, usize, &[&str]),
) -> String {
    // Force line buffering, because output to a pipe is otherwise block-buffered.
    let mut args = vec!["-oL", program.to_str().unwrap()];
    let port = server.port.to_string();
    args.extend(["-p", &port]);
    args.extend(mode.args);
    let mut command = Command::new("stdbuf");
    let mut child = Process::piped(command.args(args));
    let mut output = BufReader::new(child.stdout.take().unwrap()).lines();
    let mut text = String::new();
    let mut add = |count: usize| {
        for line in output.by_ref().take(count) {
            text += &line.unwrap();
            text.push('\n');
        }
    };
    match trigger {
        [] => add(*lines),
        trigger => {
            // The first line confirms that redis-cli is subscribed or monitoring.
            add(1);
            server.client().text(trigger);
            add(lines - 1);
        }
    }
    (mode.compared)(&text)
}

/// Starts Redis and Shoal with the same data, and returns them in that order.
fn pair(redis: PathBuf) -> [Server; 2] {
    let options = [
        "--save",
        "",
        "--maxmemory",
        "100mb",
        "--enable-debug-command",
        "yes",
    ];
    let servers = [
        Server::start_program(&redis, &options),
        Server::start_program(&shoal(), &options),
    ];
    for server in &servers {
        let mut client = server.client();
        for n in 0..20 {
            client.text(&["SET", &format!("user:{n}"), &"x".repeat(n + 1)]);
        }
        client.text(&["SET", "large", &"x".repeat(5000)]);
        client.text(&["HSET", "hash", "field", "value", "other", "1"]);
        client.text(&["RPUSH", "list", "a", "b c", "d\"e"]);
        client.text(&["ZADD", "zset", "1", "one", "2.5", "more"]);
        client.text(&["XADD", "stream", "1-1", "f", "v"]);
        client.text(&["SADD", "set", "1", "2", "3"]);
    }
    servers
}

#[test]
#[ignore = "needs redis-server and redis-cli"]
fn redis_cli_prints_same_output_for_shoal_and_redis_in_every_mode() {
    let [program, redis] = ["redis-cli", "redis-server"].map(tool);
    let [theirs, ours] = pair(redis);
    for mode in MODES {
        let expected = run(&program, theirs.port, mode);
        assert_eq!(run(&program, ours.port, mode), expected, "{:?}", mode.args);
    }
    for endless in ENDLESS {
        let expected = head(&program, &theirs, endless);
        assert_eq!(
            head(&program, &ours, endless),
            expected,
            "{:?}",
            endless.0.args
        );
    }
    for server in [&theirs, &ours] {
        let mut client = server.client();
        client.text(&["CONFIG", "SET", "maxmemory-policy", "allkeys-lfu"]);
        client.text(&["DEL", "user:7"]);
        client.text(&["SET", "user:7", "hot"]);
        for _ in 0..5000 {
            client.text(&["GET", "user:7"]);
        }
        let hot = run(&program, server.port, &mode(&["--hotkeys"], all));
        let first = hot.lines().find(|line| line.starts_with("hot key found"));
        assert!(
            first.is_some_and(|line| line.ends_with("\"user:7\"")),
            "{hot}"
        );
    }
}

#[test]
#[ignore = "needs redis-server and redis-cli"]
fn redis_cli_can_download_rdb_and_follow_the_replication_stream() {
    let [program, redis] = ["redis-cli", "redis-server"].map(tool);
    let [_, ours] = pair(redis.clone());
    let digest = ours.client().text(&["DEBUG", "DIGEST"]);
    let options = ["--enable-debug-command", "yes", "--dbfilename", "copy.rdb"];
    let copy = Server::start_program(&redis, &options);
    let file = copy.client().text(&["CONFIG", "GET", "dir"]);
    let file = Path::new(file.split_whitespace().last().unwrap()).join("copy.rdb");
    let args = ["--rdb", file.to_str().unwrap()];
    let output = cli(&program, ours.port, &args).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    copy.ok(&["DEBUG", "RELOAD", "NOSAVE", "NOFLUSH"]);
    assert_eq!(copy.client().text(&["DEBUG", "DIGEST"]), digest);

    let mut follower = Process::spawn(&mut cli(&program, ours.port, &["--replica"]));
    let stream = follower.lines();
    let mut client = ours.client();
    wait_for("a replica", || {
        client
            .text(&["INFO", "replication"])
            .contains("state=online")
    });
    client.text(&["SET", "followed", "yes"]);
    assert!(stream.iter().any(|line| line.contains("followed")));
}

/// Runs redis-benchmark, and returns the names of the tests that it completed.
fn benchmark(program: &Path, port: u16, more: &[&str]) -> Vec<String> {
    let mut command = Command::new(program);
    command.args(["-p", &port.to_string(), "-q", "-n", "300", "-c", "5"]);
    let output = command.args(more).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(!text.contains("Error"), "{text}");
    let finished = text
        .split(['\r', '\n'])
        .filter(|line| line.contains("requests per second"));
    finished
        .filter_map(|line| Some(line.split_once(':')?.0.to_owned()))
        .collect()
}

#[test]
#[ignore = "needs redis-server and redis-benchmark"]
fn redis_benchmark_finishes_all_its_tests() {
    let [program, redis] = ["redis-benchmark", "redis-server"].map(tool);
    let theirs = Server::start_program(&redis, &["--save", ""]);
    let expected = benchmark(&program, theirs.port, &[]);
    assert!(expected.len() > 15, "{expected:?}");
    let ours = Server::start(&["--save", ""]);
    assert_eq!(benchmark(&program, ours.port, &[]), expected);
    let cluster = Cluster::start(&["save \"\"", "cluster-node-timeout 30000"]);
    cluster.wait_until_healthy();
    let port = cluster.nodes[0].port;
    let finished = benchmark(&program, port, &["--cluster"]);
    assert_eq!(finished, expected);
}

#[test]
#[ignore = "needs redis-cli"]
fn redis_cli_ldb_exits_with_message_about_lua_debugging() {
    let program = tool("redis-cli");
    let server = Server::start(&[]);
    let script = std::env::temp_dir().join(format!("shoal-{}.lua", server.port));
    std::fs::write(&script, "return 1").unwrap();
    let args = ["--ldb", "--eval", script.to_str().unwrap()];
    let output = cli(&program, server.port, &args).output().unwrap();
    std::fs::remove_file(&script).unwrap();
    let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(stdout.contains("debug"), "{output:?}");
}
