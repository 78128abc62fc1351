//! Decides whether this node may discard data, and otherwise sets the data aside first.
//!
//! Every step that discards keys without an operator's command asks this module. `set-aside.md` in
//! the manual lists the steps, and the evidence that each one needs.

use core::time::Duration;

use shoal_replication::History;
use shoal_slots::{ClusterState, NodeId, ReplOffset, Role, SlotSet, ViewNode};

use super::scheduler;
use crate::data_plane::DataPlane;
use crate::data_plane::base::{DiskPurpose, rdb_path};
use crate::data_plane::persistence::provenance::{Offer, Provenance};
use crate::data_plane::persistence::set_aside::{Cause, Progress, SetAside};
use crate::data_plane::persistence::snapshots::Purpose;
use crate::data_plane::replication::primary_link::FormerPrimary;
use crate::disk::{DiskOperation, Lane};
use crate::messages::ToControl;

/// The guard's answer to a full resync.
pub(super) enum Verdict {
    Proceed,
    /// The data is being set aside, or the former shard's primary has yet to reply.
    Wait,
    /// The node must keep its data, for this reason.
    Refuse(String),
}

/// Decides whether `offer` may replace the dataset and the RDB file.
pub(super) fn check_resync(plane: &mut DataPlane, offer: &Offer) -> Verdict {
    if plane.persistence.set_aside.needs_rdb_file() {
        return Verdict::Refuse("an earlier RDB file has yet to be set aside".into());
    }
    // Only the listing of `dir` shows whether the loaded data is disputed.
    if plane.persistence.dispute_file.is_searching() && plane.keyspace.total_keys() > 0 {
        return Verdict::Wait;
    }
    match plane.persistence.set_aside.for_resync {
        Some(Progress::Writing) => return Verdict::Wait,
        Some(Progress::Durable) => return Verdict::Proceed,
        None if has_other_copy(plane, offer) => return Verdict::Proceed,
        None => {}
    }
    if let Some(verdict) = ask_former_primary(plane) {
        return verdict;
    }
    if may_be_forgotten(plane) {
        let reason = "the voters have not confirmed that this node is still a member";
        return Verdict::Refuse(reason.into());
    }
    if !SetAside::is_enabled(&plane.env.config) {
        return Verdict::Proceed;
    }
    let (replication, own) = (&plane.replication, plane.persistence.provenance.latest());
    let is_foreign = replication.lineage.is_foreign
        || own.is_some_and(|it| replication.primary.is_of_other_shard(it.replid));
    if let Err(reason) = set_aside(plane, Cause::Resync { is_foreign }) {
        return Verdict::Refuse(reason);
    }
    plane.persistence.set_aside.for_resync = Some(Progress::Writing);
    Verdict::Wait
}

/// Returns whether the node can lose no data to `offer` that it must keep.
fn has_other_copy(plane: &DataPlane, offer: &Offer) -> bool {
    let own = &plane.persistence.provenance;
    let keys = match plane.replication.lineage.is_discarded() {
        true => own.unloaded_keys,
        false => own.unloaded_keys + plane.keyspace.total_keys() as u64,
    };
    // A node that joins a shard has often been given the cluster's libraries beforehand.
    let has_libraries =
        plane.dataset.functions.sources().next().is_some() && !plane.replication.lineage.is_foreign;
    if keys == 0 && !has_libraries {
        return true;
    }
    if own.is_disputed {
        return false;
    }
    if own.has_consent || own.is_superseded_by(offer) || has_committed_writes(plane, offer) {
        return true;
    }
    let is_comparable = offer.keys.saturating_mul(2) >= keys;
    if plane.replication.lineage.is_foreign {
        let has_succeeded = plane.resharding.slot_migrations.have_all_succeeded();
        return has_succeeded && is_comparable && is_exported(plane);
    }
    offer.ancestry.is_none() && is_comparable && seems_newer(plane, offer.history)
}

/// Returns whether `offer` has every write of this node that its synchronous shard has committed.
fn has_committed_writes(plane: &DataPlane, offer: &Offer) -> bool {
    let offered = offer.ancestry.and_then(|it| it.committed);
    let own = plane
        .replication
        .copy_version()
        .filter(|_| !plane.replication.lineage.is_foreign);
    own.zip(offered)
        .is_some_and(|((epoch, _), [first, last])| (first..=last).contains(&epoch))
}

/// Returns whether all keys are in the slots of the journal's migrations.
fn is_exported(plane: &DataPlane) -> bool {
    let journal = plane.resharding.slot_migrations.journal();
    let keys = count_keys(plane, &journal.copies(&SlotSet::new()));
    keys == plane.keyspace.total_keys() as u64 && plane.persistence.provenance.unloaded_keys == 0
}

