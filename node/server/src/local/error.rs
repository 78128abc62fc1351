//! The errors of a client inside the node's process.

use shoal_resp::DecodeError;

/// The reason why a [`LocalClient`](crate::LocalClient) cannot connect, send or receive.
///
/// An error reply is returned as a [`Frame`](crate::Frame) instead. Unless a variant states that
/// nothing was sent, the command may or may not have run.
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
    /// A call would have returned the reply to an earlier [`send`](crate::LocalClient::send).
    /// Nothing was sent, and the connection stays open.
    #[error("the reply to an earlier command is unread; read it with `receive` before a call")]
    UnreadReplies,
    /// Calls have set aside more than 32 MiB of push messages. The connection is closed.
    #[error("too many push messages are unread; read them with `receive`")]
    TooManyPushes,
    /// The node's output cannot be decoded, as after `SYNC`. The connection is closed.
    #[error("cannot decode the node's output: {0}")]
    Decode(DecodeError),
}
