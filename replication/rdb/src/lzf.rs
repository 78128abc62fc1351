//! LZF, which compresses long strings in RDB files. It is implemented here because the format is
//! simple and the only existing crate is unmaintained.
//!
//! A control byte `n` below 32 is followed by `n + 1` literal bytes. Any other control byte starts
//! a back-reference. Its upper three bits are the length minus two; if they are 7, the next byte is
//! added. Its lower five bits and the following byte are the distance minus one. A back-reference
//! may overlap its own output.
//!
//! Output is bounded in both directions. [`decompress`] returns exactly the declared length, and
//! never allocates more than the input can expand to.

use alloc::vec;
use alloc::vec::Vec;

/// An error from LZF decompression.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
pub enum LzfError {
    /// The input ends inside a literal or a reference.
    #[error("LZF data is truncated")]
    Truncated,
    /// A reference points before the start of the output.
    #[error("LZF back-reference points before the start of the data")]
    BadReference,
    /// The output length differs from the declared length.
    #[error("LZF data does not decompress to its declared length")]
    WrongLength,
}

const LITERAL_MAX: usize = 32;
/// Maximum length in bytes of an LZF back-reference. Its three-bit length field holds up to 7, the
/// extra length byte adds up to 255, and the stored length is 2 less than the real one.
const MATCH_MAX: usize = 264;
pub(crate) const DISTANCE_MAX: usize = 8192;
/// Selects the first three bytes of a little-endian word.
const TRIPLE: u64 = 0xff_ffff;
/// Minimum length in bytes of a back-reference. Encoding a shorter match would save no space.
const MATCH_MIN: usize = 3;
/// Maximum expansion ratio: three input bytes produce at most [`MATCH_MAX`] output bytes.
const EXPANSION_MAX: usize = MATCH_MAX / 3;

/// Input is compressed in independent blocks of this many bytes, so that a caller can spread the
/// work on a long string over several calls.
pub(crate) const BLOCK: usize = 256 * 1024;
/// The number of input bytes without a match after which the compressor widens its search step by
/// one byte. The growing step makes incompressible data fast to scan.
const SKIP_AFTER: usize = 64;
/// Maximum number of input bytes that the compressor skips between two searches for a match. The
/// search step is then 13 bytes. Because 13 is prime, the search rarely hits the same position in
/// every record of data with fixed-size records.
const SKIP_MAX: usize = 12;

/// The decompressor copies this many bytes for any shorter literal or match, because a copy of
/// fixed length needs no `memcpy` call. Later output overwrites the excess.
const SHORT_COPY: usize = LITERAL_MAX;

/// Decompresses `input` to exactly `len` bytes.
///
/// # Errors
/// Returns [`LzfError`] if the input is malformed or decompresses to a different length.
pub fn decompress(input: &[u8], len: usize) -> Result<Vec<u8>, LzfError> {
    if len > input.len().saturating_mul(EXPANSION_MAX) {
        return Err(LzfError::WrongLength);
    }
    let (mut output, mut written) = (zeros(len), 0);
    let mut rest = input;
    while let Some((&control, after)) = rest.split_first() {
        rest = after;
        written += if usize::from(control) < LITERAL_MAX {
            let unwritten = output.get_mut(written..).unwrap_or_default();
            copy_literal(unwritten, usize::from(control) + 1, &mut rest)?
        } else {
            copy_reference(&mut output, written, control, &mut rest)?
        };
    }
    if written == len {
        Ok(output)
    } else {
        Err(LzfError::WrongLength)
    }
}

/// Returns `len` zeros.
#[allow(clippy::slow_vector_initialization)] // The suggested form calls `calloc`.
fn zeros(len: usize) -> Vec<u8> {
    if len > 1024 {
        return vec![0; len];
    }
    // glibc's `calloc` bypasses the thread's cache of small blocks.
    let mut zeros = Vec::with_capacity(len);
    zeros.resize(len, 0);
    zeros
}

