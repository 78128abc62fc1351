//! The values of module types, such as JSON documents and Bloom filters.
//!
//! A value starts with a 64-bit *module ID*, which holds the name of its type and the version of
//! its encoding. A sequence of tagged numbers and strings follows, so a value can be copied without
//! knowing its type. A zero tag ends the sequence.

#[cfg(feature = "serde")]
mod serialize;

use alloc::vec::{self, Vec};
use core::fmt;

use bytes::{Buf, Bytes};

use crate::cursor::{Cursor, RawString, Stop};
use crate::error::RdbErrorKind;
use crate::input::Input;
use crate::module_parts::PartedStrings;
use crate::record::{Record, text};
use crate::writer::Writer;

/// The characters of a name, in the order of their six-bit codes.
const ALPHABET: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
/// Number of low bits in a module ID that hold the encoding version.
const VERSION_BITS: u32 = 10;
const VERSION_MASK: u64 = (1 << VERSION_BITS) - 1;

/// The tag that precedes each item.
mod tag {
    pub(super) const END: u8 = 0;
    pub(super) const SIGNED: u8 = 1;
    pub(super) const UNSIGNED: u8 = 2;
    pub(super) const FLOAT: u8 = 3;
    pub(super) const DOUBLE: u8 = 4;
    pub(super) const STRING: u8 = 5;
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
/// let mut parts = dump::Parts::new(&payload, &Limits::default()).unwrap();
/// parts.keep_module_values();
/// let Ok(Some(Value::Module(value))) = parts.next() else { panic!() };
/// assert_eq!((value.name(), value.version()), (name, 3));
/// assert_eq!(value.into_reader().string().unwrap(), "[1]");
/// ```
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct ModuleValue {
    id: u64,
    /// Each item as a tag byte followed by eight bytes, by a length byte and a short string, or by
    /// nothing for a long string. A vector of items would take 16 times the size of small ones.
    items: Vec<u8>,
    long_strings: Vec<Bytes>,
}

/// The tag in [`ModuleValue::items`] of the next of the long strings.
const LONG_STRING: u8 = 0xff;

/// One number or string of a value. Floating-point numbers are kept as their bits.
#[derive(Clone, Debug)]
enum Item {
    /// A tag other than [`tag::STRING`], and its number.
    Number(u8, u64),
    String(Bytes),
}

impl ModuleValue {
    pub(crate) const fn new(id: u64) -> Self {
        Self {
            id,
            items: Vec::new(),
            long_strings: Vec::new(),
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
        let strings = self.long_strings.iter().map(Bytes::len);
        self.items.len() + strings.sum::<usize>()
    }

    /// Returns a reader of the value's numbers and strings.
    #[must_use]
    pub fn into_reader(self) -> ModuleReader {
        ModuleReader {
            items: self.items.into(),
            long_strings: self.long_strings.into_iter(),
        }
    }

    /// Decodes the next item in `input`. Returns `true` once the value is complete.
    pub(crate) fn step(&mut self, input: &mut Input) -> Result<bool, Stop> {
        let Next(Some(item)) = input.record()? else {
            return Ok(true);
        };
        self.push(item);
        Ok(false)
    }

    fn push(&mut self, item: Item) {
        match item {
            Item::Number(tag, number) => {
                self.items.push(tag);
                self.items.extend_from_slice(&number.to_le_bytes());
            }
            Item::String(text) => {
                if let Ok(len) = u8::try_from(text.len()) {
                    self.items.extend_from_slice(&[tag::STRING, len]);
                    self.items.extend_from_slice(&text);
                } else {
                    self.push_long_string(text);
                }
            }
        }
    }

    pub(crate) fn push_long_string(&mut self, text: Bytes) {
        self.items.push(LONG_STRING);
        self.long_strings.push(text);
    }

    /// Returns whether no item has been decoded yet.
    pub(crate) const fn is_empty(&self) -> bool {
        self.items.is_empty()
    }

    pub(crate) fn write_items(&self, out: &mut ModuleWriter<'_>) {
        let mut reader = self.clone().into_reader();
        while let Some(item) = reader.next() {
            match item {
                Item::Number(tag::FLOAT, bits) => out.fixed(tag::FLOAT, &bits.to_le_bytes()[..4]),
                Item::Number(tag::DOUBLE, bits) => out.fixed(tag::DOUBLE, &bits.to_le_bytes()),
                Item::Number(tag, number) => out.number(tag, number),
                Item::String(text) => out.string(&text),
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
        let tag = u8::try_from(cursor.number()?).unwrap_or(u8::MAX);
        let number = match tag {
            tag::END => return Ok(RawNext::Decoded(None)),
            tag::SIGNED | tag::UNSIGNED => cursor.number()?,
            tag::FLOAT => u32::from_le_bytes(cursor.array()?).into(),
            tag::DOUBLE => u64::from_le_bytes(cursor.array()?),
            tag::STRING => return cursor.string().map(RawNext::String),
            _ => return Err(Stop::bad(RdbErrorKind::UnknownOpcode(tag), at)),
        };
        Ok(RawNext::Decoded(Some(Item::Number(tag, number))))
    }

    fn take(raw: &RawNext, bytes: &Bytes) -> Result<Self, Stop> {
        Ok(Self(match raw {
            RawNext::Decoded(item) => item.clone(),
            RawNext::String(raw) => Some(Item::String(text(raw, bytes)?)),
        }))
    }
}

/// Reads the tag of the next item, and returns whether that item is a string.
pub(crate) fn is_string(cursor: &mut Cursor<'_>) -> Result<bool, Stop> {
    Ok(cursor.number()? == u64::from(tag::STRING))
}

/// Skips one item of module data. Returns whether more items follow.
pub(crate) fn skip_item(cursor: &mut Cursor<'_>) -> Result<bool, Stop> {
    Ok(!matches!(Next::scan(cursor)?, RawNext::Decoded(None)))
}

/// Reads the numbers and strings of a [`ModuleValue`], in the order in which they were saved.
#[derive(Debug)]
pub struct ModuleReader {
    items: Bytes,
    long_strings: vec::IntoIter<Bytes>,
}

/// The error of a [`ModuleReader`] whose next item is missing or has another kind.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[error("expected {0} as the next item of the value")]
pub struct ModuleReadError(&'static str);

impl ModuleReader {
    /// Returns `true` if all items have been read.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.items.is_empty()
    }

    /// Returns the next item. Returns `None` at the end, and for deserialized items that are
    /// malformed.
    fn next(&mut self) -> Option<Item> {
        match self.take(1)?[0] {
            LONG_STRING => self.long_strings.next().map(Item::String),
            tag::STRING => {
                let len = self.take(1)?[0];
                self.take(len.into()).map(Item::String)
            }
            tag @ tag::SIGNED..=tag::DOUBLE => Some(Item::Number(tag, self.take(8)?.get_u64_le())),
            _ => None,
        }
    }

    fn take(&mut self, len: usize) -> Option<Bytes> {
        (len <= self.items.len()).then(|| self.items.split_to(len))
    }

    /// Reads an unsigned integer.
    ///
    /// # Errors
    /// Fails unless the next item is an integer.
    pub fn unsigned(&mut self) -> Result<u64, ModuleReadError> {
        match self.next() {
            Some(Item::Number(tag::SIGNED | tag::UNSIGNED, number)) => Ok(number),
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
        match self.next() {
            Some(Item::Number(tag::FLOAT, bits)) => Ok(f32::from_bits(bits as u32)),
            _ => Err(ModuleReadError("a float")),
        }
    }

    /// Reads a 64-bit floating-point number, which may be NaN.
    ///
    /// # Errors
    /// Fails unless the next item is such a number.
    pub fn double(&mut self) -> Result<f64, ModuleReadError> {
        match self.next() {
            Some(Item::Number(tag::DOUBLE, bits)) => Ok(f64::from_bits(bits)),
            _ => Err(ModuleReadError("a double")),
        }
    }

    /// Reads a string. It may share a large input buffer, so copy it before keeping it.
    ///
    /// # Errors
    /// Fails unless the next item is a string.
    pub fn string(&mut self) -> Result<Bytes, ModuleReadError> {
        match self.next() {
            Some(Item::String(text)) => Ok(text),
            _ => Err(ModuleReadError("a string")),
        }
    }
}

/// Writes the numbers and strings of a module value. See
/// [`ValueWriter::module`](crate::ValueWriter::module).
#[derive(Debug)]
pub struct ModuleWriter<'a> {
    writer: &'a mut Writer,
    strings: PartedStrings,
}

impl<'a> ModuleWriter<'a> {
    pub(crate) const fn new(writer: &'a mut Writer, strings: PartedStrings) -> Self {
        Self { writer, strings }
    }

    /// Writes a whole value: `id`, the items that `save` writes, and the end tag.
    pub(crate) fn write(writer: &'a mut Writer, id: u64, save: impl FnOnce(&mut Self)) {
        writer.number(id);
        let mut out = Self::new(writer, PartedStrings::default());
        save(&mut out);
        out.end();
    }

    pub(crate) fn end(&mut self) {
        self.item(tag::END, |_| {});
    }

    pub(crate) fn into_strings(self) -> PartedStrings {
        self.strings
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
        self.item(tag::STRING, |writer| writer.text(text));
    }

    /// Begins a string of `len` bytes. Exactly that many must follow in [`Self::string_part`],
    /// before any other item.
    pub fn begin_string(&mut self, len: usize) {
        self.item(tag::STRING, |_| {});
        self.strings.begin(len, self.writer);
    }

    /// Writes the next bytes of the string that [`Self::begin_string`] has begun.
    pub fn string_part(&mut self, part: &[u8]) {
        self.strings.write(part, self.writer);
    }

    fn number(&mut self, tag: u8, number: u64) {
        self.item(tag, |writer| writer.number(number));
    }

    fn fixed(&mut self, tag: u8, bytes: &[u8]) {
        self.item(tag, |writer| writer.raw(bytes));
    }

    fn item(&mut self, tag: u8, write: impl FnOnce(&mut Writer)) {
        debug_assert!(self.strings.is_complete(), "a string is incomplete");
        if !self.strings.is_measuring {
            self.writer.number(tag.into());
            write(self.writer);
            self.writer.flush_if_full();
        }
    }
}
