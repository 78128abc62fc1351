//! Command attributes: properties that affect how the server handles a command, but that `COMMAND`
//! does not report.

use bitflags::bitflags;

use crate::entries::ATTRIBUTES;

bitflags! {
    /// Special cases in how a server handles a command. They are declared in the `with` clause of
    /// the command's entry in the [command table](crate::table).
    ///
    /// Unlike [`CommandFlags`](crate::CommandFlags), attributes are not part of the Redis protocol.
    /// A server tests them instead of comparing command names.
    #[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
    pub struct Attributes: u64 {
        /// Allowed on a RESP2 connection in subscriber mode.
        const ALLOW_SUBSCRIBED = 1;
        /// Allowed while the dataset loads, although the command lacks the flag `loading`. No
        /// command has this attribute: all that are allowed have the flag.
        const ALLOW_LOADING = 1 << 1;
        /// Allowed during `CLIENT PAUSE ALL`.
        const ALLOW_PAUSED = 1 << 2;
        /// Fails if cluster mode is off.
        const CLUSTER_ONLY = 1 << 3;
        /// The node may run this command itself to answer a metrics request or a health probe, even
        /// while it refuses commands from clients. This is safe because the command only reads the
        /// node's state.
        const INTERNAL_QUERY = 1 << 4;
        /// Clients use the command as a health check, like `PING`. The command fails while a disk
        /// error prevents writes, so that monitoring notices the error.
        const HEALTH_CHECK = 1 << 5;
        /// Executed immediately inside `MULTI` instead of being queued.
        const NOT_QUEUED = 1 << 6;
        /// The command can be queued inside `MULTI` even while `maxmemory` is exceeded. Other
        /// commands receive an OOM error in that state.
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
        /// The argument after the subcommand is a `FUNCTION DUMP` payload.
        const RESTORES_FUNCTIONS = 1 << 13;
        /// Not allowed in scripts, although the command lacks the flag `noscript`.
        const DENY_SCRIPT = 1 << 14;
        /// A script may not call this command while the script is being replayed from the
        /// replication stream or the AOF. A replay cannot wait, and this command completes
        /// asynchronously.
        const DENY_REPLAYED_SCRIPT = 1 << 15;
        /// The command blocks only if the request has the option `BLOCK`, as in `XREAD`. Redis 7.0
        /// forbids other blocking commands in scripts, but allows these.
        const OPTIONAL_BLOCKING = 1 << 16;
        /// A scripting command, such as `EVAL`, that the node executes when it appears in the
        /// replication stream or the AOF. This supports Redis before 7.0, which can propagate a
        /// script call itself instead of the script's writes.
        const REPLAYED = 1 << 17;
        /// The command is `CLUSTER FAILOVER`. A primary sends it in the replication stream to ask
        /// one of its replicas to take over.
        const STARTS_FAILOVER = 1 << 18;
        /// The command is `CLUSTER SETSLOT`. A primary sends it in the replication stream, so that
        /// its replicas learn a slot's new owner or migration state.
        const SETS_SLOT = 1 << 19;
        /// The command iterates over the keyspace, like `SCAN`. When it deletes expired keys along
        /// the way, the deletions are replicated without `MULTI` and `EXEC`, because they need not
        /// be atomic.
        const SCANS_KEYS = 1 << 20;
        /// Selects the database of the connection.
        const SELECTS_DATABASE = 1 << 21;
        /// Every argument is a database index, as in `SELECT` and `SWAPDB`. The command does not
        /// access the currently selected database.
        const DATABASE_ARGS = 1 << 22;
        /// Takes the index of a target database as its second argument.
        const TARGET_DATABASE_ARG = 1 << 23;
        /// Takes the index of a target database in the option `DB`.
        const TARGET_DATABASE_OPTION = 1 << 24;
        /// Accesses every database.
        const ALL_DATABASES = 1 << 25;
        /// The command may read keys that are not among its arguments, as the `BY` and `GET`
        /// patterns of `SORT` do.
        const READS_UNNAMED_KEYS = 1 << 26;
        /// Updates the access time of keys even under `CLIENT NO-TOUCH`.
        const ALWAYS_TOUCHES = 1 << 27;
        /// The command moves keys to another node, like `MIGRATE`. If the slot is migrating or
        /// importing, the command always runs locally. Missing keys do not cause a redirect.
        const MIGRATES_KEYS = 1 << 28;
        /// The third argument is a `DUMP` payload, as in `RESTORE`.
        const TAKES_PAYLOAD = 1 << 29;
        /// The reply is a `DUMP` payload of the command's key.
        const RETURNS_PAYLOAD = 1 << 30;
        /// The command does not clear the effect of a preceding `CLIENT CACHING`, which normally
        /// lasts for only one command.
        const KEEPS_CACHING = 1 << 31;
        /// Publishes to the channel in its first argument.
        const PUBLISHES = 1 << 32;
        /// Subscribes to the channels in its arguments.
        const SUBSCRIBES_CHANNELS = 1 << 33;
        /// Subscribes to the patterns in its arguments.
        const SUBSCRIBES_PATTERNS = 1 << 34;
        /// The command is usually fast, although it lacks the flag `fast`. For latency statistics,
        /// the server may measure a batch of such commands as a whole, which saves reading the
        /// clock for each one.
        const QUICK = 1 << 35;
        /// All arguments are secret, as for `AUTH`, and are redacted in the slow log and `MONITOR`.
        const SECRET_ARGS = 1 << 36;
        /// The arguments are pairs of option names and values, as for `CONFIG SET`. The values of
        /// sensitive options are redacted in the slow log and `MONITOR`.
        const SECRET_CONFIG_VALUES = 1 << 37;
        /// The arguments are those of `HELLO`. The credentials after `AUTH` are redacted in the
        /// slow log and `MONITOR`.
        const SECRET_HELLO_OPTIONS = 1 << 38;
        /// The arguments are those of `MIGRATE`. The credentials after `AUTH` and `AUTH2` are
        /// redacted in the slow log and `MONITOR`.
        const SECRET_MIGRATE_OPTIONS = 1 << 39;
        /// The command takes another command as its trailing arguments, as in
        /// `ACL DRYRUN user GET key`. The name of the inner command is the last required argument.
        const WRAPS_COMMAND = 1 << 40;
        /// The command deletes all keys of some slots, like `CLUSTER FLUSHSLOT` and `TRIMSLOTS`.
        /// Valkey and Redis primaries send such commands in the replication stream.
        const DELETES_SLOTS = 1 << 41;
        /// The reply depends on the function libraries, which are replicated like keys.
        const READS_FUNCTIONS = 1 << 42;
        /// The target of a slot migration skips the command in the source's stream.
        const SKIPPED_BY_IMPORT = 1 << 43;
        /// The command changes or saves the server's options, so it must not run while an earlier
        /// change can still be rolled back.
        const AWAITS_OPTIONS = 1 << 44;
        /// The command changes the members, roles, voters or slot owners of the cluster, so the
        /// topology lock of a managed cluster applies to it.
        const CHANGES_TOPOLOGY = 1 << 45;
        /// The command changes users or function libraries, which a managed cluster shares.
        const EDITS_SETTINGS = 1 << 46;
        /// Executed although `CLIENT ORDERED` has stopped the connection.
        const NOT_SKIPPED = 1 << 47;
        /// The command has the effect of `CONFIG SET`, and so needs the right to that command.
        const SETS_OPTIONS = 1 << 48;
        /// The command lists keys, like `SCAN`, and so needs the right to that command.
        const LISTS_KEYS = 1 << 49;
        /// Except with `STATUS`, the command makes the autopilot fail over, reset and forget a node,
        /// and so needs the rights to those commands.
        const RETIRES_NODES = 1 << 50;
        /// Nodes and replicas send the command routinely, so the audit log omits theirs.
        const POLLED = 1 << 51;
        /// The command has the effect of `SLOWLOG GET`, and so needs the right to that command.
        const READS_SLOW_LOG = 1 << 52;
        /// The command has the effect of `SLOWLOG RESET`, and so needs the right to that command.
        const RESETS_SLOW_LOG = 1 << 53;
        /// Reads or deletes all keys of the selected database, without naming them.
        const COVERS_DATABASE = 1 << 54;
        /// Deletes the keys of all databases.
        const COVERS_ALL_DATABASES = 1 << 55;
        /// Can pause and resume background saves.
        const PAUSES_SAVES = 1 << 56;
        /// Can let the client write to a standby.
        const OPENS_STANDBY = 1 << 57;
        /// The command would damage a cluster that its client takes for one server, so `proxy-port`
        /// never accepts it.
        const NEEDS_OWN_PORT = 1 << 58;
        /// The command concerns one node, so `proxy-port` accepts it only while the cluster is one
        /// server.
        const NEEDS_ONE_SERVER = 1 << 59;
        /// A proxy executes the command itself or on several nodes, and so not in a transaction.
        const NO_PROXY_MULTI = 1 << 60;
    }
}

impl Attributes {
    /// Returns the attributes of the command at index `number` of the command table (see
    /// [`Table::number_of`](crate::Table::number_of)). Returns no attributes for an invalid index.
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
