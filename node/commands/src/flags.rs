//! Command flags, ACL categories and key flags, each in the order that `COMMAND` lists them.

use bitflags::bitflags;

use crate::const_str::{Words, bytes_eq};

bitflags! {
    /// Flags that describe a command's effects and when it may run.
    #[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
    pub struct CommandFlags: u32 {
        /// May change data.
        const WRITE = 1;
        /// Only reads data.
        const READONLY = 1 << 1;
        /// Rejected when `maxmemory` is exceeded.
        const DENYOOM = 1 << 2;
        /// An administrative command.
        const ADMIN = 1 << 3;
        /// A Pub/Sub command.
        const PUBSUB = 1 << 4;
        /// Not allowed in scripts.
        const NOSCRIPT = 1 << 5;
        /// May block the client.
        const BLOCKING = 1 << 6;
        /// Allowed while the dataset is loading.
        const LOADING = 1 << 7;
        /// Allowed on a replica that has stale data because its primary is disconnected.
        const STALE = 1 << 8;
        /// Not shown by MONITOR.
        const SKIP_MONITOR = 1 << 9;
        /// Not recorded in the slow log.
        const SKIP_SLOWLOG = 1 << 10;
        /// The command is routed as if the client had sent `ASKING` before it.
        const ASKING = 1 << 11;
        /// Runs in constant or nearly constant time.
        const FAST = 1 << 12;
        /// Allowed before authentication.
        const NO_AUTH = 1 << 13;
        /// Accepts keys but does not require any.
        const NO_MANDATORY_KEYS = 1 << 14;
        /// Not allowed while a replica loads a new dataset and still serves the old one.
        const NO_ASYNC_LOADING = 1 << 15;
        /// Not allowed in a transaction.
        const NO_MULTI = 1 << 16;
        /// The positions of the keys depend on the arguments, so the first-key, last-key and step
        /// values that `COMMAND` reports do not locate all keys.
        const MOVABLEKEYS = 1 << 17;
        /// Allowed even while other commands receive `BUSY` because a script has run for longer
        /// than `busy-reply-threshold`.
        const ALLOW_BUSY = 1 << 18;
        /// The command is not a write, but may be sent to replicas, like `PUBLISH`. As in Redis,
        /// `COMMAND` does not report this flag.
        const MAY_REPLICATE = 1 << 19;
    }
}

bitflags! {
    /// The command categories used in ACL rules, such as `@read`.
    #[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
    pub struct AclCategories: u32 {
        /// Operates on keys of any type.
        const KEYSPACE = 1;
        /// Reads data.
        const READ = 1 << 1;
        /// Writes data.
        const WRITE = 1 << 2;
        /// Commands for sets.
        const SET = 1 << 3;
        /// Commands for sorted sets.
        const SORTEDSET = 1 << 4;
        /// Commands for lists.
        const LIST = 1 << 5;
        /// Commands for hashes.
        const HASH = 1 << 6;
        /// Commands for strings.
        const STRING = 1 << 7;
        /// Commands for bitmaps.
        const BITMAP = 1 << 8;
        /// HyperLogLog cardinality estimation.
        const HYPERLOGLOG = 1 << 9;
        /// Geospatial indexes.
        const GEO = 1 << 10;
        /// Commands for streams.
        const STREAM = 1 << 11;
        /// Publish and subscribe.
        const PUBSUB = 1 << 12;
        /// Administrative commands.
        const ADMIN = 1 << 13;
        /// Runs in constant or nearly constant time.
        const FAST = 1 << 14;
        /// Every command that is not in `@fast`.
        const SLOW = 1 << 15;
        /// May block the client.
        const BLOCKING = 1 << 16;
        /// Potentially dangerous commands that applications should not need.
        const DANGEROUS = 1 << 17;
        /// Connection management.
        const CONNECTION = 1 << 18;
        /// Commands for transactions, such as `MULTI` and `WATCH`.
        const TRANSACTION = 1 << 19;
        /// Commands for scripts and functions.
        const SCRIPTING = 1 << 20;
    }
}

bitflags! {
    /// Flags that describe how a command accesses a key.
    #[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
    pub struct KeyFlags: u16 {
        /// Reads the value.
        const RO = 1;
        /// Reads and changes the value.
        const RW = 1 << 1;
        /// Overwrites the value.
        const OW = 1 << 2;
        /// Removes the key.
        const RM = 1 << 3;
        /// The reply depends on the value.
        const ACCESS = 1 << 4;
        /// Updates existing data in the value.
        const UPDATE = 1 << 5;
        /// Adds data to the value.
        const INSERT = 1 << 6;
        /// Deletes data from the value.
        const DELETE = 1 << 7;
        /// The argument is not a key, but is hashed like one for cluster routing.
        const NOT_KEY = 1 << 8;
        /// The key specification may not find all keys.
        const INCOMPLETE = 1 << 9;
        /// The way the key is accessed depends on the other arguments, as for `SET` with or without
        /// `GET`. [`Command::flags_of`](crate::Command::flags_of) returns the flags for a request.
        const VARIABLE_FLAGS = 1 << 10;
    }
}

