//! Applies messages from the control plane.

use shoal_slots::Role;

use super::link::serve_link;
use super::load::slots_with_keys;
use super::migrations::{advance_slot_migrations, drop_slots};
use super::role::mark_diverged;
use super::sync::handle_sync_view;
use super::{become_primary, close_primary_link, follow, one_server, pause_changed, poll_shutdown};
use crate::data_plane::DataPlane;
use crate::data_plane::base::DataEvent;
use crate::data_plane::clients::Notifier;
use crate::data_plane::clients::pubsub::Topic;
use crate::data_plane::persistence::save_pause::SavePause;
use crate::data_plane::replication::{StatusReporter, has_lost_primary, offset};
use crate::data_plane::resharding::slot_changes::SlotReplicator;
use crate::data_plane::sentinel::{SentinelContext, standalone};
use crate::data_plane::services::{
    Propagator, Publisher, guard, partial_replicas, reconcile_clients, resync, scheduler, unblock,
    update_slow_path,
};
use crate::management::ToManager;
use crate::messages::{ToControl, ToData, Topology};

pub(super) fn apply_control(plane: &mut DataPlane, message: ToData) {
    let changes_topology = Topology::of(&message).is_some();
    dispatch_control(plane, message);
    if changes_topology {
        one_server::update_scope(plane);
    }
    poll_shutdown(plane);
}

/// Applies the unsharded databases of a new view.
fn place_databases(plane: &mut DataPlane) {
    let unsharded = plane.env.view.databases().unsharded;
    if plane
        .env
        .config
        .read(shoal_config::options::CLUSTER_UNSHARDED_DATABASES)
        != unsharded
    {
        plane.env.config.set_unsharded_databases(unsharded);
    }
    if *plane.keyspace.unsharded_databases() != unsharded {
        plane.keyspace.begin_placing_keys(unsharded);
        // The RDB file may have keys that were deleted for this change. After a crash, they would
        // return in the slots of other shards.
        if plane.persistence.has_used_rdb_file(&plane.env.config)
            && plane.env.view.databases().version > 0
            && plane.persistence.dirty > 0
            && !plane.env.config.appendonly()
            && !plane.env.settings.saving.points.is_empty()
        {
            plane.persistence.snapshots.enqueue_for_import();
        }
        let is_arbiter = (plane.env.config).read(shoal_config::options::CLUSTER_ARBITER);
        if unsharded
            .iter()
            .any(|db| db >= plane.keyspace.database_count())
            && !is_arbiter
        {
            let text =
                format!("cluster-databases is too low for the unsharded databases {unsharded}");
            plane.outbox.log(crate::LogLevel::Warning, &text);
        }
        for client in plane.clients.ids() {
            let session = plane.clients.get_mut(client);
            if let Some(transaction) = session.and_then(|it| it.transaction.as_mut()) {
                transaction.forget_slots();
            }
        }
    }
    // Keys can stay in their former slots only while it makes no difference who owns them.
    if plane.keyspace.is_placing_keys() && !plane.env.view.my_slots().is_full() {
        plane.keyspace.place_all_keys();
    }
}

