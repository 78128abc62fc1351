//! The manifest parser, which follows Redis' rules.
//!
//! Each line is tokenized like an inline request and consists of name-value pairs: `file`, `seq`
//! and `type`. Unknown names are ignored for compatibility with later versions.

use alloc::borrow::ToOwned;
use alloc::string::String;
use alloc::vec::Vec;
use core::str::FromStr;

use shoal_resp::{Args, Limits, Progress, RequestParser};

use super::write::{CHECKSUM_FIELD, FINGERPRINT_FIELD, checksum_suffix};
use super::{FileInfo, FileKind, Manifest, ManifestError, ManifestErrorKind as Kind};

/// Maximum line length in bytes, including the newline.
const LINE_MAX: usize = 1024;
/// Minimum number of tokens in a line: three name-value pairs.
const TOKENS_MIN: usize = 6;

impl Manifest {
    /// Parses the text of a manifest.
    ///
    /// # Errors
    /// Returns [`ManifestError`] for the first invalid line. No part of such a manifest can be
    /// trusted.
    pub fn parse(text: &[u8]) -> Result<Self, ManifestError> {
        let mut manifest = Self::default();
        let mut rest = text;
        let mut number = 0;
        while !rest.is_empty() {
            number += 1;
            let line;
            (line, rest) = split_line(rest);
            if line.starts_with(b"#") {
                continue;
            }
            manifest.take_line(line).map_err(|kind| ManifestError {
                kind,
                line: number,
                text: (kind != Kind::LineTooLong)
                    .then(|| String::from_utf8_lossy(trim(line)).into_owned()),
            })?;
        }
        if number == 0 {
            return Err(ManifestError {
                kind: Kind::Empty,
                line: 0,
                text: None,
            });
        }
        Ok(manifest)
    }

    fn take_line(&mut self, line: &[u8]) -> Result<(), Kind> {
        // Report a NUL byte as "line too long", like Redis, which stops reading the line at the NUL
        // and therefore does not find the newline.
        if !line.ends_with(b"\n") || line.contains(&0) {
            return Err(Kind::LineTooLong);
        }
        let (file, digest) = read_line(trim(line))?;
        match file.kind {
            FileKind::Base if self.base.is_some() => return Err(Kind::DuplicateBase),
            FileKind::Base => {
                self.base_seq = self.base_seq.max(file.seq);
                self.base = Some(file);
                self.base_digest = digest;
            }
            FileKind::History => {
                self.reserve_seq(&file);
                self.history.push(file);
            }
            FileKind::Increment => {
                let last = self.increments.last().map_or(0, |last| last.seq);
                if file.seq <= last {
                    return Err(Kind::NotMonotonic);
                }
                self.increment_seq = self.increment_seq.max(file.seq);
                self.increments.push(file);
            }
        }
        Ok(())
    }

    /// Reserves the sequence number of a superseded (history) file, so that no new file gets the
    /// same name. The superseded file may still exist on disk.
    fn reserve_seq(&mut self, file: &FileInfo) {
        if file.name.ends_with(".incr.aof") {
            self.increment_seq = self.increment_seq.max(file.seq);
        } else {
            self.base_seq = self.base_seq.max(file.seq);
        }
    }
}

impl FromStr for Manifest {
    type Err = ManifestError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        Self::parse(text.as_bytes())
    }
}

/// Splits off the first line, including its newline, but at most `LINE_MAX` bytes.
fn split_line(text: &[u8]) -> (&[u8], &[u8]) {
    let end = memchr::memchr(b'\n', text).map_or(text.len(), |at| at + 1);
    text.split_at(end.min(LINE_MAX).min(text.len()))
}

fn trim(line: &[u8]) -> &[u8] {
    line.trim_ascii()
}

/// Returns the file of a line, and the digest of its fingerprint.
fn read_line(line: &[u8]) -> Result<(FileInfo, Option<u64>), Kind> {
    // Tokenize the line with the parser for inline requests. The leading space keeps that parser
    // from treating a line that starts with `*` as a RESP array.
    let mut request = Vec::with_capacity(line.len() + 2);
    request.push(b' ');
    request.extend_from_slice(line);
    request.push(b'\n');
    let mut parser = RequestParser::new(Limits::default());
    match parser.parse(&request) {
        Ok(Progress::Request { .. }) => {}
        _ => return Err(Kind::Format),
    }
    let tokens = parser.args(&request);
    let file = read_tokens(tokens)?;
    let mut names = tokens.iter().step_by(2);
    if names.any(|name| name == CHECKSUM_FIELD.as_bytes()) && !has_correct_checksum(line) {
        return Err(Kind::Checksum);
    }
    let mut fields = tokens
        .iter()
        .step_by(2)
        .zip(tokens.iter().skip(1).step_by(2));
    let field = fields.find(|(name, _)| *name == FINGERPRINT_FIELD.as_bytes());
    let text = field.and_then(|(_, value)| core::str::from_utf8(value).ok());
    Ok((
        file,
        text.and_then(|text| u64::from_str_radix(text, 16).ok()),
    ))
}

