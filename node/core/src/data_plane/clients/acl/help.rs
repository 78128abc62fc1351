//! `ACL HELP`.

use crate::data_plane::DataPlane;
use crate::data_plane::commands::help;
use crate::data_plane::execution::call::{Call, Flow};

pub(super) fn help(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    help::help(
        plane,
        call,
        "ACL",
        &[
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
        ],
    )
}
