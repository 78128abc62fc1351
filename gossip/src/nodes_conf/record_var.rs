//! The variable in the `vars` line that stores the state of the cluster record, in hexadecimal. Redis
//! and Valkey skip it.

use alloc::string::String;
use alloc::vec::Vec;

use super::checksum;

const NAME: &str = "clusterRecord";

/// The `clusterRecord` variable in nodes.conf is not hexadecimal, or the file's checksum is wrong.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[error("the variable {NAME} is not hexadecimal, or the checksum that follows it is wrong")]
#[non_exhaustive]
pub struct RecordVarError;

pub(super) fn write(state: &[u8], line: &mut String) {
    line.extend([" ", NAME, " ", &hex(state)]);
}

pub(super) fn hex(bytes: &[u8]) -> String {
    let digits = bytes.iter().flat_map(|byte| [byte >> 4, byte & 15]);
    String::from_iter(digits.filter_map(|digit| char::from_digit(digit.into(), 16)))
}

/// Returns the bytes that [`Gossip::set_record_state`](crate::Gossip::set_record_state) has stored
/// in the text of a nodes.conf, if any.
///
/// # Errors
/// Returns an error if the variable is damaged, or another part that the checksum covers: the `vars`
/// line, and the `myself` line without its address.
pub fn parse_record_state(text: &str) -> Result<Option<Vec<u8>>, RecordVarError> {
    let is_vars = |line: &&str| line.split_ascii_whitespace().next() == Some("vars");
    let vars = text.lines().find(is_vars).unwrap_or_default();
    if !checksum::is_correct(text, vars) {
        return Err(RecordVarError);
    }
    let tokens = vars.split_ascii_whitespace();
    let value = tokens.skip_while(|token| *token != NAME).nth(1);
    value.map(parse_hex).transpose()
}

fn parse_hex(text: &str) -> Result<Vec<u8>, RecordVarError> {
    let digit = |byte: u8| u8::try_from(char::from(byte).to_digit(16)?).ok();
    let bytes = text.as_bytes().chunks(2).map(|pair| match *pair {
        [high, low] => Some(digit(high)? << 4 | digit(low)?),
        _ => None,
    });
    bytes.collect::<Option<_>>().ok_or(RecordVarError)
}
