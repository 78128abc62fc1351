//! The time at which a dataset began without data files stays with the data.

use shoal_core::MemoryDisk;

use crate::support::Rig;
use crate::support::files::{ask, disk_with, info};

#[test]
fn empty_start_survives_restarts_with_any_data_file() {
    for (options, save) in [
        ("", "SAVE"),
        ("appendonly yes\nsave \"\"\n", "PING"),
        ("appendonly yes\nsave \"\"\n", "BGREWRITEAOF"),
    ] {
        let (mut rig, [client]) = Rig::boot(options, MemoryDisk::default()).with_clients();
        let time = info(&mut rig, "empty_start_ms");
        assert_ne!(time, "0");
        ask(&mut rig, client, "SET key value");
        ask(&mut rig, client, save);
        rig.advance_ms(2000);
        let mut restarted = Rig::boot(options, rig.disk);
        assert_eq!(info(&mut restarted, "empty_start_ms"), time, "{save}");
    }
}

#[test]
fn data_from_a_file_without_the_record_has_no_empty_start() {
    let file = shoal_rdb::Writer::new(shoal_rdb::WriterConfig::default()).finish();
    let mut rig = Rig::boot("", disk_with("dump.rdb", &file));
    assert_eq!(info(&mut rig, "empty_start_ms"), "0");
}
