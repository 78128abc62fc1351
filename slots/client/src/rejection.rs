//! The error replies that a node sends instead of executing a command, and that a retry can cure.

use alloc::string::String;

use shoal_resp::Frame;
use shoal_slots::Redirect;

/// Precedes the reason when a node refuses EXEC itself.
const ABORTED: &[u8] = b"EXECABORT Transaction discarded because of: ";

/// A retryable error reply.
#[derive(Debug, Eq, PartialEq)]
pub(crate) enum Rejection {
    /// MOVED or ASK.
    Redirect(Redirect),
    /// The node cannot execute the command yet, but is still the right node.
    Busy,
    /// The node cannot execute the command, and another node may be about to replace it.
    Unavailable,
}

impl Rejection {
    /// Classifies the text of an error reply. Returns `None` for an error that is final.
    ///
    /// The result is meaningful only if the node wrote the text, and not a script.
    pub(crate) fn parse(error: &[u8]) -> Option<Self> {
        // Other TRYAGAIN messages concern administrative commands, which the caller must repeat.
        const TRY_AGAIN: &[u8] = b"TRYAGAIN Multiple keys request";

        let error = error.strip_prefix(ABORTED).unwrap_or(error);
        Some(match error.split(|&byte| byte == b' ').next()? {
            b"MOVED" | b"ASK" => Self::Redirect(Redirect::parse(error)?),
            b"TRYAGAIN" if error.starts_with(TRY_AGAIN) => Self::Busy,
            b"LOADING" | b"BUSY" => Self::Busy,
            b"ERR" if error.starts_with(b"ERR max number of clients") => Self::Busy,
            b"CLUSTERDOWN" | b"MASTERDOWN" | b"READONLY" => Self::Unavailable,
            _ => return None,
        })
    }
}

/// Returns whether the node has discarded a transaction that it might accept as single commands. At
/// `maxmemory` it queues nothing, and an ACL can deny EXEC.
pub(crate) fn refuses_transaction(error: &[u8]) -> bool {
    match error.strip_prefix(ABORTED) {
        Some(reason) => reason.starts_with(b"OOM ") || reason.starts_with(b"NOPERM "),
        None => error.starts_with(b"OOM "),
    }
}

/// Returns whether the node has ended a blocking command because it has become a replica.
pub(crate) fn is_unblocked_by_failover(error: &[u8]) -> bool {
    error.starts_with(b"UNBLOCKED force unblock")
}

/// Returns the start of an error reply as text for a [`Cause`](crate::Cause). The length is
/// limited, because each request that fails for this cause gets a copy.
pub(crate) fn error_text(reply: &Frame) -> String {
    const LEN_MAX: usize = 512;
    let error = reply.as_error().unwrap_or_default();
    String::from_utf8_lossy(error.get(..LEN_MAX).unwrap_or(error)).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejection_is_recognized_only_if_the_command_was_not_executed() {
        use Rejection::{Busy, Unavailable};
        for (error, expected) in [
            (
                "TRYAGAIN Multiple keys request during rehashing of slot",
                Some(Busy),
            ),
            ("LOADING Redis is loading the dataset in memory", Some(Busy)),
            ("BUSY Redis is busy running a script.", Some(Busy)),
            ("CLUSTERDOWN The cluster is down", Some(Unavailable)),
            (
                "EXECABORT Transaction discarded because of: READONLY x",
                Some(Unavailable),
            ),
            (
                "EXECABORT Transaction discarded because of previous errors.",
                None,
            ),
            (
                "TRYAGAIN A key that the script did not declare is being migrated",
                None,
            ),
            ("ERR max number of clients reached", Some(Busy)),
            ("BUSYKEY Target key name already exists.", None),
            ("MOVED 16384 host:1", None),
            ("", None),
        ] {
            assert_eq!(Rejection::parse(error.as_bytes()), expected, "{error}");
        }
    }
}
