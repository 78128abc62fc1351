//! The sockets of clients that wait for memory, or that have stalled.

use std::io::ErrorKind;
use std::net::TcpStream;

use crate::harness::{Client, Server, request, wait_for_long, words};
use crate::io_threads::THREADS;

#[test]
#[ignore = "slow"]
fn full_cache_serves_a_burst_of_large_requests_and_replies_within_its_budget() {
    let options = words("--maxmemory-rss 256mb --maxmemory-policy allkeys-lru");
    let value = "v".repeat(500_000);
    for transport in [&[][..], &["--io-uring", "no"], THREADS] {
        let server = Server::start(&[transport, &options].concat());
        let mut client = server.client().long_timeout();
        for key in 0..450 {
            client.ok(&["SET", &key.to_string(), &value]);
        }
        std::thread::scope(|scope| {
            for mut client in [(); 100].map(|()| server.client().long_timeout()) {
                let value = &value;
                scope.spawn(move || {
                    client.ok(&["SET", "large", value]);
                    client.send(&request(&["GETRANGE", "large", "0", "-1"]).repeat(3));
                    for _ in 0..3 {
                        assert!(
                            client
                                .receive()
                                .as_bytes()
                                .is_some_and(|it| it.len() == value.len())
                        );
                    }
                });
            }
        });
        assert!(server.peak_memory() <= 256 << 20, "{}", server.log());
    }
}

#[test]
fn connection_is_reset_when_its_unread_output_is_discarded() {
    let message = "m".repeat(100_000);
    for threads in [&[][..], THREADS] {
        let server = Server::start(threads);
        let stream = TcpStream::connect(server.address()).unwrap();
        Client::over(stream.try_clone().unwrap()).ask(&["SUBSCRIBE", "news"]);
        let mut client = server.client();
        wait_for_long("the output limit", || {
            (0..100).any(|_| client.number(&["PUBLISH", "news", &message]) == 0)
        });
        wait_for_long("the reset", || {
            let error = stream.take_error().unwrap();
            error.is_some_and(|it| it.kind() == ErrorKind::ConnectionReset)
        });
    }
}
