//! Semantic validation of listpacks, ziplists, zipmaps and intsets: pairs must be complete, members
//! unique, and sorted sets ordered. Also converts legacy encodings to current ones.

use alloc::vec::Vec;

use bytes::Bytes;

use crate::error::RdbErrorKind;
use crate::intset::IntsetRef;
use crate::listpack::{Element, Listpack, ListpackRef, distinct_elements};
use crate::score;
use crate::value::{FieldWithTtl, ListNode, Value, owned};
use crate::ziplist::{Entries, Ziplist};
use crate::zipmap::Zipmap;

/// Target size in bytes of a list node, as with Redis' default `list-max-listpack-size -2`. A
/// longer element gets its own node.
const LIST_NODE_BYTES: usize = 8192;

pub(crate) type Checked = Result<Value, RdbErrorKind>;
type Pairs = Vec<(Bytes, Bytes)>;

pub(crate) fn set_intset(bytes: Bytes) -> Checked {
    IntsetRef::parse(&bytes).map_err(RdbErrorKind::Intset)?;
    Ok(Value::SetIntset(bytes))
}

pub(crate) fn set_listpack(bytes: Bytes) -> Checked {
    let list = listpack(&bytes)?;
    if !distinct_elements(list, 1) {
        return Err(RdbErrorKind::DuplicateMember);
    }
    Ok(Value::SetListpack(bytes))
}

pub(crate) fn hash_listpack(bytes: Bytes) -> Checked {
    let list = listpack(&bytes)?;
    if !list.len().is_multiple_of(2) {
        return Err(RdbErrorKind::OddHash);
    }
    if !distinct_elements(list, 2) {
        return Err(RdbErrorKind::DuplicateField);
    }
    Ok(Value::HashListpack(bytes))
}

/// Decodes a listpack of field, value and expiry time triples. A time of zero means no TTL.
pub(crate) fn hash_listpack_with_ttls(bytes: &[u8]) -> Checked {
    let list = listpack(bytes)?;
    let (mut elements, mut fields) = (list.iter(), Vec::new());
    while let Some(field) = elements.next() {
        let (value, time) = (elements.next(), elements.next());
        let (value, time) = value.zip(time).ok_or(RdbErrorKind::OddHash)?;
        let expire_at = match time {
            Element::Int(0) => None,
            Element::Int(time @ 1..) => Some(time),
            Element::Int(_) | Element::Str(_) => return Err(RdbErrorKind::BadFieldTime),
        };
        fields.push(FieldWithTtl {
            field: owned(field),
            value: owned(value),
            expire_at,
        });
    }
    if !distinct_elements(list, 3) {
        return Err(RdbErrorKind::DuplicateField);
    }
    if fields.iter().any(|entry| entry.expire_at.is_some()) {
        return Ok(Value::TimedHash(fields));
    }
    // No field has a TTL any more, so convert to a plain hash.
    let mut pairs = Listpack::new();
    for text in fields.iter().flat_map(|entry| [&entry.field, &entry.value]) {
        // Cannot fail, because the new listpack is no larger than the original.
        pairs.push(text).map_err(|_| RdbErrorKind::OddHash)?;
    }
    Ok(Value::HashListpack(pairs.into_bytes().into()))
}

pub(crate) fn zset_listpack(bytes: Bytes) -> Checked {
    let list = listpack(&bytes)?;
    if !list.len().is_multiple_of(2) {
        return Err(RdbErrorKind::OddZset);
    }
    let (mut elements, mut previous) = (list.iter(), None);
    while let (Some(member), Some(score)) = (elements.next(), elements.next()) {
        let score = score::of_element(score).ok_or(RdbErrorKind::BadScore)?;
        if previous.is_some_and(|(before, lesser)| !in_order(before, lesser, score, member)) {
            return Err(RdbErrorKind::UnsortedZset);
        }
        previous = Some((score, member));
    }
    if !distinct_elements(list, 2) {
        return Err(RdbErrorKind::DuplicateMember);
    }
    Ok(Value::ZsetListpack(bytes))
}

/// Returns whether two adjacent members of a sorted set are in order: by score, and then by name.
/// `before` and `lesser` describe the first member. Equal members pass, because duplicates are
/// detected separately.
#[inline(always)]
fn in_order(before: f64, lesser: Element<'_>, score: f64, member: Element<'_>) -> bool {
    let (mut a, mut b) = (itoa::Buffer::new(), itoa::Buffer::new());
    before < score || (before == score && lesser.text(&mut a) <= member.text(&mut b))
}

pub(crate) fn hash_ziplist(bytes: &[u8]) -> Checked {
    pairs_of_ziplist(bytes, RdbErrorKind::OddHash, RdbErrorKind::DuplicateField).map(Value::Hash)
}

pub(crate) fn zset_ziplist(bytes: &[u8]) -> Checked {
    let pairs = pairs_of_ziplist(bytes, RdbErrorKind::OddZset, RdbErrorKind::DuplicateMember)?;
    let scored = pairs.into_iter().map(|(member, text)| {
        let score = score::of_text(&text).ok_or(RdbErrorKind::BadScore)?;
        Ok((member, score))
    });
    scored.collect::<Result<_, _>>().map(Value::Zset)
}

