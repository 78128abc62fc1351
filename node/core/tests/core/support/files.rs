//! Helpers for tests of RDB and AOF persistence.

use shoal_core::{ClientId, DataEvent, DiskError, DiskErrorKind, MemoryDisk};

use super::{Rig, info_field};

pub fn full() -> DiskError {
    DiskError {
        kind: DiskErrorKind::Full,
        text: "No space left on device".to_owned(),
    }
}

pub fn io_error() -> DiskError {
    DiskError {
        kind: DiskErrorKind::Other,
        text: "Input/output error".to_owned(),
    }
}

pub fn aof_path(suffix: &str) -> String {
    format!("appendonlydir/appendonly.aof.{suffix}")
}

/// Returns the text of an AOF file or a manifest, without its checksums.
pub fn aof_text(rig: &Rig, suffix: &str) -> String {
    let file = rig.disk.file(&aof_path(suffix)).expect("the file exists");
    let text = String::from_utf8_lossy(file);
    let lines = text
        .split_inclusive('\n')
        .filter(|line| !line.starts_with("#CRC:"));
    let lines = lines.map(|line| match line.split_once(" shoal-") {
        Some((fields, _)) => format!("{fields}\n"),
        None => line.to_owned(),
    });
    lines.collect()
}

/// Returns a disk that holds one file.
pub fn disk_with(path: &str, bytes: &[u8]) -> MemoryDisk {
    let mut disk = MemoryDisk::default();
    disk.put(path, bytes);
    disk
}

pub fn fatal(rig: &Rig) -> bool {
    rig.has_event(|event| matches!(event, DataEvent::Fatal { .. }))
}

/// Returns a field of `INFO`, or an empty string if the field is missing.
pub fn info(rig: &mut Rig, field: &str) -> String {
    let client = rig.client();
    let text = rig.ask(client, "INFO");
    rig.disconnect(client);
    info_field(&text, field).unwrap_or_default().to_owned()
}

/// Returns a numeric field of `INFO`, which must exist.
pub fn stat(rig: &mut Rig, field: &str) -> u64 {
    info(rig, field).parse().expect(field)
}

pub fn digest(rig: &mut Rig) -> String {
    let client = rig.client();
    rig.ask(client, "DEBUG DIGEST")
}

/// Sends a command, runs pending disk operations and returns the reply.
pub fn ask(rig: &mut Rig, client: ClientId, command: &str) -> String {
    let at_once = rig.ask(client, command);
    rig.run_pending();
    at_once + &rig.read(client)
}
