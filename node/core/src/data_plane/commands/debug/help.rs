//! The reply of `DEBUG HELP`.

use crate::data_plane::commands::help::Lines;

pub(super) const LINES: Lines = &[
    (
        "AOF-FLUSH-SLEEP <microseconds>",
        "Stand still for so long before each write to the log.",
    ),
    ("ASSERT", "End the process, as a failed assertion would."),
    (
        "CHANGE-REPL-ID",
        "Give the replication history another name and no past.",
    ),
    (
        "CLIENT-EVICTION",
        "Show how many clients hold how much memory.",
    ),
    (
        "CLUSTERLINK KILL <TO|FROM|ALL> <node-id>",
        "Cut connections of the bus with a node.",
    ),
    (
        "CONFIG-REWRITE-FORCE-ALL",
        "Write the configuration file anew.",
    ),
    (
        "CRASH-AND-RECOVER [<milliseconds>]",
        "Start again at once, without shutting down.",
    ),
    ("DIGEST", "Show a digest of all data."),
    (
        "DIGEST-VALUE <key> [<key> ...]",
        "Show digests of the values of keys.",
    ),
    (
        "DROP-CLUSTER-PACKET-FILTER <packet-type>",
        "Drop packets of this type that arrive. -1: none.",
    ),
    ("ERROR <string>", "Reply with this error, code and all."),
    (
        "HTSTATS <dbid> [full]",
        "Show how full the tables of a database are.",
    ),
    (
        "HTSTATS-KEY <key> [full]",
        "Show how full the table of a value is.",
    ),
    ("LEAK <string>", "Never give the memory of <string> back."),
    ("LISTPACK <key>", "Log how a small collection is stored."),
    ("LOADAOF", "Empty the dataset and load the append-only log."),
    ("LOG <message>", "Write <message> to the log."),
    (
        "MALLCTL <key> [<val>]",
        "Get or set a number of the allocator.",
    ),
    (
        "MALLCTL-STR <key> [<val>]",
        "Get or set a text of the allocator.",
    ),
    ("OBJECT <key>", "Show how a key and its value are stored."),
    ("PANIC | SEGFAULT | OOM", "End the process at once."),
    ("PAUSE-CRON <0|1>", "Stop what happens periodically."),
    (
        "POPULATE <count> [<prefix>] [<size>]",
        "Add string keys that replicas are not told of.",
    ),
    (
        "PROTOCOL <type>",
        "Reply with a value of this type: string, integer, double, bignum, null, array, set, map, attrib, push, verbatim, true, false.",
    ),
    ("QUICKLIST <key> [<0|1>]", "Log how a large list is stored."),
    (
        "QUICKLIST-PACKED-THRESHOLD <size>",
        "Give longer elements of lists nodes of their own. 0: 1 GB, as usual.",
    ),
    (
        "RELOAD [MERGE]",
        "Save all data and load it again, in memory.",
    ),
    ("REPLICATE <string>", "Send this to the replicas only."),
    (
        "REPLYBUFFER PEAK-RESET-TIME|RESIZING <value>",
        "Accepted; idle connections have no buffers here.",
    ),
    (
        "RESTART [<milliseconds>]",
        "Write the configuration, shut down, and start again.",
    ),
    (
        "SDSLEN <key>",
        "Show how long a key and its string are, and what they take.",
    ),
    (
        "SET-ACTIVE-EXPIRE <0|1>",
        "Stop or restart the expiry of keys that no client looks at.",
    ),
    (
        "SET-SKIP-CHECKSUM-VALIDATION <0|1>",
        "Take payloads of RESTORE whatever their checksum is.",
    ),
    (
        "SLEEP <seconds>",
        "Stand still for so long. Decimals are allowed.",
    ),
    ("STRINGMATCH-TEST", "Match random patterns."),
    ("STRUCTSIZE", "Show what a key costs beside its bytes."),
];
