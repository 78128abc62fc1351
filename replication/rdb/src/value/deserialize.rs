//! Validation of deserialized values, by the same rules as in the RDB reader.

use alloc::collections::BTreeSet;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use bytes::Bytes;
use serde::de::Error;
use serde::{Deserialize, Deserializer};

use crate::check;
use crate::error::{RdbErrorKind, StreamError};
use crate::listpack::ListpackRef;
use crate::readable;
use crate::stream::{PendingEntry, Stream, StreamConsumer, StreamGroup, StreamId, StreamNode};
use crate::stream_node::StreamNodeRef;

/// Defines a function for `deserialize_with` that rejects a value if `$check` returns an error.
macro_rules! checked {
    ($name:ident, $type:ty, $check:expr) => {
        pub(super) fn $name<'de, D: Deserializer<'de>>(input: D) -> Result<$type, D::Error> {
            let value: $type = readable::deserialize(input)?;
            $check(&value).map_err(D::Error::custom)?;
            Ok(value)
        }
    };
}

checked!(set_intset, Bytes, |it: &Bytes| check::set_intset(
    it.clone()
));
checked!(set_listpack, Bytes, |it: &Bytes| check::set_listpack(
    it.clone()
));
checked!(zset_listpack, Bytes, |it: &Bytes| check::zset_listpack(
    it.clone()
));
checked!(hash_listpack, Bytes, |it: &Bytes| check::hash_listpack(
    it.clone()
));
checked!(zset, Vec<(Bytes, f64)>, check_scores);
checked!(plain_node, Bytes, check_plain_node);
checked!(listpack_node, Bytes, check_listpack_node);
checked!(stream_nodes, Vec<StreamNode>, check_stream_nodes);

fn ensure<E>(is_valid: bool, error: E) -> Result<(), E> {
    if is_valid { Ok(()) } else { Err(error) }
}

fn check_scores(members: &[(Bytes, f64)]) -> Result<(), RdbErrorKind> {
    ensure(
        members.iter().all(|(_, score)| !score.is_nan()),
        RdbErrorKind::BadScore,
    )
}

fn check_plain_node(bytes: &[u8]) -> Result<(), RdbErrorKind> {
    ensure(!bytes.is_empty(), RdbErrorKind::EmptyListNode)
}

fn check_listpack_node(bytes: &[u8]) -> Result<(), RdbErrorKind> {
    let list = ListpackRef::parse(bytes).map_err(RdbErrorKind::Listpack)?;
    ensure(!list.is_empty(), RdbErrorKind::EmptyListNode)
}

/// Checks the nodes of a stream, and returns their number of live entries and their last ID.
fn check_stream_nodes(nodes: &[StreamNode]) -> Result<(u64, Option<StreamId>), String> {
    let (mut live, mut last) = (0, None);
    for (id, bytes) in nodes {
        let node = StreamNodeRef::parse(*id, bytes).map_err(|error| error.to_string())?;
        ensure(last < Some(*id), "stream nodes are out of order")?;
        ensure(node.live() > 0, "stream node has no live entries")?;
        (live, last) = (live + node.live(), Some(node.last()));
    }
    Ok((live, last))
}

fn are_unique<'a>(mut names: impl Iterator<Item = &'a Bytes>) -> bool {
    let mut seen = BTreeSet::new();
    names.all(|name| seen.insert(name))
}

#[derive(Deserialize)]
#[serde(remote = "Stream", rename = "Stream")]
struct UncheckedStream {
    nodes: Vec<StreamNode>,
    length: u64,
    last_id: StreamId,
    first_id: StreamId,
    max_deleted_id: StreamId,
    entries_added: u64,
    groups: Vec<StreamGroup>,
}

impl<'de> Deserialize<'de> for Stream {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
        let stream = UncheckedStream::deserialize(input)?;
        let (live, last) = check_stream_nodes(&stream.nodes).map_err(Error::custom)?;
        // The length can exceed `live`, because the last part of a large stream lacks some nodes.
        if stream.length < live || Some(stream.last_id) < last {
            return Err(Error::custom(
                "stream has entries beyond its length or last ID",
            ));
        }
        if !are_unique(stream.groups.iter().map(|group| &group.name)) {
            return Err(Error::custom(StreamError::DuplicateGroup));
        }
        Ok(stream)
    }
}

#[derive(Deserialize)]
#[serde(remote = "StreamGroup", rename = "StreamGroup")]
struct UncheckedGroup {
    #[serde(with = "readable")]
    name: Bytes,
    last_id: StreamId,
    entries_read: Option<u64>,
    pending: Vec<PendingEntry>,
    consumers: Vec<StreamConsumer>,
}

impl<'de> Deserialize<'de> for StreamGroup {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
        let group = UncheckedGroup::deserialize(input)?;
        check_group(&group).map_err(Error::custom)?;
        Ok(group)
    }
}

fn check_group(group: &StreamGroup) -> Result<(), StreamError> {
    let consumers = || group.consumers.iter();
    ensure(
        are_unique(consumers().map(|it| &it.name)),
        StreamError::DuplicateConsumer,
    )?;
    let is_ordered = group.pending.is_sorted_by(|a, b| a.id < b.id)
        && consumers().all(|it| it.pending.is_sorted());
    ensure(is_ordered, StreamError::PendingUnordered)?;
    let mut owned: Vec<&StreamId> = consumers().flat_map(|it| &it.pending).collect();
    owned.sort_unstable();
    ensure(owned.is_sorted_by(|a, b| a < b), StreamError::PendingShared)?;
    ensure(
        owned.len() >= group.pending.len(),
        StreamError::PendingUnowned,
    )?;
    ensure(
        group.pending.iter().map(|it| &it.id).eq(owned),
        StreamError::PendingUnknown,
    )
}
