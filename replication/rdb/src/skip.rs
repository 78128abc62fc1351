//! Values that nothing here can hold, and how they are passed over: their layout is known, or what follows them is lost, too.

use alloc::vec;
use alloc::vec::Vec;

use crate::cursor::{Cursor, Stop};
use crate::error::RdbErrorKind;
use crate::header::{Family, Header};
use crate::input::Input;
use crate::types::VERSION_MAX;

/// How many parts are looked for at once, so that a step stays short.
const PARTS_PER_STEP: usize = 1024;

/// A part of a value.
#[derive(Clone, Copy, Debug)]
enum Part {
    Number,
    Text,
    /// So many bytes.
    Bytes(usize),
    /// A number, and so many times these.
    Row(&'static [Part]),
    /// What a module wrote: each item says what it is, and a zero is the last one.
    Module,
    /// An element of an array: its place, its type, its value.
    Element,
    /// How an array begins: how many elements follow, and perhaps where the next one goes.
    Array,
}

use Part::{Array, Bytes, Element, Module, Number, Row, Text};

/// What a module says of a key: for each class four bytes and its own data.
const METADATA: &[Part] = &[Row(&[Bytes(4), Module])];
/// The name of a migration, and the first and last slot of each range.
const SLOT_IMPORT: &[Part] = &[Text, Row(&[Number, Number])];
/// The id of a module, and its data.
const MODULE: &[Part] = &[Number, Module];

/// The layout of a value of a type that is not read here.
fn layout(header: Header, kind: u8) -> Option<&'static [Part]> {
    let newer = header.version > VERSION_MAX;
    Some(match (header.family, kind) {
        (_, 7) => MODULE,
        // Hashes whose fields have times to live, as release candidates of Redis 7.4 wrote them.
        (Family::Redis, 22) if newer => &[Row(&[Number, Text, Text])],
        (Family::Redis, 23) if newer => &[Text],
        (Family::Redis, 28) if newer => &[Array],
        // Sets whose members have times to live.
        (Family::Redis, 34) if newer => &[Bytes(8), Text],
        (Family::Redis, 35) if newer => &[Bytes(8), Row(&[Number, Text])],
        // Hashes by path.
        (Family::Valkey, 23) => &[Row(&[Text, Row(&[Text, Text])])],
        _ => return None,
    })
}

/// Parts of which some may be missing, so many times.
#[derive(Clone, Copy, Debug)]
struct Frame {
    times: u64,
    parts: &'static [Part],
    next: usize,
}

/// A value that is being passed over.
#[derive(Debug)]
pub(crate) struct PassOver(Vec<Frame>);

impl PassOver {
    /// A value of this type, behind its key.
    pub(crate) fn value(header: Header, kind: u8) -> Option<Self> {
        layout(header, kind).map(Self::once)
    }

    /// What a module says of the whole file.
    pub(crate) fn module() -> Self {
        Self::once(MODULE)
    }

    /// What a module says of the next key.
    pub(crate) fn metadata() -> Self {
        Self::once(METADATA)
    }

    /// Slots that were on their way to the server that wrote this. What had come of them stands among the other keys; if the
    /// migration fails, the stream behind the snapshot deletes them.
    pub(crate) fn slot_import() -> Self {
        Self::once(SLOT_IMPORT)
    }

    fn once(parts: &'static [Part]) -> Self {
        Self(vec![Frame {
            times: 1,
            parts,
            next: 0,
        }])
    }

    /// Takes what has arrived, up to a bound. Returns whether that was all.
    pub(crate) fn step(&mut self, input: &mut Input) -> Result<bool, Stop> {
        let mut cursor = input.cursor();
        let mut end = 0;
        let mut result = Ok(false);
        for _ in 0..PARTS_PER_STEP {
            match self.part(&mut cursor) {
                Ok(true) => {
                    result = Ok(true);
                    break;
                }
                Ok(false) => end = cursor.position(),
                // What was passed over before it is done with.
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

    /// Passes over one part, or nothing of it. Returns whether there was none left.
    fn part(&mut self, cursor: &mut Cursor<'_>) -> Result<bool, Stop> {
        while let Some(frame) = self.0.last_mut() {
            if frame.times == 0 {
                self.0.pop();
                continue;
            }
            let Some(part) = frame.parts.get(frame.next) else {
                frame.times -= 1;
                frame.next = 0;
                continue;
            };
            let inner = match *part {
                Number => cursor.number().map(|_| None)?,
                Text => cursor.string().map(|_| None)?,
                Bytes(len) => cursor.take(len).map(|_| None)?,
                Row(parts) => Some((cursor.number()?, parts)),
                Array => Some((array(cursor)?, &[Element][..])),
                Element => element(cursor).map(|()| None)?,
                Module => {
                    if item(cursor)? {
                        return Ok(false);
                    }
                    None
                }
            };
            frame.next += 1;
            if let Some((times, parts)) = inner {
                self.0.push(Frame {
                    times,
                    parts,
                    next: 0,
                });
            }
            return Ok(false);
        }
        Ok(true)
    }
}

/// How many elements an array has.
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

/// An item of a module's data. Returns whether more follow.
fn item(cursor: &mut Cursor<'_>) -> Result<bool, Stop> {
    let at = cursor.position();
    match cursor.number()? {
        0 => return Ok(false),
        1 | 2 => cursor.number().map(|_| ())?,
        3 => cursor.take(4).map(|_| ())?,
        4 => cursor.take(8).map(|_| ())?,
        5 => cursor.string().map(|_| ())?,
        other => return Err(unknown(other, at)),
    }
    Ok(true)
}

fn unknown(code: u64, at: usize) -> Stop {
    let code = u8::try_from(code).unwrap_or(u8::MAX);
    Stop::bad(RdbErrorKind::UnknownOpcode(code), at)
}
