//! Refuses the commands whose replies could not be committed, and postpones those whose replies could
//! be wrong.

use shoal_keyspace::Keyspace;
use shoal_keyspace::command::{Attributes, CommandFlags, CommandSpec, Group, attributes};
use shoal_resp::Args;
use shoal_slots::{Slot, UnixMillis};

use super::SyncReplication;
use super::role::SyncRole;
use crate::data_plane::DataPlane;
use crate::data_plane::base::{ClientId, MAY_WRITE, Outbox};
use crate::data_plane::clients::pause::Pause;
use crate::data_plane::clients::transactions::Transaction;
use crate::data_plane::clients::{Clients, Flags};
use crate::data_plane::replication::slot_migration::SlotMigrations;

const NO_SYNC_REPLICAS: &str =
    "NOSYNCREPLICAS Not enough replicas in sync. The command was not executed.";
pub(crate) const NOT_PROMOTED: &str =
    "CLUSTERDOWN This primary is waiting for a promotion by the voters";
const NOT_COMMITTED: &str = "MASTERDOWN The data of this replica is not known to be committed.";

const RUNS_SCRIPT: Attributes = Attributes::RUNS_SCRIPT
    .union(Attributes::RUNS_CACHED_SCRIPT)
    .union(Attributes::RUNS_FUNCTION);

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Verdict {
    Run,
    /// Retry the command later.
    Hold,
    /// Reply with this error, without executing the command.
    Refuse(&'static str),
}

/// Returns whether a command's reply may depend on the data. `flags` includes those of the queued
/// commands for `EXEC`, and the declared ones for a script.
pub(crate) fn accesses_data(spec: &CommandSpec, flags: CommandFlags) -> bool {
    flags.intersects(MAY_WRITE | CommandFlags::READONLY)
        || attributes(spec).intersects(RUNS_SCRIPT)
        // Function libraries are replicated like keys, but these commands have no flag for that.
        || matches!(spec.name, "function|list" | "function|dump")
        // The reply shows whether a watched key has changed.
        || Transaction::is_exec(spec)
}

impl SyncReplication {
    /// Returns the error for commands on data, if this node cannot commit their replies.
    pub(crate) fn refusal(&self) -> Option<&'static str> {
        match self.role {
            _ if self.is_empty_shard() => None,
            SyncRole::Replica => self.is_stalled.then_some(NOT_COMMITTED),
            _ if !self.is_leading() => Some(NOT_PROMOTED),
            _ => (!self.can_commit()).then_some(NO_SYNC_REPLICAS),
        }
    }
}

context! {
    /// Decides whether synchronous replication allows a command to run now.
    pub(crate) struct SyncChecks from DataPlane {
        mut { sync: Option<Box<SyncReplication>> }
        ref { clients: Clients, keyspace: Keyspace, pause: Pause, slot_migrations: SlotMigrations, outbox: Outbox }
    }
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
            sync.refused_commands += 1;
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
        if let Some(paused) = self.slot_migrations.paused_slots()
            && (is_script || keys().any(|key| paused.contains(Slot::of_key(key))))
        {
            return true;
        }
        // During a pause, an expired key or field appears missing but is not deleted. It would return
        // if a replica with a slower clock were promoted.
        let (keyspace, now) = (self.keyspace, self.outbox.now.unix());
        let has_expired =
            |key| keyspace.contains(db, key, UnixMillis(0)) && !keyspace.contains(db, key, now);
        self.pause.is_active()
            && (keys().any(has_expired)
                || attributes(spec).contains(Attributes::SCANS_KEYS) && keyspace.expiring(db) > 0
                || (is_script || spec.group == Group::Hash) && keyspace.has_field_ttls())
    }
}