/// Decompresses the start of `input` onto `output`, until that has grown by `goal` bytes or the next
/// literal or reference is incomplete. `output` may grow by at most `missing` bytes.
///
/// Returns the number of bytes consumed, and any error in the bytes that follow those.
pub(crate) fn decompress_part(
    input: &[u8],
    missing: usize,
    goal: usize,
    output: &mut Vec<u8>,
) -> (usize, Option<LzfError>) {
    let (start, goal) = (
        output.len(),
        goal.min(input.len().saturating_mul(EXPANSION_MAX)),
    );
    output.resize(start + missing.min(goal + MATCH_MAX), 0);
    let (mut rest, mut written, mut error) = (input, start, None);
    while written - start < goal
        && let Some((&control, mut after)) = rest.split_first()
    {
        let copied = if usize::from(control) < LITERAL_MAX {
            let unwritten = output.get_mut(written..).unwrap_or_default();
            copy_literal(unwritten, usize::from(control) + 1, &mut after)
        } else {
            copy_reference(output, written, control, &mut after)
        };
        match copied {
            Ok(len) => (rest, written) = (after, written + len),
            Err(found) => {
                error = Some(found).filter(|it| *it != LzfError::Truncated);
                break;
            }
        }
    }
    output.truncate(written);
    (input.len() - rest.len(), error)
}

/// Moves `len` bytes from `input` to the start of `output`, and returns `len`.
#[inline(always)]
fn copy_literal(output: &mut [u8], len: usize, input: &mut &[u8]) -> Result<usize, LzfError> {
    let (literal, rest) = input.split_at_checked(len).ok_or(LzfError::Truncated)?;
    match (output.first_chunk_mut::<SHORT_COPY>(), input.first_chunk()) {
        (Some(target), Some(source)) => *target = *source,
        _ => {
            let target = output.get_mut(..len).ok_or(LzfError::WrongLength)?;
            target.copy_from_slice(literal);
        }
    }
    *input = rest;
    Ok(len)
}

/// Consumes a back-reference from `input`, and writes its bytes to `output` at the offset `at`.
/// Returns their number.
#[inline(always)]
fn copy_reference(
    output: &mut [u8],
    at: usize,
    control: u8,
    input: &mut &[u8],
) -> Result<usize, LzfError> {
    let mut next = || {
        let byte = input.split_off_first().ok_or(LzfError::Truncated)?;
        Ok(usize::from(*byte))
    };
    let mut len = usize::from(control >> 5) + 2;
    if control >> 5 == 7 {
        len += next()?;
    }
    let distance = (usize::from(control & 31) << 8) + next()? + 1;
    let start = at.checked_sub(distance).ok_or(LzfError::BadReference)?;
    // A wide load stalls on bytes that several recent stores have written, so copy those singly.
    if len <= 8
        && distance < SHORT_COPY
        && let Some(window) = output.get_mut(start..at + 8)
    {
        for index in 0..8 {
            window[distance + index] = window[index];
        }
        return Ok(len);
    }
    if len <= distance.min(SHORT_COPY) && at + SHORT_COPY <= output.len() {
        output.copy_within(start..start + SHORT_COPY, at);
        return Ok(len);
    }
    if at + len > output.len() {
        return Err(LzfError::WrongLength);
    }
    // A back-reference may be longer than its distance, and then repeats bytes that it produces
    // itself. Copy it in steps, each limited to the bytes that already exist.
    let mut copied = 0;
    while copied < len {
        let piece = (len - copied).min(distance + copied);
        output.copy_within(start..start + piece, at + copied);
        copied += piece;
    }
    Ok(len)
}

/// Compresses `input`, or returns `None` if the result would not be shorter than `len_max` bytes.
///
/// The algorithm is greedy and deterministic: at each position, it tries only the most recent
/// occurrence of the same three bytes.
#[must_use]
pub fn compress(input: &[u8], len_max: usize) -> Option<Vec<u8>> {
    let mut output = Vec::with_capacity(len_max.min(input.len()));
    compress_onto(input, len_max, &mut output).then_some(output)
}

