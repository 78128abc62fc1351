//! The replies of the `HELP` subcommands.

use crate::data_plane::base::{Call, Flow};
use crate::data_plane::clients::Clients;

/// The entries of a `HELP` reply: the syntax and the description of each subcommand.
pub(crate) type Lines = &'static [(&'static str, &'static str)];

/// Replies with the help text of the command that `call` belongs to.
pub(crate) fn show(clients: &mut Clients, call: &Call<'_>, lines: Lines) -> Flow {
    let name = call
        .spec
        .name
        .trim_end_matches("|help")
        .to_ascii_uppercase();
    let mut reply = clients.reply(call.client);
    reply.array(3 + 2 * lines.len());
    reply.simple(&format!(
        "{name} <subcommand> [<arg> [value] [opt] ...]. Subcommands are:"
    ));
    for (usage, effect) in lines {
        reply.simple(usage);
        reply.simple(&format!("    {effect}"));
    }
    reply.simple("HELP");
    reply.simple("    Print this help.");
    Flow::Next
}

pub(super) const ACL: Lines = &[
    (
        "CAT [<category>]",
        "List the commands of a category, or all categories.",
    ),
    (
        "DELUSER <username> [<username> ...]",
        "Remove users and close their connections.",
    ),
    (
        "DRYRUN <username> <command> [<arg> ...]",
        "Return whether the user may execute the command, without executing it.",
    ),
    ("GETUSER <username>", "Get the user's details."),
    (
        "GENPASS [<bits>]",
        "Return a random password with <bits> bits (default: 256).",
    ),
    (
        "LIST",
        "List all users and their rules, in the format of the ACL file.",
    ),
    ("LOAD", "Replace all users with those in the ACL file."),
    (
        "LOG [<count> | RESET]",
        "List recent denied commands and failed authentications, or clear that list.",
    ),
    ("SAVE", "Write all users to the ACL file."),
    (
        "SETUSER <username> <attribute> [<attribute> ...]",
        "Create a user, or change the rules of an existing one.",
    ),
    ("USERS", "List the names of all users."),
    ("WHOAMI", "Return the name of the current user."),
];

pub(super) const CLIENT: Lines = &[
    (
        "CACHING (YES|NO)",
        "Enable/disable tracking of the keys for next command in OPTIN/OPTOUT modes.",
    ),
    (
        "CAPA <capability> [...]",
        "Declare client capabilities. REDIRECT: the client follows redirections from a replica \
         to its primary.",
    ),
    ("GETNAME", "Return the name of the current connection."),
    (
        "GETREDIR",
        "Return the client ID we are redirecting to when tracking is enabled.",
    ),
    ("ID", "Return the ID of the current connection."),
    (
        "IMPORT-LEASE (ACQUIRE|RENEW) <name> <milliseconds>",
        "Keep import mode on for that time, or until shortly after this connection closes.",
    ),
    (
        "IMPORT-SOURCE (ON|OFF)",
        "Let this connection access expired keys while import-mode is on.",
    ),
    (
        "INFO",
        "Return information about the current client connection.",
    ),
    ("KILL <ip:port>", "Kill connection made from <ip:port>."),
    (
        "KILL <option> <value> [<option> <value> [...]]",
        "Close the connections that match all filters: [NOT-](ID, TYPE, ADDR, LADDR, IP, USER, \
         NAME, FLAGS, LIB-NAME, LIB-VER, DB, CAPA), IDLE, MAXAGE. SKIPME YES|NO sets whether the \
         current connection is excluded (default: YES).",
    ),
    (
        "LIST [options ...]",
        "Return information about client connections. Accepts the same filters as KILL.",
    ),
    (
        "NO-EVICT (ON|OFF)",
        "Protect current client connection from eviction.",
    ),
    (
        "NO-TOUCH (ON|OFF)",
        "Do not alter LRU/LFU stats for the keys touched by this client.",
    ),
    (
        "ORDERED (ON|OFF)",
        "Skip all commands behind a redirection or temporary error, until OFF.",
    ),
    (
        "PAUSE <timeout> [WRITE|ALL]",
        "Suspend clients for <timeout> milliseconds.",
    ),
    (
        "PROXY (PRIVATE|SHARED)",
        "Declare that the connection serves one client of a proxy, or several.",
    ),
    (
        "REPLY (ON|OFF|SKIP)",
        "Control the replies sent to the current connection.",
    ),
    (
        "SETINFO <option> <value>",
        "Set LIB-NAME or LIB-VER of the current connection.",
    ),
    (
        "SETNAME <name>",
        "Assign the name <name> to the current connection.",
    ),
    (
        "SYNC-REPLICATION (ON|OFF)",
        "Control whether replies to this connection wait for the sync set.",
    ),
    (
        "TRACKING (ON|OFF) [REDIRECT <id>] [BCAST] [PREFIX <prefix> [...]]",
        "Turn invalidation messages for client-side caching on or off.",
    ),
    (
        "TRACKINGINFO",
        "Report tracking status for the current connection.",
    ),
    (
        "UNBLOCK <clientid> [TIMEOUT|ERROR]",
        "Unblock the specified blocked client.",
    ),
    (
        "UNPAUSE",
        "Stop the current client pause, resuming traffic.",
    ),
];

pub(super) const COMMANDLOG: Lines = &[
    (
        "GET <count> (SLOW|LARGE-REQUEST|LARGE-REPLY)",
        "Return the last <count> entries (-1: all) of the log of slow commands, large requests \
         or large replies. Each has an ID, a timestamp, the duration in microseconds or the size \
         in bytes, the arguments, and the client's address and name.",
    ),
    (
        "LEN (SLOW|LARGE-REQUEST|LARGE-REPLY)",
        "Return the number of entries in the given command log.",
    ),
    (
        "RESET (SLOW|LARGE-REQUEST|LARGE-REPLY)",
        "Delete all entries of the given command log.",
    ),
];

