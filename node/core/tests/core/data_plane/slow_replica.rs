//! A lagging replica slows the writers while it makes progress, and is otherwise disconnected.

use shoal_core::ClientId;

use crate::support::net::Net;
use crate::support::{Rig, assert_contains, encode};

fn servers(patience: &str) -> Net {
    let text = format!(
        "repl-backlog-size 16384\nclient-output-buffer-limit replica 100000 0 0\n\
         repl-lag-patience {patience}\n"
    );
    Net::replicated(&text)
}

/// Sends up to `times` writes, each a tenth of the replica's output buffer limit. Returns the
/// number that completed before one blocked.
fn write(net: &mut Net, times: usize) -> usize {
    let command = format!("SET key {}", "v".repeat(10_000));
    let answered = |_: &usize| net.ask(0, &command) == "+OK\r\n";
    (0..times).take_while(answered).count()
}

#[test]
fn writes_pause_until_lagging_replica_catches_up() {
    let mut net = servers("5000");
    net.hold(1, true);
    let answered = write(&mut net, 100);
    assert!((5..=10).contains(&answered), "{answered}");
    net.advance_ms(2000);
    assert_eq!(
        net.read(0),
        "",
        "the write should stay paused while the lagging replica sends acknowledgments"
    );
    let reader = net.rigs[0].client();
    assert_eq!(net.ask_as(0, reader, "EXISTS key"), ":1\r\n");
    net.hold(1, false);
    net.pump();
    net.rigs[0].run_pending();
    assert_eq!(net.read(0), "+OK\r\n");
    assert_eq!(write(&mut net, 100), 100);
    assert_eq!(net.info(0, "sync_full"), "1");
}

/// The timeout is `repl-lag-patience`.
#[test]
fn primary_disconnects_an_unresponsive_replica_after_a_timeout_and_resumes_writes() {
    let mut net = servers("5000");
    net.hold(1, true);
    let answered = write(&mut net, 100);
    assert!(answered < 100);
    net.rigs[0].advance_ms(5100);
    assert_eq!(net.read(0), "+OK\r\n");
    assert_eq!(write(&mut net, 20), 20);
    assert!(net.rigs[0].logged("closed for overcoming of output buffer limits"));
}

#[test]
fn lagging_replica_is_disconnected_if_repl_lag_patience_is_zero() {
    let mut net = servers("0");
    net.hold(1, true);
    assert_eq!(write(&mut net, 20), 20);
    assert!(net.rigs[0].logged("closed for overcoming of output buffer limits"));
}

/// A primary whose replica buffer has 1 MiB, so that slowed writes pass at 1 KiB per second.
const SMALL_BUFFER: &str =
    "repl-backlog-size 16384\nclient-output-buffer-limit replica 1mb 100kb 1\n";

/// Returns a primary, and a replica that has requested a full resync.
fn resyncing(text: &str) -> (Rig, ClientId) {
    let mut rig = Rig::standalone(&format!("{SMALL_BUFFER}enable-debug-command yes\n{text}"));
    let (client, replica) = (rig.client(), rig.client());
    rig.ask(client, "DEBUG POPULATE 4000");
    rig.write(replica, &encode("PSYNC ? -1"));
    (rig, replica)
}

/// Lets each client send a write whenever it has a reply, and `replica` read `rate` bytes per
/// millisecond. Returns the number of completed writes of each client.
fn run<const N: usize>(rig: &mut Rig, replica: ClientId, rate: usize, millis: u64) -> [usize; N] {
    let clients = [(); N].map(|()| rig.client());
    let pipeline = encode(&format!("SET key {}", "v".repeat(1000))).repeat(20);
    let mut counts = [(0, 0); N];
    for _ in 0..millis / 10 {
        for (client, (sent, done)) in clients.iter().zip(&mut counts) {
            if sent == done {
                *sent += 20;
                rig.write(*client, &pipeline);
            }
            *done += rig.read(*client).matches("+OK").count();
        }
        let mut room = rate * 10;
        while let len @ 1.. = rig.plane.output(replica).len().min(room) {
            rig.plane.output_written(replica, len);
            room -= len;
        }
        rig.advance_ms(10);
    }
    counts.map(|(_, done)| done)
}

