//! Every mode of redis-cli and every test of redis-benchmark, against this server and against redis-server: they say the same. What
//! differs from run to run (times, sizes, counts of turns) is not compared.

use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use crate::harness::cluster::Cluster;
use crate::harness::{Server, output_text, shoal, skip, tool, wait_for};

/// A way to call redis-cli, and what of its output has to be the same.
struct Mode {
    words: &'static [&'static str],
    input: &'static str,
    compared: fn(&str) -> String,
}

const fn mode(words: &'static [&'static str], compared: fn(&str) -> String) -> Mode {
    Mode {
        words,
        input: "",
        compared,
    }
}

/// Those that end by themselves.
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
        words: &["-x", "SET", "from-input"],
        input: "some text",
        compared: all,
    },
    Mode {
        words: &["-X", "here", "MSET", "a", "here", "b", "2"],
        input: "more text",
        compared: all,
    },
    Mode {
        words: &["--pipe"],
        input: "*3\r\n$3\r\nSET\r\n$1\r\np\r\n$1\r\n1\r\n*2\r\n$4\r\nINCR\r\n$1\r\np\r\n*1\r\n$4\r\nOOPS\r\n",
        compared: all,
    },
    Mode {
        words: &[],
        input: "SELECT 2\nSET k v\nGET k\nMULTI\nINCR n\nEXEC\nQUIT\n",
        compared: all,
    },
];

/// Those that go on until somebody stops them: how many lines are read, and what somebody else says meanwhile.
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

/// Each number as one sign, and no spaces, which depend on their lengths.
fn without_numbers(text: &str) -> String {
    let mut out = String::new();
    for sign in text.chars().filter(|sign| *sign != ' ') {
        let number = sign.is_ascii_digit() || sign == '.';
        if !number {
            out.push(sign);
        } else if !out.ends_with('#') {
            out.push('#');
        }
    }
    // Sizes have units, which may differ as well.
    ["#K", "#M", "#B"]
        .iter()
        .fold(out, |out, unit| out.replace(unit, "#"))
}

fn cli(program: &Path, port: u16, words: &[&str]) -> Command {
    let mut command = Command::new(program);
    command.args(["-p", &port.to_string()]).args(words);
    command.stdin(Stdio::piped()).stdout(Stdio::piped());
    command.stderr(Stdio::piped());
    command
}

/// What redis-cli prints, errors and exit code included.
fn run(program: &Path, port: u16, mode: &Mode) -> String {
    let mut child = cli(program, port, mode.words).spawn().unwrap();
    let mut input = child.stdin.take().unwrap();
    input.write_all(mode.input.as_bytes()).unwrap();
    drop(input);
    let output = child.wait_with_output().unwrap();
    let text = output_text(&output);
    format!("{:?}\n{}", output.status.code(), (mode.compared)(&text))
}

/// Its first lines, after which it is stopped.
fn begin(program: &Path, server: &Server, (mode, lines, said): &(Mode, usize, &[&str])) -> String {
    // Or what it says would wait until there is much of it.
    let mut words = vec!["-oL", program.to_str().unwrap()];
    let port = server.port.to_string();
    words.extend(["-p", &port]);
    words.extend(mode.words);
    let mut command = Command::new("stdbuf");
    let command = command.args(words).stdout(Stdio::piped());
    let mut child = command.spawn().unwrap();
    let mut output = BufReader::new(child.stdout.take().unwrap()).lines();
    let mut text = String::new();
    let mut add = |count: usize| {
        for line in output.by_ref().take(count) {
            text += &line.unwrap();
            text.push('\n');
        }
    };
    match said {
        [] => add(*lines),
        said => {
            // The first line tells that it listens.
            add(1);
            server.client().text(said);
            add(lines - 1);
        }
    }
    child.kill().unwrap();
    child.wait().unwrap();
    (mode.compared)(&text)
}

/// Both servers with the same data; the second is ours.
fn pair(reference: PathBuf) -> [Server; 2] {
    let options = [
        "--save",
        "",
        "--maxmemory",
        "100mb",
        "--enable-debug-command",
        "yes",
    ];
    let servers = [
        Server::start_program(&reference, &options),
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
fn every_mode_says_the_same_of_both_servers() {
    let (Some(program), Some(reference)) = (tool("redis-cli"), tool("redis-server")) else {
        return skip("redis-cli and redis-server");
    };
    let [theirs, ours] = pair(reference);
    for mode in MODES {
        let expected = run(&program, theirs.port, mode);
        assert_eq!(run(&program, ours.port, mode), expected, "{:?}", mode.words);
    }
    for endless in ENDLESS.iter().filter(|_| tool("stdbuf").is_some()) {
        let expected = begin(&program, &theirs, endless);
        assert_eq!(
            begin(&program, &ours, endless),
            expected,
            "{:?}",
            endless.0.words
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
fn redis_cli_fetches_a_snapshot_and_follows_the_stream() {
    let (Some(program), Some(reference)) = (tool("redis-cli"), tool("redis-server")) else {
        return skip("redis-cli and redis-server");
    };
    let [_, ours] = pair(reference.clone());
    let digest = ours.client().text(&["DEBUG", "DIGEST"]);
    let options = ["--enable-debug-command", "yes", "--dbfilename", "copy.rdb"];
    let copy = Server::start_program(&reference, &options);
    let file = copy.client().text(&["CONFIG", "GET", "dir"]);
    let file = Path::new(file.split_whitespace().last().unwrap()).join("copy.rdb");
    let words = ["--rdb", file.to_str().unwrap()];
    let output = cli(&program, ours.port, &words).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    copy.client().ok(&["DEBUG", "RELOAD", "NOSAVE", "NOFLUSH"]);
    assert_eq!(copy.client().text(&["DEBUG", "DIGEST"]), digest);

    let mut follower = cli(&program, ours.port, &["--replica"]).spawn().unwrap();
    let stream = BufReader::new(follower.stdout.take().unwrap());
    let mut client = ours.client();
    wait_for("a replica", || {
        client
            .text(&["INFO", "replication"])
            .contains("state=online")
    });
    client.text(&["SET", "followed", "yes"]);
    let seen = stream
        .lines()
        .map_while(Result::ok)
        .any(|line| line.contains("followed"));
    follower.kill().unwrap();
    follower.wait().unwrap();
    assert!(seen);
}

/// The names of the tests that redis-benchmark has finished.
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
fn redis_benchmark_finishes_all_its_tests() {
    let (Some(program), Some(reference)) = (tool("redis-benchmark"), tool("redis-server")) else {
        return skip("redis-benchmark and redis-server");
    };
    let theirs = Server::start_program(&reference, &["--save", ""]);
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
fn the_debugger_of_scripts_is_refused_clearly() {
    let Some(program) = tool("redis-cli") else {
        return skip("redis-cli");
    };
    let server = Server::start(&[]);
    let script = std::env::temp_dir().join(format!("shoal-{}.lua", server.port));
    std::fs::write(&script, "return 1").unwrap();
    let words = ["--ldb", "--eval", script.to_str().unwrap()];
    let output = cli(&program, server.port, &words).output().unwrap();
    std::fs::remove_file(&script).unwrap();
    let said = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(said.contains("debug"), "{output:?}");
}