fn dispatch_control(plane: &mut DataPlane, message: ToData) {
    plane.executor.slots_cache.handle_control(&message);
    match message {
        ToData::Topology(topology) => {
            for message in topology.into_messages() {
                dispatch_control(plane, message);
                reconcile_clients(plane);
                update_slow_path(plane);
            }
        }
        ToData::View(view) => {
            let previous = core::mem::replace(&mut plane.env.view, view);
            super::stale_settings::hold_if_rejoined(plane, &previous);
            place_databases(plane);
            plane
                .replication
                .primary
                .set_origin(plane.env.view.me().id, plane.outbox.now);
            if plane.env.view.my_role() == Role::Primary && !plane.persistence.lost_data.is_lost() {
                plane.replication.primary.restamp();
            }
            if has_lost_primary(&plane.env.view) && !has_lost_primary(&previous) {
                // Reconnect to the primary, so that the handshake checks its node ID again. The
                // node table has just lost the primary's address, which can mean that the
                // primary ran `CLUSTER RESET`. That command changes the node ID but keeps
                // connections open.
                close_primary_link(plane);
            }
            if plane.is_replica() && plane.pause.end_if_demoted(&plane.env.view) {
                pause_changed(plane);
            }
            if plane.env.settings.has_sentinel_port {
                standalone::close_if_deposed(&previous, &plane.env.view, &mut plane.clients);
                reconcile_clients(plane);
                SentinelContext::of(plane).update();
            }
            if let Some(sync) = &mut plane.replication.sync {
                sync.handle_view(&plane.env.view);
            }
            partial_replicas::disconnect(plane);
            Notifier::of(plane).leaving_keys(&previous);
            unblock::redirect_blocked(plane);
            plane.registry.pubsub.unsubscribe_lost_slots(
                &plane.env.view,
                &mut plane.clients,
                &mut plane.outbox,
            );
            let migrations = &mut plane.resharding.slot_migrations;
            migrations.handle_view(plane.outbox.now, &plane.env.view);
            advance_slot_migrations(plane);
            if plane.resharding.slot_migrations.pauses_writes() || plane.pause.for_thaw() {
                // Delayed writes must fail instead of waiting if the cluster is now down.
                plane.pause.release(&mut plane.clients, &plane.outbox);
            }
            plane.telemetry.slot_stats.clear_lost_slots(&plane.env.view);
            guard::handle_view(plane);
            if plane.persistence.loading.role_known() {
                plane.persistence.aof.find(&mut plane.outbox);
            }
        }
        ToData::BecomePrimary => become_primary(plane),
        ToData::InheritPromotion => super::role::inherit_promotion(plane),
        // The control plane asks which slots contain keys. Ignore the question during loading
        // at startup, because the answer is sent anyway when loading completes.
        ToData::NameSlots if plane.persistence.loading.is_starting() => {}
        ToData::NameSlots => {
            let slots = Box::new(slots_with_keys(&plane.keyspace));
            plane.outbox.send_to_control(ToControl::Loaded { slots });
        }
        ToData::BecomeReplicaOf {
            primary,
            host,
            port,
        } => {
            follow(plane, &host, port);
            if let Some(upstream) = &mut plane.replication.upstream {
                upstream.set_node(primary);
            }
        }
        ToData::PrimaryConfirmed(ticket) => {
            if let Some(upstream) = &mut plane.replication.upstream {
                upstream.confirm(ticket);
                resync::advance(plane);
                serve_link(plane);
            }
        }
        // Ignore a replica's request for a manual failover if this primary is shutting down and
        // has already chosen a replica to promote. The requesting replica will follow the new
        // primary or retry.
        ToData::PauseWrites { .. } if plane.persistence.shutdown.is_handing_over() => {}
        ToData::PauseWrites { until } if plane.relays.gathering.is_active() => {
            plane.relays.gathering.deferred_failover = Some(until);
        }
        ToData::PauseWrites { until } if plane.resharding.slot_migrations.defer_failover(until) => {
        }
        ToData::PauseWrites { until } => {
            plane.pause.by_failover(until);
            plane.replication.primary.begin_stream();
            plane.replication.release_lease();
            plane.replication.stream.note_growth();
            plane.replication.primary.set_paused(true);
            // Report the replication offset at once. It is already final, because writes are
            // now paused and no command is in progress.
            // With synchronous replication, first let the withheld replies leave.
            let offset = offset(
                &plane.replication.primary,
                plane.replication.upstream.as_deref(),
            );
            match &mut plane.replication.sync {
                Some(sync) => sync.is_draining = true,
                None => plane.outbox.send_to_control(ToControl::PausedAt { offset }),
            }
        }
        ToData::ResumeWrites => {
            plane.relays.gathering.deferred_failover = None;
            plane.resharding.slot_migrations.cancel_deferred_failover();
            plane.pause.end_by_failover();
            pause_changed(plane);
        }
        ToData::Frozen(length) => plane
            .telemetry
            .health
            .record_freeze(plane.outbox.now.instant, length),
        ToData::Quarantined(is_quarantined) => {
            plane.telemetry.health.is_quarantined = is_quarantined;
            if is_quarantined && !plane.is_replica() && !plane.is_loading() {
                guard::settle_all(plane);
            }
        }
        ToData::ThawHandled(at) => {
            plane.pause.end_by_thaw(at);
            pause_changed(plane);
        }
        ToData::AwaitOffset(offset) => {
            if let Some(upstream) = &mut plane.replication.upstream {
                upstream.await_offset(offset);
                if upstream.reached_awaited_offset() {
                    StatusReporter::of(plane).report();
                }
            }
        }
        ToData::DropSlots(slots) => drop_slots(plane, &slots),
        ToData::ImportEnded { name, failure } => {
            let migrations = &mut plane.resharding.slot_migrations;
            migrations.handle_takeover(plane.outbox.now, &name, failure);
        }
        ToData::TargetFenced(id) => plane
            .resharding
            .slot_migrations
            .handle_fenced(plane.outbox.now, id),
        ToData::MayReceiveSlots(may) => plane.resharding.slot_migrations.may_receive_slots = may,
        ToData::MovesUnsaved => plane.resharding.slot_changes.note_saved(false),
        ToData::MovesSaved => {
            plane.resharding.slot_changes.note_saved(true);
            plane.pause.release(&mut plane.clients, &plane.outbox);
        }
        ToData::Sync(view) => handle_sync_view(plane, view.map(|view| *view)),
        ToData::FlushAll => {
            mark_diverged(plane, "the node was reset");
            guard::disown(plane);
            plane.replication.lineage.empty_start = None;
            plane.resharding.slot_migrations.clear_empty_start();
            plane.keyspace.flush(None);
            plane.persistence.dirty += 1;
            scheduler::save_reset(plane);
            Propagator::of(plane).command(0, &[b"FLUSHALL"]);
        }
        ToData::AdminReply { ticket, reply } => {
            let reset = plane.persistence.pending_reset.take_if(|it| *it == ticket);
            if reset.is_some() && reply.starts_with(b"+") {
                scheduler::save_reset(plane);
            }
            // The request has failed, or has named a primary of the same shard.
            let pause = &mut plane.persistence.save_pause;
            if *pause == SavePause::Leaving(ticket) && !plane.replication.lineage.is_foreign {
                pause.end_leaving();
            }
            let requested = &mut plane.persistence.requested_resets;
            let is_reset = requested.extract_if(.., |own| *own == ticket).count() > 0;
            if is_reset && reply.starts_with(b"+") {
                plane.persistence.unanswered_resets.push(ticket);
                scheduler::answer_resets(plane);
            } else {
                plane.outbox.answer(ticket, reply);
            }
        }
        ToData::TellSlotChange { ticket, args } => {
            SlotReplicator::of(plane).replicate(ticket, args)
        }
        #[expect(deprecated, reason = "kept for compatibility")]
        ToData::TellReplicas(request) => {
            SlotReplicator::of(plane).replicate(request.ticket, request.args)
        }
        ToData::OpenSlots(open) => SlotReplicator::of(plane).replicate_open_slots(&open),
        ToData::Voters(voters) => {
            let migrations = &mut plane.resharding.slot_migrations;
            migrations.set_voter_mode(!voters.is_empty());
            plane.env.voters = voters;
            SentinelContext::of(plane).update();
        }
        ToData::Sentinel(report) => SentinelContext::of(plane).handle_report(*report),
        ToData::ForeignData(is_foreign) => {
            plane.replication.lineage.is_foreign = is_foreign;
            if !is_foreign {
                plane.persistence.save_pause.end_leaving();
            }
        }
        ToData::CaughtUp => plane.persistence.provenance.is_catching_up = false,
        ToData::Shard(shard) => {
            plane.replication.primary.set_shard(shard.id, shard.epoch);
            plane.persistence.lost_data.set_peers(shard.peers);
            // Retry the `PSYNC` requests of new replicas.
            plane.pause.release(&mut plane.clients, &plane.outbox);
        }
        ToData::Forgotten(is_forgotten) => {
            if let Some(sentinel) = &mut plane.sentinel {
                sentinel.is_forgotten = is_forgotten;
            }
        }
        ToData::Manager(message) => {
            if let (ToManager::Facts(facts), Some(it)) = (&message, &mut plane.clients.management) {
                it.facts = Some(facts.clone());
            }
            plane.outbox.push(DataEvent::Manager(message));
        }
        ToData::BusBuffers(bytes) => plane.env.bus_buffers = bytes,
        ToData::BusDrained => {
            if let Some(request) = plane.outbox.bus.handle_drained() {
                plane.outbox.send_to_control(request);
            }
            plane.pause.release(&mut plane.clients, &plane.outbox);
        }
        ToData::MessageLost { channel } => {
            let text = "Dropping Pub/Sub messages from other nodes, and closing their subscribers: \
                 the messages arrived during a long command, and did not fit into maxmemory-rss";
            plane.clients.warn_rate_limited(text, &mut plane.outbox);
            for client in plane.registry.pubsub.subscribers_of(channel.as_deref()) {
                plane.clients.close_after_reply(client);
            }
        }
        ToData::Published {
            channel,
            message,
            shard,
        } => {
            let topic = if shard { Topic::Shard } else { Topic::Channel };
            // The publishing node has already waited for its own commit.
            plane.clients.set_pushes_exempt(true);
            Publisher::of(plane).deliver(topic, &channel, &message);
            plane.clients.set_pushes_exempt(false);
        }
    }
}
