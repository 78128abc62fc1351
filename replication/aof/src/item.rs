//! The items and errors that the AOF reader returns.

use shoal_resp::{Args, RequestError};

/// One entry of an AOF.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum AofEntry<'a> {
    /// A command.
    Command {
        /// The command name and arguments.
        args: Args<'a>,
        /// The RESP encoding of the whole command.
        raw: &'a [u8],
        /// The file offset of the first byte.
        offset: u64,
        /// The position of the command relative to `MULTI` and `EXEC`.
        place: TransactionPosition,
    },
    /// A comment line, which starts with `#`.
    Annotation {
        /// The line without its terminator.
        text: &'a [u8],
        /// The file offset of the first byte.
        offset: u64,
        /// For a `#TS:<seconds>` annotation, the Unix time in seconds of the commands that follow.
        timestamp: Option<i64>,
    },
}

/// The position of a command relative to a transaction.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum TransactionPosition {
    /// Outside any transaction.
    Alone,
    /// The `MULTI` that opens a transaction. The following commands take effect only with `EXEC`.
    Begin,
    /// Between `MULTI` and `EXEC`.
    Within,
    /// The `EXEC` that closes a transaction.
    End,
    /// A second `MULTI` while a transaction is already open. The open transaction continues. This
    /// can occur in an AOF that Redis has repaired.
    NestedBegin,
    /// An `EXEC` without a preceding `MULTI`. It has no commands to execute.
    StrayEnd,
}

/// The error for a corrupt AOF. Reading cannot continue after it. A file that is merely cut short
/// causes [`TruncatedAof`] instead, and can be repaired.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[error("{kind} at offset {offset}")]
pub struct AofError {
    /// The file offset of the invalid item.
    pub offset: u64,
    /// The kind of corruption.
    pub kind: AofErrorKind,
}

/// The kind of corruption in an AOF.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum AofErrorKind {
    /// An item starts with a byte other than `*` (command) or `#` (annotation), or an annotation
    /// contains a zero byte.
    #[error("unexpected byte {got:#04x}")]
    UnexpectedByte {
        /// The unexpected byte.
        got: u8,
    },
    /// A command has no arguments, not even a name.
    #[error("empty command")]
    EmptyCommand,
    /// A command is not valid RESP.
    #[error("{0}")]
    Command(RequestError),
    /// An annotation exceeds the line length limit.
    #[error("annotation too long")]
    AnnotationTooLong,
    /// The bytes before an annotation of [`AofChecksum`](crate::AofChecksum) have changed. The items
    /// since the previous checksum, which the reader has already returned, may be wrong.
    #[error("wrong checksum")]
    Checksum,
}

/// The error for a truncated AOF, such as one left by a crash.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[error("{kind}, valid up to offset {keep}")]
pub struct TruncatedAof {
    /// The length in bytes of the valid prefix, to which the file can be truncated.
    pub keep: u64,
    /// The kind of incomplete data at the end of the file.
    pub kind: TruncationKind,
}

/// The kind of incomplete data at the end of a truncated AOF.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
pub enum TruncationKind {
    /// The last command or annotation is incomplete.
    #[error("unexpected end of file")]
    Item,
    /// All commands are complete, but the last transaction has no `EXEC`.
    #[error("transaction without EXEC")]
    Transaction,
}
