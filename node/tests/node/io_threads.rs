//! `io-threads`: clients see the same behavior whichever thread handles their connection.

use crate::harness::{Client, Server, request, wait_for};

/// Options for four threads: three I/O workers and the data thread.
pub(crate) const THREADS: &[&str] = &[
    "--io-threads",
    "4",
    "--io-threads-always-active",
    "yes",
    "--save",
    "",
];

#[test]
fn pipelined_replies_keep_request_order() {
    let server = Server::start(THREADS);
    let mut clients: Vec<Client> = (0..20).map(|_| server.client()).collect();
    for round in 0..20 {
        for (number, client) in clients.iter_mut().enumerate() {
            let key = format!("key:{number}");
            let mut pipeline = request(&["SET", &key, "0"]);
            for _ in 0..50 {
                pipeline.extend(request(&["INCR", &key]));
            }
            // Split the pipeline at varying offsets, including inside an argument.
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
fn slow_reader_receives_all_replies_without_blocking_others() {
    let server = Server::start(THREADS);
    let (mut slow, mut other) = (server.client(), server.client());
    let value = "x".repeat(3 << 20);
    slow.send(&request(&["SET", "large", &value]));
    slow.receive();
    // The replies total more than the socket buffers plus the output that the data thread may queue
    // for an I/O thread.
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
fn publish_unblock_and_client_kill_work_across_threads() {
    let server = Server::start(THREADS);
    let mut subscribers: Vec<Client> = (0..30).map(|_| server.client()).collect();
    for subscriber in &mut subscribers {
        subscriber.ask(&["SUBSCRIBE", "news"]);
    }
    let (mut waiting, mut publisher) = (server.client(), server.client());
    waiting.send(&request(&["BLPOP", "list", "0"]));
    publisher.wait_for_text(&["INFO", "clients"], "blocked_clients:1");
    assert_eq!(publisher.text(&["PUBLISH", "news", "hello"]), "30");
    publisher.ask(&["RPUSH", "list", "a"]);
    assert!(waiting.receive().as_items().is_some());
    for subscriber in &mut subscribers {
        assert_eq!(subscriber.receive().as_items().map(<[_]>::len), Some(3));
    }
    // `CLIENT KILL` closes a connection that another thread may own.
    let id = waiting.text(&["CLIENT", "ID"]);
    assert_eq!(publisher.text(&["CLIENT", "KILL", "ID", &id]), "1");
    assert!(waiting.try_receive().is_none());
    drop(subscribers);
    wait_for("the other clients to disconnect", || {
        let text = publisher.text(&["INFO", "clients"]);
        text.contains("connected_clients:1\r\n")
    });
}

#[test]
fn changing_thread_count_keeps_old_and_new_connections_working() {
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

/// Scripts run on the data thread and plain commands may run inline on the I/O thread, so each
/// client's replies come from both.
#[test]
fn replies_from_io_thread_never_overtake_replies_from_data_thread() {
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

/// Returns the largest number of descriptors registered with any one epoll instance of the server.
#[cfg(target_os = "linux")]
pub(crate) fn max_epoll_registrations(server: &Server) -> usize {
    let open = std::fs::read_dir(format!("/proc/{}/fdinfo", server.pid())).unwrap();
    let texts = open.filter_map(|entry| std::fs::read_to_string(entry.ok()?.path()).ok());
    texts
        .map(|text| text.matches("tfd:").count())
        .max()
        .unwrap()
}

#[test]
#[cfg(target_os = "linux")]
fn moving_connections_between_threads_loses_no_requests_or_replies() {
    const CLIENTS: usize = 24;
    let server = Server::start(THREADS);
    let mut operator = server.client();
    let mut clients: Vec<Client> = (0..CLIENTS).map(|_| server.client()).collect();
    let large = "x".repeat(600_000);
    operator.ask(&["SET", "large", &large]);
    let mut count = 0;
    for (threads, on_one_thread) in [("2", true), ("4", false)].repeat(3) {
        // Connections migrate with a partial request and with unread replies.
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
            (max_epoll_registrations(&server) >= CLIENTS) == on_one_thread
        });
    }
}

#[test]
fn output_queued_in_io_thread_counts_toward_omem() {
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
    // Output queued in an I/O thread counts toward both `tot-net-out` and `omem`.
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

#[test]
fn lock_time_includes_the_commands_that_io_threads_execute() {
    let server = Server::start(THREADS);
    let mut client = server.client();
    client.ask(&["SETRANGE", "bits", "20000000", "x"]);
    client.ok(&["CONFIG", "RESETSTAT"]);
    for _ in 0..20 {
        client.ask(&["BITCOUNT", "bits"]);
    }
    let in_commands = client.info_number("eventloop_duration_cmd_sum");
    assert!(client.info_number("lock_held_usec") >= in_commands.max(1));
}
