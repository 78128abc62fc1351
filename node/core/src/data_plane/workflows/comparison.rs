//! Compares the copies of a shard, and replaces a copy that differs from the majority.
//!
//! A copy that is replaced, or that may be the correct one, is always set aside first.

use core::time::Duration;

use shoal_config::options;
use shoal_replication::{
    ComparisonAnswer, ComparisonContext, ComparisonMessage, ComparisonStep, ManualKind, ReplicaKey,
};

use super::role::mark_diverged;
use super::send_failover_command;
use crate::data_plane::DataPlane;
use crate::data_plane::base::{DiskResult, LogLevel};
use crate::data_plane::clients::{client_of, replica_name};
use crate::data_plane::persistence::set_aside::{Cause, SetAside};
use crate::data_plane::replication::comparison::Difference;
use crate::data_plane::services::guard;

/// The time for which a standalone primary expects a disconnected replica to return.
const REPLICA_PATIENCE: Duration = Duration::from_secs(3600);

/// Takes the next step of a primary's comparison, if one is due.
pub(crate) fn advance_comparison(plane: &mut DataPlane) {
    let persistence = &mut plane.persistence;
    let is_disputed = persistence.provenance.is_disputed;
    (persistence.dispute_file).update(is_disputed, &plane.env.config, &mut plane.outbox);
    // The data must be that of the current offset.
    if plane.gate.is_closed() || plane.replication.stream.is_open() || plane.is_loading() {
        return;
    }
    if !plane.replication.is_serving_primary(&plane.persistence) {
        let difference = plane.replication.comparison.stop(is_disputed);
        if difference == Some(Difference::Primary) && plane.is_replica() {
            plane.replication.comparison.has_given_way = true;
            replace_copy(plane);
        }
        return;
    }
    let replicas = Vec::from_iter(plane.replication.primary.comparable_replicas());
    let interval = plane.env.config.read(options::REPL_COMPARE_INTERVAL);
    let is_running = plane.replication.comparison.protocol.is_running();
    let copies = if is_running { count_copies(plane) } else { 0 };
    let context = ComparisonContext::new(&replicas, copies, interval);
    let now = plane.outbox.now.instant;
    if !plane.env.settings.cluster_enabled {
        let connected = count_copies(plane) - 1;
        (plane.replication.comparison).note_replicas(connected, now, REPLICA_PATIENCE);
    }
    let comparison = &mut plane.replication.comparison;
    match comparison.advance(now, context, &plane.keyspace) {
        Some(ComparisonStep::Check(id)) => {
            let range = comparison.range();
            send(plane, &replicas, &ComparisonMessage::Check { id, range });
        }
        Some(ComparisonStep::Equal(equal)) if !is_conclusive(plane, equal.len() + 1, copies) => {}
        Some(ComparisonStep::Equal(equal)) => handle_equal_copies(plane, &equal),
        Some(_) if !is_vote_valid(plane) => dispute(plane, &replicas),
        Some(ComparisonStep::ReplicasDiffer(minority))
            if is_outvoted(plane, &replicas, &minority, copies) =>
        {
            outvote(plane, &minority);
        }
        Some(ComparisonStep::PrimaryDiffers(majority)) => give_way(plane, &replicas, &majority),
        Some(_) => dispute(plane, &replicas),
        None => {}
    }
}

/// Marks the loaded data as disputed if the `listing` of `dir` shows that it was before the restart.
pub(super) fn restore_dispute(plane: &mut DataPlane, listing: &DiskResult) {
    let file = &mut plane.persistence.dispute_file;
    if file.handle_list(listing, &plane.env.config) && plane.keyspace.total_keys() > 0 {
        plane.persistence.provenance.is_disputed = true;
        // It is no longer known which nodes have copied each other.
        plane.replication.comparison.stop(true);
    }
}

/// Returns the number of copies of this primary's shard, including those that are down.
fn count_copies(plane: &DataPlane) -> usize {
    let view = &plane.env.view;
    let nodes = view.nodes().iter();
    let listed = nodes.filter(|node| node.primary == Some(view.myself()));
    let attached = plane.replication.primary.replicas();
    // A change capture or a backup announces no port.
    1 + listed
        .count()
        .max(attached.filter(|info| info.port != 0).count())
}

/// Returns whether `equal` of all `copies` are enough to end a dispute, if there is one. The copies
/// that differ may only be disconnected.
fn is_conclusive(plane: &DataPlane, equal: usize, copies: usize) -> bool {
    let comparison = &plane.replication.comparison;
    match comparison.are_votes_independent(&plane.replication.primary) {
        true => comparison.difference.is_none() || 2 * equal > copies,
        false => equal >= copies,
    }
}

/// Returns whether a majority shows which copies are wrong. It does not if they may differ on purpose.
fn is_vote_valid(plane: &DataPlane) -> bool {
    let replication = &plane.replication;
    !replication.stream.has_unreplicated_writes
        && replication
            .comparison
            .are_votes_independent(&replication.primary)
}

/// Returns whether the equal copies are still a majority of all `copies` without those that may have
/// copied a wrong value from this primary.
fn is_outvoted(
    plane: &DataPlane,
    replicas: &[ReplicaKey],
    minority: &[ReplicaKey],
    copies: usize,
) -> bool {
    let names = |keys: &[ReplicaKey]| Vec::from_iter(keys.iter().map(|key| name_of(plane, *key)));
    let comparison = &plane.replication.comparison;
    let repeated = comparison.count_later_copies(&names(replicas), &names(minority));
    let equal = (replicas.len() + 1).saturating_sub(minority.len());
    2 * equal > copies + repeated
}

