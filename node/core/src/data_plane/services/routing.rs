//! Cluster routing: decides whether a request runs on this node or is redirected.
//!
//! A slot is *open* while it is in the migrating or importing state.

use core::cell::LazyCell;

use shoal_config::{Config, options};
use shoal_keyspace::Keyspace;
use shoal_keyspace::command::{Attributes, CommandFlags, CommandSpec, attributes};
use shoal_resp::Args;
use shoal_slots::{ClusterView, CommandKind, Route, RouteRequest, Slot, route_placed};

use super::Placed;
use crate::data_plane::base::{ClientId, Outbox, OwnedRequest, Settings};
use crate::data_plane::clients::transactions::Transaction;
use crate::data_plane::clients::{Clients, Flags, Session};
use crate::data_plane::resharding::slot_migration::SlotMigrations;
use crate::data_plane::sentinel::{Sentinel, standalone};

const TAKING_OVER: &str = "CLUSTERDOWN This node is about to take over slots";

/// Routes requests according to the current cluster view and the keys that exist.
#[derive(Clone, Copy)]
pub(crate) struct Router<'a> {
    pub(crate) view: &'a ClusterView,
    pub(crate) keyspace: &'a Keyspace,
    pub(crate) clients: &'a Clients,
    pub(crate) settings: &'a Settings,
    pub(crate) config: &'a Config,
    pub(crate) outbox: &'a Outbox,
    pub(crate) slot_migrations: &'a SlotMigrations,
    pub(crate) sentinel: &'a Option<Box<Sentinel>>,
}

impl<'a> Router<'a> {
    /// Decides whether this node serves a request. Returns the slot of its keys, if any, or an
    /// error reply such as `MOVED`, `ASK` or `CROSSSLOT`.
    #[inline(always)]
    pub(crate) fn route_request(
        self,
        client: ClientId,
        spec: &'static CommandSpec,
        flags: CommandFlags,
        asking: bool,
        args: Args<'_>,
    ) -> Result<Option<Slot>, String> {
        let Some(session) = self.clients.get(client) else {
            return Ok(None);
        };
        if !self.settings.cluster_enabled {
            return Ok(None);
        }
        let request = route_request_of(session, spec, flags, asking);
        let (view, caller) = (self.view, session.flags);
        if let Some(transaction) = self.clients.transaction_to_execute(client, spec) {
            let mut commands = transaction.commands_with_db().map(Placed::of);
            if view.uses_databases() {
                commands.try_for_each(|it| it.check_database(view, caller))?;
            } else if let Some(slot) = transaction.known_slot()
                && view.serves_unconditionally(slot)
            {
                return Ok(Some(slot));
            }
            let commands = transaction.commands_with_db().map(Placed::of);
            let keys = commands.flat_map(move |it| it.keys(view, caller));
            let decide = || self.route_transaction(transaction, request, keys.clone());
            return self.route_keys(session, keys.clone(), decide);
        }
        let db = session.next_db();
        let command = Placed { db, spec, args };
        if view.uses_databases() {
            command.check_database(view, caller)?;
        }
        if spec.key_specs.is_empty() {
            if caller.contains(Flags::STANDALONE) {
                standalone::check_keyless(spec, self.sentinel.as_deref(), view)?;
            }
            if !caller.intersects(Flags::SEES_ONE_SERVER) {
                return Ok(None);
            }
            if let Some(text) = self.route_error(session, &command.route_message(view, caller)) {
                return Err(text);
            }
            // The proxy may have learned of the takeover first, and would miss the hidden keys.
            if command.covers_all_shards(view) && self.slot_migrations.awaits_takeover(view) {
                return Err(TAKING_OVER.into());
            }
        }
        let keys = command.keys(view, caller);
        self.route_keys(session, keys.clone(), || {
            if caller.contains(Flags::MULTI) && self.settings.databases > 1 {
                // Inside `MULTI` the command is only queued, so assume that its keys exist on this
                // node. As in Valkey, `EXEC` does the real check for a migrating or importing slot.
                self.route_with(&request, spans_databases(spec), keys, |_| true)
            } else {
                self.route_in(db, spec, &request, keys)
            }
        })
    }

