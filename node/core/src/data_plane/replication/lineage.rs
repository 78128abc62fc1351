//! Tracks whether the dataset equals its replication offset, and how new it is.
//!
//! Every change of the data outside the replication stream goes through this module: a full resync,
//! or else [`Replication::diverge`]. Data files take their position from here.

use shoal_replication::{History, Primary, ShardState};
use shoal_slots::{Epoch, ReplId, ReplOffset, UnixMillis};

use super::primary_link::PrimaryLink;
use super::sync::SyncReplication;
use super::{Replication, offset};
use crate::data_plane::base::{LogLevel, Outbox, Settings};
use crate::data_plane::clients::Clients;
use crate::data_plane::dataset::dialect::Dialect;
use crate::data_plane::persistence::Persistence;
use crate::data_plane::persistence::aof::Aof;
use crate::data_plane::persistence::position::{CopyVersion, ReplPosition};

/// The relation between this node's dataset and its shard's replication stream.
#[derive(Debug, Default)]
pub(crate) struct Lineage {
    state: State,
    version: Option<CopyVersion>,
    /// The replication ID under which the offset in `version` counts.
    replid: Option<ReplId>,
    /// On a restarted primary that has not served yet: its new history, and the position in its files.
    restored: Option<(History, ReplPosition)>,
    /// Whether this primary waits for a replica to take over, and may use that replica's history.
    is_yielding: bool,
    /// Whether this replica has not synchronized since it joined its shard.
    pub(crate) is_foreign: bool,
    pub(crate) dialect: Dialect,
    /// The time of the *empty start*: when this data began without what its shard had before. It
    /// travels with snapshots, so it becomes the shard's only if this node then leads.
    pub(crate) empty_start: Option<UnixMillis>,
}

#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
enum State {
    #[default]
    Intact,
    /// A full resync has discarded the data. The AOF still holds it, with a valid position and claim.
    Discarded,
    Diverged,
}

impl Lineage {
    /// Returns the position to store with the current dataset.
    pub(crate) fn position(
        &self,
        primary: &Primary,
        upstream: Option<&PrimaryLink>,
    ) -> ReplPosition {
        let (history, stream_db) = match (upstream, self.unchanged_position(primary)) {
            (Some(upstream), _) => (upstream.history(), upstream.stream_db()),
            (None, Some(loaded)) => (loaded.history, loaded.stream_db),
            (None, None) => (
                (primary.has_backlog() && !self.is_yielding).then(|| primary.history()),
                primary.stream_db().unwrap_or(0),
            ),
        };
        let history = history.filter(|_| self.state == State::Intact);
        ReplPosition {
            history,
            inexact_replid: self.version.and(self.replid).filter(|_| history.is_none()),
            stream_db,
            version: self.version,
            dialect: self.dialect,
        }
    }

    /// Returns the position in the files of a restarted primary that has appended nothing since.
    fn unchanged_position(&self, primary: &Primary) -> Option<ReplPosition> {
        let (history, loaded) = self.restored?;
        (history == primary.history()).then_some(loaded)
    }

    /// Records the position that startup has loaded, after `primary` has been restored from it.
    pub(crate) fn restore(&mut self, loaded: ReplPosition, primary: &Primary) {
        (self.version, self.replid) = (loaded.version, loaded.replid());
        self.dialect = loaded.dialect;
        self.restored = (!primary.is_following()).then(|| (primary.history(), loaded));
    }

    /// Returns a primary that is demoted before it has served to the replication ID in its files,
    /// which its successor knows. Returns the database that the stream had selected.
    pub(crate) fn rewind(&mut self, primary: &mut Primary) -> Option<u32> {
        let unchanged = self.unchanged_position(primary);
        let (_, loaded) = self.restored.take()?;
        if let Some(history) = unchanged.and_then(|it| it.history) {
            primary.adopt(history);
            return Some(loaded.stream_db);
        }
        // An ID that was generated after the restart would make the loaded data rank as new.
        if unchanged.is_some() || self.is_yielding {
            let history = primary.rename(loaded.reached()?);
            primary.adopt(history);
        }
        None
    }

    /// Records that a full resync is about to discard the data.
    pub(crate) const fn begin_resync(&mut self, now: UnixMillis) {
        (self.state, self.version) = (State::Discarded, None);
        self.empty_start = Some(now);
    }

    /// Records that a full resync has loaded a snapshot of this `version`.
    pub(crate) const fn finish_resync(&mut self, version: Option<CopyVersion>) {
        (self.state, self.version, self.replid) = (State::Intact, version, None);
    }

    /// Returns whether an unfinished full resync has discarded the data. An AOF rewrite would then
    /// replace a complete copy with an empty one that passes for complete (rule S9).
    pub(crate) fn is_discarded(&self) -> bool {
        self.state == State::Discarded
    }

