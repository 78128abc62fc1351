//! A node whose AOF has no files starts from its RDB file.

use shoal_core::MemoryDisk;

use crate::support::Rig;
use crate::support::files::ask;

const AOF: &str = "appendonly yes\nsave \"\"\n";

/// Returns the disk of a node without an AOF that has saved `SET key saved`.
fn snapshot_only() -> MemoryDisk {
    let (mut rig, [client]) = Rig::boot("", MemoryDisk::default()).with_clients();
    ask(&mut rig, client, "SET key saved");
    assert_eq!(ask(&mut rig, client, "SAVE"), "+OK\r\n");
    rig.disk
}

#[test]
fn node_without_aof_files_loads_its_snapshot_and_creates_them() {
    let (mut rig, [client]) = Rig::boot(AOF, snapshot_only()).with_clients();
    rig.expect(client, "GET key", "$5\r\nsaved\r\n");
    // A crash would lose a write that is acknowledged before the files exist.
    assert_eq!(ask(&mut rig, client, "APPEND key !"), "");
    rig.advance_ms(1000);
    assert_eq!(rig.read(client), ":6\r\n");
    assert!(!rig.logged("was not loaded"));
    let (mut rig, [client]) = Rig::boot(AOF, rig.disk).with_clients();
    rig.expect(client, "GET key", "$6\r\nsaved!\r\n");
}

#[test]
fn node_that_cannot_create_its_aof_from_its_snapshot_refuses_writes() {
    let (mut rig, [client]) = Rig::boot(AOF, snapshot_only()).with_clients();
    rig.disk_is_full = true;
    rig.advance_ms(1000);
    assert!(ask(&mut rig, client, "DEL key").starts_with("-MISCONF"));
    rig.disk_is_full = false;
    rig.advance_ms(10_000);
    assert_eq!(ask(&mut rig, client, "DEL key"), ":1\r\n");
}