    /// Returns the slot of `keys`, or an error reply such as `MOVED`.
    ///
    /// `decide` performs the full routing. It is skipped in the common case, where all keys are in
    /// one slot that this node owns and is not migrating.
    fn route_keys<'k, 'v>(
        self,
        session: &Session,
        keys: impl Iterator<Item = (Slot, &'k [u8])> + Clone,
        decide: impl FnOnce() -> Route<'v>,
    ) -> Result<Option<Slot>, String> {
        let mut slots = keys.clone().map(|it| it.0);
        let Some(first) = slots.next() else {
            return Ok(None);
        };
        if self.view.serves_unconditionally(first) && slots.all(|slot| slot == first) {
            return Ok(Some(first));
        }
        if self.serves_as_one_server(session.flags, keys.clone()) {
            return Ok(None);
        }
        let decision = decide();
        match self.route_error(session, &decision) {
            Some(text) => Err(text),
            None => Ok(self.slot_of_all(keys)),
        }
    }

    /// Returns whether a client of `proxy-port` may use `keys` together, whatever their slots.
    pub(crate) fn serves_as_one_server<'k>(
        self,
        caller: Flags,
        mut keys: impl Iterator<Item = (Slot, &'k [u8])>,
    ) -> bool {
        caller.contains(Flags::ONE_SERVER)
            && keys.all(|(slot, _)| self.view.serves_unconditionally(slot))
    }

    pub(crate) fn route_in<'k>(
        self,
        db: usize,
        spec: &CommandSpec,
        request: &RouteRequest,
        keys: impl Iterator<Item = (Slot, &'k [u8])> + Clone,
    ) -> Route<'a> {
        let now = self.outbox.now.unix();
        let present = |key: &[u8]| self.keyspace.contains(db, key, now);
        self.route_with(request, spans_databases(spec), keys, present)
    }