#[test]
fn writers_slow_to_the_speed_of_a_replica_by_default() {
    let (mut rig, replica) = resyncing("");
    run::<2>(&mut rig, replica, 1000, 2000);
    let counts = run::<4>(&mut rig, replica, 1000, 4000);
    let total: usize = counts.iter().sum();
    assert!((3500..4500).contains(&total), "{counts:?}");
    assert!(counts.iter().all(|count| *count > total / 8), "{counts:?}");
    let client = rig.client();
    assert_eq!(rig.stat(client, "connected_slaves"), 1);
    assert_contains(&rig.info(client, "limits_acting_ms"), "replica-lag=");
}

#[test]
fn full_resync_slows_all_writers_evenly_and_completes() {
    let (mut rig, replica) = resyncing("rdb-key-save-delay 7000\n");
    run::<1>(&mut rig, replica, 2000, 2000);
    let counts = run::<3>(&mut rig, replica, 2000, 20_000);
    // The first writer is still there, and gets its turns too.
    assert!(
        counts.iter().all(|count| (40..130).contains(count)),
        "{counts:?}"
    );
    let [count] = run(&mut rig, replica, 2000, 10_000);
    assert!(count > 2000, "{count}");
    let client = rig.client();
    assert_eq!(rig.stat(client, "connected_slaves"), 1);
    assert_eq!(rig.stat(client, "sync_full"), 1);
}

#[test]
fn replica_that_responds_but_reads_nothing_is_dropped() {
    let (mut rig, replica) = resyncing("");
    run::<1>(&mut rig, replica, 2000, 500);
    for _ in 0..5 {
        rig.write(replica, &encode("REPLCONF ACK 1"));
        run::<1>(&mut rig, replica, 0, 1000);
    }
    assert!(rig.logged("closed for overcoming of output buffer limits"));
}

/// Returns a primary, its passive replica and a client.
fn with_passive_replica() -> (Rig, ClientId, ClientId) {
    let text = format!("{SMALL_BUFFER}repl-diskless-sync no\nsave \"\"");
    let (mut rig, [replica, client]) = Rig::standalone(&text).with_clients();
    rig.ask(replica, "REPLCONF capa passive");
    rig.ask_and_run(replica, "PSYNC ? -1");
    rig.read(replica);
    assert_eq!(rig.stat(client, "passive_replicas"), 1);
    (rig, replica, client)
}

#[test]
fn passive_replica_that_lags_is_disconnected_without_slowing_writers() {
    let (mut rig, replica, client) = with_passive_replica();
    assert_eq!(run::<1>(&mut rig, replica, 100, 1000), [2000]);
    assert!(!rig.ask(client, "INFO replication").contains("passive"));
}

#[test]
fn passive_replica_is_neither_counted_nor_awaited() {
    let (mut rig, replica, client) = with_passive_replica();
    rig.ask(client, "SET k 1");
    assert_contains(&rig.read(replica), "SET");
    let offset = rig.stat(client, "master_repl_offset");
    rig.ask(replica, &format!("REPLCONF ACK {offset}"));
    rig.expect(client, "WAIT 0 0", ":0\r\n");
    assert_eq!(rig.stat(client, "connected_slaves"), 0);
    rig.expect_contains(client, "FAILOVER", "requires connected replicas");
    rig.ask_all(client, &["SET k 2", "CONFIG SET min-replicas-to-write 1"]);
    rig.expect_prefix(client, "SET k 3", "-NOREPLICAS");
    rig.ask_and_run(client, "SHUTDOWN");
    assert!(rig.has_exited());
}
