//! Errors from parsing nodes.conf.

use core::fmt;

/// An error from parsing nodes.conf, with its position.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct NodesConfError {
    /// The line, counted from 1.
    pub line: usize,
    /// The column in bytes, counted from 1; `None` if the error applies to the whole line.
    pub column: Option<usize>,
    /// The kind of error.
    pub kind: NodesConfErrorKind,
}

impl core::error::Error for NodesConfError {}

impl fmt::Display for NodesConfError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {}", self.line)?;
        if let Some(column) = self.column {
            write!(f, ", column {column}")?;
        }
        write!(f, ": {}", self.kind)
    }
}

/// The kind of a [`NodesConfError`].
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum NodesConfErrorKind {
    /// The file is empty. The caller decides whether that indicates a new node.
    #[error("the file is empty")]
    Empty,
    /// The last line has no newline, so the file is truncated.
    #[error("the last line is not finished: the file was cut off")]
    Unfinished,
    /// The `vars` line with the epochs is missing or incomplete, so the file is truncated.
    #[error("the line `vars currentEpoch … lastVoteEpoch …` is missing")]
    NoVars,
    /// The file has a second `vars` line.
    #[error("a second `vars` line; the first is line {first}")]
    SecondVars {
        /// The number of the first `vars` line.
        first: usize,
    },
    /// A name in the `vars` line has no value.
    #[error("a variable without a value")]
    VarWithoutValue,
    /// No line has the `myself` flag.
    #[error("no node is `myself`")]
    NoMyself,
    /// Two lines have the `myself` flag.
    #[error("a second `myself`; the first is in line {first}")]
    SecondMyself {
        /// The number of the first line with the `myself` flag.
        first: usize,
    },
    /// Two lines have the same node ID.
    #[error("the node of line {first} again")]
    SecondLine {
        /// The number of the first line with this node ID.
        first: usize,
    },
    /// A node line has fewer than eight fields.
    #[error("{got} fields instead of at least 8")]
    TooFewFields {
        /// The number of fields found.
        got: usize,
    },
    /// A node ID is not 40 characters of 0-9 and a-z.
    #[error("not a node id")]
    BadId,
    /// An address is not of the form `ip:port@cport`.
    #[error("not an address of the form ip:port@cport")]
    BadAddress,
    /// A hostname is invalid.
    #[error("not a host name")]
    BadHostname,
    /// An auxiliary field is not of the form `name=value`, or its value is invalid.
    #[error("not a field of the form name=value, or a value that the name does not allow")]
    BadAux,
    /// An auxiliary field has an empty name.
    #[error("unknown field")]
    UnknownAux,
    /// A flag name is unknown.
    #[error("unknown flag")]
    BadFlag,
    /// A node is both a primary and a replica, or is a replica of itself.
    #[error("contradictory role")]
    BadRole,
    /// A number is malformed or out of range.
    #[error("not a number in range")]
    BadNumber,
    /// The link state is neither `connected` nor `disconnected`.
    #[error("neither `connected` nor `disconnected`")]
    BadLinkState,
    /// A token is not a slot, a slot range, or a migrating or importing slot.
    #[error("not a slot, a range of slots or a slot on the move")]
    BadSlot,
    /// A slot is assigned twice.
    #[error("slot {slot} has an owner already")]
    SlotTaken {
        /// The slot.
        slot: u16,
    },
    /// A line other than `myself` has a migrating or importing slot.
    #[error("a slot on the move in the line of another node")]
    ForeignMark,
}
