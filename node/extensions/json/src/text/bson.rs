//! The `FORMAT BSON` option of `JSON.SET`, for the BSON types that JSON has too.

use std::iter;

use shoal_keyspace::extension::Error;

use super::number::Number;
use super::{string, write_container, write_float};
use crate::limits::Source;

const INVALID: Error = Error::from_static("ERR invalid BSON, or a type that JSON does not have");

/// Returns the JSON text of a document's first value, as Redis does, or `null` if it has none.
pub(crate) fn to_json(mut input: &[u8], source: Source) -> Result<Vec<u8>, Error> {
    let mut elements = document(&mut input)?;
    if elements.is_empty() {
        return Ok(b"null".to_vec());
    }
    let mut out = Vec::new();
    let element = element(&mut elements)?;
    write(&element, 0, source, &mut out)?;
    Ok(out)
}

struct Element<'a> {
    code: u8,
    name: &'a [u8],
    /// The value without its length and terminator.
    data: &'a [u8],
}

fn write(
    element: &Element<'_>,
    depth: usize,
    source: Source,
    out: &mut Vec<u8>,
) -> Result<(), Error> {
    source.check_depth(depth)?;
    let mut data = element.data;
    match element.code {
        0x01 => write_float(f64::from_le_bytes(fixed(&mut data)?), out),
        0x02 => string::quote(data, out),
        code @ (0x03 | 0x04) => {
            let brackets = if code == 0x03 { *b"{}" } else { *b"[]" };
            let children = iter::from_fn(|| (!data.is_empty()).then(|| self::element(&mut data)));
            write_container(brackets, children, out, |child, out| {
                let child = child?;
                if code == 0x03 {
                    string::quote(child.name, out);
                    out.push(b':');
                }
                write(&child, depth + 1, source, out)
            })?;
        }
        0x08 if data == [0] => out.extend(b"false"),
        0x08 => out.extend(b"true"),
        0x10 => Number::Integer(i32::from_le_bytes(fixed(&mut data)?).into()).write(out),
        0x12 => Number::Integer(i64::from_le_bytes(fixed(&mut data)?)).write(out),
        _ => out.extend(b"null"),
    }
    Ok(())
}

fn element<'a>(input: &mut &'a [u8]) -> Result<Element<'a>, Error> {
    let [code] = fixed(input)?;
    let name = terminated(input, memchr::memchr(0, input).ok_or(INVALID)? + 1)?;
    let data = match code {
        0x01 | 0x12 => input.split_off(..8).ok_or(INVALID)?,
        0x02 => {
            let len = u32::from_le_bytes(fixed(input)?);
            terminated(input, len as usize)?
        }
        0x03 | 0x04 => document(input)?,
        0x08 => input.split_off(..1).ok_or(INVALID)?,
        0x0a => b"",
        0x10 => input.split_off(..4).ok_or(INVALID)?,
        _ => return Err(INVALID),
    };
    Ok(Element { code, name, data })
}

/// Returns the elements of the document at the start of `input`.
fn document<'a>(input: &mut &'a [u8]) -> Result<&'a [u8], Error> {
    let len = u32::from_le_bytes(fixed(input)?) as usize;
    terminated(input, len.saturating_sub(4))
}

/// Takes `len` bytes that end with a zero, and returns them without it.
fn terminated<'a>(input: &mut &'a [u8], len: usize) -> Result<&'a [u8], Error> {
    let bytes = input.split_off(..len).ok_or(INVALID)?;
    bytes.strip_suffix(&[0]).ok_or(INVALID)
}

fn fixed<const N: usize>(input: &mut &[u8]) -> Result<[u8; N], Error> {
    let (bytes, rest) = input.split_first_chunk().ok_or(INVALID)?;
    *input = rest;
    Ok(*bytes)
}
