//! Reading a stream of RDB in whatever pieces it arrives.
//!
//! Bytes are pushed in, items are polled out. The reader keeps its place: a value is decoded when all of it has
//! arrived, an aggregate element by element (and a large one is handed out in parts), and nothing is reserved
//! for lengths that are only promised. Attempts to read an item that is not complete cost the same however much
//! of it is there.

mod body;

use alloc::vec::Vec;

use bytes::Bytes;

use self::body::Partial;
use crate::assembly::Assembly;
use crate::cursor::{Cursor, Stop};
use crate::error::{RdbError, RdbErrorKind};
use crate::header::{Family, Header};
use crate::input::Input;
use crate::item::{Attributes, Checksum, Item, Limits};
use crate::skip::PassOver;
use crate::template::Templates;
use crate::types::VERSION_WITH_CHECKSUM;

/// Reads one stream of RDB.
///
/// Strings share memory with what was fed; who keeps a small one for long copies it.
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
/// for piece in file.chunks(7) {
///     reader.feed(piece);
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
    /// Where the present step started: errors count from here.
    step_offset: u64,
    header: Header,
    attributes: Attributes,
    skipped_empty: u64,
    /// What is to be said of the item before.
    remark: Option<Item>,
    refused_key: Option<Bytes>,
    leaves_out: bool,
    templates: Templates,
    state: State,
}

#[derive(Debug)]
enum State {
    Header,
    Body,
    Value(Partial),
    /// Names of fields that belong to this number.
    Names(u64, Vec<Bytes>, Assembly),
    /// Something that is not kept; what to say of it then.
    PassingOver(PassOver, Option<Item>),
    Checksum,
    Done,
    Failed(RdbError),
}

/// What one step did.
enum Step {
    Item(Item),
    /// Something was read that is no item of its own.
    Silent,
}

impl Reader {
    /// A reader at the start of a stream.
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
            remark: None,
            refused_key: None,
            leaves_out: false,
            templates: Templates::default(),
            state: State::Header,
        }
    }

    /// Leaves out what nothing here can hold, instead of failing there, as far as its layout is known. [`Item::LeftOut`] names it.
    /// To be said before anything is fed.
    pub fn leave_out_unknown(&mut self) {
        self.leaves_out = true;
    }

    /// Takes the next bytes of the stream. They are copied; poll with [`Self::next`] until it wants more.
    /// After an error they are dropped.
    pub fn feed(&mut self, bytes: &[u8]) {
        if !matches!(self.state, State::Failed(_)) {
            self.input.feed(bytes);
        }
    }

    /// The next item; `Ok(None)` wants more bytes, or after the end says that there is nothing more.
    ///
    /// # Errors
    /// [`RdbError`] if the stream is damaged. The same error comes again on every later call.
    #[allow(clippy::should_implement_trait)] // An iterator could not say "not yet" and go on later.
    pub fn next(&mut self) -> Result<Option<Item>, RdbError> {
        if let Some(remark) = self.remark.take() {
            return Ok(Some(remark));
        }
        loop {
            match self.step() {
                Ok(Step::Item(item)) => return Ok(Some(item)),
                Ok(Step::Silent) => {}
                Err(Stop::Incomplete) => return Ok(None),
                Err(Stop::Bad(kind, at)) => return Err(self.fail(kind, at)),
            }
        }
    }

    /// Says that no more bytes come.
    ///
    /// # Errors
    /// [`RdbErrorKind::UnexpectedEnd`] if the end of the stream was not read, or the error that was met before.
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

    /// Whether [`Item::Eof`] was read.
    #[must_use]
    pub const fn is_done(&self) -> bool {
        matches!(self.state, State::Done)
    }

    /// How many bytes of the stream were used up.
    #[must_use]
    pub const fn offset(&self) -> u64 {
        self.input.offset
    }

    /// The version of the format, once the header was read.
    #[must_use]
    pub const fn version(&self) -> u16 {
        self.header.version
    }

    /// The key whose value could not be read, after an error that concerns one.
    #[must_use]
    pub const fn refused_key(&self) -> Option<&Bytes> {
        self.refused_key.as_ref()
    }

    /// How many keys with an empty aggregate were left out, as the reference servers do.
    #[must_use]
    pub const fn skipped_empty(&self) -> u64 {
        self.skipped_empty
    }

    /// How many bytes wait for the rest of their item.
    #[must_use]
    pub fn buffered(&self) -> usize {
        self.input.len()
    }

    /// What was fed beyond the end: the commands behind the RDB part of an AOF file, the stream behind a full
    /// synchronisation.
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
        self.state = State::Failed(error);
        error
    }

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
            State::Value(_) => self.value(),
            State::Names(..) => self.names(),
            State::PassingOver(..) => self.pass_over(),
            State::Checksum => self.checksum(),
            State::Done => Err(Stop::Incomplete),
            State::Failed(error) => Err(Stop::bad(error.kind, 0)),
        }
    }

    fn header(&mut self) -> Result<Step, Stop> {
        let header = Header::read(self.input.as_slice())
            .map_err(|error| Stop::bad(error.kind, error.offset as usize))?
            .ok_or(Stop::Incomplete)?;
        self.header = header;
        self.state = State::Body;
        self.skip(Header::LEN);
        Ok(Step::Silent)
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
