//! Properties of commands that a server acts on and `COMMAND` does not report.

use bitflags::bitflags;

use crate::rows::ATTRIBUTES;

bitflags! {
    /// The special cases that apply to a command, from the `with` clause of its row in
    /// [`table`](crate::table).
    ///
    /// Unlike [`CommandFlags`](crate::CommandFlags), attributes are not part of the Redis protocol.
    /// A server tests them instead of comparing command names.
    #[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
    pub struct Attributes: u64 {
        /// Allowed on a RESP2 connection in subscriber mode.
        const ALLOW_SUBSCRIBED = 1;
        /// Allowed while the dataset loads, although the command lacks the flag `loading`.
        const ALLOW_LOADING = 1 << 1;
        /// Allowed during `CLIENT PAUSE ALL`.
        const ALLOW_PAUSED = 1 << 2;
        /// Fails if cluster mode is off.
        const CLUSTER_ONLY = 1 << 3;
        /// Only reads the state of the node, so the node's own monitoring may run it at any time.
        const INTERNAL_QUERY = 1 << 4;
        /// Fails while persistence fails, like a write, so that health checks notice.
        const HEALTH_CHECK = 1 << 5;
        /// Executed immediately inside `MULTI` instead of being queued.
        const NOT_QUEUED = 1 << 6;
        /// Queued inside `MULTI` even if memory is exhausted.
        const QUEUED_WHEN_OOM = 1 << 7;
        /// Executes the queued transaction.
        const RUNS_TRANSACTION = 1 << 8;
        /// Runs the script whose text is the first argument.
        const RUNS_SCRIPT = 1 << 9;
        /// Runs the script whose SHA1 is the first argument.
        const RUNS_CACHED_SCRIPT = 1 << 10;
        /// Runs the function whose name is the first argument.
        const RUNS_FUNCTION = 1 << 11;
        /// Reads or changes the function libraries.
        const MANAGES_FUNCTIONS = 1 << 12;
        /// Takes serialized function libraries after the subcommand.
        const RESTORES_FUNCTIONS = 1 << 13;
        /// Not allowed in scripts, although the command lacks the flag `noscript`.
        const DENY_SCRIPT = 1 << 14;
        /// Not allowed in scripts from a primary or the AOF, which cannot wait for a reply.
        const DENY_REPLAYED_SCRIPT = 1 << 15;
        /// Blocks only with the option `BLOCK`, so even Redis 7.0 allows the command in scripts.
        const OPTIONAL_BLOCKING = 1 << 16;
        /// A scripting command that Redis before 7.0 writes to the replication stream and the AOF.
        const REPLAYED = 1 << 17;
        /// Sent by a primary to ask one of its replicas to take over.
        const STARTS_FAILOVER = 1 << 18;
        /// Sent by a primary to replicate the migration state or the owner of a slot.
        const SETS_SLOT = 1 << 19;
        /// Scans arbitrary keys. Their expirations are propagated without `MULTI`.
        const SCANS_KEYS = 1 << 20;
        /// Selects the database of the connection.
        const SELECTS_DATABASE = 1 << 21;
        /// Takes only database indexes, and does not access the selected database.
        const DATABASE_ARGS = 1 << 22;
        /// Takes the index of a target database as its second argument.
        const TARGET_DATABASE_ARG = 1 << 23;
        /// Takes the index of a target database in the option `DB`.
        const TARGET_DATABASE_OPTION = 1 << 24;
        /// Accesses every database.
        const ALL_DATABASES = 1 << 25;
        /// May read keys that are not among its arguments.
        const READS_UNNAMED_KEYS = 1 << 26;
        /// Updates the access time of keys even under `CLIENT NO-TOUCH`.
        const ALWAYS_TOUCHES = 1 << 27;
        /// Moves keys to another node, so it runs in an open slot even if keys are missing.
        const MIGRATES_KEYS = 1 << 28;
        /// Takes a serialized value as its third argument.
        const TAKES_PAYLOAD = 1 << 29;
        /// Returns the serialized value of its key.
        const RETURNS_PAYLOAD = 1 << 30;
        /// Does not use up a preceding `CLIENT CACHING`.
        const KEEPS_CACHING = 1 << 31;
        /// Publishes to the channel in its first argument.
        const PUBLISHES = 1 << 32;
        /// Subscribes to the channels in its arguments.
        const SUBSCRIBES_CHANNELS = 1 << 33;
        /// Subscribes to the patterns in its arguments.
        const SUBSCRIBES_PATTERNS = 1 << 34;
        /// Timed like a command with the flag `fast`.
        const QUICK = 1 << 35;
        /// Has only secret arguments, which logs and `MONITOR` redact.
        const SECRET_ARGS = 1 << 36;
        /// Takes pairs of option names and values; the values of sensitive options are secret.
        const SECRET_CONFIG_VALUES = 1 << 37;
        /// Takes the options of `HELLO`, of which `AUTH` is secret.
        const SECRET_HELLO_OPTIONS = 1 << 38;
        /// Takes the options of `MIGRATE`, of which `AUTH` and `AUTH2` are secret.
        const SECRET_MIGRATE_OPTIONS = 1 << 39;
        /// Takes another command, which begins at its last required argument.
        const WRAPS_COMMAND = 1 << 40;
    }
}

impl Attributes {
    /// Returns the attributes of the command with this [number](crate::Table::number_of). They are
    /// empty if there is no such command.
    ///
    /// ```
    /// use shoal_commands::{Attributes, TABLE};
    ///
    /// let of = |name: &str| {
    ///     let command = TABLE.find_by_full_name(name.as_bytes()).expect("a command");
    ///     Attributes::of(TABLE.number_of(command))
    /// };
    /// assert!(of("watch").contains(Attributes::NOT_QUEUED));
    /// assert!(of("cluster|keyslot").contains(Attributes::CLUSTER_ONLY));
    /// assert!(of("cluster").is_empty());
    /// ```
    #[inline]
    #[must_use]
    pub fn of(number: usize) -> Self {
        ATTRIBUTES.get(number).copied().unwrap_or_default()
    }
}
