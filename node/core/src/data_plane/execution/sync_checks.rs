//! Refuses the commands whose replies could not be committed, and postpones those whose replies could
//! be wrong.

use shoal_keyspace::Keyspace;
use shoal_keyspace::command::{Attributes, CommandFlags, CommandSpec, attributes};
use shoal_resp::Args;
use shoal_slots::{Slot, UnixMillis};

use crate::data_plane::base::{ClientId, Outbox};
use crate::data_plane::clients::pause::Pause;
use crate::data_plane::clients::{Clients, Flags};
use crate::data_plane::replication::sync::{
    NOT_PROMOTED, RUNS_SCRIPT, SyncReplication, accesses_data, reads_hash_fields,
};
use crate::data_plane::resharding::slot_migration::SlotMigrations;

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Verdict {
    Run,
    /// Retry the command later.
    Hold,
    /// Reply with this error, without executing the command.
    Refuse(&'static str),
}

/// Decides whether synchronous replication allows a command to run now.
pub(crate) struct SyncChecks<'a> {
    pub(crate) sync: &'a mut Option<Box<SyncReplication>>,
    pub(crate) clients: &'a Clients,
    pub(crate) keyspace: &'a Keyspace,
    pub(crate) pause: &'a Pause,
    pub(crate) slot_migrations: &'a SlotMigrations,
    pub(crate) outbox: &'a Outbox,
}

impl SyncChecks<'_> {
    pub(crate) fn check(
        self,
        client: ClientId,
        spec: &'static CommandSpec,
        flags: CommandFlags,
        args: Args<'_>,
    ) -> Verdict {
        let caller = self.clients.flags_of(client);
        if caller.contains(Flags::THROTTLED) {
            return Verdict::Hold;
        }
        let Some(sync) = self.sync.as_mut().filter(|_| accesses_data(spec, flags)) else {
            return Verdict::Run;
        };
        let waits = self.clients.waits_for_commit(client);
        // A primary without a promotion may have lost data, so it serves no client at all.
        if let Some(text) = sync.refusal().filter(|text| waits || *text == NOT_PROMOTED) {
            if sync.awaits_busy_members() {
                return Verdict::Hold;
            }
            sync.count_refusal();
            return Verdict::Refuse(text);
        }
        if !waits || !sync.is_leading() {
            return Verdict::Run;
        }
        if sync.publishes.is_full() {
            return Verdict::Hold;
        }
        let db = self.clients.db_of(client);
        let must_wait = match self.clients.transaction_to_execute(client, spec) {
            // A paused stream admits no marker. During a shutdown, one would also put the replicas
            // ahead of the final snapshot, and force a full resync after the restart.
            _ if self.pause.for_handover_or_shutdown() => true,
            Some(transaction) => transaction
                .commands_with_db()
                .any(|(db, it)| self.may_misread(db, it.spec, it.args())),
            None => !caller.contains(Flags::MULTI) && self.may_misread(db, spec, args),
        };
        if must_wait {
            Verdict::Hold
        } else {
            Verdict::Run
        }
    }

    /// Returns whether the command could see a state that a commit of this shard does not confirm.
    fn may_misread(&self, db: usize, spec: &CommandSpec, args: Args<'_>) -> bool {
        let keys = || spec.keys(args).map(|position| position.key);
        let is_script = attributes(spec).intersects(RUNS_SCRIPT);
        // The target of a migration may already own the slot.
        let of_database = self.keyspace.unsharded_databases().slot_of(db);
        if let Some(paused) = self.slot_migrations.paused_slots()
            && (is_script
                || of_database.is_some_and(|slot| paused.contains(slot))
                || keys().any(|key| paused.contains(Slot::of_key(key))))
        {
            return true;
        }
        // During a pause, an expired key or field appears missing but is not deleted. It would return
        // if a replica with a slower clock were promoted.
        let (keyspace, now) = (self.keyspace, self.outbox.now.unix());
        let has_expired =
            |key| keyspace.contains(db, key, UnixMillis(0)) && !keyspace.contains(db, key, now);
        let unnamed = Attributes::SCANS_KEYS | Attributes::READS_UNNAMED_KEYS;
        self.pause.is_active()
            && (keys().any(has_expired)
                || (is_script || attributes(spec).intersects(unnamed)) && keyspace.expiring(db) > 0
                || (is_script || reads_hash_fields(spec)) && keyspace.has_field_ttls())
    }
}
