//! The variables in the `vars` line that store the state of the cluster record and its checksum, in
//! hexadecimal. Redis, Valkey and earlier releases of Shoal skip them.
//!
//! The rest of the file has no checksum, because operators edit it, for example to change addresses.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use sha2::{Digest, Sha256};

const NAME: &str = "clusterRecord";
/// The files of earlier releases lack this variable.
const CHECKSUM_NAME: &str = "recordChecksum";
const CHECKSUM_LEN: usize = 8;

/// The `clusterRecord` variable in nodes.conf is not hexadecimal, or does not match its checksum.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[error("the variable {NAME} is not hexadecimal, or does not match {CHECKSUM_NAME}")]
#[non_exhaustive]
pub struct RecordVarError;

pub(super) fn write(state: &[u8], line: &mut String) {
    line.push_str(&format!(
        " {NAME} {} {CHECKSUM_NAME} {}",
        hex(state),
        checksum(state)
    ));
}

fn hex(bytes: &[u8]) -> String {
    let digits = bytes.iter().flat_map(|byte| [byte >> 4, byte & 15]);
    String::from_iter(digits.filter_map(|digit| char::from_digit(digit.into(), 16)))
}

fn checksum(state: &[u8]) -> String {
    hex(&Sha256::digest(state)[..CHECKSUM_LEN])
}

/// Returns the bytes that [`Gossip::set_record_state`](crate::Gossip::set_record_state) has stored
/// in the text of a nodes.conf, if any.
///
/// # Errors
/// Returns an error if the variable is damaged.
pub fn parse_record_state(text: &str) -> Result<Option<Vec<u8>>, RecordVarError> {
    let mut lines = text.lines().map(str::split_ascii_whitespace);
    let vars = lines.find_map(|mut tokens| (tokens.next() == Some("vars")).then_some(tokens));
    let value = |name| vars.clone()?.skip_while(|token| *token != name).nth(1);
    let state = value(NAME).map(parse_hex).transpose()?;
    match value(CHECKSUM_NAME) {
        Some(stored) if state.as_deref().map(checksum).as_deref() != Some(stored) => {
            Err(RecordVarError)
        }
        _ => Ok(state),
    }
}

fn parse_hex(text: &str) -> Result<Vec<u8>, RecordVarError> {
    let digit = |byte: u8| u8::try_from(char::from(byte).to_digit(16)?).ok();
    let bytes = text.as_bytes().chunks(2).map(|pair| match *pair {
        [high, low] => Some(digit(high)? << 4 | digit(low)?),
        _ => None,
    });
    bytes.collect::<Option<_>>().ok_or(RecordVarError)
}

#[cfg(test)]
mod tests {
    use super::*;

    const STATE: [u8; 4] = [0x01, 0xab, 0x00, 0xff];

    #[test]
    fn flipped_bit_gives_no_other_record() {
        let mut line = String::from("vars");
        write(&STATE, &mut line);
        assert_eq!(parse_record_state(&line), Ok(Some(STATE.into())));
        let record = "vars ".len()..line.find(" recordChecksum").unwrap();
        for bit in record.start * 8..record.end * 8 {
            let mut bytes = line.clone().into_bytes();
            bytes[bit / 8] ^= 1 << (bit % 8);
            let damaged = String::from_utf8_lossy(&bytes);
            if let Ok(state) = parse_record_state(&damaged) {
                assert_eq!(state, Some(STATE.into()), "{damaged}");
            }
        }
    }

    #[test]
    fn record_of_an_earlier_release_needs_no_checksum() {
        let state = parse_record_state("vars clusterRecord 01ab00ff\n");
        assert_eq!(state, Ok(Some(STATE.into())));
    }
}
