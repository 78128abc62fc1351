//! Builds the inputs of the failover state machines from the membership state.

use alloc::vec::Vec;
use core::cmp::Ordering;

use shoal_gossip::{Gossip, Liveness, Peer, VoteRequest};
use shoal_replication::{
    Candidate, ElectionContext, ManualFailoverContext, MigrationContext, PauseContext, PrimaryLink,
    PrimaryState, ReplicaHealth, Sibling, VoterContext,
};
use shoal_slots::{ClusterState, Instant, NodeId, ReplOffset};

use crate::voters::SyncTracker;

/// Collects the cluster state that a replica's election depends on. `manual` is whether a manual
/// failover may start.
///
/// The `failed_primaries` field of the result is empty. That list can be long, so the caller builds
/// it only if this replica's primary has failed.
pub(crate) fn election(
    gossip: &Gossip,
    link: PrimaryLink,
    offset: ReplOffset,
    manual: bool,
) -> ElectionContext {
    let primary = gossip.my_primary();
    let primary_failed = primary.is_some_and(|primary| primary.is_failed());
    // Voters ping replicas less often than primaries, so a sibling that fails together with its
    // primary is flagged FAIL later. Do not wait for it.
    let has_voters = gossip.authority().voters().is_some();
    let siblings = gossip.siblings().map(|sibling| Sibling {
        id: sibling.id,
        offset: relative_offset(gossip, sibling, offset),
        heard: sibling.repl_offset_at,
        failed: sibling.is_failed() || has_voters && sibling.is_suspected(),
        no_failover: sibling.nofailover,
    });
    ElectionContext {
        myself: gossip.my_id(),
        primary: primary.map(|primary| primary.id),
        failed_since: primary.and_then(|primary| match primary.liveness {
            Liveness::Failed { since } => since,
            Liveness::Alive | Liveness::Suspected => None,
        }),
        primary_failed,
        primary_has_slots: primary.is_some_and(|primary| gossip.slot_count_of(&primary.id) > 0),
        no_failover: gossip.config().replica_no_failover,
        manual,
        current_epoch: gossip.current_epoch(),
        quorum: gossip.quorum(),
        offset: ReplOffset(1),
        link: if gossip.has_foreign_data() {
            PrimaryLink::Never
        } else {
            link
        },
        siblings: siblings.collect(),
        failed_primaries: Vec::new(),
    }
}

/// Adapts an election to the shard's sync set, if it has one.
///
/// Only members run, however old their data is (rule S3). A resigned primary counts as failed.
pub(crate) fn restrict_to_sync_set(
    context: &mut ElectionContext,
    now: Instant,
    gossip: &Gossip,
    sync: &SyncTracker,
) {
    let Some(members) = sync.members() else {
        return;
    };
    context.link = if sync.is_member(gossip) {
        PrimaryLink::Up { last_io: now }
    } else {
        PrimaryLink::Never
    };
    for sibling in &mut context.siblings {
        sibling.no_failover |= !members.contains_key(&sibling.id);
    }
    if let Some(since) = sync.vacant_since().filter(|_| !context.primary_failed) {
        (context.primary_failed, context.failed_since) = (true, Some(since));
    }
}

/// Returns the offset by which a sibling is ranked against this replica, whose own is 1.
///
/// Elections rank by offset and then by node ID. This inserts `cluster-replica-priority` between
/// the two, followed by `replica-priority` if both replicas serve Sentinel clients.
fn relative_offset(gossip: &Gossip, sibling: &Peer, offset: ReplOffset) -> ReplOffset {
    let by_offset = sibling.repl_offset.cmp(&offset);
    let priority = gossip.config().replica_priority;
    let by_priority = priority.cmp(&sibling.replica_priority);
    let by_sentinel_priority = match (&gossip.myself().sentinel, &sibling.sentinel) {
        (Some(own), Some(other)) => own.priority.cmp(&other.priority),
        _ => Ordering::Equal,
    };
    ReplOffset(
        match by_offset.then(by_priority).then(by_sentinel_priority) {
            Ordering::Less => 0,
            Ordering::Equal => 1,
            Ordering::Greater => 2,
        },
    )
}

pub(crate) fn vote(gossip: &Gossip, request: &VoteRequest) -> VoterContext {
    let candidate = gossip.node(&request.from).map(|node| {
        let primary = node.primary.and_then(|primary| gossip.node(&primary));
        Candidate {
            is_replica: node.is_replica(),
            primary: primary.map(|primary| primary.id),
            primary_failed: primary.is_some_and(|primary| primary.is_failed()),
        }
    });
    let conflict = gossip.claim_conflict(&request.slots, request.config_epoch);
    let newer_owner = conflict.and_then(|slot| {
        let owner = gossip.node(&gossip.slot_owner(slot)?)?;
        Some((slot, owner.id, owner.config_epoch))
    });
    VoterContext {
        voting_primary: gossip.is_voter(&gossip.my_id()),
        current_epoch: gossip.current_epoch(),
        candidate,
        newer_owner,
    }
}

pub(crate) fn manual(gossip: &Gossip) -> ManualFailoverContext {
    let primary = gossip.my_primary();
    ManualFailoverContext {
        is_replica: gossip.myself().is_replica(),
        primary: primary.map(|primary| primary.id),
        primary_failed: primary.is_some_and(|primary| primary.is_failed()),
        primary_connected: primary.is_some_and(|primary| primary.outbound.is_some()),
    }
}

pub(crate) fn pause(gossip: &Gossip, from: &NodeId) -> PauseContext {
    let me = gossip.myself();
    PauseContext {
        is_primary: me.is_primary(),
        from_my_replica: me.replicas.contains(from),
    }
}

/// Collects the cluster state that determines whether this replica should migrate to a primary
/// without working replicas. `barrier` is `cluster-migration-barrier`.
pub(crate) fn migration(gossip: &Gossip, link: PrimaryLink, barrier: usize) -> MigrationContext {
    let replica = |id: &NodeId| {
        let replica = gossip.node(id)?;
        Some(ReplicaHealth {
            id: replica.id,
            failed: replica.is_failed(),
            suspected: replica.is_suspected(),
        })
    };
    let primaries = gossip
        .nodes()
        .filter(|node| node.is_primary() && !node.handshake);
    let primaries = primaries.map(|primary| PrimaryState {
        id: primary.id,
        failed: primary.is_failed(),
        has_slots: gossip.slot_count_of(&primary.id) > 0,
        migrate_to: primary.migrate_to,
        replicas: primary.replicas.iter().filter_map(replica).collect(),
    });
    MigrationContext {
        myself: gossip.my_id(),
        primary: gossip.my_primary().map(|primary| primary.id),
        cluster_ok: gossip.state() == ClusterState::Ok,
        allowed: gossip.config().allow_replica_migration,
        in_step: matches!(link, PrimaryLink::Up { .. }),
        barrier,
        primaries: primaries.collect(),
    }
}
