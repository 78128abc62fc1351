//! Executes `CLIENT INFO`, `CLIENT LIST` and `CLIENT KILL`, for which a session cannot see enough.

use shoal_commands::clients::ClientFilter;
use shoal_resp::{Args, Version};

use super::Proxy;
use crate::id::ClientId;
use crate::wire::{self, is_word};

/// The number of databases that `SELECT` can name. Only the nodes know how many exist.
const DATABASES_MAX: usize = 1 << 31;

enum Query {
    Info,
    List(ClientFilter),
    Kill(ClientFilter),
}

impl Query {
    fn parse(args: Args<'_>) -> Result<Self, String> {
        if is_word(args.get(1), "INFO") {
            return Ok(Self::Info);
        }
        // Any name is valid, because the clients of a deleted user stay connected to a proxy.
        let filter = ClientFilter::parse(args, DATABASES_MAX, |_| true)?;
        Ok(match is_word(args.get(1), "KILL") {
            true => Self::Kill(filter),
            false => Self::List(filter),
        })
    }
}

impl Proxy {
    /// Answers the command for which `caller` has the permission.
    pub(super) fn answer_query(&mut self, caller: ClientId) {
        let Some(session) = self.clients.session(caller).filter(|it| !it.has_ended()) else {
            return;
        };
        let version = session.exchange.router.version();
        let Some(query) = wire::with_args(&session.exchange.job.original, Query::parse) else {
            return;
        };
        let mut kills_caller = false;
        let reply = match query {
            Ok(Query::Info) => self.list(&[caller], version),
            Ok(Query::List(filter)) => self.list(&self.select(&filter, caller), version),
            Ok(Query::Kill(filter)) => {
                let ids = self.select(&filter, caller);
                kills_caller = ids.contains(&caller);
                for id in ids.iter().filter(|id| **id != caller) {
                    if let Some(client) = self.clients.touch(*id) {
                        client.kill(&mut self.cx);
                    }
                }
                wire::reply(version, |out| match ids.len() {
                    0 if filter.is_old_form() => out.error("ERR No such client"),
                    _ if filter.is_old_form() => out.ok(),
                    count => out.integer(count as i64),
                })
            }
            Err(text) => wire::error(&text),
        };
        if let Some(session) = self.clients.session(caller) {
            session.answer_query(&mut self.cx, &reply);
            if kills_caller {
                session.close_with(Vec::new());
            }
        }
    }

    fn select(&self, filter: &ClientFilter, caller: ClientId) -> Vec<ClientId> {
        let selected = self.clients.table.iter().filter(|(id, client)| {
            client.session.is_open() && filter.includes(&client.describe(&self.cx), *id == caller)
        });
        selected.map(|(id, _)| id).collect()
    }

    /// Returns the reply with a line for each of the clients.
    fn list(&self, ids: &[ClientId], version: Version) -> Vec<u8> {
        let clients = ids.iter().filter_map(|id| self.clients.table.get(*id));
        let lines = clients.map(|client| client.describe(&self.cx).to_string() + "\n");
        let text = String::from_iter(lines);
        wire::reply(version, |out| out.verbatim(b"txt", text.as_bytes()))
    }
}
