//! Many connections that are ready at once, with io_uring, without it, and with I/O threads.

use std::net::{Shutdown, TcpStream};

use crate::harness::{Client, Server, request, wait_for};

fn servers() -> impl Iterator<Item = Server> {
    let configurations = [["yes", "1"], ["no", "1"], ["yes", "3"]].into_iter();
    configurations.map(|[io_uring, threads]| {
        let threads = ["--io-threads", threads, "--io-threads-always-active", "yes"];
        Server::start(&[&["--save", "", "--io-uring", io_uring][..], &threads].concat())
    })
}

#[test]
fn simultaneous_requests_and_half_closes_all_get_replies() {
    for server in servers() {
        let connect = |_| {
            let socket = TcpStream::connect(("127.0.0.1", server.port)).unwrap();
            let mut client = Client::over(socket.try_clone().unwrap());
            assert_eq!(client.text(&["PING"]), "PONG");
            (client, socket)
        };
        let mut clients: Vec<_> = (0..150).map(connect).collect();
        // Cover every request length around the size of the buffer for small reads, and some
        // requests that need several reads.
        let text = |number: usize| match number % 25 {
            0 => number.to_string().repeat(10_000),
            _ => format!("{number:0width$}", width = 1000 + number),
        };
        server.signal("STOP");
        for (number, (client, socket)) in clients.iter_mut().enumerate() {
            client.send(&request(&["ECHO", &text(number)]));
            if number % 7 == 0 {
                socket.shutdown(Shutdown::Write).unwrap();
            }
        }
        server.signal("CONT");
        for (number, (client, _)) in clients.iter_mut().enumerate() {
            assert_eq!(client.receive().as_bytes(), Some(text(number).as_bytes()));
            match number % 7 {
                0 => assert!(client.try_receive().is_none()),
                _ => assert_eq!(client.text(&["PING"]), "PONG"),
            }
        }
    }
}

#[test]
fn half_closed_client_gets_a_reply_that_exceeds_its_socket_buffers() {
    let value = "v".repeat(20_000_000);
    for server in servers() {
        let mut observer = server.client();
        observer.ok(&["CONFIG", "SET", "maxmemory-rss", "1gb"]);
        observer.ok(&["SET", "large", &value]);
        let socket = TcpStream::connect(("127.0.0.1", server.port)).unwrap();
        let mut client = Client::over(socket.try_clone().unwrap());
        client.send(&request(&["GET", "large"]));
        observer.wait_for_text(&["CLIENT", "LIST"], "cmd=get");
        socket.shutdown(Shutdown::Write).unwrap();
        // The flag `c` marks a client that is closed after its reply.
        observer.wait_until(&["CLIENT", "LIST"], |list| {
            list.contains("flags=c") || !list.contains("cmd=get")
        });
        assert!(client.receive().as_bytes() == Some(value.as_bytes()));
        observer.wait_for_text(&["INFO", "clients"], "connected_clients:1\r");
    }
}

#[test]
fn values_of_changing_sizes_return_intact() {
    const SIZES: [usize; 9] = [10, 3000, 3300, 17_000, 19_000, 30_000, 600_000, 140_000, 9];
    for server in servers() {
        let mut clients: Vec<Client> = (0..8).map(|_| server.client()).collect();
        for size in SIZES {
            let text = |number: usize| format!("{number}abcdef").repeat(size / 7 + 20 * number);
            // Make all connections ready at once, if the requests fit into the socket buffers.
            if size < 20_000 {
                server.signal("STOP");
            }
            for (number, client) in clients.iter_mut().enumerate() {
                let key = number.to_string();
                let set = request(&["SET", &key, &text(number), "EX", "1000"]);
                client.send(&[set, request(&["GET", &key])].concat());
            }
            server.signal("CONT");
            for (number, client) in clients.iter_mut().enumerate() {
                assert_eq!(client.receive().as_bytes(), Some(&b"OK"[..]));
                assert!(client.receive().as_bytes() == Some(text(number).as_bytes()));
            }
        }
    }
}

