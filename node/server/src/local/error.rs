//! The errors of a client inside the node's process.

use shoal_resp::DecodeError;

/// The reason why a [`LocalClient`](crate::LocalClient) cannot connect, send or receive.
///
/// An error reply to a command is not such an error, but a [`Frame`](crate::Frame). After any of
/// these errors but [`Self::EmptyCommand`], a command that was sent may or may not have run.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum LocalClientError {
    /// The node refused the connection with this error reply, for example because of `maxclients`.
    #[error("the node refused the connection: {0}")]
    Rejected(String),
    /// The node has exited or closed the connection, or an earlier call was cancelled or failed.
    #[error("the connection to the node is closed; connect again if the node is still running")]
    Closed,
    /// The [timeout](crate::LocalClient::set_timeout) of a blocking method expired.
    #[error("the node did not respond within the client's timeout")]
    TimedOut,
    /// The command has no arguments. Nothing was sent, and the connection stays open.
    #[error("the command is empty; pass at least its name")]
    EmptyCommand,
    /// Calls have set aside more than 32 MiB of push messages. The connection is closed.
    #[error("too many push messages are unread; read them with `receive`")]
    TooManyPushes,
    /// The node's output cannot be decoded, as after `SYNC`. The connection is closed.
    #[error("cannot decode the node's output: {0}")]
    Decode(DecodeError),
}
