//! The reasons why a node does not start, does not shut down, or exits.

use std::io;
use std::time::Duration;

/// The reason why a node exited.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum Exit {
    /// `SHUTDOWN`, a signal or [`Server::shutdown`](crate::Server::shutdown) completed.
    Shutdown,
    /// [`Server::kill`](crate::Server::kill) stopped the node without saving.
    Killed,
    /// `DEBUG RESTART` or `DEBUG CRASH-AND-RECOVER` requested a new start after this delay.
    Restart(Duration),
    /// The node could not continue, for example because it could not save nodes.conf.
    Failed(String),
    /// A thread panicked, or a command such as `DEBUG PANIC` requested a crash.
    Crashed(String),
}

impl Exit {
    /// Returns whether the node failed or crashed.
    pub const fn is_failure(&self) -> bool {
        matches!(self, Self::Failed(_) | Self::Crashed(_))
    }
}

/// The error returned when a node cannot start.
///
/// Its message is the line that the node logs. The underlying error, if any, is its source.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub struct StartError {
    kind: StartErrorKind,
    message: String,
    source: Option<io::Error>,
}

/// The step at which a start failed.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum StartErrorKind {
    /// An option cannot be applied, such as `dir`, `logfile` or `aclfile`.
    Config,
    /// nodes.conf is locked by another node, unreadable or corrupt.
    NodesFile,
    /// A certificate or key cannot be loaded.
    Tls,
    /// A port or the Unix socket cannot be bound.
    Listen,
    /// The operating system did not provide a thread or a descriptor.
    Resources,
    /// The node exited before it accepted clients, for example because of a corrupt RDB file.
    Exited,
}

impl StartError {
    /// Returns the step at which the start failed.
    pub const fn kind(&self) -> StartErrorKind {
        self.kind
    }

    pub(crate) fn caused_by(mut self, source: io::Error) -> Self {
        self.source = Some(source);
        self
    }

    /// Returns the error for a thread or runtime that could not be created.
    pub(crate) fn cannot_start(what: &str, error: io::Error) -> Self {
        let message = format!("Cannot start {what}: {error}");
        StartErrorKind::Resources.error(message).caused_by(error)
    }
}

impl StartErrorKind {
    pub(crate) fn error(self, message: impl Into<String>) -> StartError {
        StartError {
            kind: self,
            message: message.into(),
            source: None,
        }
    }
}

/// The error returned when a shutdown fails or is aborted. The node keeps running.
#[derive(Debug, thiserror::Error)]
#[error("the node did not shut down; its log has the reason")]
#[non_exhaustive]
pub struct ShutdownError;
