//! A replica bounds its AOF buffer while the disk is full or stalled.

use shoal_core::DataEvent;

use crate::MIB;
use crate::allocator::assert_growth_below;
use crate::support::Rig;
use crate::support::files::{digest, info};
use crate::support::net::Net;

const OPTIONS: &str = "repl-diskless-sync-delay 0\nsave \"\"\nenable-debug-command yes\n\
                       auto-aof-rewrite-percentage 0\n";

fn start_replica(disk: shoal_core::MemoryDisk) -> Rig {
    Rig::boot(&format!("{OPTIONS}port 7001\nappendonly yes\n"), disk)
}

/// Returns a primary (0) and a replica with an AOF (1).
fn servers() -> Net {
    let primary = Rig::standalone(&format!("{OPTIONS}port 7000\n"));
    let mut net = Net::new(vec![
        primary,
        start_replica(shoal_core::MemoryDisk::default()),
    ]);
    net.max_read_len = 64 * 1024;
    net.ask(1, "REPLICAOF 127.0.0.1 7000");
    net.advance_ms(1500);
    net.ask(0, "INCR n");
    net.advance_ms(1500);
    net
}

fn write_mebibytes(net: &mut Net, count: usize) {
    let set = format!("SET k {}", "v".repeat(MIB));
    for _ in 0..count {
        net.ask(0, &set);
        net.ask(0, "INCR n");
    }
}

fn restarted(net: &Net) -> Rig {
    let mut disk = net.rigs[1].disk.clone();
    disk.close_all();
    start_replica(disk)
}

/// Returns whether the replica has acknowledged all of the client's writes as synced.
fn is_synced(net: &mut Net) -> bool {
    let reply = net.ask(0, "WAITAOF 0 1 2500");
    net.advance_ms(2600);
    reply + &net.read(0) == "*2\r\n:0\r\n:1\r\n"
}

#[test]
fn replica_with_full_disk_discards_aof_buffer_and_rewrites_aof_later() {
    let mut net = servers();
    assert!(is_synced(&mut net));
    let before = digest(&mut net.rigs[1]);
    net.rigs[1].disk_is_full = true;
    assert_growth_below(56 * MIB, "full disk", || write_mebibytes(&mut net, 70));
    // Keep the disk full for so long that the usual backoff between failed AOF rewrites would grow
    // to minutes. The replica must still recover within seconds afterward.
    net.advance_ms(30_000);
    assert_eq!(digest(&mut net.rigs[1]), digest(&mut net.rigs[0]));
    assert_eq!(info(&mut net.rigs[1], "aof_last_write_status"), "err");
    assert!(!is_synced(&mut net));

    // Free the disk and run the AOF rewrite one disk operation at a time. A restart after any step
    // must load either the data from before the disk filled up, or the current data.
    net.rigs[1].disk_is_full = false;
    net.rigs[1].disk_stalls = true;
    net.ask(0, "DEL k");
    net.ask(0, "INCR n");
    net.advance_ms(6000);
    assert!(!is_synced(&mut net));
    let after = digest(&mut net.rigs[0]);
    while net.rigs[1].disk_step() {
        net.rigs[1].run_pending();
        let loaded = digest(&mut restarted(&net));
        assert!(loaded == before || loaded == after, "the AOF has a gap");
    }
    net.rigs[1].disk_stalls = false;
    net.ask(0, "INCR n");
    assert!(is_synced(&mut net));
    assert_eq!(info(&mut net.rigs[1], "aof_last_write_status"), "ok");
    assert_eq!(digest(&mut restarted(&net)), digest(&mut net.rigs[0]));
}

#[test]
fn replica_promoted_with_incomplete_aof_refuses_writes_until_aof_rewrite() {
    let mut net = servers();
    net.rigs[1].disk_is_full = true;
    write_mebibytes(&mut net, 20);
    let rig = &mut net.rigs[1];
    let client = rig.client();
    rig.ask(client, "REPLICAOF NO ONE");
    rig.advance_ms(12_000);
    assert!(rig.ask(client, "INCR n").starts_with("-MISCONF"));
    assert!(rig.ask(client, "DEBUG LOADAOF").starts_with("-ERR"));
    assert_eq!(rig.ask(client, "WAITAOF 1 0 100"), "");
    rig.advance_ms(200);
    assert_eq!(rig.read(client), "*2\r\n:0\r\n:0\r\n");
    rig.disk_is_full = false;
    rig.advance_ms(6000);
    assert_eq!(rig.ask(client, "INCR n"), ":22\r\n");
    assert_eq!(digest(&mut restarted(&net)), digest(&mut net.rigs[1]));
}

/// A replica exits anyway, and so does a primary with `SHUTDOWN FORCE`.
#[test]
fn primary_refuses_to_shut_down_if_a_full_disk_left_its_aof_incomplete() {
    for (role, shutdown, exits) in [
        ("REPLICAOF NO ONE", "SHUTDOWN", false),
        ("REPLICAOF NO ONE", "SHUTDOWN FORCE", true),
        ("ROLE", "SHUTDOWN", true),
    ] {
        let mut net = servers();
        net.rigs[1].disk_is_full = true;
        write_mebibytes(&mut net, 20);
        let rig = &mut net.rigs[1];
        let client = rig.client();
        rig.ask(client, role);
        rig.ask(client, shutdown);
        rig.advance_ms(200);
        let is_exit = |event: &DataEvent| matches!(event, DataEvent::Shutdown(_));
        assert_eq!(rig.has_event(is_exit), exits, "{role}, {shutdown}");
        assert!(rig.logged(if exits { "Exit anyway" } else { "can't exit" }));
    }
}

#[test]
fn replica_with_stalled_disk_pauses_replication_stream() {
    let mut net = servers();
    net.rigs[1].disk_stalls = true;
    write_mebibytes(&mut net, 80);
    let buffered: usize = info(&mut net.rigs[1], "aof_buffer_length")
        .parse()
        .expect("a number");
    assert!(buffered < 70 * MIB, "{buffered}");
    net.rigs[1].disk_stalls = false;
    net.advance_ms(2000);
    assert!(is_synced(&mut net));
    assert_eq!(info(&mut net.rigs[0], "sync_full"), "1");
    assert_eq!(digest(&mut restarted(&net)), digest(&mut net.rigs[0]));
}

#[test]
fn rewritten_large_command_is_copied_only_for_the_replicas_and_the_aof() {
    let mut net = servers();
    net.ask(0, "CONFIG SET appendonly yes");
    net.advance_ms(1500);
    let request = crate::support::encode(&format!("SET k {} EX 999", "v".repeat(4 * MIB)));
    let rig = &mut net.rigs[0];
    let client = rig.client();
    assert_growth_below(13 * MIB, "SET", || rig.write(client, &request));
    net.advance_ms(2000);
    net.expect(1, "STRLEN k", ":4194304\r\n");
    let expected = digest(&mut net.rigs[0]);
    assert_eq!(digest(&mut net.rigs[1]), expected);
    let mut disk = net.rigs[0].disk.clone();
    disk.close_all();
    assert_eq!(digest(&mut start_replica(disk)), expected);
}
