//! The error replies that a node sends instead of executing a command, and that a retry can cure.

use crate::Redirect;

/// An error reply that proves that the command was not executed, and that it may succeed later.
///
/// The client, the proxy, the manager and the tools all use this classification.
#[derive(Debug, Eq, PartialEq)]
pub enum Rejection {
    /// `MOVED` or `ASK`.
    Redirect(Redirect),
    /// The node cannot execute the command yet, but is still the right node.
    Busy,
    /// The node cannot execute the command, and another node may be about to replace it.
    Unavailable,
    /// The node has become a replica while the command was blocked. It closes the connection next.
    Demoted,
}

impl Rejection {
    /// Precedes the reason when a node refuses `EXEC` itself.
    pub const ABORTED: &str = "EXECABORT Transaction discarded because of: ";

    /// Returns the text of an error reply without [`Self::ABORTED`].
    #[must_use]
    pub fn reason(error: &[u8]) -> &[u8] {
        error
            .strip_prefix(Self::ABORTED.as_bytes())
            .unwrap_or(error)
    }

    /// Returns whether a command may have taken effect, fully or in part, despite this error reply.
    ///
    /// Any other error that a node writes means that the command has changed nothing, unless the
    /// command runs a script or belongs to an extension.
    #[must_use]
    pub fn may_follow_effect(error: &[u8]) -> bool {
        const PREFIXES: [&[u8]; 7] = [
            b"PARTIAL ",
            b"ERR The change is committed ",
            b"ERR The voters have not confirmed the change",
            b"TRYAGAIN The voters have not confirmed the change",
            b"TRYAGAIN A majority of the voters did not respond",
            b"TRYAGAIN The removal of voter ",
            b"TRYAGAIN Voter mode was turned off ",
        ];
        PREFIXES.iter().any(|prefix| error.starts_with(prefix))
    }

    /// Classifies the text of an error reply. Returns `None` for an error that is final.
    ///
    /// The result is meaningful only if the node wrote the text, and not a script.
    #[must_use]
    pub fn parse(error: &[u8]) -> Option<Self> {
        let error = Self::reason(error);
        Some(match error.split(|&byte| byte == b' ').next()? {
            b"MOVED" | b"ASK" => Self::Redirect(Redirect::parse(error)?),
            // Other messages with this code leave the outcome open.
            b"TRYAGAIN" if error.starts_with(b"TRYAGAIN Multiple keys request") => Self::Busy,
            b"LOADING" | b"BUSY" => Self::Busy,
            b"ERR" if error.starts_with(b"ERR max number of clients") => Self::Busy,
            b"CLUSTERDOWN" | b"MASTERDOWN" | b"NOSYNCREPLICAS" | b"READONLY" => Self::Unavailable,
            b"UNBLOCKED" if error.starts_with(b"UNBLOCKED force unblock") => Self::Demoted,
            _ => return None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejection_is_recognized_only_if_the_command_was_not_executed() {
        use Rejection::{Busy, Demoted, Unavailable};
        for (error, expected) in [
            (
                "TRYAGAIN Multiple keys request during rehashing of slot",
                Some(Busy),
            ),
            ("LOADING Redis is loading the dataset in memory", Some(Busy)),
            ("BUSY Redis is busy running a script.", Some(Busy)),
            ("ERR max number of clients reached", Some(Busy)),
            ("CLUSTERDOWN The cluster is down", Some(Unavailable)),
            ("MASTERDOWN Link with MASTER is down", Some(Unavailable)),
            (
                "NOSYNCREPLICAS Not enough replicas in sync.",
                Some(Unavailable),
            ),
            (
                "EXECABORT Transaction discarded because of: READONLY x",
                Some(Unavailable),
            ),
            (
                "UNBLOCKED force unblock from blocking operation",
                Some(Demoted),
            ),
            ("UNBLOCKED client unblocked via CLIENT UNBLOCK", None),
            (
                "EXECABORT Transaction discarded because of previous errors.",
                None,
            ),
            (
                "TRYAGAIN A key that the script did not declare is being migrated",
                None,
            ),
            (
                "PARTIAL The command was applied only in part: CLUSTERDOWN x",
                None,
            ),
            ("BUSYKEY Target key name already exists.", None),
            ("MOVED 16384 host:1", None),
            ("", None),
        ] {
            assert_eq!(Rejection::parse(error.as_bytes()), expected, "{error}");
        }
    }
}
