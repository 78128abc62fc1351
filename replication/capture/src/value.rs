//! Values as the Redis types, and their assembly from the encodings of an RDB file.

use alloc::boxed::Box;
use alloc::vec::Vec;

use bytes::Bytes;
use shoal_rdb::stream_node::StreamNodeRef;
use shoal_rdb::{
    FieldWithTtl, ListNode, ModuleValue, StreamGroup, StreamId, StreamNode, Value as Encoded,
};

#[cfg(feature = "serde")]
use crate::deserialize;

/// The whole value of a key.
///
/// Strings may share the buffer in which they were received. Copy a small string before keeping it
/// for long.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Value {
    /// A string. Bitmaps and HyperLogLogs are strings too.
    #[cfg_attr(feature = "serde", serde(with = "shoal_rdb::readable"))]
    String(Bytes),
    /// The elements of a list, from head to tail.
    #[cfg_attr(feature = "serde", serde(with = "shoal_rdb::readable"))]
    List(Vec<Bytes>),
    /// The members of a set, in any order.
    #[cfg_attr(feature = "serde", serde(with = "shoal_rdb::readable"))]
    Set(Vec<Bytes>),
    /// The members of a sorted set with their scores, in any order.
    #[cfg_attr(
        feature = "serde",
        serde(serialize_with = "shoal_rdb::readable::serialize"),
        serde(deserialize_with = "deserialize::scores")
    )]
    SortedSet(Vec<(Bytes, f64)>),
    /// The fields of a hash with their values and expiry times, in any order.
    Hash(Vec<FieldWithTtl>),
    /// A stream.
    Stream(Box<Stream>),
    /// The value of a module type, as its module has saved it. Returned only with
    /// [`Config::keep_module_values`](crate::Config::keep_module_values).
    Module(ModuleValue),
}

/// The entries and consumer groups of a stream.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Stream {
    /// The entries, in ID order.
    #[cfg_attr(feature = "serde", serde(deserialize_with = "deserialize::entries"))]
    pub entries: Vec<StreamEntry>,
    /// The last ID assigned to an entry.
    pub last_id: StreamId,
    /// The greatest ID of a deleted entry.
    pub max_deleted_id: StreamId,
    /// The number of entries ever added.
    pub entries_added: u64,
    /// The consumer groups.
    pub groups: Vec<StreamGroup>,
}

/// An entry of a stream.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct StreamEntry {
    /// The entry ID.
    pub id: StreamId,
    /// The fields and their values.
    #[cfg_attr(feature = "serde", serde(with = "shoal_rdb::readable"))]
    pub fields: Vec<(Bytes, Bytes)>,
}

/// A value that is being assembled from the parts that the RDB reader returns.
#[derive(Debug)]
pub(crate) struct ValueBuilder {
    value: Option<Value>,
    /// The value if `keep_encoding` is set.
    encoded: Option<Encoded>,
    keep_encoding: bool,
    budget: Budget,
}

/// The result of a [`ValueBuilder`].
#[derive(Debug)]
pub(crate) enum Assembled {
    Decoded(Value),
    Encoded(Encoded),
}

/// The error for a value that exceeds its size limit.
#[derive(Debug)]
pub(crate) struct TooLarge;

impl ValueBuilder {
    pub(crate) const fn new(len_max: usize, keep_encoding: bool) -> Self {
        Self {
            value: None,
            encoded: None,
            keep_encoding,
            budget: Budget(len_max),
        }
    }

    /// Appends the elements of `part`.
    pub(crate) fn add(&mut self, part: Encoded) -> Result<(), TooLarge> {
        if self.keep_encoding {
            self.budget.charge_encoded(&part)?;
            self.encoded = Some(match self.encoded.take() {
                Some(before) => before.joined(part),
                None => part,
            });
            return Ok(());
        }
        match (&mut self.value, decode(part, &mut self.budget)?) {
            (Some(Value::List(all)), Some(Value::List(part)))
            | (Some(Value::Set(all)), Some(Value::Set(part))) => all.extend(part),
            (Some(Value::SortedSet(all)), Some(Value::SortedSet(part))) => all.extend(part),
            (Some(Value::Hash(all)), Some(Value::Hash(part))) => all.extend(part),
            (Some(Value::Stream(all)), Some(Value::Stream(mut part))) => {
                // Only the last part has the stream's counters and groups.
                all.entries.append(&mut part.entries);
                part.entries = core::mem::take(&mut all.entries);
                *all = part;
            }
            (
                value,
                first @ (None
                | Some(
                    Value::String(_)
                    | Value::List(_)
                    | Value::Set(_)
                    | Value::SortedSet(_)
                    | Value::Hash(_)
                    | Value::Stream(_)
                    | Value::Module(_),
                )),
            ) => *value = first,
        }
        Ok(())
    }

    /// Returns the value, or `None` if its encoding is unknown.
    pub(crate) fn finish(self) -> Option<Assembled> {
        let encoded = self.encoded.map(Assembled::Encoded);
        encoded.or(self.value.map(Assembled::Decoded))
    }
}

/// The number of bytes by which a value may still grow.
#[derive(Debug)]
struct Budget(usize);