/// Lets a replica that has changed shards proceed once its former primary has answered a new PING,
/// because the view shows a failure only after the node timeout. Returns `None` without that evidence.
fn ask_former_primary(plane: &mut DataPlane) -> Option<Verdict> {
    let (primary, now) = (former_primary(plane)?, plane.outbox.now.instant);
    let upstream = plane.replication.upstream.as_mut()?;
    let request = upstream.former_primary.get_or_insert_with(|| {
        let ticket = plane.outbox.new_ticket();
        (plane.outbox).send_to_control(ToControl::ConfirmFormerPrimary(ticket, primary));
        FormerPrimary {
            ticket,
            asked_at: now,
            has_replied: false,
        }
    });
    if request.has_replied {
        return Some(Verdict::Proceed);
    }
    (now.since(request.asked_at) < plane.env.config.cluster_node_timeout()).then_some(Verdict::Wait)
}

/// Returns the node from which this replica has its data, if the replica has left that node's shard,
/// and the shard either still serves the data or was exporting all of it.
fn former_primary(plane: &DataPlane) -> Option<NodeId> {
    let view = &plane.env.view;
    let (index, node) = view.find(&plane.persistence.provenance.source?)?;
    let owner = node.primary.unwrap_or(index);
    let is_up = |it: &ViewNode| it.role == Role::Primary && !it.failing && !it.suspected;
    let is_served = Some(owner) != view.my_primary_index()
        && view.node(owner).is_some_and(is_up)
        && !view.table().slots_of(owner).is_empty();
    // Only the source of an export knows its outcome, and sets the keys aside if it has failed.
    (plane.replication.lineage.is_foreign && (is_served || is_exported(plane))).then_some(node.id)
}

/// Judges the snapshot of a primary that sends no ancestry. It passes after a failover, or if its
/// offset has reached this node's last write.
fn seems_newer(plane: &DataPlane, offered: Option<History>) -> bool {
    let (own, replication) = (&plane.persistence.provenance, &plane.replication);
    let primary = replication.upstream.as_ref().and_then(|it| it.node());
    primary != own.source
        || own.has_led(&replication.primary)
        || offered.is_none_or(|it| it.offset >= own.last_write())
}

/// Returns whether the manager may yet find that the cluster has forgotten this node. The manager
/// then decides about the keys.
fn may_be_forgotten(plane: &DataPlane) -> bool {
    let Some(management) = &plane.clients.management else {
        return false;
    };
    // After a start, unreachable voters count as online for up to one and a half node timeouts.
    let uptime = plane.outbox.now.instant.since(plane.env.started.instant);
    let is_settled = uptime >= plane.env.config.cluster_node_timeout() * 2;
    (management.facts.as_ref())
        .is_none_or(|it| it.record.is_some() && !(is_settled && it.has_majority()))
}

/// Returns those of `slots` whose keys may be deleted now. The keys of the others, which no
/// migration has copied, are set aside first.
pub(crate) fn check_lost_slots(plane: &mut DataPlane, slots: SlotSet) -> SlotSet {
    let has_keys = |slot: &_| plane.keyspace.count_keys_in_slot(*slot) > 0;
    let kept: SlotSet = slots.iter().filter(has_keys).collect();
    if kept.is_empty() || !SetAside::is_enabled(&plane.env.config) {
        return slots;
    }
    let waiting = (plane.persistence.set_aside.lost_slots).get_or_insert_default();
    waiting.union_with(&kept);
    let cause = Cause::LostSlots(waiting.clone());
    // After a failure, the slots stay in `lost_slots` until the next attempt.
    let _ = set_aside(plane, cause);
    slots.difference(&kept)
}

/// Removes `wanted` from the slots whose keys wait for a file. Returns those that were waiting.
pub(crate) fn take_lost_slots(plane: &mut DataPlane, wanted: &SlotSet) -> SlotSet {
    let lost = &mut plane.persistence.set_aside.lost_slots;
    let waiting = lost.take().unwrap_or_default();
    *lost = Some(Box::new(waiting.difference(wanted))).filter(|it| !it.is_empty());
    waiting.intersection(wanted)
}

/// Cancels the deletion of waiting keys that the new view gives a use. On a replica, the primary
/// decides about all keys.
pub(crate) fn handle_view(plane: &mut DataPlane) {
    if let Some(waiting) = &plane.persistence.set_aside.lost_slots {
        let view = &plane.env.view;
        let is_used = |slot: &_| {
            view.my_role() != Role::Primary
                || view.is_mine(*slot)
                || view.importing(*slot).is_some()
        };
        let used = waiting.iter().filter(is_used).collect();
        plane.persistence.set_aside.keep_slots(&used);
    }
}

fn count_keys(plane: &DataPlane, slots: &SlotSet) -> u64 {
    let counts = slots.iter().map(|it| plane.keyspace.count_keys_in_slot(it));
    counts.sum::<usize>() as u64
}

