//! The last variable of a nodes.conf that has a cluster record. Redis, Valkey and earlier releases of
//! Shoal skip it.
//!
//! The checksum covers what only this node knows: the `vars` line, and its own line without the
//! address. Operators edit addresses, and the record corrects what the file says about other nodes.

use alloc::format;
use alloc::string::String;

use sha2::{Digest, Sha256};

use super::record_var::hex;

const NAME: &str = "checksum";
const LEN: usize = 8;
/// The position of the address among the fields of a node's line.
const ADDRESS_FIELD: usize = 1;
/// The position of the flags among the fields of a node's line.
const FLAGS_FIELD: usize = 2;

/// Adds the checksum to `text`, which ends with the `vars` line.
pub(crate) fn append(own_line: &str, text: &str) -> String {
    let vars = text.lines().next_back().unwrap_or_default();
    format!("{} {NAME} {}\n", text.trim_end(), compute(own_line, vars))
}

/// Returns whether `file` has the right checksum in its line `vars`, or none.
pub(super) fn is_correct(file: &str, vars: &str) -> bool {
    let tokens = vars.split_ascii_whitespace();
    let Some(stored) = tokens.skip_while(|token| *token != NAME).nth(1) else {
        return true;
    };
    let own_line = file.lines().find(|line| is_own_line(line));
    compute(own_line.unwrap_or_default(), vars) == stored
}

fn is_own_line(line: &str) -> bool {
    let flags = line.split_ascii_whitespace().nth(FLAGS_FIELD);
    flags.is_some_and(|flags| flags.split(',').any(|flag| flag == "myself"))
}

fn compute(own_line: &str, vars: &str) -> String {
    let fields = own_line.split_ascii_whitespace().enumerate();
    let fields = fields.filter_map(|(index, field)| (index != ADDRESS_FIELD).then_some(field));
    let vars = vars.split_ascii_whitespace();
    let mut hasher = Sha256::new();
    for token in fields.chain(vars.take_while(|token| *token != NAME)) {
        hasher.update(token);
        hasher.update(" ");
    }
    hex(&hasher.finalize()[..LEN])
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;
    use crate::nodes_conf::{NodesConf, parse_record_state};

    const OWN_LINE: &str = "96e23388bba3ffbf5e34c64479003bfc1f900772 10.0.0.1:6379@16379 \
                            myself,master - 0 0 7 connected 0-99\n";
    const VARS: &str = "vars currentEpoch 7 lastVoteEpoch 5 clusterRecord 01ab00ff later 3\n";

    fn file() -> String {
        String::from(OWN_LINE) + &append(OWN_LINE, VARS)
    }

    fn load(text: &str) -> Option<(NodesConf, Option<Vec<u8>>)> {
        Some((NodesConf::parse(text).ok()?, parse_record_state(text).ok()?))
    }

    #[test]
    fn flipped_bit_outside_the_address_changes_nothing_unnoticed() {
        let file = file();
        let intact = load(&file).unwrap();
        let address = file.find("10.0").unwrap()..file.find(" myself").unwrap();
        for bit in (0..file.len() * 8).filter(|bit| !address.contains(&(bit / 8))) {
            let mut bytes = file.clone().into_bytes();
            bytes[bit / 8] ^= 1 << (bit % 8);
            let damaged = String::from_utf8_lossy(&bytes);
            if let Some(loaded) = load(&damaged) {
                assert_eq!(loaded, intact, "{damaged}");
                assert!(damaged.contains("later 3"), "{damaged}");
            }
        }
    }

    #[test]
    fn addresses_and_line_endings_can_be_edited() {
        let edited = file().replace("10.0.0.1", "10.0.7.7").replace('\n', "\r\n");
        assert!(load(&edited).is_some());
    }

    #[test]
    fn file_of_an_earlier_release_needs_no_checksum() {
        assert!(load(&(String::from(OWN_LINE) + VARS)).is_some());
    }
}
