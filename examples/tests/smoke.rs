//! Runs the example programs without a real server and checks their output.

mod cluster_capture;
mod leader_election;

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::Command;
use std::thread;

use shoal_keyspace::{Store, UnixMillis};
use shoal_resp::{Frame, Version, encode};
use shoal_slots::Slot;
use shoal_testkit::{Client, Connection, Process, run, succeeded};

/// Runs a program, asserts that it succeeds, and returns its standard output.
fn output(program: &str, args: &[&str]) -> String {
    let output = run(program.as_ref(), args);
    succeeded(&output);
    String::from_utf8(output.stdout).expect("text")
}

#[test]
fn parse_pipeline_prints_every_request() {
    let text = output(env!("CARGO_BIN_EXE_parse_pipeline"), &[]);
    assert!(
        text.contains("SET | greeting | hello\nGET | greeting\n"),
        "{text}"
    );
    assert!(
        text.contains("ECHO | two words\n0 bytes left over\n"),
        "{text}"
    );
    assert!(
        text.contains("-ERR Protocol error: expected '$', got '!'"),
        "{text}"
    );
}

#[test]
fn slot_of_prints_slots_and_honors_hash_tags() {
    let program = env!("CARGO_BIN_EXE_slot_of");
    let text = output(program, &["foo", "{foo}bar"]);
    assert_eq!(text.matches("12182").count(), 2, "{text}");
    assert!(text.contains("one slot"), "{text}");
    assert!(output(program, &["foo", "bar"]).contains("2 slots"));
}

#[test]
fn bus_observer_prints_captured_packets() {
    let folder = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../gossip/tests/data/bus/redis-7.2.6"
    );
    let mut files = Vec::new();
    for entry in std::fs::read_dir(folder).expect("captures") {
        let path = entry.expect("an entry").path();
        if path.extension().is_some_and(|extension| extension == "bin") {
            files.push(path.to_string_lossy().into_owned());
        }
    }
    files.sort();
    let files: Vec<&str> = files.iter().map(String::as_str).collect();
    let text = output(env!("CARGO_BIN_EXE_bus_observer"), &files);
    for kind in [
        "meet", "ping", "pong", "fail", "update", "auth-req", "mfstart",
    ] {
        assert!(
            text.contains(&format!("\n{kind} ")) || text.starts_with(kind),
            "no {kind} in {text}"
        );
    }
    assert!(!text.contains("skipped"), "{text}");
}

#[test]
fn failover_example_elects_a_new_primary_and_prints_the_same_output_on_every_run() {
    let program = env!("CARGO_BIN_EXE_failover_in_a_box");
    let text = output(program, &["3"]);
    assert!(text.contains("Failover election won"), "{text}");
    assert!(text.contains("had a new primary after"), "{text}");
    assert_eq!(text, output(program, &["3"]));
}

#[test]
fn embedded_keyspace_copies_and_expires_keys_and_fields() {
    let text = output(env!("CARGO_BIN_EXE_embedded_keyspace"), &[]);
    assert_eq!(text, "Bulk(b\"hello\")\nBulk(b\"secret\")\nNull\nNull\n");
}

#[test]
fn change_capture_prints_the_snapshot_and_then_a_write() {
    let (mut store, now) = (Store::new(1), UnixMillis(0));
    store.call(now, &["SET", "k", "v"]).unwrap();
    let (rdb, id) = (store.to_rdb(now), "a".repeat(40));
    let replies = "+PONG\r\n+OK\r\n+OK\r\n+OK\r\n";
    let header = format!("{replies}+FULLRESYNC {id} 100\r\n${}\r\n", rdb.len());
    let mut bytes = [header.into_bytes(), rdb].concat();
    shoal_resp::write_command(&mut bytes, &[b"DEL", b"k"]);

    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = listener.local_addr().expect("bound").to_string();
    let server = thread::spawn(move || {
        let (mut stream, _) = listener.accept().expect("a client");
        stream.write_all(&bytes).expect("written");
        stream.shutdown(std::net::Shutdown::Write).expect("closed");
        stream.read_to_end(&mut Vec::new()).expect("the handshake");
    });
    let text = output(env!("CARGO_BIN_EXE_change_capture"), &[&address]);
    server.join().expect("served");
    assert!(text.contains("[0] b\"k\" = String(b\"v\")\n"), "{text}");
    let write = format!("{id}:120:0 [Command {{ db: 0, args: [b\"DEL\", b\"k\"] }}]\n");
    assert!(text.ends_with(&write), "{text}");
}

/// Stopping a process, as Ctrl-Z does, interrupts its read from a socket that has a timeout.
#[test]
fn change_capture_continues_after_it_is_stopped_and_resumed() {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = listener.local_addr().expect("bound").to_string();
    let mut capture =
        Process::spawn(Command::new(env!("CARGO_BIN_EXE_change_capture")).arg(address));
    let (stream, _) = listener.accept().expect("a client");
    for signal in ["STOP", "CONT"].repeat(10) {
        capture.signal(signal);
    }
    stream.shutdown(std::net::Shutdown::Write).expect("closed");
    assert!(capture.wait_for_exit().success());
}

#[test]
fn network_examples_without_arguments_print_usage() {
    for program in [
        env!("CARGO_BIN_EXE_cluster_client"),
        env!("CARGO_BIN_EXE_change_capture"),
        env!("CARGO_BIN_EXE_proxy"),
    ] {
        assert!(output(program, &[]).starts_with("usage: "));
    }
}

