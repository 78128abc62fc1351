//! Servers with files: what tests of saving, loading and logging ask of them.

use shoal_core::{ClientId, DataEvent, DiskError, DiskErrorKind};

use super::{Rig, info_field};

/// The error of a full disk.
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

/// Returns the path of the AOF file with this suffix.
pub fn aof_path(suffix: &str) -> String {
    format!("appendonlydir/appendonly.aof.{suffix}")
}

/// Whether the server wants to end with a failure.
pub fn fatal(rig: &Rig) -> bool {
    rig.has_event(|event| matches!(event, DataEvent::Fatal { .. }))
}

/// A field of `INFO`.
pub fn info(rig: &mut Rig, field: &str) -> String {
    let client = rig.client();
    let text = rig.ask(client, "INFO");
    rig.disconnect(client);
    info_field(&text, field).unwrap_or_default().to_owned()
}

/// What `DEBUG DIGEST` says of the data.
pub fn digest(rig: &mut Rig) -> String {
    let client = rig.client();
    rig.ask(client, "DEBUG DIGEST")
}

/// Asks, and waits for the disk.
pub fn ask(rig: &mut Rig, client: ClientId, command: &str) -> String {
    let at_once = rig.ask(client, command);
    rig.settle();
    at_once + &rig.read(client)
}
