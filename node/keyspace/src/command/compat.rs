//! Deprecated items, kept for programs written against earlier releases.

#![allow(deprecated)]

use shoal_resp::{Args, ReplyWriter};

use super::{Handler, reply};
use enums::{CommandCommand, NodeCommand};

pub(super) mod enums {
    pub use shoal_commands::{
        AclCommand, ClientCommand, ClusterCommand, CommandCommand, CommandlogCommand,
        ConfigCommand, FunctionCommand, HotkeysCommand, LatencyCommand, MemoryCommand,
        ModuleCommand, NodeCommand, PubsubCommand, ScriptCommand, SlowlogCommand,
    };
}

#[doc(hidden)]
#[deprecated = "renamed to `COMMAND_COUNT`"]
pub const NUMBERS: usize = super::COMMAND_COUNT;

/// Returns the `Handler` of a command that the server executes outside of the keyspace. `kind` and
/// `name` are the two identifiers that name its executor in the command table.
pub(super) const fn node_handler(kind: &str, name: &str) -> Handler {
    match NodeCommand::of_row(kind, name) {
        Some(command) => Handler::Node(command),
        // The command is newer than the deprecated `NodeCommand` enum, which gets no new variants.
        // Returning an existing variant would make an older program execute the wrong command.
        None => Handler::Container,
    }
}

/// Executes `COMMAND` or one of its subcommands, given the whole request.
#[doc(hidden)]
#[deprecated(note = "call the function of the subcommand, such as `reply::info`")]
pub fn command(which: CommandCommand, args: Args<'_>, reply: &mut ReplyWriter<'_>) {
    match which {
        CommandCommand::All => reply::all(reply),
        CommandCommand::Count => reply::count(reply),
        CommandCommand::Docs => reply::docs(args, reply),
        CommandCommand::Getkeys => reply::get_keys(args, reply),
        CommandCommand::Getkeysandflags => reply::get_keys_and_flags(args, reply),
        CommandCommand::Help => reply::help(reply),
        CommandCommand::Info => reply::info(args, reply),
        CommandCommand::List => reply::list(args, reply),
    }
}

#[cfg(test)]
mod tests {
    use sha1::{Digest, Sha1};

    use super::*;
    use crate::command::{find_by_full_name, handler::TABLE};

    /// Returns the discriminant of a subcommand's variant.
    fn discriminant(command: NodeCommand) -> Option<u8> {
        Some(match command {
            NodeCommand::Acl(sub) => sub as u8,
            NodeCommand::Client(sub) => sub as u8,
            NodeCommand::Cluster(sub) => sub as u8,
            NodeCommand::Command(sub) => sub as u8,
            NodeCommand::Commandlog(sub) => sub as u8,
            NodeCommand::Config(sub) => sub as u8,
            NodeCommand::Function(sub) => sub as u8,
            NodeCommand::Hotkeys(sub) => sub as u8,
            NodeCommand::Latency(sub) => sub as u8,
            NodeCommand::Memory(sub) => sub as u8,
            NodeCommand::Module(sub) => sub as u8,
            NodeCommand::Pubsub(sub) => sub as u8,
            NodeCommand::Script(sub) => sub as u8,
            NodeCommand::Slowlog(sub) => sub as u8,
            _ => return None,
        })
    }

    #[test]
    fn deprecated_command_enums_are_unchanged_since_their_last_release() {
        let variants = TABLE.all().iter().filter_map(|spec| match spec.handler {
            Handler::Node(command) => Some((command, spec.name)),
            _ => None,
        });
        let mut variants: Vec<_> = variants.collect();
        variants.sort();
        let line = |&(command, name): &(NodeCommand, &str)| {
            format!("{name} {command:?} {:?}\n", discriminant(command))
        };
        let listing: String = variants.iter().map(line).collect();
        let digest = Sha1::digest(&listing);
        let digest: String = digest.iter().map(|byte| format!("{byte:02x}")).collect();
        // The expected digest comes from the last release that generated these enums from the
        // command table. A mismatch means that a variant was reordered or maps to another command.
        assert_eq!(
            digest, "fa1c609c475d92a286f6a8a0684373f781517dfa",
            "{listing}"
        );
    }

    /// The fallback for a command without a `NodeCommand` variant is `Handler::Container`.
    #[test]
    fn command_that_is_missing_from_the_deprecated_enum_maps_to_a_placeholder_handler() {
        let ping = find_by_full_name(b"ping").map(|spec| spec.handler);
        assert!(matches!(ping, Some(Handler::Node(NodeCommand::Ping))));
        for (kind, name) in [("node", "New"), ("cluster", "Ping"), ("new", "Help")] {
            assert!(matches!(node_handler(kind, name), Handler::Container));
        }
    }
}
