//! `Serialize` and `Deserialize` for module values.
//!
//! A binary format gets the fields of [`ModuleValue`]. A human-readable one gets the name of the type
//! and a list of the items, and is read in both forms.

use alloc::string::String;
use alloc::vec::Vec;
use core::iter;

use bytes::Bytes;
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{Item, ModuleName, ModuleValue, VERSION_MASK, tag};
use crate::readable;

#[derive(Deserialize, Serialize)]
#[serde(remote = "ModuleValue", rename = "ModuleValue")]
struct Packed {
    id: u64,
    items: Vec<u8>,
    long_strings: Vec<Bytes>,
}

#[derive(Serialize)]
#[serde(rename = "ModuleValue")]
struct Listed<'a> {
    name: &'a str,
    version: u16,
    content: Vec<ListedItem>,
}

/// The fields of either [`Listed`] or [`Packed`].
#[derive(Deserialize)]
#[serde(rename = "ModuleValue")]
struct EitherForm {
    name: Option<String>,
    version: Option<u16>,
    content: Option<Vec<ListedItem>>,
    id: Option<u64>,
    items: Option<Vec<u8>>,
    long_strings: Option<Vec<Bytes>>,
}

#[derive(Deserialize, Serialize)]
enum ListedItem {
    Signed(i64),
    Unsigned(u64),
    /// The exact value of an `f32`.
    Float(#[serde(with = "readable")] f64),
    Double(#[serde(with = "readable")] f64),
    /// The bits of a NaN, which its text would lose.
    FloatNan(u32),
    DoubleNan(u64),
    String(#[serde(with = "readable")] Bytes),
}

impl ListedItem {
    fn of(item: Item) -> Self {
        match item {
            Item::Number(tag::SIGNED, number) => Self::Signed(number.cast_signed()),
            Item::Number(tag::FLOAT, bits) => match f32::from_bits(bits as u32) {
                number if number.is_nan() => Self::FloatNan(bits as u32),
                number => Self::Float(number.into()),
            },
            Item::Number(tag::DOUBLE, bits) => match f64::from_bits(bits) {
                number if number.is_nan() => Self::DoubleNan(bits),
                number => Self::Double(number),
            },
            Item::Number(_, number) => Self::Unsigned(number),
            Item::String(text) => Self::String(text),
        }
    }

    fn into_item(self) -> Item {
        match self {
            Self::Signed(number) => Item::Number(tag::SIGNED, number.cast_unsigned()),
            Self::Unsigned(number) => Item::Number(tag::UNSIGNED, number),
            Self::Float(number) => Item::Number(tag::FLOAT, (number as f32).to_bits().into()),
            Self::Double(number) => Item::Number(tag::DOUBLE, number.to_bits()),
            Self::FloatNan(bits) => Item::Number(tag::FLOAT, bits.into()),
            Self::DoubleNan(bits) => Item::Number(tag::DOUBLE, bits),
            Self::String(text) => Item::String(text),
        }
    }
}

impl Serialize for ModuleValue {
    fn serialize<S: Serializer>(&self, output: S) -> Result<S::Ok, S::Error> {
        if !output.is_human_readable() {
            return Packed::serialize(self, output);
        }
        let name = self.name();
        let mut reader = self.clone().into_reader();
        let listed = Listed {
            name: name.as_str(),
            version: self.version(),
            content: iter::from_fn(|| reader.next().map(ListedItem::of)).collect(),
        };
        listed.serialize(output)
    }
}

impl<'de> Deserialize<'de> for ModuleValue {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
        if !input.is_human_readable() {
            return Packed::deserialize(input);
        }
        let fields = EitherForm::deserialize(input)?;
        let missing = D::Error::missing_field;
        if let Some(id) = fields.id {
            return Ok(Self {
                id,
                items: fields.items.ok_or_else(|| missing("items"))?,
                long_strings: fields.long_strings.ok_or_else(|| missing("long_strings"))?,
            });
        }
        let name = ModuleName::new(&fields.name.ok_or_else(|| missing("name"))?);
        let name = name.ok_or_else(|| Error::custom("name of the module type is invalid"))?;
        let version = fields.version.ok_or_else(|| missing("version"))?;
        if u64::from(version) > VERSION_MASK {
            return Err(Error::custom("version of the module type exceeds 1023"));
        }
        let mut value = Self::new(name.id(version));
        for item in fields.content.ok_or_else(|| missing("content"))? {
            value.push(item.into_item());
        }
        Ok(value)
    }
}
