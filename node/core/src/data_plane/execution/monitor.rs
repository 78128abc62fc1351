//! Reports executed commands to the `MONITOR` clients.

use shoal_keyspace::command::{CommandFlags, CommandSpec};
use shoal_resp::Args;

use crate::data_plane::DataPlane;
use crate::data_plane::base::{ClientId, SlowPath};
use crate::data_plane::clients::Clients;
use crate::data_plane::replication::primary_link::PrimaryLink;

/// The sender of a command, as shown by `MONITOR`.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum CommandSource {
    Client(ClientId),
    /// The command was called by a script that this client started.
    Script(ClientId),
    /// The command came from this node's primary. The value is the selected database.
    Primary(usize),
}

impl CommandSource {
    /// Returns the database and the client address that `MONITOR` shows for this source.
    #[cold]
    fn origin(self, clients: &Clients, upstream: Option<&PrimaryLink>) -> Option<(usize, String)> {
        Some(match self {
            Self::Client(client) => (
                clients.get(client)?.db,
                clients.peer_addr(client).to_owned(),
            ),
            Self::Script(client) => (clients.get(client)?.db, "lua".to_owned()),
            Self::Primary(db) => (db, upstream.map(|it| format!("{}:{}", it.host, it.port))?),
        })
    }
}

/// Sends a command to the `MONITOR` clients. Call this twice: before executing the command, and
/// afterward with `executed` set.
///
/// A command that calls other commands is shown before it executes, so that it precedes them in
/// the output. All other commands are shown after they execute.
#[inline]
pub(super) fn feed_monitors(
    plane: &mut DataPlane,
    source: CommandSource,
    executed: bool,
    spec: &CommandSpec,
    args: Args<'_>,
) {
    let calls_others = spec.flags.contains(CommandFlags::SKIP_MONITOR);
    if plane.slow_path.contains(SlowPath::MONITORED)
        && calls_others != executed
        && !(executed && spec.flags.contains(CommandFlags::ADMIN))
        && !plane.is_loading()
    {
        let upstream = plane.replication.upstream.as_deref();
        if let Some(origin) = source.origin(&plane.clients, upstream) {
            let monitors = &plane.registry.monitors;
            monitors.show(origin, spec, args, &mut plane.clients, &mut plane.outbox);
        }
    }
}
