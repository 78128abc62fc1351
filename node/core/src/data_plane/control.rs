//! Applies messages from the control plane.

use std::sync::Arc;

use shoal_slots::ClusterView;

use super::DataPlane;
use super::clients::Notifier;
use super::clients::blocking::Unblocker;
use super::clients::pubsub::{Publisher, Topic};
use super::persistence::loading::slots_with_keys;
use super::persistence::snapshots::Scheduler;
use super::replication::slot_changes::SlotReplicator;
use super::replication::slot_migration::SlotMigrator;
use super::replication::{Propagator, StatusReporter, has_lost_primary, offset, status};
use super::sentinel::{SentinelUpdater, standalone};
use crate::messages::{ReplicationStatus, ToControl, ToData};

impl DataPlane {
    pub(crate) fn apply_control(&mut self, message: ToData) {
        self.dispatch_control(message);
        self.poll_shutdown();
    }

    fn dispatch_control(&mut self, message: ToData) {
        self.slots_cache.handle_control(&message);
        match message {
            ToData::Topology(topology) => {
                for message in topology.into_messages() {
                    self.dispatch_control(message);
                    self.reconcile_clients();
                    self.update_slow_path();
                }
            }
            ToData::View(view) => {
                let previous = core::mem::replace(&mut self.view, view);
                self.primary.set_origin(self.view.me().id, self.outbox.now);
                if has_lost_primary(&self.view) && !has_lost_primary(&previous) {
                    // Reconnect to the primary, so that the handshake checks its node ID again. The
                    // node table has just lost the primary's address, which can mean that the
                    // primary ran `CLUSTER RESET`. That command changes the node ID but keeps
                    // connections open.
                    self.close_primary_link();
                }
                if self.is_replica() && self.pause.end_if_demoted(&self.view) {
                    self.pause_changed();
                }
                if self.settings.has_sentinel_port {
                    standalone::close_if_deposed(&previous, &self.view, &mut self.clients);
                    self.reconcile_clients();
                    SentinelUpdater::of(self).update();
                }
                if let Some(sync) = &mut self.sync {
                    sync.handle_view(&self.view);
                }
                Notifier::of(self).leaving_keys(&previous);
                Unblocker::of(self).redirect_blocked();
                self.pubsub
                    .unsubscribe_lost_slots(&self.view, &mut self.clients, &mut self.outbox);
                self.slot_migrations
                    .handle_view(self.outbox.now, &self.view);
                SlotMigrator::of(self).advance();
                if self.slot_migrations.pauses_writes() {
                    // Delayed writes must fail instead of waiting if the cluster is now down.
                    self.pause.release(&mut self.clients, &self.outbox);
                }
                self.slot_stats.clear_lost_slots(&self.view);
                if self.loading.role_known() {
                    self.aof.find(&mut self.outbox);
                }
            }
            ToData::BecomePrimary => self.become_primary(),
            // The control plane asks which slots contain keys. Ignore the question during loading
            // at startup, because the answer is sent anyway when loading completes.
            ToData::NameSlots if self.loading.is_starting() => {}
            ToData::NameSlots => {
                let slots = Box::new(slots_with_keys(&self.keyspace));
                self.outbox.send_to_control(ToControl::Loaded { slots });
            }
            ToData::BecomeReplicaOf {
                primary,
                host,
                port,
            } => {
                self.follow(&host, port);
                if let Some(upstream) = &mut self.upstream {
                    upstream.set_node(primary);
                }
            }
            ToData::PrimaryConfirmed(ticket) => {
                if let Some(upstream) = &mut self.upstream {
                    upstream.confirm(ticket);
                    self.serve_link();
                }
            }
            // Ignore a replica's request for a manual failover if this primary is shutting down and
            // has already chosen a replica to promote. The requesting replica will follow the new
            // primary or retry.
            ToData::PauseWrites { .. } if self.shutdown.is_handing_over() => {}
            ToData::PauseWrites { until } if self.slot_migrations.defer_failover(until) => {}
            ToData::PauseWrites { until } => {
                self.pause.by_failover(until);
                self.primary.begin_stream();
                self.stream.note_growth();
                self.primary.set_paused(true);
                // Report the replication offset at once. It is already final, because writes are
                // now paused and no command is in progress.
                // With synchronous replication, first let the withheld replies leave.
                let offset = offset(&self.primary, self.upstream.as_deref());
                match &mut self.sync {
                    Some(sync) => sync.is_draining = true,
                    None => self.outbox.send_to_control(ToControl::PausedAt { offset }),
                }
            }
            ToData::ResumeWrites => {
                self.slot_migrations.cancel_deferred_failover();
                self.pause.end_by_failover();
                self.pause_changed();
            }
            ToData::AwaitOffset(offset) => {
                if let Some(upstream) = &mut self.upstream {
                    upstream.await_offset(offset);
                    if upstream.reached_awaited_offset() {
                        StatusReporter::of(self).report();
                    }
                }
            }
            ToData::DropSlots(slots) => self.drop_slots(&slots),
            ToData::ImportEnded { name, failure } => {
                self.slot_migrations
                    .handle_takeover(self.outbox.now, &name, failure);
            }
            ToData::TargetFenced(id) => self.slot_migrations.handle_fenced(self.outbox.now, id),
            ToData::MayReceiveSlots(may) => self.slot_migrations.may_receive_slots = may,
            ToData::MovesUnsaved => self.slot_changes.note_saved(false),
            ToData::MovesSaved => {
                self.slot_changes.note_saved(true);
                self.pause.release(&mut self.clients, &self.outbox);
            }
            ToData::Sync(view) => self.handle_sync_view(view.map(|view| *view)),
            ToData::FlushAll => {
                self.mark_diverged("the node was reset");
                self.keyspace.flush(None);
                self.dirty += 1;
                Scheduler::of(self).save_flushed();
                Propagator::of(self).command(0, &[b"FLUSHALL"]);
            }
            ToData::AdminReply { ticket, reply } => self.outbox.answer(ticket, reply),
            ToData::TellSlotChange { ticket, args } => {
                SlotReplicator::of(self).replicate(ticket, args)
            }
            #[expect(deprecated, reason = "kept for compatibility")]
            ToData::TellReplicas(request) => {
                SlotReplicator::of(self).replicate(request.ticket, request.args)
            }
            ToData::OpenSlots(open) => SlotReplicator::of(self).replicate_open_slots(&open),
            ToData::Voters(voters) => {
                self.slot_migrations.set_voter_mode(!voters.is_empty());
                self.voters = voters;
                SentinelUpdater::of(self).update();
            }
            ToData::Sentinel(report) => SentinelUpdater::of(self).handle_report(*report),
            ToData::Forgotten(is_forgotten) => {
                if let Some(sentinel) = &mut self.sentinel {
                    sentinel.is_forgotten = is_forgotten;
                }
            }
            ToData::BusBuffers(bytes) => self.bus_buffers = bytes,
            ToData::Published {
                channel,
                message,
                shard,
            } => {
                let topic = if shard { Topic::Shard } else { Topic::Channel };
                // The publishing node has already waited for its own commit.
                self.clients.set_pushes_exempt(true);
                Publisher::of(self).deliver(topic, &channel, &message);
                self.clients.set_pushes_exempt(false);
            }
        }
    }

    /// Returns the replication status that is reported to the control plane.
    #[must_use]
    pub fn replication_status(&self) -> ReplicationStatus {
        let upstream = self.upstream.as_deref();
        status(&self.primary, upstream, &self.view, &self.keyspace)
    }

    /// Returns the data plane's current snapshot of the cluster's nodes and slot map.
    #[must_use]
    pub const fn view(&self) -> &Arc<ClusterView> {
        &self.view
    }
}
