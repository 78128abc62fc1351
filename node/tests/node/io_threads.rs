//! `io-threads`: clients do not notice which thread reads and writes for them.

use crate::harness::{Client, Server, request, wait_for};

/// So many threads, and the one that executes.
pub(crate) const THREADS: &[&str] = &[
    "--io-threads",
    "4",
    "--io-threads-always-active",
    "yes",
    "--save",
    "",
];

#[test]
fn replies_keep_the_order_of_requests_on_every_connection() {
    let server = Server::start(THREADS);
    let mut clients: Vec<Client> = (0..20).map(|_| server.client()).collect();
    for round in 0..20 {
        for (number, client) in clients.iter_mut().enumerate() {
            let key = format!("key:{number}");
            let mut pipeline = request(&["SET", &key, "0"]);
            for _ in 0..50 {
                pipeline.extend(request(&["INCR", &key]));
            }
            // Cut anywhere, also in the middle of a word.
            let (start, rest) = pipeline.split_at(pipeline.len() * (round + 1) / 21);
            client.send(start);
            client.send(rest);
        }
        for client in &mut clients {
            assert_eq!(client.receive().as_bytes(), Some(&b"OK"[..]));
            for count in 1..=50 {
                assert_eq!(client.receive().as_integer(), Some(count));
            }
        }
    }
    if cfg!(target_os = "linux") {
        let threads = std::fs::read_dir(format!("/proc/{}/task", server.pid())).unwrap();
        let names =
            threads.map(|task| std::fs::read_to_string(task.unwrap().path().join("comm")).unwrap());
        let workers = names.filter(|name| name.starts_with("shoal-io-"));
        assert_eq!(workers.count(), 3);
    }
    let info = server.client().text(&["INFO", "server"]);
    assert!(info.contains("io_threads_active:1\r\n"));
}

#[test]
fn a_client_that_does_not_read_gets_everything_later() {
    let server = Server::start(THREADS);
    let (mut slow, mut other) = (server.client(), server.client());
    let value = "x".repeat(3 << 20);
    slow.send(&request(&["SET", "large", &value]));
    slow.receive();
    // More than the system and the window between the threads hold.
    for _ in 0..20 {
        slow.send(&request(&["GET", "large"]));
    }
    assert_eq!(other.text(&["PING"]), "PONG");
    for _ in 0..20 {
        assert_eq!(
            slow.receive().as_bytes().map(<[u8]>::len),
            Some(value.len())
        );
    }
}

#[test]
fn clients_hear_what_others_cause() {
    let server = Server::start(THREADS);
    let mut listeners: Vec<Client> = (0..30).map(|_| server.client()).collect();
    for listener in &mut listeners {
        listener.ask(&["SUBSCRIBE", "news"]);
    }
    let (mut waiting, mut speaker) = (server.client(), server.client());
    waiting.send(&request(&["BLPOP", "list", "0"]));
    speaker.wait_for_text(&["INFO", "clients"], "blocked_clients:1");
    assert_eq!(speaker.text(&["PUBLISH", "news", "hello"]), "30");
    speaker.ask(&["RPUSH", "list", "a"]);
    assert!(waiting.receive().as_items().is_some());
    for listener in &mut listeners {
        assert_eq!(listener.receive().as_items().map(<[_]>::len), Some(3));
    }
    // A connection that is ended by another client ends, and its place is free for the next.
    let id = waiting.text(&["CLIENT", "ID"]);
    assert_eq!(speaker.text(&["CLIENT", "KILL", "ID", &id]), "1");
    assert!(waiting.try_receive().is_none());
    drop(listeners);
    wait_for("the others to be gone", || {
        let text = speaker.text(&["INFO", "clients"]);
        text.contains("connected_clients:1\r\n")
    });
}

#[test]
fn their_number_changes_while_the_node_runs() {
    let server = Server::start(&["--save", ""]);
    let mut old = server.client();
    for count in ["3", "1", "auto", "2"] {
        old.ok(&["CONFIG", "SET", "io-threads", count]);
        let mut new = server.client();
        assert_eq!(
            new.text(&["INCR", "counter"]),
            old.text(&["GET", "counter"])
        );
    }
}

