//! Turns synchronous replication on and off, and follows the changes of this node's role.

use rand_core::Rng;
use shoal_coordinator::SyncView;
use shoal_replication::{ShardState, SyncMembers, SyncNode};
use shoal_slots::{Epoch, Incarnation, NodeId, ReplOffset, SyncMode, SyncOptions};

use super::incarnation_file::IncarnationFile;
use super::succession::Succession;
use super::{LoadedData, SyncReplication};
use crate::data_plane::DataPlane;
use crate::data_plane::base::LogLevel;

/// The role that the withheld output belongs to. The awaited offsets mean nothing in another role.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum SyncRole {
    /// Synchronous replication has just been turned on.
    Undecided,
    Leader(Epoch, Incarnation),
    /// A primary that is loading, or waits for a promotion.
    Inactive,
    Replica,
}

impl DataPlane {
    /// Handles [`ToData::Sync`](crate::messages::ToData::Sync).
    pub(crate) fn handle_sync_view(&mut self, view: Option<SyncView>) {
        let options = view
            .as_ref()
            .map_or_else(SyncOptions::default, |it| it.options);
        self.config.set_sync_options(options);
        let Some(SyncView {
            shard: Some(shard),
            myself,
            record_version,
            ..
        }) = view
        else {
            return self.stop_sync();
        };
        if self.sync.is_none() {
            self.start_sync(myself, shard.clone());
        }
        self.clients.set_sync_mode(options.mode);
        if let Some(sync) = &mut self.sync {
            let old = sync.node.shard();
            if shard.is_vacant && !old.is_vacant {
                let text = "The primary has restarted, and may have lost data. Waiting for a member \
                            of the sync set to take over";
                self.outbox.log(LogLevel::Warning, text);
            }
            if shard.epoch != old.epoch && shard.primary == myself && old.primary == myself {
                let text = format!("This primary has started the primary epoch {}", shard.epoch);
                self.outbox.log(LogLevel::Notice, text);
            }
            if shard.members != old.members && !shard.members.is_empty() {
                self.outbox.log(LogLevel::Notice, describe(&shard.members));
            }
            (sync.mode, sync.record_version) = (options.mode, record_version);
            sync.node.handle_shard(self.outbox.now.instant, shard);
        }
        self.update_sync_role();
        if let Some(sync) = &mut self.sync {
            sync.handle_view(&self.view);
        }
    }

    fn start_sync(&mut self, me: NodeId, shard: ShardState) {
        let mut file = IncarnationFile::new(&self.config, me);
        if self.loading.is_starting() {
            file.read(&mut self.outbox);
        } else {
            file.clear(&mut self.outbox);
        }
        let node = SyncNode::new(me, Incarnation(self.rng.next_u64()), shard);
        self.sync = Some(Box::new(SyncReplication::new(me, node, file)));
        self.load_settings();
        self.outbox
            .log(LogLevel::Notice, "Synchronous replication is on");
    }

    fn stop_sync(&mut self) {
        let Some(mut sync) = self.sync.take() else {
            return;
        };
        self.outbox
            .log(LogLevel::Notice, "Synchronous replication is off");
        sync.publishes.mark(ReplOffset(0));
        sync.publishes
            .release(ReplOffset(u64::MAX), &mut self.outbox);
        sync.file.remove(&mut self.outbox);
        self.clients.set_sync_mode(SyncMode::No);
        self.primary.keep_backlog(false);
        if self.primary.set_consumer_limit(None) {
            self.stream.note_growth();
        }
        self.load_settings();
        if sync.role == SyncRole::Inactive && !self.is_loading() && self.keyspace.total_keys() == 0
        {
            self.note_empty_start();
        }
        if let Some(upstream) = &mut self.upstream {
            upstream.link.set_ack_limit(None);
            upstream.link.set_sync_identity(self.outbox.now, None);
            if !self.loading.is_starting() {
                self.serve_link();
            }
        }
        self.pause_changed();
    }

    /// Starts or stops leading after a change of the record, the role or the incarnation.
    pub(crate) fn update_sync_role(&mut self) {
        let Some(sync) = &mut self.sync else {
            return;
        };
        let is_ready = !self.loading.is_starting() && !self.lost_data.is_lost();
        sync.node
            .advance(self.outbox.now.instant, is_ready && self.upstream.is_none());
        let role = match sync.node.set() {
            Some(_) => SyncRole::Leader(sync.node.shard().epoch, sync.node.incarnation()),
            None if self.upstream.is_some() => SyncRole::Replica,
            None => SyncRole::Inactive,
        };
        let old = core::mem::replace(&mut sync.role, role);
        if old == role {
            return;
        }
        let (clients, outbox) = (&mut self.clients, &mut self.outbox);
        if old != SyncRole::Undecided {
            sync.closed_clients += clients.close_uncommitted(outbox);
        }
        if role != SyncRole::Inactive {
            sync.succession = Succession::default();
        }
        if matches!(old, SyncRole::Leader(..)) {
            clients.forget_uncommitted_writes(outbox);
        }
        for link in sync.links.drain(..) {
            clients.close_now(link.client, outbox);
        }
        sync.publishes.discard(|_| true);
        (sync.unconfirmed, sync.is_stalled) = (None, false);
        sync.handle_view(&self.view);
        self.primary.keep_backlog(sync.node.set().is_some());
        // Retry the `PSYNC` requests that have waited for this epoch.
        self.pause.release(clients, outbox);
        self.update_slow_path();
    }

    /// Keeps the previous process's incarnation if `loaded` provably is all of its data (rule S7).
    pub(crate) fn restore_incarnation(&mut self, loaded: Option<LoadedData>) {
        let Some(sync) = self
            .sync
            .as_mut()
            .filter(|sync| sync.file.keeper.is_unchecked())
        else {
            return;
        };
        let text = match sync.file.check(loaded, &sync.node, &mut self.outbox) {
            Some(incarnation) => {
                sync.node.restore(incarnation);
                sync.succession.has_crashed = sync.file.survives_crash();
                format!("The loaded data is complete. Keeping incarnation {incarnation}")
            }
            None => format!(
                "The loaded data may lack acknowledged writes. Starting as incarnation {}",
                sync.node.incarnation()
            ),
        };
        self.outbox.log(LogLevel::Notice, text);
    }

    /// Records what the data files will hold after the shutdown in progress.
    pub(crate) fn note_final_data(&mut self) {
        let is_changing = self.is_loading() || self.gate.may_change_data();
        if let Some(sync) = self.sync.as_mut().filter(|_| !is_changing) {
            let aof = self.aof.synced_size().map(LoadedData::Aof);
            let position = self
                .lineage
                .position(&self.primary, self.upstream.as_deref());
            if let Some(data) = aof.or(position.history.map(LoadedData::Rdb)) {
                sync.file.keeper.begin_shutdown(data, &sync.node);
            }
        }
    }
}

fn describe(members: &SyncMembers) -> String {
    let ids: Vec<&str> = members.keys().map(NodeId::as_str).collect();
    format!("The sync set is {}", ids.join(", "))
}
