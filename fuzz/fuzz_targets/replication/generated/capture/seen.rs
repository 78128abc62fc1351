//! A form of changes that the script can construct, and that is independent of a value's encoding.

use shoal_capture::{Bytes, Change, Position, StreamEntry, UnixMillis, Value};
use shoal_rdb::{ListNode, Stream, Value as Encoded};

use super::rdb_value::Content;
use super::stream::Entry;

#[derive(Debug, PartialEq)]
pub enum Seen {
    Key(Key, Body),
    /// The database and the name of a key whose module is named in the reason.
    Unsupported(u32, Bytes),
    Transaction(Vec<(u32, Vec<Vec<u8>>)>, Position),
    Other(Change),
}

#[derive(Debug, PartialEq)]
pub struct Key {
    pub form: Form,
    pub db: u32,
    pub name: Bytes,
    pub expire_at: Option<UnixMillis>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Form {
    Decoded,
    Encoded,
    Parts,
}

#[derive(Debug, PartialEq)]
pub enum Body {
    Plain(Content),
    /// An encoded stream, or a decoded one: its entries, and its metadata that a capture reports.
    Stream(Stream, Vec<Entry>),
    Module,
}

pub const MODULE: &str = "ReJSON-RL";

impl Seen {
    pub fn all(changes: Vec<Change>) -> Vec<Self> {
        let (mut all, mut parts) = (Vec::new(), None::<(Key, Encoded)>);
        for change in changes {
            assert!(
                parts.is_none() || matches!(change, Change::KeyPart { .. }),
                "a key lacks its last part"
            );
            let key_of = |form, db, name, expire_at| Key {
                form,
                db,
                name,
                expire_at,
            };
            all.push(match change {
                Change::Key {
                    db,
                    key,
                    value,
                    expire_at,
                } => Self::Key(key_of(Form::Decoded, db, key, expire_at), decoded(value)),
                Change::EncodedKey {
                    db,
                    key,
                    value,
                    expire_at,
                } => Self::Key(key_of(Form::Encoded, db, key, expire_at), encoded(value)),
                Change::KeyPart {
                    db,
                    key,
                    mut value,
                    expire_at,
                    is_last,
                } => {
                    let key = key_of(Form::Parts, db, key, expire_at);
                    if let Some((same, before)) = parts.take() {
                        assert_eq!(key, same);
                        value = match (before, value) {
                            (Encoded::String(one), Encoded::String(other)) => {
                                Encoded::String([one, other].concat().into())
                            }
                            (before, value) => before.joined(value),
                        };
                    }
                    if !is_last {
                        parts = Some((key, value));
                        continue;
                    }
                    Self::Key(key, encoded(value))
                }
                Change::Unsupported { db, key, reason } if reason.contains(MODULE) => {
                    Self::Unsupported(db, key)
                }
                Change::Transaction { commands, position } => {
                    let args = |args: Vec<Bytes>| args.into_iter().map(Vec::from).collect();
                    Self::Transaction(
                        commands
                            .into_iter()
                            .map(|it| (it.db, args(it.args)))
                            .collect(),
                        position,
                    )
                }
                other => Self::Other(other),
            });
        }
        all
    }
}

fn encoded(value: Encoded) -> Body {
    match value {
        Encoded::Stream(stream) => Body::Stream(*stream, Vec::new()),
        Encoded::Module(value) if value.name().as_str() == MODULE => Body::Module,
        other => Body::Plain(Content::of(&other)),
    }
}

fn decoded(value: Value) -> Body {
    encoded(match value {
        Value::String(text) => Encoded::String(text),
        Value::List(elements) => Encoded::List(elements.into_iter().map(ListNode::Plain).collect()),
        Value::Set(members) => Encoded::Set(members),
        Value::SortedSet(members) => Encoded::Zset(members),
        Value::Hash(fields) => Encoded::TimedHash(fields),
        Value::Module(value) => Encoded::Module(value),
        Value::Stream(stream) => {
            let entry = |it: &StreamEntry| {
                let texts = it
                    .fields
                    .iter()
                    .flat_map(|(field, value)| [field.to_vec(), value.to_vec()]);
                (it.id, texts.collect())
            };
            let entries = stream.entries.iter().map(entry).collect();
            let metadata = Stream {
                last_id: stream.last_id,
                max_deleted_id: stream.max_deleted_id,
                entries_added: stream.entries_added,
                groups: stream.groups,
                ..Stream::default()
            };
            return Body::Stream(metadata, entries);
        }
        other => panic!("{other:?} has an unknown type"),
    })
}