fn send(plane: &mut DataPlane, replicas: &[ReplicaKey], message: &ComparisonMessage) {
    plane.replication.primary.send_comparison(replicas, message);
}

fn handle_equal_copies(plane: &mut DataPlane, replicas: &[ReplicaKey]) {
    let (comparison, copies) = (&mut plane.replication.comparison, replicas.len() + 1);
    let level = match comparison.difference {
        Some(_) => LogLevel::Notice,
        None => LogLevel::Verbose,
    };
    comparison.note_equal(plane.outbox.now.instant, copies);
    let text = format!("Compared {copies} copies of the data. They are equal");
    plane.outbox.log(level, text);
    plane.persistence.provenance.is_disputed = false;
    send(plane, replicas, &ComparisonMessage::Equal);
}

/// Records a difference, and logs it unless the previous cycle had the same result.
fn report(plane: &mut DataPlane, difference: Difference, details: &str) {
    if plane.replication.comparison.difference.replace(difference) != Some(difference) {
        let text = format!("The copies of the data differ: {details}");
        plane.outbox.log(LogLevel::Warning, text);
    }
}

fn outvote(plane: &mut DataPlane, minority: &[ReplicaKey]) {
    let names = Vec::from_iter(minority.iter().map(|replica| name_of(plane, *replica)));
    let details = format!("the majority is equal, unlike {}", names.join(", "));
    report(plane, Difference::Replica, &details);
    send(plane, minority, &ComparisonMessage::Outvoted);
}

fn dispute(plane: &mut DataPlane, replicas: &[ReplicaKey]) {
    report(
        plane,
        Difference::Tie,
        "it is unknown which is correct, so all are kept",
    );
    mark_disputed(plane, replicas);
}

/// Keeps a full resync from discarding any version of the data.
fn mark_disputed(plane: &mut DataPlane, replicas: &[ReplicaKey]) {
    plane.persistence.provenance.is_disputed = true;
    let full_resyncs = plane.replication.primary.stats().full;
    (plane.replication.comparison.full_resyncs_at_dispute).get_or_insert(full_resyncs);
    send(plane, replicas, &ComparisonMessage::Disputed);
}

/// Asks a replica of the `majority` to take over from a managed primary.
fn give_way(plane: &mut DataPlane, replicas: &[ReplicaKey], majority: &[ReplicaKey]) {
    report(
        plane,
        Difference::Primary,
        "the majority is equal, unlike this primary",
    );
    mark_disputed(plane, replicas);
    // A difference that recurs on every primary must not cause an endless series of failovers.
    if plane.clients.management.is_none() || plane.replication.comparison.has_given_way {
        return;
    }
    let primary = &plane.replication.primary;
    let candidates = majority
        .iter()
        .filter(|replica| !primary.declines_failover(**replica))
        .filter_map(|replica| Some((*replica, primary.replica(*replica)?.node_id?)));
    // A quarantined replica is the last choice, because the voters would replace it too.
    let view = &plane.env.view;
    let successor =
        candidates.min_by_key(|(_, id)| view.find(id).is_some_and(|(_, node)| node.failing));
    if let Some((replica, id)) = successor {
        let name = name_of(plane, replica);
        let (stream, primary) = (
            &mut plane.replication.stream,
            &mut plane.replication.primary,
        );
        send_failover_command(
            id,
            ManualKind::Plain,
            &name,
            stream,
            primary,
            &mut plane.outbox,
        );
    }
}

fn name_of(plane: &DataPlane, replica: ReplicaKey) -> String {
    replica_name(
        &plane.replication.primary,
        &plane.clients,
        client_of(replica),
    )
}

/// Handles the message at which this replica's stream has stopped. Returns `false` if there is none.
pub(super) fn handle_message(plane: &mut DataPlane) -> bool {
    let upstream = plane.replication.upstream.as_mut();
    let Some(message) = upstream.and_then(|upstream| upstream.link.poll_comparison()) else {
        return false;
    };
    match message {
        ComparisonMessage::Check { id, range } => {
            let is_exact = !plane.env.settings.replica_changes_data()
                && !plane.replication.data_may_differ()
                && !plane.replication.lineage.is_diverged();
            let digest = is_exact.then(|| plane.keyspace.digest_range(&range));
            if let Some(upstream) = &mut plane.replication.upstream {
                let answer = ComparisonAnswer::new(id, digest.flatten());
                upstream.link.answer_comparison(answer);
            }
        }
        ComparisonMessage::Equal => plane.persistence.provenance.is_disputed = false,
        ComparisonMessage::Disputed => plane.persistence.provenance.is_disputed = true,
        ComparisonMessage::Outvoted => replace_copy(plane),
        _ => {}
    }
    true
}

/// Makes this replica set its data aside, and copy its primary's.
fn replace_copy(plane: &mut DataPlane) {
    plane.persistence.provenance.is_disputed = true;
    if SetAside::is_enabled(&plane.env.config) {
        // After a failure, the node keeps replicating, and the next cycle outvotes it again.
        let _ = guard::set_aside(plane, Cause::Outvoted);
    } else {
        discard_copy(plane);
    }
}

/// Starts the full resync of an outvoted replica, which no longer needs its data.
pub(super) fn discard_copy(plane: &mut DataPlane) {
    if plane.is_replica() && core::mem::take(&mut plane.persistence.provenance.is_disputed) {
        mark_diverged(
            plane,
            "the data differs from that of the majority of its copies",
        );
    }
}
