//! Builds one change of every kind, with values of every type.

use shoal_capture::*;
use shoal_rdb::listpack::Listpack;
use shoal_rdb::{ExtendedStream, Limits, ListNode, ModuleName, Value as Encoded, dump};

use crate::{ID, feed, position, resumed};

const ENTRY_ID: StreamId = StreamId { ms: 5, seq: 1 };

/// The content of the changes.
#[derive(Debug)]
pub(super) struct Content {
    /// Used for keys, members, fields and other names.
    pub(super) name: Bytes,
    pub(super) data: Bytes,
    pub(super) score: f64,
    /// The bits of a module's numbers.
    pub(super) bits: u64,
}

impl Content {
    pub(super) fn changes(&self) -> Vec<Change> {
        let (db, key) = (3, || self.name.clone());
        let (expire_at, position) = (Some(UnixMillis(1_700_000_000_000)), position(100, 2));
        let mut changes = vec![
            Change::FullResync,
            Change::FunctionLibrary(self.data.clone()),
            Change::Unsupported {
                db,
                key: key(),
                reason: "module".into(),
            },
            Change::SnapshotEnd { position },
            Change::Resumed { position },
            Change::Migration {
                event: MigrationEvent::SlotStateChanged {
                    slot: Slot::of_key(&self.name),
                    state: SlotState::Importing(ID.parse().unwrap()),
                },
                position: Some(position),
            },
            Change::KeyPart {
                db,
                key: key(),
                value: Encoded::String(self.data.clone()),
                expire_at: None,
                is_last: false,
            },
        ];
        changes.extend(self.values().map(|value| Change::Key {
            db,
            key: key(),
            value,
            expire_at,
        }));
        changes.extend(self.encoded_values().map(|value| Change::EncodedKey {
            db,
            key: key(),
            value,
            expire_at,
        }));
        let mut command = Vec::new();
        shoal_resp::write_command(&mut command, &[&b"SET"[..], &self.name, &self.data]);
        changes.extend(feed(&mut resumed(Config::default()), command, 4096).unwrap());
        changes
    }

    /// Returns a change for each kind of migration event. [`Self::changes`] has only one, and cannot
    /// grow because the stored files hold its result.
    pub(super) fn migrations(&self) -> Vec<Change> {
        let id = || String::from_utf8_lossy(&self.name).into_owned();
        let slots = || Box::new(SlotSet::from_iter(self.data.chunks(2).map(Slot::of_key)));
        let slot = Slot::of_key(&self.name);
        let node = ID.parse().unwrap();
        let states = [
            SlotState::Importing(node),
            SlotState::Migrating(node),
            SlotState::Assigned(node),
            SlotState::Stable,
        ];
        let mut events = vec![
            MigrationEvent::ImportStarted {
                id: id(),
                slots: slots(),
            },
            MigrationEvent::ImportSucceeded { id: id() },
            MigrationEvent::ImportFailed { id: id() },
            MigrationEvent::ExportStarted {
                id: id(),
                slots: slots(),
            },
            MigrationEvent::ExportEnded { id: id() },
            MigrationEvent::SlotsRemoved { slots: slots() },
        ];
        events.extend(states.map(|state| MigrationEvent::SlotStateChanged { slot, state }));
        let change = |event| Change::Migration {
            event,
            position: None,
        };
        events.into_iter().map(change).collect()
    }

    fn values(&self) -> [Value; 7] {
        let mut stream = Stream::default();
        stream.entries = vec![StreamEntry {
            id: ENTRY_ID,
            fields: self.pairs(),
        }];
        stream.last_id = ENTRY_ID;
        stream.groups = self.groups();
        [
            Value::String(self.data.clone()),
            Value::List(vec![self.name.clone(), self.data.clone()]),
            Value::Set(vec![self.name.clone()]),
            Value::SortedSet(vec![(self.name.clone(), self.score)]),
            Value::Hash(self.fields()),
            Value::Stream(Box::new(stream)),
            Value::Module(self.module()),
        ]
    }

    fn encoded_values(&self) -> [Encoded; 14] {
        let (name, data) = (&self.name[..], &self.data[..]);
        // The master entry, and one entry with the same field.
        let node = [b"1", b"0", b"1", name, b"0", b"2", b"0", b"0", data, b"4"];
        let stream = shoal_rdb::Stream {
            nodes: vec![(ENTRY_ID, listpack(&node))],
            length: 1,
            last_id: ENTRY_ID,
            groups: self.groups(),
            ..Default::default()
        };
        let mut extended = ExtendedStream::default();
        extended.stream = stream.clone();
        extended.unowned = vec![Vec::new()];
        extended.idempotency.producers =
            vec![(self.name.clone(), vec![(self.data.clone(), ENTRY_ID)])];
        [
            Encoded::String(self.data.clone()),
            Encoded::List(vec![
                ListNode::Plain([data, b"!"].concat().into()),
                ListNode::Listpack(listpack(&[data])),
            ]),
            Encoded::Set(vec![self.name.clone()]),
            Encoded::SetIntset(Bytes::from_static(&[2, 0, 0, 0, 1, 0, 0, 0, 7, 0])),
            Encoded::SetListpack(listpack(&[name])),
            Encoded::Zset(vec![(self.name.clone(), self.score)]),
            Encoded::ZsetListpack(listpack(&[name, self.score.to_string().as_bytes()])),
            Encoded::Hash(self.pairs()),
            Encoded::HashListpack(listpack(&[name, data])),
            Encoded::TimedHash(self.fields()),
            Encoded::StreamNodes(stream.nodes.clone()),
            Encoded::Stream(Box::new(stream)),
            Encoded::ExtendedStream(Box::new(extended)),
            Encoded::Module(self.module()),
        ]
    }

    fn pairs(&self) -> Vec<(Bytes, Bytes)> {
        vec![(self.name.clone(), self.data.clone())]
    }

    fn fields(&self) -> Vec<FieldWithTtl> {
        vec![FieldWithTtl {
            field: self.name.clone(),
            value: self.data.clone(),
            expire_at: Some(1),
        }]
    }

    fn groups(&self) -> Vec<StreamGroup> {
        vec![StreamGroup {
            name: self.name.clone(),
            last_id: ENTRY_ID,
            entries_read: Some(1),
            pending: vec![PendingEntry {
                id: ENTRY_ID,
                ..PendingEntry::default()
            }],
            consumers: vec![StreamConsumer {
                name: self.name.clone(),
                pending: vec![ENTRY_ID],
                ..StreamConsumer::default()
            }],
        }]
    }

    fn module(&self) -> ModuleValue {
        let name = ModuleName::new("ReJSON-RL").unwrap();
        let payload = dump::write(10, true, |value| {
            value.module(name, 3, |out| {
                out.string(&self.data);
                out.unsigned(self.bits);
                out.float(f32::from_bits(self.bits as u32));
                out.double(f64::from_bits(self.bits));
                // A string of this length is stored apart from the other items.
                out.string(&[b'x'; 256]);
            });
        });
        let mut parts = dump::Parts::new(&payload, &Limits::default()).unwrap();
        parts.keep_module_values();
        match parts.next() {
            Ok(Some(Encoded::Module(value))) => value,
            other => panic!("{other:?}"),
        }
    }
}

fn listpack(elements: &[&[u8]]) -> Bytes {
    let mut listpack = Listpack::new();
    for element in elements {
        listpack.push(element).unwrap();
    }
    listpack.into_bytes().into()
}
