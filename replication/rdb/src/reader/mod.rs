//! The streaming RDB reader, which accepts input in chunks of any size.
//!
//! The caller feeds bytes and polls for items. A string is decoded once it has fully arrived, unless
//! it is a long string value or belongs to a module. A collection is decoded element by element, and
//! a large collection is returned in several parts.
//!
//! The reader never allocates memory merely because the file declares a large length. Polling while
//! an item is still incomplete takes constant time.

mod body;
mod slot_import;

use alloc::vec::Vec;

use bytes::Bytes;

pub use self::slot_import::SlotImport;

use self::body::Partial;
use self::slot_import::SlotImports;
use crate::assembly::Assembly;
use crate::cursor::{Cursor, Stop};
use crate::error::{RdbError, RdbErrorKind};
use crate::header::{Family, Header, VersionCheck};
use crate::input::Input;
use crate::item::{Attributes, Checksum, Item, Limits};
use crate::module::ModuleName;
use crate::skip::Skipper;
use crate::string_assembly::StringAssembly;
use crate::template::Templates;
use crate::types::VERSION_WITH_CHECKSUM;

/// A streaming reader for one RDB file.
///
/// Returned strings share the input buffer. Copy a small string before keeping it for long, or it
/// keeps the whole buffer allocated.
///
/// ```
/// use shoal_rdb::{Item, Reader, Value, Writer, WriterConfig};
///
/// let mut writer = Writer::new(WriterConfig::default());
/// writer.select_db(0);
/// writer.string(&Default::default(), b"key", b"value");
/// let file = writer.finish();
///
/// let mut reader = Reader::new(Default::default());
/// let mut seen = Vec::new();
/// for chunk in file.chunks(7) {
///     reader.feed(chunk);
///     while let Some(item) = reader.next()? {
///         seen.push(item);
///     }
/// }
/// reader.finish()?;
/// assert!(matches!(&seen[1], Item::Entry { key, value: Value::String(v), .. } if key == "key" && v == "value"));
/// # Ok::<(), shoal_rdb::RdbError>(())
/// ```
#[derive(Debug)]
pub struct Reader {
    limits: Limits,
    input: Input,
    /// The file offset at which the current decoding step started. A step reports errors relative
    /// to this offset.
    step_offset: u64,
    header: Header,
    attributes: Attributes,
    skipped_empty: u64,
    /// An `Item::Recounted` that is waiting to be returned. It reports that the stream just
    /// returned had a wrong stored length, and is the next item that [`Self::next`] returns.
    notice: Option<Item>,
    refused_key: Option<Bytes>,
    skips_unsupported: bool,
    keeps_extended_streams: bool,
    /// The module types whose values are returned, or `None` for all types.
    kept_modules: Option<Vec<ModuleName>>,
    version_check: VersionCheck,
    templates: Templates,
    slot_imports: SlotImports,
    state: State,
    /// The long string that is arriving, as a value or as an item of a module value.
    long_string: Option<StringAssembly>,
    /// Whether the last call of `next` has paused in a long string, or `None` if it never does.
    is_paused: Option<bool>,
    /// Whether a part of the long string value has been returned, or `None` if none ever is.
    is_string_begun: Option<bool>,
}

#[derive(Debug)]
enum State {
    Header,
    Body,
    Value(Partial),
    /// Reading the long string value of this key.
    LongString(Bytes),
    /// Reading the field names of the hash template with this ID.
    Names(u64, Vec<Bytes>, Assembly),
    /// Reading the ranges of a slot import, of which this number remain.
    SlotRanges(SlotImport, u64),
    /// Skipping unsupported data, with an optional item to return afterward.
    Skipping(Skipper, Option<Item>),
    Checksum,
    Done,
    Failed(RdbError),
}

enum Step {
    Item(Item),
    /// Input was consumed without producing an item.
    Continue,
}

impl Reader {
    /// Creates a reader positioned at the start of a file.
    #[must_use]
    pub fn new(limits: Limits) -> Self {
        Self {
            limits,
            input: Input::streaming(limits.string_len_max),
            step_offset: 0,
            header: Header {
                family: Family::Redis,
                version: 0,
            },
            attributes: Attributes::default(),
            skipped_empty: 0,
            notice: None,
            refused_key: None,
            skips_unsupported: false,
            keeps_extended_streams: false,
            kept_modules: Some(Vec::new()),
            version_check: VersionCheck::Strict,
            templates: Templates::default(),
            slot_imports: SlotImports::default(),
            state: State::Header,
            long_string: None,
            is_paused: None,
            is_string_begun: None,
        }
    }