    pub(crate) fn is_diverged(&self) -> bool {
        self.state == State::Diverged
    }

    /// Does the work of `mark_diverged`, but lets a replica keep applying its stream.
    pub(crate) fn diverge(
        &mut self,
        reason: &str,
        primary: &mut Primary,
        aof: &mut Aof,
        sync: Option<&mut SyncReplication>,
        outbox: &mut Outbox,
    ) {
        (self.version, self.restored) = (None, None);
        // The new replication ID also forces this node's own replicas into a full resync.
        primary.adopt_without_replid();
        aof.forget_offsets();
        if let Some(sync) = sync {
            sync.node.renew();
        }
        if core::mem::replace(&mut self.state, State::Diverged) != State::Diverged {
            // Appended commands can reach the disk before the incarnation file is cleared.
            aof.mark_diverged();
            let text = format!("Discarding the replication history: {reason}");
            outbox.log(LogLevel::Warning, text);
        }
    }
}

impl Replication {
    /// Does the work of `mark_diverged` in `workflows/role.rs`. Returns `true` if the link to the
    /// primary has been closed, so that the caller must handle its events.
    #[must_use]
    pub(crate) fn diverge(&mut self, reason: &str, aof: &mut Aof, outbox: &mut Outbox) -> bool {
        let sync = self.sync.as_deref_mut();
        self.lineage
            .diverge(reason, &mut self.primary, aof, sync, outbox);
        if let Some(upstream) = &mut self.upstream {
            upstream.link.discard_history();
            if upstream.is_up() {
                upstream.refuse(format!("The data has diverged: {reason}"), outbox.now);
                return true;
            }
        }
        false
    }

    /// Records that this replica lacks a write, but keeps applying its stream. With synchronous
    /// replication, it is not electable until its next full resync.
    pub(crate) fn note_skipped_command(
        &mut self,
        aof: &mut Aof,
        clients: &mut Clients,
        outbox: &mut Outbox,
    ) {
        if self.lineage.is_diverged() {
            return;
        }
        let sync = self.sync.as_deref_mut();
        let reason = "a replicated command has failed";
        self.lineage
            .diverge(reason, &mut self.primary, aof, sync, outbox);
        if let Some(sync) = &mut self.sync {
            sync.finish_resync(false, clients, outbox);
        }
    }

    /// Returns `copy_epoch` and `copy_offset`: the data has all writes that this shard committed
    /// before that primary epoch, and the stream at least up to that offset.
    pub(crate) fn copy_version(&self) -> Option<(Epoch, ReplOffset)> {
        let (version, sync) = (self.lineage.version?, self.sync.as_ref()?);
        let (shard, epoch) = version.epoch?;
        (shard == sync.node.shard().id).then_some((epoch, version.offset))
    }

    /// Updates the position of the data, and appends it to the AOF. `is_final` is set for a shutdown.
    pub(crate) fn record_position(
        &mut self,
        persistence: &mut Persistence,
        settings: &Settings,
        is_final: bool,
    ) {
        let is_serving = self.is_serving_primary(persistence);
        let (lineage, upstream) = (&mut self.lineage, self.upstream.as_deref());
        lineage.is_yielding = persistence.lost_data.is_lost();
        if is_serving {
            lineage.restored = None;
            lineage.dialect.handle_serving(settings.cluster_enabled);
            // This data now defines the shard's history, but the AOF may hold other data.
            if core::mem::take(&mut lineage.state) != State::Intact {
                persistence.aof.replace_diverged();
            }
        }
        if lineage.state != State::Intact || self.stream.has_buffered_writes() {
            return;
        }
        if settings.cluster_enabled && (is_serving || upstream.is_some_and(PrimaryLink::is_up)) {
            let epoch = self.sync.as_ref().and_then(|sync| {
                let shard = sync.node.shard();
                // A replica outside the sync set may still be catching up with an earlier epoch.
                let is_current = is_serving || sync.node.is_member() && !shard.is_vacant;
                if is_current && shard.epoch != ShardState::NO_SLOTS {
                    Some((shard.id, shard.epoch))
                } else {
                    let applied = upstream.and_then(|it| it.link.applied_epoch());
                    let stored = lineage.version.and_then(|it| it.epoch);
                    let known = applied.into_iter().chain(stored);
                    known.max_by_key(|(id, epoch)| (*id == shard.id, *epoch))
                }
            });
            let offset = offset(&self.primary, upstream);
            lineage.version = Some(CopyVersion { offset, epoch });
            lineage.replid = Some(self.primary.replid());
        }
        if persistence.aof.is_appending() && !persistence.aof.is_loading() {
            let position = lineage.position(&self.primary, upstream);
            persistence.aof.annotate(position, is_final);
        }
    }
}
