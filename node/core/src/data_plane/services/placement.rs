//! The slots of a request's keys, which depend on the database if that is unsharded.

use shoal_keyspace::command::{Attributes, CommandSpec, attributes};
use shoal_resp::Args;
use shoal_slots::{ClusterView, Route, Slot};

use crate::data_plane::base::{OwnedRequest, is_word, parse_i64, slot_in};
use crate::data_plane::clients::Flags;
use crate::data_plane::replication::sync::RUNS_SCRIPT;

pub(super) const CLOSED: &str =
    "CLUSTERDOWN The database is closed while cluster-unsharded-databases changes";

/// A command, and the database in which it runs.
#[derive(Clone, Copy)]
pub(crate) struct Placed<'a> {
    pub(crate) db: usize,
    pub(crate) spec: &'static CommandSpec,
    pub(crate) args: Args<'a>,
}

impl<'a> Placed<'a> {
    pub(super) fn of((db, request): (usize, &'a OwnedRequest)) -> Self {
        let (spec, args) = (request.spec, request.args());
        Self { db, spec, args }
    }

    /// Returns each key or shard channel with its slot. A [whole slot](Self::whole_slot) counts as
    /// a key without a name.
    pub(crate) fn keys(
        self,
        view: &'a ClusterView,
        caller: Flags,
    ) -> impl Iterator<Item = (Slot, &'a [u8])> + Clone {
        let unsharded = &view.databases().unsharded;
        let place = move |(db, key)| (slot_in(unsharded, db, self.spec, key), key);
        let named = self.spec.keys(self.args).map(move |it| (self.db, it.key));
        let target = view.uses_databases().then(|| self.target()).flatten();
        let whole = self.whole_slot(view, caller).map(|slot| (slot, &[][..]));
        named.chain(target).map(place).chain(whole)
    }

    /// Returns the database and the key to which `MOVE` or `COPY` writes, if it names a database.
    pub(crate) fn target(self) -> Option<(usize, &'a [u8])> {
        let (attributes, args) = (attributes(self.spec), self.args);
        let (db, key) = if attributes.contains(Attributes::TARGET_DATABASE_ARG) {
            (2, 1)
        } else if attributes.contains(Attributes::TARGET_DATABASE_OPTION) {
            let is_db = |at: &usize| args.get(at - 1).is_some_and(|it| is_word(it, "DB"));
            ((4..args.len()).rfind(is_db)?, 2)
        } else {
            return None;
        };
        let db = usize::try_from(parse_i64(args.get(db)?)?).ok()?;
        Some((db, args.get(key)?))
    }

    /// Returns whether the command can use any key of its database.
    fn covers_database(self) -> bool {
        attributes(self.spec).intersects(RUNS_SCRIPT | Attributes::COVERS_DATABASE)
    }

    /// Fails with a temporary error while the command's database cannot serve it.
    pub(crate) fn check_database(self, view: &ClusterView, caller: Flags) -> Result<(), String> {
        let closed = &view.databases().closed;
        let uses_keys = self.covers_database() || !self.spec.key_specs.is_empty();
        if (closed.contains(self.db) && uses_keys)
            || self.target().is_some_and(|it| closed.contains(it.0))
        {
            return Err(CLOSED.into());
        }
        // During a key-by-key migration, neither node has all keys.
        let lists_keys = caller.intersects(Flags::SEES_ONE_SERVER)
            && attributes(self.spec).contains(Attributes::LISTS_KEYS);
        let listed = view
            .databases()
            .unsharded
            .slot_of(self.db)
            .filter(|_| lists_keys);
        let target =
            (self.whole_slot(view, caller).or(listed)).and_then(|slot| view.migrating(slot));
        let error = target.and_then(|_| Route::TryAgain.error_text(view.options().endpoint, false));
        error.map_or(Ok(()), Err)
    }

    /// Returns the slot that this node must have in full, because a proxy's client takes it for the
    /// whole database. Other clients ask every primary, and expect that node's keys.
    fn whole_slot(self, view: &ClusterView, caller: Flags) -> Option<Slot> {
        let slot = view.databases().unsharded.slot_of(self.db)?;
        (caller.intersects(Flags::SEES_ONE_SERVER) && self.covers_database()).then_some(slot)
    }

    /// Redirects a proxy's `PUBLISH` to the node on which proxies subscribe, because the cluster bus
    /// can lose a message.
    pub(super) fn route_message(self, view: &ClusterView, caller: Flags) -> Route<'_> {
        let is_routed = caller.intersects(Flags::SEES_ONE_SERVER)
            && !caller.contains(Flags::MULTI)
            && attributes(self.spec).contains(Attributes::PUBLISHES);
        let home = (view.databases().unsharded.slot_of(self.db)).or(Slot::new(0));
        let home = home.filter(|slot| is_routed && !view.is_mine(*slot));
        match home.and_then(|slot| Some((slot, view.owner(slot)?))) {
            Some((slot, node)) if node.has_address() => Route::Moved { slot, node },
            _ => Route::Local,
        }
    }

    /// Returns whether the command is complete only if it runs on every shard.
    pub(super) fn covers_all_shards(self, view: &ClusterView) -> bool {
        let covers = |scope| attributes(self.spec).contains(scope);
        covers(Attributes::COVERS_ALL_DATABASES)
            || (covers(Attributes::COVERS_DATABASE)
                && !view.databases().unsharded.contains(self.db))
    }

    /// Returns whether a script of a proxy's client would take this shard's keys for all keys.
    pub(crate) fn sees_one_shard(self, view: &ClusterView, caller: Flags) -> bool {
        self.covers_all_shards(view)
            && caller.intersects(Flags::SEES_ONE_SERVER)
            && !view.my_slots().is_full()
    }
}
