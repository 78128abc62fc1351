//! Manifest serialization, one line per file: the base file, the history, then incremental files.

use alloc::string::{String, ToString};
use core::fmt::{self, Display, Formatter, Write};

use shoal_rdb::Crc64;

use super::{FileInfo, FileKind, Manifest};
use crate::checksum::digits;

/// The name of the last field of a line, whose value is the checksum of the other fields.
pub(super) const CHECKSUM_FIELD: &str = "shoal-crc";
/// The name of the field with the digest of the base file's fingerprint, in hexadecimal.
pub(super) const FINGERPRINT_FIELD: &str = "shoal-base";

impl Manifest {
    /// Returns the text of the manifest, with a checksum at the end of each line.
    ///
    /// [`Self::parse`] verifies that field, and Redis ignores it. Without it, one wrong bit can turn
    /// an incremental file into a history file, which the server then deletes.
    #[must_use]
    pub fn with_checksums(&self) -> String {
        let line = |file: &FileInfo| {
            let mut fields = file.to_string();
            if let Some(digest) = self.base_digest.filter(|_| file.kind == FileKind::Base) {
                fields += &alloc::format!(" {FINGERPRINT_FIELD} {digest:016x}");
            }
            let checksum = checksum_suffix(fields.as_bytes());
            fields + &checksum + "\n"
        };
        self.lines().map(line).collect()
    }

    fn lines(&self) -> impl Iterator<Item = &FileInfo> {
        let base = self.base.iter();
        base.chain(&self.history).chain(&self.increments)
    }
}

/// Returns the text that follows `fields` in a line with a checksum.
pub(super) fn checksum_suffix(fields: &[u8]) -> String {
    let mut crc = Crc64::new();
    crc.update(fields);
    alloc::format!(" {CHECKSUM_FIELD} {}", digits(&crc).escape_ascii())
}

impl Display for Manifest {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        self.lines().try_for_each(|file| writeln!(f, "{file}"))
    }
}

impl Display for FileInfo {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str("file ")?;
        if self.name.is_empty() || self.name.bytes().any(needs_quotes) {
            write_quoted(f, &self.name)?;
        } else {
            f.write_str(&self.name)?;
        }
        write!(f, " seq {} type {}", self.seq, self.kind.letter())
    }
}

/// Returns whether a file name that contains `byte` must be quoted in the manifest. Unlike Redis,
/// also quotes names that contain `'`. Redis writes those unquoted and then fails to parse its own
/// manifest.
const fn needs_quotes(byte: u8) -> bool {
    !byte.is_ascii_graphic() || matches!(byte, b'"' | b'\'' | b'\\')
}

fn write_quoted(f: &mut Formatter<'_>, name: &str) -> fmt::Result {
    f.write_char('"')?;
    for byte in name.bytes() {
        match byte {
            b'"' | b'\\' => write!(f, "\\{}", char::from(byte))?,
            b'\n' => f.write_str("\\n")?,
            b'\r' => f.write_str("\\r")?,
            b'\t' => f.write_str("\\t")?,
            0x07 => f.write_str("\\a")?,
            0x08 => f.write_str("\\b")?,
            b' '..=b'~' => f.write_char(char::from(byte))?,
            _ => write!(f, "\\x{byte:02x}")?,
        }
    }
    f.write_char('"')
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Names;

    fn line(name: &str) -> String {
        let mut manifest = Manifest::default();
        manifest.adopt(&Names::new("d", name));
        let text = manifest.to_string();
        assert_eq!(Manifest::parse(text.as_bytes()).unwrap(), manifest);
        text
    }

    #[test]
    fn file_names_with_spaces_quotes_or_non_ascii_bytes_are_quoted() {
        assert_eq!(line("a.b"), "file a.b seq 1 type b\n");
        assert_eq!(line("a'b"), "file \"a'b\" seq 1 type b\n");
        assert_eq!(line("a b"), "file \"a b\" seq 1 type b\n");
        assert_eq!(
            line("a\"\n\t\u{7}"),
            "file \"a\\\"\\n\\t\\a\" seq 1 type b\n"
        );
        assert_eq!(line("é"), "file \"\\xc3\\xa9\" seq 1 type b\n");
    }
}
