//! Computes the answer to each query of `Cluster` from the members and the slot owners.

use shoal_gossip::{NodeId, Peer, ReplicasError, SlotCounts, UnknownNode};

use super::Node;
use super::state::{ME, Member, slot_set};

pub fn check(node: &mut Node) {
    let who = node.draw.below(node.ids.len());
    check_member(node, who);
    let (gossip, state, ids) = (&node.gossip, &node.state, &node.ids);
    let me = state.get(ME);
    assert_eq!((gossip.my_role(), gossip.my_shard()), (me.role, me.shard));
    assert_eq!(
        gossip.my_primary().map(|it| it.id),
        me.primary.map(|it| ids[it])
    );
    assert_eq!(gossip.config_epoch().0, state.announced_epoch(ME));
    let is_sibling =
        |who, it: &Member| who != ME && me.primary.is_some() && it.primary == me.primary;
    assert_eq!(sorted(gossip.siblings()), select(node, is_sibling));

    let failing = |only_owners: bool| {
        let counts = |who| !only_owners || state.has_slots(who);
        let suspected = select(node, |who, it| it.is_suspected && counts(who));
        [
            suspected,
            select(node, |who, it| it.is_failed && counts(who)),
        ]
    };
    let [suspected, failed] = failing(false);
    assert!(gossip.suspected_ids().eq(&suspected) && gossip.failed_ids().eq(&failed));
    assert!(
        gossip
            .suspected_or_failed()
            .map(|it| &it.id)
            .eq(suspected.iter().chain(&failed))
    );
    assert!(
        gossip
            .suspected_or_failed_voters()
            .eq(&failing(true).concat())
    );
    assert_eq!(
        gossip.failure_digest() == 0,
        suspected.is_empty() && failed.is_empty()
    );

    let owners = || state.owners.iter().flatten();
    let counts = SlotCounts {
        assigned: owners().count(),
        ok: owners().filter(|it| state.is_alive(**it)).count(),
        suspected: owners().filter(|it| state.get(**it).is_suspected).count(),
        failed: owners().filter(|it| state.get(**it).is_failed).count(),
    };
    assert_eq!(
        (gossip.slot_counts(), gossip.size()),
        (counts, state.owners().len())
    );
    let digests = ids.iter().map(|id| gossip.slots_digest_of(id));
    assert_eq!(gossip.slots_digest(), digests.fold(0, |all, it| all ^ it));

    let voters = select(node, |who, _| is_voter(node, who)).len();
    let alive = select(node, |who, _| is_voter(node, who) && state.is_alive(who)).len();
    assert_eq!(gossip.quorum(), (voters + 2) / 2);
    assert_eq!(gossip.reaches_majority(), 2 * alive > voters);
}

fn check_member(node: &Node, who: usize) {
    let (gossip, state, id) = (&node.gossip, &node.state, &node.ids[who]);
    let slots = slot_set(state.slots_of(who));
    assert_eq!(gossip.slots_of(id), slots);
    assert_eq!(gossip.slot_count_of(id), slots.len());
    assert_eq!(gossip.slots_digest_of(id) == 0, slots.is_empty());
    assert_eq!(gossip.is_voter(id), is_voter(node, who));
    let found = gossip.expect_node(id.as_str()).map(|it| it.id);
    let replicas = gossip.replicas_of(id.as_str()).map(sorted);
    if !state.knows(who) {
        assert_eq!(found, Err(UnknownNode(id.to_string())));
        return assert_eq!(replicas, Err(ReplicasError::UnknownNode(id.to_string())));
    }
    assert_eq!(found, Ok(*id));
    let expected = state
        .is_primary(who)
        .then(|| select(node, |_, it| it.primary == Some(who)));
    assert_eq!(replicas, expected.ok_or(ReplicasError::NotPrimary));
    let (peer, line) = (node.peer(who), gossip.node_line(node.peer(who)));
    assert_eq!(
        (line.config_epoch.0, line.slots),
        (state.announced_epoch(who), slots)
    );
    assert_eq!(line.connected, who == ME || peer.outbound.is_some());
    assert_eq!(
        gossip.is_connected_to(peer),
        node.reachable().contains(&who)
    );
}

fn is_voter(node: &Node, who: usize) -> bool {
    let voters = node.gossip.authority().voters();
    voters.map_or(node.state.has_slots(who), |it| it.contains(&node.ids[who]))
}

/// Returns the sorted IDs of the members that match.
fn select(node: &Node, matches: impl Fn(usize, &Member) -> bool) -> Vec<NodeId> {
    let members = node.state.iter().filter(|(who, it)| matches(*who, it));
    sorted(members.map(|(who, _)| node.peer(who)))
}

fn sorted<'a>(peers: impl IntoIterator<Item = &'a Peer>) -> Vec<NodeId> {
    let mut ids = Vec::from_iter(peers.into_iter().map(|it| it.id));
    ids.sort_unstable();
    ids
}
