//! Errors that reject a command because of the node's state: loading, a failing disk, too few
//! replicas, or being a replica or a standby.

use std::borrow::Cow;

use shoal_keyspace::command::{Attributes, CommandFlags, CommandSpec, attributes};
use shoal_replication::Primary;
use shoal_script::ScriptFlags;

use crate::data_plane::base::{MAY_WRITE, Outbox, READ_ONLY, Settings, SlowPath};
use crate::data_plane::clients::Flags;
use crate::data_plane::clients::transactions::Transaction;
use crate::data_plane::persistence::aof::Aof;
use crate::data_plane::persistence::snapshots::Snapshots;
use crate::data_plane::replication::primary_link::PrimaryLink;
use crate::data_plane::replication::sync::accesses_data;

const MASTER_DOWN: &str =
    "MASTERDOWN Link with MASTER is down and replica-serve-stale-data is set to 'no'.";
const NO_REPLICAS: &str = "NOREPLICAS Not enough good replicas to write.";
const LOADING: &str = "LOADING Redis is loading the dataset in memory";
const CLUSTER_DOWN: &str = "CLUSTERDOWN The cluster is down";
// Not `READONLY`, which proxies and clients take for a failover, and retry.
const STANDBY: &str = "STANDBY This node is a standby, and refuses writes until it is promoted";
const PROMOTED: &str =
    "STANDBY This node has been promoted, and refuses the writes of its follower";
const NOT_SAVED: &str = "MISCONF Redis is configured to save RDB snapshots, but it's currently unable to persist to \
     disk. Commands that may modify the data set are disabled, because this instance is configured to report errors \
     during writes if RDB snapshotting fails (stop-writes-on-bgsave-error option). Please check the Redis logs for \
     details about the RDB error.";

/// Decides whether the state of the node allows a command or a script.
#[derive(Clone, Copy)]
pub(crate) struct StateChecks<'a> {
    pub(crate) slow_path: &'a SlowPath,
    pub(crate) settings: &'a Settings,
    pub(crate) upstream: &'a Option<Box<PrimaryLink>>,
    pub(crate) primary: &'a Primary,
    pub(crate) snapshots: &'a Snapshots,
    pub(crate) aof: &'a Aof,
    pub(crate) outbox: &'a Outbox,
}

