//! Tokenizing and quoting for the lines of redis.conf.
//!
//! Tokens are separated by whitespace. `"…"` supports the escapes `\n \r \t \b \a \xHH` and `\`
//! before any other character; `'…'` supports only `\'`. A closing quote must end its token.
//!
//! The tokenizer also records the offset and quoting of each token, to support a trailing
//! ` # comment`. Redis rejects such comments, but users often write them.

#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct Token {
    pub(crate) bytes: Vec<u8>,
    /// The byte offset of the token in the line, including any opening quote.
    pub(crate) start: usize,
    /// Whether the token starts with a quote.
    quoted: bool,
}

impl Token {
    pub(crate) fn looks_like_comment(&self) -> bool {
        !self.quoted && self.bytes.first() == Some(&b'#')
    }
}

/// The result of splitting a configuration line into tokens. If a quote is unmatched, `balanced` is
/// false and `tokens` holds only the tokens before the one with that quote.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct Split {
    pub(crate) tokens: Vec<Token>,
    pub(crate) balanced: bool,
}

/// Equivalent to C's `isspace`.
fn is_space(byte: u8) -> bool {
    matches!(byte, b' ' | b'\t' | b'\n' | 0x0b | 0x0c | b'\r')
}

/// Trims spaces, tabs and line breaks from both ends of a line, as Redis does.
pub(crate) fn trim(line: &[u8]) -> &[u8] {
    let blank = |byte: &u8| matches!(byte, b' ' | b'\t' | b'\r' | b'\n');
    let start = line
        .iter()
        .position(|byte| !blank(byte))
        .unwrap_or(line.len());
    let end = line
        .iter()
        .rposition(|byte| !blank(byte))
        .map_or(start, |last| last + 1);
    line.get(start..end).unwrap_or_default()
}

/// Splits a line into tokens. As in C, a NUL byte ends the line.
pub(crate) fn split(line: &[u8]) -> Split {
    let line = line.split(|byte| *byte == 0).next().unwrap_or_default();
    let mut tokens = Vec::new();
    let mut at = 0;
    loop {
        while line.get(at).copied().is_some_and(is_space) {
            at += 1;
        }
        let Some(&first) = line.get(at) else {
            return Split {
                tokens,
                balanced: true,
            };
        };
        let quoted = matches!(first, b'"' | b'\'');
        match token(line, at) {
            Some((bytes, end)) => {
                tokens.push(Token {
                    bytes,
                    start: at,
                    quoted,
                });
                at = end;
            }
            None => {
                // The token has an unmatched quote. If it starts with `#`, it may be a trailing
                // comment that contains an apostrophe, such as `#don't`. Emit a `#` token, so that
                // the caller can still recognize the comment.
                if first == b'#' {
                    tokens.push(Token {
                        bytes: b"#".to_vec(),
                        start: at,
                        quoted,
                    });
                }
                return Split {
                    tokens,
                    balanced: false,
                };
            }
        }
    }
}

/// Splits a line into arguments as Redis does, without recognizing trailing comments. Returns
/// `None` if the quotes are unbalanced.
#[must_use]
pub fn split_args(line: &[u8]) -> Option<Vec<Vec<u8>>> {
    let split = split(line);
    split
        .balanced
        .then(|| split.tokens.into_iter().map(|token| token.bytes).collect())
}

/// Parses the token at offset `at`. Returns its bytes and its end offset.
fn token(line: &[u8], mut at: usize) -> Option<(Vec<u8>, usize)> {
    let mut bytes = Vec::new();
    loop {
        match line.get(at) {
            None | Some(b' ' | b'\n' | b'\r' | b'\t') => return Some((bytes, at)),
            Some(b'"') => return double_quoted(line, at + 1, bytes),
            Some(b'\'') => return single_quoted(line, at + 1, bytes),
            Some(&other) => bytes.push(other),
        }
        at += 1;
    }
}

fn double_quoted(line: &[u8], mut at: usize, mut bytes: Vec<u8>) -> Option<(Vec<u8>, usize)> {
    loop {
        match *line.get(at)? {
            b'"' => return finish_quoted(line, at + 1, bytes),
            b'\\' => match hex_escape(line, at) {
                Some(byte) => {
                    bytes.push(byte);
                    at += 3;
                }
                None => match line.get(at + 1) {
                    Some(&escaped) => {
                        bytes.push(unescape(escaped));
                        at += 1;
                    }
                    None => bytes.push(b'\\'),
                },
            },
            other => bytes.push(other),
        }
        at += 1;
    }
}

