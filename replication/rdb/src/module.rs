//! The values of module types, such as JSON documents and Bloom filters.
//!
//! A value starts with a 64-bit *module ID*, which holds the name of its type and the version of
//! its encoding. A sequence of tagged numbers and strings follows, so a value can be copied without
//! knowing its type. A zero tag ends the sequence.

use alloc::vec::{self, Vec};
use core::fmt;

use bytes::Bytes;

use crate::cursor::{Cursor, RawString, Stop};
use crate::error::RdbErrorKind;
use crate::input::Input;
use crate::record::{Record, text};
use crate::writer::Writer;

/// The characters of a name, in the order of their six-bit codes.
const ALPHABET: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
/// Number of low bits in a module ID that hold the encoding version.
const VERSION_BITS: u32 = 10;
const VERSION_MASK: u64 = (1 << VERSION_BITS) - 1;

/// The tag that precedes each item.
mod tag {
    pub(super) const END: u64 = 0;
    pub(super) const SIGNED: u64 = 1;
    pub(super) const UNSIGNED: u64 = 2;
    pub(super) const FLOAT: u64 = 3;
    pub(super) const DOUBLE: u64 = 4;
    pub(super) const STRING: u64 = 5;
}

/// The nine-character name of a module data type, which is packed into its 64-bit module ID.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct ModuleName([u8; 9]);

impl ModuleName {
    /// Returns `None` unless `name` has nine characters from `A-Z`, `a-z`, `0-9`, `-` and `_`.
    #[must_use]
    pub const fn new(name: &str) -> Option<Self> {
        let Some((name, [])) = name.as_bytes().split_first_chunk::<9>() else {
            return None;
        };
        let mut at = 0;
        while at < name.len() {
            if !name[at].is_ascii_alphanumeric() && !matches!(name[at], b'-' | b'_') {
                return None;
            }
            at += 1;
        }
        Some(Self(*name))
    }

    /// Decodes the name from the upper 54 bits of a module ID, six bits per character.
    #[must_use]
    pub fn of_id(id: u64) -> Self {
        let mut name = [0; 9];
        for (index, character) in name.iter_mut().enumerate() {
            // A six-bit index is always in bounds.
            *character = ALPHABET[(id >> (58 - 6 * index)) as usize & 63];
        }
        Self(name)
    }

    /// Returns the name, which is also the reply to `TYPE`.
    #[must_use]
    pub fn as_str(&self) -> &str {
        core::str::from_utf8(&self.0).unwrap_or_default()
    }

    /// Returns the module ID for the low ten bits of `version`.
    pub(crate) fn id(self, version: u16) -> u64 {
        let code = |byte| ALPHABET.iter().position(|it| it == byte).unwrap_or(0) as u64;
        let name = self.0.iter().fold(0, |id, byte| id << 6 | code(byte));
        name << VERSION_BITS | u64::from(version) & VERSION_MASK
    }
}

impl fmt::Display for ModuleName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// The value of a module type, as the numbers and strings that the module has saved.
///
/// ```
/// use shoal_rdb::{Limits, ModuleName, Value, dump};
///
/// let name = ModuleName::new("ReJSON-RL").unwrap();
/// let payload = dump::write(10, true, |value| value.module(name, 3, |out| out.string(b"[1]")));
///
/// let Ok(Value::Module(value)) = dump::read(&payload, &Limits::default()) else { panic!() };
/// assert_eq!((value.name(), value.version()), (name, 3));
/// assert_eq!(value.into_reader().string().unwrap(), "[1]");
/// ```
#[derive(Clone, Debug, Eq, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct ModuleValue {
    id: u64,
    items: Vec<Item>,
}

/// One number or string of a value. Floating-point numbers are kept as their bits.
#[derive(Clone, Debug, Eq, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
enum Item {
    Signed(u64),
    Unsigned(u64),
    Float(u32),
    Double(u64),
    String(Bytes),
}

impl ModuleValue {
    pub(crate) const fn new(id: u64) -> Self {
        Self {
            id,
            items: Vec::new(),
        }
    }

    /// Returns the name of the value's type.
    #[must_use]
    pub fn name(&self) -> ModuleName {
        ModuleName::of_id(self.id)
    }

    /// Returns the version of the value's encoding, from 0 to 1023.
    #[must_use]
    pub const fn version(&self) -> u16 {
        (self.id & VERSION_MASK) as u16
    }

    /// Returns the approximate size of the decoded value in bytes.
    #[must_use]
    pub fn memory(&self) -> usize {
        let len = |item: &Item| match item {
            Item::String(text) => text.len(),
            _ => 0,
        };
        size_of_val(&self.items[..]) + self.items.iter().map(len).sum::<usize>()
    }

    /// Returns a reader of the value's numbers and strings.
    #[must_use]
    pub fn into_reader(self) -> ModuleReader {
        ModuleReader(self.items.into_iter())
    }

    /// Decodes the next item in `input`. Returns `true` once the value is complete.
    pub(crate) fn step(&mut self, input: &mut Input) -> Result<bool, Stop> {
        let Next(item) = input.record()?;
        let has_ended = item.is_none();
        self.items.extend(item);
        Ok(has_ended)
    }

    pub(crate) fn write_items(&self, out: &mut ModuleWriter<'_>) {
        for item in &self.items {
            match *item {
                Item::Signed(number) => out.number(tag::SIGNED, number),
                Item::Unsigned(number) => out.unsigned(number),
                Item::Float(bits) => out.fixed(tag::FLOAT, &bits.to_le_bytes()),
                Item::Double(bits) => out.fixed(tag::DOUBLE, &bits.to_le_bytes()),
                Item::String(ref text) => out.string(text),
            }
        }
    }
}