    /// Decides whether a request runs on this node, is redirected or is refused. `present` returns
    /// whether a key exists on this node.
    ///
    /// With `cluster-allow-cross-slot-keys`, the keys may be in different slots. Those slots must
    /// have the same owner, and none of them may be migrating or importing.
    fn route_with<'k>(
        self,
        request: &RouteRequest,
        spans_databases: bool,
        keys: impl Iterator<Item = (Slot, &'k [u8])> + Clone,
        present: impl Fn(&[u8]) -> bool + Copy,
    ) -> Route<'a> {
        let departures = &self.slot_migrations.departures;
        let has_left = |(slot, key): &(Slot, &[u8])| departures.contains(*slot) && !present(key);
        if !departures.is_empty()
            && request.kind == CommandKind::Read
            && let Some((slot, _)) = keys.clone().find(has_left)
            && let Some(node) = self.view.my_primary()
        {
            return Route::Moved { slot, node };
        }
        if self.settings.has_sentinel_port
            && keys.clone().all(|it| self.is_stale_read(request, it.0))
        {
            return Route::Local;
        }
        let decision = route_placed(self.view, request, keys.clone(), present);
        if decision == Route::CrossSlot
            && self.settings.cross_slot_keys
            && self
                .view
                .have_same_stable_owner(keys.clone().map(|it| it.0))
        {
            return route_placed(self.view, request, keys.take(1), present);
        }
        // Reply `TRYAGAIN` to a command that accesses two databases, such as `MOVE`, while its slot
        // is migrating or importing. The key of one database may already be on the target node
        // while the key of the other is still on the source.
        let uses_two_databases = spans_databases && self.settings.databases > 1;
        let slot = keys.map(|it| it.0).next().filter(|_| uses_two_databases);
        match (&decision, slot) {
            (Route::Local | Route::Ask { .. }, Some(slot))
                if self
                    .view
                    .migrating(slot)
                    .or(self.view.importing(slot))
                    .is_some() =>
            {
                Route::TryAgain
            }
            _ => decision,
        }
    }

    /// Returns whether this replica serves a read even if the cluster is down. With `sentinel-port`
    /// it does, like a standalone replica that has lost its primary.
    pub(crate) fn is_stale_read(self, request: &RouteRequest, slot: Slot) -> bool {
        self.sentinel.as_ref().is_some_and(|it| !it.is_forgotten)
            && request.readonly_client
            && request.kind != CommandKind::Write
            && self.view.is_owned_by_my_primary(slot)
    }

    /// Returns the common slot of `keys`, for a request that has passed routing. Returns `None` if
    /// there are no keys or they span several slots (`cluster-allow-cross-slot-keys`).
    pub(crate) fn slot_of_all<'k>(
        self,
        keys: impl Iterator<Item = (Slot, &'k [u8])> + Clone,
    ) -> Option<Slot> {
        let mut slots = keys.map(|it| it.0);
        let first = slots.next();
        first.filter(|first| !self.settings.cross_slot_keys || slots.all(|slot| slot == *first))
    }

    /// Returns the error reply for `route`, such as `MOVED` or `ASK`, with a host that this client
    /// can reach. Returns `None` if the request runs on this node.
    pub(crate) fn route_error(self, session: &Session, route: &Route<'_>) -> Option<String> {
        if session.flags.contains(Flags::STANDALONE)
            && let Some(text) = standalone::route_error(self.view, route)
        {
            return Some(text);
        }
        let peer = &session.info.peer;
        let target = match *route {
            Route::Local => return None,
            Route::Moved { node, .. } | Route::Ask { node, .. } => {
                let address = self.view.client_address(&node.id);
                address.map(|address| address.applied_to(node, peer.is_ipv6()))
            }
            _ => None,
        };
        let route = match (*route, &target) {
            (Route::Moved { slot, .. }, Some(node)) => Route::Moved { slot, node },
            (Route::Ask { slot, .. }, Some(node)) => Route::Ask { slot, node },
            (route, _) => route,
        };
        let host = self.config.read_bytes(options::CLUSTER_OUTSIDE_HOST);
        match host.filter(|_| peer.outside) {
            Some(host) => route.error_text_at(&String::from_utf8_lossy(host), peer.tls),
            None => route.error_text(self.view.options().endpoint, peer.tls),
        }
    }

    /// Routes `EXEC` by the keys of all queued commands. If their slot is migrating or importing,
    /// each key is looked up in the database that its command will run in.
    fn route_transaction<'k>(
        self,
        transaction: &Transaction,
        mut request: RouteRequest,
        keys: impl Iterator<Item = (Slot, &'k [u8])> + Clone,
    ) -> Route<'a> {
        let has_keys = |it: &OwnedRequest| !is_shard_pubsub(it.spec) && it.keys().next().is_some();
        if request.kind == CommandKind::Read && !transaction.commands().any(has_keys) {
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
        // Check here which keys exist, because a transaction can use several databases and
        // `route_with` looks up keys by name only. If any key is missing, `route_with` treats all
        // keys as missing, and returns `ASK` for a migrating slot. Replace that `ASK` with
        // `TRYAGAIN` if some of the keys do exist.
        let all_present = LazyCell::new(|| presence().all(|present| present));
        let spans = transaction.commands().any(|it| spans_databases(it.spec));
        match self.route_with(&request, spans, keys, |_| *all_present) {
            Route::Ask { .. } if presence().any(|present| present) => Route::TryAgain,
            decision => decision,
        }
    }

    /// Routes one command of a running transaction in the current database of the client, and
    /// returns the error to reply with if the command must not run on this node.
    pub(crate) fn reroute(
        self,
        client: ClientId,
        request: &OwnedRequest,
        asking: bool,
    ) -> Option<String> {
        if !self.settings.cluster_enabled {
            return None;
        }
        let (session, spec) = (self.clients.get(client)?, request.spec);
        let routed = route_request_of(session, spec, spec.flags, asking);
        let command = Placed::of((session.db, request));
        if let Err(text) = command.check_database(self.view, session.flags) {
            return Some(text);
        }
        let keys = command.keys(self.view, session.flags);
        if self.serves_as_one_server(session.flags, keys.clone()) {
            return None;
        }
        let decision = self.route_in(session.db, spec, &routed, keys);
        self.route_error(session, &decision)
    }
}

fn route_request_of(
    session: &Session,
    spec: &CommandSpec,
    flags: CommandFlags,
    asking: bool,
) -> RouteRequest {
    RouteRequest {
        kind: kind_of(spec, flags),
        readonly_client: session.flags.reads_from_replicas(),
        asking: asking || spec.flags.contains(CommandFlags::ASKING),
        is_migrate: attributes(spec).contains(Attributes::MIGRATES_KEYS),
    }
}

/// Returns whether a command can access keys in two databases.
fn spans_databases(spec: &CommandSpec) -> bool {
    attributes(spec)
        .intersects(Attributes::TARGET_DATABASE_ARG | Attributes::TARGET_DATABASE_OPTION)
}

/// Returns whether a command is routed by shard channels instead of keys.
pub(crate) const fn is_shard_pubsub(spec: &CommandSpec) -> bool {
    spec.flags.contains(CommandFlags::PUBSUB) && !spec.key_specs.is_empty()
}

pub(crate) const fn kind_of(spec: &CommandSpec, flags: CommandFlags) -> CommandKind {
    if is_shard_pubsub(spec) {
        CommandKind::ShardPubSub
    } else if flags.contains(CommandFlags::WRITE) {
        CommandKind::Write
    } else {
        CommandKind::Read
    }
}
