//! Detection of duplicate members and fields in a listpack.

use alloc::vec;
use alloc::vec::Vec;

use super::{Element, ListpackRef, canonical_integer};

/// The most buckets that are probed for one fingerprint. The hash function has no secret key, so
/// the limit is needed to keep crafted input from taking quadratic time.
const PROBES_MAX: usize = 32;

/// Returns whether every `step`-th element of `list` differs from the other such elements.
pub(crate) fn distinct_elements(list: ListpackRef<'_>, step: usize) -> bool {
    if has_distinct_fingerprints(list, step) {
        return true;
    }
    let elements = list.iter().step_by(step).map(normalized);
    let sort_key = |element| match element {
        Element::Str(text) => (Some(text), 0),
        Element::Int(number) => (None, number),
    };
    let mut keys = Vec::from_iter(elements.map(sort_key));
    keys.sort_unstable();
    keys.is_sorted_by(|a, b| a != b)
}

/// Converts a string of digits to an integer, because a member can be encoded as either.
#[inline(always)]
fn normalized(element: Element<'_>) -> Element<'_> {
    match element {
        Element::Str(text @ [..=b'9', ..]) => canonical_integer(text).map_or(element, Element::Int),
        _ => element,
    }
}

/// Like [`distinct_elements`], but rarely returns `false` although the elements are distinct.
fn has_distinct_fingerprints(list: ListpackRef<'_>, step: usize) -> bool {
    let mut buckets = vec![0_u32; (list.len().div_ceil(step) * 3).next_power_of_two()];
    let mut elements = list.iter();
    while let Some(element) = elements.next() {
        if !insert(&mut buckets, hash(normalized(element))) {
            return false;
        }
        for _ in 1..step {
            elements.next();
        }
    }
    true
}

/// Adds the fingerprint of `hash`. Returns `false` if it is present, or finds no free bucket.
#[inline(always)]
fn insert(buckets: &mut [u32], hash: u64) -> bool {
    // Zero marks an empty bucket.
    let (fingerprint, mask) = (hash as u32 | 1, buckets.len() - 1);
    for probe in 0..PROBES_MAX {
        let bucket = &mut buckets[((hash >> 32) as usize).wrapping_add(probe) & mask];
        if *bucket == 0 || *bucket == fingerprint {
            return core::mem::replace(bucket, fingerprint) == 0;
        }
    }
    false
}

fn hash(element: Element<'_>) -> u64 {
    let mix = |hash: u64, word: u64| {
        let product = u128::from(hash ^ word) * 0x9e37_79b9_7f4a_7c15;
        product as u64 ^ (product >> 64) as u64
    };
    let text = match element {
        Element::Int(number) => return mix(0, number.cast_unsigned()),
        Element::Str(text) => text,
    };
    let last = match text.last_chunk() {
        Some(last) => u64::from_le_bytes(*last),
        None => text.iter().fold(1, |word, &it| word << 8 | u64::from(it)),
    };
    let words = text.as_chunks().0.iter().map(|it| u64::from_le_bytes(*it));
    mix(words.fold(text.len() as u64, mix), last)
}

#[cfg(test)]
mod tests {
    use alloc::format;

    use super::*;
    use crate::listpack::{Listpack, framed};

    fn is_distinct(bytes: &[u8], step: usize) -> bool {
        distinct_elements(ListpackRef::parse(bytes).unwrap(), step)
    }

    #[test]
    fn repeated_element_is_detected_only_among_the_selected_elements() {
        for prefix in ["", "f", "a longer field:"] {
            let mut list = Listpack::new();
            for index in 0..500 {
                list.push(format!("{prefix}{index}").as_bytes()).unwrap();
                list.push(b"value").unwrap();
            }
            assert!(is_distinct(list.as_bytes(), 2));
            assert!(!is_distinct(list.as_bytes(), 1));
            list.push(format!("{prefix}250").as_bytes()).unwrap();
            assert!(!is_distinct(list.as_bytes(), 2));
        }
    }

    #[test]
    fn integer_and_its_digits_are_duplicates() {
        assert!(!is_distinct(&framed(b"\x07\x01\x817\x02", 2), 1));
        assert!(is_distinct(&framed(b"\x07\x01\x8207\x03", 2), 1));
    }
}
