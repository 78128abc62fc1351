//! The work that the protocol hands to its driver.

use core::time::Duration;

use bytes::Bytes;
use shoal_record::Position;
use shoal_slots::NodeId;

use super::edition::{Edition, Revision};
use super::error::EditError;
use super::message::{Request, Response};
use super::store::Store;

/// An action for the driver. The methods that it names are those of
/// [`Distribution`](super::Distribution), and the driver calls each exactly once.
#[derive(Clone, Eq, Hash, PartialEq)]
#[non_exhaustive]
pub enum Output {
    /// Send a request to a node, which may be this one, and call `handle_response`.
    Send(NodeId, Topic, Request),
    /// Answer the request that `handle_request` has received with this number.
    Respond(u64, Response),
    /// Replace the file atomically and durably, and call `handle_saved`.
    Save(Store),
    /// Set the register if it still has this version, and call `handle_written`. For `None`, raise
    /// the version of the absent register instead.
    Write(Topic, Position, Option<Revision>),
    /// Make a document of the local settings, and call `handle_exported`.
    Export,
    /// Compute the effect of the current edit on this document, and call `handle_edited`, unless
    /// [`Self::Finish`] comes first.
    Edit(Edition),
    /// Put the users and options of this document in force, and call `handle_applied`.
    Apply(Edition),
    /// Put the libraries of this document in force, and call `handle_libraries_applied`.
    ApplyLibraries(Edition),
    /// Reply to the client of the current edit. The next edit may then begin.
    Finish(Result<Bytes, EditError>),
    /// Start or restart a timer. Call `handle_timer` when it ends.
    Start(Timer),
    /// Remove the register if it still has this version, and call `handle_written` with
    /// [`Topic::Withdraw`].
    Withdraw(Position),
}

impl core::fmt::Debug for Output {
    /// Omits the reply to an edit, which can quote a password.
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        match self {
            Self::Send(to, topic, request) => write!(f, "Send({to}, {topic:?}, {request:?})"),
            Self::Respond(asker, response) => write!(f, "Respond({asker}, {response:?})"),
            Self::Save(store) => write!(f, "Save({store:?})"),
            Self::Write(topic, base, value) => write!(f, "Write({topic:?}, {base:?}, {value:?})"),
            Self::Withdraw(base) => write!(f, "Withdraw({base:?})"),
            Self::Export => write!(f, "Export"),
            Self::Edit(edition) => write!(f, "Edit({edition:?})"),
            Self::Apply(edition) => write!(f, "Apply({edition:?})"),
            Self::ApplyLibraries(edition) => write!(f, "ApplyLibraries({edition:?})"),
            Self::Finish(result) => write!(f, "Finish({:?})", result.as_ref().map(Bytes::len)),
            Self::Start(timer) => write!(f, "Start({timer:?})"),
        }
    }
}

/// The activity that a request or a write belongs to. Each has at most one write pending, and one
/// request per node.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[non_exhaustive]
pub enum Topic {
    /// Learning the newest version before the first client is served.
    Startup,
    /// Fetching the committed document.
    Fetch,
    /// The current edit.
    Edit,
    /// Making the first document of a record.
    Publish,
    /// Removing the register after the members have run outside the protocol.
    Withdraw,
    /// Learning the newest version after a time without a majority of the voters.
    Refresh,
}

/// A time limit. The agreement on the documents does not depend on the durations.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[non_exhaustive]
pub enum Timer {
    /// Ends a starting node's wait for the voters.
    Startup,
    /// Fetches from one more member while the earlier ones are silent.
    Fetch,
    /// Ends an edit that is not committed yet.
    Commit,
    /// Ends an edit's wait for the members to apply it.
    Confirm,
    /// Discards the candidates that fill a staging area.
    Fence,
    /// Ends the recognition of copies of recent edits.
    Copies,
    /// Ends the logins on a node that may have missed an edit.
    Expiry,
    /// Ends the wait of the clients for a check of the document.
    Check,
}

impl Timer {
    /// Returns the duration of the timer.
    #[must_use]
    pub fn duration(self, node_timeout: Duration) -> Duration {
        match self {
            Self::Startup | Self::Expiry => node_timeout,
            // A failed check closes all clients, so a short node timeout must not decide it.
            Self::Check => node_timeout.max(Duration::from_secs(5)),
            Self::Fetch => Duration::from_millis(250),
            Self::Fence => Duration::from_secs(1),
            Self::Confirm => Duration::from_secs(5),
            Self::Commit | Self::Copies => Duration::from_secs(10),
        }
    }
}
