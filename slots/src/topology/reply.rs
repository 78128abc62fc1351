//! Helpers that extract an array, integer or string from a CLUSTER SLOTS or CLUSTER SHARDS reply.
//! Each takes the name of the expected field as `part`, for use in the error.

use alloc::string::{String, ToString};

use shoal_resp::Frame;

use super::TopologyError;

pub(super) fn items<'f>(
    frame: Option<&'f Frame>,
    part: &'static str,
) -> Result<&'f [Frame], TopologyError> {
    frame
        .and_then(Frame::as_items)
        .ok_or(TopologyError::Shape(part))
}

pub(super) fn integer(frame: Option<&Frame>, part: &'static str) -> Result<i64, TopologyError> {
    frame
        .and_then(Frame::as_integer)
        .ok_or(TopologyError::Shape(part))
}

/// Returns a UTF-8 string, treating a null as empty.
pub(super) fn text(frame: Option<&Frame>, part: &'static str) -> Result<String, TopologyError> {
    let frame = frame.ok_or(TopologyError::Shape(part))?;
    if frame.is_null() {
        return Ok(String::new());
    }
    let text = frame
        .as_bytes()
        .and_then(|bytes| core::str::from_utf8(bytes).ok());
    text.map(ToString::to_string)
        .ok_or(TopologyError::Shape(part))
}

pub(super) fn non_empty(text: String) -> Option<String> {
    Some(text).filter(|text| !text.is_empty())
}
