//! The streaming RDB writer.
//!
//! A snapshot never needs to be in memory as a whole. The caller can take the buffered output at
//! any time, or register a callback (a sink) that receives it in chunks.

use alloc::boxed::Box;
use alloc::vec::Vec;

use crate::crc64::Crc64;
use crate::encode;
use crate::error::VersionTooOld;
use crate::header::Header;
use crate::item::Attributes;
use crate::stream::writer::StreamWriter;
use crate::types::{VERSION_WITH_FIELD_TTLS, ValueType, opcode};
use crate::value_writer::{CollectionWriter, ValueWriter};

/// The oldest RDB version written, which is that of Redis 7.0.
const VERSION_WRITTEN_MIN: u16 = 10;
/// The RDB version written for Valkey 9.
pub(crate) const VERSION_VALKEY: u16 = 80;

/// Options for writing an RDB file.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct WriterConfig {
    /// The RDB version: 10 (Redis 7.0), 11 (Redis 7.2, Valkey 8), 12 (Redis 7.4) or 80 (Valkey 9).
    /// Any other number is rounded down to one of these, with a minimum of 10.
    ///
    /// Versions 10 and 11 cannot encode hash field TTLs. If a hash has any, the writer switches to
    /// version 12; see [`Writer::allow_field_ttls`].
    pub version: u16,
    /// Whether long strings are compressed (`rdbcompression`).
    pub compress: bool,
    /// Whether a checksum is written (`rdbchecksum`).
    pub checksum: bool,
}

impl Default for WriterConfig {
    fn default() -> Self {
        Self {
            version: VERSION_WRITTEN_MIN,
            compress: true,
            checksum: true,
        }
    }
}

/// A streaming writer for one RDB file.
///
/// The caller is responsible for the order: [`Self::aux`] fields, then functions, then for each
/// database [`Self::select_db`], [`Self::resize_db`] and its keys, and finally [`Self::finish`].
///
/// ```
/// use shoal_rdb::{Attributes, Writer, WriterConfig};
///
/// let mut writer = Writer::new(WriterConfig::default());
/// writer.select_db(0);
/// writer.string(&Attributes::default(), b"greeting", b"hello");
/// assert!(writer.finish().starts_with(b"REDIS0010"));
/// ```
#[derive(Debug)]
pub struct Writer {
    config: WriterConfig,
    sink: Option<Sink>,
    out: Vec<u8>,
    /// Number of bytes of `out` that the checksum already covers.
    summed: usize,
    crc: Crc64,
    header_state: HeaderState,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum HeaderState {
    /// This writer writes no file header, because its output is a DUMP payload or will be appended
    /// to the output of another writer.
    Absent,
    /// The header is at the start of the buffer and can still be changed.
    Buffered,
    /// The header has been handed to the caller, so its RDB version can no longer be changed.
    Final,
    /// The header's RDB version is too old for the content. A hash with field TTLs was written
    /// after the header had been handed to the caller.
    TooOld,
}

/// A callback that receives the output whenever at least `chunk` bytes are buffered.
struct Sink {
    chunk: usize,
    take: Box<dyn FnMut(Vec<u8>) + Send>,
}

impl core::fmt::Debug for Sink {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("Sink").field("chunk", &self.chunk).finish()
    }
}

impl Writer {
    /// Creates a writer and buffers the file header.
    #[must_use]
    pub fn new(config: WriterConfig) -> Self {
        let mut writer = Self::headless(config);
        writer.raw(&header(writer.version()));
        writer.header_state = HeaderState::Buffered;
        writer
    }

    /// Creates a writer that passes its output to `take` in chunks of at least `chunk` bytes. A
    /// chunk may end between two elements of a value. [`Self::finish`] returns the remainder.
    #[must_use]
    pub fn with_sink(
        config: WriterConfig,
        chunk: usize,
        take: impl FnMut(Vec<u8>) + Send + 'static,
    ) -> Self {
        let take = Box::new(take);
        Self {
            sink: Some(Sink { chunk, take }),
            ..Self::new(config)
        }
    }

    /// Creates a writer that writes no file header.
    pub(crate) fn headless(config: WriterConfig) -> Self {
        let version = match config.version {
            VERSION_VALKEY.. => VERSION_VALKEY,
            older => older.clamp(VERSION_WRITTEN_MIN, VERSION_WITH_FIELD_TTLS),
        };
        Self {
            config: WriterConfig { version, ..config },
            sink: None,
            out: Vec::new(),
            summed: 0,
            crc: Crc64::new(),
            header_state: HeaderState::Absent,
        }
    }