    /// Makes the reader skip unsupported values whose layout is known, instead of failing. Each one
    /// is reported as [`Item::LeftOut`]. Call this before feeding any input.
    pub fn skip_unsupported(&mut self) {
        self.skips_unsupported = true;
    }

    /// Makes the reader return [`Value::ExtendedStream`](crate::Value::ExtendedStream) for a stream
    /// with `XADD IDMP` or `XNACK` state. By default, such a stream is
    /// [converted](crate::ExtendedStream::into_plain). Call this before feeding any input.
    pub const fn keep_extended_streams(&mut self) {
        self.keeps_extended_streams = true;
    }

    /// Makes the reader return [`Value::Module`](crate::Value::Module) for the values of every
    /// module type. By default, they are unsupported. Call this before feeding any input.
    pub fn keep_module_values(&mut self) {
        self.kept_modules = None;
    }

    /// Like [`Self::keep_module_values`], but only for the types in `names`.
    pub fn keep_module_types(&mut self, names: impl IntoIterator<Item = ModuleName>) {
        self.kept_modules = Some(names.into_iter().collect());
    }

    /// Sets whether a file with an unknown RDB version is read. Call this before feeding any input.
    pub const fn set_version_check(&mut self, check: VersionCheck) {
        self.version_check = check;
    }

    /// Makes [`Self::next`] return `Ok(None)` after each megabyte of a long string, although input
    /// may remain. [`Self::is_paused`] tells the two cases apart.
    #[doc(hidden)]
    pub const fn pause_in_long_strings(&mut self) {
        self.is_paused = Some(false);
    }

    /// Makes the reader return a string value of more than a megabyte in parts, like a large
    /// collection. The caller must concatenate them. Call this before feeding any input.
    #[doc(hidden)]
    pub const fn split_long_strings(&mut self) {
        self.is_string_begun = Some(false);
    }

    /// Returns whether [`Self::next`] can continue without more input.
    #[must_use]
    #[doc(hidden)]
    pub fn is_paused(&self) -> bool {
        self.is_paused == Some(true)
    }

    /// Passes the name, the version and the new text of a module value to `take`, if the value
    /// begins with a long string that is still arriving. If `take` returns `true`, that text will be
    /// missing from the start of the returned value's string.
    #[doc(hidden)]
    pub fn hand_out_module_text(&mut self, take: impl FnOnce(ModuleName, u16, &[u8]) -> bool) {
        if let (Some(string), State::Value(partial)) = (&mut self.long_string, &self.state)
            && let Assembly::Module(value) = &partial.assembly
            && value.is_empty()
        {
            string.hand_out(|text| take(value.name(), value.version(), text));
        }
    }

    /// Drops the text that has arrived of a long string value. That text will be missing from the
    /// start of the returned value.
    #[doc(hidden)]
    pub fn drop_string_text(&mut self) {
        if let (Some(string), State::LongString(_)) = (&mut self.long_string, &self.state) {
            string.hand_out(|_| true);
        }
    }

    /// Copies the next chunk of input into the reader. Then call [`Self::next`] until it returns
    /// `Ok(None)`. After an error, input is discarded.
    pub fn feed(&mut self, bytes: &[u8]) {
        if !matches!(self.state, State::Failed(_)) {
            self.input.feed(bytes);
        }
    }

    /// Returns the next item, or `Ok(None)` if more input is needed or the file has ended.
    ///
    /// # Errors
    /// Returns [`RdbError`] if the input is invalid. All later calls return the same error.
    #[allow(clippy::should_implement_trait)] // Unlike an iterator, it resumes after `None`.
    #[inline]
    pub fn next(&mut self) -> Result<Option<Item>, RdbError> {
        match self.short_string() {
            Some(entry) => Ok(Some(entry)),
            None => self.run_steps(),
        }
    }

    #[inline(never)]
    fn run_steps(&mut self) -> Result<Option<Item>, RdbError> {
        if let Some(notice) = self.notice.take() {
            return Ok(Some(notice));
        }
        self.is_paused = self.is_paused.map(|_| false);
        loop {
            match self.step() {
                Ok(Step::Item(item)) => return Ok(Some(item)),
                Ok(Step::Continue) if self.long_string.is_some() && self.is_paused.is_some() => {
                    self.is_paused = Some(true);
                    return Ok(None);
                }
                Ok(Step::Continue) => {}
                Err(Stop::Incomplete) => return Ok(None),
                Err(Stop::Bad(kind, at)) => return Err(self.fail(kind, at)),
            }
        }
    }

