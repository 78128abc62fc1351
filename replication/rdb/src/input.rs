//! The reader's input buffer, from which records are consumed.

use alloc::vec::Vec;

use bytes::{Buf, Bytes, BytesMut};

use crate::crc64::Crc64;
use crate::cursor::{Cursor, Stop};
use crate::error::RdbErrorKind;
use crate::record::Record;

/// Maximum number of records scanned per step, which bounds the work of one call.
const RECORDS_PER_STEP: u64 = 1024;

/// The buffer of RDB input that has been received but not yet consumed.
///
/// New input is appended to the mutable buffer `back`. When decoding starts, those bytes move to
/// the reference-counted buffer `front`, so that decoded strings can point into `front` without a
/// copy. At most one of the two buffers is nonempty.
#[derive(Debug)]
pub(crate) struct Input {
    front: Bytes,
    /// The mutable buffer to which `feed` appends new input. `consume` moves these bytes to
    /// `front`.
    back: BytesMut,
    /// File offset of the first unconsumed byte.
    pub(crate) offset: u64,
    /// The input that has not been added to `crc` yet. It holds the recently consumed bytes,
    /// followed by the unconsumed bytes in `front`.
    not_checksummed: Bytes,
    crc: Crc64,
    /// Whether to compute the checksum.
    summed: bool,
    /// Maximum string length in bytes.
    string_max: u64,
}

/// Limits on how much one call of `Input::records` consumes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Budget {
    pub(crate) records: u64,
    /// Limit on the total decoded size of the records, in bytes. The record that crosses the limit
    /// is still consumed.
    pub(crate) bytes: usize,
}

/// The number of records consumed, and their decoded size in bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Taken {
    pub(crate) records: u64,
    pub(crate) bytes: usize,
}

impl Input {
    pub(crate) fn streaming(string_max: u64) -> Self {
        Self {
            front: Bytes::new(),
            back: BytesMut::new(),
            offset: 0,
            not_checksummed: Bytes::new(),
            crc: Crc64::new(),
            summed: true,
            string_max,
        }
    }

    /// Creates a buffer that holds the entire input, without checksumming.
    pub(crate) fn complete(bytes: &[u8], string_max: u64) -> Self {
        Self {
            front: Bytes::copy_from_slice(bytes),
            summed: false,
            ..Self::streaming(string_max)
        }
    }

    pub(crate) fn feed(&mut self, bytes: &[u8]) {
        // Move the unconsumed bytes from `front` back into `back`. The two buffers share an
        // allocation, which `back` can reuse only after `front` is dropped. Copying the bytes to a
        // temporary vector lets `front` be dropped before `back` grows.
        let remainder = self.take_front().to_vec();
        self.back.extend_from_slice(&remainder);
        self.back.extend_from_slice(bytes);
    }

    fn take_front(&mut self) -> Bytes {
        self.update_checksum();
        self.not_checksummed = Bytes::new();
        core::mem::take(&mut self.front)
    }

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

    #[inline]
    pub(crate) fn as_slice(&self) -> &[u8] {
        if self.front.is_empty() {
            &self.back
        } else {
            &self.front
        }
    }

    #[inline]
    pub(crate) fn cursor(&self) -> Cursor<'_> {
        Cursor::new(self.as_slice(), self.string_max)
    }

    /// Passes the unconsumed input to `read`, and then marks the first `len` bytes of the input as
    /// consumed.
    pub(crate) fn consume<R>(&mut self, len: usize, read: impl FnOnce(&Bytes) -> R) -> R {
        let result = read(self.shared());
        self.advance(len);
        result
    }

    /// Returns the unconsumed input in a form that decoded strings can share.
    #[inline(always)]
    pub(crate) fn shared(&mut self) -> &Bytes {
        if self.front.is_empty() {
            self.front = self.take_all();
            self.not_checksummed = self.front.clone();
        }
        &self.front
    }

    /// Marks the first `len` bytes of [`Self::shared`] as consumed.
    #[inline(always)]
    pub(crate) fn advance(&mut self, len: usize) {
        self.front.advance(len.min(self.front.len()));
        self.offset += len as u64;
    }

    /// Returns the checksum of all consumed bytes.
    pub(crate) fn checksum(&mut self) -> u64 {
        self.update_checksum();
        self.crc.value()
    }

    /// Adds the bytes consumed since the last call to the checksum. One update for many items is
    /// faster than one update per item.
    fn update_checksum(&mut self) {
        if self.summed {
            let taken = self.not_checksummed.len() - self.front.len();
            self.crc.update(&self.not_checksummed.split_to(taken));
        }
    }

    /// Consumes and decodes one record, such as a string or a length. If the record has not fully
    /// arrived, consumes nothing and returns `Stop::Incomplete`.
    pub(crate) fn record<R: Record>(&mut self) -> Result<R, Stop> {
        let mut cursor = self.cursor();
        let raw = R::scan(&mut cursor)?;
        let used = cursor.position();
        self.consume(used, |bytes| R::take(&raw, bytes))
    }

    /// Consumes complete records until `budget` is exhausted, and passes each record to `accept`.
    /// Fails if `accept` returns an error.
    pub(crate) fn records<R: Record>(
        &mut self,
        budget: Budget,
        mut accept: impl FnMut(R) -> Result<(), RdbErrorKind>,
    ) -> Result<Taken, Stop> {
        let mut cursor = self.cursor();
        let count = budget.records.min(RECORDS_PER_STEP) as usize;
        let mut raws = Vec::with_capacity(count.min(self.len()));
        let (mut end, mut decoded_size) = (0, 0);
        for _ in 0..count {
            match R::scan(&mut cursor) {
                Ok(raw) => raws.push((end, raw)),
                // Decode the records scanned so far before reporting this error, so that errors are
                // reported in file order. The next call starts at the failing record and returns
                // the error.
                Err(_) if !raws.is_empty() => break,
                Err(stop) => return Err(stop),
            }
            (end, decoded_size) = (cursor.position(), cursor.decoded_size());
            if decoded_size >= budget.bytes {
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
            bytes: decoded_size,
        })
    }
}