fn single_quoted(line: &[u8], mut at: usize, mut bytes: Vec<u8>) -> Option<(Vec<u8>, usize)> {
    loop {
        match *line.get(at)? {
            b'\'' => return finish_quoted(line, at + 1, bytes),
            b'\\' if line.get(at + 1) == Some(&b'\'') => {
                bytes.push(b'\'');
                at += 1;
            }
            other => bytes.push(other),
        }
        at += 1;
    }
}

/// Ends a quoted token. The closing quote must be followed by whitespace or the end of the line.
fn finish_quoted(line: &[u8], end: usize, bytes: Vec<u8>) -> Option<(Vec<u8>, usize)> {
    line.get(end)
        .is_none_or(|byte| is_space(*byte))
        .then_some((bytes, end))
}

fn hex_escape(line: &[u8], at: usize) -> Option<u8> {
    let digit = |offset: usize| char::from(*line.get(at + offset)?).to_digit(16);
    if line.get(at + 1) != Some(&b'x') {
        return None;
    }
    u8::try_from(digit(2)? * 16 + digit(3)?).ok()
}

fn unescape(escaped: u8) -> u8 {
    match escaped {
        b'n' => b'\n',
        b'r' => b'\r',
        b't' => b'\t',
        b'b' => 0x08,
        b'a' => 0x07,
        other => other,
    }
}

/// Appends `bytes` as a quoted argument that [`split_args`] parses back unchanged.
pub fn quote(bytes: &[u8], out: &mut Vec<u8>) {
    const HEX: &[u8; 16] = b"0123456789abcdef";
    out.push(b'"');
    for &byte in bytes {
        match byte {
            b'\\' | b'"' => out.extend_from_slice(&[b'\\', byte]),
            b'\n' => out.extend_from_slice(b"\\n"),
            b'\r' => out.extend_from_slice(b"\\r"),
            b'\t' => out.extend_from_slice(b"\\t"),
            0x07 => out.extend_from_slice(b"\\a"),
            0x08 => out.extend_from_slice(b"\\b"),
            0x20..=0x7e => out.push(byte),
            other => {
                out.extend_from_slice(b"\\x");
                out.extend([other >> 4, other & 15].map(|half| HEX[usize::from(half & 15)]));
            }
        }
    }
    out.push(b'"');
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tokens(line: &str) -> Option<Vec<String>> {
        let split = split_args(line.as_bytes())?;
        Some(
            split
                .iter()
                .map(|token| String::from_utf8_lossy(token).into_owned())
                .collect(),
        )
    }

    #[test]
    fn tokens_are_separated_by_any_whitespace() {
        assert_eq!(
            tokens("a  b\tc"),
            Some(vec!["a".into(), "b".into(), "c".into()])
        );
        assert_eq!(tokens("   "), Some(vec![]));
    }

    #[test]
    fn quotes_preserve_spaces_and_may_start_mid_token() {
        assert_eq!(
            tokens(r#"requirepass "a b" x'c d'"#),
            Some(vec!["requirepass".into(), "a b".into(), "xc d".into()])
        );
    }

    #[test]
    fn escape_sequences_in_quoted_tokens_are_decoded() {
        assert_eq!(
            split_args(br#""\xff\x00\n\q\"\\" '\'\n'"#),
            Some(vec![b"\xff\x00\nq\"\\".to_vec(), b"'\\n".to_vec()])
        );
        // An invalid hex escape yields the letter x, not an error.
        assert_eq!(tokens(r#""\xg1""#), Some(vec!["xg1".into()]));
    }

    #[test]
    fn line_with_unbalanced_quotes_is_rejected() {
        for line in ["\"abc", "'abc", "\"abc\"d", "'abc'd", "\"abc\\\"", "\"\\"] {
            assert_eq!(tokens(line), None, "{line}");
        }
    }

    #[test]
    fn quoting_round_trips_all_bytes() {
        let all: Vec<u8> = (0..=255).collect();
        let mut line = Vec::new();
        quote(&all, &mut line);
        assert_eq!(split_args(&line), Some(vec![all]));
    }
}
