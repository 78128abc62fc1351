//! The error replies that a node sends instead of executing a command, and that a retry can cure.

use alloc::string::String;

use shoal_resp::Frame;
use shoal_slots::Redirect;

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
    pub(crate) fn parse(error: &[u8]) -> Option<Self> {
        const ABORTED: &[u8] = b"EXECABORT Transaction discarded because of: ";
        // Other TRYAGAIN messages can come from a script that has already written.
        const TRY_AGAIN: &[u8] = b"TRYAGAIN Multiple keys request";
        // The server appends this text and the script's name to an error that a script raises.
        const IN_SCRIPT: &[u8] = b" script: ";

        let error = error.strip_prefix(ABORTED).unwrap_or(error);
        let rejection = match error.split(|&byte| byte == b' ').next()? {
            b"MOVED" | b"ASK" => Self::Redirect(Redirect::parse(error)?),
            b"TRYAGAIN" if error.starts_with(TRY_AGAIN) => Self::Busy,
            b"LOADING" | b"BUSY" => Self::Busy,
            b"CLUSTERDOWN" | b"MASTERDOWN" | b"READONLY" => Self::Unavailable,
            _ => return None,
        };
        let mut parts = error.windows(IN_SCRIPT.len());
        parts.all(|part| part != IN_SCRIPT).then_some(rejection)
    }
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
            ("READONLY x script: f00, on @user_script:1.", None),
            ("BUSYKEY Target key name already exists.", None),
            ("MOVED 16384 host:1", None),
            ("", None),
        ] {
            assert_eq!(Rejection::parse(error.as_bytes()), expected, "{error}");
        }
    }
}
