//! What `SCRIPT HELP` and `FUNCTION HELP` answer.

use crate::data_plane::DataPlane;
use crate::data_plane::commands::help::help;
use crate::data_plane::execution::call::{Call, Flow};

/// `SCRIPT HELP`.
pub(super) fn script(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    help(
        plane,
        call,
        "SCRIPT",
        &[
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
        ],
    )
}

/// `FUNCTION HELP`.
pub(super) fn function(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    help(
        plane,
        call,
        "FUNCTION",
        &[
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
        ],
    )
}
