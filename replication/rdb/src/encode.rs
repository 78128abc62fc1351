//! Encoding of RDB lengths and strings.

use alloc::vec::Vec;

use crate::listpack::canonical_integer;
use crate::lzf;

/// Strings up to this length are not worth compressing.
const COMPRESS_MIN: usize = 20;
/// A string is stored compressed only if compression saves at least this many bytes.
const SAVING_MIN: usize = 4;
const INTEGER_TEXT_MAX: usize = 11;

/// Appends a length or integer in its shortest encoding.
#[inline(always)]
pub(crate) fn number(value: u64, out: &mut Vec<u8>) {
    let bytes = value.to_be_bytes();
    match value {
        0..=0x3f => out.push(value as u8),
        0x40..=0x3fff => {
            let [.., high, low] = bytes;
            out.extend_from_slice(&[0x40 | high, low]);
        }
        0x4000..=0xffff_ffff => {
            out.push(0x80);
            out.extend(bytes.iter().skip(4));
        }
        _ => {
            out.push(0x81);
            out.extend_from_slice(&bytes);
        }
    }
}

/// Appends a string, using the integer or LZF encoding if that is shorter.
pub(crate) fn string(text: &[u8], compress: bool, out: &mut Vec<u8>) {
    if let Some(value) = small_integer(text) {
        return integer(value, out);
    }
    // Reserve 32 extra bytes for the length prefixes and a DUMP footer, so that appending those
    // does not reallocate and copy a long string.
    out.reserve(text.len() + 32);
    if compress && text.len() > COMPRESS_MIN {
        let start = out.len();
        if lzf::compress_onto(text, packed_len_max(text.len()), out) {
            // The LZF header must precede the data, but it contains the compressed length, which
            // was unknown until now. Append the header after the data, and then rotate it to the
            // front.
            let packed = out.len() - start;
            packed_head(packed, text.len(), out);
            return out[start..].rotate_left(packed);
        }
        out.truncate(start);
    }
    number(text.len() as u64, out);
    out.extend_from_slice(text);
}

/// Returns the exclusive upper limit on the compressed length of a `len`-byte string. A string that
/// does not compress below this limit is stored uncompressed.
pub(crate) const fn packed_len_max(len: usize) -> usize {
    len.saturating_sub(SAVING_MIN) + 1
}

/// Appends the header of an LZF string with compressed length `packed` and original length `len`.
pub(crate) fn packed_head(packed: usize, len: usize, out: &mut Vec<u8>) {
    out.push(0xc3);
    number(packed as u64, out);
    number(len as u64, out);
}

fn small_integer(text: &[u8]) -> Option<i32> {
    if text.len() > INTEGER_TEXT_MAX {
        return None;
    }
    canonical_integer(text).and_then(|value| i32::try_from(value).ok())
}

fn integer(value: i32, out: &mut Vec<u8>) {
    let (code, width) = match value {
        -0x80..=0x7f => (0xc0, 1),
        -0x8000..=0x7fff => (0xc1, 2),
        _ => (0xc2, 4),
    };
    out.push(code);
    out.extend(value.to_le_bytes().iter().take(width));
}