/// The replies to one client are taken by its worker and by the data thread in turn.
#[test]
fn replies_of_visits_never_overtake_those_of_the_data_thread() {
    let server = Server::start(THREADS);
    std::thread::scope(|scope| {
        for number in 0..6 {
            let (mut client, key) = (server.client(), number.to_string());
            scope.spawn(move || {
                let plain = request(&["INCR", &key]);
                let script = request(&["EVAL", "return redis.call('INCR', KEYS[1])", "1", &key]);
                for round in 0..300 {
                    for request in [&script, &plain, &plain] {
                        client.send(request);
                    }
                    for count in 1..=3 {
                        assert_eq!(client.receive().as_integer(), Some(round * 3 + count));
                    }
                }
            });
        }
    });
}

/// The most descriptors that one thread of the node watches.
#[cfg(target_os = "linux")]
pub(crate) fn most_watched(server: &Server) -> usize {
    let open = std::fs::read_dir(format!("/proc/{}/fdinfo", server.pid())).unwrap();
    let texts = open.filter_map(|entry| std::fs::read_to_string(entry.ok()?.path()).ok());
    texts
        .map(|text| text.matches("tfd:").count())
        .max()
        .unwrap()
}

#[test]
#[cfg(target_os = "linux")]
fn connections_move_between_threads_and_lose_nothing() {
    const CLIENTS: usize = 24;
    let server = Server::start(THREADS);
    let mut operator = server.client();
    let mut clients: Vec<Client> = (0..CLIENTS).map(|_| server.client()).collect();
    let large = "x".repeat(600_000);
    operator.ask(&["SET", "large", &large]);
    let mut count = 0;
    for (threads, is_gathered) in [("2", true), ("4", false)].repeat(3) {
        // They move in the middle of a request, and with replies that they have not read.
        wait_for("the connections to move", || {
            count += 2;
            for (number, client) in clients.iter_mut().enumerate() {
                let incr = request(&["INCR", &number.to_string()]);
                let get = request(&["GET", "large"]);
                client.send(&[&incr, &get.repeat(4), &incr[..9]].concat());
                if number == CLIENTS / 2 {
                    operator.ask(&["CONFIG", "SET", "io-threads", threads]);
                }
                client.send(&incr[9..]);
            }
            for client in &mut clients {
                assert_eq!(client.receive().as_integer(), Some(count - 1));
                for _ in 0..4 {
                    assert!(client.receive().as_bytes() == Some(large.as_bytes()));
                }
                assert_eq!(client.receive().as_integer(), Some(count));
            }
            (most_watched(&server) >= CLIENTS) == is_gathered
        });
    }
}

#[test]
fn output_that_waits_in_a_thread_counts_for_its_client() {
    let server = Server::start(THREADS);
    let (mut slow, mut other) = (server.client(), server.client());
    slow.ask(&["SUBSCRIBE", "news"]);
    let message = "x".repeat(50_000);
    let field = |line: &str, name: &str| -> usize {
        let (_, rest) = line.split_once(name).unwrap();
        rest.split(' ').next().unwrap().parse().unwrap()
    };
    let list = ["CLIENT", "LIST", "TYPE", "pubsub"];
    let confirmation = other.wait_until(&list, |line| field(line, " omem=") == 0);
    let (mut published, mut sent) = (0, field(&confirmation, " tot-net-out="));
    // What waits in a thread counts as sent, and as unread too.
    wait_for("output to be counted twice", || {
        other.ask(&["PUBLISH", "news", &message]);
        published += 1;
        sent += request(&["message", "news", &message]).len();
        let line = other.text(&list);
        field(&line, " tot-net-out=") + field(&line, " omem=") > sent
    });
    for _ in 0..published {
        slow.receive();
    }
    other.wait_until(&list, |line| field(line, " omem=") == 0);
}
