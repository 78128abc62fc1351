//! The members of a cluster, as the command line names them.

use shoal_lifecycle::{NodeId, NodeRef};

use super::Address;

/// Parses an address, a node ID, or a word that the cluster resolves as the beginning of an ID or
/// as a host name. A number up to 65535 is a port, unless it begins with a zero.
pub(crate) fn parse_member(text: &str) -> Result<NodeRef, String> {
    if let Ok(id) = NodeId::parse(text.to_ascii_lowercase().as_bytes()) {
        return Ok(NodeRef::Id(id));
    }
    let is_port = text.parse::<u16>().is_ok() && !text.starts_with('0');
    if text.contains([':', '.', '[']) || is_port {
        return Ok(NodeRef::Address(text.parse::<Address>()?.into()));
    }
    let is_plain = |it: char| it.is_ascii_alphanumeric() || it == '-' || it == '_';
    match !text.is_empty() && text.chars().all(is_plain) {
        true => Ok(NodeRef::Word(text.into())),
        false => Err("expected HOST:PORT, a node ID, or the beginning of one".into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_word_without_a_port_or_a_dot_can_be_the_beginning_of_an_id() {
        for text in ["0a1119e0", "12345678", "0996", "db1"] {
            assert_eq!(parse_member(text), Ok(NodeRef::Word(text.into())));
        }
        for text in ["7000", "abcd:7000", "10.0.0.1", "[::1]"] {
            assert!(matches!(parse_member(text), Ok(NodeRef::Address(_))));
        }
        assert!(matches!(parse_member(&"A".repeat(40)), Ok(NodeRef::Id(_))));
        assert!(parse_member("").is_err() && parse_member("0a1119e0…").is_err());
    }
}
