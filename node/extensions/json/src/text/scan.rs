//! Finds the boundaries of values in canonical text, eight bytes at a time.
//!
//! An *item* is an element of an array, or a member of an object including its name.

use std::ops::Range;

const LOW_BITS: u64 = 0x0101_0101_0101_0101;
const HIGH_BITS: u64 = 0x8080_8080_8080_8080;

/// Returns the end of the item or value at `start`, or the length of `text` if it is cut off.
#[inline]
pub(crate) fn item_end(text: &[u8], start: usize) -> usize {
    find_comma(text, start, |_| true)
}

/// Returns the offset after the closing quote of the string at `start`.
pub(crate) fn string_end(text: &[u8], start: usize) -> usize {
    let mut at = start + 1;
    while let Some(offset) = memchr::memchr2(b'"', b'\\', &text[at..]) {
        at += offset + 1;
        if text[at - 1] == b'"' {
            return at;
        }
        at += 1;
    }
    text.len()
}

/// Returns the number of items in a container.
pub(crate) fn count(container: &[u8]) -> usize {
    let mut count = usize::from(container.len() > 2);
    find_comma(container, 1, |_| {
        count += 1;
        false
    });
    count
}

/// Returns the range of the value at `position` in a container.
pub(crate) fn nth(container: &[u8], position: usize) -> Option<Range<usize>> {
    let mut remaining = position;
    let mut start = 1;
    if position > 0 {
        start += find_comma(container, 1, |_| {
            remaining -= 1;
            remaining == 0
        });
    }
    if start + 1 >= container.len() {
        return None;
    }
    if container[0] == b'{' {
        start = string_end(container, start) + 1;
    }
    Some(start..item_end(container, start))
}

/// Returns the position of the member `name` in an object, and the range of its value.
pub(crate) fn member(object: &[u8], name: &[u8]) -> Option<(usize, Range<usize>)> {
    let (mut position, mut start) = (0, 1);
    if !has_name(&object[1..], name) {
        start += find_comma(object, 1, |comma| {
            position += 1;
            has_name(&object[comma + 1..], name)
        });
        if start == object.len() {
            return None;
        }
    }
    start += name.len() + 3;
    Some((position, start..item_end(object, start)))
}

/// Returns whether `member` starts with `name`, which is escaped but has no quotes.
#[inline]
pub(crate) fn has_name(member: &[u8], name: &[u8]) -> bool {
    member.get(name.len() + 1) == Some(&b'"') && name.iter().zip(&member[1..]).all(|(a, b)| a == b)
}

/// Returns the offset of the first comma between two items for which `stop` returns `true`, or else
/// of the container's closing bracket, or else the length of `text`. `start` is the offset of an
/// item or value.
#[inline]
fn find_comma(text: &[u8], start: usize, mut stop: impl FnMut(usize) -> bool) -> usize {
    let mut depth = 0_usize;
    // All ones if the previous word ended inside a string.
    let mut in_string = 0_u64;
    // The high bit of the first byte, if the previous word ended with the start of an escape.
    let mut escaped = 0_u64;
    let mut at = start;
    while at < text.len() {
        let word = word_at(text, at);
        let mut quotes = equal_bytes(word, b'"');
        let mut backslashes = equal_bytes(word, b'\\');
        if backslashes | escaped != 0 {
            quotes &= !escaped;
            backslashes &= !escaped;
            escaped = 0;
            while backslashes != 0 {
                let first = backslashes & backslashes.wrapping_neg();
                quotes &= !(first << 8);
                backslashes &= !(first | first << 8);
                escaped = first >> 56;
            }
        }
        // The multiplication sums the quotes up to each byte. An odd sum is inside a string.
        let inside = (quotes >> 7).wrapping_mul(LOW_BITS) << 7 ^ in_string;
        in_string = (inside.cast_signed() >> 63).cast_unsigned();
        // The four brackets differ only in the bits 0x26. No other byte outside a string has the
        // same remaining bits.
        let brackets = equal_bytes(word & !(LOW_BITS * 0x26), b'[' & !0x26);
        let commas = equal_bytes(word, b',');
        let mut events = (brackets | commas) & !inside;
        if depth > 0 && events & brackets == 0 {
            events = 0;
        }
        while events != 0 {
            let bit = events.trailing_zeros();
            let offset = at + bit as usize / 8;
            match (word >> (bit - 7)) as u8 {
                b',' => {
                    if depth == 0 && stop(offset) {
                        return offset;
                    }
                }
                b'[' | b'{' => depth += 1,
                _ if depth == 0 => return offset,
                _ => depth -= 1,
            }
            events &= events - 1;
        }
        at += 8;
    }
    text.len()
}

/// Returns the offset of the first quote, backslash or control character from `start`, or the
/// length of `text`. The text need not be valid.
#[inline]
pub(super) fn plain_end(text: &[u8], start: usize) -> usize {
    let mut at = start;
    loop {
        // The padding of the last word counts as a control character.
        let word = word_at(text, at);
        let special = equal_bytes(word, b'"')
            | equal_bytes(word, b'\\')
            | equal_bytes(word & (LOW_BITS * 0xe0), 0);
        if special != 0 {
            return at + special.trailing_zeros() as usize / 8;
        }
        at += 8;
    }
}

/// Returns the eight bytes at `at`, padded with zeros.
#[inline]
fn word_at(text: &[u8], at: usize) -> u64 {
    let rest = &text[at..];
    match rest.first_chunk() {
        Some(bytes) => u64::from_le_bytes(*bytes),
        None => (rest.iter().rev()).fold(0, |word, &byte| word << 8 | u64::from(byte)),
    }
}

/// Returns a word with the high bit set in each byte that equals `byte`.
#[inline]
fn equal_bytes(word: u64, byte: u8) -> u64 {
    let difference = word ^ (LOW_BITS * u64::from(byte));
    !(((difference & !HIGH_BITS) + !HIGH_BITS) | difference) & HIGH_BITS
}
