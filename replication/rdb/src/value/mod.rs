//! Decoded values of every data type. A value in a compact encoding that Redis also uses in memory,
//! such as a listpack or an intset, keeps that encoding.

#[cfg(feature = "serde")]
mod deserialize;
#[cfg(feature = "arbitrary")]
mod generate;

use alloc::boxed::Box;
use alloc::vec::Vec;

use bytes::Bytes;

use crate::intset::IntsetRef;
use crate::listpack::{Element, ListpackRef};
use crate::module::ModuleValue;
use crate::stream::extended::ExtendedStream;
use crate::stream::{Stream, StreamNode};

/// The value of a key, or one part of a large value (see [`Item::More`](crate::Item::More)).
///
/// Values in a compact encoding, such as a listpack, are fully validated. So are all values that
/// [`dump::read`](crate::dump::read) returns.
///
/// Any other collection may contain duplicate members or fields. The caller must detect those as it
/// inserts the elements.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Value {
    /// A string.
    #[cfg_attr(feature = "serde", serde(with = "crate::readable"))]
    String(Bytes),
    /// A list, as quicklist nodes. No node is empty.
    List(Vec<ListNode>),
    /// A set, as a list of members.
    #[cfg_attr(feature = "serde", serde(with = "crate::readable"))]
    Set(Vec<Bytes>),
    /// A set of integers ([`IntsetRef`]).
    #[cfg_attr(feature = "serde", serde(deserialize_with = "deserialize::set_intset"))]
    SetIntset(Bytes),
    /// A set, as a listpack of unique members.
    #[cfg_attr(
        feature = "serde",
        serde(deserialize_with = "deserialize::set_listpack")
    )]
    SetListpack(Bytes),
    /// A sorted set as members and scores (never NaN), in any order.
    #[cfg_attr(
        feature = "serde",
        serde(serialize_with = "crate::readable::serialize"),
        serde(deserialize_with = "deserialize::zset")
    )]
    Zset(Vec<(Bytes, f64)>),
    /// A sorted set, as a listpack of unique members and their scores, sorted by (score, member).
    #[cfg_attr(
        feature = "serde",
        serde(deserialize_with = "deserialize::zset_listpack")
    )]
    ZsetListpack(Bytes),
    /// A hash, as a list of field-value pairs.
    #[cfg_attr(feature = "serde", serde(with = "crate::readable"))]
    Hash(Vec<(Bytes, Bytes)>),
    /// A hash, as a listpack of unique fields and their values.
    #[cfg_attr(
        feature = "serde",
        serde(deserialize_with = "deserialize::hash_listpack")
    )]
    HashListpack(Bytes),
    /// A hash in which at least one field has a time to live.
    TimedHash(Vec<FieldWithTtl>),
    /// A batch of nodes of a large stream. More parts follow, and the last one is a
    /// [`Value::Stream`].
    #[cfg_attr(
        feature = "serde",
        serde(deserialize_with = "deserialize::stream_nodes")
    )]
    StreamNodes(Vec<StreamNode>),
    /// A whole stream, or the last part of a large one.
    Stream(Box<Stream>),
    /// Like [`Value::Stream`], with the state of `XADD IDMP` and `XNACK`. Readers return this
    /// variant only on request; see [`ExtendedStream`].
    ExtendedStream(Box<ExtendedStream>),
    /// The value of a module type, which always has one part. Readers return this variant only
    /// [on request](crate::Reader::keep_module_values).
    Module(ModuleValue),
}

/// A hash field with an optional expiry time.
#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct FieldWithTtl {
    /// The field name.
    #[cfg_attr(feature = "serde", serde(with = "crate::readable"))]
    pub field: Bytes,
    /// The field value.
    #[cfg_attr(feature = "serde", serde(with = "crate::readable"))]
    pub value: Bytes,
    /// The expiry time in milliseconds since the Unix epoch, or `None` if the field has no TTL.
    pub expire_at: Option<i64>,
}

/// A node of a quicklist.
#[derive(Clone, Debug, Eq, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum ListNode {
    /// One element, too long for a listpack.
    #[cfg_attr(
        feature = "serde",
        serde(serialize_with = "crate::readable::serialize"),
        serde(deserialize_with = "deserialize::plain_node")
    )]
    Plain(Bytes),
    /// A validated, nonempty listpack of elements.
    #[cfg_attr(
        feature = "serde",
        serde(deserialize_with = "deserialize::listpack_node")
    )]
    Listpack(Bytes),
}

impl Value {
    /// Returns whether the value is an empty list, set, sorted set or hash, which no command can
    /// create. Empty streams are valid and do not count.
    #[must_use]
    pub fn is_empty_aggregate(&self) -> bool {
        match self {
            Self::String(_)
            | Self::Stream(_)
            | Self::StreamNodes(_)
            | Self::ExtendedStream(_)
            | Self::Module(_) => false,
            Self::List(nodes) => nodes.is_empty(),
            Self::Set(members) => members.is_empty(),
            Self::Zset(members) => members.is_empty(),
            Self::Hash(pairs) => pairs.is_empty(),
            Self::TimedHash(fields) => fields.is_empty(),
            // Without elements, an intset has 8 bytes and a listpack 7. Parsing takes linear time.
            Self::SetIntset(bytes) => {
                bytes.len() <= 8 && IntsetRef::parse(bytes).is_ok_and(|set| set.is_empty())
            }
            Self::SetListpack(bytes) | Self::ZsetListpack(bytes) | Self::HashListpack(bytes) => {
                bytes.len() <= 7 && ListpackRef::parse(bytes).is_ok_and(|list| list.is_empty())
            }
        }
    }

