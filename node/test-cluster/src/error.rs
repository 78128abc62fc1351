//! The error type of all operations.

use std::io;

use shoal_sim::SimError;

/// The error returned when a cluster cannot start or an operation on it fails.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    kind: ErrorKind,
    message: String,
}

/// The category of an [`Error`].
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum ErrorKind {
    /// An argument or a line of the configuration is invalid.
    InvalidInput,
    /// A node is not in the state or role that the operation needs, for example because it is down.
    InvalidState,
    /// A node replied with an error, or a slot migration failed.
    Rejected,
    /// The operation did not reach its outcome within the [timeout](crate::Builder::timeout).
    TimedOut,
    /// The operating system did not provide a socket or a thread.
    Io,
    /// The cluster stopped because of a bug in Shoal. All later operations fail too.
    Internal,
}

impl Error {
    /// Returns the category of the error.
    #[must_use]
    pub const fn kind(&self) -> ErrorKind {
        self.kind
    }

    pub(crate) fn io(action: &str, error: &io::Error) -> Self {
        ErrorKind::Io.error(format!("cannot {action}: {error}"))
    }

    pub(crate) fn simulation(error: SimError) -> Self {
        match error {
            SimError::CannotStart(_) => ErrorKind::InvalidInput.error(error.to_string()),
            _ => ErrorKind::Internal.error(format!("the cluster has stopped: {error}")),
        }
    }
}

impl ErrorKind {
    pub(crate) fn error(self, message: impl Into<String>) -> Error {
        Error {
            kind: self,
            message: message.into(),
        }
    }
}
