//! Manifest parse errors, with the messages that Redis logs.

use alloc::string::String;

/// The reason that a manifest is invalid. `Display` prints the same message as Redis.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum ManifestErrorKind {
    /// The manifest is empty.
    #[error("Found an empty AOF manifest")]
    Empty,
    /// A line exceeds 1024 bytes, contains a NUL byte, or has no final newline.
    #[error("The AOF manifest file contains too long line")]
    LineTooLong,
    /// A line is blank, has an odd number of tokens or fewer than six, or lacks a required field.
    #[error("Invalid AOF manifest file format")]
    Format,
    /// A file name contains a path separator.
    #[error("File can't be a path, just a filename")]
    Path,
    /// More than one base file is listed.
    #[error("Found duplicate base file information")]
    DuplicateBase,
    /// The sequence number of an incremental file is not greater than the previous one.
    #[error("Found a non-monotonic sequence number")]
    NotMonotonic,
    /// The file type is not `b`, `i` or `h`.
    #[error("Unknown AOF file type")]
    UnknownType,
    /// A line has changed since [`Manifest::with_checksums`](super::Manifest::with_checksums)
    /// wrote it. Redis has no such error.
    #[error("A line of the AOF manifest has a wrong checksum")]
    Checksum,
}

/// An error from parsing a manifest, with its location.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
#[error("{kind} (line {line})")]
pub struct ManifestError {
    /// The reason for the error.
    pub kind: ManifestErrorKind,
    /// The 1-based line number, or 0 if the manifest is empty.
    pub line: usize,
    /// The trimmed line, or `None` if the line is too long or the manifest is empty.
    pub text: Option<String>,
}
