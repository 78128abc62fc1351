//! `MONITOR`: streams every executed command to the monitoring clients.
//!
//! While any client is monitoring, all commands take the slow path (`execution/checks.rs`), which
//! is where they are reported.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use shoal_config::quote;
use shoal_keyspace::command::{CommandFlags, CommandSpec};
use shoal_resp::Args;

use super::redact::redacted;
use super::{Clients, Flags};
use crate::data_plane::DataPlane;
use crate::data_plane::base::{Call, ClientId, Flow, Outbox, SlowPath};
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

/// The clients in `MONITOR` mode.
#[derive(Debug, Default)]
pub(crate) struct Monitors {
    clients: BTreeSet<ClientId>,
}

impl Monitors {
    pub(crate) fn is_empty(&self) -> bool {
        self.clients.is_empty()
    }

    pub(crate) fn forget(&mut self, client: ClientId) {
        self.clients.remove(&client);
    }

    #[cold]
    fn show(
        &self,
        (db, address): (usize, String),
        spec: &CommandSpec,
        args: Args<'_>,
        clients: &mut Clients,
        outbox: &mut Outbox,
    ) {
        let micros = outbox.now.unix_micros;
        let (seconds, rest) = (micros / 1_000_000, micros % 1_000_000);
        let mut line = String::new();
        // Writing to a string cannot fail.
        let _ = write!(line, "{seconds}.{rest:06} [{db} {address}]");
        let mut line = line.into_bytes();
        for arg in redacted(spec, args) {
            line.push(b' ');
            quote(arg, &mut line);
        }
        // Quoted arguments are ASCII, so the conversion is lossless.
        let line = String::from_utf8_lossy(&line);
        for &monitor in &self.clients {
            // Skip a client that was closed or ran `RESET` during this command. It has left
            // `MONITOR` mode, but is still in the list.
            if !clients.flags_of(monitor).contains(Flags::MONITOR) {
                continue;
            }
            clients.reply(monitor).simple(&line);
            if !clients.enforce_output_limit(monitor, outbox) {
                clients.announce(monitor, outbox);
            }
        }
    }
}

impl DataPlane {
    /// Sends a command to the `MONITOR` clients. Call this twice: before executing the command, and
    /// afterward with `executed` set.
    ///
    /// A command that calls other commands is shown before it executes, so that it precedes them in
    /// the output. All other commands are shown after they execute.
    #[inline]
    pub(crate) fn feed_monitors(
        &mut self,
        source: CommandSource,
        executed: bool,
        spec: &CommandSpec,
        args: Args<'_>,
    ) {
        let calls_others = spec.flags.contains(CommandFlags::SKIP_MONITOR);
        if self.slow_path.contains(SlowPath::MONITORED)
            && calls_others != executed
            && !(executed && spec.flags.contains(CommandFlags::ADMIN))
            && !self.is_loading()
        {
            let upstream = self.upstream.as_deref();
            if let Some(origin) = source.origin(&self.clients, upstream) {
                self.monitors
                    .show(origin, spec, args, &mut self.clients, &mut self.outbox);
            }
        }
    }
}

context! {
    /// The state that `MONITOR` changes.
    pub(crate) struct MonitorContext from DataPlane {
        mut { clients: Clients, monitors: Monitors }
    }
}

/// Handles `MONITOR`.
pub(crate) fn monitor(cx: MonitorContext<'_>, call: &Call<'_>) -> Flow {
    cx.monitors.clients.insert(call.client);
    if let Some(session) = cx.clients.get_mut(call.client) {
        session.flags.insert(Flags::MONITOR);
    }
    cx.clients.ok(call.client)
}
