//! Steps of the wall clock do not affect intervals.

use shoal_core::MemoryDisk;

use crate::support::Rig;
use crate::support::files::{ask, full, info};

const HOUR_MICROS: u64 = 3_600_000_000;

#[test]
fn everysec_keeps_syncing_after_clock_steps_back() {
    let mut rig = Rig::boot(
        "appendonly yes\nappendfsync everysec",
        MemoryDisk::default(),
    );
    let client = rig.client();
    rig.now.unix_micros -= HOUR_MICROS;
    for count in 1..=50 {
        rig.expect(client, "INCR n", &format!(":{count}\r\n"));
        rig.advance_ms(200);
    }
    assert_eq!(info(&mut rig, "aof_delayed_fsync"), "0");
}

#[test]
fn save_point_is_reached_after_clock_steps_back() {
    let (mut rig, [client]) = Rig::boot("save 10 1", MemoryDisk::default()).with_clients();
    rig.ask(client, "SET a 1");
    rig.now.unix_micros -= HOUR_MICROS;
    rig.advance_ms(12_000);
    assert_eq!(info(&mut rig, "rdb_changes_since_last_save"), "0");
}

#[test]
fn save_point_is_not_triggered_when_clock_steps_forward() {
    let (mut rig, [client]) = Rig::boot("save 10 1", MemoryDisk::default()).with_clients();
    rig.ask(client, "SET a 1");
    rig.now.unix_micros += HOUR_MICROS;
    rig.advance_ms(2_000);
    assert_eq!(info(&mut rig, "rdb_changes_since_last_save"), "1");
}

#[test]
fn failed_save_is_retried_after_clock_steps_back() {
    let (mut rig, [client]) = Rig::boot("save 1 1", MemoryDisk::default()).with_clients();
    rig.ask(client, "SET a 1");
    rig.disk.fail_after(0, full());
    ask(&mut rig, client, "BGSAVE");
    rig.expect_prefix(client, "SET a 2", "-MISCONF");

    rig.now.unix_micros -= HOUR_MICROS;
    rig.advance_ms(7_000);
    rig.expect(client, "SET a 2", "+OK\r\n");
}

#[test]
fn idle_time_and_access_frequency_of_a_key_are_unaffected_when_the_clock_steps_back() {
    for (policy, command, expected) in [
        ("allkeys-lru", "OBJECT IDLETIME a", ":0\r\n"),
        ("allkeys-lfu", "OBJECT FREQ a", ":5\r\n"),
    ] {
        let mut rig = Rig::boot(&format!("maxmemory-policy {policy}"), MemoryDisk::default());
        let client = rig.client();
        rig.ask(client, "SET a 1");
        rig.now.unix_micros -= HOUR_MICROS;
        rig.expect(client, command, expected);
    }
}
