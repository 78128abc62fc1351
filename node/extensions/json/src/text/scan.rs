//! Finds the boundaries of values in canonical text, eight bytes at a time.
//!
//! An *item* is an element of an array, or a member of an object including its name. The functions
//! that take a container ignore any text after it.

const LOW_BITS: u64 = 0x0101_0101_0101_0101;
const HIGH_BITS: u64 = 0x8080_8080_8080_8080;

/// Returns the end of the item or value at `start`, or the length of `text` if it is cut off.
#[inline]
pub(crate) fn item_end(text: &[u8], start: usize) -> usize {
    find_comma(text, start, &mut 0, |_| true)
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
    if is_closer(container[1]) {
        return 0;
    }
    let mut remaining = usize::MAX;
    find_comma(container, 1, &mut remaining, |_| true);
    usize::MAX - remaining + 1
}

/// Returns the offset of the value at `position` in a container.
pub(crate) fn nth(container: &[u8], position: usize) -> Option<usize> {
    let before = match position.checked_sub(1) {
        Some(mut skipped) => find_comma(container, 1, &mut skipped, |_| true),
        None => 0,
    };
    if is_closer(container[before]) || is_closer(container[before + 1]) {
        None
    } else if container[0] == b'{' {
        Some(string_end(container, before + 1) + 1)
    } else {
        Some(before + 1)
    }
}

/// Returns the position of the member `name` in an object, and the offset of its value.
pub(crate) fn member(object: &[u8], name: &[u8]) -> Option<(usize, usize)> {
    let (mut position, mut before) = (0, 0);
    if object[1] == b'}' || !has_name(&object[1..], name) {
        before = find_comma(object, 1, &mut 0, |comma| {
            position += 1;
            has_name(&object[comma + 1..], name)
        });
    }
    (object[before] != b'}').then_some((position, before + name.len() + 4))
}

#[inline]
pub(crate) fn is_closer(byte: u8) -> bool {
    matches!(byte, b']' | b'}')
}

/// Returns whether `member` starts with `name`, which is escaped but has no quotes.
#[inline]
pub(crate) fn has_name(member: &[u8], name: &[u8]) -> bool {
    member.get(name.len() + 1) == Some(&b'"') && name.iter().zip(&member[1..]).all(|(a, b)| a == b)
}

/// Returns the offset of the first comma between two items for which `stop` returns `true`, or else
/// of the container's closing bracket, or else the length of `text`. `start` is the offset of an
/// item or value. Counts `skipped` down to zero before it calls `stop`.
#[inline]
fn find_comma(
    text: &[u8],
    start: usize,
    skipped: &mut usize,
    mut stop: impl FnMut(usize) -> bool,
) -> usize {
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
        if events & brackets == 0 {
            if depth > 0 {
                events = 0;
            } else if *skipped >= 8 {
                *skipped -= ((events >> 7).wrapping_mul(LOW_BITS) >> 56) as usize;
                events = 0;
            }
        }
        while events != 0 {
            let bit = events.trailing_zeros();
            let offset = at + bit as usize / 8;
            match (word >> (bit - 7)) as u8 {
                b',' if depth > 0 => {}
                b',' if *skipped > 0 => *skipped -= 1,
                b',' if stop(offset) => return offset,
                b',' => {}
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