/// Like [`compress`], but appends to `output`. Returns `false` if the result is too long. The
/// caller must then remove the partial result from `output`.
pub(crate) fn compress_onto(input: &[u8], len_max: usize, output: &mut Vec<u8>) -> bool {
    let len_max = len_max.saturating_add(output.len());
    let mut blocks = input.chunks(BLOCK);
    blocks.all(|block| compress_block(block, len_max, output)) && output.len() < len_max
}

/// Compresses one [`BLOCK`] onto `output`. Returns `false` once `output` reaches `len_max` bytes.
pub(crate) fn compress_block(input: &[u8], len_max: usize, output: &mut Vec<u8>) -> bool {
    let mut recent = Recent::new(input.len());
    let (mut position, mut literals) = (0, 0);
    while position + MATCH_MIN <= input.len() {
        let word = word_at(input, position);
        let distance = recent.replace(word, position);
        let differing = match distance {
            ..=DISTANCE_MAX => word ^ word_at(input, position - distance),
            _ => u64::MAX,
        };
        if differing & TRIPLE != 0 {
            position += match position - literals {
                ..SKIP_AFTER => 1,
                unmatched => wide_step(unmatched),
            };
            continue;
        }
        let len = match differing {
            0 => {
                let end = input.len().min(position + MATCH_MAX);
                common_len(
                    &input[position - distance..end - distance],
                    &input[position..end],
                )
            }
            _ => {
                let mut end = position + MATCH_MIN;
                while end < input.len() && input[end] == input[end - distance] {
                    end += 1;
                }
                end - position
            }
        };
        push_literals(output, input, literals, position);
        push_match(output, distance, len);
        if output.len() >= len_max {
            return false;
        }
        position += len;
        literals = position;
        // Index only the last two positions of the match. The others would rarely find more.
        let tail = word_at(input, position - 2);
        recent.replace(tail, position - 2);
        recent.replace(tail >> 8, position - 1);
    }
    push_literals(output, input, literals, input.len());
    output.len() < len_max
}

/// Returns the search step after `unmatched` bytes. The call keeps the usual step of one byte from
/// waiting for this computation.
#[inline(never)]
#[cold]
fn wide_step(unmatched: usize) -> usize {
    1 + (unmatched / SKIP_AFTER).min(SKIP_MAX)
}

/// A hash table from three input bytes to their most recent position in a block.
struct Recent {
    /// Each position is increased by more than [`DISTANCE_MAX`], so that zero is out of reach.
    positions: Vec<u32>,
    shift: u32,
}

impl Recent {
    /// Sizes the table for `len` bytes of input, so that zeroing it never dominates the cost.
    #[inline(always)]
    fn new(len: usize) -> Self {
        let bits = (usize::BITS - len.leading_zeros()).clamp(6, 14);
        Self {
            positions: vec![0; 1 << bits],
            shift: u32::BITS - bits,
        }
    }

    /// Records the first three bytes of `word` at `position`. Returns the distance to the last three
    /// bytes with the same hash.
    #[inline(always)]
    fn replace(&mut self, word: u64, position: usize) -> usize {
        // Multiplying by a large odd number spreads the three bytes over the upper bits.
        let bucket = ((word & TRIPLE) as u32).wrapping_mul(0x9e37_79b1) >> self.shift;
        let stored = (position + DISTANCE_MAX + 1) as u32;
        (stored - core::mem::replace(&mut self.positions[bucket as usize], stored)) as usize
    }
}

/// Returns the eight bytes at `position` as a little-endian number, with zeros beyond the input.
#[inline(always)]
fn word_at(input: &[u8], position: usize) -> u64 {
    #[cold]
    fn padded(rest: &[u8]) -> u64 {
        rest.iter().rfold(0, |word, &it| word << 8 | u64::from(it))
    }
    match input
        .get(position..position + 8)
        .and_then(<[u8]>::first_chunk)
    {
        Some(bytes) => u64::from_le_bytes(*bytes),
        None => padded(&input[position..]),
    }
}

