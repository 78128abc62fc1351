//! A replica that reads its primary's stream in batches applies all that it has received.

#![cfg(target_os = "linux")]

use std::fs;
use std::net::TcpListener;
use std::time::Duration;

use crate::harness::{Client, WAIT_TIMEOUT, faults, poll_until, request, text_of, wait_for, words};

/// Acts as the replica's primary. Returns the link and its port.
fn accept_replica(replica: &mut Client) -> (Client, u16) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    replica.ok(&["SET", "n", "0"]);
    replica.ok(&["REPLICAOF", "127.0.0.1", &port.to_string()]);
    let socket = listener.accept().unwrap().0;
    socket.set_nodelay(true).unwrap();
    let mut link = Client::over(socket);
    while !text_of(&link.receive()).starts_with("PSYNC") {
        link.send(b"+OK\r\n");
    }
    link.send(b"+CONTINUE\r\n");
    replica.wait_for_text(&["INFO", "replication"], "master_link_status:up");
    (link, port)
}

/// Returns whether the peer's kernel has acknowledged all that was sent from `port`.
fn is_delivered(port: u16) -> bool {
    let end = format!("0100007F:{port:04X}");
    let table = fs::read_to_string("/proc/net/tcp").unwrap();
    table.lines().any(|line| {
        // The fifth column starts with the length of the send queue.
        let link: Vec<_> = line.split_whitespace().collect();
        link[1] == end && link[3] == "01" && link[4].starts_with("00000000:")
    })
}

#[test]
fn read_promotion_and_shutdown_include_the_writes_that_wait_in_the_socket() {
    for command in ["GET n", "REPLICAOF NO ONE", "SHUTDOWN SAVE"] {
        let mut server = faults::start_with("HOLD_BATCH", &[]);
        server.wait_until_ready();
        let mut client = server.client();
        let (mut link, port) = accept_replica(&mut client);

        // Write until the replica begins to batch and hangs, and then once more.
        let (write, mut writes) = (request(&["INCR", "n"]), 0);
        let batch_len = poll_until(WAIT_TIMEOUT * 10, Duration::from_micros(200), || {
            let batch_len = fs::read_to_string(server.file("batch"));
            link.send(&write);
            writes += 1;
            batch_len.ok()?.parse::<usize>().ok()
        });
        // A batch is as long as four reads, each of which may have combined several writes.
        assert!(batch_len.expect("batching begins") <= 4 * writes * write.len());
        wait_for("the writes to arrive", || is_delivered(port));
        client.send(&request(&words(command)));
        fs::remove_file(server.file("batch")).unwrap();

        let count = match command {
            "GET n" => text_of(&client.receive()),
            "REPLICAOF NO ONE" => {
                assert_eq!(text_of(&client.receive()), "OK");
                client.text(&["GET", "n"])
            }
            _ => {
                assert!(server.wait_for_exit().success());
                server.restart();
                server.text(&["GET", "n"])
            }
        };
        assert_eq!(count, writes.to_string(), "{command}");
    }
}
