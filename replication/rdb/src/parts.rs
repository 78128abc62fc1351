//! Incremental decoding of DUMP payloads.

use bytes::Bytes;

use crate::assembly::{Assembled, Assembly};
use crate::blob::Blob;
use crate::cursor::{Cursor, Stop};
use crate::dump::{DumpError, body_of};
use crate::error::RdbErrorKind;
use crate::header::{Header, VersionCheck};
use crate::input::Input;
use crate::item::Limits;
use crate::module::ModuleName;
use crate::record::{Millis, Record};
use crate::skip::unsupported;
use crate::template::{named_hash, read_names};
use crate::types::ValueType;
use crate::value::Value;

/// Decodes the value in a DUMP payload one part at a time. A part is a batch of elements, as in
/// [`Item::More`](crate::Item::More). A large value can thus be restored in steps, without being
/// decoded into memory as a whole.
///
/// Only compact encodings, such as listpacks, are checked for duplicates. For other sets, hashes
/// and sorted sets, the caller must detect duplicates when it inserts the elements.
///
/// ```
/// use shoal_rdb::{Limits, Value, dump};
///
/// let payload = dump::hash((0..3000).map(|_| (&b"again"[..], &b"x"[..])), 11, false);
/// let mut parts = dump::Parts::new(&payload, &Limits::default())?;
/// let mut fields = 0;
/// assert_eq!(parts.remaining_hint(), 3000);
/// while let Some(Value::Hash(pairs)) = parts.next()? {
///     assert!(pairs.len() < 3000);
///     fields += pairs.len();
/// }
/// assert_eq!(fields, 3000);
/// # Ok::<(), dump::DumpError>(())
/// ```
#[derive(Debug)]
pub struct Parts {
    input: Input,
    next: Next,
    keeps_extended_streams: bool,
    keeps_module_values: bool,
}

#[derive(Debug)]
enum Next {
    /// Decode a value that is stored as one RDB string: a string value or a compact encoding such
    /// as a listpack.
    Whole(Blob),
    /// The value was already decoded in full, and only needs to be returned.
    Decoded(Value),
    /// The value is a collection that is stored element by element, and no elements have been
    /// returned yet.
    First(Assembly),
    /// Some elements of the collection have been returned, and the remaining ones must be decoded.
    More(Assembly),
    End,
}

impl Parts {
    /// Verifies the footer of `payload` and reads its value type.
    ///
    /// # Errors
    /// Returns [`DumpError`] if the footer or the start of the value is invalid.
    pub fn new(payload: &[u8], limits: &Limits) -> Result<Self, DumpError> {
        Self::with_version_check(payload, limits, VersionCheck::Strict)
    }

    /// Like [`Self::new`], but `check` decides whether an unknown version is accepted.
    ///
    /// # Errors
    /// Returns [`DumpError`] if the footer or the start of the value is invalid.
    pub fn with_version_check(
        payload: &[u8],
        limits: &Limits,
        check: VersionCheck,
    ) -> Result<Self, DumpError> {
        let (header, body) = body_of(payload, limits.verify_checksum, check)?;
        let mut input = Input::complete(body, limits.string_len_max);
        let next = Next::of(header, &mut input).map_err(DumpError::of)?;
        Ok(Self {
            input,
            next,
            keeps_extended_streams: false,
            keeps_module_values: false,
        })
    }

    /// Makes the decoder return [`Value::ExtendedStream`] for a stream with `XADD IDMP` or `XNACK`
    /// state. By default, such a stream is [converted](crate::ExtendedStream::into_plain).
    pub const fn keep_extended_streams(&mut self) {
        self.keeps_extended_streams = true;
    }

    /// Makes the decoder return [`Value::Module`] for the value of a module type. By default, such
    /// a value is unsupported.
    pub const fn keep_module_values(&mut self) {
        self.keeps_module_values = true;
    }

