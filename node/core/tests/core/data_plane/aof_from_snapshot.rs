//! A node whose AOF has no files starts from its RDB file.

use shoal_core::MemoryDisk;

use crate::support::Rig;
use crate::support::files::ask;

const AOF: &str = "appendonly yes\nsave \"\"\nenable-debug-command yes\n";

/// Returns the disk of a node without an AOF that has saved `SET key saved`.
fn snapshot_only() -> MemoryDisk {
    let (mut rig, [client]) = Rig::boot("", MemoryDisk::default()).with_clients();
    // The replica gives the snapshot a replication position.
    rig.replica();
    ask(&mut rig, client, "SET key saved");
    assert_eq!(ask(&mut rig, client, "SAVE"), "+OK\r\n");
    rig.disk
}

/// Starts a node with the AOF enabled, and stalls its disk once it has loaded its snapshot.
fn loaded() -> Rig {
    let mut rig = Rig::from_disk(AOF, snapshot_only());
    rig.disk_stalls = true;
    while !rig.logged("Creating one from the loaded RDB file") {
        rig.disk_step();
        rig.run_pending();
    }
    rig
}

#[test]
fn node_without_aof_files_loads_its_snapshot_and_creates_them() {
    let (mut rig, [client]) = loaded().with_clients();
    rig.expect(client, "GET key", "$5\r\nsaved\r\n");
    // A crash would lose a write that is acknowledged before the files exist.
    rig.expect(client, "APPEND key !", "");
    rig.resume_disk();
    rig.advance_ms(1000);
    assert_eq!(rig.read(client), ":6\r\n");
    assert!(!rig.logged("was not loaded"));
    let (mut rig, [client]) = Rig::boot(AOF, rig.disk).with_clients();
    rig.expect(client, "GET key", "$6\r\nsaved!\r\n");
}

#[test]
fn node_that_cannot_create_its_aof_from_its_snapshot_refuses_writes() {
    let (mut rig, [client]) = loaded().with_clients();
    rig.disk_is_full = true;
    rig.resume_disk();
    rig.advance_ms(1000);
    assert!(ask(&mut rig, client, "DEL key").starts_with("-MISCONF"));
    assert!(ask(&mut rig, client, "DEBUG LOADAOF").starts_with("-ERR Error trying to load"));
    rig.disk_is_full = false;
    rig.advance_ms(10_000);
    assert_eq!(ask(&mut rig, client, "DEL key"), ":1\r\n");
}

#[test]
fn crash_at_any_step_of_creating_the_files_keeps_the_data() {
    let mut rig = loaded();
    while !rig.logged("Background AOF rewrite finished successfully") {
        if !rig.disk_step() {
            rig.advance_ms(100);
        }
        rig.run_pending();
        let (mut restarted, [client]) = Rig::boot(AOF, rig.disk.clone()).with_clients();
        restarted.expect(client, "GET key", "$5\r\nsaved\r\n");
    }
}
