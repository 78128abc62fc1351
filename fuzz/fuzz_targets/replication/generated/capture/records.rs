//! Generates the commands of a stream: writes, messages between servers, and the records of slot
//! migrations in the format of each server.

use shoal_capture::{Change, MigrationEvent, Position, Slot, SlotSet, SlotState};

use super::basics::{any_case, node, words};
use super::draw::Draw;
use super::multibulk;
use super::seen::Seen;

/// At least one range of slots.
pub struct Ranges(pub Vec<(u16, u16)>);

impl Ranges {
    pub fn new(draw: &mut Draw) -> Self {
        let starts = [0, 63, 16380].into_iter().skip(draw.below(3));
        Self(
            starts
                .map(|first| (first, first + draw.below(4) as u16))
                .collect(),
        )
    }

    pub fn slots(&self) -> Box<SlotSet> {
        Box::new(
            self.0
                .iter()
                .flat_map(|it| it.0..=it.1)
                .filter_map(Slot::new)
                .collect(),
        )
    }

    pub fn arguments(&self) -> String {
        self.text(' ')
    }

    fn text(&self, separator: char) -> String {
        Vec::from_iter(
            self.0
                .iter()
                .map(|(first, last)| format!("{first}{separator}{last}")),
        )
        .join(" ")
    }
}

/// Appends a command or a transaction to `bytes`, and its changes to `expected`.
pub fn block(
    draw: &mut Draw,
    position: &mut Position,
    bytes: &mut Vec<u8>,
    expected: &mut Vec<Seen>,
) {
    let (mut all, mut events, mut writes) = (Vec::new(), Vec::new(), Vec::new());
    let count = draw.pick(&[1, 1, 0, 2, 4]);
    for _ in 0..count {
        let (args, event, is_write) = match draw.below(8) {
            0 => {
                position.db = draw.short().into();
                (words(&format!("SELECT {}", position.db)), None, false)
            }
            1 | 2 => {
                let (text, is_write) = lookalike(draw);
                (words(text), None, is_write)
            }
            3..=5 => {
                let (args, event) = record(draw);
                let is_write = args[0].eq_ignore_ascii_case(b"TRIMSLOTS");
                (args, Some(event), is_write)
            }
            _ => (
                vec!["SET".into(), draw.bytes(20), draw.bytes(300)],
                None,
                true,
            ),
        };
        all.extend(multibulk(&args));
        events.extend(event);
        writes.extend(is_write.then_some((position.db, args)));
    }
    if count != 1 || draw.one_in(4) {
        all = [multibulk(&words("MULTI")), all, multibulk(&words("EXEC"))].concat();
    }
    position.offset.0 += all.len() as u64;
    bytes.extend(all);
    expected.extend(events.iter().cloned().map(|event| {
        Seen::Other(Change::Migration {
            event,
            position: None,
        })
    }));
    if !writes.is_empty() {
        expected.push(Seen::Transaction(writes, *position));
    } else if let Some(event) = events.pop() {
        expected.pop();
        expected.push(Seen::Other(Change::Migration {
            event,
            position: Some(*position),
        }));
    }
}

/// Returns an internal message without an event, or a write that resembles one.
fn lookalike(draw: &mut Draw) -> (&'static str, bool) {
    draw.pick(&[
        ("PING", false),
        ("CLUSTER SYNCSLOTS PAUSED", false),
        ("CLUSTER SYNCSLOTS CONF NODE-ID x", false),
        ("CLUSTER SYNCSLOTS OTHER ASM-TASK x", false),
        ("cluster failover REPLICAID x", false),
        ("CLUSTER FLUSHSLOT 1", true),
        ("SET SETSLOT ESTABLISH", true),
        ("SET __sentinel__:hello x", true),
        ("publish __sentinel__:hello x", false),
        ("PUBLISH __SENTINEL__:hello x", true),
        ("function restore 0123456789 replace", false),
        ("FUNCTION RESTORE 0123456789 FLUSH", true),
        ("FUNCTION RESTORE 0123456789a REPLACE", true),
        ("FUNCTION RESTORE 012345678 REPLACE", true),
        ("FUNCTION LOAD 0123456789 REPLACE", true),
        ("HSET RESTORE 0123456789 REPLACE", true),
    ])
}

