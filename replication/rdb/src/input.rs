//! Bytes of a stream that have arrived and are not used up, and taking records off their front.

use alloc::vec::Vec;

use bytes::{Buf, Bytes, BytesMut};

use crate::crc64::Crc64;
use crate::cursor::{Cursor, Stop};
use crate::error::RdbErrorKind;
use crate::record::Record;

/// How many records are looked for at once, so that a step stays short.
const RECORDS_PER_STEP: u64 = 1024;

/// What has arrived.
///
/// Items are taken off the front and share its memory. While there is something in front, nothing is behind it.
#[derive(Debug)]
pub(crate) struct Input {
    front: Bytes,
    /// The beginning of an item that is not complete, or what was not looked at yet.
    back: BytesMut,
    /// Where all this starts in the stream.
    pub(crate) offset: u64,
    /// The front with what was taken off it since the checksum was brought up to date.
    unsummed: Bytes,
    crc: Crc64,
    /// Whether any caller will ask for the checksum.
    summed: bool,
    /// Longest string that is accepted.
    string_max: u64,
}

/// How much of a row is taken at most.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Budget {
    pub(crate) records: u64,
    /// Bytes, strings as long as they are; the record that crosses the line is still taken.
    pub(crate) bytes: usize,
}

/// What was taken of a row.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Taken {
    pub(crate) records: u64,
    pub(crate) bytes: usize,
}

impl Input {
    /// The input of a stream whose bytes will come.
    pub(crate) fn streaming(string_max: u64) -> Self {
        Self {
            front: Bytes::new(),
            back: BytesMut::new(),
            offset: 0,
            unsummed: Bytes::new(),
            crc: Crc64::new(),
            summed: true,
            string_max,
        }
    }

    /// These bytes and no more.
    pub(crate) fn complete(bytes: &[u8], string_max: u64) -> Self {
        Self {
            front: Bytes::copy_from_slice(bytes),
            summed: false,
            ..Self::streaming(string_max)
        }
    }

    /// Adds bytes at the end.
    pub(crate) fn feed(&mut self, bytes: &[u8]) {
        // Without its other owners the memory behind can be used again.
        let begun = self.take_front().to_vec();
        self.back.extend_from_slice(&begun);
        self.back.extend_from_slice(bytes);
    }

    fn take_front(&mut self) -> Bytes {
        self.sum();
        self.unsummed = Bytes::new();
        core::mem::take(&mut self.front)
    }

    /// Takes everything.
    pub(crate) fn take_all(&mut self) -> Bytes {
        let front = self.take_front();
        if front.is_empty() {
            self.back.split().freeze()
        } else {
            front
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.front.len() + self.back.len()
    }

    /// What has arrived, in one piece.
    pub(crate) fn as_slice(&self) -> &[u8] {
        if self.front.is_empty() {
            &self.back
        } else {
            &self.front
        }
    }

    pub(crate) fn cursor(&self) -> Cursor<'_> {
        Cursor::new(self.as_slice(), self.string_max)
    }

    /// Takes the first bytes off, for good, once `read` has seen what begins with them.
    pub(crate) fn consume<R>(&mut self, len: usize, read: impl FnOnce(&Bytes) -> R) -> R {
        if self.front.is_empty() {
            self.front = self.take_all();
            self.unsummed = self.front.clone();
        }
        let result = read(&self.front);
        self.front.advance(len.min(self.front.len()));
        self.offset += len as u64;
        result
    }

    /// The checksum of all that was taken.
    pub(crate) fn checksum(&mut self) -> u64 {
        self.sum();
        self.crc.value()
    }

    /// Brings the checksum up to date: for many items at once, which is faster than for each.
    fn sum(&mut self) {
        if self.summed {
            let taken = self.unsummed.len() - self.front.len();
            self.crc.update(&self.unsummed.split_to(taken));
        }
    }

    /// Takes one record off, or nothing of it.
    pub(crate) fn record<R: Record>(&mut self) -> Result<R, Stop> {
        let mut cursor = self.cursor();
        let raw = R::scan(&mut cursor)?;
        let used = cursor.position();
        self.consume(used, |bytes| R::take(&raw, bytes))
    }

    /// Takes the records off that have arrived completely, within the budget. `accept` gets one after the other
    /// and may refuse it. Returns how many there were, and how many bytes they are.
    pub(crate) fn records<R: Record>(
        &mut self,
        budget: Budget,
        mut accept: impl FnMut(R) -> Result<(), RdbErrorKind>,
    ) -> Result<Taken, Stop> {
        let mut cursor = self.cursor();
        let (mut raws, mut end, mut weight) = (Vec::new(), 0, 0);
        for _ in 0..budget.records.min(RECORDS_PER_STEP) {
            match R::scan(&mut cursor) {
                Ok(raw) => raws.push((end, raw)),
                // What is wrong here is told after the records before it, whose own errors come first.
                Err(_) if !raws.is_empty() => break,
                Err(stop) => return Err(stop),
            }
            (end, weight) = (cursor.position(), cursor.weight());
            if weight >= budget.bytes {
                break;
            }
        }
        self.consume(end, |bytes| {
            let mut raws = raws.iter();
            raws.try_for_each(|(at, raw)| {
                accept(R::take(raw, bytes)?).map_err(|kind| Stop::bad(kind, *at))
            })
        })?;
        Ok(Taken {
            records: raws.len() as u64,
            bytes: weight,
        })
    }
}
