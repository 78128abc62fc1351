//! A replica that reads its primary's stream in batches applies all that it has received.

use std::net::TcpListener;
use std::time::Duration;

use crate::harness::{Client, Server, request};

const WRITES: u64 = 12;

/// Acts as the replica's primary, and counts the key `n` up to [`WRITES`], one packet at a time.
fn stream_writes(replica: &mut Client) -> Client {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port().to_string();
    replica.ok(&["REPLICAOF", "NO", "ONE"]);
    replica.ok(&["SET", "n", "0"]);
    replica.ok(&["REPLICAOF", "127.0.0.1", &port]);
    let socket = listener.accept().unwrap().0;
    socket.set_nodelay(true).unwrap();
    let mut link = Client::over(socket);
    while link.receive().as_items().unwrap()[0].as_bytes().unwrap()[..] != b"PSYNC"[..] {
        link.send(b"+OK\r\n");
    }
    link.send(b"+CONTINUE\r\n");
    replica.wait_for_text(&["INFO", "replication"], "master_link_status:up");
    // TCP acknowledges packets of this size promptly, so that none waits for the congestion window.
    let packet = [
        request(&["SET", "padding", &"x".repeat(600)]),
        request(&["INCR", "n"]),
    ]
    .concat();
    for _ in 0..WRITES {
        // This sets the rate of the packets, and waits for nothing.
        std::thread::sleep(Duration::from_micros(50));
        link.send(&packet);
    }
    link
}

/// Checks that the replica has every write after `interrupt`. A write that is sent may not have
/// arrived yet, so a rare miss is allowed. A replica that ignores its batch misses in most rounds.
fn assert_complete_after(interrupt: impl Fn(&mut Server, &mut Client)) {
    let mut server = Server::start(&[]);
    let counts: [u64; 10] = std::array::from_fn(|_| {
        let mut client = server.client();
        let _link = stream_writes(&mut client);
        interrupt(&mut server, &mut client);
        client.number(&["GET", "n"])
    });
    let complete = counts.iter().filter(|count| **count == WRITES).count();
    assert!(complete > counts.len() / 2, "{counts:?}");
}

#[test]
fn read_sees_the_writes_that_wait_in_the_socket() {
    assert_complete_after(|_, _| {});
}

#[test]
fn promotion_keeps_the_writes_that_wait_in_the_socket() {
    assert_complete_after(|_, client| client.ok(&["REPLICAOF", "NO", "ONE"]));
}

#[test]
fn shutdown_saves_the_writes_that_wait_in_the_socket() {
    assert_complete_after(|server, client| {
        client.send(&request(&["SHUTDOWN", "SAVE"]));
        assert!(server.wait_for_exit().success());
        server.restart();
        *client = server.client();
    });
}
