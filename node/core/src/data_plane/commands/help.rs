//! What `CLIENT HELP`, `CONFIG HELP` and `MEMORY HELP` answer.

use crate::data_plane::DataPlane;
use crate::data_plane::execution::call::{Call, Flow};

/// Usage and effect of each subcommand.
pub(crate) type Lines = &'static [(&'static str, &'static str)];

const PUBSUB: Lines = &[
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

const CLIENT: Lines = &[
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

/// `CLIENT HELP`.
pub(crate) fn client(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    help(plane, call, "CLIENT", CLIENT)
}

/// `PUBSUB HELP`.
pub(crate) fn pubsub(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    help(plane, call, "PUBSUB", PUBSUB)
}

/// `CONFIG HELP`.
pub(crate) fn config(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    help(
        plane,
        call,
        "CONFIG",
        &[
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
        ],
    )
}

/// `MODULE HELP`.
pub(crate) fn module(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    help(
        plane,
        call,
        "MODULE",
        &[
            ("LIST", "Return the list of loaded modules; it is empty."),
            ("LOAD <path> [<arg> ...]", "Refused: there are no modules."),
            (
                "LOADEX <path> [[CONFIG NAME VALUE]...] [ARGS ...]",
                "Refused: there are no modules.",
            ),
            ("UNLOAD <name>", "Refused: there are no modules."),
        ],
    )
}

/// `SLOWLOG HELP`.
pub(crate) fn slowlog(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    help(
        plane,
        call,
        "SLOWLOG",
        &[
            (
                "GET [<count>]",
                "Return the last <count> slow commands (default: 10, -1: all) with id, time, \
                 microseconds, arguments, address and name of the client.",
            ),
            ("LEN", "Return the length of the slow log."),
            ("RESET", "Empty the slow log."),
        ],
    )
}

/// `COMMANDLOG HELP`.
pub(crate) fn commandlog(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    help(
        plane,
        call,
        "COMMANDLOG",
        &[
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
        ],
    )
}

/// `HOTKEYS HELP`.
pub(crate) fn hotkeys(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    help(
        plane,
        call,
        "HOTKEYS",
        &[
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
        ],
    )
}

/// `LATENCY HELP`.
pub(crate) fn latency(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    help(
        plane,
        call,
        "LATENCY",
        &[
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
        ],
    )
}

/// `MEMORY HELP`.
pub(crate) fn memory(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    help(
        plane,
        call,
        "MEMORY",
        &[
            ("DOCTOR", "Say what looks wrong with the memory."),
            ("MALLOC-STATS", "Show what the allocator says of itself."),
            ("PURGE", "Ask the allocator to give back what is unused."),
            ("STATS", "Show what the memory is used for."),
            (
                "USAGE <key> [SAMPLES <count>]",
                "Return the bytes that <key> and its value take. Nothing has to be sampled.",
            ),
        ],
    )
}

pub(crate) fn help(plane: &mut DataPlane, call: &Call<'_>, name: &str, lines: Lines) -> Flow {
    let mut reply = plane.clients.reply(call.client);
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