impl StateChecks<'_> {
    /// Returns an error reply, such as `LOADING` or `READONLY`, if this node cannot run the command
    /// in its current state. `caller` holds the client's flags, and `flags` the command's.
    pub(crate) fn of_command(
        self,
        caller: Flags,
        spec: &CommandSpec,
        flags: CommandFlags,
    ) -> Option<Cow<'static, str>> {
        let writes = flags.contains(CommandFlags::WRITE);
        // Only `spec` shows that an edit of the shared libraries is a write.
        if (writes || spec.flags.contains(CommandFlags::WRITE))
            && let Some(text) = self.standby_error(caller)
        {
            return Some(text.into());
        }
        if (writes || attributes(spec).contains(Attributes::HEALTH_CHECK))
            && self.slow_path.contains(SlowPath::DISK)
            && let Some(text) = self.disk_error()
        {
            return Some(text.into());
        }
        let is_loading = self.slow_path.contains(SlowPath::LOADING)
            && !flags.contains(CommandFlags::LOADING)
            || self.slow_path.contains(SlowPath::ASYNC_LOADING)
                && flags.contains(CommandFlags::NO_ASYNC_LOADING);
        // No redirection stops a script without keys, and a proxy cannot repeat one that has started.
        let needs_primary = caller.intersects(Flags::SEES_ONE_SERVER)
            && flags.contains(CommandFlags::MAY_REPLICATE)
            && !spec
                .flags
                .intersects(CommandFlags::READONLY | CommandFlags::PUBSUB);
        let text = if writes && self.lacks_replicas() {
            NO_REPLICAS
        } else if (writes || needs_primary) && self.is_read_only() {
            READ_ONLY
        } else if self.slow_path.contains(SlowPath::STALE)
            && !flags.contains(CommandFlags::STALE)
            && !caller.contains(Flags::REPLICA)
        {
            MASTER_DOWN
        } else if is_loading {
            LOADING
        } else if self.slow_path.contains(SlowPath::YIELDING)
            && (!spec.key_specs.is_empty() || accesses_data(spec, flags))
            && (!Transaction::is_exec(spec) || flags.intersects(MAY_WRITE | CommandFlags::READONLY))
            && !flags.contains(CommandFlags::PUBSUB)
            // The manager of a forgotten node deletes the keys that it has set aside.
            && !caller.contains(Flags::MANAGER)
        {
            // The cluster state changes only later, and `cluster-allow-reads-when-down` overrides it.
            CLUSTER_DOWN
        } else {
            return None;
        };
        Some(text.into())
    }

    /// Returns the error reply if a script with these `flags` may not start.
    pub(crate) fn of_script(
        self,
        caller: Flags,
        flags: ScriptFlags,
        read_only: bool,
        out_of_memory: bool,
    ) -> Option<Cow<'static, str>> {
        let from_replication = caller.contains(Flags::REPLICA);
        let stale = self.slow_path.contains(SlowPath::STALE);
        if flags.contains(ScriptFlags::UNDECLARED) {
            return stale.then_some(MASTER_DOWN.into());
        }
        if stale && !flags.contains(ScriptFlags::ALLOW_STALE) {
            return Some("MASTERDOWN Link with MASTER is down, replica-serve-stale-data is set to 'no' and 'allow-stale' flag \
                 is not set on the script.".into());
        }
        if !flags.contains(ScriptFlags::NO_WRITES) {
            if self.is_read_only() && !from_replication {
                return Some(
                    "READONLY Can not run script with write flag on readonly replica".into(),
                );
            }
            if self.slow_path.contains(SlowPath::DISK)
                && !from_replication
                && let Some(text) = self.disk_error_for_script()
            {
                return Some(text.into());
            }
            if read_only {
                return Some(
                    "ERR Can not execute a script with write flag using *_ro command.".into(),
                );
            }
            if self.lacks_replicas() {
                return Some(NO_REPLICAS.into());
            }
        }
        let runs_when_oom = flags.intersects(ScriptFlags::ALLOW_OOM | ScriptFlags::NO_WRITES);
        (out_of_memory && !runs_when_oom).then_some("OOM allow-oom flag is not set on the script, can not run it when used memory > 'maxmemory'".into())
    }

    /// Returns whether commands of this client may get a `REDIRECT` to the primary: this node is a
    /// replica, and the client sees no cluster and has sent `CLIENT CAPA redirect`.
    #[inline]
    pub(crate) const fn may_redirect(self, caller: Flags) -> bool {
        caller.contains(Flags::CAPA_REDIRECT)
            && self.upstream.is_some()
            && (!self.settings.cluster_enabled || caller.contains(Flags::STANDALONE))
    }

    /// Returns the `REDIRECT` error if the command has to go to this node's primary.
    #[inline(always)]
    pub(crate) fn redirection(self, caller: Flags, flags: CommandFlags) -> Option<String> {
        let reads = flags.contains(CommandFlags::READONLY) && !caller.contains(Flags::READONLY);
        let upstream = self.upstream.as_ref()?;
        let redirected = self.may_redirect(caller) && (reads || flags.intersects(MAY_WRITE));
        redirected.then(|| format!("REDIRECT {}:{}", upstream.host, upstream.port))
    }

    /// Returns whether this node is a replica that refuses writes from clients.
    pub(crate) const fn is_read_only(self) -> bool {
        self.upstream.is_some() && self.settings.replica_read_only
    }

    /// Returns the error reply if `standby` forbids the client to write. The deletions and libraries
    /// of the manager, and the keys of a slot migration, are not new data.
    pub(crate) fn standby_error(self, caller: Flags) -> Option<&'static str> {
        match (self.settings.standby, caller.contains(Flags::FOLLOWER)) {
            (true, false) if !caller.intersects(Flags::MANAGER | Flags::SLOT_IMPORT) => {
                Some(STANDBY)
            }
            (false, true) => Some(PROMOTED),
            _ => None,
        }
    }

    /// Returns whether fewer than `min-replicas-to-write` replicas are up to date.
    pub(crate) fn lacks_replicas(self) -> bool {
        let (now, lag) = (self.outbox.now, self.settings.min_replicas_lag);
        self.slow_path.contains(SlowPath::MIN_REPLICAS)
            && self.primary.count_good(now, lag) < self.settings.min_replicas
    }

    /// Returns the error reply for writes while snapshots or the AOF cannot be written.
    #[inline]
    pub(crate) fn disk_error(self) -> Option<String> {
        let not_saved = self.save_failed().then(|| NOT_SAVED.to_owned());
        not_saved.or_else(|| self.aof.refusal())
    }

    /// Like [`Self::disk_error`], but returns the error text that Redis uses for scripts that may
    /// write.
    fn disk_error_for_script(self) -> Option<String> {
        if self.save_failed() {
            return Some(
                "MISCONF Redis is configured to save RDB snapshots, but it's currently unable to persist to disk. \
                 Writable scripts are blocked. Use 'no-writes' flag for read only scripts."
                    .to_owned(),
            );
        }
        let text = self.aof.refusal()?;
        let (_, error) = text.rsplit_once(": ").unwrap_or(("", &text));
        Some(format!(
            "MISCONF Redis is configured to persist data to AOF, but it's currently unable to persist to disk. \
             Writable scripts are blocked. Use 'no-writes' flag for read only scripts. AOF error: {error}"
        ))
    }

    /// Returns whether writes must be refused because the last snapshot failed
    /// (`stop-writes-on-bgsave-error`).
    fn save_failed(self) -> bool {
        let saving = &self.settings.saving;
        saving.stop_writes_on_error && !saving.points.is_empty() && self.snapshots.status().failed
    }
}