    /// Checks that the file was read completely. Call this at the end of the input.
    ///
    /// # Errors
    /// Returns [`RdbErrorKind::UnexpectedEnd`] if the file is truncated, or repeats an earlier
    /// error.
    pub fn finish(&self) -> Result<(), RdbError> {
        match &self.state {
            State::Done => Ok(()),
            State::Failed(error) => Err(*error),
            _ => Err(RdbError {
                kind: RdbErrorKind::UnexpectedEnd,
                offset: self.input.offset + self.input.len() as u64,
            }),
        }
    }

    /// Returns whether [`Item::Eof`] has been read.
    #[must_use]
    pub const fn is_done(&self) -> bool {
        matches!(self.state, State::Done)
    }

    /// Returns the number of bytes consumed.
    #[must_use]
    pub const fn offset(&self) -> u64 {
        self.input.offset
    }

    /// Returns the RDB version, or 0 before the header is read.
    #[must_use]
    pub const fn version(&self) -> u16 {
        self.header.version
    }

    /// Returns the key whose value caused the error, if the error concerns a key.
    #[must_use]
    pub const fn refused_key(&self) -> Option<&Bytes> {
        self.refused_key.as_ref()
    }

    /// Returns the number of keys skipped because their collection was empty. Redis skips them too.
    #[must_use]
    pub const fn skipped_empty(&self) -> u64 {
        self.skipped_empty
    }

    /// Returns the unfinished slot imports that have been read so far. Valkey 9 writes them before
    /// the first key. The keys in their slots are copies, which the migration's source still owned.
    ///
    /// The imports have at most 16384 ranges in total. A file with more is rejected.
    #[must_use]
    pub fn slot_imports(&self) -> &[SlotImport] {
        &self.slot_imports.complete
    }

    /// Returns the number of bytes fed but not yet consumed.
    #[must_use]
    pub fn buffered(&self) -> usize {
        self.input.len()
    }

    /// Removes and returns the input that was fed beyond the end of the RDB data. Returns no bytes
    /// before [`Item::Eof`] has been read.
    ///
    /// In an AOF, these bytes are the commands after the RDB preamble. In a full resync, they are
    /// the start of the replication stream.
    #[must_use]
    pub fn rest(&mut self) -> Bytes {
        if self.is_done() {
            self.input.take_all()
        } else {
            Bytes::new()
        }
    }

    fn fail(&mut self, kind: RdbErrorKind, at: usize) -> RdbError {
        if let State::Value(partial) = &self.state {
            self.refused_key = Some(partial.key.clone());
        }
        let error = match self.state {
            State::Failed(error) => error,
            _ => RdbError {
                kind,
                offset: self.step_offset + at as u64,
            },
        };
        drop(self.input.take_all());
        self.long_string = None;
        self.state = State::Failed(error);
        error
    }

    #[inline]
    fn cursor(&self) -> Cursor<'_> {
        self.input.cursor()
    }

    fn skip(&mut self, len: usize) {
        self.input.consume(len, |_| ());
    }

    fn step(&mut self) -> Result<Step, Stop> {
        self.step_offset = self.input.offset;
        match self.state {
            State::Header => self.header(),
            State::Body => self.body(),
            State::Value(_) if self.long_string.is_none() => self.value(),
            State::Value(_) | State::LongString(_) => self.continue_long_string(),
            State::Names(..) => self.names(),
            State::SlotRanges(..) => self.slot_range(),
            State::Skipping(..) => self.continue_skipping(),
            State::Checksum => self.checksum(),
            State::Done => Err(Stop::Incomplete),
            State::Failed(error) => Err(Stop::bad(error.kind, 0)),
        }
    }

    fn header(&mut self) -> Result<Step, Stop> {
        let header = Header::read_with(self.input.as_slice(), self.version_check)
            .map_err(|error| Stop::bad(error.kind, error.offset as usize))?
            .ok_or(Stop::Incomplete)?;
        self.header = header;
        self.state = State::Body;
        self.skip(Header::LEN);
        Ok(Step::Continue)
    }

    fn checksum(&mut self) -> Result<Step, Stop> {
        if self.header.version < VERSION_WITH_CHECKSUM {
            self.state = State::Done;
            return Ok(Step::Item(Item::Eof(Checksum::NotChecked)));
        }
        let mut cursor = self.cursor();
        let found = u64::from_le_bytes(cursor.array()?);
        let computed = self.input.checksum();
        let checked = found != 0 && self.limits.verify_checksum;
        if checked && found != computed {
            return Err(Stop::bad(
                RdbErrorKind::WrongChecksum { found, computed },
                0,
            ));
        }
        self.skip(8);
        self.state = State::Done;
        Ok(Step::Item(Item::Eof(if checked {
            Checksum::Verified
        } else {
            Checksum::NotChecked
        })))
    }
}
