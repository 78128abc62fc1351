//! A long script runs in several time slices. A snapshot must never start between two of them,
//! because it would contain only some of the script's writes.

use shoal_core::{ClientId, MemoryDisk, ShutdownRequest};

use crate::support::Rig;
use crate::support::files::{ask, info};

/// Increments `n` twice, with at least 11 ms of virtual time in between.
const SCRIPT: &str =
    "redis.call('incr', 'n') for _ = 1, 30000000 do end return redis.call('incr', 'n')";

fn start(config: &str, disk: MemoryDisk) -> Rig {
    Rig::boot(&format!("hz 500\n{config}"), disk)
}

fn begin_script(rig: &mut Rig) -> ClientId {
    let client = rig.client();
    assert_eq!(rig.call(client, &[b"EVAL", SCRIPT.as_bytes(), b"0"]), "");
    client
}

fn finish_script(rig: &mut Rig, client: ClientId) {
    rig.advance_ms(300);
    rig.expect_output(client, ":2\r\n");
}

fn value_after_restart(rig: &Rig, config: &str) -> String {
    let mut restarted = start(config, rig.disk.clone());
    let client = restarted.client();
    restarted.ask(client, "GET n")
}

#[test]
fn aof_rewrite_scheduled_to_start_during_a_script_does_not_duplicate_its_writes() {
    let mut rig = start("appendonly yes\nsave \"\"", MemoryDisk::default());
    let operator = rig.client();
    rig.disk_stalls = true;
    // The AOF rewrite is scheduled to start when the `BGSAVE` finishes, which happens while the
    // script is running.
    rig.ask(operator, "BGSAVE");
    rig.ask(operator, "BGREWRITEAOF");
    let client = begin_script(&mut rig);
    rig.disk_stalls = false;
    finish_script(&mut rig, client);
    assert_eq!(info(&mut rig, "aof_rewrites"), "1");
    assert_eq!(value_after_restart(&rig, "appendonly yes"), "$1\r\n2\r\n");
}

#[test]
fn save_point_reached_during_script_saves_all_its_writes() {
    let (mut rig, [operator]) = start("save 1 1", MemoryDisk::default()).with_clients();
    ask(&mut rig, operator, "SET other 1");
    rig.advance_ms(1995);
    let client = begin_script(&mut rig);
    finish_script(&mut rig, client);
    assert_eq!(value_after_restart(&rig, ""), "$1\r\n2\r\n");
}

#[test]
fn shutdown_requested_during_script_saves_all_its_writes() {
    for in_transaction in [false, true] {
        let mut rig = start("", MemoryDisk::default());
        let client = rig.client();
        if in_transaction {
            rig.ask(client, "MULTI");
        }
        rig.call(client, &[b"EVAL", SCRIPT.as_bytes(), b"0"]);
        if in_transaction {
            rig.ask(client, "INCR n");
            rig.ask(client, "EXEC");
        }
        let request = ShutdownRequest::default();
        rig.plane.request_shutdown(rig.now, request);
        rig.advance_ms(300);
        let expected = if in_transaction { 3 } else { 2 };
        assert_eq!(
            value_after_restart(&rig, ""),
            format!("$1\r\n{expected}\r\n")
        );
    }
}

#[test]
fn full_resync_does_not_start_while_a_script_is_running() {
    let mut rig = start("repl-diskless-sync-delay 1", MemoryDisk::default());
    let replica = rig.client();
    rig.ask(replica, "REPLCONF capa eof");
    rig.ask(replica, "PSYNC ? -1");
    rig.advance_ms(995);
    let client = begin_script(&mut rig);
    finish_script(&mut rig, client);
    let mut received = rig.read(replica);
    rig.advance_ms(100);
    received += &rig.read(replica);
    received += &rig.ask(replica, "REPLCONF ACK 0");
    assert!(received.contains("FULLRESYNC"), "{received:?}");
    assert!(!received.to_lowercase().contains("incr"), "{received:?}");
}
