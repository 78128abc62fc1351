//! Maps each command to the function that executes it.

use shoal_commands::{COMMAND_COUNT, Table};

use super::compat;
use crate::commands::Outcome;
use crate::ctx::Ctx;

/// A function that executes a command on the keyspace.
pub type KeyspaceHandler = fn(&mut Ctx<'_>);

/// Specifies how a command is executed.
///
/// This crate executes only [`Keyspace`](Self::Keyspace) commands. The caller must dispatch all
/// other commands by their name or [attributes](super::attributes).
#[derive(Clone, Copy, Debug, Default)]
#[allow(deprecated, reason = "`Node` is kept for compatibility")]
pub enum Handler {
    /// A keyspace command, which this function executes.
    Keyspace(KeyspaceHandler),
    /// A command that the server executes outside of the keyspace, such as `PING`.
    ///
    /// `NodeCommand` is deprecated, so newly added commands of this kind use `Container` instead.
    Node(super::NodeCommand),
    /// A command without a handler. There are two kinds:
    ///
    /// - A container such as `CONFIG`, which only groups its subcommands.
    /// - A non-keyspace command that was added after the `NodeCommand` enum was deprecated.
    #[default]
    Container,
}

/// All commands with their handlers.
pub(crate) static TABLE: Table<Handler> = Table::new(HANDLERS, &TABLE);

/// The handler functions that the command table refers to by name.
mod functions {
    pub(super) use crate::commands::{
        bits::*, generic::*, geo::*, hashes::*, hyperloglog::*, lists::*, memory::*, sets::*,
        sorting::*, streams::*, strings::*, zsets::*,
    };
}

/// The result of a handler function: an [`Outcome`], or `()` if the function writes every reply.
trait Finish: Sized {
    /// Writes the error reply, if the command has failed.
    #[inline]
    fn finish(self, _: &mut Ctx<'_>) {}
}

impl Finish for () {}

impl Finish for Outcome {
    #[inline]
    fn finish(self, ctx: &mut Ctx<'_>) {
        ctx.reply_if_error(self);
    }
}

macro_rules! handler {
    (fn $function:ident) => {
        Handler::Keyspace(|ctx| functions::$function(ctx).finish(ctx))
    };
    (container $name:ident) => {
        Handler::Container
    };
    ($kind:ident $name:ident) => {
        compat::node_handler(stringify!($kind), stringify!($name))
    };
}

macro_rules! handlers {
    ($(#[doc = $summary:literal] $executor:ident $name:ident $syntax:literal $block:tt)*) => {
        const HANDLERS: [Handler; COMMAND_COUNT] = [$(handler!($executor $name)),*];
    };
}

shoal_commands::table!(handlers);
