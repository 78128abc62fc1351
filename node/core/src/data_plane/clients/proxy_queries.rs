//! The `CLIENT LIST` and `CLIENT KILL` commands that wait for proxies, whose clients have no session
//! on any node.

use std::collections::BTreeMap;

use bytes::Bytes;
use shoal_keyspace::shoal_commands::clients::ClientFilter;
use shoal_resp::{ReplyWriter, Version};
use shoal_slots::NodeId;

use super::{Blocked, Clients, Flags};
use crate::data_plane::base::{
    Call, ClientId, DataEvent, Flow, Followup, Outbox, Outcome, ReplyWriterExt,
};
use crate::management::ToManager;
use crate::messages::Ticket;

/// The running queries, of which each client has at most one.
#[derive(Debug, Default)]
pub(crate) struct ProxyQueries {
    /// Whether the driver runs a proxy, and answers [`DataEvent::QueryProxy`].
    pub(crate) has_proxy: bool,
    running: BTreeMap<Ticket, Query>,
}

#[derive(Debug)]
struct Query {
    client: ClientId,
    version: Version,
    found: Found,
    /// The number of missing answers: from this node's proxy, and from the manager for all others.
    awaited: usize,
    silent: Vec<NodeId>,
}

/// The clients that a command has selected so far.
#[derive(Debug)]
pub(crate) enum Found {
    /// The text of `CLIENT LIST`.
    Listed(String),
    Killed {
        count: usize,
        /// Whether the command is `CLIENT KILL address`, which has other replies.
        is_old_form: bool,
        includes_caller: bool,
    },
    /// The clients of this node's proxy, for a command that another node has passed on.
    Requested { kills: bool, lines: Vec<String> },
}

impl ProxyQueries {
    pub(crate) fn is_running(&self, ticket: Ticket) -> bool {
        self.running.contains_key(&ticket)
    }

    /// Replies to `call` once the proxies have added their clients to those that it has `found`.
    pub(crate) fn complete(
        &mut self,
        call: &Call<'_>,
        filter: ClientFilter,
        found: Found,
        clients: &mut Clients,
        outbox: &mut Outbox,
    ) -> Outcome {
        let Some(session) = clients.get(call.client) else {
            return Flow::Stop.into();
        };
        // A proxy only sends these commands to check a permission.
        let asks_own =
            self.has_proxy && !session.flags.intersects(Flags::PROXIED | Flags::SENTINEL);
        let asks_others = session.flags.contains(Flags::ONE_SERVER);
        let query = Query {
            client: call.client,
            version: session.version,
            found,
            awaited: usize::from(asks_own) + usize::from(asks_others),
            silent: Vec::new(),
        };
        if query.awaited == 0 {
            query.write_reply(&mut clients.reply(call.client));
            if !query.closes_caller() {
                return Flow::Next.into();
            }
            clients.close_after_reply(call.client);
            return Flow::Stop.into();
        }
        let ticket = outbox.new_ticket();
        if asks_own {
            let kills = match query.found {
                Found::Listed(_) => false,
                Found::Killed { .. } => true,
                Found::Requested { kills, .. } => kills,
            };
            outbox.push(DataEvent::QueryProxy {
                ticket,
                filter,
                kills,
            });
        }
        if asks_others {
            let args = call.args.iter().map(Bytes::copy_from_slice).collect();
            outbox.push(DataEvent::Manager(ToManager::QueryProxies(ticket, args)));
        }
        self.running.insert(ticket, query);
        clients.block(call.client, Blocked::Driver(ticket));
        Flow::Stop.into()
    }

    /// Adds the `lines` of the clients that proxies have selected, and the nodes that were `silent`.
    pub(crate) fn handle_answer(
        &mut self,
        ticket: Ticket,
        lines: Vec<String>,
        silent: Vec<NodeId>,
        outbox: &mut Outbox,
    ) {
        let Some(mut query) = self.running.remove(&ticket) else {
            return;
        };
        match &mut query.found {
            Found::Listed(text) => text.extend(lines.iter().flat_map(|line| [line.as_str(), "\n"])),
            Found::Killed { count, .. } => *count += lines.len(),
            Found::Requested { lines: all, .. } => all.extend(lines),
        }
        query.silent.extend(silent);
        query.awaited -= 1;
        if query.awaited > 0 {
            self.running.insert(ticket, query);
            return;
        }
        let mut reply = Vec::new();
        query.write_reply(&mut ReplyWriter::new(&mut reply, query.version));
        outbox.answer(ticket, reply);
        if query.closes_caller() {
            outbox.then(Followup::CloseAfterReply(query.client));
        }
    }
}

impl Query {
    const fn closes_caller(&self) -> bool {
        matches!(
            self.found,
            Found::Killed {
                includes_caller: true,
                ..
            }
        )
    }

    fn write_reply(&self, reply: &mut ReplyWriter<'_>) {
        match &self.found {
            // Monitoring must keep working while a node is down.
            Found::Listed(text) => reply.verbatim(b"txt", text.as_bytes()),
            Found::Requested { lines, .. } => reply.bulks(lines),
            Found::Killed {
                count, is_old_form, ..
            } => match (self.silent.first(), *count) {
                (Some(node), _) => reply.error(&format!(
                    "ERR The node {node} has not answered, so the clients of its proxy may still be \
                     connected. Repeat the command"
                )),
                (None, 0) if *is_old_form => reply.error("ERR No such client"),
                (None, _) if *is_old_form => reply.ok(),
                (None, count) => reply.count(count),
            },
        }
    }
}
