//! The behavior of `Agreement` on a reliable network.

use shoal_record::{Change, Epoch, Key, Message, Phase, Slot, SlotSet};

use crate::network::{A, B, C, D, Network, first_record, id, shard_id, token};

fn promote(from: usize, to: usize) -> Change {
    let (from, to) = (id(from), id(to));
    Change::Promote { from, to }
}

fn slots(range: core::ops::Range<u16>) -> Box<SlotSet> {
    Box::new(range.filter_map(Slot::new).collect())
}

#[test]
fn promotion_without_the_old_leader_takes_two_round_trips() {
    let mut network = Network::enabled(3, &[A, B, C]);
    network.down = vec![A];
    network.log.clear();
    network.commit(B, B, promote(A, B));
    assert_eq!(network.record(C).shards()[&id(B)].epoch, Epoch(2));
    let is_reply = |it: &&Message| matches!(it, Message::Vote { .. } | Message::Stored { .. });
    assert_eq!(network.log.iter().filter(is_reply).count(), 2);
}

#[test]
fn minority_commits_nothing_until_a_retry_reaches_a_majority() {
    let mut network = Network::enabled(3, &[A, B, C]);
    network.down = vec![B, C];
    network.commit(A, A, Change::Disable);
    assert_eq!(network.record(A).phase(), Phase::Enabled);
    network.down = vec![C];
    network.restart(A);
    assert!(network.nodes[A].needs_retry());
    network.nodes[A].retry();
    network.run();
    assert!(network.nodes[B].record().is_none() && !network.nodes[A].needs_retry());
}

#[test]
fn heartbeat_in_either_direction_updates_a_lagging_node() {
    for (from, to) in [(A, C), (C, A)] {
        let mut network = Network::enabled(3, &[A]);
        network.down = vec![C];
        network.commit(B, A, promote(A, B));
        network.down.clear();
        let status = network.nodes[from].status();
        network.nodes[to].handle_heartbeat(id(from), Some(status));
        network.run();
        assert_eq!(network.record(C), network.record(A));
    }
}

#[test]
fn undecided_proposal_survives_a_restart_and_blocks_other_keys() {
    let mut network = Network::enabled(3, &[A]);
    network.down = vec![A];
    network.commit(B, A, promote(A, B));
    network.restart(B);
    let key = Key::Shard(id(A));
    assert_eq!(network.nodes[B].undecided(), Some(key));
    assert!(!network.nodes[B].propose(id(A), Epoch(0), Change::Disable));
    network.down.clear();
    network.commit(B, A, Change::Touch(key));
    assert_eq!(network.nodes[B].undecided(), None);
}

#[test]
fn replayed_proposal_does_not_apply_after_its_entry_is_removed() {
    let mut network = Network::enabled(2, &[A]);
    let unassign = |from, slots| Change::Unassign { from, slots };
    network.commit(A, A, unassign(id(A), slots(0..10)));
    network.log.clear();
    let assign = Change::Assign {
        to: id(B),
        shard: shard_id(B),
        slots: slots(0..10),
    };
    network.commit(B, A, assign);
    let proposal = network.log[0].clone();
    network.commit(B, A, unassign(id(B), slots(0..10)));
    network.nodes[A].handle_message(id(B), proposal, |_| true);
    network.run();
    assert_eq!(network.record(A).owner(Slot::new(0).unwrap()), None);
}

#[test]
fn concurrent_promotions_in_different_shards_both_commit() {
    let mut network = Network::enabled(4, &[A, B, C]);
    let change = Change::Move {
        from: id(A),
        to: id(B),
        shard: shard_id(B),
        slots: slots(0..10),
    };
    network.commit(B, A, change);
    network.nodes[C].propose(id(A), Epoch(0), promote(A, C));
    network.commit(D, A, promote(B, D));
    assert!(network.record(A).shards().keys().eq(&[id(C), id(D)]));
}

#[test]
fn new_epoch_exceeds_the_epoch_of_the_proposer() {
    let mut network = Network::enabled(2, &[A]);
    network.nodes[B].propose(id(A), Epoch(40), promote(A, B));
    network.run();
    assert_eq!(network.record(A).shards()[&id(B)].epoch, Epoch(41));
}

#[test]
fn leader_does_not_remove_itself() {
    let mut network = Network::enabled(2, &[A, B]);
    network.commit(A, A, Change::RemoveVoter(id(A)));
    assert_eq!(network.record(A).voters().len(), 2);
    network.commit(A, B, Change::RemoveVoter(id(A)));
    assert!(network.record(A).voters().keys().eq(&[id(B)]));
}

#[test]
fn abandoned_record_is_replaced_only_on_the_nodes_that_abandoned_it() {
    let mut network = Network::enabled(3, &[A, B, C]);
    let old = network.record(C).id();
    assert!(network.nodes[A].abandon() && network.nodes[B].abandon());
    let record = first_record(&network.nodes[A], 2, &[A, B], (A, Epoch(1)));
    assert!(network.nodes[A].found(record));
    network.run();
    network.commit(A, A, Change::Enable);
    assert!(network.record(B).id() > old && network.record(B).phase() == Phase::Enabled);
    assert_eq!(network.record(C).id(), old);
}

#[test]
fn second_reset_of_one_record_prevails_only_with_the_same_voters() {
    for (voter, prevails) in [(A, true), (B, false)] {
        let mut network = Network::enabled(3, &[A, B, C]);
        for (node, voter, unix_secs) in [(A, A, 1), (B, voter, 1 << 30)] {
            let voters = [(id(voter), token(voter))].into();
            assert_eq!(network.nodes[node].reset(voters, &[], unix_secs), Ok(true));
        }
        let [first, second] = [A, B].map(|node| network.record(node).id());
        network.run();
        assert_eq!(
            network.record(A).id(),
            if prevails { second } else { first }
        );
        assert_eq!(network.record(B).id(), second);
    }
}
