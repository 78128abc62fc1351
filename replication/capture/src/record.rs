//! Separates data from the records that servers address to their replicas, and converts the
//! records of slot migrations to events.
//!
//! | Record | Sent by |
//! | --- | --- |
//! | `CLUSTER SYNCSLOTS ESTABLISH`, `FINISH` | Shoal, Valkey |
//! | `CLUSTER SYNCSLOTS EXPORT-BEGIN`, `EXPORT-END`, `DEPARTED` | Shoal |
//! | `CLUSTER SYNCSLOTS CONF ASM-TASK`, `TRIMSLOTS`, `FUNCTION RESTORE` | Redis |
//! | `CLUSTER SETSLOT` | Shoal, Valkey |

use alloc::boxed::Box;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use bytes::Bytes;
use shoal_migration::{Args, Journal, Message, parse_slot_ranges};
use shoal_rdb::{SlotImport, dump_functions};
use shoal_slots::{NodeId, Slot};

use crate::change::Command;
use crate::error::CaptureError;
use crate::migration::{MigrationEvent, SlotState};

/// The channel over which Sentinels announce themselves on the servers that they monitor.
const SENTINEL_CHANNEL: &[u8] = b"__sentinel__:hello";
/// The subcommands of `CLUSTER SYNCSLOTS` that [`message_event`] converts.
const REPORTED_MESSAGES: [&str; 5] = [
    "ESTABLISH",
    "FINISH",
    "EXPORT-BEGIN",
    "EXPORT-END",
    "DEPARTED",
];
/// The length of a `FUNCTION DUMP` payload without libraries, which has only a footer.
const EMPTY_DUMP_LEN: usize = 10;

/// The meaning of a command in the replication stream.
#[derive(Debug)]
pub(crate) enum Record {
    Data(Command),
    Migration(MigrationEvent),
    /// A message between servers that changes neither keys nor their location.
    Internal,
}

/// Interprets the commands of a stream and the metadata of a snapshot.
#[derive(Debug)]
pub(crate) struct RecordDecoder {
    len_max: usize,
    /// Whether an import on Redis has started, and has not yet sent the source's libraries. Only
    /// that order distinguishes its `FUNCTION RESTORE` from a client's.
    awaits_libraries: bool,
}

impl RecordDecoder {
    pub(crate) const fn new(len_max: usize) -> Self {
        Self {
            len_max,
            awaits_libraries: false,
        }
    }

    /// Classifies a command that applies to database `db`. Fails if the command is a migration
    /// record that cannot be parsed, because skipping it could leave the captured data wrong.
    pub(crate) fn command(&mut self, db: u32, args: Args<'_>) -> Result<Record, CaptureError> {
        let arg = |index| args.get(index).unwrap_or_default();
        let is = |index, word: &str| arg(index).eq_ignore_ascii_case(word.as_bytes());
        let event = if Message::is_syncslots(args) {
            if is(2, "CONF") && is(3, "ASM-TASK") {
                self.redis_task(arg(4))
            } else if REPORTED_MESSAGES.iter().any(|name| is(2, name)) {
                Message::parse(args).ok().and_then(message_event)
            } else {
                return Ok(Record::Internal);
            }
        } else if is(0, "CLUSTER") && is(1, "SETSLOT") {
            set_slot(arg(2), arg(3), arg(4))
        } else if is(0, "CLUSTER") && !is(1, "FLUSHSLOT") {
            // An example is the `CLUSTER FAILOVER` of a primary that shuts down.
            return Ok(Record::Internal);
        } else if is(0, "TRIMSLOTS") {
            is(1, "RANGES").then(|| trim_slots(args)).flatten()
        } else if is(0, "PUBLISH") && arg(1) == SENTINEL_CHANNEL {
            return Ok(Record::Internal);
        } else if is(0, "FUNCTION") && is(1, "RESTORE") && is(3, "REPLACE") {
            let is_imported = core::mem::take(&mut self.awaits_libraries);
            if arg(2).len() == EMPTY_DUMP_LEN {
                return Ok(Record::Internal);
            } else if !is_imported {
                return Ok(Record::Data(data_command(db, args)));
            }
            self.libraries(arg(2))
        } else {
            return Ok(Record::Data(data_command(db, args)));
        };
        let name = || Vec::from_iter(args.iter().take(3)).join(&b' ');
        let event = event.ok_or_else(|| malformed(&name()))?;
        Ok(Record::Migration(event))
    }

    /// Returns the unfinished migrations that an AUX field of a snapshot lists.
    pub(crate) fn aux_field(
        &mut self,
        name: &[u8],
        value: &[u8],
    ) -> Result<Vec<MigrationEvent>, CaptureError> {
        let events = match name {
            _ if value.is_empty() => Some(Vec::new()),
            b"shoal-slot-migrations" => {
                let mut journal = Journal::default();
                let decoded = journal.decode(value).ok();
                decoded.map(|()| journal.messages().filter_map(message_event).collect())
            }
            b"cluster-asm-task" => self.redis_task(value).map(|event| match event {
                MigrationEvent::ImportStarted { .. } | MigrationEvent::ExportStarted { .. } => {
                    [event].into()
                }
                _ => Vec::new(),
            }),
            b"cluster-slot-states" => {
                let entries = value.split(|byte| *byte == b',');
                entries.filter(|it| !it.is_empty()).map(open_slot).collect()
            }
            _ => Some(Vec::new()),
        };
        events.ok_or_else(|| malformed(name))
    }

