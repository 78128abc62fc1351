//! Values as RESP replies.

use shoal_keyspace::ReplyWriter;

use crate::text::number::Number;
use crate::text::string;
use crate::tree::{Kind, Value};

/// The representation of a value in a reply.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Format {
    /// JSON text.
    Text,
    /// `FORMAT EXPAND1`: RESP3 types for scalars, and JSON text for containers.
    ExpandScalars,
    /// `FORMAT EXPAND`: RESP3 types.
    Expand,
    /// `JSON.RESP`: a container is an array that starts with its opening bracket.
    Bracketed,
}

impl Format {
    /// Parses the value of the `FORMAT` option. Commands differ in their name for [`Self::Text`].
    pub(super) fn from_name(name: &[u8], text_name: &[u8]) -> Option<Self> {
        match &name.to_ascii_uppercase()[..] {
            b"EXPAND" => Some(Self::Expand),
            b"EXPAND1" => Some(Self::ExpandScalars),
            name => (name == text_name).then_some(Self::Text),
        }
    }

    pub(super) fn write(self, reply: &mut ReplyWriter<'_>, value: Value<'_>) {
        match (value.kind(), self) {
            (_, Self::Text) | (Kind::Array | Kind::Object, Self::ExpandScalars) => {
                reply.bulk(&value.to_text());
            }
            (Kind::Null, _) => reply.null(),
            (Kind::Boolean, Self::Bracketed) => {
                reply.simple(if value.is_true() { "true" } else { "false" });
            }
            (Kind::Boolean, _) => reply.boolean(value.is_true()),
            (Kind::Number, _) => number(reply, value.number()),
            (Kind::String, _) => reply.bulk(&value.string().unwrap_or_default()),
            (kind, _) => {
                let is_object = kind == Kind::Object;
                match (self, is_object) {
                    (Self::Bracketed, true) => {
                        reply.array(1 + 2 * value.len());
                        reply.simple("{");
                    }
                    (Self::Bracketed, false) => {
                        reply.array(1 + value.len());
                        reply.simple("[");
                    }
                    (_, true) => reply.map(value.len()),
                    (_, false) => reply.array(value.len()),
                }
                for (name, child) in value.items() {
                    if is_object {
                        reply.bulk(&string::unescape(name));
                    }
                    self.write(reply, child);
                }
            }
        }
    }
}

pub(super) fn number(reply: &mut ReplyWriter<'_>, number: Option<Number>) {
    match number {
        Some(Number::Integer(integer)) => reply.integer(integer),
        Some(number) => reply.double(number.to_f64()),
        None => reply.null(),
    }
}
