//! Validation of text options, with the error messages of Redis.

use crate::kind::Check;
use crate::title::is_valid_template;

/// Maximum length of a host name on the cluster bus, including the NUL terminator.
const HOSTNAME_LEN: usize = 256;

/// Validates the value of a text option. `Err` holds the reason for rejecting it.
pub(crate) fn check_text(check: Check, text: &[u8]) -> Result<(), String> {
    let is_path = text.iter().any(|byte| matches!(byte, b'/' | b'\\'));
    let reason = match check {
        Check::Any => return Ok(()),
        Check::FileName if is_path => "dbfilename can't be a path, just a filename",
        Check::FileNameNotEmpty if text.is_empty() => "appendfilename can't be empty",
        Check::FileNameNotEmpty if is_path => "appendfilename can't be a path, just a filename",
        Check::DirNameNotEmpty if text.is_empty() => "appenddirname can't be empty",
        Check::DirNameNotEmpty if is_path => "appenddirname can't be a path, just a dirname",
        Check::Hostname if text.len() >= HOSTNAME_LEN => {
            "Hostnames must be less than 256 characters"
        }
        Check::Hostname
            if !text
                .iter()
                .all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.')) =>
        {
            "Hostnames may only contain alphanumeric characters, hyphens or dots"
        }
        Check::NodeName if !text.iter().all(|byte| is_valid_aux_byte(*byte)) => {
            "Announced human node name contained invalid character"
        }
        Check::ProcTitle if !is_valid_template(text) => {
            "template format is invalid or contains unknown variables"
        }
        _ => return Ok(()),
    };
    Err(reason.into())
}

/// Returns whether a byte is allowed in a node name.
///
/// Spaces, commas, `=` and quotes are rejected, because nodes.conf stores the name as a
/// `name=value` field after the address. Redis accepts these bytes, and then fails to parse its own
/// nodes.conf.
fn is_valid_aux_byte(byte: u8) -> bool {
    byte > b' ' && byte != 0x7f && !b"!#$%&()*+:;<>?@[]{|}~^,=\"'\\".contains(&byte)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hostname_length_and_characters_are_validated() {
        assert_eq!(check_text(Check::Hostname, b"node-1.example"), Ok(()));
        assert!(check_text(Check::Hostname, &[b'a'; 255]).is_ok());
        assert!(check_text(Check::Hostname, &[b'a'; 256]).is_err());
        assert!(check_text(Check::Hostname, b"a,b").is_err());
    }
}