    /// Parses `id:source:target:operation:state:ranges`, the state of a migration on Redis.
    fn redis_task(&mut self, task: &[u8]) -> Option<MigrationEvent> {
        let mut fields = str::from_utf8(task).ok()?.split(':');
        let id = fields.next()?.to_string();
        let (operation, state) = (fields.nth(2)?, fields.next()?);
        let slots = Box::new(fields.next()?.parse().ok()?);
        let event = match (operation, state) {
            ("import", "completed") => MigrationEvent::ImportSucceeded { id },
            ("import", "failed" | "canceled") => MigrationEvent::ImportFailed { id },
            ("import", _) => MigrationEvent::ImportStarted { id, slots },
            ("migrate", "completed" | "failed" | "canceled") => MigrationEvent::ExportEnded { id },
            ("migrate", _) => MigrationEvent::ExportStarted { id, slots },
            _ => return None,
        };
        self.awaits_libraries = matches!(event, MigrationEvent::ImportStarted { .. });
        Some(event)
    }

    fn libraries(&self, payload: &[u8]) -> Option<MigrationEvent> {
        let sources = dump_functions::read(payload, self.len_max as u64).ok()?;
        let libraries = sources.into_iter().map(Bytes::from).collect();
        Some(MigrationEvent::LibrariesImported { libraries })
    }
}

/// Converts an unfinished import in a snapshot of Valkey.
pub(crate) fn valkey_import(import: &SlotImport) -> MigrationEvent {
    let ranges = import.ranges.iter();
    let ranges = ranges.filter_map(|&(first, last)| Some(Slot::new(first)?..=Slot::new(last)?));
    MigrationEvent::ImportStarted {
        id: String::from_utf8_lossy(&import.name).into_owned(),
        slots: Box::new(ranges.collect()),
    }
}

fn data_command(db: u32, args: Args<'_>) -> Command {
    let mut args: Vec<Bytes> = args.iter().map(Bytes::copy_from_slice).collect();
    let is_migrated = args[0].eq_ignore_ascii_case(b"RESTORE-ASKING");
    if is_migrated {
        args[0] = "RESTORE".into();
    }
    Command {
        db,
        args,
        is_migrated,
    }
}

fn message_event(message: Message) -> Option<MigrationEvent> {
    Some(match message {
        Message::Establish { id, slots, .. } => {
            let id = id.to_string();
            MigrationEvent::ImportStarted { id, slots }
        }
        Message::Finish { id, failure: None } => {
            MigrationEvent::ImportSucceeded { id: id.to_string() }
        }
        Message::Finish { id, .. } => MigrationEvent::ImportFailed { id: id.to_string() },
        Message::ExportBegin { id, slots } => {
            let id = id.to_string();
            MigrationEvent::ExportStarted { id, slots }
        }
        Message::ExportEnd(id) => MigrationEvent::ExportEnded { id: id.to_string() },
        Message::Departed(slots) => MigrationEvent::SlotsRemoved { slots },
        _ => return None,
    })
}

/// Parses `TRIMSLOTS RANGES count first last [first last ...]`.
fn trim_slots(args: Args<'_>) -> Option<MigrationEvent> {
    let (slots, rest) = parse_slot_ranges(args.slice(3..)).ok()?;
    let slots = Box::new(slots);
    rest.is_empty()
        .then_some(MigrationEvent::SlotsRemoved { slots })
}

/// Parses the arguments of `CLUSTER SETSLOT`.
fn set_slot(slot: &[u8], action: &[u8], node: &[u8]) -> Option<MigrationEvent> {
    let slot = str::from_utf8(slot).ok()?.parse().ok()?;
    let node = NodeId::parse(node).ok();
    let state = match action.to_ascii_uppercase().as_slice() {
        b"IMPORTING" => SlotState::Importing(node?),
        b"MIGRATING" => SlotState::Migrating(node?),
        b"NODE" => SlotState::Assigned(node?),
        b"STABLE" => SlotState::Stable,
        _ => return None,
    };
    Some(MigrationEvent::SlotStateChanged { slot, state })
}

/// Parses `slot<source` or `slot>target`, an open slot in a snapshot of Valkey.
fn open_slot(entry: &[u8]) -> Option<MigrationEvent> {
    let entry = str::from_utf8(entry).ok()?;
    let (action, (slot, node)) = match entry.split_once('<') {
        Some(parts) => (b"IMPORTING", parts),
        None => (b"MIGRATING", entry.split_once('>')?),
    };
    set_slot(slot.as_bytes(), action, node.as_bytes())
}

fn malformed(name: &[u8]) -> CaptureError {
    let name = name.get(..40).unwrap_or(name).escape_ascii();
    CaptureError::Protocol(format!("cannot parse the slot migration record '{name}'"))
}
