//! Separates data from the records that servers address to their replicas, and converts the
//! records of slot migrations to events.
//!
//! | Record | Sent by |
//! | --- | --- |
//! | `CLUSTER SYNCSLOTS ESTABLISH`, `FINISH` | Shoal, Valkey |
//! | `CLUSTER SYNCSLOTS EXPORT-BEGIN`, `EXPORT-END`, `DEPARTED` | Shoal |
//! | `CLUSTER SYNCSLOTS CONF ASM-TASK`, `TRIMSLOTS` | Redis |
//! | `CLUSTER SETSLOT` | Shoal, Valkey |
//!
//! A command that can change data always stays in its transaction, so that a consumer that ignores
//! the events still has correct data.

use alloc::boxed::Box;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use shoal_migration::{Args, Journal, Message, parse_slot_ranges};
use shoal_rdb::SlotImport;
use shoal_slots::{NodeId, Slot};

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

/// Returns whether a command is a message between servers that changes no data.
pub(crate) fn is_internal(args: Args<'_>) -> bool {
    let arg = |index| args.get(index).unwrap_or_default();
    let is = |index, word: &str| arg(index).eq_ignore_ascii_case(word.as_bytes());
    (is(0, "CLUSTER") && (is(1, "SYNCSLOTS") || is(1, "SETSLOT") || is(1, "FAILOVER")))
        || (is(0, "PUBLISH") && arg(1) == SENTINEL_CHANNEL)
        // Each import on Redis restores the source's libraries, even if there are none.
        || (is(0, "FUNCTION")
            && is(1, "RESTORE")
            && arg(2).len() == EMPTY_DUMP_LEN
            && is(3, "REPLACE"))
}

/// Returns the event that a command reports. Fails if the command is a migration record that cannot
/// be parsed.
pub(crate) fn command_event(args: Args<'_>) -> Result<Option<MigrationEvent>, CaptureError> {
    let arg = |index| args.get(index).unwrap_or_default();
    let is = |index, word: &str| arg(index).eq_ignore_ascii_case(word.as_bytes());
    let is_syncslots = Message::is_syncslots(args);
    let event = if is_syncslots && is(2, "CONF") && is(3, "ASM-TASK") {
        redis_task(arg(4))
    } else if is_syncslots && REPORTED_MESSAGES.iter().any(|name| is(2, name)) {
        Message::parse(args).ok().and_then(message_event)
    } else if is(0, "CLUSTER") && is(1, "SETSLOT") {
        set_slot(arg(2), arg(3), arg(4))
    } else if is(0, "TRIMSLOTS") {
        is(1, "RANGES").then(|| trim_slots(args)).flatten()
    } else {
        return Ok(None);
    };
    let name = || Vec::from_iter(args.iter().take(3)).join(&b' ');
    event.map(Some).ok_or_else(|| malformed(&name()))
}

/// Returns the unfinished migrations that an AUX field of a snapshot lists.
pub(crate) fn aux_events(name: &[u8], value: &[u8]) -> Result<Vec<MigrationEvent>, CaptureError> {
    let events = match name {
        _ if value.is_empty() => Some(Vec::new()),
        b"shoal-slot-migrations" => {
            let mut journal = Journal::default();
            let decoded = journal.decode(value).ok();
            decoded.map(|()| journal.messages().filter_map(message_event).collect())
        }
        b"cluster-asm-task" => redis_task(value).map(|event| match event {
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

/// Converts an unfinished import in a snapshot of Valkey.
pub(crate) fn valkey_import(import: &SlotImport) -> MigrationEvent {
    let ranges = import.ranges.iter();
    let ranges = ranges.filter_map(|&(first, last)| Some(Slot::new(first)?..=Slot::new(last)?));
    MigrationEvent::ImportStarted {
        id: String::from_utf8_lossy(&import.name).into_owned(),
        slots: Box::new(ranges.collect()),
    }
}

/// Parses `id:source:target:operation:state:ranges`, the state of a migration on Redis.
fn redis_task(task: &[u8]) -> Option<MigrationEvent> {
    let mut fields = str::from_utf8(task).ok()?.split(':');
    let id = fields.next()?.to_string();
    let (operation, state) = (fields.nth(2)?, fields.next()?);
    let slots = Box::new(fields.next()?.parse().ok()?);
    Some(match (operation, state) {
        ("import", "completed") => MigrationEvent::ImportSucceeded { id },
        ("import", "failed" | "canceled") => MigrationEvent::ImportFailed { id },
        ("import", _) => MigrationEvent::ImportStarted { id, slots },
        ("migrate", "completed" | "failed" | "canceled") => MigrationEvent::ExportEnded { id },
        ("migrate", _) => MigrationEvent::ExportStarted { id, slots },
        _ => return None,
    })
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