    /// Returns the RDB version being written.
    #[must_use]
    pub const fn version(&self) -> u16 {
        self.config.version
    }

    /// Switches to RDB version 12, so that hashes with field TTLs can be written. Does nothing if
    /// the version is already 12 or higher.
    ///
    /// The writer switches automatically at the first hash with field TTLs. However, the version is
    /// part of the file header, so it cannot change once output has been taken. A caller that
    /// streams the output must therefore call this method before taking any.
    ///
    /// # Errors
    /// Returns [`VersionTooOld`] if a header with version 10 or 11 has already been taken.
    pub fn allow_field_ttls(&mut self) -> Result<(), VersionTooOld> {
        let version = self.version();
        if version >= VERSION_WITH_FIELD_TTLS {
            return Ok(());
        }
        match self.header_state {
            HeaderState::Absent => {}
            HeaderState::Buffered => {
                if let Some(start) = self.out.first_chunk_mut() {
                    *start = header(VERSION_WITH_FIELD_TTLS);
                }
            }
            HeaderState::Final | HeaderState::TooOld => return Err(VersionTooOld { version }),
        }
        self.config.version = VERSION_WITH_FIELD_TTLS;
        Ok(())
    }

    /// Checks that the RDB version in the file header supports every value written so far.
    ///
    /// # Errors
    /// Returns [`VersionTooOld`] if a hash with field TTLs was written when the header, with
    /// version 10 or 11, had already been taken from the writer. [`Reader`](crate::Reader) and
    /// Redis 8 can still read such a file. Older Redis versions and Valkey fail at that hash.
    pub fn check_version(&self) -> Result<(), VersionTooOld> {
        if self.header_state == HeaderState::TooOld {
            let version = self.version();
            return Err(VersionTooOld { version });
        }
        Ok(())
    }

    /// Switches to an RDB version that supports hash field TTLs. If the caller has already taken
    /// the file header, the version cannot change, and `check_version` will return an error.
    pub(crate) fn require_field_ttls(&mut self) {
        if self.allow_field_ttls().is_err() {
            self.header_state = HeaderState::TooOld;
        }
    }

    /// Writes an AUX field, such as `redis-ver`.
    pub fn aux(&mut self, name: &[u8], value: &[u8]) {
        self.out.push(opcode::AUX);
        self.text(name);
        self.text(value);
    }

    /// Writes the source code of a function library.
    pub fn function(&mut self, source: &[u8]) {
        self.out.push(opcode::FUNCTION);
        self.text(source);
    }

    /// Selects the database for the keys that follow.
    pub fn select_db(&mut self, database: u32) {
        self.out.push(opcode::SELECT_DB);
        encode::number(database.into(), &mut self.out);
    }

    /// Writes a size hint for the current database: the total and expiring key counts.
    pub fn resize_db(&mut self, keys: u64, expires: u64) {
        self.out.push(opcode::RESIZE_DB);
        encode::number(keys, &mut self.out);
        encode::number(expires, &mut self.out);
    }