pub(super) const CONFIG: Lines = &[
    (
        "GET <pattern>",
        "Return parameters matching the glob-like <pattern> and their values.",
    ),
    (
        "SET <directive> <value>",
        "Set the configuration <directive> to <value>.",
    ),
    (
        "RESETSTAT",
        "Reset statistics reported by the INFO command.",
    ),
    ("REWRITE", "Rewrite the configuration file."),
];

pub(super) const FUNCTION: Lines = &[
    (
        "LOAD [REPLACE] <FUNCTION CODE>",
        "Load a function library. The first line of the code declares its name.",
    ),
    ("DELETE <LIBRARY NAME>", "Delete a library."),
    (
        "LIST [LIBRARYNAME PATTERN] [WITHCODE]",
        "List the libraries and their functions. WITHCODE includes the source code.",
    ),
    (
        "STATS",
        "Return the currently running function, and the numbers of libraries and functions.",
    ),
    ("KILL", "Stop the currently running function."),
    ("FLUSH [ASYNC|SYNC]", "Delete all libraries."),
    (
        "DUMP",
        "Serialize all libraries into a payload for FUNCTION RESTORE.",
    ),
    (
        "RESTORE <PAYLOAD> [FLUSH|APPEND|REPLACE [NOTIMEOUT]]",
        "Load the libraries from a FUNCTION DUMP payload. APPEND fails if a library already \
         exists. NOTIMEOUT lifts the time limit on their code.",
    ),
];

pub(super) const HOTKEYS: Lines = &[
    (
        "GET",
        "Return the results of the tracking session or, without one, the most accessed keys in \
         the last sampling window.",
    ),
    ("RESET", "Discard the collected hot key statistics."),
    (
        "START METRICS <count> [CPU] [NET] [COUNT <k>] [DURATION <seconds>] [SAMPLE <ratio>] [SLOTS <count> <slot> ...]",
        "Start a tracking session that finds the keys with the most CPU time or network traffic.",
    ),
    (
        "STOP",
        "Stop the tracking session. GET still returns its results.",
    ),
];

pub(super) const LATENCY: Lines = &[
    (
        "DOCTOR",
        "Return a report of latency problems, with advice.",
    ),
    (
        "GRAPH <event>",
        "Return an ASCII graph of the latency spikes of an event.",
    ),
    (
        "HISTORY <event>",
        "Return the timestamp and duration of each latency spike of an event.",
    ),
    (
        "LATEST",
        "Return the most recent latency spike of each event.",
    ),
    (
        "RESET [<event> ...]",
        "Delete the recorded latency spikes of the given events (default: all).",
    ),
    (
        "HISTOGRAM [COMMAND ...]",
        "Return cumulative latency histograms of the given commands (default: all).",
    ),
];

pub(super) const MEMORY: Lines = &[
    ("DOCTOR", "Return a report of memory problems, with advice."),
    (
        "MALLOC-STATS",
        "Return the memory allocator's own statistics.",
    ),
    (
        "PURGE",
        "Ask the allocator to release unused memory to the operating system.",
    ),
    ("STATS", "Return the memory usage by category."),
    (
        "USAGE <key> [SAMPLES <count>]",
        "Return the memory usage of <key> and its value, in bytes. SAMPLES is accepted but not \
         needed.",
    ),
];

pub(super) const MODULE: Lines = &[
    ("LIST", "List the extensions that are compiled in."),
    (
        "LOAD <path> [<arg> ...]",
        "Always fails, because extensions are compiled in.",
    ),
    (
        "LOADEX <path> [[CONFIG NAME VALUE]...] [ARGS ...]",
        "Always fails, because extensions are compiled in.",
    ),
    (
        "UNLOAD <name>",
        "Always fails, because extensions are compiled in.",
    ),
];

pub(super) const PUBSUB: Lines = &[
    (
        "CHANNELS [<pattern>]",
        "List the channels that have subscribers, optionally only those matching <pattern>.",
    ),
    (
        "NUMPAT",
        "Return the number of distinct patterns that have subscribers.",
    ),
    (
        "NUMSUB [<channel> ...]",
        "Return the number of subscribers of each channel, excluding pattern subscriptions.",
    ),
    (
        "SHARDCHANNELS [<pattern>]",
        "List the shard channels that have subscribers, optionally only those matching <pattern>.",
    ),
    (
        "SHARDNUMSUB [<shardchannel> ...]",
        "Return the number of subscribers of each shard channel.",
    ),
];

pub(super) const SCRIPT: Lines = &[
    (
        "DEBUG (YES|SYNC|NO)",
        "Only NO is accepted, because the Lua debugger is not supported.",
    ),
    (
        "EXISTS <sha1> [<sha1> ...]",
        "Return which of these scripts are cached.",
    ),
    ("FLUSH [ASYNC|SYNC]", "Delete all cached scripts."),
    ("KILL", "Stop the currently running script."),
    ("LOAD <script>", "Cache a script without running it."),
    ("SHOW <sha1>", "Return the source code of a cached script."),
];

pub(super) const SLOWLOG: Lines = &[
    (
        "GET [<count>]",
        "Return the last <count> slow commands (default: 10, -1: all). Each entry has an ID, a \
         timestamp, the duration in microseconds, the arguments, and the client's address and \
         name.",
    ),
    ("LEN", "Return the length of the slow log."),
    ("RESET", "Empty the slow log."),
];
