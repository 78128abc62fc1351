//! Finds the boundaries of values in canonical text, a block of bytes at a time.
//!
//! An *item* is an element of an array, or a member of an object including its name. The functions
//! that take a container ignore any text after it.

use wide::u8x16;

/// The bytes that are classified at once. At most half of them are separators.
const BLOCK: usize = 32;

/// Returns the end of the item or value at `start`, or the length of `text` if it is cut off.
#[inline]
pub(crate) fn item_end(text: &[u8], start: usize) -> usize {
    find_comma(text, start, &mut 0, |_| true)
}

/// Returns the offset after the closing quote of the string at `start`.
pub(crate) fn string_end(text: &[u8], start: usize) -> usize {
    closing_quote(text, start + 1) + 1
}

/// Returns the offset of the quote that ends the string contents at `start`.
#[inline]
pub(crate) fn closing_quote(text: &[u8], start: usize) -> usize {
    let mut at = plain_end(text, start);
    while text[at] == b'\\' {
        at = plain_end(text, at + 2);
    }
    at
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
    if object[1] == b'}' || !has_name(&object[2..], name) {
        before = find_comma(object, 1, &mut 0, |comma| {
            position += 1;
            has_name(&object[comma + 2..], name)
        });
    }
    (object[before] != b'}').then_some((position, before + name.len() + 4))
}

#[inline]
pub(crate) fn is_closer(byte: u8) -> bool {
    matches!(byte, b']' | b'}')
}

/// Returns whether `text` starts with the escaped `name` and a closing quote.
#[inline]
pub(crate) fn has_name(text: &[u8], name: &[u8]) -> bool {
    text.get(name.len()) == Some(&b'"') && name.iter().zip(text).all(|(a, b)| a == b)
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
    // All ones if the previous block ended inside a string.
    let mut in_string = 0_u32;
    // 1 if the previous block ended with the start of an escape.
    let mut escaped = 0_u32;
    let mut at = start;
    while at < text.len() {
        let block = Block::at(text, at);
        let mut quotes = block.mask(|bytes| equal(bytes, b'"'));
        let mut backslashes = block.mask(|bytes| equal(bytes, b'\\'));
        if backslashes | escaped != 0 {
            quotes &= !escaped;
            backslashes &= !escaped;
            escaped = 0;
            while backslashes != 0 {
                let first = backslashes.isolate_lowest_one();
                quotes &= !(first << 1);
                backslashes &= !(first | first << 1);
                escaped = first >> (BLOCK - 1);
            }
        }
        // A byte is inside a string if an odd number of quotes precedes it.
        let parity = [1, 2, 4, 8, 16]
            .iter()
            .fold(quotes, |bits, shift| bits ^ bits << shift);
        let inside = parity ^ in_string;
        in_string = (inside.cast_signed() >> (BLOCK - 1)).cast_unsigned();
        // The four brackets differ only in the bits 0x26. No other byte outside a string has the
        // same remaining bits.
        let brackets = block.mask(|bytes| equal(bytes | u8x16::splat(0x26), b'[' | 0x26));
        let mut brackets = brackets & !inside;
        let mut commas = block.mask(|bytes| equal(bytes, b',')) & !inside;
        loop {
            let before_bracket = brackets.wrapping_sub(1) & !brackets;
            if depth == 0 {
                let mut separators = commas & before_bracket;
                if *skipped >= BLOCK / 2 {
                    *skipped -= separators.count_ones() as usize;
                    separators = 0;
                }
                while separators != 0 {
                    let offset = at + separators.trailing_zeros() as usize;
                    if *skipped > 0 {
                        *skipped -= 1;
                    } else if stop(offset) {
                        return offset;
                    }
                    separators &= separators - 1;
                }
            }
            if brackets == 0 {
                break;
            }
            let offset = at + brackets.trailing_zeros() as usize;
            // The result is 1 for an opening bracket and -1 for a closing one.
            let change = isize::from(text[offset] & 2) - 1;
            let Some(new_depth) = depth.checked_add_signed(change) else {
                return offset;
            };
            depth = new_depth;
            commas &= !before_bracket;
            brackets &= brackets - 1;
        }
        at += BLOCK;
    }
    text.len()
}

/// Returns the offset of the first quote, backslash or control character from `start`, or the
/// length of `text`. The text need not be valid.
#[inline]
pub(super) fn plain_end(text: &[u8], start: usize) -> usize {
    let mut at = start;
    loop {
        // The padding of the last block counts as a control character.
        let special = Block::at(text, at).mask(|bytes| {
            equal(bytes, b'"') | equal(bytes, b'\\') | equal(bytes & u8x16::splat(0xe0), 0)
        });
        if special != 0 {
            return at + special.trailing_zeros() as usize;
        }
        at += BLOCK;
    }
}

#[derive(Clone, Copy)]
struct Block([u8x16; 2]);

impl Block {
    /// Returns the bytes at `at`, padded with zeros.
    #[inline]
    fn at(text: &[u8], at: usize) -> Self {
        let rest = &text[at..];
        let bytes = rest.first_chunk().copied().unwrap_or_else(|| {
            let mut padded = [0; BLOCK];
            padded[..rest.len()].copy_from_slice(rest);
            padded
        });
        let halves = bytes.as_chunks().0;
        Self([u8x16::from_array(halves[0]), u8x16::from_array(halves[1])])
    }

    /// Returns a bit for each byte, which is set where `test` sets the byte.
    #[inline]
    fn mask(self, test: impl Fn(u8x16) -> u8x16) -> u32 {
        test(self.0[0]).to_bitmask() | test(self.0[1]).to_bitmask() << 16
    }
}

#[inline]
fn equal(bytes: u8x16, byte: u8) -> u8x16 {
    bytes.simd_eq(u8x16::splat(byte))
}
