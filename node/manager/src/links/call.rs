//! Pipelines of commands, and their results.

use core::time::Duration;

use shoal_resp::{Frame, write_command};
use shoal_slots::NodeId;

/// The commands of one request.
pub(crate) struct Call {
    pub(super) bytes: Vec<u8>,
    pub(super) count: usize,
    pub(super) timeout: Duration,
    pub(super) keeps_open: bool,
}

impl Call {
    /// Creates a call without commands. If its replies take longer than `timeout`, the connection
    /// is closed, and all of its calls fail.
    pub(crate) const fn new(timeout: Duration) -> Self {
        Self::encoded(Vec::new(), 0, timeout)
    }

    /// Creates a call from `count` commands in RESP.
    pub(crate) const fn encoded(bytes: Vec<u8>, count: usize, timeout: Duration) -> Self {
        Self {
            bytes,
            count,
            timeout,
            keeps_open: false,
        }
    }

    /// Appends a command.
    pub(crate) fn with(mut self, args: &[&[u8]]) -> Self {
        write_command(&mut self.bytes, args);
        self.count += 1;
        self
    }

    /// Keeps the connection open from now on, even while it is idle.
    pub(crate) const fn keep_open(mut self) -> Self {
        self.keeps_open = true;
        self
    }
}

pub(crate) type Response = Result<Replies, CallError>;

/// The replies to a [`Call`], which can be errors.
#[derive(Clone, Debug)]
pub(crate) struct Replies {
    /// The ID that the peer had when the connection was opened. `None` for this node.
    pub(crate) node: Option<NodeId>,
    pub(crate) frames: Vec<Frame>,
}

/// The reason why a [`Call`] has no replies.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
pub(crate) enum CallError {
    /// The connection could not be opened.
    #[error("{0}")]
    NotConnected(String),
    /// The connection has failed. The commands may have run.
    #[error("{0}")]
    Unreachable(String),
    /// The server is not a managed node with this cluster's name and secret. No command was sent.
    #[error("{0}")]
    Refused(String),
}
