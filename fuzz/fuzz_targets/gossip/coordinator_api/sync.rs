//! Sync sets: what the data plane sees of them, and whom they let take over.

use std::time::Duration;

use shoal_coordinator::shoal_replication::{ShardState, SyncRequest};
use shoal_coordinator::{ClusterOption, Command, ManualKind, RequestError};
use shoal_gossip::SetSlot;
use shoal_slots::{ClusterState, Incarnation, SyncMode};

use super::cluster::{Cluster, slot, slot_set};
use super::draw::Draw;
use super::members::{NODE_TIMEOUT, id};
use super::{SIZE, voters};

const INCARNATION: Incarnation = Incarnation(7);

fn set(cluster: &mut Cluster, option: ClusterOption) {
    assert_eq!(
        cluster.request(1, |it, now| it.set_cluster_option(now, option)),
        Ok(())
    );
}

fn shard(cluster: &Cluster, node: usize) -> &ShardState {
    cluster.nodes[node]
        .coordinator
        .sync_view()
        .unwrap()
        .shard
        .as_ref()
        .unwrap()
}

/// Makes a request of the data plane of node 0, for a revision that is `age` revisions old.
fn request(cluster: &mut Cluster, age: u64, request: SyncRequest) {
    let revision = shard(cluster, 0).revision - age;
    cluster.call(0, |it, now| it.handle_sync_request(now, revision, request));
    cluster.deliver_all();
}

/// Turns synchronous replication on, and makes node 0 and `replicas` the sync set of their shard.
fn enable(cluster: &mut Cluster, mode: SyncMode, minimum: u8, replicas: &[usize]) {
    set(cluster, ClusterOption::MinSyncReplicas(minimum));
    set(cluster, ClusterOption::SyncReplication(mode));
    (0..SIZE)
        .for_each(|node| cluster.call(node, |it, now| it.set_incarnation(now, Some(INCARNATION))));
    let members = || {
        replicas
            .iter()
            .chain(&[0])
            .map(|it| (id(*it), INCARNATION))
            .collect()
    };
    request(cluster, 1, SyncRequest::SetMembers(members()));
    assert!(shard(cluster, 3).members.is_empty());
    request(cluster, 0, SyncRequest::SetMembers(members()));
    let state = shard(cluster, 3);
    assert_eq!(
        (&state.members, state.min_replicas),
        (&members(), minimum.into())
    );
}

/// Only a member with its registered incarnation takes over, unless an operator accepts the loss.
pub fn members(cluster: &mut Cluster, draw: &mut Draw) {
    assert_eq!(
        cluster.request(3, |it, now| it.fail_over_unclean(now)),
        Err(RequestError::SyncIsOff)
    );
    let (member, lease, target) = (draw.pick(&[3, 4]), draw.pick(&[0, 50]), id(2));
    enable(
        cluster,
        draw.pick(&[SyncMode::Yes, SyncMode::OptIn]),
        1,
        &[member],
    );
    set(cluster, ClusterOption::SyncReadLease(lease));
    let state = shard(cluster, member);
    assert_eq!(
        [state.read_lease, state.longest_lease],
        [Duration::from_millis(lease.into()); 2]
    );
    let command = Command::SetSlot {
        slot: slot(4),
        action: SetSlot::Migrating(target.as_str()),
    };
    assert_eq!(
        cluster.submit(1, command),
        Err(RequestError::KeyByKeyMigration)
    );
    let (outsider, failover) = (7 - member, Command::Failover(ManualKind::Force));
    assert_eq!(
        cluster.submit(outsider, failover),
        Err(RequestError::NotInSyncSet)
    );
    match draw.below(4) {
        0 => return fence(cluster, draw.flag()),
        1 => {
            let results = [1, 2, 0].map(|it| voters::remove(cluster, 0, it));
            return assert_eq!(
                results,
                [Ok(()), Ok(()), Err(RequestError::SyncNeedsVoters)]
            );
        }
        _ => {}
    }

    let has_restarted = draw.flag();
    if has_restarted {
        cluster.call(member, |it, now| {
            it.set_incarnation(now, Some(Incarnation(8)))
        });
    }
    request(cluster, 0, SyncRequest::Resign);
    assert!(cluster.nodes[outsider].coordinator.is_shard_vacant());
    assert_eq!(cluster.gossip(0).state(), ClusterState::Fail);
    cluster.run(8);
    assert_eq!(
        cluster.owner(0),
        Some(if has_restarted { 0 } else { member })
    );
    assert_eq!(
        cluster.request(outsider, |it, now| it.fail_over_unclean(now)),
        Ok(())
    );
    assert_eq!(cluster.owner(0), Some(outsider));
    assert!(shard(cluster, 0).members.keys().eq([&id(outsider)]));
    assert_eq!(cluster.gossip(0).state(), ClusterState::Ok);
}

/// An import fails if its source has been fenced since it began.
fn fence(cluster: &mut Cluster, is_fenced: bool) {
    let version = cluster.nodes[0]
        .coordinator
        .sync_view()
        .unwrap()
        .record_version;
    if is_fenced {
        assert_eq!(
            cluster.request(1, |it, now| Ok(it.fence(now).unwrap())),
            Ok(())
        );
    }
    let (slots, deadline) = (slot_set([5]), cluster.now + NODE_TIMEOUT);
    let result = cluster.request(0, |it, now| {
        it.take_import_since(now, (&slots, id(1)), version, deadline)
    });
    assert_eq!(
        result.err(),
        is_fenced.then_some(RequestError::SourceFenced)
    );
    assert_eq!(cluster.owner(5), Some(is_fenced.into()));
}
