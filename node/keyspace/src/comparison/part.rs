//! The encoding of a range: a sequence of records, each of which names a part of one key.
//!
//! Numbers are in LEB128, and a name follows its length.

use crate::encodings::stream::StreamId;

/// The longest name of a key, a member or a consumer group that a range lists.
pub(super) const NAME_LEN_MAX: usize = 64 * 1024;

/// A part of a value. The value's contents determine where the part ends, unless it lists its members.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) enum Part {
    /// A value from its start. This covers all of a hash, a set or the value of an extension.
    Start,
    /// A string, a list or a sorted set from this index on.
    From(u64),
    /// These fields of a hash, or members of a set.
    Members(Vec<Box<[u8]>>),
    /// The entries of a stream from this ID on, and then its groups.
    Entries(StreamId),
    /// The groups of a stream from this name on, and in that group the pending entries from this ID on.
    Groups(Box<[u8]>, StreamId),
    /// No contents.
    Nothing,
}

#[derive(Debug, Eq, PartialEq)]
pub(super) struct Record<'a> {
    pub(super) db: usize,
    pub(super) key: &'a [u8],
    pub(super) part: Part,
}

impl<'a> Record<'a> {
    pub(super) fn write(db: usize, key: &[u8], part: &Part, out: &mut Vec<u8>) {
        write_number(db as u64, out);
        write_name(key, out);
        match part {
            Part::Start => out.push(0),
            Part::From(index) => {
                out.push(1);
                write_number(*index, out);
            }
            Part::Members(names) => {
                out.push(2);
                write_number(names.len() as u64, out);
                names.iter().for_each(|name| write_name(name, out));
            }
            Part::Entries(id) => {
                out.push(3);
                write_id(*id, out);
            }
            Part::Groups(name, id) => {
                out.push(4);
                write_name(name, out);
                write_id(*id, out);
            }
            Part::Nothing => out.push(5),
        }
    }

    /// Removes one record from the front of `input`.
    pub(super) fn read(input: &mut &'a [u8]) -> Option<Self> {
        let db = usize::try_from(read_number(input)?).ok()?;
        let key = read_name(input)?;
        let part = match input.split_off_first()? {
            0 => Part::Start,
            1 => Part::From(read_number(input)?),
            2 => {
                let names = (0..read_number(input)?).map(|_| read_name(input).map(Box::from));
                Part::Members(names.collect::<Option<_>>()?)
            }
            3 => Part::Entries(read_id(input)?),
            4 => Part::Groups(read_name(input)?.into(), read_id(input)?),
            5 => Part::Nothing,
            _ => return None,
        };
        Some(Self { db, key, part })
    }
}

fn write_number(mut number: u64, out: &mut Vec<u8>) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

fn read_number(input: &mut &[u8]) -> Option<u64> {
    let mut number = 0;
    for shift in (0..u64::BITS).step_by(7) {
        let byte = input.split_off_first()?;
        number |= u64::from(byte & 0x7f) << shift;
        if byte & 0x80 == 0 {
            return Some(number);
        }
    }
    None
}

fn write_name(name: &[u8], out: &mut Vec<u8>) {
    write_number(name.len() as u64, out);
    out.extend_from_slice(name);
}

fn read_name<'a>(input: &mut &'a [u8]) -> Option<&'a [u8]> {
    let len = usize::try_from(read_number(input)?).ok()?;
    input.split_off(..len)
}

fn write_id(id: StreamId, out: &mut Vec<u8>) {
    write_number(id.ms, out);
    write_number(id.seq, out);
}

fn read_id(input: &mut &[u8]) -> Option<StreamId> {
    let ms = read_number(input)?;
    let seq = read_number(input)?;
    Some(StreamId { ms, seq })
}
