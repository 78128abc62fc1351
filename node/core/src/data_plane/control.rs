//! What the control plane says, carried out.

use core::time::Duration;
use std::sync::Arc;

use shoal_replication::{ReplicaInfo, ReplicaStage};
use shoal_slots::{ClusterView, Role, SlotSet};

use super::DataPlane;
use super::clients::pubsub::Topic;
use super::event::{DataEvent, LogLevel, PrimaryLinkInput};
use super::persistence::lifecycle::slots_with_keys;
use crate::messages::{PrimaryLinkStatus, ReplicationStatus, Ticket, ToControl, ToData};

/// How long the control plane hears nothing of replication while nothing changes.
const REPORTS_APART_MAX: Duration = Duration::from_secs(1);

impl DataPlane {
    pub(crate) fn take_control(&mut self, message: ToData) {
        match message {
            ToData::View(view) => {
                let previous = core::mem::replace(&mut self.view, view);
                if has_lost_primary(&self.view) && !has_lost_primary(&previous) {
                    // A primary that was reset keeps its connections under a new node ID. The next
                    // handshake checks the ID.
                    self.close_primary_link();
                }
                self.end_pause_of_demoted();
                self.redirect_blocked();
                self.pubsub
                    .end_lost(&self.view, &mut self.clients, &mut self.outbox);
                self.migrations.saw_view(&self.view, self.outbox.now);
                self.advance_migrations();
                self.slot_stats.forget_lost(&self.view);
                if self.loading.role_known() {
                    self.look_for_log();
                }
            }
            ToData::BecomePrimary => self.become_primary(),
            // What is still being loaded is told when it is there.
            ToData::NameSlots if self.loading.is_starting() => {}
            ToData::NameSlots => {
                let slots = Box::new(slots_with_keys(&self.keyspace));
                self.outbox.tell_control(ToControl::Loaded { slots });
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
            // Another replica than our successor wants the role. It follows the winner, or tries again.
            ToData::PauseWrites { .. } if self.shutdown.is_handing_over() => {}
            ToData::PauseWrites { until } => {
                self.pause.by_failover(until);
                self.primary.begin_stream();
                self.stream.note_growth();
                self.primary.set_paused(true);
                // Commands are executed whole, so nothing is under way: this is the end of the stream.
                self.outbox.tell_control(ToControl::PausedAt {
                    offset: self.offset(),
                });
            }
            ToData::ResumeWrites => {
                self.pause.end_by_failover();
                self.pause_changed();
            }
            ToData::AwaitOffset(offset) => {
                if let Some(upstream) = &mut self.upstream {
                    upstream.await_offset(offset);
                    if upstream.has_arrived() {
                        self.report_replication();
                    }
                }
            }
            ToData::DropSlots(slots) => self.drop_slots(&slots),
            ToData::ImportEnded { name, failure } => {
                let imports = &mut self.migrations.imports;
                imports.end(&name, failure, &mut self.keyspace);
            }
            ToData::MovesUnsaved => self.slot_changes.note_saved(false),
            ToData::MovesSaved => {
                self.slot_changes.note_saved(true);
                self.release_held();
            }
            ToData::FlushAll => self.flush_all(),
            ToData::AdminReply { ticket, reply } => self.outbox.answer(ticket, reply),
            ToData::TellSlotChange { ticket, args } => self.tell_slot_change(ticket, args),
            #[expect(deprecated, reason = "it still works")]
            ToData::TellReplicas(request) => self.tell_slot_change(request.ticket, request.args),
            ToData::OpenSlots(open) => self.tell_open_slots(&open),
            ToData::BusBuffers(bytes) => self.bus_buffers = bytes,
            ToData::Published {
                channel,
                message,
                shard,
            } => {
                let topic = if shard { Topic::Shard } else { Topic::Channel };
                self.deliver(topic, &channel, &message);
            }
        }
        self.look_at_shutdown();
    }

    /// Closes the connection to the primary, if there is one. The link then reconnects.
    pub(crate) fn close_primary_link(&mut self) {
        // No connection is made while the dataset is loaded at startup.
        if self.is_replica() && !self.loading.is_starting() {
            self.outbox.push(DataEvent::ClosePrimaryLink);
            self.take_link_input(PrimaryLinkInput::Closed);
        }
    }

    /// The pause of a manual failover ends when this node has lost its role, in the view as well as in
    /// fact: then the held-back writes are told where to go.
    pub(crate) fn end_pause_of_demoted(&mut self) {
        let demoted = self.is_replica() && self.view.my_role() == Role::Replica;
        if demoted && self.pause.for_failover() {
            self.pause.end_by_failover();
            self.pause_changed();
        }
    }

    /// The answer to a command that waited for something outside of this plane.
    pub(crate) fn finish_ticket(&mut self, ticket: Ticket, reply: &[u8]) {
        self.slot_changes.note_answered(ticket);
        if self.scripts.awaits(ticket).is_some() {
            return self.answer_script(reply);
        }
        if let Some(client) = self.clients.waiting().holder(ticket) {
            self.clients.unblock(client, self.outbox.now.instant);
            self.clients
                .reply_late(client, &mut self.outbox, |writer| writer.raw(reply));
        }
    }

    /// The facts about replication for the control plane.
    #[must_use]
    pub fn replication_status(&self) -> ReplicationStatus {
        let link = match &self.upstream {
            // A replica that starts without its primary's address has no link, but may have the data.
            None if has_lost_primary(&self.view) => PrimaryLinkStatus::Down {
                since: None,
                has_data: self.keyspace.total_keys() > 0,
            },
            None => PrimaryLinkStatus::None,
            Some(upstream) => upstream.status(self.keyspace.total_keys() > 0),
        };
        let is_online = |info: &ReplicaInfo<'_>| info.stage == ReplicaStage::Online;
        let online = self.primary.replicas().filter(is_online);
        ReplicationStatus {
            offset: self.offset(),
            role: if self.is_replica() {
                Role::Replica
            } else {
                Role::Primary
            },
            primary: self.upstream.as_ref().and_then(|upstream| upstream.node()),
            link,
            loading: self
                .upstream
                .as_ref()
                .is_some_and(|upstream| upstream.is_syncing()),
            replicas_online: u32::try_from(online.count()).unwrap_or(u32::MAX),
        }
    }

    /// Tells the control plane of a change in replication.
    pub(crate) fn report_replication(&mut self) {
        if self.settings.cluster_enabled {
            let status = self.replication_status();
            self.reported = Some((status, self.outbox.now.instant));
            self.outbox.tell_control(ToControl::Replication(status));
        }
    }

    /// The same once per turn of the cron, where there is something new: each message wakes the other thread.
    pub(crate) fn report_progress(&mut self) {
        let status = self.replication_status();
        let known = self.reported.is_some_and(|(reported, at)| {
            reported == status && self.outbox.now.instant.since(at) < REPORTS_APART_MAX
        });
        if !known {
            self.report_replication();
        }
    }

    /// These slots were lost: their keys go, here and on the replicas.
    pub(crate) fn drop_slots(&mut self, slots: &SlotSet) {
        if self.is_recorded() {
            // One `DEL` per key, as the reference server does it.
            for db in 0..self.keyspace.database_count() {
                for slot in slots.iter() {
                    for key in self.keyspace.keys_of(db, slot, usize::MAX) {
                        self.propagate_plain(db, &[b"DEL", &key]);
                    }
                }
            }
        }
        let dropped = self.keyspace.drop_slots(slots.iter());
        self.dirty += dropped as u64;
        if dropped > 0 {
            self.outbox.log(
                LogLevel::Notice,
                format!("Deleted {dropped} keys of slots that this node lost."),
            );
        }
    }

    fn flush_all(&mut self) {
        self.keyspace.flush(None);
        self.dirty += 1;
        self.propagate_plain(0, &[b"FLUSHALL"]);
    }

    /// The view in force.
    #[must_use]
    pub const fn view(&self) -> &Arc<ClusterView> {
        &self.view
    }
}

/// Returns whether this node is a replica whose primary has no known address.
fn has_lost_primary(view: &ClusterView) -> bool {
    view.my_primary()
        .is_some_and(|primary| !primary.has_address())
}