impl Budget {
    /// Deducts the memory that `elements` use. `len` returns the length of an element's strings.
    fn charge<T>(&mut self, elements: &[T], len: impl Fn(&T) -> usize) -> Result<(), TooLarge> {
        for element in elements {
            let size = size_of::<T>() + len(element);
            self.0 = self.0.checked_sub(size).ok_or(TooLarge)?;
        }
        Ok(())
    }

    fn charge_module(&mut self, value: &ModuleValue) -> Result<(), TooLarge> {
        self.charge(core::slice::from_ref(value), ModuleValue::memory)
    }

    /// Deducts the memory that `elements` use, and returns them.
    fn admit<T>(
        &mut self,
        elements: Option<Vec<T>>,
        len: impl Fn(&T) -> usize,
    ) -> Result<Option<Vec<T>>, TooLarge> {
        self.charge(elements.as_deref().unwrap_or_default(), len)?;
        Ok(elements)
    }

    /// Deducts the memory that `part` uses without being decoded.
    #[deny(clippy::wildcard_enum_match_arm)]
    fn charge_encoded(&mut self, part: &Encoded) -> Result<(), TooLarge> {
        let node_len = |(_, bytes): &StreamNode| bytes.len();
        match part {
            Encoded::List(nodes) => self.charge(nodes, |node| match node {
                ListNode::Plain(bytes) | ListNode::Listpack(bytes) => bytes.len(),
            }),
            Encoded::Set(members) => self.charge(members, Bytes::len),
            Encoded::Zset(members) => self.charge(members, |(member, _)| member.len()),
            Encoded::Hash(pairs) => self.charge(pairs, |(field, value)| field.len() + value.len()),
            Encoded::TimedHash(fields) => self.charge(fields, |it| it.field.len() + it.value.len()),
            Encoded::StreamNodes(nodes) => self.charge(nodes, node_len),
            Encoded::Stream(stream) => self.charge(&stream.nodes, node_len),
            Encoded::ExtendedStream(whole) => self.charge(&whole.stream.nodes, node_len),
            Encoded::Module(value) => self.charge_module(value),
            // These values are a single string, whose length the reader limits.
            Encoded::String(_)
            | Encoded::SetIntset(_)
            | Encoded::SetListpack(_)
            | Encoded::ZsetListpack(_)
            | Encoded::HashListpack(_) => Ok(()),
            // The size of an unknown type cannot be limited.
            _ => Err(TooLarge),
        }
    }
}

/// Decodes a part. Returns `None` for a type that is reported as unsupported.
#[deny(clippy::wildcard_enum_match_arm)]
fn decode(part: Encoded, budget: &mut Budget) -> Result<Option<Value>, TooLarge> {
    Ok(match part {
        // The reader limits the length of a string.
        Encoded::String(text) => Some(Value::String(text)),
        Encoded::List(_) => budget
            .admit(part.list_elements(), Bytes::len)?
            .map(Value::List),
        Encoded::Set(_) | Encoded::SetIntset(_) | Encoded::SetListpack(_) => budget
            .admit(part.set_members(), Bytes::len)?
            .map(Value::Set),
        Encoded::Zset(_) | Encoded::ZsetListpack(_) => budget
            .admit(part.zset_members(), |(member, _)| member.len())?
            .map(Value::SortedSet),
        Encoded::Hash(_) | Encoded::HashListpack(_) | Encoded::TimedHash(_) => budget
            .admit(part.fields_with_ttls(), |it| {
                it.field.len() + it.value.len()
            })?
            .map(Value::Hash),
        Encoded::StreamNodes(nodes) => Some(Value::Stream(Box::new(Stream {
            entries: stream_entries(&nodes, budget)?,
            ..Stream::default()
        }))),
        Encoded::Stream(stream) => Some(Value::Stream(Box::new(Stream {
            entries: stream_entries(&stream.nodes, budget)?,
            last_id: stream.last_id,
            max_deleted_id: stream.max_deleted_id,
            entries_added: stream.entries_added,
            groups: stream.groups,
        }))),
        Encoded::Module(value) => {
            budget.charge_module(&value)?;
            Some(Value::Module(value))
        }
        // The reader returns this variant only if values are kept encoded.
        Encoded::ExtendedStream(_) => None,
        _ => None,
    })
}

/// Decodes stream nodes that the reader has validated. Checks the budget after each entry, because
/// the entries of a node share their field names, so a small node can decode to a huge size.
fn stream_entries(nodes: &[StreamNode], budget: &mut Budget) -> Result<Vec<StreamEntry>, TooLarge> {
    let nodes = nodes.iter();
    let nodes = nodes.filter_map(|(id, bytes)| StreamNodeRef::parse(*id, bytes).ok());
    let mut entries = Vec::new();
    for entry in nodes.flat_map(|node| node.entries()) {
        let id = entry.id;
        let fields = entry.map(|(field, value)| (field.to_vec().into(), value.to_vec().into()));
        let fields: Vec<(Bytes, Bytes)> = fields.collect();
        budget.charge(&fields, |(field, value)| field.len() + value.len())?;
        entries.push(StreamEntry { id, fields });
    }
    budget.charge(&entries, |_| 0)?;
    Ok(entries)
}