/// Returns the length of the common prefix, comparing eight bytes at a time.
#[inline(always)]
fn common_len(one: &[u8], other: &[u8]) -> usize {
    let mut len = 0;
    for (one, other) in one.as_chunks().0.iter().zip(other.as_chunks().0) {
        match u64::from_le_bytes(*one) ^ u64::from_le_bytes(*other) {
            0 => len += 8,
            different => return len + different.trailing_zeros() as usize / 8,
        }
    }
    let rest = one.iter().zip(other).skip(len);
    len + rest.take_while(|(a, b)| a == b).count()
}

#[inline(always)]
fn push_literals(output: &mut Vec<u8>, input: &[u8], from: usize, to: usize) {
    // There are usually few literal bytes between two matches. Handle those cases without a
    // `memcpy` call.
    match input.get(from..to).unwrap_or_default() {
        [] => {}
        [byte] => output.extend_from_slice(&[0, *byte]),
        [first, second] => output.extend_from_slice(&[1, *first, *second]),
        [first, second, third] => output.extend_from_slice(&[2, *first, *second, *third]),
        literals => {
            for run in literals.chunks(LITERAL_MAX) {
                output.push(low_byte(run.len() - 1));
                output.extend_from_slice(run);
            }
        }
    }
}

#[inline(always)]
fn push_match(output: &mut Vec<u8>, distance: usize, len: usize) {
    let (distance, len) = (distance - 1, len - 2);
    let (high, low) = (low_byte(distance >> 8), low_byte(distance));
    match len.checked_sub(7) {
        None => output.extend_from_slice(&[low_byte(len << 5) | high, low]),
        Some(more) => output.extend_from_slice(&[(7 << 5) | high, low_byte(more), low]),
    }
}

const fn low_byte(value: usize) -> u8 {
    (value & 0xff) as u8
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lzf_wrong_declared_length_is_rejected() {
        assert_eq!(decompress(b"\x00a", 1), Ok(b"a".to_vec()));
        for len in [0, 2, 1 << 20, usize::MAX] {
            assert_eq!(
                decompress(b"\x00a", len),
                Err(LzfError::WrongLength),
                "{len}"
            );
        }
        // A three-byte back-reference produces at most 264 bytes. An output of 265 bytes is
        // therefore valid only with an additional literal.
        assert_eq!(
            decompress(b"\x00a\xe0\xff\x00", 265).map(|v| v.len()),
            Ok(265)
        );
        assert_eq!(decompress(b"\xe0\xff\x00", 265), Err(LzfError::WrongLength));
    }

    #[test]
    fn lzf_back_reference_pointing_before_the_start_of_the_output_is_rejected() {
        assert_eq!(decompress(b"\x20\x00", 3), Err(LzfError::BadReference));
        assert_eq!(decompress(b"\x00a\x20\x01", 4), Err(LzfError::BadReference));
        assert_eq!(decompress(b"\x00a\x20\x00", 4), Ok(b"aaaa".to_vec()));
    }

    #[test]
    fn lzf_truncated_input_is_rejected() {
        for input in [&b"\x01a"[..], b"\x00a\x20", b"\x00a\xe0", b"\x00a\xe0\x01"] {
            assert_eq!(decompress(input, 4), Err(LzfError::Truncated), "{input:?}");
        }
    }

    #[test]
    fn repetitive_input_compresses_and_round_trips() {
        let input: Vec<u8> = (0..100_000_u32).map(|n| (n / 700 % 251) as u8).collect();
        let small = compress(&input, input.len() - 4).unwrap();
        assert!(small.len() < input.len() / 50, "{}", small.len());
        assert_eq!(decompress(&small, input.len()), Ok(input));
    }

    #[test]
    fn compress_returns_none_for_incompressible_input() {
        let input: Vec<u8> = (0..=255).collect();
        assert_eq!(compress(&input, input.len() - 4), None);
        assert_eq!(compress(b"", 0), None);
        assert_eq!(compress(b"", 1), Some(Vec::new()));
    }
}
