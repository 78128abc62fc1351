//! Runs the example programs without a real server and checks their output.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::Command;
use std::thread;

use shoal_keyspace::{Store, UnixMillis};

/// Runs a program, asserts that it succeeds, and returns its standard output.
fn output(program: &str, args: &[&str]) -> String {
    let output = Command::new(program).args(args).output().expect("it runs");
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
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
fn own_service_continues_its_counter_on_the_standby() {
    let text = output(env!("CARGO_BIN_EXE_own_service"), &[]);
    let number_after = |prefix: &str| -> u64 {
        let rest = text.split_once(prefix).expect(&text).1;
        rest.lines().next().unwrap().parse().unwrap()
    };
    assert_eq!(text.matches(" joined\n").count(), 3, "{text}");
    let at_crash = number_after("10.0.0.1 crashes at ");
    assert_eq!(number_after("10.0.0.4 takes over at "), at_crash);
    assert!(0 < at_crash && at_crash < number_after("10.0.0.4 has counted to "));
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

/// Serves one client as a mock node, expecting each request of `dialogue` and sending its reply.
fn mock_node(listener: TcpListener, dialogue: Vec<(&'static str, String)>) {
    let (mut stream, _) = listener.accept().expect("a client");
    for (request, reply) in dialogue {
        let mut words = Vec::new();
        for word in request.split(' ') {
            words.push(word.as_bytes());
        }
        let mut expected = Vec::new();
        shoal_resp::write_command(&mut expected, &words);
        assert_eq!(read(&mut stream, expected.len()), expected, "{request}");
        stream.write_all(reply.as_bytes()).expect("written");
    }
}

fn read(stream: &mut TcpStream, len: usize) -> Vec<u8> {
    let mut bytes = vec![0; len];
    stream.read_exact(&mut bytes).expect("a request");
    bytes
}

#[test]
fn cluster_client_follows_moved_and_ask() {
    let [one, other] = [0; 2].map(|_| TcpListener::bind("127.0.0.1:0").expect("a port"));
    let port = |listener: &TcpListener| listener.local_addr().expect("bound").port();
    let (first, second) = (port(&one), port(&other));
    let slots = format!("*1\r\n*3\r\n:0\r\n:16383\r\n*2\r\n$9\r\n127.0.0.1\r\n:{first}\r\n");
    let one = thread::spawn(move || {
        let moved = format!("-MOVED 12182 127.0.0.1:{second}\r\n");
        let dialogue = vec![
            ("CLUSTER SLOTS", slots),
            ("GET foo", moved),
            ("ASKING", "+OK\r\n".to_owned()),
            ("GET foo", "$3\r\nbar\r\n".to_owned()),
        ];
        mock_node(one, dialogue);
    });
    let other = thread::spawn(move || {
        // An empty host in a redirection means the host of the node that replied.
        let ask = format!("-ASK 12182 :{first}\r\n");
        mock_node(other, vec![("GET foo", ask)]);
    });
    let seed = format!("127.0.0.1:{first}");
    let text = output(env!("CARGO_BIN_EXE_cluster_client"), &[&seed, "GET", "foo"]);
    one.join().expect("asked as expected");
    other.join().expect("asked as expected");
    assert!(text.ends_with("Bulk(b\"bar\")\n"), "{text}");
}
