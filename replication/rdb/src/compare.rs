//! Comparison of values by content, regardless of their encoding.

use alloc::vec::Vec;

use bytes::Bytes;

use crate::stream::extended::ExtendedStream;
use crate::stream::{PendingEntry, Stream, StreamId, StreamNode};
use crate::stream_node::StreamNodeRef;
use crate::value::{Value, owned};

impl Value {
    /// Returns whether both values have the same content as seen by a client. Ignores the encoding,
    /// and the order of elements in unordered collections. Module values are compared as stored.
    ///
    /// ```
    /// use shoal_rdb::Value;
    ///
    /// let one = Value::Set(vec!["a".into(), "b".into()]);
    /// assert!(one.has_same_content(&Value::Set(vec!["b".into(), "a".into()])));
    /// assert!(!one.has_same_content(&Value::List(Vec::new())));
    /// ```
    #[must_use]
    pub fn has_same_content(&self, other: &Self) -> bool {
        fn in_order<T: Ord>(mut elements: Vec<T>) -> Vec<T> {
            elements.sort_unstable();
            elements
        }
        fn same<T: PartialEq>([one, other]: [Option<T>; 2]) -> bool {
            one.is_some() && one == other
        }
        let scored = |value: &Self| {
            let mut members = value.zset_members()?;
            members.sort_unstable_by(|(a, _), (b, _)| a.cmp(b));
            Some(members)
        };
        let both = [self, other];
        match self {
            Self::String(_) | Self::Module(_) => self == other,
            Self::List(_) => same(both.map(Self::list_elements)),
            Self::Set(_) | Self::SetIntset(_) | Self::SetListpack(_) => {
                same(both.map(|value| value.set_members().map(in_order)))
            }
            Self::Zset(_) | Self::ZsetListpack(_) => same(both.map(scored)),
            Self::Hash(_) | Self::HashListpack(_) | Self::TimedHash(_) => {
                same(both.map(|value| value.fields_with_ttls().map(in_order)))
            }
            // An incomplete stream has no content to compare.
            Self::StreamNodes(_) => false,
            Self::Stream(one) => {
                matches!(other, Self::Stream(other) if one.has_same_content(other))
            }
            Self::ExtendedStream(one) => {
                let unowned = |whole: &ExtendedStream| -> Vec<Vec<StreamId>> {
                    let ids = |group: &Vec<PendingEntry>| group.iter().map(|it| it.id).collect();
                    whole.unowned.iter().map(ids).map(in_order).collect()
                };
                let producers =
                    |whole: &ExtendedStream| in_order(whole.idempotency.producers.clone());
                let Self::ExtendedStream(other) = other else {
                    return false;
                };
                one.stream.has_same_content(&other.stream)
                    && unowned(one) == unowned(other)
                    && producers(one) == producers(other)
            }
        }
    }
}

impl Stream {
    /// Compares streams by content, ignoring node boundaries and consumer activity times.
    fn has_same_content(&self, other: &Self) -> bool {
        let metadata = |stream: &Self| {
            (
                stream.length,
                stream.last_id,
                stream.max_deleted_id,
                stream.entries_added,
            )
        };
        let groups = |stream: &Self| {
            let group = |group: &crate::StreamGroup| {
                let mut consumers: Vec<(Bytes, Vec<StreamId>)> = group
                    .consumers
                    .iter()
                    .map(|consumer| (consumer.name.clone(), consumer.pending.clone()))
                    .collect();
                consumers.sort_unstable();
                (group.name.clone(), group.last_id, consumers)
            };
            let mut groups: Vec<_> = stream.groups.iter().map(group).collect();
            groups.sort_unstable();
            groups
        };
        metadata(self) == metadata(other)
            && groups(self) == groups(other)
            && entries(&self.nodes).eq(entries(&other.nodes))
    }
}

fn entries(nodes: &[StreamNode]) -> impl Iterator<Item = (StreamId, Vec<(Bytes, Bytes)>)> {
    // The nodes were validated when they were read, so parsing cannot fail.
    let nodes = nodes
        .iter()
        .filter_map(|(id, bytes)| StreamNodeRef::parse(*id, bytes).ok());
    nodes.flat_map(|node| {
        let entries = node.entries().map(|entry| {
            let id = entry.id;
            let fields = entry.map(|(field, value)| (owned(field), owned(value)));
            (id, fields.collect())
        });
        entries.collect::<Vec<_>>()
    })
}

#[cfg(test)]
mod tests {
    use alloc::vec;

    use super::*;
    use crate::{Limits, dump, listpack::Listpack};

    fn listpack(elements: &[&[u8]]) -> Bytes {
        let mut list = Listpack::new();
        for element in elements {
            list.push(element).unwrap();
        }
        list.into_bytes().into()
    }

    #[test]
    fn value_comparison_ignores_encoding_and_element_order() {
        let pairs: Vec<(Bytes, Bytes)> = vec![("b".into(), "2".into()), ("a".into(), "1".into())];
        let compact = Value::HashListpack(listpack(&[b"a", b"1", b"b", b"2"]));
        assert!(Value::Hash(pairs).has_same_content(&compact));
        let other = Value::HashListpack(listpack(&[b"a", b"1", b"b", b"3"]));
        assert!(!compact.has_same_content(&other));

        let zset = Value::Zset(vec![("b".into(), 2.5), ("a".into(), 1.0)]);
        let compact = Value::ZsetListpack(listpack(&[b"a", b"1", b"b", b"2.5"]));
        assert!(zset.has_same_content(&compact) && compact.has_same_content(&zset));
        assert!(!zset.has_same_content(&Value::Set(vec!["a".into(), "b".into()])));

        let one = Value::String("1".into());
        assert!(
            one.has_same_content(&one.clone())
                && !one.has_same_content(&Value::Set(vec!["1".into()]))
        );
    }

    #[test]
    fn dump_payload_keeps_its_content_when_converted_to_an_older_rdb_version() {
        let set = Value::SetListpack(listpack(&[b"a", b"b"]));
        let new = dump::write(11, false, |writer| writer.value(&set));
        let old = dump::for_version(&new, 10).unwrap();
        assert_ne!(*old, new[..]);
        let read = dump::read(&old, &Limits::default()).unwrap();
        assert!(matches!(read, Value::Set(_)) && read.has_same_content(&set));
        assert_eq!(*dump::for_version(&old, 10).unwrap(), *old);
        assert!(dump::for_version(&new[1..], 10).is_err());
    }
}
