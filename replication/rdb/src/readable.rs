//! Serializes binary strings and scores as text in human-readable formats, such as JSON.
//!
//! The types of this crate use these functions. For the keys that you store beside them, write
//! `#[serde(with = "shoal_rdb::readable")]` on a field of type [`Bytes`] or `f64`, or on a `Vec` or a
//! pair of such types. Requires the feature `serde`.
//!
//! | Type | Written as | Also read from |
//! | --- | --- | --- |
//! | [`Bytes`] that are valid UTF-8 | `"key"` | `[107, 101, 121]` |
//! | Other [`Bytes`] | `[255, 0]` | |
//! | `f64` | `"1.5"`, `"-inf"` | `1.5` |
//!
//! A score is text because JSON has no infinity, and because parsers may round the last digit of a
//! number. Binary formats get the same data as without these functions.

use alloc::vec::Vec;
use core::fmt;

use bytes::Bytes;
use serde::de::{Error, SeqAccess, Unexpected, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::stream::StreamId;
use sealed::Readable;

/// Serializes `value`, as text if the format is human-readable.
///
/// # Errors
/// Returns the errors of `output`.
pub fn serialize<T: Readable, S: Serializer>(value: &T, output: S) -> Result<S::Ok, S::Error> {
    match output.is_human_readable() {
        true => value.write(output),
        false => value.serialize(output),
    }
}

/// Deserializes a value that [`serialize`] or its own `Serialize` implementation has written.
///
/// # Errors
/// Returns the errors of `input`, and fails for a value of another form.
pub fn deserialize<'de, T: Readable, D: Deserializer<'de>>(input: D) -> Result<T, D::Error> {
    match input.is_human_readable() {
        true => T::read(input),
        false => T::deserialize(input),
    }
}

mod sealed {
    use serde::de::DeserializeOwned;
    use serde::{Deserializer, Serialize, Serializer};

    /// A type that has a form for human-readable formats.
    pub trait Readable: Serialize + DeserializeOwned {
        fn write<S: Serializer>(&self, output: S) -> Result<S::Ok, S::Error>;
        fn read<'de, D: Deserializer<'de>>(input: D) -> Result<Self, D::Error>;
    }
}

/// An element of a `Vec` or a pair, in its human-readable form.
struct Element<T>(T);

impl<T: Readable> Serialize for Element<&T> {
    fn serialize<S: Serializer>(&self, output: S) -> Result<S::Ok, S::Error> {
        self.0.write(output)
    }
}

impl<'de, T: Readable> Deserialize<'de> for Element<T> {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
        T::read(input).map(Self)
    }
}

impl<T: Readable> Readable for Vec<T> {
    fn write<S: Serializer>(&self, output: S) -> Result<S::Ok, S::Error> {
        output.collect_seq(self.iter().map(Element))
    }

    fn read<'de, D: Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
        let elements = Vec::<Element<T>>::deserialize(input)?;
        Ok(elements.into_iter().map(|element| element.0).collect())
    }
}

impl<A: Readable, B: Readable> Readable for (A, B) {
    fn write<S: Serializer>(&self, output: S) -> Result<S::Ok, S::Error> {
        (Element(&self.0), Element(&self.1)).serialize(output)
    }

    fn read<'de, D: Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
        let (Element(first), Element(second)) = Deserialize::deserialize(input)?;
        Ok((first, second))
    }
}

impl Readable for StreamId {
    fn write<S: Serializer>(&self, output: S) -> Result<S::Ok, S::Error> {
        self.serialize(output)
    }

    fn read<'de, D: Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
        Self::deserialize(input)
    }
}

impl Readable for Bytes {
    fn write<S: Serializer>(&self, output: S) -> Result<S::Ok, S::Error> {
        match str::from_utf8(self) {
            Ok(text) => output.serialize_str(text),
            // Some formats write bytes as Base64, which would be read back as text.
            Err(_) => output.collect_seq(self.iter()),
        }
    }

    fn read<'de, D: Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
        input.deserialize_any(BytesVisitor)
    }
}

struct BytesVisitor;

impl<'de> Visitor<'de> for BytesVisitor {
    type Value = Bytes;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a string or an array of bytes")
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Bytes, E> {
        self.visit_bytes(text.as_bytes())
    }

    fn visit_bytes<E: Error>(self, bytes: &[u8]) -> Result<Bytes, E> {
        Ok(Bytes::copy_from_slice(bytes))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut elements: A) -> Result<Bytes, A::Error> {
        let mut bytes = Vec::<u8>::new();
        while let Some(byte) = elements.next_element()? {
            bytes.push(byte);
        }
        Ok(bytes.into())
    }
}

impl Readable for f64 {
    fn write<S: Serializer>(&self, output: S) -> Result<S::Ok, S::Error> {
        // Unlike `Display`, `Debug` uses an exponent for very large and very small numbers.
        output.collect_str(&format_args!("{self:?}"))
    }

    fn read<'de, D: Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
        input.deserialize_any(ScoreVisitor)
    }
}

struct ScoreVisitor;

impl Visitor<'_> for ScoreVisitor {
    type Value = f64;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a number, or a string that contains one")
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<f64, E> {
        text.parse()
            .map_err(|_| E::invalid_value(Unexpected::Str(text), &self))
    }

    fn visit_f64<E: Error>(self, score: f64) -> Result<f64, E> {
        Ok(score)
    }

    fn visit_i64<E: Error>(self, score: i64) -> Result<f64, E> {
        Ok(score as f64)
    }

    fn visit_u64<E: Error>(self, score: u64) -> Result<f64, E> {
        Ok(score as f64)
    }

    fn visit_unit<E: Error>(self) -> Result<f64, E> {
        Err(E::custom(
            "score is null, which stands for an infinity of unknown sign; replace it with \"inf\" \
             or \"-inf\"",
        ))
    }
}
