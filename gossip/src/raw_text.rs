//! Lossless conversion between bytes and strings, for names that are not UTF-8.
//!
//! Redis and Valkey treat a node name and an availability zone as bytes, whereas this crate holds
//! them, and the text of nodes.conf, in strings. In those strings, each byte that is not part of
//! valid UTF-8 is represented by a private-use character from U+10FE80 to U+10FEFF. The
//! [`wire`](crate::wire) module converts names itself. A driver uses this module when it reads or
//! writes nodes.conf, or passes a name from or to its users.
//!
//! ```
//! use shoal_gossip::raw_text;
//!
//! let latin_1 = b"Gen\xe8ve";
//! assert_eq!(*raw_text::to_bytes(&raw_text::from_bytes(latin_1)), *latin_1);
//! assert_eq!(raw_text::from_bytes("Genève".as_bytes()), "Genève");
//! ```

use alloc::borrow::Cow;
use alloc::string::String;
use alloc::vec::Vec;

/// The code point that is added to a byte from 0x80 to 0xff to represent it.
const ESCAPE_BASE: u32 = 0x10_fe00;

/// The first byte of the UTF-8 form of every escape.
const ESCAPE_LEAD: u8 = 0xf4;

/// Converts any bytes to a string from which [`to_bytes`] restores them.
#[must_use]
pub fn from_bytes(bytes: &[u8]) -> Cow<'_, str> {
    if let Ok(text) = core::str::from_utf8(bytes)
        && !bytes.contains(&ESCAPE_LEAD)
    {
        return text.into();
    }
    let escape = |byte: &u8| char::from_u32(ESCAPE_BASE + u32::from(*byte));
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for char in chunk.valid().chars() {
            if escaped_byte(char).is_some() {
                // The input contains an escape character, so its own bytes must be escaped.
                let mut buffer = [0; 4];
                text.extend(
                    char.encode_utf8(&mut buffer)
                        .as_bytes()
                        .iter()
                        .filter_map(escape),
                );
            } else {
                text.push(char);
            }
        }
        text.extend(chunk.invalid().iter().filter_map(escape));
    }
    text.into()
}

/// Returns the bytes that `text` represents.
#[must_use]
pub fn to_bytes(text: &str) -> Cow<'_, [u8]> {
    if !text.as_bytes().contains(&ESCAPE_LEAD) {
        return text.as_bytes().into();
    }
    let mut bytes = Vec::with_capacity(text.len());
    for char in text.chars() {
        match escaped_byte(char) {
            Some(byte) => bytes.push(byte),
            None => bytes.extend_from_slice(char.encode_utf8(&mut [0; 4]).as_bytes()),
        }
    }
    bytes.into()
}

/// Returns the byte that `char` represents, if it is an escape.
pub(crate) fn escaped_byte(char: char) -> Option<u8> {
    let byte = u8::try_from(u32::from(char).checked_sub(ESCAPE_BASE)?).ok()?;
    (!byte.is_ascii()).then_some(byte)
}
