//! With `io-threads`, `kill -9` loses no write that was acknowledged.

use std::sync::atomic::{AtomicU64, Ordering};

use crate::harness::{Client, Server, request, wait_for};
use crate::io_threads::THREADS;

const KILLS: u64 = 30;
const WRITERS: usize = 6;
const PIPELINE: usize = 16;

fn key(writer: usize) -> String {
    format!("counter:{writer}")
}

/// Increments a counter in pipelines until the connection closes. Returns the last reply.
fn increment(mut client: Client, writer: usize, replies: &AtomicU64) -> u64 {
    let request = request(&["INCR", &key(writer)]).repeat(PIPELINE);
    let mut acknowledged = 0;
    while client.try_send(&request) {
        for _ in 0..PIPELINE {
            let Some(reply) = client.try_receive() else {
                return acknowledged;
            };
            acknowledged = reply.as_integer().unwrap().try_into().unwrap();
            replies.fetch_add(1, Ordering::Relaxed);
        }
    }
    acknowledged
}

/// Kills the server under load. Returns the acknowledged value of each counter.
fn kill_under_load(server: &mut Server, round: u64) -> Vec<u64> {
    let replies = &AtomicU64::new(0);
    std::thread::scope(|scope| {
        let writers: Vec<_> = (0..WRITERS)
            .map(|writer| {
                let client = server.client();
                scope.spawn(move || increment(client, writer, replies))
            })
            .collect();
        let enough = 500 + 37 * round;
        wait_for("writes", || replies.load(Ordering::Relaxed) > enough);
        server.kill();
        writers.into_iter().map(|it| it.join().unwrap()).collect()
    })
}

fn assert_nothing_lost(server: &Server, acknowledged: &[u64], round: u64) {
    let mut client = server.client();
    for (writer, acknowledged) in acknowledged.iter().enumerate() {
        let stored = client.number(&["GET", &key(writer)]);
        assert!(
            stored >= *acknowledged,
            "kill {round}: {acknowledged} was acknowledged, {stored} is stored"
        );
    }
}

#[test]
#[ignore = "slow"]
fn aof_has_every_acknowledged_write_after_a_server_with_io_threads_is_killed() {
    let aof = ["--appendonly", "yes", "--appendfsync", "no"];
    let mut server = Server::start(&[THREADS, &aof].concat());
    for round in 0..KILLS {
        let acknowledged = kill_under_load(&mut server, round);
        server.restart();
        assert_nothing_lost(&server, &acknowledged, round);
    }
}

#[test]
fn replica_has_every_acknowledged_write_after_a_primary_with_io_threads_is_killed() {
    let options = [THREADS, &["--repl-diskless-sync-delay", "0"]].concat();
    let (mut primary, mut replica) = (Server::start(&options), Server::start(&options));
    for round in 0..KILLS {
        let mut client = replica.client();
        client.text(&["REPLICAOF", "127.0.0.1", &primary.port.to_string()]);
        // The primary starts streaming writes only after the replica acknowledges the snapshot.
        let mut writer = primary.client();
        writer.text(&["SET", "round", &round.to_string()]);
        assert_eq!(writer.long_timeout().number(&["WAIT", "1", "0"]), 1);

        let acknowledged = kill_under_load(&mut primary, round);
        client.wait_for_text(&["INFO", "replication"], "master_link_status:down");
        client.text(&["REPLICAOF", "NO", "ONE"]);
        assert_nothing_lost(&replica, &acknowledged, round);
        primary.restart();
        std::mem::swap(&mut primary, &mut replica);
    }
}