/// Starts to set the dataset aside. [`Followup::SetAsideEnded`] reports the result.
///
/// # Errors
/// Returns the reason why no file can be written now.
///
/// [`Followup::SetAsideEnded`]: crate::data_plane::base::Followup::SetAsideEnded
pub(crate) fn set_aside(plane: &mut DataPlane, cause: Cause) -> Result<(), String> {
    let persistence = &mut plane.persistence;
    let to = (persistence.set_aside).begin(cause, &plane.env, &mut plane.outbox)?;
    if persistence.provenance.unloaded_keys > 0 {
        let from = rdb_path(&plane.env.config);
        let rename = DiskOperation::Rename { from, to };
        (plane.outbox).submit_disk_op(Lane::Snapshot, rename, DiskPurpose::SetAsideRename);
    } else {
        scheduler::want_snapshot(plane, Purpose::SetAside);
    }
    Ok(())
}

/// Records that the dataset no longer descends from its ancestry. An RDB file that was never loaded
/// is set aside, because the next save would replace it.
pub(crate) fn disown(plane: &mut DataPlane) {
    if plane.persistence.provenance.unloaded_keys > 0 {
        (plane.persistence.set_aside).rename_unloaded(&plane.env.config, &mut plane.outbox);
    }
    plane.persistence.provenance = Provenance::default();
}

/// Ages the writes of a cluster node by one cron period, if its shard is serving.
///
/// A primary that is cut off serves for up to one and a half node timeouts. If a successor lacks
/// older writes, it has been outdated for longer than the failure has lasted.
pub(crate) fn age_writes(plane: &mut DataPlane) {
    let (env, replication) = (&plane.env, &plane.replication);
    let is_serving = match &replication.upstream {
        Some(link) => {
            link.is_up()
                && env
                    .view
                    .my_primary()
                    .is_some_and(|it| !it.suspected && !it.failing)
        }
        None => replication.is_serving_primary(&plane.persistence),
    };
    if !is_serving
        || env.view.state() != ClusterState::Ok
        || replication.sync.as_ref().is_some_and(|it| it.commits_all())
        || plane.gate.is_closed()
    {
        return;
    }
    let period = env.config.cluster_node_timeout() * 2 + Duration::from_secs(1);
    let (own, changes) = (&mut plane.persistence.provenance, plane.persistence.dirty);
    let last_write = own.last_write();
    if let Some(offset) =
        own.settling
            .advance(env.settings.cron_period, period, changes, last_write)
    {
        settle(plane, offset);
    }
}

/// Settles all writes of a node that has been quarantined. A failing link may have kept more of them
/// from the replicas than an ordinary failover loses.
pub(crate) fn settle_all(plane: &mut DataPlane) {
    if !(plane.replication.sync.as_ref()).is_some_and(|sync| sync.commits_all()) {
        settle(plane, plane.persistence.provenance.last_write());
    }
}

fn settle(plane: &mut DataPlane, offset: ReplOffset) {
    if plane.persistence.provenance.settle(offset) {
        plane.persistence.aof.mark_settled(offset);
    }
}

/// Updates the provenance at the end of a call into the data plane.
#[inline]
pub(crate) fn track(plane: &mut DataPlane) {
    let (replication, own) = (&plane.replication, &mut plane.persistence.provenance);
    let lineage = &replication.lineage;
    let (history, last_write) = if let Some(upstream) = &replication.upstream {
        own.is_incomplete |= lineage.is_diverged();
        // A demoted node can have a new ID under which it has never served.
        let is_current = |it: &History| {
            upstream.is_up() || own.latest().is_some_and(|own| own.replid == it.replid)
        };
        let Some(history) = upstream.history().filter(is_current) else {
            return;
        };
        if !upstream.is_up() {
            return own.advance(history, own.last_write().max(upstream.link.last_write()));
        }
        (own.source, own.has_consent) = (upstream.node(), false);
        (history, upstream.link.last_write())
    } else if replication.is_serving_primary(&plane.persistence) {
        let own = &plane.persistence.provenance;
        if own.is_incomplete || own.unloaded_keys > 0 || lineage.is_discarded() {
            disown(plane);
        }
        let own = &mut plane.persistence.provenance;
        (own.source, own.has_consent) = (None, false);
        let history = plane.replication.primary.history();
        (history, history.offset)
    } else {
        return;
    };
    let (primary, own) = (
        &plane.replication.primary,
        &mut plane.persistence.provenance,
    );
    // The previous ID may have advanced in the call that replaced it.
    if let Some(latest) = own.latest().filter(|it| it.replid != history.replid)
        && let Some(next) = primary.second_offset()
        && primary.replid2() == latest.replid
    {
        let offset = ReplOffset(next.0.saturating_sub(1));
        own.advance(History { offset, ..latest }, offset);
    }
    own.advance(history, last_write);
    own.has_unplaced_writes = false;
    own.has_lost_aof = false;
    plane.persistence.set_aside.clear_resync();
}
