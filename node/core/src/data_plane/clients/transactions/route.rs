//! Cluster routing for transactions, whose commands may run in different databases.

use core::cell::LazyCell;

use shoal_slots::{CommandKind, Route, RouteRequest};

use super::Transaction;
use crate::data_plane::execution::owned_request::OwnedRequest;
use crate::data_plane::execution::{is_shard_pubsub, route_request_of, spans_databases};
use crate::data_plane::{ClientId, DataPlane};

impl DataPlane {
    /// Routes `EXEC`. In an open slot, each key is looked up in the database of its command.
    pub(crate) fn route_transaction(
        &self,
        transaction: &Transaction,
        mut request: RouteRequest,
    ) -> Route<'_> {
        let names_keys =
            |it: &OwnedRequest| !is_shard_pubsub(it.spec) && it.keys().next().is_some();
        if request.kind == CommandKind::Read && !transaction.commands().any(names_keys) {
            request.kind = CommandKind::ShardPubSub;
        }
        let now = self.outbox.now.unix();
        let presence = || {
            let commands = transaction.commands_with_db();
            let commands = commands.filter(|(_, it)| !is_shard_pubsub(it.spec));
            commands.flat_map(|(db, it)| {
                it.keys()
                    .map(move |key| self.keyspace.contains(db, key, now))
            })
        };
        // The router identifies a key by its name, but a name can be present in one database and
        // missing in another. Give the router one answer for all keys, and detect a mix here.
        let all_present = LazyCell::new(|| presence().all(|present| present));
        let spans = transaction.commands().any(|it| spans_databases(it.spec));
        match self.route_with(&request, spans, transaction.keys(), |_| *all_present) {
            Route::Ask { .. } if presence().any(|present| present) => Route::TryAgain,
            decision => decision,
        }
    }

    /// Routes one command of a running transaction in the current database of the client, and
    /// returns the error to reply with if the command must not run on this node.
    pub(super) fn reroute(
        &self,
        client: ClientId,
        request: &OwnedRequest,
        asking: bool,
    ) -> Option<String> {
        if !self.settings.cluster_enabled {
            return None;
        }
        let (session, spec) = (self.clients.get(client)?, request.spec);
        let routed = route_request_of(session, spec, spec.flags, asking);
        let decision = self.route_in(session.db, spec, &routed, request.keys());
        self.refusal_for(session, &decision)
    }
}
