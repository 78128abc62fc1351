//! The reasons why a request has no reply.

use alloc::boxed::Box;
use alloc::string::String;

use shoal_resp::{DecodeError, Frame};
use shoal_slots::Address;

use crate::Request;

/// The failure of a request. An ordinary error reply, such as WRONGTYPE, is a
/// [`Frame`] instead.
///
/// ```
/// use shoal_client::{Address, ClusterClient, Config, Destination, Error, Event, Instant, Request};
///
/// let now = Instant::ORIGIN;
/// let mut client = ClusterClient::new(Config::new(Address::new("10.0.0.1", 7000)), 1, now);
/// let increment = Request::new(Destination::key("visits"), &["INCR", "visits"]);
/// client.submit(now, increment).expect("the client is not full");
///
/// // The connection fails after INCR was written, so the node may have executed it.
/// let Some(Event::Connect { connection, .. }) = client.poll_event() else { panic!() };
/// client.handle_written(now, connection, client.output(connection).len());
/// client.handle_closed(now, connection, "connection reset");
/// let reply = client.poll_reply().expect("the request has finished");
/// assert!(matches!(reply.result, Err(Error::OutcomeUnknown(_))));
/// ```
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
pub enum Error {
    /// The request has changed no data and never will, so it is safe to submit again.
    #[error("the request was not applied: {0}")]
    NotApplied(Cause),
    /// The request may have been executed, or may still be. The client has not sent it again.
    #[error("the request may have been executed: {0}")]
    OutcomeUnknown(Cause),
}

impl Error {
    /// Returns the reason for the failure of the last attempt.
    #[must_use]
    pub const fn cause(&self) -> &Cause {
        match self {
            Self::NotApplied(cause) | Self::OutcomeUnknown(cause) => cause,
        }
    }
}

/// The reason why an attempt, a connection or a refresh of the slot map failed.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum Cause {
    /// The driver reported that the connection failed, with this reason.
    #[error("{0}: {1}")]
    Disconnected(Address, String),
    /// The connect timeout or the response timeout expired.
    #[error("{0}: timed out")]
    Timeout(Address),
    /// The node sent invalid RESP.
    #[error("{0}: {1}")]
    Decode(Address, DecodeError),
    /// The node sent a reply that was unsolicited, too long or of the wrong form, as described.
    #[error("{0}: {1}")]
    BadReply(Address, String),
    /// The node answered AUTH, HELLO, SELECT or READONLY with this error. Not retried.
    #[error("{0}: handshake failed: {1}")]
    Handshake(Address, String),
    /// The node answered with this error, such as MOVED or CLUSTERDOWN.
    #[error("{0}: {1}")]
    Rejected(Address, String),
    /// The request needed a retry, but a later write to the same key may already have been
    /// executed. The retry would have reversed their order.
    #[error("not retried, because a later write to the same key may have been executed")]
    Overtaken,
    /// The request is empty, or has a command that would corrupt a shared connection. See
    /// [`Request::new`].
    #[error("the command is not supported on a shared connection")]
    Unsupported,
    /// The node stopped responding, and another node has taken over its slots.
    #[error("{0}: stopped responding, and has been replaced")]
    Replaced(Address),
    /// The caller has [canceled](crate::ClusterClient::cancel) the request.
    #[error("the request was canceled")]
    Canceled,
    /// The [connection](crate::Destination::connection) that the request names is closed.
    #[error("the connection has been closed")]
    Closed,
    /// The request would exceed the limit of the [`Config`](crate::Config) with this name.
    #[error("the limit {0} has been reached")]
    Limit(&'static str),
    /// The node has executed a [confirmed](Request::confirmed) write, but a failover could undo it.
    #[error("{reason}")]
    #[non_exhaustive]
    Unconfirmed {
        /// The reply to the write.
        reply: Box<Frame>,
        /// The number of replicas that have confirmed the write, or the failure of WAIT, as text.
        reason: String,
    },
}

/// The error of [`submit`](crate::ClusterClient::submit) when the client holds too many requests.
/// Contains the request, which can be submitted again after a reply has been polled.
#[derive(Debug, thiserror::Error)]
#[error("too many outstanding requests; poll a reply before submitting more")]
pub struct Full(pub Request);
