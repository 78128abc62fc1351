//! Errors in the input from the other side of a replication link.

use shoal_slots::ReplOffset;

/// An error in a reply line from the primary.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum LineError {
    /// The line exceeds the length limit.
    #[error("line longer than {max} bytes")]
    TooLong {
        /// The limit in bytes.
        max: usize,
    },
    /// `+FULLRESYNC` lacks a 40-character replication ID or an offset.
    #[error("malformed +FULLRESYNC")]
    BadFullResync,
    /// `+CONTINUE` is followed by an invalid replication ID.
    #[error("malformed +CONTINUE")]
    BadContinue,
    /// An offset does not fit in a signed 64-bit integer.
    #[error("offset out of range")]
    OffsetOutOfRange,
    /// `$` is followed by neither a length nor a 40-byte EOF marker.
    #[error("malformed RDB payload header")]
    BadPayloadHeader,
    /// The line is not valid at this point of the protocol.
    #[error("unexpected line")]
    Unexpected,
}

/// An error in the replication stream.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum StreamError {
    /// The input is not an array of bulk strings, or a length exceeds the limits.
    #[error("malformed command in the replication stream")]
    NotACommand,
    /// `SELECT` has an invalid database number.
    #[error("malformed SELECT in the replication stream")]
    BadSelect,
    /// The replication offset would overflow.
    #[error("replication offset {0} would overflow")]
    OffsetExhausted(ReplOffset),
}

/// An error reply to `PSYNC`, `SYNC` or `REPLCONF`. Displays as the reply without the leading `-`.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum PsyncError {
    /// This node is a replica whose own link to its primary is down.
    #[error("NOMASTERLINK Can't SYNC while not connected with my master")]
    NoPrimaryLink,
    /// A coordinated `FAILOVER` is in progress.
    #[error("NOMASTERLINK Can't SYNC while failing over")]
    FailingOver,
    /// The dataset has hash fields with a TTL, which the replica's server version cannot load.
    ///
    /// The reply uses the `NOMASTERLINK` code to slow down retries. A replica waits a second after
    /// that error, but retries with `SYNC` in a tight loop after any other.
    #[error(
        "NOMASTERLINK Can't SYNC: the dataset has hash fields with a TTL, which version {0} cannot load. Upgrade this replica to Valkey 9"
    )]
    NeedsUpgrade(alloc::string::String),
    /// A filtered snapshot was requested without `capa eof`.
    #[error("ERR Filtered replica requires EOF capability")]
    FilterNeedsEof,
    /// An argument is not an integer or is out of range.
    #[error("ERR value is not an integer or out of range")]
    NotANumber,
    /// `PSYNC … FAILOVER` has a replication ID other than this node's.
    #[error("ERR PSYNC FAILOVER replid must match my replid.")]
    FailoverReplid,
    /// `PSYNC … FAILOVER` sent to a primary.
    #[error("ERR PSYNC FAILOVER can't be sent to a master.")]
    FailoverToPrimary,
    /// `REPLCONF` has an option without a value, or `PSYNC` has too few arguments.
    #[error("ERR syntax error")]
    Syntax,
    /// `REPLCONF rdb-only` has a value other than 0 or 1.
    #[error("ERR value is out of range, value must between 0 and 1")]
    NotABoolean,
    /// `REPLCONF ip-address` of 256 bytes or more.
    #[error("ERR REPLCONF ip-address provided by replica instance is too long: {0} bytes")]
    AddressTooLong(usize),
    /// `REPLCONF rdb-filter-only` with an unknown filter.
    #[error("ERR Unsupported rdb-filter-only option: {0}")]
    UnknownFilter(alloc::string::String),
    /// `REPLCONF set-cluster-node-id` has an invalid node ID.
    #[error("ERR Unknown node {0}")]
    UnknownNode(alloc::string::String),
    /// An unknown `REPLCONF` option.
    #[error("ERR Unrecognized REPLCONF option: {0}")]
    UnknownOption(alloc::string::String),
}
