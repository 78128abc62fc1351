//! The reply of `DEBUG HELP`.

use crate::data_plane::commands::help::Lines;

pub(super) const LINES: Lines = &[
    (
        "AOF-FLUSH-SLEEP <microseconds>",
        "Block the server for <microseconds> before each write to the AOF.",
    ),
    ("ASSERT", "Crash the server, as a failed assertion would."),
    (
        "CHANGE-REPL-ID",
        "Generate a new replication ID and clear the secondary one, which prevents partial \
         resyncs.",
    ),
    (
        "CLIENT-EVICTION",
        "Return a histogram of the clients' memory usage.",
    ),
    (
        "CLUSTERLINK KILL <TO|FROM|ALL> <node-id>",
        "Close the outbound, inbound or all cluster bus links with a node.",
    ),
    (
        "CONFIG-REWRITE-FORCE-ALL",
        "Rewrite the configuration file, like CONFIG REWRITE.",
    ),
    (
        "CRASH-AND-RECOVER [<milliseconds>]",
        "Restart the server without saving or shutting down, after an optional delay.",
    ),
    ("DIGEST", "Return a digest of the whole dataset."),
    (
        "DIGEST-VALUE <key> [<key> ...]",
        "Return a digest of the value of each key.",
    ),
    (
        "DROP-CLUSTER-PACKET-FILTER <packet-type>",
        "Drop incoming cluster bus packets of this type. -1 drops none, -2 drops all.",
    ),
    (
        "ERROR <string>",
        "Reply with <string> as an error, without adding an error code.",
    ),
    (
        "HTSTATS <dbid> [full]",
        "Return statistics about the hash tables of a database.",
    ),
    (
        "HTSTATS-KEY <key> [full]",
        "Return statistics about the hash table that stores a key's value.",
    ),
    ("LEAK <string>", "Leak the memory of a copy of <string>."),
    (
        "LISTPACK <key>",
        "Write a summary of a listpack-encoded value to the server log.",
    ),
    (
        "LOADAOF",
        "Flush the dataset and load it again from the AOF.",
    ),
    ("LOG <message>", "Write <message> to the server log."),
    (
        "MALLCTL <key> [<val>]",
        "Get or set an integer setting of the memory allocator.",
    ),
    (
        "MALLCTL-STR <key> [<val>]",
        "Get or set a string setting of the memory allocator.",
    ),
    (
        "OBJECT <key>",
        "Return the encoding, serialized length and idle time of a key.",
    ),
    ("PANIC | SEGFAULT | OOM", "Crash the server immediately."),
    (
        "PAUSE-CRON <0|1>",
        "Pause (1) or resume (0) the periodic background tasks.",
    ),
    (
        "POPULATE <count> [<prefix>] [<size>]",
        "Create <count> string keys. They are not propagated to replicas or the AOF.",
    ),
    (
        "PROTOCOL <type>",
        "Reply with a value of this type: string, integer, double, bignum, null, array, set, map, attrib, push, verbatim, true, false.",
    ),
    (
        "QUICKLIST <key> [<0|1>]",
        "Write a summary of a quicklist-encoded list to the server log.",
    ),
    (
        "QUICKLIST-PACKED-THRESHOLD <size>",
        "Set the size at which a list element gets its own quicklist node. 0 restores the \
         default of 1 GB.",
    ),
    (
        "RELOAD [NOSAVE] [NOFLUSH] [MERGE]",
        "Save the RDB file, flush the dataset and load the file. NOSAVE and NOFLUSH skip those \
         steps; MERGE lets loaded keys replace existing ones.",
    ),
    (
        "REPLICATE <string>",
        "Send a command to the replicas without executing it.",
    ),
    (
        "REPLYBUFFER PEAK-RESET-TIME|RESIZING <value>",
        "Accepted for compatibility. Has no effect, because idle connections have no reply buffer.",
    ),
    (
        "RESTART [<milliseconds>]",
        "Rewrite the configuration file, shut down, and restart after an optional delay.",
    ),
    (
        "SDSLEN <key>",
        "Return the lengths and the memory usage of a key and its string value.",
    ),
    (
        "SET-ACTIVE-EXPIRE <0|1>",
        "Disable (0) or enable (1) the background deletion of expired keys.",
    ),
    (
        "SET-DISABLE-DENY-SCRIPTS <0|1>",
        "Allow (1) or forbid (0) the commands with the noscript flag in scripts.",
    ),
    (
        "SET-SKIP-CHECKSUM-VALIDATION <0|1>",
        "Make RESTORE skip (1) or perform (0) the checksum validation of its payload.",
    ),
    (
        "SLEEP <seconds>",
        "Block the server for <seconds>, which may have a fractional part.",
    ),
    (
        "SLOTMIGRATION PREVENT-PAUSE|PREVENT-FAILOVER <0|1>",
        "Stop slot migrations before the source pauses writes, or before the target takes over.",
    ),
    (
        "STRINGMATCH-TEST",
        "Test glob matching with random patterns.",
    ),
    (
        "STRUCTSIZE",
        "Return the memory overhead of each key, in bytes.",
    ),
];
