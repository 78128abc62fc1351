//! The replies of `COMMAND` and its subcommands, generated from the command table.

mod docs;
mod info;
mod keys;
mod list;
mod scope;

use shoal_commands::Catalog;
use shoal_resp::{Args, ReplyWriter};

use super::{CommandSpec, Handler};
use scope::Scope;

#[expect(deprecated, reason = "re-exported for compatibility")]
pub use super::compat::command;
pub use docs::docs;
pub use info::{all, info};
pub use keys::{get_keys, get_keys_and_flags};
pub use list::list;

const HELP: [&str; 17] = [
    "COMMAND <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
    "(no subcommand)",
    "    Describe all commands.",
    "COUNT",
    "    Count the commands.",
    "DOCS [<command-name> ...]",
    "    Return the documentation of the given commands, or of all commands.",
    "GETKEYS <full-command>",
    "    Return the key arguments of a command.",
    "GETKEYSANDFLAGS <full-command>",
    "    Return the key arguments of a command, each with its access flags.",
    "INFO [<command-name> ...]",
    "    Describe the given commands, or all commands.",
    "LIST [FILTERBY MODULE <name>|ACLCAT <category>|PATTERN <pattern>]",
    "    List the names of commands.",
    "HELP",
    "    List the subcommands.",
];

/// Writes the reply to `COMMAND`, `COMMAND COUNT`, `DOCS`, `INFO` or `LIST` for a server that has
/// only `commands`, given the whole request.
pub fn describe_only(
    commands: &'static [CommandSpec],
    args: Args<'_>,
    reply: &mut ReplyWriter<'_>,
) {
    write(Scope::Only(commands), args, reply);
}

/// Writes the reply to `COMMAND` or to one of its subcommands other than `HELP`, for a server that
/// has the commands of `catalog`, given the whole request.
pub fn describe(catalog: &Catalog<Handler>, args: Args<'_>, reply: &mut ReplyWriter<'_>) {
    let named = || catalog.find(args.slice(2..));
    match args.get(1).map(<[u8]>::to_ascii_lowercase).as_deref() {
        Some(b"getkeys") => keys::write_keys(named(), args, reply),
        Some(b"getkeysandflags") => keys::write_keys_and_flags(named(), args, reply),
        _ => write(Scope::Catalog(catalog), args, reply),
    }
}

fn write(scope: Scope<'_>, args: Args<'_>, reply: &mut ReplyWriter<'_>) {
    match args.get(1).map(<[u8]>::to_ascii_lowercase).as_deref() {
        None => info::write_all(scope, reply),
        Some(b"count") => write_count(scope, reply),
        Some(b"docs") => docs::write(scope, args, reply),
        Some(b"info") => info::write(scope, args, reply),
        Some(b"list") => list::write(scope, args, reply),
        Some(_) => reply.error("ERR syntax error"),
    }
}

/// Writes the reply to `COMMAND COUNT`.
pub fn count(reply: &mut ReplyWriter<'_>) {
    write_count(Scope::Table, reply);
}

fn write_count(scope: Scope<'_>, reply: &mut ReplyWriter<'_>) {
    reply.integer(i64::try_from(scope.commands().count()).unwrap_or(i64::MAX));
}

/// Writes the reply to `COMMAND HELP`.
pub fn help(reply: &mut ReplyWriter<'_>) {
    reply.array(HELP.len());
    HELP.iter().for_each(|line| reply.simple(line));
}

/// Writes a set of simple strings.
fn write_names(names: impl Iterator<Item = &'static str> + Clone, reply: &mut ReplyWriter<'_>) {
    reply.set(names.clone().count());
    names.for_each(|name| reply.simple(name));
}
