//! Generates a snapshot with keys of every type, libraries and unfinished migrations.

use shoal_capture::{
    Capture, CaptureError, Change, Config, MigrationEvent, Position, Slot, SlotState, UnixMillis,
};
use shoal_rdb::{Stream, StreamId};

use super::basics::{node, words};
use super::draw::Draw;
use super::encodings::{listpack_forms, listpack_of};
use super::rdb_output::Output;
use super::rdb_value::{value, value_type};
use super::records::{Ranges, redis_task};
use super::seen::{Body, Form, Key, Seen};
use super::stream::{Entry, stream};
use super::{expect_error, expect_sent, feed, multibulk};

/// The type byte of a module's value, and a value of [`MODULE`](super::seen::MODULE).
const MODULE_VALUE: (u8, &[u8]) = (7, b"\x81\x45\xe2\x52\x38\xdf\x91\x2c\x00\x00");
const VALKEY: u16 = 80;

/// Sends a snapshot at `position`, and sets the database in which the stream starts.
pub fn transfer(
    draw: &mut Draw,
    capture: &mut Capture,
    config: &Config,
    position: &mut Position,
) -> Result<(), CaptureError> {
    let (version, mut output) = (draw.pick(&[11, 12, VALKEY]), Output::new(draw));
    // The target `rdb` checks damaged values.
    output.damages();
    output.out = format!(
        "{}{version:03}",
        if version == VALKEY {
            "VALKEY"
        } else {
            "REDIS0"
        }
    )
    .into();
    position.db = output.draw.maybe(|_| position.db).unwrap_or(0);
    if position.db > 0 {
        aux(
            &mut output,
            "repl-stream-db",
            position.db.to_string().as_bytes(),
        );
    }
    let (mut expected, mut db) = (Vec::new(), 0);
    for _ in 0..output.draw.below(6) {
        match output.draw.below(8) {
            0 | 1 => {
                db = output.draw.short().into();
                output.out.push(0xfe);
                output.length(db.into());
            }
            2 => {
                let source = output.draw.bytes(100);
                output.out.push(0xf5);
                output.string(&source);
                expected.push(Seen::Other(Change::FunctionLibrary(source.into())));
            }
            3 | 4 => {
                let events = migrations(&mut output, version).into_iter();
                expected.extend(events.map(|event| {
                    Seen::Other(Change::Migration {
                        event,
                        position: None,
                    })
                }));
            }
            _ => expected.push(key(&mut output, config, version, db)),
        }
    }
    let fault = output.draw.below(24);
    if fault == 0 {
        let name = output.draw.pick(&[
            "shoal-slot-migrations",
            "cluster-asm-task",
            "cluster-slot-states",
        ]);
        aux(&mut output, name, b"1=2");
    }
    let mut file = output.out;
    // A checksum of zero is not verified, and one of all ones is wrong.
    file.extend(
        [0xff]
            .into_iter()
            .chain([if fault == 1 { 0xff } else { 0 }; 8]),
    );
    file.truncate(file.len() - usize::from(fault == 2));
    let mark = draw.maybe(|draw| draw.id());
    let bytes = match &mark {
        Some(mark) => [
            format!("$EOF:{mark}\r\n").as_bytes(),
            &file,
            mark.as_bytes(),
        ]
        .concat(),
        None => [format!("${}\r\n", file.len()).as_bytes(), &file].concat(),
    };
    match fault {
        0 => expect_error(capture, &bytes, |it| {
            matches!(it, CaptureError::Protocol(_))
        })?,
        1 | 2 => expect_error(capture, &bytes, |it| {
            matches!(it, CaptureError::Snapshot(_))
        })?,
        _ => {}
    }
    expected.push(Seen::Other(Change::SnapshotEnd {
        position: *position,
    }));
    let found = feed(capture, &bytes, draw.read_size(bytes.len())).unwrap();
    assert_eq!(Seen::all(found), expected);
    let ack = format!("REPLCONF ACK {}", position.offset);
    expect_sent(capture, mark.map(|_| ack.as_str()).as_slice());
    Ok(())
}

fn aux(output: &mut Output<'_>, name: &str, value: &[u8]) {
    output.out.push(0xfa);
    output.string(name.as_bytes());
    output.string(value);
}

