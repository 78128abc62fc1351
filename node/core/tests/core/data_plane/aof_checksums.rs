//! Startup loads the data that was written to the AOF, or fails.

use shoal_core::MemoryDisk;

use crate::support::files::{aof_path, ask, digest, fatal, info};
use crate::support::{Rig, encode};

const AOF: &str = "appendonly yes\nsave \"\"\n";

/// Returns a primary that has rewritten its AOF, and then appended some commands.
fn primary(options: &str) -> Rig {
    let (mut rig, [client]) = Rig::boot(options, MemoryDisk::default()).with_clients();
    rig.replica();
    ask(&mut rig, client, "RPUSH list a b");
    ask(&mut rig, client, "BGREWRITEAOF");
    rig.advance_ms(1000);
    for command in ["INCR n", "MULTI", "INCR n", "LPOP list", "EXEC"] {
        ask(&mut rig, client, command);
    }
    rig
}

fn flipped(rig: &Rig, path: &str, bit: usize) -> MemoryDisk {
    let mut disk = rig.disk.clone();
    let mut bytes = disk.file(path).expect("the file exists").to_vec();
    bytes[bit / 8] ^= 1 << (bit % 8);
    disk.put(path, &bytes);
    disk
}

#[test]
fn flipped_bit_is_reported_as_damage_or_changes_neither_data_nor_offset() {
    let options = format!("{AOF}aof-use-rdb-preamble no\n");
    let mut rig = primary(&options);
    let (data, offset) = (digest(&mut rig), info(&mut rig, "master_repl_offset"));
    let client = rig.client();
    ask(&mut rig, client, "SHUTDOWN NOW");
    for name in ["manifest", "2.base.aof", "2.incr.aof"] {
        let path = aof_path(name);
        let len = rig.disk.file(&path).unwrap().len();
        for bit in (0..len * 8).step_by(3) {
            let mut node = Rig::boot(&options, flipped(&rig, &path, bit));
            if fatal(&node) {
                assert!(node.plane.has_damaged_files(), "{name}, bit {bit}");
                continue;
            }
            assert_eq!(digest(&mut node), data, "{name}, bit {bit}");
            let restored = info(&mut node, "master_repl_offset");
            assert!(restored == offset || restored == "0", "{name}, bit {bit}");
        }
    }
}

#[test]
fn unknown_command_with_a_correct_checksum_is_no_damage() {
    let mut file = Vec::new();
    let mut checksum = shoal_aof::AofChecksum::begin(&mut file);
    file.extend(encode("LATER"));
    checksum.update(&encode("LATER"));
    checksum.write(&mut file);
    let mut disk = primary(AOF).disk;
    disk.put(&aof_path("2.incr.aof"), &file);
    let node = Rig::boot(AOF, disk);
    assert!(fatal(&node) && !node.plane.has_damaged_files());
}

#[test]
fn shutdown_ends_the_aof_with_a_position_for_releases_without_checksums() {
    let mut rig = primary(AOF);
    let (client, offset) = (rig.client(), info(&mut rig, "master_repl_offset"));
    ask(&mut rig, client, "SHUTDOWN NOW");
    let text = String::from_utf8_lossy(rig.disk.file(&aof_path("2.incr.aof")).unwrap());
    let (_, end) = text.rsplit_once("#REPL:- ").unwrap();
    let (_, after_position) = end.split_once('\n').unwrap();
    let distance = after_position.rfind("#REPL:").unwrap();
    assert!(text.ends_with(&format!("\n#REPL:{distance} {offset}\r\n")));
}
