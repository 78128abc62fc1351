//! Appending of headers, integers and bulk strings to a buffer.
//!
//! Most values are so short that a call to `memcpy` would cost more than the rest of their encoding.
//! They are written with copies of a fixed size into a block, whose unused end is then cut off.

use alloc::vec::Vec;

/// The longest string that [`copy_short`] accepts.
const SHORT_MAX: usize = 32;
/// The size of a block, which holds a short string with its header and CRLF.
const BLOCK: usize = SHORT_MAX + 8;

#[inline]
pub(crate) fn push_header(out: &mut Vec<u8>, kind: u8, len: usize) {
    match len {
        0..10 => out.extend_from_slice(&[kind, b'0' + len as u8, b'\r', b'\n']),
        _ => push_number(out, kind, len),
    }
}

pub(crate) fn push_bulk(out: &mut Vec<u8>, payload: &[u8]) {
    let len = payload.len();
    if len > SHORT_MAX || !has_room_for_block(out) {
        return push_long_bulk(out, payload);
    }
    push_block(out, |block| {
        let (tens, ones) = (b'0' + len as u8 / 10, b'0' + len as u8 % 10);
        let (header, at) = match len {
            0..10 => ([b'$', ones, b'\r', b'\n', 0], 4),
            _ => ([b'$', tens, ones, b'\r', b'\n'], 5),
        };
        block[..5].copy_from_slice(&header);
        copy_short(&mut block[at..at + len], payload);
        at + len
    });
}

#[inline(never)]
fn push_long_bulk(out: &mut Vec<u8>, payload: &[u8]) {
    out.reserve(payload.len() + 32);
    push_header(out, b'$', payload.len());
    out.extend_from_slice(payload);
    out.extend_from_slice(b"\r\n");
}

pub(crate) fn push_bulk_integer(out: &mut Vec<u8>, value: i64) {
    match short_digits(value).filter(|_| has_room_for_block(out)) {
        Some((digits, len)) => push_block(out, |block| {
            block[..4].copy_from_slice(&[b'$', b'0' + len as u8, b'\r', b'\n']);
            block[4..12].copy_from_slice(&digits);
            4 + len
        }),
        None => push_bulk(out, itoa::Buffer::new().format(value).as_bytes()),
    }
}

#[inline(never)]
pub(crate) fn push_number(out: &mut Vec<u8>, kind: u8, value: impl itoa::Integer + TryInto<u32>) {
    if let Some((digits, len)) = short_digits(value).filter(|_| has_room_for_block(out)) {
        return push_block(out, |block| {
            block[0] = kind;
            block[1..9].copy_from_slice(&digits);
            1 + len
        });
    }
    let mut digits = itoa::Buffer::new();
    let digits = digits.format(value).as_bytes();
    out.reserve(digits.len() + 3);
    out.push(kind);
    out.extend_from_slice(digits);
    out.extend_from_slice(b"\r\n");
}

/// Returns whether a block fits without growing `out`, which its unused end must not cause.
#[inline(always)]
fn has_room_for_block(out: &Vec<u8>) -> bool {
    out.capacity() - out.len() >= BLOCK
}

/// Appends the start of a block and CRLF. `write` fills the block, and returns the length to keep.
#[inline(always)]
fn push_block(out: &mut Vec<u8>, write: impl FnOnce(&mut [u8]) -> usize) {
    let start = out.len();
    out.extend_from_slice(&[0; BLOCK]);
    let block = &mut out[start..][..BLOCK];
    let len = write(block);
    block[len..len + 2].copy_from_slice(b"\r\n");
    out.truncate(start + len + 2);
}

/// Copies up to [`SHORT_MAX`] bytes as a prefix and a suffix, which may overlap.
#[inline(always)]
fn copy_short(target: &mut [u8], source: &[u8]) {
    #[inline(always)]
    fn copy_ends<const LEN: usize>(target: &mut [u8], source: &[u8]) -> Option<()> {
        *target.first_chunk_mut::<LEN>()? = *source.first_chunk()?;
        *target.last_chunk_mut::<LEN>()? = *source.last_chunk()?;
        Some(())
    }
    match source.len() {
        16.. => copy_ends::<16>(target, source),
        8.. => copy_ends::<8>(target, source),
        4.. => copy_ends::<4>(target, source),
        2.. => copy_ends::<2>(target, source),
        _ => copy_ends::<1>(target, source),
    };
}

/// Returns the decimal digits of a number from 0 to 99,999,999, and their count.
#[inline(always)]
fn short_digits(value: impl TryInto<u32>) -> Option<([u8; 8], usize)> {
    let value = u64::from(value.try_into().ok().filter(|it| *it < 100_000_000)?);
    // Split one word into lanes of four, two and then one digit. Each multiplication and shift
    // divides all lanes at once, first by 100 and then by 10.
    let fours = (value / 10_000) | ((value % 10_000) << 32);
    let hundreds = ((fours * 10_486) >> 20) & 0x0000_007f_0000_007f;
    let twos = hundreds | ((fours - hundreds * 100) << 16);
    let tens = ((twos * 103) >> 10) & 0x000f_000f_000f_000f;
    let digits = tens | ((twos - tens * 10) << 8);
    // The leading zeros are in the lowest bytes. The last digit stays even if it is zero.
    let zeros = (digits | (1 << 56)).trailing_zeros() as usize / 8;
    let text = (digits | u64::from_le_bytes([b'0'; 8])) >> (8 * zeros);
    Some((text.to_le_bytes(), 8 - zeros))
}
