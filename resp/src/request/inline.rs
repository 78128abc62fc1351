//! The tokenizer for inline requests, which are plain text lines with optional quotes and escapes.

use alloc::vec::Vec;

use crate::{ArgRange, RequestError};

/// Splits `line` into arguments like an inline request, resolving quotes and escapes. Returns
/// `None` if the quotes are unbalanced.
///
/// ```
/// let args = shoal_resp::split_args(b"#!lua name='my lib'");
/// assert_eq!(args, Some(vec![b"#!lua".to_vec(), b"name=my lib".to_vec()]));
/// assert_eq!(shoal_resp::split_args(b"'open"), None);
/// ```
#[must_use]
pub fn split_args(line: &[u8]) -> Option<Vec<Vec<u8>>> {
    let (mut text, mut ranges) = (Vec::new(), Vec::new());
    split_quoted(line, &mut text, &mut ranges).ok()?;
    let token = |range: &ArgRange| text.get(range.start..range.end).map(<[u8]>::to_vec);
    ranges.iter().map(token).collect()
}

/// Splits `line`, which must contain no quotes, at whitespace and appends each argument's range to
/// `ranges`.
pub(in crate::request) fn split_plain(line: &[u8], ranges: &mut Vec<ArgRange>) {
    let mut at = 0;
    while let Some(start) = next_token(line, at) {
        let len = line
            .get(start..)
            .unwrap_or_default()
            .iter()
            .take_while(|&&byte| !ends_token(byte))
            .count();
        ranges.push(ArgRange {
            start,
            end: start + len,
        });
        at = start + len;
    }
}

/// Splits `line` into arguments, resolving quotes and escapes. Appends the bytes of each argument
/// to `text`, and the argument's range within `text` to `ranges`.
pub(in crate::request) fn split_quoted(
    line: &[u8],
    text: &mut Vec<u8>,
    ranges: &mut Vec<ArgRange>,
) -> Result<(), RequestError> {
    let mut at = 0;
    while let Some(start) = next_token(line, at) {
        let begin = text.len();
        at = token(line, start, text)?;
        ranges.push(ArgRange {
            start: begin,
            end: text.len(),
        });
    }
    Ok(())
}

fn next_token(line: &[u8], at: usize) -> Option<usize> {
    let skipped = line.get(at..)?.iter().position(|&byte| !is_space(byte))?;
    Some(at + skipped)
}

/// Appends the argument that starts at `line[at]` to `text`, and returns the index just past the
/// argument. An opening quote may appear anywhere in an argument, but the closing quote ends the
/// argument.
fn token(line: &[u8], mut at: usize, text: &mut Vec<u8>) -> Result<usize, RequestError> {
    while let Some(&byte) = line.get(at) {
        match byte {
            b'"' => return check_after_quote(line, double_quoted(line, at + 1, text)?),
            b'\'' => return check_after_quote(line, single_quoted(line, at + 1, text)?),
            byte if ends_token(byte) => break,
            byte => text.push(byte),
        }
        at += 1;
    }
    Ok(at)
}

/// Checks that a closing quote is followed by whitespace or the end of the line.
fn check_after_quote(line: &[u8], at: usize) -> Result<usize, RequestError> {
    match line.get(at) {
        Some(&byte) if !is_space(byte) => Err(RequestError::UnbalancedQuotes),
        _ => Ok(at),
    }
}

/// Appends the contents of a double-quoted string to `text`, resolving C-style escapes. `at` is the
/// index just past the opening quote. Returns the index just past the closing quote.
fn double_quoted(line: &[u8], mut at: usize, text: &mut Vec<u8>) -> Result<usize, RequestError> {
    loop {
        match line.get(at..).unwrap_or_default() {
            [] => return Err(RequestError::UnbalancedQuotes),
            [b'"', ..] => return Ok(at + 1),
            [b'\\', b'x', high, low, ..] if high.is_ascii_hexdigit() && low.is_ascii_hexdigit() => {
                text.push(hex_value(*high) << 4 | hex_value(*low));
                at += 4;
            }
            [b'\\', escaped, ..] => {
                text.push(unescape(*escaped));
                at += 2;
            }
            [byte, ..] => {
                text.push(*byte);
                at += 1;
            }
        }
    }
}

/// Appends the contents of a single-quoted string to `text`. The only escape is `\'`. `at` is the
/// index just past the opening quote. Returns the index just past the closing quote.
fn single_quoted(line: &[u8], mut at: usize, text: &mut Vec<u8>) -> Result<usize, RequestError> {
    loop {
        match line.get(at..).unwrap_or_default() {
            [] => return Err(RequestError::UnbalancedQuotes),
            [b'\'', ..] => return Ok(at + 1),
            [b'\\', b'\'', ..] => {
                text.push(b'\'');
                at += 2;
            }
            [byte, ..] => {
                text.push(*byte);
                at += 1;
            }
        }
    }
}

fn unescape(letter: u8) -> u8 {
    match letter {
        b'n' => b'\n',
        b'r' => b'\r',
        b't' => b'\t',
        b'b' => 0x08,
        b'a' => 0x07,
        other => other,
    }
}

fn hex_value(digit: u8) -> u8 {
    match digit {
        b'0'..=b'9' => digit - b'0',
        _ => (digit | 0x20).wrapping_sub(b'a').wrapping_add(10),
    }
}

/// Matches C's `isspace`.
fn is_space(byte: u8) -> bool {
    matches!(byte, b' ' | b'\t'..=b'\r')
}

/// Returns whether `byte` ends an unquoted token. Vertical tab and form feed do not.
fn ends_token(byte: u8) -> bool {
    matches!(byte, b' ' | b'\n' | b'\r' | b'\t')
}
