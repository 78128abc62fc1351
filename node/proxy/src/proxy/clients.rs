//! Executes `CLIENT INFO`, `CLIENT LIST` and `CLIENT KILL`, for which a session cannot see enough,
//! and the requests of the node in which the proxy runs.

use shoal_acl::Users;
use shoal_commands::clients::ClientFilter;
use shoal_resp::{Args, Version};
use shoal_slots::Instant;

use super::Proxy;
use crate::commands::Access;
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
    /// Returns the line of `CLIENT LIST` for each client that `filter` selects, and closes those
    /// clients if `kills` is set. A driver inside a node calls this for that node's own commands.
    pub fn query_clients(
        &mut self,
        now: Instant,
        filter: &ClientFilter,
        kills: bool,
    ) -> Vec<String> {
        self.cx.now = now;
        let mut lines = Vec::new();
        for id in self.select(filter, ClientId::NONE) {
            if let Some(client) = self.clients.touch(id) {
                lines.push(client.describe(&self.cx).to_string());
                if kills {
                    client.kill(&mut self.cx);
                }
            }
        }
        self.run();
        lines
    }

    /// Closes the clients whose login the users `before` accept, and those `after` do not. Commands
    /// in flight are answered, because one of them may have made the change.
    ///
    /// Without this call, such a client is closed when a node refuses its next command.
    pub fn close_revoked(&mut self, now: Instant, before: &Users, after: &Users) {
        self.cx.now = now;
        // A login that neither accepts may be newer than both.
        let is_revoked = |auth: Args<'_>| {
            let user = auth
                .get(1)
                .filter(|_| auth.len() == 3)
                .unwrap_or(b"default");
            let password = auth.last().unwrap_or_default();
            before.authenticate(user, password).is_some()
                && after.authenticate(user, password).is_none()
        };
        for id in self.clients.ids() {
            if let Some(session) = self.clients.session(id)
                && session.access() == Access::Granted
                && let profile = session.exchange.router.profile(&self.cx)
                && wire::with_args(profile.login(), is_revoked) == Some(true)
            {
                session.dismiss(&mut self.cx, "its login has been revoked");
            }
        }
        self.run();
    }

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