    /// Appends the elements of `next` to this value. Use this to reassemble a large value that the
    /// reader returned in parts. If the two types differ, discards `self` and returns `next`.
    #[must_use]
    pub fn joined(self, next: Self) -> Self {
        fn both<T>(mut a: Vec<T>, b: Vec<T>) -> Vec<T> {
            a.extend(b);
            a
        }
        match (self, next) {
            (Self::List(a), Self::List(b)) => Self::List(both(a, b)),
            (Self::Set(a), Self::Set(b)) => Self::Set(both(a, b)),
            (Self::Zset(a), Self::Zset(b)) => Self::Zset(both(a, b)),
            (Self::Hash(a), Self::Hash(b)) => Self::Hash(both(a, b)),
            (
                a @ (Self::Hash(_) | Self::TimedHash(_)),
                b @ (Self::Hash(_) | Self::TimedHash(_)),
            ) => {
                let fields = |part: &Self| part.fields_with_ttls().unwrap_or_default();
                Self::TimedHash(both(fields(&a), fields(&b)))
            }
            (Self::StreamNodes(a), Self::StreamNodes(b)) => Self::StreamNodes(both(a, b)),
            (Self::StreamNodes(a), Self::Stream(mut stream)) => {
                stream.nodes = both(a, core::mem::take(&mut stream.nodes));
                Self::Stream(stream)
            }
            (Self::StreamNodes(a), Self::ExtendedStream(mut whole)) => {
                whole.stream.nodes = both(a, core::mem::take(&mut whole.stream.nodes));
                Self::ExtendedStream(whole)
            }
            (
                Self::String(_)
                | Self::List(_)
                | Self::Set(_)
                | Self::SetIntset(_)
                | Self::SetListpack(_)
                | Self::Zset(_)
                | Self::ZsetListpack(_)
                | Self::Hash(_)
                | Self::HashListpack(_)
                | Self::TimedHash(_)
                | Self::StreamNodes(_)
                | Self::Stream(_)
                | Self::ExtendedStream(_)
                | Self::Module(_),
                next,
            ) => next,
        }
    }

    /// Returns a copy of the fields, values and expiry times of a hash in any encoding.
    #[must_use]
    pub fn fields_with_ttls(&self) -> Option<Vec<FieldWithTtl>> {
        if let Self::TimedHash(fields) = self {
            return Some(fields.clone());
        }
        let pairs = self.hash_pairs()?.into_iter();
        let persistent = pairs.map(|(field, value)| FieldWithTtl {
            field,
            value,
            expire_at: None,
        });
        Some(persistent.collect())
    }

    /// Returns a copy of the fields and values of a hash in any encoding, without expiry times.
    #[must_use]
    pub fn hash_pairs(&self) -> Option<Vec<(Bytes, Bytes)>> {
        match self {
            Self::Hash(pairs) => Some(pairs.clone()),
            Self::HashListpack(bytes) => {
                let list = ListpackRef::parse(bytes).ok()?;
                let pairs = list.pairs();
                Some(pairs.map(|(f, v)| (owned(f), owned(v))).collect())
            }
            Self::TimedHash(fields) => {
                let pairs = fields.iter();
                Some(
                    pairs
                        .map(|entry| (entry.field.clone(), entry.value.clone()))
                        .collect(),
                )
            }
            _ => None,
        }
    }

    /// Returns a copy of the elements of a list.
    #[must_use]
    pub fn list_elements(&self) -> Option<Vec<Bytes>> {
        let Self::List(nodes) = self else {
            return None;
        };
        let mut elements = Vec::new();
        for node in nodes {
            match node {
                ListNode::Plain(element) => elements.push(element.clone()),
                ListNode::Listpack(bytes) => {
                    elements.extend(ListpackRef::parse(bytes).ok()?.iter().map(owned));
                }
            }
        }
        Some(elements)
    }

    /// Returns a copy of the members of a set in any encoding.
    #[must_use]
    pub fn set_members(&self) -> Option<Vec<Bytes>> {
        match self {
            Self::Set(members) => Some(members.clone()),
            Self::SetListpack(bytes) => {
                Some(ListpackRef::parse(bytes).ok()?.iter().map(owned).collect())
            }
            Self::SetIntset(bytes) => {
                let members = IntsetRef::parse(bytes).ok()?.iter();
                Some(members.map(|n| owned(Element::Int(n))).collect())
            }
            _ => None,
        }
    }

    /// Returns a copy of the members and scores of a sorted set in any encoding.
    #[must_use]
    pub fn zset_members(&self) -> Option<Vec<(Bytes, f64)>> {
        match self {
            Self::Zset(members) => Some(members.clone()),
            Self::ZsetListpack(bytes) => {
                let pairs = ListpackRef::parse(bytes).ok()?.pairs();
                let scored = pairs.map(|(m, s)| Some((owned(m), crate::score::of_element(s)?)));
                scored.collect()
            }
            _ => None,
        }
    }
}

pub(crate) fn owned(element: Element<'_>) -> Bytes {
    Bytes::from(element.to_vec())
}