/// The next item of a value, or `None` at its end.
struct Next(Option<Item>);

/// A scanned [`Next`], whose string is not decoded yet.
enum RawNext {
    Decoded(Option<Item>),
    String(RawString),
}

impl Record for Next {
    type Raw = RawNext;

    fn scan(cursor: &mut Cursor<'_>) -> Result<RawNext, Stop> {
        let at = cursor.position();
        Ok(RawNext::Decoded(Some(match cursor.number()? {
            tag::END => return Ok(RawNext::Decoded(None)),
            tag::SIGNED => Item::Signed(cursor.number()?),
            tag::UNSIGNED => Item::Unsigned(cursor.number()?),
            tag::FLOAT => Item::Float(u32::from_le_bytes(cursor.array()?)),
            tag::DOUBLE => Item::Double(u64::from_le_bytes(cursor.array()?)),
            tag::STRING => return cursor.string().map(RawNext::String),
            other => {
                let code = u8::try_from(other).unwrap_or(u8::MAX);
                return Err(Stop::bad(RdbErrorKind::UnknownOpcode(code), at));
            }
        })))
    }

    fn take(raw: &RawNext, bytes: &Bytes) -> Result<Self, Stop> {
        Ok(Self(match raw {
            RawNext::Decoded(item) => item.clone(),
            RawNext::String(raw) => Some(Item::String(text(raw, bytes)?)),
        }))
    }
}

/// Skips one item of module data. Returns whether more items follow.
pub(crate) fn skip_item(cursor: &mut Cursor<'_>) -> Result<bool, Stop> {
    Ok(!matches!(Next::scan(cursor)?, RawNext::Decoded(None)))
}

/// Reads the numbers and strings of a [`ModuleValue`], in the order in which they were saved.
#[derive(Debug)]
pub struct ModuleReader(vec::IntoIter<Item>);

/// The error of a [`ModuleReader`] whose next item is missing or has another kind.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[error("expected {0} as the next item of the value")]
pub struct ModuleReadError(&'static str);

impl ModuleReader {
    /// Returns `true` if all items have been read.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.len() == 0
    }

    /// Reads an unsigned integer.
    ///
    /// # Errors
    /// Fails unless the next item is an integer.
    pub fn unsigned(&mut self) -> Result<u64, ModuleReadError> {
        match self.0.next() {
            Some(Item::Unsigned(number) | Item::Signed(number)) => Ok(number),
            _ => Err(ModuleReadError("an integer")),
        }
    }

    /// Reads a signed integer.
    ///
    /// # Errors
    /// Fails unless the next item is an integer.
    pub fn signed(&mut self) -> Result<i64, ModuleReadError> {
        self.unsigned().map(u64::cast_signed)
    }

    /// Reads a 32-bit floating-point number, which may be NaN.
    ///
    /// # Errors
    /// Fails unless the next item is such a number.
    pub fn float(&mut self) -> Result<f32, ModuleReadError> {
        match self.0.next() {
            Some(Item::Float(bits)) => Ok(f32::from_bits(bits)),
            _ => Err(ModuleReadError("a float")),
        }
    }

    /// Reads a 64-bit floating-point number, which may be NaN.
    ///
    /// # Errors
    /// Fails unless the next item is such a number.
    pub fn double(&mut self) -> Result<f64, ModuleReadError> {
        match self.0.next() {
            Some(Item::Double(bits)) => Ok(f64::from_bits(bits)),
            _ => Err(ModuleReadError("a double")),
        }
    }

    /// Reads a string. It may share a large input buffer, so copy it before keeping it.
    ///
    /// # Errors
    /// Fails unless the next item is a string.
    pub fn string(&mut self) -> Result<Bytes, ModuleReadError> {
        match self.0.next() {
            Some(Item::String(text)) => Ok(text),
            _ => Err(ModuleReadError("a string")),
        }
    }
}

/// Writes the numbers and strings of a module value. See
/// [`ValueWriter::module`](crate::ValueWriter::module).
#[derive(Debug)]
pub struct ModuleWriter<'a>(&'a mut Writer);

impl<'a> ModuleWriter<'a> {
    /// Writes a whole value: `id`, the items that `save` writes, and the end tag.
    pub(crate) fn write(writer: &'a mut Writer, id: u64, save: impl FnOnce(&mut Self)) {
        writer.number(id);
        let mut out = Self(writer);
        save(&mut out);
        out.0.number(tag::END);
        out.0.flush_if_full();
    }

    /// Writes an unsigned integer.
    pub fn unsigned(&mut self, number: u64) {
        self.number(tag::UNSIGNED, number);
    }

    /// Writes a signed integer. Redis stores it like an unsigned one.
    pub fn signed(&mut self, number: i64) {
        self.unsigned(number.cast_unsigned());
    }

    /// Writes a 32-bit floating-point number.
    pub fn float(&mut self, number: f32) {
        self.fixed(tag::FLOAT, &number.to_le_bytes());
    }

    /// Writes a 64-bit floating-point number.
    pub fn double(&mut self, number: f64) {
        self.fixed(tag::DOUBLE, &number.to_le_bytes());
    }

    /// Writes a string.
    pub fn string(&mut self, text: &[u8]) {
        self.0.number(tag::STRING);
        self.0.text(text);
        self.0.flush_if_full();
    }

    fn number(&mut self, tag: u64, number: u64) {
        self.0.number(tag);
        self.0.number(number);
    }

    fn fixed(&mut self, tag: u64, bytes: &[u8]) {
        self.0.number(tag);
        self.0.raw(bytes);
    }
}