    /// Returns `true` if [`next`](Self::next) has returned all parts of the value.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        matches!(self.next, Next::End)
    }

    /// Estimates how many set members or hash fields the remaining parts hold, for reserving
    /// capacity. Returns 0 for other values.
    ///
    /// The estimate is at most a quarter of the remaining bytes, whatever the payload declares.
    #[must_use]
    pub fn remaining_hint(&self) -> usize {
        let (Next::First(assembly) | Next::More(assembly)) = &self.next else {
            return 0;
        };
        let declared = assembly.missing_elements().unwrap_or(0);
        usize::try_from(declared)
            .unwrap_or(usize::MAX)
            .min(self.input.len() / 4)
    }

    /// Returns whether the value has a compact encoding, which is validated as a whole.
    pub(crate) const fn is_compact(&self) -> bool {
        matches!(self.next, Next::Whole(_) | Next::Decoded(_))
    }

    /// Returns the next part of the value (a batch of its elements), or `None` after the last one.
    /// Every payload has at least one part.
    ///
    /// # Errors
    /// Returns [`DumpError`] if the value is invalid. The caller must then discard all earlier
    /// parts.
    #[allow(clippy::should_implement_trait)] // An iterator would continue after an error.
    pub fn next(&mut self) -> Result<Option<Value>, DumpError> {
        match core::mem::replace(&mut self.next, Next::End) {
            Next::End => Ok(None),
            Next::Whole(blob) => {
                let text = self.input.record().map_err(DumpError::of)?;
                let value = blob.decode(text).map_err(DumpError::BadFormat)?;
                self.last(value, true)
            }
            Next::Decoded(value) => self.last(value, true),
            Next::First(Assembly::Module(value)) if !self.keeps_module_values => {
                Err(DumpError::BadFormat(RdbErrorKind::Module(value.name())))
            }
            Next::First(assembly) => self.step(assembly, true),
            Next::More(assembly) => self.step(assembly, false),
        }
    }

    fn step(&mut self, mut assembly: Assembly, first: bool) -> Result<Option<Value>, DumpError> {
        loop {
            match assembly.step(&mut self.input).map_err(DumpError::of)? {
                Assembled::Nothing => {}
                Assembled::Part(value) => {
                    self.next = Next::More(assembly);
                    return Ok(Some(value));
                }
                Assembled::End(value) => return self.last(value, first),
            }
        }
    }

    fn last(&self, value: Value, first: bool) -> Result<Option<Value>, DumpError> {
        if self.input.len() > 0 {
            Err(DumpError::BadFormat(RdbErrorKind::TrailingBytes))
        } else if first && value.is_empty_aggregate() {
            Err(DumpError::BadFormat(RdbErrorKind::EmptyAggregate))
        } else {
            Ok(Some(value.with_extensions(self.keeps_extended_streams)))
        }
    }
}

impl Next {
    fn of(header: Header, input: &mut Input) -> Result<Self, Stop> {
        let Kind(id) = input.record()?;
        let kind = ValueType::for_header(header, id);
        let kind = kind.ok_or_else(|| Stop::bad(unsupported(header, id), 0))?;
        match kind {
            ValueType::HashNamed => {
                return Ok(Self::First(Assembly::named_hash(read_names(input)?)));
            }
            ValueType::HashNamedListpack => {
                let (names, values) = (read_names(input)?, input.record::<Bytes>()?);
                let value = named_hash(&names, &values).map_err(|kind| Stop::bad(kind, 0))?;
                return Ok(Self::Decoded(value));
            }
            // These hash types take their field names from a shared template. Only an RDB file can
            // define templates, so the types are invalid in a DUMP payload.
            ValueType::HashTemplate | ValueType::HashTemplateListpack => {
                return Err(Stop::bad(RdbErrorKind::UnknownOpcode(id), 0));
            }
            _ => {}
        }
        let base = if ValueType::begins_with_time(id) {
            Some(input.record::<Millis>()?.0)
        } else {
            None
        };
        if let Some(blob) = Blob::of(kind) {
            return Ok(Self::Whole(blob));
        }
        let count = input.record()?;
        // `Assembly::new` returns `None` only for the module values of a Redis 4.0 pre-release.
        // Such a value starts with the module ID instead of an element count.
        let module = || Stop::bad(RdbErrorKind::Module(ModuleName::of_id(count)), 0);
        Assembly::new(kind, base, count)
            .map(Self::First)
            .ok_or_else(module)
    }
}

/// The type byte of a value.
struct Kind(u8);

impl Record for Kind {
    type Raw = u8;

    fn scan(cursor: &mut Cursor<'_>) -> Result<u8, Stop> {
        cursor.byte()
    }

    fn take(raw: &u8, _: &Bytes) -> Result<Self, Stop> {
        Ok(Self(*raw))
    }
}
