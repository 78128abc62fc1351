//! The content of a segment.

use shoal_resp::Args;

use super::codec::{Codec, read_bytes, write_bytes};
use crate::error::{Error, Result};

/// One command. The commands of a transaction have the same offset, and are in the same segment.
#[derive(Clone, Copy)]
pub(crate) struct Record<'a> {
    /// The replication offset after the command's transaction, or 0 in a snapshot.
    pub(crate) offset: u64,
    pub(crate) db: u32,
    pub(crate) args: Args<'a>,
}

impl<'a> Record<'a> {
    pub(crate) fn write(&self, out: &mut Vec<u8>) {
        self.offset.write(out);
        self.db.write(out);
        (self.args.len() as u64).write(out);
        self.args.iter().for_each(|arg| write_bytes(arg, out));
    }

    /// Writes the record of a whole key or of a piece: `RESTORE key expiry payload ABSTTL`.
    pub(crate) fn write_key(
        db: u32,
        key: &[u8],
        expiry: Option<i64>,
        payload: &[u8],
        out: &mut Vec<u8>,
    ) {
        let mut digits = itoa::Buffer::new();
        let expiry = digits.format(expiry.map_or(0, |it| it.max(1))).as_bytes();
        let args = [b"RESTORE", key, expiry, payload, b"ABSTTL"];
        let args = Args::from_slices(&args);
        Record {
            offset: 0,
            db,
            args,
        }
        .write(out);
    }

    /// Returns an argument, which is empty if it is missing.
    pub(crate) fn arg(&self, index: usize) -> &'a [u8] {
        self.args.get(index).unwrap_or_default()
    }
}

/// A cursor over the records of one segment.
pub(crate) struct Records<'a> {
    name: &'a str,
    input: &'a [u8],
    /// The arguments of the last record.
    pub(crate) args: Vec<&'a [u8]>,
}

impl<'a> Records<'a> {
    pub(crate) const fn new(name: &'a str, input: &'a [u8]) -> Self {
        let args = Vec::new();
        Self { name, input, args }
    }

    pub(crate) fn next(&mut self) -> Result<Option<Record<'_>>> {
        if self.input.is_empty() {
            return Ok(None);
        }
        let name = self.name;
        self.read()
            .map(Some)
            .ok_or_else(|| Error::Damaged(name.into()))
    }

    fn read(&mut self) -> Option<Record<'_>> {
        let (offset, db) = Codec::read(&mut self.input)?;
        self.args.clear();
        for _ in 0..u64::read(&mut self.input).filter(|count| *count > 0)? {
            self.args.push(read_bytes(&mut self.input)?);
        }
        let args = Args::from_slices(&self.args);
        Some(Record { offset, db, args })
    }
}
