//! Small sorted sets, stored as a [`Pack`] (a compact form of listpack) of alternating members and
//! scores in ascending order.

use core::cmp::Ordering;

use hashbrown::HashTable;
use hashbrown::hash_table::Entry;
use shoal_rdb::listpack::Element;

use super::{Scored, score};
use crate::encodings::pack::{Pack, PackRef};
use crate::hashing::KeyHasher;
use crate::options::Options;

#[derive(Clone, Copy, Debug)]
pub(super) struct Found {
    /// The byte offset of the member.
    pub(super) at: usize,
    pub(super) score: f64,
}

#[inline]
pub(super) fn find(pack: PackRef<'_>, member: &[u8]) -> Option<Found> {
    let pair = pack.find_pair(member)?;
    Some(Found {
        at: pair.key_at,
        score: score::of(pair.value),
    })
}

#[inline]
pub(super) fn pairs<'a>(pack: PackRef<'a>) -> impl Iterator<Item = (Element<'a>, f64)> {
    pack.pairs()
        .map(|(member, score)| (member, score::of(score)))
}

/// Parses the elements of an unvalidated sorted set into (member, score) pairs. Returns `None` if a
/// score is invalid or missing.
pub(super) fn checked_pairs(pack: PackRef<'_>) -> Option<Vec<(Element<'_>, f64)>> {
    let mut pairs = Vec::with_capacity(pack.len() / 2);
    for (member, score) in pack.pairs() {
        pairs.push((member, score::checked(score)?));
    }
    pack.len().is_multiple_of(2).then_some(pairs)
}

/// Inserts a new member at its sorted position.
pub(super) fn insert(pack: &mut Pack, member: &[u8], score: f64, options: &Options) {
    let at = insertion_offset(pack.as_ref(), member, score);
    pack.insert(at, &score::to_text(score, options));
    pack.insert(at, member);
}

/// Appends a member that sorts after all existing ones.
pub(super) fn push(pack: &mut Pack, member: &[u8], score: f64, options: &Options) {
    pack.push(member);
    match score::as_integer(score) {
        Some(number) => pack.push_integer(number),
        None => pack.push(&score::to_text(score, options)),
    }
}

/// Returns the byte offset at which a member must be inserted.
fn insertion_offset(pack: PackRef<'_>, member: &[u8], score: f64) -> usize {
    let mut elements = pack.iter();
    loop {
        let at = elements.position();
        let (Some(other), Some(value)) = (elements.next(), elements.next()) else {
            return at;
        };
        if compare((other, score::of(value)), (Element::Str(member), score)) == Ordering::Greater {
            return at;
        }
    }
}

/// Compares by score, and then lexicographically by member.
#[inline(always)]
pub(super) fn compare(a: Scored<'_>, b: Scored<'_>) -> Ordering {
    match a.1.partial_cmp(&b.1) {
        Some(Ordering::Equal) | None => compare_members(a.0, b.0),
        Some(order) => order,
    }
}

#[inline(never)]
fn compare_members(a: Element<'_>, b: Element<'_>) -> Ordering {
    let (mut left, mut right) = (itoa::Buffer::new(), itoa::Buffer::new());
    a.text(&mut left).cmp(b.text(&mut right))
}

/// Returns `true` if the (member, score) pairs are strictly ascending by score, then by member.
pub(super) fn is_sorted(pairs: &[(Element<'_>, f64)]) -> bool {
    pairs.is_sorted_by(|&a, &b| compare(a, b) == Ordering::Less)
}

/// Returns `true` if a member occurs more than once.
pub(super) fn has_duplicates(pairs: &[Scored<'_>], hasher: &KeyHasher) -> bool {
    // A pack stores every integer as one, so equal members are equal elements.
    let hash = |member: &&Element<'_>| hasher.hash(member.text(&mut itoa::Buffer::new()));
    let mut seen = HashTable::with_capacity(pairs.len());
    !pairs.iter().all(|(member, _)| {
        let entry = seen.entry(hash(&member), |it| *it == member, hash);
        let is_new = matches!(entry, Entry::Vacant(_));
        entry.or_insert(member);
        is_new
    })
}
