//! Parsing of stream ID arguments.

use crate::ctx::Ctx;
use crate::encodings::stream::id::{self, StreamId, until_nul};
use crate::error_reply::ErrorReply;

pub(super) const BAD_ID: ErrorReply =
    ErrorReply::Text("ERR Invalid stream ID specified as stream command argument");

/// Parses an ID, rejecting `-` and `+`. A missing sequence number defaults to 0.
pub(super) fn strict_id(text: &[u8]) -> Result<StreamId, ErrorReply> {
    strict_or(text, 0)
}

fn strict_or(text: &[u8], missing_seq: u64) -> Result<StreamId, ErrorReply> {
    id::parse(text)
        .and_then(|parsed| parsed.or_seq(missing_seq))
        .ok_or(BAD_ID)
}

/// Parses an ID, `-` (the minimum) or `+` (the maximum).
pub(super) fn any_id(text: &[u8], missing_seq: u64) -> Result<StreamId, ErrorReply> {
    match until_nul(text) {
        b"-" => Ok(id::MIN),
        b"+" => Ok(id::MAX),
        _ => strict_or(text, missing_seq),
    }
}

/// Parses the start of a range into an inclusive bound. A `(` prefix excludes the given ID.
pub(super) fn start_of_range(text: &[u8]) -> Result<StreamId, ErrorReply> {
    match text {
        [b'(', excluded @ ..] if !excluded.is_empty() => id::next(strict_or(excluded, 0)?)
            .ok_or(ErrorReply::Text("ERR invalid start ID for the interval")),
        _ => any_id(text, 0),
    }
}

/// Parses the end of a range into an inclusive bound. A `(` prefix excludes the given ID.
pub(super) fn end_of_range(text: &[u8]) -> Result<StreamId, ErrorReply> {
    match text {
        [b'(', excluded @ ..] if !excluded.is_empty() => {
            id::previous(strict_or(excluded, u64::MAX)?)
                .ok_or(ErrorReply::Text("ERR invalid end ID for the interval"))
        }
        _ => any_id(text, u64::MAX),
    }
}

/// Parses all arguments from index `first` on as IDs.
pub(super) fn ids_from(ctx: &Ctx<'_>, first: usize) -> Result<Vec<StreamId>, ErrorReply> {
    ctx.args.iter().skip(first).map(strict_id).collect()
}
