//! The errors with which a node declines a command that it has not executed.

use shoal_slots::{Redirect, Rejection as Common};

use crate::wire::error_text;

/// Precedes the reason when a node refuses `EXEC`.
pub(crate) const ABORTED: &str = Common::ABORTED;

/// A reason to send a command again.
#[derive(Debug, Eq, PartialEq)]
pub(crate) enum Rejection {
    Redirect(Redirect),
    /// The node cannot execute the command yet.
    Unavailable,
    /// The command would have made the other clients of a shared link wait.
    WouldWait,
    /// The same, for another reason than a pause that Redis has too.
    Slowed,
    /// The reply would have made the node close a shared link.
    TooLong,
}

impl Rejection {
    /// Returns whether a reply is the error after which a demoted node closes the connection.
    pub(crate) fn is_demotion(reply: &[u8]) -> bool {
        Common::parse(error_text(reply)) == Some(Common::Demoted)
    }

    /// Returns whether a reply says that the node is running a long script.
    pub(crate) fn is_busy(reply: &[u8]) -> bool {
        Common::reason(error_text(reply)).starts_with(b"BUSY ")
    }

    /// Classifies a reply. The result is meaningful only if the node wrote it, and not a script.
    pub(crate) fn parse(reply: &[u8]) -> Option<Self> {
        let text = error_text(reply);
        Some(match Common::reason(text).strip_prefix(b"EXCLUSIVE ") {
            Some(b"The reply is too long") => Self::TooLong,
            Some(b"Writes are slowed") => Self::Slowed,
            Some(_) => Self::WouldWait,
            None => match Common::parse(text)? {
                Common::Redirect(redirect) => Self::Redirect(redirect),
                Common::Busy | Common::Unavailable | Common::Demoted => Self::Unavailable,
            },
        })
    }
}
