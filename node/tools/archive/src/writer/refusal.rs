//! The meaning of error replies.

use shoal_slots::{Redirect, Rejection};

/// The class of an error reply.
#[derive(Debug, Eq, PartialEq)]
pub enum Refusal {
    /// Another node has the key.
    Redirect(Redirect),
    /// The node has not executed the command, and may do so later.
    Temporary,
    /// The node has not executed the command, because it is out of memory.
    Full,
    /// The command may have had an effect, and may succeed later.
    Interrupted,
    /// The client may not run the command.
    Denied,
    /// The command or its value is unacceptable. Unknown errors have this class.
    Invalid,
}

impl Refusal {
    /// Classifies the text of an error reply, or only its first word.
    #[must_use]
    pub fn of(error: &[u8]) -> Self {
        let code = Rejection::reason(error).split(|it| *it == b' ').next();
        match (Rejection::parse(error), code.unwrap_or_default()) {
            (Some(Rejection::Redirect(redirect)), _) => Self::Redirect(redirect),
            (Some(_), _) | (_, b"MISCONF" | b"NOMASTERLINK" | b"NOREPLICAS") => Self::Temporary,
            (_, b"OOM") => Self::Full,
            (_, b"LOCKED" | b"PARTIAL" | b"TRYAGAIN" | b"UNBLOCKED") => Self::Interrupted,
            (_, b"DENIED" | b"NOAUTH" | b"NOPERM" | b"STANDBY" | b"WRONGPASS") => Self::Denied,
            _ => Self::Invalid,
        }
    }

    /// Returns whether the same command may succeed later.
    #[must_use]
    pub const fn may_pass(&self) -> bool {
        !matches!(self, Self::Denied | Self::Invalid)
    }
}
