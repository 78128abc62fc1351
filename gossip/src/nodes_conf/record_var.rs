//! The variable in the `vars` line that stores the state of the cluster record, in hexadecimal.
//! Redis, Valkey and earlier releases of Shoal skip it.

use alloc::string::String;
use alloc::vec::Vec;

const NAME: &str = "clusterRecord";

/// The `clusterRecord` variable in nodes.conf is not hexadecimal.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[error("the variable {NAME} is not hexadecimal")]
#[non_exhaustive]
pub struct RecordVarError;

pub(super) fn write(state: &[u8], line: &mut String) {
    line.extend([" ", NAME, " "]);
    let digits = state.iter().flat_map(|byte| [byte >> 4, byte & 15]);
    line.extend(digits.filter_map(|digit| char::from_digit(digit.into(), 16)));
}

/// Returns the bytes that [`Gossip::set_record_state`](crate::Gossip::set_record_state) has stored
/// in the text of a nodes.conf, if any.
///
/// # Errors
/// Returns an error if the variable is damaged.
pub fn parse_record_state(text: &str) -> Result<Option<Vec<u8>>, RecordVarError> {
    let mut lines = text.lines().map(str::split_ascii_whitespace);
    let vars = lines.find_map(|mut tokens| (tokens.next() == Some("vars")).then_some(tokens));
    let Some(hex) = vars.and_then(|tokens| tokens.skip_while(|it| *it != NAME).nth(1)) else {
        return Ok(None);
    };
    let digit = |byte: u8| u8::try_from(char::from(byte).to_digit(16)?).ok();
    let bytes = hex.as_bytes().chunks(2).map(|pair| match *pair {
        [high, low] => Some(digit(high)? << 4 | digit(low)?),
        _ => None,
    });
    bytes.collect::<Option<_>>().map(Some).ok_or(RecordVarError)
}