fn record(draw: &mut Draw) -> (Vec<Vec<u8>>, MigrationEvent) {
    let (id, ranges, peer) = (draw.id(), Ranges::new(draw), node(draw.below(9)));
    let (slots, list) = (ranges.slots(), ranges.arguments());
    let (name, rest, event) = match draw.below(12) {
        0 => (
            "ESTABLISH",
            format!("SOURCE {peer} NAME {id} SLOTSRANGE {list}"),
            MigrationEvent::ImportStarted { id, slots },
        ),
        1 => (
            "FINISH",
            format!("STATE success NAME {id}"),
            MigrationEvent::ImportSucceeded { id },
        ),
        2 => (
            "FINISH",
            format!("STATE failed NAME {id}"),
            MigrationEvent::ImportFailed { id },
        ),
        3 => (
            "EXPORT-BEGIN",
            format!("NAME {id} SLOTSRANGE {list}"),
            MigrationEvent::ExportStarted { id, slots },
        ),
        4 => (
            "EXPORT-END",
            format!("NAME {id}"),
            MigrationEvent::ExportEnded { id },
        ),
        5 => (
            "DEPARTED",
            format!("SLOTSRANGE {list}"),
            MigrationEvent::SlotsRemoved { slots },
        ),
        6 => {
            let text = format!(
                "{} {} {list}",
                any_case(draw, "TRIMSLOTS RANGES"),
                ranges.0.len()
            );
            return (words(&text), MigrationEvent::SlotsRemoved { slots });
        }
        7..=9 => {
            let ((task, event), mut args) =
                (redis_task(draw), words("CLUSTER SYNCSLOTS CONF ASM-TASK"));
            args.push(task.into());
            return (args, event);
        }
        _ => {
            let (action, state) = draw.pick(&[
                (format!("IMPORTING {peer}"), SlotState::Importing(peer)),
                (format!("migrating {peer}"), SlotState::Migrating(peer)),
                (format!("NODE {peer} TIMEOUT 1"), SlotState::Assigned(peer)),
                ("STABLE".into(), SlotState::Stable),
            ]);
            let slot = Slot::new(draw.number(16383) as u16).unwrap();
            let text = format!("{} {slot} {action}", any_case(draw, "CLUSTER SETSLOT"));
            return (
                words(&text),
                MigrationEvent::SlotStateChanged { slot, state },
            );
        }
    };
    let name = any_case(draw, &format!("CLUSTER SYNCSLOTS {name}"));
    (words(&format!("{name} {rest}")), event)
}

/// Returns the state of a migration as Redis writes it.
pub fn redis_task(draw: &mut Draw) -> (String, MigrationEvent) {
    let (id, ranges, is_import) = (draw.id(), Ranges::new(draw), draw.flag());
    let state = draw.pick(&["none", "send-stream", "completed", "failed", "canceled"]);
    let (operation, slots) = (if is_import { "import" } else { "migrate" }, ranges.slots());
    let task = format!(
        "{id}:{}:{}:{operation}:{state}:{}",
        node(0),
        node(1),
        ranges.text('-')
    );
    let event = match (is_import, state) {
        (true, "none" | "send-stream") => MigrationEvent::ImportStarted { id, slots },
        (false, "none" | "send-stream") => MigrationEvent::ExportStarted { id, slots },
        (true, "completed") => MigrationEvent::ImportSucceeded { id },
        (true, _) => MigrationEvent::ImportFailed { id },
        (false, _) => MigrationEvent::ExportEnded { id },
    };
    (task, event)
}

/// Returns a command that a capture must refuse.
pub fn damaged(draw: &mut Draw) -> String {
    let id = draw.id();
    draw.pick(&[
        format!("CLUSTER SYNCSLOTS ESTABLISH NAME {id} SLOTSRANGE 0 1"),
        format!("CLUSTER SYNCSLOTS FINISH NAME {id}"),
        format!("CLUSTER SYNCSLOTS CONF ASM-TASK {id}:a:b:copy:none:0-1"),
        format!("CLUSTER SYNCSLOTS CONF ASM-TASK {id}:a:b:import:none"),
        format!("CLUSTER SETSLOT 16384 NODE {id}"),
        format!("CLUSTER SETSLOT 1 OTHER {id}"),
        "CLUSTER SETSLOT 1 NODE".into(),
        "TRIMSLOTS SLOTS 1 0 1".into(),
        "TRIMSLOTS RANGES 1 0 1 x".into(),
        "SELECT x".into(),
    ])
}