/// Implements the conversion between a bitflags type and the flag names in the reply to `COMMAND`.
///
/// The `FLAG => "name"` list gives the name of each flag. The flags after `but for` are hidden:
/// they can be parsed, but are never listed.
macro_rules! names {
    ($flags:ty, $prefix:literal, but for $hidden:expr, [$($flag:ident => $name:literal),+ $(,)?]) => {
        impl $flags {
            const NAMES: &'static [(Self, &'static str)] = &[$((Self::$flag, concat!($prefix, $name))),+];

            /// Returns the names of the set flags, in the order of `COMMAND`.
            pub fn names(self) -> impl Iterator<Item = &'static str> + Clone {
                let shown = self.difference($hidden);
                Self::NAMES.iter().filter(move |(flag, _)| shown.contains(*flag)).map(|(_, name)| *name)
            }

            /// Parses a list of flag names such as `"write denyoom"`, as written in the command
            /// table. Panics on an unknown name.
            pub(crate) const fn named(names: &'static str) -> Self {
                const TEXTS: &[&[u8]] = &[$(concat!($prefix, $name).as_bytes()),+];
                let (mut flags, mut words) = (Self::empty(), Words::of(names));
                while let Some(word) = words.next() {
                    let wanted = word.as_bytes();
                    let mut at = 0;
                    while !bytes_eq(TEXTS[at], wanted) {
                        at += 1;
                        assert!(at < const { TEXTS.len() }, "{}", word);
                    }
                    flags = flags.union(Self::NAMES[at].0);
                }
                flags
            }
        }
    };
}

names!(CommandFlags, "", but for Self::MAY_REPLICATE, [
    WRITE => "write",
    READONLY => "readonly",
    DENYOOM => "denyoom",
    ADMIN => "admin",
    PUBSUB => "pubsub",
    NOSCRIPT => "noscript",
    BLOCKING => "blocking",
    LOADING => "loading",
    STALE => "stale",
    SKIP_MONITOR => "skip_monitor",
    SKIP_SLOWLOG => "skip_slowlog",
    ASKING => "asking",
    FAST => "fast",
    NO_AUTH => "no_auth",
    NO_MANDATORY_KEYS => "no_mandatory_keys",
    NO_ASYNC_LOADING => "no_async_loading",
    NO_MULTI => "no_multi",
    MOVABLEKEYS => "movablekeys",
    ALLOW_BUSY => "allow_busy",
    MAY_REPLICATE => "may_replicate",
]);

names!(AclCategories, "@", but for Self::empty(), [
    KEYSPACE => "keyspace",
    READ => "read",
    WRITE => "write",
    SET => "set",
    SORTEDSET => "sortedset",
    LIST => "list",
    HASH => "hash",
    STRING => "string",
    BITMAP => "bitmap",
    HYPERLOGLOG => "hyperloglog",
    GEO => "geo",
    STREAM => "stream",
    PUBSUB => "pubsub",
    ADMIN => "admin",
    FAST => "fast",
    SLOW => "slow",
    BLOCKING => "blocking",
    DANGEROUS => "dangerous",
    CONNECTION => "connection",
    TRANSACTION => "transaction",
    SCRIPTING => "scripting",
]);

names!(KeyFlags, "", but for Self::empty(), [
    RO => "RO",
    RW => "RW",
    OW => "OW",
    RM => "RM",
    ACCESS => "access",
    UPDATE => "update",
    INSERT => "insert",
    DELETE => "delete",
    NOT_KEY => "not_key",
    INCOMPLETE => "incomplete",
    VARIABLE_FLAGS => "variable_flags",
]);

impl AclCategories {
    /// Returns the category with the given name, which excludes the `@`. Ignores ASCII case.
    #[must_use]
    pub fn from_text(name: &[u8]) -> Option<Self> {
        let same = |known: &str| {
            known
                .as_bytes()
                .get(1..)
                .is_some_and(|known| known.eq_ignore_ascii_case(name))
        };
        Self::NAMES
            .iter()
            .find(|(_, known)| same(known))
            .map(|(category, _)| *category)
    }
}
