//! The errors of the client.

use std::fmt;

use shoal_client::{Cause, Frame};

use crate::{FromReply, login};

/// The text for [`Cause::Canceled`]. Only a timeout cancels a request whose caller is still waiting.
pub(crate) const TIMED_OUT: &str = "the request timed out";

/// The failure of a command or of a connection attempt. [`applied`](Self::applied) says whether the
/// command has changed any data.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Error {
    kind: ErrorKind,
    /// `None` if the error does not belong to a command.
    applied: Option<Applied>,
    message: String,
    /// The length of the first word of `message`, before any context was appended.
    code_len: usize,
    /// Whether [`Client::watch`](crate::Client::watch) should start again.
    pub(crate) restarts_watch: bool,
    reply: Option<Reply>,
}

/// The reply to an unconfirmed write. The `Debug` output omits it, because errors are logged.
#[derive(Clone, Eq, PartialEq)]
struct Reply(Box<Frame>);

/// Whether a failed command has changed data.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub enum Applied {
    /// The command has changed nothing and never will, so it is safe to send again. This includes
    /// every read-only command.
    No,
    /// The command may have been executed, wholly or in part, or may still be.
    Maybe,
    /// The command was executed, but its reply could not be converted, or too few replicas have
    /// [confirmed](crate::Client::with_wait) it. For several commands, all writes were executed.
    Yes,
}

/// The category of an [`Error`].
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
pub enum ErrorKind {
    /// A URL, certificate or key is invalid.
    Config,
    /// A node has refused the login, the database, the protocol version, or a command that the
    /// client itself needs.
    Login,
    /// A connection could not be opened, or has failed.
    Connection,
    /// A node did not respond in time, or the client's [timeout](crate::Client::with_timeout)
    /// expired.
    Timeout,
    /// The cluster could not execute the command for the moment, and the client could not retry it
    /// any longer.
    Unavailable,
    /// The client holds too many requests or connections.
    Overloaded,
    /// The command cannot be sent in this way. The message names the alternative.
    Unsupported,
    /// The server returned an error reply. [`Error::code`] identifies it.
    Reply,
    /// The reply does not have the requested type.
    Conversion,
    /// A watched key has changed.
    Conflict,
    /// Too few replicas have [confirmed](crate::Client::with_wait) a write. [`Error::into_reply`]
    /// returns its reply.
    Unconfirmed,
}

impl Error {
    /// Returns whether the command has changed data.
    #[must_use]
    pub fn applied(&self) -> Applied {
        self.applied.unwrap_or(Applied::No)
    }

    /// Returns the category of the error.
    #[must_use]
    pub const fn kind(&self) -> ErrorKind {
        self.kind
    }

    /// Returns the first word of the server's error reply, such as `WRONGTYPE`.
    #[must_use]
    pub fn code(&self) -> Option<&str> {
        let code = self.message.get(..self.code_len);
        code.filter(|_| self.kind == ErrorKind::Reply)
    }

    /// Converts the reply to an [unconfirmed](ErrorKind::Unconfirmed) write, as the call would have
    /// done after a confirmation. In a pipeline or a transaction, a read that has failed is a null.
    ///
    /// # Errors
    /// Returns any other error unchanged. Fails if the reply cannot be converted.
    pub fn into_reply<T: FromReply>(self) -> Result<T, Self> {
        let Some(Reply(reply)) = self.reply else {
            return Err(self);
        };
        T::from_reply(*reply).map_err(|error| Self::new(ErrorKind::Conversion, Applied::Yes, error))
    }

    pub(crate) fn unconfirmed(reason: &str, reply: Frame) -> Self {
        Self {
            reply: Some(Reply(Box::new(reply))),
            ..Self::new(ErrorKind::Unconfirmed, Applied::Yes, reason)
        }
    }

    pub(crate) fn new(kind: ErrorKind, applied: Applied, message: impl fmt::Display) -> Self {
        let message = message.to_string();
        Self {
            kind,
            applied: Some(applied),
            code_len: message.find(' ').unwrap_or(message.len()),
            message,
            restarts_watch: false,
            reply: None,
        }
    }

    pub(crate) fn config(message: impl fmt::Display) -> Self {
        Self {
            applied: None,
            ..Self::new(ErrorKind::Config, Applied::No, message)
        }
    }

    pub(crate) fn unsupported(message: impl fmt::Display) -> Self {
        Self::new(ErrorKind::Unsupported, Applied::No, message)
    }

    /// Returns the error for a slot map that could not be loaded.
    pub(crate) fn unreachable(cause: &Cause) -> Self {
        let advice = match cause {
            Cause::Rejected(_, text) if text.contains("'cluster") && is_denial(text) => {
                "; allow CLUSTER SLOTS, or add ?cluster=no to the URL of a standalone server"
            }
            _ => "",
        };
        Self::new(kind_of(cause), Applied::No, cause).without_command(advice)
    }

    pub(crate) fn from_failure(failure: &shoal_client::Error) -> Self {
        let applied = match failure {
            shoal_client::Error::NotApplied(_) => Applied::No,
            shoal_client::Error::OutcomeUnknown(_) => Applied::Maybe,
        };
        match failure.cause() {
            Cause::Canceled => Self::new(ErrorKind::Timeout, applied, TIMED_OUT),
            cause => Self::new(kind_of(cause), applied, cause),
        }
    }

    /// Returns the error for use outside a command, with `context` appended to its message.
    pub(crate) fn without_command(mut self, context: &str) -> Self {
        self.applied = None;
        self.with_context(context)
    }

    pub(crate) fn with_context(mut self, context: &str) -> Self {
        self.message.push_str(context);
        self
    }

    pub(crate) const fn with_applied(mut self, applied: Applied) -> Self {
        self.applied = Some(applied);
        self
    }
}

fn is_denial(reply: &str) -> bool {
    reply.starts_with("NOAUTH") || reply.starts_with("NOPERM")
}

fn kind_of(cause: &Cause) -> ErrorKind {
    match cause {
        Cause::Rejected(_, text) if is_denial(text) => ErrorKind::Login,
        Cause::Handshake(..) => ErrorKind::Login,
        Cause::Disconnected(_, text) if text.starts_with(login::FAILED) => ErrorKind::Login,
        Cause::Timeout(_) | Cause::Replaced(_) => ErrorKind::Timeout,
        Cause::Rejected(..) | Cause::Overtaken => ErrorKind::Unavailable,
        Cause::Limit(_) => ErrorKind::Overloaded,
        Cause::Unsupported => ErrorKind::Unsupported,
        _ => ErrorKind::Connection,
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)?;
        f.write_str(match self.applied {
            None => "",
            Some(Applied::No) => " (not applied)",
            Some(Applied::Maybe) => " (may have been applied)",
            Some(Applied::Yes) => " (applied)",
        })
    }
}

impl std::error::Error for Error {}

impl fmt::Debug for Reply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("..")
    }
}
