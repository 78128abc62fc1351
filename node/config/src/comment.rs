//! Trailing comments such as `timeout 5 # seconds`, which Redis does not support.

use crate::line::{Split, split};

/// A configuration line, split into its arguments and its trailing comment.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct ParsedLine {
    pub(crate) tokens: Vec<Vec<u8>>,
    /// The comment, including the `#`.
    pub(crate) comment: Option<Vec<u8>>,
}

impl ParsedLine {
    pub(crate) fn of(line: &[u8]) -> Option<Self> {
        let found = split(line);
        let cut = comment_index(&found);
        if cut.is_none() && !found.balanced {
            return None;
        }
        let start = cut
            .and_then(|index| found.tokens.get(index))
            .map(|token| token.start);
        let comment = start
            .and_then(|start| line.get(start..))
            .map(<[u8]>::to_vec);
        let kept = cut.unwrap_or(found.tokens.len());
        let tokens = found
            .tokens
            .into_iter()
            .take(kept)
            .map(|token| token.bytes)
            .collect();
        Some(Self { tokens, comment })
    }
}

/// Returns the index of the token that starts a trailing comment, if any.
///
/// A value can also start with `#`, as in `requirepass #secret`. A `#` token therefore starts a
/// comment only in a position where Redis would reject the line as invalid.
///
/// Lines for modules and Sentinel are an exception. In `loadmodule a.so #x`, Redis passes `#x` to
/// the module, but this function treats it as a comment. Shoal rejects such lines anyway.
fn comment_index(found: &Split) -> Option<usize> {
    let name = found.tokens.first()?.bytes.to_ascii_lowercase();
    let first_possible = match name.as_slice() {
        b"rename-command" => 3,
        _ => 2,
    };
    let needs_lone_hash = name == b"user";
    let mut tokens = found.tokens.iter().enumerate().skip(first_possible);
    tokens
        .find(|(_, token)| token.looks_like_comment() && (!needs_lone_hash || token.bytes == b"#"))
        .map(|(index, _)| index)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kept(line: &str) -> Option<String> {
        let tokens = ParsedLine::of(line.as_bytes())?.tokens;
        Some(String::from_utf8(tokens.join(&b' ')).unwrap())
    }

    #[test]
    fn trailing_comment_is_removed_but_hash_sign_in_value_is_kept() {
        for (line, expected) in [
            ("port 7000 # don't", "port 7000"),
            ("port 7000 #don't", "port 7000"),
            ("save 900 1 # often", "save 900 1"),
            (
                "rename-command CONFIG \"\" # hide",
                "rename-command CONFIG ",
            ),
            ("requirepass #secret", "requirepass #secret"),
            ("requirepass \"a # b\"", "requirepass a # b"),
            ("requirepass a#b", "requirepass a#b"),
            ("user alice on #0123 ~* # hers", "user alice on #0123 ~*"),
        ] {
            assert_eq!(kept(line).as_deref(), Some(expected), "{line}");
        }
        assert_eq!(kept("port \"7000 # x"), None);
    }
}
