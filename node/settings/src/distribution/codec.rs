//! The fields that messages and the file have in common. Integers are big-endian.

use bytes::{BufMut, Bytes};
use shoal_record::{Position, RecordId};

use super::edition::{Edition, Revision};

/// A value with a binary encoding.
pub(super) trait Field: Sized {
    fn write(&self, out: &mut Vec<u8>);

    /// Removes the value from the front of `input`. Returns `None` if it is invalid or incomplete.
    fn read(input: &mut &[u8]) -> Option<Self>;

    /// Reads a value that must fill `input`.
    fn read_all(mut input: &[u8]) -> Option<Self> {
        Self::read(&mut input).filter(|_| input.is_empty())
    }
}

impl Field for u8 {
    fn write(&self, out: &mut Vec<u8>) {
        out.push(*self);
    }

    fn read(input: &mut &[u8]) -> Option<Self> {
        input.split_off_first().copied()
    }
}

impl Field for bool {
    fn write(&self, out: &mut Vec<u8>) {
        out.push(u8::from(*self));
    }

    fn read(input: &mut &[u8]) -> Option<Self> {
        u8::read(input).filter(|it| *it <= 1).map(|it| it == 1)
    }
}

impl Field for u64 {
    fn write(&self, out: &mut Vec<u8>) {
        out.put_u64(*self);
    }

    fn read(input: &mut &[u8]) -> Option<Self> {
        Some(Self::from_be_bytes(input.split_off(..8)?.try_into().ok()?))
    }
}

impl Field for String {
    fn write(&self, out: &mut Vec<u8>) {
        write_bytes(self.as_bytes(), out);
    }

    fn read(input: &mut &[u8]) -> Option<Self> {
        str::from_utf8(read_bytes(input)?).ok().map(Into::into)
    }
}

impl Field for RecordId {
    fn write(&self, out: &mut Vec<u8>) {
        self.generation.write(out);
        self.nonce.write(out);
    }

    fn read(input: &mut &[u8]) -> Option<Self> {
        let (generation, nonce) = (u64::read(input)?, u64::read(input)?);
        Some(Self { generation, nonce })
    }
}

impl Field for Position {
    fn write(&self, out: &mut Vec<u8>) {
        self.id.write(out);
        self.version.write(out);
    }

    fn read(input: &mut &[u8]) -> Option<Self> {
        let (id, version) = (RecordId::read(input)?, u64::read(input)?);
        Some(Self { id, version })
    }
}

impl Field for Revision {
    fn write(&self, out: &mut Vec<u8>) {
        self.version.write(out);
        out.extend(self.digest);
    }

    fn read(input: &mut &[u8]) -> Option<Self> {
        let version = u64::read(input)?;
        let digest = input.split_off(..32)?.try_into().ok()?;
        Some(Self { version, digest })
    }
}

/// The digest is not encoded: the reader computes it, so it always matches the content.
impl Field for Edition {
    fn write(&self, out: &mut Vec<u8>) {
        self.revision().version.write(out);
        write_bytes(self.content(), out);
    }

    fn read(input: &mut &[u8]) -> Option<Self> {
        let version = u64::read(input)?;
        Self::new(version, Bytes::copy_from_slice(read_bytes(input)?))
    }
}

fn write_bytes(bytes: &[u8], out: &mut Vec<u8>) {
    (bytes.len() as u64).write(out);
    out.extend(bytes);
}

fn read_bytes<'a>(input: &mut &'a [u8]) -> Option<&'a [u8]> {
    let len = usize::try_from(u64::read(input)?).ok()?;
    input.split_off(..len)
}
