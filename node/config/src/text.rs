//! Decoding of hand-edited text files. Editors may add a byte-order mark (BOM), save as UTF-16 or
//! use other line endings. All readers of such files normalize them with [`read_text`].

use std::borrow::Cow;

/// The UTF-8 BOM. In concatenated files, it can also appear at the start of a later line.
const BOM: &[u8] = b"\xef\xbb\xbf";

/// An error decoding a text file.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum TextError {
    /// The file uses this unsupported encoding.
    #[error("it is encoded in {0}; save it as UTF-8")]
    Encoding(&'static str),
    /// The file is UTF-16, but is truncated or contains an unpaired surrogate.
    #[error("it is encoded in UTF-16 and damaged; save it again, as UTF-8")]
    Damaged,
}

/// Normalizes a text file to UTF-8 with LF line endings and no byte-order marks.
///
/// Invalid UTF-8 is preserved, because passwords and paths may contain arbitrary bytes.
///
/// ```
/// let saved_by_windows = b"\xff\xfep\0o\0r\0t\0 \x007\0\r\0\n\0";
/// assert_eq!(&*shoal_config::read_text(saved_by_windows)?, b"port 7\n");
/// # Ok::<(), shoal_config::TextError>(())
/// ```
///
/// # Errors
/// Fails if the file is UTF-32 or malformed UTF-16.
pub fn read_text(bytes: &[u8]) -> Result<Cow<'_, [u8]>, TextError> {
    let text = match bytes {
        [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] => {
            return Err(TextError::Encoding("UTF-32"));
        }
        [0xff, 0xfe, rest @ ..] => from_utf16(rest, u16::from_le_bytes)?.into(),
        [0xfe, 0xff, rest @ ..] => from_utf16(rest, u16::from_be_bytes)?.into(),
        // Without a BOM, UTF-16 is recognized by the zero bytes between ASCII characters.
        [1..=255, 0, 1..=255, 0, ..] => from_utf16(bytes, u16::from_le_bytes)?.into(),
        [0, 1..=255, 0, 1..=255, ..] => from_utf16(bytes, u16::from_be_bytes)?.into(),
        _ => Cow::Borrowed(bytes),
    };
    Ok(if is_normalized(&text) {
        text
    } else {
        normalize_lines(&text).into()
    })
}

fn from_utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<Vec<u8>, TextError> {
    let (units, rest) = bytes.as_chunks::<2>();
    let chars = char::decode_utf16(units.iter().copied().map(unit));
    let text: Result<String, _> = chars.collect();
    match text {
        Ok(text) if rest.is_empty() => Ok(text.into_bytes()),
        _ => Err(TextError::Damaged),
    }
}

fn is_normalized(text: &[u8]) -> bool {
    !text.contains(&b'\r') && !text.windows(BOM.len()).any(|bytes| bytes == BOM)
}

/// Converts all line endings to LF, and removes a BOM from the start of each line.
pub(crate) fn normalize_lines(text: &[u8]) -> Vec<u8> {
    let (mut plain, mut rest) = (Vec::with_capacity(text.len()), text);
    loop {
        rest = rest.strip_prefix(BOM).unwrap_or(rest);
        let end = rest.iter().position(|byte| matches!(byte, b'\r' | b'\n'));
        let Some((line, after)) = end.and_then(|end| rest.split_at_checked(end)) else {
            plain.extend_from_slice(rest);
            return plain;
        };
        plain.extend_from_slice(line);
        plain.push(b'\n');
        let next = after.strip_prefix(b"\r\n").or_else(|| after.get(1..));
        rest = next.unwrap_or_default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(bytes).collect()
    }

    #[test]
    fn encodings_and_line_endings_are_normalized() {
        let text = "# жук 🪲\nport 7000\n\nrequirepass \"a b\"\n";
        let saved: [Vec<u8>; 9] = [
            text.into(),
            format!("\u{feff}{text}").into(),
            text.replace('\n', "\r\n").into(),
            text.replace('\n', "\r").into(),
            text.replacen('\n', "\r\n", 2).into(),
            text.replace("port", "\u{feff}port").into(),
            utf16(
                &format!("\u{feff}{text}").replace('\n', "\r\n"),
                u16::to_le_bytes,
            ),
            utf16(&format!("\u{feff}{text}"), u16::to_be_bytes),
            utf16(text, u16::to_le_bytes),
        ];
        for saved in saved {
            let read = read_text(&saved).unwrap();
            assert_eq!(
                String::from_utf8_lossy(&read),
                text,
                "{}",
                saved.escape_ascii()
            );
        }
    }

    #[test]
    fn decoding_errors_name_the_encoding() {
        let message = |bytes: &[u8]| read_text(bytes).unwrap_err().to_string();
        let utf32 = message(b"\xff\xfe\0\0p\0\0\0");
        assert_eq!(utf32, "it is encoded in UTF-32; save it as UTF-8");
        for damaged in [&b"\xff\xfep\0o"[..], b"\xfe\xff\xd8\0\0p"] {
            assert!(message(damaged).starts_with("it is encoded in UTF-16 and damaged"));
        }
    }

    #[test]
    fn invalid_utf8_is_preserved() {
        for bytes in [&b""[..], b"\xff", b"requirepass p\xe4ss\n", b"a\0b"] {
            assert!(matches!(read_text(bytes), Ok(Cow::Borrowed(same)) if same == bytes));
        }
    }
}
