//! `MONITOR`: streams every executed command to the monitoring clients.
//!
//! While any client is monitoring, all commands take the slow path (`execution/checks.rs`), which
//! is where they are reported.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use shoal_config::quote;
use shoal_keyspace::command::CommandSpec;
use shoal_resp::Args;

use super::redact::redacted;
use super::visibility::HIDDEN_ARGS;
use super::{Clients, Flags};
use crate::data_plane::base::{Call, ClientId, Flow, Outbox};

/// The clients in `MONITOR` mode.
#[derive(Debug, Default)]
pub(crate) struct Monitors {
    clients: BTreeSet<ClientId>,
}

impl Monitors {
    pub(crate) fn is_empty(&self) -> bool {
        self.clients.is_empty()
    }

    pub(crate) fn add(&mut self, client: ClientId) {
        self.clients.insert(client);
    }

    pub(crate) fn forget(&mut self, client: ClientId) {
        self.clients.remove(&client);
    }

    #[cold]
    pub(crate) fn show(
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
        let mut short_line = line.clone();
        for word in spec.name.split('|').map(str::as_bytes).chain([HIDDEN_ARGS]) {
            short_line.push(b' ');
            quote(word, &mut short_line);
        }
        for arg in redacted(spec, args) {
            line.push(b' ');
            quote(arg, &mut line);
        }
        // Quoted arguments are ASCII, so the conversion is lossless.
        let [line, short_line] = [&line, &short_line].map(|text| String::from_utf8_lossy(text));
        for &monitor in &self.clients {
            // Skip a client that was closed or ran `RESET` during this command. It has left
            // `MONITOR` mode, but is still in the list.
            if !clients.flags_of(monitor).contains(Flags::MONITOR) {
                continue;
            }
            let is_visible =
                args.len() == 1 || clients.visibility(monitor).has_arguments(db, spec, args);
            let shown = if is_visible { &line } else { &short_line };
            if clients.is_in_doubt(monitor) {
                clients.push(monitor, outbox, |push| push.simple(shown));
                continue;
            }
            clients.reply(monitor).simple(shown);
            if !clients.enforce_output_limit(monitor, outbox) {
                clients.announce(monitor, outbox);
            }
        }
    }
}

/// The state that `MONITOR` changes.
pub(crate) struct MonitorContext<'a> {
    pub(crate) clients: &'a mut Clients,
    pub(crate) monitors: &'a mut Monitors,
}

/// Handles `MONITOR`.
pub(crate) fn monitor(cx: MonitorContext<'_>, call: &Call<'_>) -> Flow {
    cx.monitors.add(call.client);
    if let Some(session) = cx.clients.get_mut(call.client) {
        session.flags.insert(Flags::MONITOR);
    }
    cx.clients.ok(call.client)
}
