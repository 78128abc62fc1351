//! Encoding version 4: CBOR (RFC 8949) with definite lengths and typed arrays (RFC 8746).

use shoal_keyspace::extension::Error;

use super::invalid;
use crate::limits::Source;
use crate::text::float_array::{FloatType, f16_from_bits};
use crate::text::number::Number;
use crate::text::{self, string};

const UNSIGNED: u8 = 0;
const NEGATIVE: u8 = 1;
const BYTES: u8 = 2;
const TEXT: u8 = 3;
const ARRAY: u8 = 4;
const MAP: u8 = 5;
const TAG: u8 = 6;
const SIMPLE: u8 = 7;

/// The private tag with which Redis marks an array of `bfloat16`.
const BF16_ARRAY: u64 = 0x10000;

pub(super) fn to_json(input: &[u8]) -> Result<Vec<u8>, Error> {
    let (mut decoder, mut out) = (Decoder(input), Vec::new());
    decoder.value(0, &mut out)?;
    if !decoder.0.is_empty() {
        return Err(invalid("bytes follow the CBOR value"));
    }
    Ok(out)
}

/// The unread input.
struct Decoder<'a>(&'a [u8]);

impl<'a> Decoder<'a> {
    fn value(&mut self, depth: usize, out: &mut Vec<u8>) -> Result<(), Error> {
        Source::Replay.check_depth(depth)?;
        match self.head()? {
            (UNSIGNED, _, number) => write_unsigned(number, out),
            (NEGATIVE, _, number) if number.cast_signed() >= 0 => {
                Number::Integer(!number.cast_signed()).write(out);
            }
            (TEXT, _, len) => string::quote(self.take(len)?, out),
            (ARRAY, _, len) => {
                text::write_container(*b"[]", 0..len, out, |_, out| self.value(depth + 1, out))?;
            }
            (MAP, _, len) => text::write_container(*b"{}", 0..len, out, |_, out| {
                string::quote(self.string(TEXT)?, out);
                out.push(b':');
                self.value(depth + 1, out)
            })?,
            (TAG, _, tag) => typed_array(tag, self.string(BYTES)?, out)?,
            (SIMPLE, 20, _) => out.extend(b"false"),
            (SIMPLE, 21, _) => out.extend(b"true"),
            (SIMPLE, 22, _) => out.extend(b"null"),
            (SIMPLE, 25, bits) => text::write_float(f16_from_bits(bits as u16), out),
            (SIMPLE, 26, bits) => text::write_float(f32::from_bits(bits as u32).into(), out),
            (SIMPLE, 27, bits) => text::write_float(f64::from_bits(bits), out),
            _ => return Err(invalid("unsupported CBOR item")),
        }
        Ok(())
    }

    /// Returns the major type, the additional information and the argument of the next item.
    fn head(&mut self) -> Result<(u8, u8, u64), Error> {
        let first = self.take(1)?[0];
        let information = first & 31;
        let argument = match information {
            ..24 => information.into(),
            24..28 => big_endian(self.take(1 << (information - 24))?.iter()),
            _ => return Err(invalid("unsupported CBOR length")),
        };
        Ok((first >> 5, information, argument))
    }

    fn string(&mut self, major_type: u8) -> Result<&'a [u8], Error> {
        match self.head()? {
            (found, _, len) if found == major_type => self.take(len),
            _ => Err(invalid("expected a CBOR string")),
        }
    }

    fn take(&mut self, len: u64) -> Result<&'a [u8], Error> {
        let len = usize::try_from(len).unwrap_or(usize::MAX);
        (self.0.split_off(..len)).ok_or_else(|| invalid("the CBOR value is truncated"))
    }
}

/// Writes an array of little-endian numbers.
fn typed_array(tag: u64, bytes: &[u8], out: &mut Vec<u8>) -> Result<(), Error> {
    let size = match tag {
        64 | 69..=71 | 72 | 77..=79 => 1 << (tag & 3),
        84..=86 => 2 << (tag & 3),
        BF16_ARRAY => 2,
        _ => return Err(invalid("unsupported CBOR tag")),
    };
    if !bytes.len().is_multiple_of(size) {
        return Err(invalid("a typed array ends within a number"));
    }
    text::write_container(*b"[]", bytes.chunks_exact(size), out, |number, out| {
        let bits = big_endian(number.iter().rev());
        let padding = 64 - 8 * size;
        let mut write_float = |float_type: FloatType, value: f64| match value.is_finite() {
            true => text::write_float(float_type.shorten(value), out),
            false => text::write_float(value, out),
        };
        match tag {
            84 => write_float(FloatType::F16, f16_from_bits(bits as u16)),
            85 => write_float(FloatType::F32, f32::from_bits(bits as u32).into()),
            86 => write_float(FloatType::F64, f64::from_bits(bits)),
            BF16_ARRAY => write_float(FloatType::Bf16, f32::from_bits((bits as u32) << 16).into()),
            72.. => Number::Integer((bits << padding).cast_signed() >> padding).write(out),
            _ => write_unsigned(bits, out),
        }
        Ok(())
    })
}

fn big_endian<'b>(bytes: impl Iterator<Item = &'b u8>) -> u64 {
    bytes.fold(0, |number, &byte| number << 8 | u64::from(byte))
}

fn write_unsigned(number: u64, out: &mut Vec<u8>) {
    out.extend_from_slice(itoa::Buffer::new().format(number).as_bytes());
}