    /// Returns a writer for the value of `key`.
    pub fn entry<'a>(&'a mut self, attributes: &'a Attributes, key: &'a [u8]) -> ValueWriter<'a> {
        ValueWriter::new(self, Some((attributes, key)))
    }

    /// Returns a writer for the remaining elements of the collection that was begun last. This lets
    /// a caller write a large value over several steps.
    pub const fn resume_collection(&mut self) -> CollectionWriter<'_> {
        CollectionWriter::resume(self)
    }

    /// Returns a writer for the rest of the stream that was begun last. This lets a caller write a
    /// large stream over several steps.
    pub const fn resume_stream(&mut self) -> StreamWriter<'_> {
        StreamWriter::resume(self)
    }

    /// Like [`Self::resume_stream`], for a stream that [`ValueWriter::extended_stream`] has begun.
    pub const fn resume_extended_stream(&mut self) -> StreamWriter<'_> {
        StreamWriter::resume_extended(self)
    }

    /// Returns a separate writer for keys that must be saved while this writer is in the middle of
    /// a large value. Pass the returned writer to [`Self::append`] once the large value is
    /// complete.
    #[must_use]
    pub fn side_buffer(&self) -> Self {
        Self::headless(self.config)
    }

    /// Appends the keys that were written to `side`, a writer created by [`Self::side_buffer`].
    pub fn append(&mut self, mut side: Self) {
        if side.version() > self.version() {
            self.require_field_ttls();
        }
        self.out.append(&mut side.out);
    }

    /// Writes a key with a string value.
    pub fn string(&mut self, attributes: &Attributes, key: &[u8], value: &[u8]) {
        self.entry(attributes, key).string(value);
    }

    /// Writes a key whose value is a hash with the given field-value pairs.
    pub fn hash<'a, I>(&mut self, attributes: &Attributes, key: &[u8], pairs: I)
    where
        I: IntoIterator<Item = (&'a [u8], &'a [u8]), IntoIter: ExactSizeIterator>,
    {
        self.entry(attributes, key).hash_of(pairs);
    }

    /// Writes a key whose value is a hash that is already encoded as a listpack.
    pub fn hash_listpack(&mut self, attributes: &Attributes, key: &[u8], listpack: &[u8]) {
        self.entry(attributes, key).hash_listpack(listpack);
    }

    /// Returns the number of buffered bytes.
    #[must_use]
    pub fn buffered(&self) -> usize {
        self.out.len()
    }

    /// Removes and returns the buffered output.
    #[must_use]
    pub fn take(&mut self) -> Vec<u8> {
        self.update_checksum();
        self.summed = 0;
        core::mem::take(&mut self.out)
    }

    /// Moves the buffered output to the end of `target`, keeping the buffer's allocation.
    pub fn drain_into(&mut self, target: &mut Vec<u8>) {
        self.update_checksum();
        self.summed = 0;
        target.append(&mut self.out);
    }

    /// Writes the EOF marker and the checksum, and returns all output that is still buffered.
    ///
    /// If part of the output was taken earlier, call [`Self::check_version`] first. The header in
    /// that part may declare an RDB version that is too old for the values written later.
    #[must_use]
    pub fn finish(mut self) -> Vec<u8> {
        self.out.push(opcode::EOF);
        self.update_checksum();
        let checksum = if self.config.checksum {
            self.crc.value()
        } else {
            0
        };
        self.out.extend_from_slice(&checksum.to_le_bytes());
        self.out
    }

    pub(crate) fn key(&mut self, attributes: &Attributes, kind: ValueType, key: &[u8]) {
        if let Some(at) = attributes.expire_at {
            self.out.push(opcode::EXPIRE_MS);
            self.out.extend_from_slice(&at.to_le_bytes());
        }
        if let Some(secs) = attributes.idle_secs {
            self.out.push(opcode::IDLE);
            encode::number(secs, &mut self.out);
        }
        if let Some(freq) = attributes.freq {
            self.out.extend_from_slice(&[opcode::FREQ, freq]);
        }
        self.out.push(kind.id());
        self.text(key);
    }

    pub(crate) const fn compresses(&self) -> bool {
        self.config.compress
    }

    pub(crate) fn text(&mut self, text: &[u8]) {
        encode::string(text, self.config.compress, &mut self.out);
    }

    pub(crate) fn number(&mut self, number: u64) {
        encode::number(number, &mut self.out);
    }

    pub(crate) fn raw(&mut self, bytes: &[u8]) {
        self.out.extend_from_slice(bytes);
    }

    pub(crate) fn byte(&mut self, byte: u8) {
        self.out.push(byte);
    }

    /// Passes the buffer to the sink if it holds a full chunk. Called between elements.
    #[inline(always)]
    pub(crate) fn flush_if_full(&mut self) {
        let enough = |sink: &Sink| self.out.len() >= sink.chunk;
        if self.sink.as_ref().is_some_and(enough) {
            let chunk = self.take();
            if let Some(sink) = &mut self.sink {
                (sink.take)(chunk);
            }
        }
    }

    /// Prepares the buffered output to be handed to the caller. Adds the output to the checksum,
    /// and records that the file header can no longer be changed.
    fn update_checksum(&mut self) {
        if self.header_state == HeaderState::Buffered {
            self.header_state = HeaderState::Final;
        }
        if self.config.checksum {
            self.crc
                .update(self.out.get(self.summed..).unwrap_or_default());
        }
        self.summed = self.out.len();
    }
}

fn header(version: u16) -> [u8; Header::LEN] {
    let mut header = if version < VERSION_VALKEY {
        *b"REDIS0000"
    } else {
        *b"VALKEY000"
    };
    let [.., tens, ones] = &mut header;
    *tens += (version / 10 % 10) as u8;
    *ones += (version % 10) as u8;
    header
}
