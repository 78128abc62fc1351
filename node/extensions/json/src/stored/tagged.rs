//! Encoding version 0, in which each value is a tag followed by its data.

use shoal_keyspace::extension::{Error, ModuleReader};

use super::invalid;
use crate::limits::Source;
use crate::text::number::Number;
use crate::text::{self, string};

const NULL: u64 = 0x01;
const STRING: u64 = 0x02;
const DOUBLE: u64 = 0x04;
const INTEGER: u64 = 0x08;
/// Followed by the string `0` or `1`.
const BOOLEAN: u64 = 0x10;
/// Followed by the number of members.
const OBJECT: u64 = 0x20;
/// Followed by the number of elements.
const ARRAY: u64 = 0x40;
/// Followed by a name and a value.
const MEMBER: u64 = 0x80;

pub(super) fn to_json(input: &mut ModuleReader) -> Result<Vec<u8>, Error> {
    let mut out = Vec::new();
    value(input, 0, &mut out)?;
    Ok(out)
}

fn value(input: &mut ModuleReader, depth: usize, out: &mut Vec<u8>) -> Result<(), Error> {
    Source::Replay.check_depth(depth)?;
    match input.unsigned()? {
        NULL => out.extend(b"null"),
        STRING => string::quote(&input.string()?, out),
        DOUBLE => text::write_float(input.double()?, out),
        INTEGER => Number::Integer(input.signed()?).write(out),
        BOOLEAN => match &input.string()?[..] {
            b"1" => out.extend(b"true"),
            b"0" => out.extend(b"false"),
            _ => return Err(invalid("invalid boolean")),
        },
        ARRAY => text::write_container(*b"[]", 0..input.unsigned()?, out, |_, out| {
            value(input, depth + 1, out)
        })?,
        OBJECT => text::write_container(*b"{}", 0..input.unsigned()?, out, |_, out| {
            if input.unsigned()? != MEMBER {
                return Err(invalid("expected a member"));
            }
            string::quote(&input.string()?, out);
            out.push(b':');
            value(input, depth + 1, out)
        })?,
        _ => return Err(invalid("unknown tag")),
    }
    Ok(())
}