fn has_correct_checksum(line: &[u8]) -> bool {
    let fields = line.rsplitn(3, |byte| *byte == b' ').nth(2);
    fields.is_some_and(|fields| line.ends_with(checksum_suffix(fields).as_bytes()))
}

fn read_tokens(tokens: Args<'_>) -> Result<FileInfo, Kind> {
    if tokens.len() < TOKENS_MIN || !tokens.len().is_multiple_of(2) {
        return Err(Kind::Format);
    }
    let (mut name, mut seq, mut letter) = (None, 0, None);
    let mut tokens = tokens.iter();
    while let (Some(field), Some(value)) = (tokens.next(), tokens.next()) {
        if field.eq_ignore_ascii_case(b"file") {
            name = Some(read_name(value)?);
        } else if field.eq_ignore_ascii_case(b"seq") {
            seq = leading_number(value);
        } else if field.eq_ignore_ascii_case(b"type") {
            letter = value.first().copied();
        }
    }
    match (name, seq, letter) {
        (Some(name), seq, Some(letter)) if seq != 0 => Ok(FileInfo {
            name,
            seq,
            kind: kind_of(letter)?,
        }),
        _ => Err(Kind::Format),
    }
}

fn read_name(value: &[u8]) -> Result<String, Kind> {
    if value.iter().any(|byte| matches!(byte, b'/' | b'\\')) {
        return Err(Kind::Path);
    }
    let name = core::str::from_utf8(value).map_err(|_| Kind::Format)?;
    Ok(name.to_owned())
}

fn kind_of(letter: u8) -> Result<FileKind, Kind> {
    match letter {
        b'b' => Ok(FileKind::Base),
        b'i' => Ok(FileKind::Increment),
        b'h' => Ok(FileKind::History),
        _ => Err(Kind::UnknownType),
    }
}

/// Parses the leading integer like C's `atoll`. Returns 0 if there is none.
fn leading_number(text: &[u8]) -> i64 {
    let text = text.trim_ascii_start();
    let (negative, digits) = match text {
        [b'-', digits @ ..] => (true, digits),
        [b'+', digits @ ..] => (false, digits),
        digits => (false, digits),
    };
    let digits = digits.iter().take_while(|byte| byte.is_ascii_digit());
    let value = digits.fold(0_i64, |value, digit| {
        value
            .saturating_mul(10)
            .saturating_add(i64::from(digit - b'0'))
    });
    if negative { -value } else { value }
}

#[cfg(test)]
mod tests {
    use alloc::format;
    use alloc::string::ToString;

    use super::*;

    fn error(text: &str) -> Kind {
        Manifest::parse(text.as_bytes()).unwrap_err().kind
    }

    #[test]
    fn invalid_manifests_are_rejected_as_in_redis() {
        let line = "file a seq 1 type i\n";
        assert_eq!(error(""), Kind::Empty);
        assert_eq!(error("\n"), Kind::Format);
        assert_eq!(error(&format!("{line}\n")), Kind::Format);
        assert_eq!(error("file a seq 1 type i"), Kind::LineTooLong);
        assert_eq!(
            error(&format!("x {}\n", "y".repeat(1024))),
            Kind::LineTooLong
        );
        assert_eq!(error("file a\0 seq 1 type i\n"), Kind::LineTooLong);
        assert_eq!(error("file a seq 1 type\n"), Kind::Format);
        assert_eq!(error("file a seq x type i\n"), Kind::Format);
        assert_eq!(error("file a seq 1 tipe i\n"), Kind::Format);
        assert_eq!(error("file a seq 1 type \"\"\n"), Kind::Format);
        assert_eq!(error("file \"a seq 1 type i\n"), Kind::Format);
        assert_eq!(error("file ../a seq 1 type i\n"), Kind::Path);
        assert_eq!(error("file a seq 1 type x\n"), Kind::UnknownType);
        assert_eq!(error(&format!("{line}{line}")), Kind::NotMonotonic);
        assert_eq!(error("file a seq -1 type i\n"), Kind::NotMonotonic);
        assert_eq!(
            error("file a seq 1 type b\nfile b seq 2 type b\n"),
            Kind::DuplicateBase
        );
        assert_eq!(error("*3 a seq 1 type b\n"), Kind::Format);
    }

    #[test]
    fn error_includes_line_number_and_text() {
        let error = Manifest::parse(b"# one\n  file a/b seq 1 type i \r\n").unwrap_err();
        assert_eq!(error.line, 2);
        assert_eq!(error.text.as_deref(), Some("file a/b seq 1 type i"));
        assert_eq!(
            error.to_string(),
            "File can't be a path, just a filename (line 2)"
        );
    }

    #[test]
    fn manifest_with_comments_reordered_or_unknown_fields_is_accepted() {
        let manifest = Manifest::parse(
            b"# a comment\nTYPE base SEQ 7x FILE \"a \\x41\\n\" later 1 * *\n#\nfile b seq 3 type i\n",
        );
        let manifest = manifest.unwrap();
        let base = manifest.base().unwrap();
        assert_eq!((base.name.as_str(), base.seq), ("a A\n", 7));
        assert_eq!(manifest.increments().len(), 1);
        assert!(Manifest::parse(b"# nothing yet\n").unwrap().is_empty());
    }
}
