//! The reasons why an operation ends without reaching its goal.

use shoal_slots::Address;

/// The reason why an [`Operation`](crate::Operation) has failed. After the cause is removed, a new
/// operation with the same goal continues where this one stopped.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The connection to a node failed or timed out.
    #[error("{address}: {reason}")]
    Unreachable {
        /// The node's address.
        address: Address,
        /// The driver's description of the failure.
        reason: String,
    },
    /// A node sent an error reply, or a reply of the wrong form.
    #[error("{address}: {command}: {reply}")]
    Reply {
        /// The node's address.
        address: Address,
        /// The name of the command, without its arguments.
        command: String,
        /// The error text.
        reply: String,
    },
    /// The goal is invalid or unsafe for the cluster's current state.
    #[error("{0}")]
    Refused(String),
    /// A node that would receive data lacks the cluster's ACL users or options. The text lists the
    /// differences and their remedies. See [`Config::allow_differences`](crate::Config).
    #[error("{0}")]
    Unfit(String),
    /// A slot migration or a failover began but did not succeed.
    #[error("{0}")]
    Failed(String),
    /// The operation made no progress for the configured time.
    #[error("Timed out after {seconds} s: {waiting_for}")]
    Timeout {
        /// The timeout that expired.
        seconds: u64,
        /// The condition that the operation was waiting for.
        waiting_for: String,
    },
    /// The operation did not get the [topology lock](crate::Config::lock), and has changed nothing.
    #[error("{0}")]
    Locked(String),
    /// The operation's [topology lock](crate::Config::lock) has ended.
    #[error(
        "The operation has lost the topology lock: another client has taken it, or the connection \
         to the node that granted it has closed"
    )]
    LockLost,
}

impl Error {
    /// Returns `true` if a node has refused the login or the command, which no waiting resolves.
    pub(crate) fn is_denial(&self) -> bool {
        (["NOAUTH", "WRONGPASS", "NOPERM"].iter()).any(|code| self.is_reply_with(code))
    }

    /// Returns `true` for an error reply that contains `text`, ignoring ASCII case.
    pub(crate) fn is_reply_with(&self, text: &str) -> bool {
        let text = text.to_ascii_lowercase();
        matches!(self, Self::Reply { reply, .. } if reply.to_ascii_lowercase().contains(&text))
    }
}

/// Returns [`Error::Refused`] with a formatted message.
macro_rules! refuse {
    ($($text:tt)*) => {
        return Err($crate::Error::Refused(format!($($text)*)))
    };
}
pub(crate) use refuse;
