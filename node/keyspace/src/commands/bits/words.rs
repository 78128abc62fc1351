//! Bit counting and searching, one 64-bit word at a time.
//!
//! The compiler vectorizes the loops. `multiversion` adds a copy for AVX2, and selects it at run
//! time.

use multiversion::multiversion;

/// Counts the set bits in `first..=last`, ignoring offsets past the end of `bytes`.
pub(super) fn count_ones(bytes: &[u8], first: u64, last: u64) -> u64 {
    let (from, to) = (first as usize / 8, last as usize / 8);
    let bytes = bytes.get(from..).unwrap_or_default();
    let bytes = bytes.get(..=to - from).unwrap_or(bytes);
    let (Some(head), Some(tail)) = (bytes.first(), bytes.last()) else {
        return 0;
    };
    let before = head & !(0xff >> (first % 8));
    let after = if bytes.len() > to - from {
        tail & (0x7f >> (last % 8))
    } else {
        0
    };
    popcount(bytes) - u64::from(before.count_ones() + after.count_ones())
}

#[multiversion(targets("x86_64+avx2+popcnt"))]
fn popcount(bytes: &[u8]) -> u64 {
    let third = bytes.len() / 24;
    let (words, rest) = bytes.split_at(third * 24);
    let (first, words) = words.as_chunks::<8>().0.split_at(third);
    let (second, last) = words.split_at(third);
    // Add three words bit by bit (a carry-save adder), so that only two words must be counted.
    let (mut sums, mut carries) = (0, 0);
    for ((a, b), c) in first.iter().zip(second).zip(last) {
        let (a, b, c) = (
            u64::from_ne_bytes(*a),
            u64::from_ne_bytes(*b),
            u64::from_ne_bytes(*c),
        );
        sums += u64::from((a ^ b ^ c).count_ones());
        carries += u64::from((a & b | (a ^ b) & c).count_ones());
    }
    let rest = rest.iter().map(|byte| u64::from(byte.count_ones()));
    sums + 2 * carries + rest.sum::<u64>()
}

/// Returns the offset of the first 1 bit (or 0 bit, if `set` is false) of `bytes` within the bit
/// offsets `first..=last`.
pub(super) fn find(bytes: &[u8], set: bool, first: u64, last: u64) -> Option<u64> {
    let from = first as usize / 8;
    let (&head, rest) = bytes.get(from..)?.split_first()?;
    // Invert the bytes when searching for a 0, so that the search is always for a 1.
    let flip = if set { 0 } else { u8::MAX };
    let head = (head ^ flip) & (0xff >> (first % 8));
    let at = if head != 0 {
        from as u64 * 8 + u64::from(head.leading_zeros())
    } else {
        (from as u64 + 1) * 8 + first_one(rest, flip)?
    };
    (at <= last).then_some(at)
}

/// Returns the length of the leading blocks in which every byte equals `byte`.
#[multiversion(targets("x86_64+avx2"))]
fn uniform_len(bytes: &[u8], byte: u8) -> usize {
    const BLOCK: usize = 256;
    let is_uniform = |block: &&[u8; BLOCK]| block.iter().fold(0, |all, it| all | (it ^ byte)) == 0;
    bytes.as_chunks().0.iter().take_while(is_uniform).count() * BLOCK
}

fn first_one(bytes: &[u8], flip: u8) -> Option<u64> {
    let skipped = uniform_len(bytes, flip);
    Some(skipped as u64 * 8 + first_one_by_words(&bytes[skipped..], flip)?)
}

fn first_one_by_words(bytes: &[u8], flip: u8) -> Option<u64> {
    let (words, rest) = bytes.as_chunks::<8>();
    let skip = u64::from_ne_bytes([flip; 8]);
    let in_words = words
        .iter()
        .position(|word| u64::from_ne_bytes(*word) != skip);
    if let Some(at) = in_words {
        let word = u64::from_be_bytes(words[at]) ^ skip;
        return Some(at as u64 * 64 + u64::from(word.leading_zeros()));
    }
    let at = rest.iter().position(|&byte| byte != flip)?;
    let byte = rest[at] ^ flip;
    Some((words.len() * 8 + at) as u64 * 8 + u64::from(byte.leading_zeros()))
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    fn bit(bytes: &[u8], at: u64) -> bool {
        bytes[at as usize / 8] >> (7 - at % 8) & 1 == 1
    }

    proptest! {
        #[test]
        fn word_wise_bit_count_and_search_match_bit_by_bit_results(
            runs in vec((prop_oneof![Just(0u8), Just(0xff), any::<u8>()], prop_oneof![1..3usize, 1..600usize]), 1..8),
            ends in any::<(u16, u16)>(),
            set in any::<bool>(),
        ) {
            let bytes = Vec::from_iter(runs.into_iter().flat_map(|(byte, len)| vec![byte; len]));
            let len = bytes.len() as u64 * 8;
            let (a, b) = (u64::from(ends.0) % len, u64::from(ends.1) % len);
            let (first, last) = (a.min(b), a.max(b));
            let ones = (first..=last).filter(|&at| bit(&bytes, at)).count();
            prop_assert_eq!(count_ones(&bytes, first, last), ones as u64);
            let at = (first..=last).find(|&at| bit(&bytes, at) == set);
            prop_assert_eq!(find(&bytes, set, first, last), at);
        }
    }

    #[test]
    fn bit_count_and_search_ignore_offsets_past_end_of_string() {
        assert_eq!(count_ones(b"\xff", 0, 100), 8);
        assert_eq!(count_ones(b"\xff", 8, 100), 0);
        assert_eq!(count_ones(b"", 0, 0), 0);
        assert_eq!(find(b"\xff", false, 0, 100), None);
        assert_eq!(find(b"", false, 0, 0), None);
    }
}
