//! The keyspace's part of blocking commands such as `BLPOP`.
//!
//! A handler that finds no data records the keys to block on and returns without a reply. The
//! caller keeps the request and executes it again when one of those keys may have data. To the
//! handler, a retry looks the same as the first attempt.
//!
//! A key can also become ready without a command, when a pending stream entry becomes idle enough
//! for `XREADGROUP CLAIM`. The caller therefore keeps a timer for
//! [`Keyspace::next_ready_time`](crate::Keyspace::next_ready_time).
//!
//! Blocking is not allowed in a transaction or in a command from the primary. Such a command times
//! out immediately.

use core::time::Duration;

use crate::entry::Entry;

/// The blocking state of the current command.
///
/// Before running a handler, the caller sets this to indicate whether the command may block. The
/// handler changes it to `Wanted` if the command needs to block.
#[derive(Debug, Default)]
pub enum Blocking {
    /// The command must not block, and replies as if it had timed out.
    #[default]
    Forbidden,
    /// The command must not block because a script called it. Most commands reply as if they had
    /// timed out, but some return an error instead.
    Scripted,
    /// The command may block.
    Allowed,
    /// The command found no data and has written no reply. The caller must block the client, and
    /// execute the command again when the [`BlockOn`] condition is met.
    Wanted(Box<BlockOn>),
}

/// The condition that a blocked command waits for.
#[derive(Clone, Debug)]
pub struct BlockOn {
    /// The keys to block on.
    pub keys: Vec<Vec<u8>>,
    /// The type of value that unblocks the command.
    pub awaited: Awaited,
    /// The timeout, or `None` to block indefinitely.
    pub timeout: Option<Duration>,
    /// The null reply to send if the command finds no data and may not block, as in a transaction.
    /// This does not apply to a real timeout, which always replies with a null array.
    pub when_forbidden: NullReply,
    /// Whether to also retry the command when one of its keys is deleted or replaced. `XREADGROUP`
    /// sets this, because its consumer group disappears with the key.
    pub even_if_deleted: bool,
    /// The arguments to use when the command is retried, if they differ from the original ones. For
    /// example, `XREAD` replaces `$` with the stream's current last ID, because resolving `$` again
    /// would skip the entries that were added while the client was blocked.
    pub rewritten: Option<Vec<Vec<u8>>>,
}

impl BlockOn {
    /// Creates the condition for a command that pops from the first non-empty key of `keys`.
    pub(crate) fn new<'k>(
        awaited: Awaited,
        keys: impl IntoIterator<Item = &'k [u8]>,
        timeout: Option<Duration>,
    ) -> Self {
        Self {
            keys: keys.into_iter().map(<[u8]>::to_vec).collect(),
            awaited,
            timeout,
            when_forbidden: NullReply::Array,
            even_if_deleted: false,
            rewritten: None,
        }
    }
}

/// The types of values that commands can wait for.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Awaited {
    /// A list, as for `BLPOP`.
    List,
    /// A sorted set, as for `BZPOPMIN`.
    Zset,
    /// A stream, as for `XREAD`.
    Stream,
}

impl Awaited {
    /// Returns the type of `entry`, or `None` if no command blocks on that type.
    pub(crate) fn of(entry: &Entry) -> Option<Self> {
        entry.kind().awaited()
    }
}

/// The two null replies of RESP2.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum NullReply {
    /// A null array: `*-1`.
    Array,
    /// A null bulk string: `$-1`.
    Bulk,
}
