//! Skipping of unsupported values. Values have no length prefix, so their layout must be known.

use alloc::vec;
use alloc::vec::Vec;

use crate::cursor::{Cursor, Stop};
use crate::error::RdbErrorKind;
use crate::header::{Family, Header};
use crate::input::Input;
use crate::module::skip_item;
use crate::types::VERSION_MAX;

/// Maximum number of fields skipped per step, which bounds the work of one call.
const FIELDS_PER_STEP: usize = 1024;

/// One field in the layout of a value.
#[derive(Clone, Copy, Debug)]
enum Field {
    Number,
    Text,
    /// A fixed number of bytes.
    Bytes(usize),
    /// A count, followed by that many repetitions of these fields.
    Repeated(&'static [Field]),
    /// Module data: a sequence of type-tagged items, terminated by a zero tag.
    Module,
    /// One element of a value of Redis' array data type: its index, type and value.
    Element,
    /// A value of Redis' array data type: the element count, an optional insert position, and the
    /// elements.
    Array,
}

use Field::{Array, Bytes, Element, Module, Number, Repeated, Text};

/// The layout of the metadata that modules attach to a key. It starts with the number of entries.
/// Each entry is a four-byte metadata class ID followed by module data.
const METADATA: &[Field] = &[Repeated(&[Bytes(4), Module])];
const MODULE: &[Field] = &[Number, Module];

/// Returns the error for a type byte that cannot be decoded. Names the type if it is known.
pub(crate) fn unsupported(header: Header, kind: u8) -> RdbErrorKind {
    match known_type(header, kind) {
        Some((name, _)) => RdbErrorKind::UnsupportedType(name),
        None => RdbErrorKind::UnknownOpcode(kind),
    }
}

/// Returns the layout of an unsupported value type, if it is known.
fn layout(header: Header, kind: u8) -> Option<&'static [Field]> {
    match kind {
        7 => Some(MODULE),
        _ => known_type(header, kind).map(|(_, layout)| layout),
    }
}

/// Returns the name and the layout of an unsupported value type of a newer server.
fn known_type(header: Header, kind: u8) -> Option<(&'static str, &'static [Field])> {
    const TIMED_SET: &str = "Redis set with member TTLs";
    let newer = header.version > VERSION_MAX;
    Some(match (header.family, kind) {
        (Family::Redis, 28) if newer => ("Redis 8 array", &[Array]),
        (Family::Redis, 34) if newer => (TIMED_SET, &[Bytes(8), Text]),
        (Family::Redis, 35) if newer => (TIMED_SET, &[Bytes(8), Repeated(&[Number, Text])]),
        // A list of paths, each with its own field-value pairs.
        (Family::Valkey, 23) => (
            "Valkey path hash",
            &[Repeated(&[Text, Repeated(&[Text, Text])])],
        ),
        _ => return None,
    })
}

/// The progress of skipping a repeated group of fields, such as the field-value pairs of a hash.
/// `times` is the number of repetitions left, and `next` is the index of the next field in
/// `fields`.
#[derive(Clone, Copy, Debug)]
struct Frame {
    times: u64,
    fields: &'static [Field],
    next: usize,
}

#[derive(Debug)]
pub(crate) struct Skipper(Vec<Frame>);

impl Skipper {
    /// Creates a skipper for a value of type `kind` whose key has already been read. Returns `None`
    /// if the layout of that type is unknown.
    pub(crate) fn value(header: Header, kind: u8) -> Option<Self> {
        layout(header, kind).map(Self::once)
    }

    /// Skips a module's auxiliary data.
    pub(crate) fn module() -> Self {
        Self::once(MODULE)
    }

    /// Skips module metadata for the next key.
    pub(crate) fn metadata() -> Self {
        Self::once(METADATA)
    }

    fn once(fields: &'static [Field]) -> Self {
        Self(vec![Frame {
            times: 1,
            fields,
            next: 0,
        }])
    }

    /// Skips up to `FIELDS_PER_STEP` fields of the value. Returns `true` once the whole value has
    /// been skipped.
    pub(crate) fn step(&mut self, input: &mut Input) -> Result<bool, Stop> {
        let mut cursor = input.cursor();
        let mut end = 0;
        let mut result = Ok(false);
        for _ in 0..FIELDS_PER_STEP {
            match self.field(&mut cursor) {
                Ok(true) => {
                    result = Ok(true);
                    break;
                }
                Ok(false) => end = cursor.position(),
                // The next field has not fully arrived, but earlier ones were skipped. Return
                // success for those; the next call reports the incomplete input.
                Err(Stop::Incomplete) if end > 0 => break,
                Err(stop) => {
                    result = Err(stop);
                    break;
                }
            }
        }
        input.consume(end, |_| ());
        result
    }

    /// Skips the next field of the value, and returns `false`. Returns `true` if no field was left
    /// to skip. A field that has not fully arrived is not skipped.
    fn field(&mut self, cursor: &mut Cursor<'_>) -> Result<bool, Stop> {
        while let Some(frame) = self.0.last_mut() {
            if frame.times == 0 {
                self.0.pop();
                continue;
            }
            let Some(field) = frame.fields.get(frame.next) else {
                frame.times -= 1;
                frame.next = 0;
                continue;
            };
            let inner = match *field {
                Number => cursor.number().map(|_| None)?,
                Text => cursor.string().map(|_| None)?,
                Bytes(len) => cursor.take(len).map(|_| None)?,
                Repeated(fields) => Some((cursor.number()?, fields)),
                Array => Some((array(cursor)?, &[Element][..])),
                Element => element(cursor).map(|()| None)?,
                Module => {
                    if skip_item(cursor)? {
                        return Ok(false);
                    }
                    None
                }
            };
            frame.next += 1;
            if let Some((times, fields)) = inner {
                self.0.push(Frame {
                    times,
                    fields,
                    next: 0,
                });
            }
            return Ok(false);
        }
        Ok(true)
    }
}

/// Reads the header of a value of Redis' array data type, and returns the element count.
fn array(cursor: &mut Cursor<'_>) -> Result<u64, Stop> {
    let count = cursor.number()?;
    if cursor.number()? == 1 {
        cursor.number()?;
    }
    Ok(count)
}

fn element(cursor: &mut Cursor<'_>) -> Result<(), Stop> {
    cursor.number()?;
    let at = cursor.position();
    match cursor.number()? {
        0 | 3 => cursor.string().map(|_| ()),
        1 | 2 => cursor.take(8).map(|_| ()),
        other => Err(unknown(other, at)),
    }
}

fn unknown(code: u64, at: usize) -> Stop {
    let code = u8::try_from(code).unwrap_or(u8::MAX);
    Stop::bad(RdbErrorKind::UnknownOpcode(code), at)
}
