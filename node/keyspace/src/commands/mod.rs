//! Command handlers, by command group. Each takes a [`Ctx`] and is listed in the command table.

pub(crate) mod bits;
pub(crate) mod generic;
pub(crate) mod geo;
pub(crate) mod hashes;
pub(crate) mod hyperloglog;
pub(crate) mod lists;
pub(crate) mod memory;
pub(crate) mod scanning;
pub(crate) mod sets;
pub(crate) mod sorting;
pub(crate) mod streams;
pub(crate) mod strings;
pub(crate) mod zsets;

use shoal_rdb::listpack::Element;
use shoal_resp::ReplyWriter;

use crate::entry::{Entry, View};
use crate::error_reply::ErrorReply;
use crate::numbers::parse_int;
use crate::value::Value;

/// The result of a handler. The handler table writes an `Err` as the error reply.
pub(crate) type Outcome = Result<(), ErrorReply>;

/// Writes an element of a collection as a bulk string.
#[inline]
pub(crate) fn bulk_item(reply: &mut ReplyWriter<'_>, item: Element<'_>) {
    match item {
        Element::Str(bytes) => reply.bulk(bytes),
        Element::Int(value) => reply.bulk_integer(value),
    }
}

pub(crate) fn int_of(arg: &[u8]) -> Result<i64, ErrorReply> {
    parse_int(arg).ok_or(ErrorReply::NotInteger)
}

/// Returns whether `arg` equals the keyword `word`, ignoring ASCII case.
pub(crate) fn is_word(arg: &[u8], word: &str) -> bool {
    arg.eq_ignore_ascii_case(word.as_bytes())
}

/// Returns the bytes of a string entry, using `digits` to format an integer-encoded value.
pub(crate) fn text_of<'e>(
    entry: &'e Entry,
    digits: &'e mut itoa::Buffer,
) -> Result<&'e [u8], ErrorReply> {
    entry.string(digits).ok_or(ErrorReply::WrongType)
}

/// Returns the length of a string entry in bytes.
pub(crate) fn len_of(entry: &Entry) -> Result<usize, ErrorReply> {
    match entry.view() {
        View::Bytes(bytes) => Ok(bytes.len()),
        View::Int(value) => Ok(itoa::Buffer::new().format(value).len()),
        View::Boxed(Value::String(text)) => Ok(text.len()),
        View::Packed(..) | View::Boxed(_) => Err(ErrorReply::WrongType),
    }
}