/// Serves the first client of `listener` in a thread, and answers each command with `reply`.
fn mock_node(listener: TcpListener, mut reply: impl FnMut(&[&str]) -> Frame + Send + 'static) {
    thread::spawn(move || {
        let mut connection = Connection::over(listener.accept().expect("a client").0);
        while let Ok(command) = connection.receive() {
            let args = command.as_items().expect("an array").iter();
            let args = args.filter_map(Frame::as_bytes).map(str::from_utf8);
            let args: Vec<&str> = args.collect::<Result<_, _>>().expect("text");
            let mut output = Vec::new();
            encode(&reply(&args), Version::Resp2, &mut output);
            // The client may have exited.
            let _ = connection.send(&output);
        }
    });
}

fn listen() -> (TcpListener, u16) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let port = listener.local_addr().expect("bound").port();
    (listener, port)
}

/// Returns a CLUSTER SLOTS reply, given the first slot, last slot and port of each range.
fn slots(ranges: &[(i64, i64, u16)]) -> Frame {
    Frame::array(ranges.iter().map(|&(first, last, port)| {
        let node = Frame::array([Frame::bulk("127.0.0.1"), Frame::Integer(port.into())]);
        Frame::array([Frame::Integer(first), Frame::Integer(last), node])
    }))
}

/// Starts two mock primaries that store strings, and returns the address of one.
fn mock_cluster() -> String {
    let nodes = [listen(), listen()];
    let ranges = [(0, 8191, nodes[0].1), (8192, 16383, nodes[1].1)];
    for ((listener, _), (first, last, _)) in nodes.into_iter().zip(ranges) {
        let mut values = BTreeMap::new();
        let owns =
            move |key: &str| (first..=last).contains(&Slot::of_key(key.as_bytes()).get().into());
        mock_node(listener, move |args| match *args {
            ["CLUSTER", "SLOTS"] => slots(&ranges),
            ["SET", key, value] if owns(key) => {
                values.insert(key.to_owned(), Frame::bulk(value.to_owned()));
                Frame::bulk("OK")
            }
            ["HELLO", "3"] => Frame::array([]),
            ["INCR", key] if owns(key) => Frame::Integer(1),
            ["GET", key] if owns(key) => values[key].clone(),
            _ => Frame::error("ERR unexpected command"),
        });
    }
    format!("127.0.0.1:{}", ranges[0].2)
}

#[test]
fn cluster_client_follows_moved_and_ask() {
    let [(one, first), (other, second)] = [listen(), listen()];
    let mut asking = false;
    mock_node(one, move |args| match args {
        ["CLUSTER", "SLOTS"] => slots(&[(0, 16383, first)]),
        ["ASKING"] => {
            asking = true;
            Frame::bulk("OK")
        }
        ["GET", "foo"] if asking => Frame::bulk("bar"),
        _ => Frame::error(&format!("MOVED 12182 127.0.0.1:{second}")),
    });
    // An empty host in a redirection means the host of the node that replied.
    mock_node(other, move |_| Frame::error(&format!("ASK 12182 :{first}")));
    let seed = format!("127.0.0.1:{first}");
    let text = output(env!("CARGO_BIN_EXE_cluster_client"), &[&seed, "GET", "foo"]);
    assert!(text.ends_with("Bulk(b\"bar\")\n"), "{text}");
}

#[test]
fn pipeline_example_reads_back_its_writes() {
    let text = output(env!("CARGO_BIN_EXE_pipeline"), &[&mock_cluster()]);
    assert_eq!(text, "20000 replies from 2 primaries\n");
}

#[test]
fn shared_client_example_counts_one_visit_per_task() {
    let url = format!("redis://{}", mock_cluster());
    let text = output(env!("CARGO_BIN_EXE_shared_client"), &[&url]);
    assert_eq!(text, "100 visits\n");
}

#[test]
fn proxy_serves_all_slots_and_refuses_to_split_a_command() {
    let home = tempfile::tempdir().unwrap();
    let config = format!(
        "dir {:?}\nbind 127.0.0.1\nlogfile log.txt\ncluster-enabled yes",
        home.path()
    );
    let builder = shoal_server::Builder::parse(config).unwrap();
    let node = builder.ephemeral_ports(true).start().unwrap();
    let seed = node.addresses().client[0];
    let mut client = Client::try_connect(seed.port()).unwrap();
    client.ok(&["CLUSTER", "ADDSLOTSRANGE", "0", "16383"]);

    let mut command = Command::new(env!("CARGO_BIN_EXE_proxy"));
    let mut proxy = Process::piped(command.args(["127.0.0.1:0", &seed.to_string()]));
    let output = proxy.lines();
    let banner = output.recv().unwrap();
    let stream = TcpStream::connect(banner.trim_start_matches("listening on ")).unwrap();
    let mut client = Client::over(stream);
    for (key, value) in [("a", "1"), ("b", "2")] {
        client.ok(&["SET", key, value]);
        assert_eq!(client.text(&["GET", key]), value);
    }
    // A node would reply with CROSSSLOT too, but without the proxy's advice.
    assert!(client.text(&["MGET", "a", "b"]).contains("proxy-multi-key"));
}
