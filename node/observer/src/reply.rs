//! The readers of replies that the observer shares with Shoal's other tools.

use shoal_resp::Frame;

pub use crate::topology::Topology;

/// Returns the value of `name` in a map, or in an array of alternating names and values.
pub fn field<'a>(map: &'a Frame, name: &str) -> Option<&'a Frame> {
    let mut pairs = map.as_pairs()?;
    pairs.find_map(|(key, value)| (key.as_bytes() == Some(name.as_bytes())).then_some(value))
}

/// Converts a string or integer reply to text. Returns an empty string for other types.
pub fn text_of(frame: &Frame) -> String {
    match frame.as_integer() {
        Some(number) => number.to_string(),
        None => String::from_utf8_lossy(frame.as_bytes().unwrap_or_default()).into_owned(),
    }
}

/// Splits a line of `ACL LIST` into the user's name and rules. Omits the rules that only some
/// servers print, and that a new user has anyway.
pub fn acl_user(line: &[u8]) -> Option<(&[u8], impl Iterator<Item = &[u8]>)> {
    let mut words = line.strip_prefix(b"user ")?.split(|byte| *byte == b' ');
    let is_needed = |rule: &&[u8]| !matches!(*rule, b"" | b"alldbs" | b"sanitize-payload");
    Some((words.next()?, words.filter(is_needed)))
}
