//! Role changes between primary and replica.

use super::link::CONNECTION_ENDED;
use super::primary_link::PrimaryLink;
use super::slot_migration::SlotMigrator;
use super::{StatusReporter, link_config};
use crate::data_plane::DataPlane;
use crate::data_plane::base::{DataEvent, LogLevel};
use crate::data_plane::clients::blocking::{ROLE_CHANGED, Unblocker};
use crate::data_plane::dataset::import_lease;
use crate::data_plane::persistence::loading::FullResync;

impl DataPlane {
    /// Returns whether this node is a replica.
    pub(crate) const fn is_replica(&self) -> bool {
        self.upstream.is_some()
    }

    /// Makes this node a replica of the given primary.
    pub(crate) fn follow(&mut self, host: &str, port: u16) {
        let old = self.upstream.as_ref();
        if old.is_some_and(|old| old.is_at(host, port)) {
            return;
        }
        let last_up_at = old.and_then(|old| old.last_up_at(self.outbox.now));
        self.lost_data.end(&mut self.primary, &mut self.outbox);
        let loaded_db = self.lineage.rewind(&mut self.primary);
        let old = self.leave_primary();
        let history = match &old {
            // This node was a primary, so send its own replication ID and offset in `PSYNC`. If the
            // new primary used to replicate this node, it knows that ID and can grant a partial
            // resync.
            None => Some(self.primary.history()),
            Some(old) => old.history(),
        };
        if old.is_none() {
            if !self.handover.is_offered() {
                Unblocker::of(self).unblock_all(&format!("REDIRECT {host}:{port}"));
            }
            self.migrations.abandon(ROLE_CHANGED, &mut self.outbox);
            import_lease::end_on_demotion(self);
            self.primary.become_replica();
            self.outbox.log(LogLevel::Notice, "Before turning into a replica, using my own master parameters to synthesize a cached master: I may be able to synchronize with the new master with just a partial transfer.");
            self.outbox
                .push(DataEvent::RoleChanged { is_replica: true });
        }
        self.config
            .set_primary(Some((host.as_bytes(), port)).filter(|_| !self.settings.cluster_enabled));
        let config = link_config(&self.config, &self.view);
        let mut link = PrimaryLink::new(host, port, config, history, self.outbox.now);
        if let Some(db) = old.as_ref().map(|old| old.stream_db()).or(loaded_db) {
            // After a partial resync the stream continues without a new `SELECT`, so keep the
            // selected database.
            link.link.select_db(db);
        }
        if let Some(until) = last_up_at {
            link.link.set_down_since(until);
        }
        if self.handover.is_offered() {
            link.link.hand_over();
        }
        self.upstream = Some(Box::new(link));
        self.update_sync_role();
        if self.pause.end_if_demoted(&self.view) {
            self.pause_changed();
        }
        // During startup, do not connect yet. The replication ID and offset for `PSYNC` are unknown
        // until the dataset is loaded.
        if !self.loading.is_starting() {
            self.serve_link();
        }
        StatusReporter::of(self).report();
    }

    /// Completes the `FAILOVER` command in progress, if any. Called when the new primary has
    /// accepted this node's `PSYNC`.
    pub(super) fn complete_failover(&mut self) {
        if self.handover.is_offered()
            && let Some(upstream) = &self.upstream
        {
            let text = format!("REDIRECT {}:{}", upstream.host, upstream.port);
            Unblocker::of(self).unblock_all(&text);
        }
        self.handover.note_answer(true, &mut self.outbox);
    }

    /// Closes the link to the primary without reconnecting, and returns it.
    fn leave_primary(&mut self) -> Option<Box<PrimaryLink>> {
        self.upstream.as_mut()?.link.stop();
        self.poll_link_events();
        FullResync::of(self).abort(CONNECTION_ENDED);
        self.upstream.take()
    }

    /// Promotes this replica to primary. It gets a new replication ID, and keeps the old one as its
    /// secondary ID so that other replicas can do a partial resync.
    pub(crate) fn become_primary(&mut self) {
        if self.leave_primary().is_none() {
            return;
        }
        self.outbox
            .push(DataEvent::RoleChanged { is_replica: false });
        self.config.set_primary(None);
        self.outbox.log(
            LogLevel::Notice,
            "Discarding previously cached master state.",
        );
        self.primary.become_primary(self.outbox.now);
        let (id, second) = (self.primary.replid(), self.primary.replid2());
        let offset = self.primary.offset();
        self.outbox.log(
            LogLevel::Notice,
            format!("Setting secondary replication ID to {second}, valid up to offset: {}. New replication ID is {id}", offset.0 + 1),
        );
        self.replica_ttl_keys.clear();
        // A full resync can discard the data while the election is under way.
        if self.lineage.is_discarded() && self.settings.cluster_enabled && self.sync.is_none() {
            self.mark_diverged("this node was promoted during a full resync");
            let timeout = self.settings.lost_data_timeout;
            self.lost_data
                .begin_after_promotion(timeout, &mut self.outbox);
        }
        self.update_sync_role();
        SlotMigrator::of(self).handle_promotion();
        StatusReporter::of(self).report();
    }
}
