//! The replication position in the AOF is restored only if it describes the loaded data.

use shoal_core::{MemoryDisk, ToData};

use crate::support::files::{aof_path, ask, fatal, info};
use crate::support::{Rig, encode};

const AOF: &str = "appendonly yes\nsave \"\"\n";

/// Returns a primary with a backlog, and its offsets after each of three `INCR n` commands.
fn primary() -> (Rig, [String; 3]) {
    let (mut rig, [client]) = Rig::boot(AOF, MemoryDisk::default()).with_clients();
    rig.replica();
    let offsets = [(); 3].map(|()| {
        ask(&mut rig, client, "INCR n");
        info(&mut rig, "master_repl_offset")
    });
    (rig, offsets)
}

fn increment(rig: &Rig) -> Vec<u8> {
    let file = rig.disk.file(&aof_path("1.incr.aof"));
    file.expect("the incremental file exists").to_vec()
}

/// Starts a node with the files of `rig` and this incremental file. Returns it if it has restored the
/// replication offset.
fn resumed(rig: &Rig, increment: &[u8]) -> Option<Rig> {
    let mut disk = rig.disk.clone();
    disk.put(&aof_path("1.incr.aof"), increment);
    let mut rig = Rig::boot(AOF, disk);
    assert!(!fatal(&rig));
    (info(&mut rig, "master_repl_offset") != "0").then_some(rig)
}

#[test]
fn aof_truncated_at_any_offset_restores_the_exact_position_or_none() {
    let (rig, offsets) = primary();
    let (file, mut seen) = (increment(&rig), [false; 3]);
    for mut rig in (0..=file.len()).filter_map(|len| resumed(&rig, &file[..len])) {
        let (client, offset) = (rig.client(), info(&mut rig, "master_repl_offset"));
        let index = offsets.iter().position(|it| *it == offset);
        let count = index.map_or(0, |index| index + 1);
        rig.expect(client, "INCRBY n 0", &format!(":{count}\r\n"));
        index.into_iter().for_each(|index| seen[index] = true);
    }
    assert_eq!(seen, [true; 3]);
}

#[test]
fn aof_extended_by_another_server_has_no_position() {
    let (rig, _) = primary();
    let file = [increment(&rig), encode("SELECT 0"), encode("INCR n")].concat();
    assert!(resumed(&rig, &file).is_none());
}

#[test]
fn aof_with_a_removed_batch_is_damaged() {
    let (mut rig, _) = primary();
    let (mut file, command) = (increment(&rig), encode("INCR n"));
    let starts: Vec<usize> = (0..file.len())
        .filter(|at| file[*at..].starts_with(&command))
        .collect();
    file.drain(starts[1]..starts[2]);
    rig.disk.put(&aof_path("1.incr.aof"), &file);
    let rig = Rig::boot(AOF, rig.disk);
    assert!(fatal(&rig) && rig.logged("wrong checksum"));
}

#[test]
fn aof_with_an_accepted_edit_has_no_position() {
    let (rig, _) = primary();
    let file = [&increment(&rig)[..], b"#CRC:off\r\n"].concat();
    assert!(resumed(&rig, &file).is_none());
}

#[test]
fn aof_that_lacks_a_replicated_write_of_a_script_has_no_position() {
    let (mut rig, _) = primary();
    let client = rig.client();
    let script = b"redis.set_repl(redis.REPL_REPLICA) redis.call('INCR', 'n')";
    rig.call(client, &[b"EVAL", script, b"0"]);
    ask(&mut rig, client, "INCR n");
    assert!(resumed(&rig, &increment(&rig)).is_none());
}

#[test]
fn diverged_aof_has_no_position_until_it_is_rewritten() {
    let (mut rig, _) = primary();
    let before = info(&mut rig, "master_replid");
    rig.control(ToData::FlushAll);
    rig.run_pending();
    let after = info(&mut rig, "master_replid");
    assert_ne!(after, before);
    assert!(resumed(&rig, &increment(&rig)).is_none());
    rig.advance_ms(1000);
    assert_eq!(info(&mut Rig::boot(AOF, rig.disk), "master_replid2"), after);
}