#[test]
fn quit_closes_connection_after_pending_replies() {
    for server in servers() {
        let value = "x".repeat(9 << 20);
        server.client().ask(&["SET", "large", &value]);
        let mut clients: Vec<Client> = (0..8).map(|_| server.client()).collect();
        server.signal("STOP");
        for client in &mut clients {
            client.send(&[request(&["GET", "large"]), request(&["QUIT"])].concat());
        }
        server.signal("CONT");
        for client in &mut clients {
            assert!(client.receive().as_bytes() == Some(value.as_bytes()));
            assert_eq!(client.receive().as_bytes(), Some(&b"OK"[..]));
            assert!(client.try_receive().is_none());
        }
    }
}

#[test]
fn stalled_subscriber_over_output_limit_is_disconnected() {
    for server in servers() {
        let (mut stuck, mut publisher) = (server.client(), server.client());
        publisher.ask(&[
            "CONFIG",
            "SET",
            "client-output-buffer-limit",
            "pubsub 2mb 0 0",
        ]);
        stuck.ask(&["SUBSCRIBE", "news"]);
        let message = "x".repeat(1 << 19);
        while publisher.number(&["PUBLISH", "news", &message]) == 1 {}
        publisher.wait_for_text(&["INFO", "clients"], "connected_clients:1\r");
        wait_for("its socket to be closed", || !stuck.try_send(b"\r\n"));
    }
}

/// Returns the number of io_uring instances that the server has open.
#[cfg(target_os = "linux")]
fn rings(server: &Server) -> usize {
    let open = std::fs::read_dir(format!("/proc/{}/fd", server.pid())).unwrap();
    let targets = open.filter_map(|entry| std::fs::read_link(entry.ok()?.path()).ok());
    targets
        .filter(|target| target.to_string_lossy().contains("io_uring"))
        .count()
}

/// The other tests also pass if the server falls back to plain system calls.
#[test]
#[cfg(target_os = "linux")]
#[ignore = "needs io_uring"]
fn io_uring_option_opens_a_ring() {
    let server = Server::start(&["--io-uring", "yes", "--io-threads", "1"]);
    assert!(
        rings(&server) > 0,
        "this test needs io_uring: use Linux 6.1 or later, without a seccomp filter that forbids it"
    );
}

#[test]
#[cfg(target_os = "linux")]
fn toggling_io_uring_keeps_connections_open() {
    // Count the io_uring instances of a single-threaded server. The count is 0 if the system does
    // not allow io_uring.
    let alone = Server::start(&["--io-threads", "1"]);
    let allowed = rings(&alone);
    let server = Server::start(&["--io-uring", "no", "--io-threads", "3"]);
    let mut clients: Vec<Client> = (0..8).map(|_| server.client()).collect();
    for (round, (value, wanted)) in (1..).zip([("yes", 3 * allowed), ("no", 0)].repeat(2)) {
        clients[0].ok(&["CONFIG", "SET", "io-uring", value]);
        wait_for("every thread to apply the io-uring setting", || {
            rings(&server) == wanted
        });
        for (number, client) in clients.iter_mut().enumerate() {
            assert_eq!(client.number(&["INCR", &number.to_string()]), round);
        }
    }
}

#[test]
#[cfg(target_os = "linux")]
fn config_set_bind_moves_every_listener() {
    let ports = [(); 4].map(|()| crate::harness::free_port());
    let [bus, metrics, proxy, sentinel] = ports;
    let options = format!(
        "--cluster-port {bus} --metrics-port {metrics} --proxy-port {proxy} \
         --sentinel-port {sentinel}"
    );
    let server = Server::start_node(&crate::harness::words(&options));
    let mut client = server.client();
    let listening = |host: &str| ports.map(|port| TcpStream::connect((host, port)).is_ok());
    client.ok(&["CONFIG", "SET", "bind", "127.0.0.2"]);
    assert_eq!(listening("127.0.0.1"), [false; 4]);
    assert_eq!(listening("127.0.0.2"), [true; 4]);
    // The bus is moved last, so all others must move back.
    let _taken = std::net::TcpListener::bind(("127.0.0.3", bus)).unwrap();
    let refusal = client.text(&["CONFIG", "SET", "bind", "127.0.0.3"]);
    assert_contains!(refusal, "Failed to bind");
    crate::harness::wait_for("the old listeners", || listening("127.0.0.2") == [true; 4]);
}