pub(crate) fn hash_zipmap(bytes: &[u8]) -> Checked {
    let (mut pairs, mut unique) = (Pairs::new(), Unique::default());
    for pair in Zipmap::parse(bytes).map_err(RdbErrorKind::Zipmap)? {
        let (field, value) = pair.map_err(RdbErrorKind::Zipmap)?;
        pairs.push((Bytes::copy_from_slice(field), Bytes::copy_from_slice(value)));
        if !unique.check(&pairs, |pair| &pair.0, false) {
            return Err(RdbErrorKind::DuplicateField);
        }
    }
    if unique.check(&pairs, |pair| &pair.0, true) {
        Ok(Value::Hash(pairs))
    } else {
        Err(RdbErrorKind::DuplicateField)
    }
}

fn pairs_of_ziplist(
    bytes: &[u8],
    odd: RdbErrorKind,
    duplicate: RdbErrorKind,
) -> Result<Pairs, RdbErrorKind> {
    let mut entries = ziplist(bytes)?;
    let (mut pairs, mut unique) = (Pairs::new(), Unique::default());
    while let Some(key) = entries.next() {
        let key = key.map_err(RdbErrorKind::Ziplist)?;
        let value = entries.next().ok_or(odd)?.map_err(RdbErrorKind::Ziplist)?;
        pairs.push((owned(key), owned(value)));
        if !unique.check(&pairs, |pair| &pair.0, false) {
            return Err(duplicate);
        }
    }
    if unique.check(&pairs, |pair| &pair.0, true) {
        Ok(pairs)
    } else {
        Err(duplicate)
    }
}

/// Converts a ziplist (a whole list or one quicklist node) and appends the result to `nodes`.
pub(crate) fn list_ziplist(bytes: &[u8], nodes: &mut Vec<ListNode>) -> Result<(), RdbErrorKind> {
    let mut packer = ListPacker::default();
    for entry in ziplist(bytes)? {
        let entry = entry.map_err(RdbErrorKind::Ziplist)?;
        packer.push(&owned(entry), nodes);
    }
    packer.finish(nodes);
    Ok(())
}

pub(crate) fn list_elements(elements: &[Bytes]) -> Vec<ListNode> {
    let (mut packer, mut nodes) = (ListPacker::default(), Vec::new());
    for element in elements {
        packer.push(element, &mut nodes);
    }
    packer.finish(&mut nodes);
    nodes
}

/// Validates a quicklist node and appends it to `nodes`. A `kind` of 1 is a single large element (a
/// plain node), and 2 is a listpack. An empty listpack is dropped.
pub(crate) fn list_node(
    kind: u64,
    bytes: Bytes,
    nodes: &mut Vec<ListNode>,
) -> Result<(), RdbErrorKind> {
    match kind {
        // A plain node (kind 1) exists only to hold one large element, so an empty one indicates
        // corruption.
        1 if bytes.is_empty() => return Err(RdbErrorKind::EmptyListNode),
        1 => nodes.push(ListNode::Plain(bytes)),
        2 if listpack(&bytes)?.is_empty() => {}
        2 => nodes.push(ListNode::Listpack(bytes)),
        _ => return Err(RdbErrorKind::BadListNode(kind)),
    }
    Ok(())
}

/// Packs elements into listpack nodes of at most about `LIST_NODE_BYTES`.
#[derive(Debug, Default)]
struct ListPacker(Listpack);

impl ListPacker {
    fn push(&mut self, element: &[u8], nodes: &mut Vec<ListNode>) {
        if self.0.as_bytes().len() + element.len() > LIST_NODE_BYTES {
            self.finish(nodes);
        }
        if element.len() > LIST_NODE_BYTES || self.0.push(element).is_err() {
            nodes.push(ListNode::Plain(Bytes::copy_from_slice(element)));
        }
    }

    fn finish(&mut self, nodes: &mut Vec<ListNode>) {
        let full = core::mem::take(&mut self.0);
        if !full.is_empty() {
            nodes.push(ListNode::Listpack(full.into_bytes().into()));
        }
    }
}

fn listpack(bytes: &[u8]) -> Result<ListpackRef<'_>, RdbErrorKind> {
    ListpackRef::parse(bytes).map_err(RdbErrorKind::Listpack)
}

fn ziplist(bytes: &[u8]) -> Result<Entries<'_>, RdbErrorKind> {
    let list = Ziplist::parse(bytes).map_err(RdbErrorKind::Ziplist)?;
    Ok(list.entries())
}

/// Detects duplicate members or fields while a collection is still being decoded.
///
/// Checking early protects against decompression bombs. A small compressed input can expand to a
/// huge collection only by repeating elements, so it is rejected before it uses much memory.
#[derive(Debug)]
pub(crate) struct Unique {
    next: usize,
}

impl Default for Unique {
    fn default() -> Self {
        Self { next: 4096 }
    }
}

impl Unique {
    /// Returns `false` if two of `items` have the same `key`. Set `ended` once `items` is complete.
    ///
    /// To limit the total cost, an incomplete list is checked only if its length has doubled since
    /// the last check. A skipped check returns `true`.
    pub(crate) fn check<T>(
        &mut self,
        items: &[T],
        key: impl Fn(&T) -> &Bytes,
        ended: bool,
    ) -> bool {
        if items.len() < self.next && !ended {
            return true;
        }
        self.next = items.len().saturating_mul(2);
        let mut keys: Vec<&Bytes> = items.iter().map(key).collect();
        keys.sort_unstable();
        keys.is_sorted_by(|a, b| a != b)
    }
}
