//! The messages that nodes exchange.

use alloc::sync::Arc;

use crate::change::Proposal;
use crate::record::{Record, RecordId, Stamp, Token};
use crate::write::Write;

/// Identifies a committed record. Committed versions of a record never conflict, so no term is
/// needed.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct Position {
    /// The record.
    pub id: RecordId,
    /// The version.
    pub version: u64,
}

pub(crate) const fn position(record: &Record) -> Position {
    Position {
        id: record.id,
        version: record.stamp.version,
    }
}

/// A summary of a node's state, small enough to include in every heartbeat.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
pub struct Status {
    /// The node's token.
    pub token: Token,
    /// The node's committed record, even if it is disabled or abandoned.
    pub position: Option<Position>,
    /// Whether the node takes part in the agreement on that record.
    pub is_active: bool,
    /// Whether the node has accepted that record, and changes no slot owner without it.
    pub is_bound: bool,
}

/// A message between two nodes. Messages may be lost, duplicated, delayed and reordered.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
pub enum Message {
    /// Requests a [`Message::Status`].
    Probe,
    /// The sender's status.
    Status(Status),
    /// A committed record.
    Commit(Arc<Record>),
    /// Asks a voter to commit a proposal, and to become the leader first if necessary.
    Propose(RecordId, Proposal),
    /// Requests a vote.
    RequestVote {
        /// The record.
        id: RecordId,
        /// The term of the election.
        term: u64,
        /// The candidate's token.
        candidate: Token,
        /// The stamp of the candidate's latest copy.
        stamp: Stamp,
    },
    /// A vote, and a promise to store no copy of an earlier term.
    Vote {
        /// The record.
        id: RecordId,
        /// The term of the election.
        term: u64,
        /// The candidate's token.
        candidate: Token,
        /// The sender's token.
        voter: Token,
        /// The sender's latest copy, if it is newer than that of the candidate.
        newer: Option<Arc<Record>>,
    },
    /// Asks a voter to store the leader's uncommitted copy.
    Store(Arc<Record>),
    /// Confirms that a copy is on the sender's disk.
    Stored {
        /// The record.
        id: RecordId,
        /// The stamp of the copy.
        stamp: Stamp,
        /// The sender's token.
        voter: Token,
    },
    /// Rejects a request from an earlier term.
    Reject {
        /// The record.
        id: RecordId,
        /// The sender's term.
        term: u64,
    },
    /// Asks a voter to commit a write of a register, and to become the leader first if necessary.
    Write(Write),
}