fn key(output: &mut Output<'_>, config: &Config, version: u16, db: u32) -> Seen {
    let expire_at = output.draw.maybe(|draw| UnixMillis(draw.signed()));
    if let Some(UnixMillis(millis)) = expire_at {
        output.out.push(0xfc);
        output.out.extend(millis.to_le_bytes());
    }
    let form = match (config.keep_parts, config.keep_encoding) {
        (true, _) => Form::Parts,
        (false, true) => Form::Encoded,
        (false, false) => Form::Decoded,
    };
    let (plain, name) = (value_type(output, version), output.draw.bytes(20));
    let kind = output
        .draw
        .pick(&[plain, plain, plain, plain, 21, MODULE_VALUE.0]);
    output.out.push(kind);
    output.string(&name);
    let body = if kind == plain {
        Body::Plain(value(output, kind, version))
    } else if kind == MODULE_VALUE.0 {
        output.out.extend(MODULE_VALUE.1);
        if !config.keep_module_values {
            return Seen::Unsupported(db, name.into());
        }
        Body::Module
    } else {
        let (mut stream, mut entries) = match output.draw.one_in(8) {
            true => long_stream(output),
            false => {
                let mut whole = shoal_rdb::ExtendedStream::default();
                let (entries, _) = stream(output, kind, &mut whole);
                (whole.stream, entries)
            }
        };
        match form {
            Form::Decoded => (stream.nodes, stream.length, stream.first_id) = Default::default(),
            _ => entries.clear(),
        }
        Body::Stream(stream, entries)
    };
    Seen::Key(
        Key {
            form,
            db,
            name: name.into(),
            expire_at,
        },
        body,
    )
}

/// Appends a stream whose nodes are so large that the reader returns them in several parts.
fn long_stream(output: &mut Output<'_>) -> (Stream, Vec<Entry>) {
    let (mut stream, mut entries) = (Stream::default(), Vec::new());
    output.length(3);
    for ms in 1..=3 {
        let (id, value) = (StreamId { ms, seq: 0 }, vec![ms as u8; 70_000]);
        // The node's header with the field `f`, and one entry that has this field.
        let texts = [words("1 0 1 f 0 2 0 0"), vec![value.clone()], words("4")].concat();
        let forms = Vec::from_iter(texts.iter().map(|it| listpack_forms(it).remove(0)));
        let node = listpack_of(&forms, forms.len() as u16);
        output.string(&[ms, 0].map(u64::to_be_bytes).concat());
        output.length(node.len() as u64);
        output.out.extend(&node);
        stream.nodes.push((id, node.into()));
        entries.push((id, vec!["f".into(), value]));
    }
    (stream.first_id, stream.last_id) = (entries[0].0, entries[2].0);
    (stream.length, stream.entries_added) = (3, 7);
    // The length, the last, the first and the greatest deleted ID, the counter, and no groups.
    output.out.extend([3, 3, 0, 1, 0, 0, 0, 7, 0]);
    (stream, entries)
}

/// Appends a list of unfinished migrations in the format of one of the servers.
fn migrations(output: &mut Output<'_>, version: u16) -> Vec<MigrationEvent> {
    let (id, ranges) = (output.draw.id(), Ranges::new(output.draw));
    let import = MigrationEvent::ImportStarted {
        id: id.clone(),
        slots: ranges.slots(),
    };
    match output.draw.below(5) {
        0 => {
            let (other, text) = (output.draw.id(), ranges.arguments());
            let journal = [
                format!("ESTABLISH SOURCE {id} NAME {id} SLOTSRANGE {text}"),
                format!("COMPLETE NAME {id}"),
                format!("EXPORT-BEGIN NAME {other} SLOTSRANGE {text}"),
            ];
            let journal = journal.map(|it| multibulk(&words(&format!("CLUSTER SYNCSLOTS {it}"))));
            aux(output, "shoal-slot-migrations", &journal.concat());
            vec![
                import,
                MigrationEvent::ExportStarted {
                    id: other,
                    slots: ranges.slots(),
                },
            ]
        }
        1 => {
            let (task, event) = redis_task(output.draw);
            aux(output, "cluster-asm-task", task.as_bytes());
            let is_open = matches!(
                event,
                MigrationEvent::ImportStarted { .. } | MigrationEvent::ExportStarted { .. }
            );
            Vec::from_iter(is_open.then_some(event))
        }
        2 => {
            aux(
                output,
                "cluster-slot-states",
                format!("0<{},16383>{},", node(0), node(1)).as_bytes(),
            );
            let states = [
                (0, SlotState::Importing(node(0))),
                (16383, SlotState::Migrating(node(1))),
            ];
            states
                .map(|(slot, state)| MigrationEvent::SlotStateChanged {
                    slot: Slot::new(slot).unwrap(),
                    state,
                })
                .into()
        }
        3 if version == VALKEY => {
            output.out.push(0xf3);
            output.string(id.as_bytes());
            output.length(ranges.0.len() as u64);
            ranges
                .0
                .iter()
                .flat_map(|it| [it.0, it.1])
                .for_each(|it| output.length(it.into()));
            vec![import]
        }
        _ => {
            let (name, value) = output
                .draw
                .pick(&[("cluster-asm-task", ""), ("redis-ver", "7")]);
            aux(output, name, value.as_bytes());
            Vec::new()
        }
    }
}
