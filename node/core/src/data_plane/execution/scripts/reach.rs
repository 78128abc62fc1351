//! Detects the scripts that use more than the slot of their declared keys.

use shoal_keyspace::command::{Attributes, CommandSpec, attributes};
use shoal_resp::Args;
use shoal_slots::Slot;

use super::host::Restrictions;
use crate::data_plane::DataPlane;
use crate::data_plane::base::Call;
use crate::data_plane::clients::Flags;
use crate::data_plane::execution::sharding::{UNCOUNTED, foreign_pattern, keys_of};
use crate::data_plane::stats::sharding::Use;

/// The keys that one run of a script can use wherever the slots are. A run counts at most once for
/// leaving its slot, and once for leaving its database. The default counts nothing.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Reach {
    db: usize,
    /// The slot of the name of the first declared key.
    slot: Option<Slot>,
    is_unsharded: bool,
    is_proxied: bool,
    watches_slot: bool,
    watches_database: bool,
}

impl Reach {
    /// Checks the declared `keys` of a script that starts in `db`.
    pub(super) fn begin(
        plane: &mut DataPlane,
        call: &Call<'_>,
        (caller, db): (Flags, usize),
        restrictions: &Restrictions,
        keys: &[&[u8]],
    ) -> Self {
        let settings = &plane.env.settings;
        if !settings.cluster_enabled || call.client.is_replay() || caller.intersects(UNCOUNTED) {
            return Self::default();
        }
        // A script that is held to its slot fails regardless of placement. With
        // `cluster-allow-cross-slot-keys`, the operator has chosen to depend on placement.
        let may_leave = restrictions.only_slot().is_none() && !settings.cross_slot_keys;
        let is_unsharded = plane.keyspace.unsharded_databases().contains(db);
        let last = &mut plane.executor.scripts.last_slot;
        let mut reach = Self {
            db,
            slot: keys.first().map(|key| last.of_key(key)),
            is_unsharded,
            is_proxied: caller.intersects(Flags::SEES_ONE_SERVER),
            watches_slot: is_unsharded || may_leave,
            watches_database: may_leave,
        };
        if let (true, [first, rest @ ..]) = (is_unsharded, keys)
            && let Some(other) = rest.iter().find(|it| Some(last.of_key(it)) != reach.slot)
        {
            reach.leave_slot(plane, db, call.spec.name, &[first, other]);
        }
        reach
    }

    /// Counts a script with the flag `no-cluster`, which a sharded database would refuse. `name` is
    /// its SHA1, or the name of the function.
    pub(super) fn note_no_cluster(&mut self, plane: &mut DataPlane, name: &[u8]) {
        if self.is_unsharded && self.watches_slot && !plane.env.settings.has_sentinel_port {
            self.leave_slot(plane, self.db, "flags=no-cluster", &[name]);
        }
    }

    /// Checks a command that the script calls in `db`. `slot` is that of its keys, if it is known.
    #[inline]
    pub(super) fn note_call(
        &mut self,
        plane: &mut DataPlane,
        (db, slot): (usize, Option<Slot>),
        spec: &'static CommandSpec,
        args: Args<'_>,
    ) {
        let is_settled = !self.watches_slot || (!self.is_unsharded && slot == self.slot);
        if !(is_settled && db == self.db && slot.is_some()) {
            self.check_call(plane, db, spec, args);
        }
    }

    #[inline(never)]
    fn check_call(
        &mut self,
        plane: &mut DataPlane,
        db: usize,
        spec: &'static CommandSpec,
        args: Args<'_>,
    ) {
        let covers = |scope| attributes(spec).contains(scope);
        let covers_all = self.is_proxied && covers(Attributes::COVERS_ALL_DATABASES);
        let covers_database = covers_all || covers(Attributes::COVERS_DATABASE);
        let mut keys = keys_of(spec, args);
        if (db != self.db || covers_all)
            && (self.is_unsharded || plane.keyspace.unsharded_databases().contains(db))
        {
            let key = keys.next();
            if (key.is_some() || covers_database) && core::mem::take(&mut self.watches_database) {
                let (stats, now) = (&mut plane.telemetry.sharding, plane.outbox.now.instant);
                stats.count(
                    now,
                    (db, Use::CrossDatabaseScript),
                    spec.name,
                    key.as_slice(),
                );
            }
            return;
        }
        // A cluster client sends such a script to every primary, for the keys of that node.
        self.watches_slot &= !covers_database || self.is_unsharded || self.is_proxied;
        if !self.watches_slot {
            return;
        }
        let last = &mut plane.executor.scripts.last_slot;
        if covers_database {
            self.leave_slot(plane, db, spec.name, &[]);
        } else if let Some(key) = keys.find(|key| Some(last.of_key(key)) != self.slot) {
            self.leave_slot(plane, db, spec.name, &[key]);
        } else if let Some(keys) = foreign_pattern(spec, args).filter(|_| self.is_unsharded) {
            self.leave_slot(plane, db, spec.name, &keys);
        }
    }

    fn leave_slot(
        &mut self,
        plane: &mut DataPlane,
        db: usize,
        cause: &'static str,
        keys: &[&[u8]],
    ) {
        self.watches_slot = false;
        let kind = match self.is_unsharded {
            true => Use::Script,
            false => Use::ColocatedScript,
        };
        let (stats, now) = (&mut plane.telemetry.sharding, plane.outbox.now.instant);
        stats.count(now, (db, kind), cause, keys);
    }
}
