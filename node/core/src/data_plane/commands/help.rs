//! The replies of the `HELP` subcommands.

use crate::data_plane::clients::Clients;
use crate::data_plane::execution::call::{Call, Flow};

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
        "Invent a password of 256 bits, or as many as you say.",
    ),
    ("LIST", "Show all users as lines of a configuration file."),
    ("LOAD", "Read the users from the ACL file again."),
    ("LOG [<count> | RESET]", "Show what was denied of late."),
    ("SAVE", "Write the users into the ACL file."),
    (
        "SETUSER <username> <attribute> [<attribute> ...]",
        "Make a user, or change one.",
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
        "Say what the client can do: REDIRECT is to follow a replica's word to its primary.",
    ),
    ("GETNAME", "Return the name of the current connection."),
    (
        "GETREDIR",
        "Return the client ID we are redirecting to when tracking is enabled.",
    ),
    ("ID", "Return the ID of the current connection."),
    (
        "INFO",
        "Return information about the current client connection.",
    ),
    ("KILL <ip:port>", "Kill connection made from <ip:port>."),
    (
        "KILL <option> <value> [<option> <value> [...]]",
        "Kill connections by [NOT-](ID, TYPE, ADDR, LADDR, IP, USER, NAME, FLAGS, LIB-NAME, LIB-VER, DB, CAPA), IDLE, \
         MAXAGE; SKIPME YES|NO spares this one (default: yes).",
    ),
    (
        "LIST [options ...]",
        "Return information about client connections; the options of KILL choose some.",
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
        "PAUSE <timeout> [WRITE|ALL]",
        "Suspend clients for <timeout> milliseconds.",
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
        "TRACKING (ON|OFF) [REDIRECT <id>] [BCAST] [PREFIX <prefix> [...]]",
        "Tell this connection of changes of the keys that it has read.",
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
        "Return the last <count> commands (-1: all) that were slow, came with a large request or got a large reply: \
         id, time, microseconds or bytes, arguments, address and name of the client.",
    ),
    (
        "LEN (SLOW|LARGE-REQUEST|LARGE-REPLY)",
        "Return the length of a log.",
    ),
    ("RESET (SLOW|LARGE-REQUEST|LARGE-REPLY)", "Empty a log."),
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
        "Load a library; its first line names it.",
    ),
    ("DELETE <LIBRARY NAME>", "Delete a library."),
    (
        "LIST [LIBRARYNAME PATTERN] [WITHCODE]",
        "Return the libraries and their functions, with their code if asked.",
    ),
    (
        "STATS",
        "Return the function that runs, and how many libraries and functions there are.",
    ),
    ("KILL", "End the function that runs."),
    ("FLUSH [ASYNC|SYNC]", "Delete all libraries."),
    ("DUMP", "Return all libraries in one payload."),
    (
        "RESTORE <PAYLOAD> [FLUSH|APPEND|REPLACE]",
        "Load the libraries of a payload; APPEND refuses names that are taken.",
    ),
];

pub(super) const HOTKEYS: Lines = &[
    (
        "GET",
        "Return what a session found; without one, the keys that were used the most in the last window.",
    ),
    ("RESET", "Forget what was found."),
    (
        "START METRICS <count> [CPU] [NET] [COUNT <k>] [DURATION <seconds>] [SAMPLE <ratio>] [SLOTS <count> <slot> ...]",
        "Begin a session that finds the keys that take the most time or traffic.",
    ),
    ("STOP", "End the session; GET still shows what it found."),
];

pub(super) const LATENCY: Lines = &[
    ("DOCTOR", "Say what looks wrong with the latency."),
    ("GRAPH <event>", "Draw the spikes of an event."),
    ("HISTORY <event>", "Return the spikes of an event."),
    ("LATEST", "Return the latest spike of each event."),
    (
        "RESET [<event> ...]",
        "Forget the spikes of events, or of all of them.",
    ),
    (
        "HISTOGRAM [COMMAND ...]",
        "Return how long commands take, as cumulative distributions.",
    ),
];

pub(super) const MEMORY: Lines = &[
    ("DOCTOR", "Say what looks wrong with the memory."),
    ("MALLOC-STATS", "Show what the allocator says of itself."),
    ("PURGE", "Ask the allocator to give back what is unused."),
    ("STATS", "Show what the memory is used for."),
    (
        "USAGE <key> [SAMPLES <count>]",
        "Return the bytes that <key> and its value take. Nothing has to be sampled.",
    ),
];

pub(super) const MODULE: Lines = &[
    ("LIST", "Return the list of loaded modules; it is empty."),
    ("LOAD <path> [<arg> ...]", "Refused: there are no modules."),
    (
        "LOADEX <path> [[CONFIG NAME VALUE]...] [ARGS ...]",
        "Refused: there are no modules.",
    ),
    ("UNLOAD <name>", "Refused: there are no modules."),
];

pub(super) const PUBSUB: Lines = &[
    (
        "CHANNELS [<pattern>]",
        "Return the channels that a client listens to, those that fit the pattern.",
    ),
    ("NUMPAT", "Return the number of patterns."),
    (
        "NUMSUB [<channel> ...]",
        "Return the number of subscribers of channels, patterns not counted.",
    ),
    (
        "SHARDCHANNELS [<pattern>]",
        "Return the shard channels that a client listens to.",
    ),
    (
        "SHARDNUMSUB [<shardchannel> ...]",
        "Return the number of subscribers of shard channels.",
    ),
];

pub(super) const SCRIPT: Lines = &[
    (
        "DEBUG (YES|SYNC|NO)",
        "Refused but for NO: there is no debugger.",
    ),
    (
        "EXISTS <sha1> [<sha1> ...]",
        "Return which of these scripts are cached.",
    ),
    ("FLUSH [ASYNC|SYNC]", "Forget all cached scripts."),
    ("KILL", "End the script that runs."),
    ("LOAD <script>", "Cache a script without running it."),
    ("SHOW <sha1>", "Return the text of a cached script."),
];

pub(super) const SLOWLOG: Lines = &[
    (
        "GET [<count>]",
        "Return the last <count> slow commands (default: 10, -1: all) with id, time, \
         microseconds, arguments, address and name of the client.",
    ),
    ("LEN", "Return the length of the slow log."),
    ("RESET", "Empty the slow log."),
];
