//! Manifest serialization, one line per file: the base file, the history, then incremental files.

use core::fmt::{self, Display, Formatter, Write};

use super::{FileInfo, Manifest};

impl Display for Manifest {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let mut lines = self
            .base
            .iter()
            .chain(&self.history)
            .chain(&self.increments);
        lines.try_for_each(|file| writeln!(f, "{file}"))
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
    use alloc::string::{String, ToString};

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
