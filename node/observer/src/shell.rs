//! Quoting for the commands that the tools print for an operator to paste.

/// Returns one literal shell word for `bytes`. The word contains no control characters.
#[must_use]
pub fn shell_word(bytes: impl AsRef<[u8]>) -> String {
    let bytes = bytes.as_ref();
    let is_plain = |byte: &u8| byte.is_ascii_alphanumeric() || b"%+,-./:@_".contains(byte);
    match str::from_utf8(bytes) {
        Ok(text) if !text.is_empty() && bytes.iter().all(is_plain) => text.to_owned(),
        Ok(text) if !text.contains(char::is_control) => {
            format!("'{}'", text.replace('\'', r"'\''"))
        }
        _ => format!("$'{}'", bytes.escape_ascii()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quoted_argument_is_one_literal_shell_word() {
        assert_eq!(shell_word("127.0.0.1:7000"), "127.0.0.1:7000");
        assert_eq!(shell_word("[::1]:7000"), "'[::1]:7000'");
        assert_eq!(shell_word(""), "''");
        assert_eq!(shell_word("~a* $(b)'"), r"'~a* $(b)'\'''");
        assert_eq!(shell_word(b"a\n'\xff"), r"$'a\n\'\xff'");
    }
}
