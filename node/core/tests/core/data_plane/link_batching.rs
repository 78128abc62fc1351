//! A replica reads and applies the stream in batches, unless something waits for it.

use core::time::Duration;

use shoal_core::{PrimaryLinkInput, ToData};
use shoal_slots::ReplOffset;

use crate::support::net::Net;
use crate::support::{Rig, bulk, encode};

fn replica(config: &str) -> Rig {
    Net::replicated(config).rigs.remove(1)
}

/// Passes a read to the replica after `micros`, and returns the delay of the next one.
fn read(rig: &mut Rig, micros: u64, bytes: &[u8]) -> Option<Duration> {
    rig.advance(Duration::from_micros(micros));
    rig.primary_link(PrimaryLinkInput::Bytes(bytes));
    rig.drain();
    rig.plane.update_link_batching(rig.now)
}

/// Returns whether a quick series of writes begins batching.
fn batches(rig: &mut Rig) -> bool {
    (0..20).any(|_| read(rig, 100, &encode("INCR n")).is_some())
}

#[test]
fn batching_lasts_from_a_quick_series_of_writes_until_an_empty_interval() {
    let (mut rig, write) = (replica(""), encode("INCR n"));
    assert!(batches(&mut rig));
    for _ in 0..10 {
        assert_eq!(read(&mut rig, 2100, &write), Some(Duration::from_millis(2)));
    }
    assert_eq!(read(&mut rig, 2000, b""), None);
    assert_eq!(read(&mut rig, 1, &write), None);
}

#[test]
fn lone_writes_of_any_size_are_not_delayed() {
    let mut rig = replica("");
    for _ in 0..50 {
        assert_eq!(read(&mut rig, 1000, &encode("INCR n")), None);
    }
    for part in encode(&format!("SET k {}", "x".repeat(50_000))).chunks(1000) {
        assert_eq!(read(&mut rig, 10, part), None);
    }
}

#[test]
fn ack_request_suspends_batching_until_the_next_one_is_overdue() {
    let (mut rig, request) = (replica(""), encode("REPLCONF GETACK *"));
    for (suspended_ms, later_ms) in [(900, 4100), (9900, 200)] {
        assert!(batches(&mut rig));
        assert_eq!(read(&mut rig, 100, &request), None);
        rig.advance_ms(suspended_ms);
        assert!(!batches(&mut rig));
        rig.advance_ms(later_ms);
    }
    assert!(batches(&mut rig));
}

#[test]
fn replica_does_not_batch_while_a_connection_waits_for_the_stream() {
    for command in [
        "SUBSCRIBE c",
        "PSUBSCRIBE c*",
        "SSUBSCRIBE c",
        "MONITOR",
        "XREAD BLOCK 0 STREAMS s $",
        "CLIENT TRACKING ON BCAST",
        "PSYNC ? -1",
    ] {
        let (mut rig, [client]) = replica("").with_clients();
        rig.ask(client, command);
        assert!(!batches(&mut rig), "{command}");
    }
}

#[test]
fn replica_does_not_batch_in_a_manual_failover_or_with_appendfsync_always() {
    let mut rig = replica("");
    rig.control(ToData::AwaitOffset(ReplOffset(1 << 40)));
    assert!(!batches(&mut rig));

    let (mut rig, [client]) = replica("").with_clients();
    rig.ask_and_run(client, "CONFIG SET appendonly yes");
    rig.advance_ms(500);
    assert!(batches(&mut rig));
    rig.expect(client, "CONFIG SET appendfsync always", "+OK\r\n");
    assert!(!batches(&mut rig));
}

#[test]
fn io_threads_execute_nothing_while_writes_may_wait_in_the_socket() {
    let mut rig = replica("");
    assert!(batches(&mut rig));
    assert!(!rig.plane.can_execute_inline());
    rig.plane.end_link_batching();
    for _ in 0..20 {
        assert!(rig.plane.can_execute_inline());
        rig.plane.handle_inputs_inline(rig.now, b"", &[]);
        assert_eq!(read(&mut rig, 100, &encode("INCR n")), None);
    }
}

#[test]
fn prefetched_commands_reach_their_keys_however_the_stream_is_split() {
    let mut stream = Vec::new();
    for n in 0..30 {
        let (incr, long) = (format!("INCR k{n}"), format!("RPUSH l{}", " e".repeat(70)));
        for command in [
            "SELECT 1", &incr, "PING", "MULTI", &incr, "SELECT 0", &incr, "EXEC",
        ] {
            stream.extend(encode(command));
        }
        if n % 10 == 9 {
            stream.extend([encode(&long), b"\nINCR inline\r\n".to_vec()].concat());
        }
    }
    for len in [1, 23, 100, 1000, stream.len()] {
        let (mut rig, [client]) = replica("").with_clients();
        for part in stream.chunks(len) {
            read(&mut rig, 0, part);
        }
        rig.expect(client, "LLEN l", ":210\r\n");
        rig.expect(client, "GET inline", &bulk(3));
        for db in 0..2 {
            rig.ask(client, &format!("SELECT {db}"));
            for n in 0..30 {
                rig.expect(client, &format!("GET k{n}"), &bulk(db + 1));
            }
        }
    }
}
