//! The changes that concern sync sets, and their encoding.

use std::collections::BTreeMap;

use shoal_record::shoal_slots::{Incarnation, SyncMode, SyncOptions};
use shoal_record::{Agreement, Change, DecodeError, Epoch, InvalidRecord, Key, Message, NodeId};
use shoal_record::{Slot, SlotSet, State, SyncEntry, Token};

use crate::network::{A, B, C, D, Network, first_record, id, shard_id};

const ON: SyncOptions = SyncOptions::new(SyncMode::Yes, 1);

const fn incarnation(node: usize) -> Incarnation {
    Incarnation(100 + node as u64)
}

fn members(nodes: &[usize]) -> BTreeMap<NodeId, Incarnation> {
    nodes.iter().map(|it| (id(*it), incarnation(*it))).collect()
}

fn slots(range: core::ops::Range<u16>) -> Box<SlotSet> {
    Box::new(range.filter_map(Slot::new).collect())
}

fn set_members(primary: usize, nodes: &[usize]) -> Change {
    let (primary, members) = (id(primary), members(nodes));
    Change::SetSyncSet { primary, members }
}

fn promote(from: usize, to: usize) -> Change {
    let (from, to) = (id(from), id(to));
    Change::Promote { from, to }
}

fn promote_member(from: usize, to: usize, incarnation: Incarnation) -> Change {
    Change::PromoteMember {
        from: id(from),
        to: id(to),
        incarnation,
    }
}

fn promote_unclean(from: usize, to: usize) -> Change {
    Change::PromoteUnclean {
        from: id(from),
        to: id(to),
        incarnation: incarnation(to),
    }
}

fn move_slots(from: usize, to: usize, slots: Box<SlotSet>) -> Change {
    Change::Move {
        from: id(from),
        to: id(to),
        shard: shard_id(to),
        slots,
    }
}

fn create_shard(from: Option<usize>, to: usize, slots: Box<SlotSet>) -> Change {
    Change::CreateShard {
        from: from.map(id),
        to: id(to),
        shard: shard_id(to),
        slots,
        members: members(&[to, D]),
    }
}

impl Network {
    /// Returns four nodes with one voter, in which A has all slots and the sync set A, B.
    fn with_sync_set() -> Self {
        let mut network = Self::enabled(4, &[A]);
        assert!(network.applies(Change::SetSyncOptions(ON)));
        assert!(network.applies(set_members(A, &[A, B])));
        network
    }

    /// Proposes `change`, and returns whether it changes the record.
    fn applies(&mut self, change: Change) -> bool {
        let (before, key) = (self.record(A).stamp(), change.key());
        self.commit(D, A, change);
        let is_applied = self.record(A).stamp() != before;
        if !is_applied {
            self.commit(D, A, Change::Touch(key));
        }
        is_applied
    }

    fn entry(&self, primary: usize) -> SyncEntry {
        self.record(A).sync_entry(&id(primary)).unwrap().clone()
    }
}

#[test]
fn turning_on_gives_each_shard_an_empty_set_and_an_unused_epoch() {
    let mut network = Network::enabled(4, &[A]);
    assert!(network.applies(move_slots(A, C, slots(0..10))));
    assert!(!network.applies(set_members(A, &[A])));
    let mut epochs = Vec::new();
    for _ in 0..2 {
        assert!(network.applies(Change::SetSyncOptions(ON)));
        assert!(network.entry(A).members.is_empty() && network.entry(C).members.is_empty());
        epochs.extend([network.entry(A).epoch, network.entry(C).epoch]);
        assert!(network.applies(set_members(A, &[A, B])));
        assert!(network.applies(Change::SetSyncOptions(SyncOptions::default())));
        assert_eq!(network.record(A).sync_entry(&id(A)), None);
    }
    assert_eq!(epochs, [3, 4, 5, 6].map(Epoch));
}

#[test]
fn seeded_options_take_effect_when_the_record_is_enabled() {
    let mut node = Agreement::new(id(A), State::new(Token(0)));
    node.found(first_record(&node, 1, &[A], (A, Epoch(1))).with_sync_options(ON));
    assert!(!node.record().unwrap().has_sync_sets());
    node.propose(id(A), Epoch(0), Change::Enable);
    assert!(node.record().unwrap().sync_entry(&id(A)).is_some());
}

#[test]
fn other_options_and_slot_moves_keep_the_set_and_the_primary_epoch() {
    let mut network = Network::with_sync_set();
    let before = network.entry(A);
    let options = SyncOptions::new(SyncMode::OptIn, 0);
    assert!(network.applies(Change::SetSyncOptions(options)));
    assert!(network.applies(move_slots(A, C, slots(0..10))));
    assert!(network.applies(move_slots(C, A, slots(0..5))));
    assert_eq!(network.entry(A), before);
}

#[test]
fn record_with_sync_sets_cannot_be_disabled() {
    assert!(!Network::with_sync_set().applies(Change::Disable));
}

#[test]
fn set_must_include_a_primary_that_has_not_resigned() {
    let mut network = Network::with_sync_set();
    assert!(!network.applies(set_members(A, &[B, C])));
    assert!(!network.applies(set_members(B, &[B, C])));
    assert!(network.applies(Change::Resign(id(A))) && network.entry(A).is_vacant);
    assert!(!network.applies(set_members(A, &[A])));
}

/// Rule S3.
#[test]
fn promotion_needs_a_member_with_its_incarnation() {
    let mut network = Network::with_sync_set();
    assert!(!network.applies(promote(A, B)));
    assert!(!network.applies(promote_member(A, C, incarnation(C))));
    assert!(!network.applies(promote_member(A, B, Incarnation(0))));
    assert!(network.applies(promote_member(A, B, incarnation(B))));
}

#[test]
fn promotion_keeps_the_members_raises_the_epoch_and_ends_a_vacancy() {
    for to in [A, B] {
        let mut network = Network::with_sync_set();
        assert!(network.applies(Change::Resign(id(A))));
        let before = network.entry(A);
        assert!(network.applies(promote_member(A, to, incarnation(to))));
        let after = network.entry(to);
        assert_eq!(after.members, before.members);
        assert!(after.epoch > before.epoch && !after.is_vacant);
        assert_eq!(after.fenced_version, network.record(A).stamp().version);
    }
}

#[test]
fn shard_with_an_empty_set_accepts_any_replica() {
    let mut network = Network::enabled(4, &[A]);
    assert!(network.applies(Change::SetSyncOptions(ON)));
    assert!(network.applies(promote(A, C)) && network.entry(C).members.is_empty());
}

#[test]
fn unclean_promotion_leaves_one_member_and_needs_a_node_without_slots() {
    let mut network = Network::with_sync_set();
    assert!(network.applies(move_slots(A, D, slots(0..10))));
    assert!(!network.applies(promote_unclean(A, D)));
    assert!(network.applies(promote_unclean(A, C)));
    assert_eq!(network.entry(C).members, members(&[C]));
}

#[test]
fn concurrent_removal_and_promotion_exclude_each_other() {
    for first in [B, C] {
        let mut network = Network::with_sync_set();
        network.down = vec![A];
        network.log.clear();
        network.commit(B, A, promote_member(A, B, incarnation(B)));
        network.commit(C, A, set_members(A, &[A]));
        let mut proposals = network.log.clone();
        proposals.rotate_left(first - B);
        for proposal in proposals {
            network.nodes[A].handle_message(id(B), proposal, |_| true);
        }
        let (primary, set): (_, &[_]) = if first == B { (B, &[A, B]) } else { (A, &[A]) };
        assert_eq!(network.entry(primary).members, members(set));
    }
}

#[test]
fn fence_records_its_version_and_keeps_the_primary_epoch() {
    let mut network = Network::with_sync_set();
    let (primary, epoch) = (id(A), network.entry(A).epoch);
    assert!(network.applies(Change::Fence { primary, nonce: 5 }));
    let (entry, version) = (network.entry(A), network.record(A).stamp().version);
    assert_eq!((entry.epoch, entry.fenced_version), (epoch, version));
}

#[test]
fn new_shard_starts_with_its_set_and_needs_available_slots() {
    let mut network = Network::with_sync_set();
    assert!(!network.applies(create_shard(None, C, slots(0..10))));
    assert!(network.applies(create_shard(Some(A), C, slots(0..10))));
    assert_eq!(network.entry(C).members, members(&[C, D]));
    assert_eq!(network.record(A).owner(Slot::new(0).unwrap()), Some(id(C)));
    assert!(!network.applies(create_shard(Some(A), C, slots(10..20))));
}

#[test]
fn new_shard_whose_set_lacks_its_primary_is_refused() {
    let with_members = |nodes| Change::CreateShard {
        from: Some(id(A)),
        to: id(C),
        shard: shard_id(C),
        slots: slots(0..10),
        members: members(nodes),
    };
    let mut network = Network::with_sync_set();
    assert!(!network.applies(with_members(&[D])));
    assert!(network.applies(with_members(&[])));
}

#[test]
fn delayed_new_shard_does_not_apply_after_its_target_is_touched() {
    let mut network = Network::with_sync_set();
    network.down = vec![A];
    network.commit(C, A, create_shard(Some(A), C, slots(0..10)));
    let delayed = network.log.pop().unwrap();
    network.down.clear();
    assert!(network.applies(Change::Touch(Key::Shard(id(C)))));
    network.nodes[A].handle_message(id(C), delayed, |_| true);
    assert_eq!(network.record(A).sync_entry(&id(C)), None);
}

/// Returns a network that has committed every kind of change that concerns sync sets.
fn after_every_change() -> Network {
    let mut network = Network::with_sync_set();
    assert!(network.applies(create_shard(Some(A), C, slots(0..10))));
    assert!(network.applies(promote_member(A, B, incarnation(B))));
    assert!(network.applies(promote_unclean(C, D)));
    assert!(network.applies(Change::Resign(id(D))));
    network
}

#[test]
fn messages_in_format_2_round_trip_and_truncated_ones_are_rejected() {
    let mut log = after_every_change().log;
    for message in log.split_off(Network::enabled(4, &[A]).log.len()) {
        let bytes = message.encode();
        assert_eq!((bytes[0], Message::decode(&bytes)), (2, Ok(message)));
        for len in 0..bytes.len() {
            assert_eq!(Message::decode(&bytes[..len]), Err(DecodeError::Truncated));
        }
    }
}

#[test]
fn state_returns_to_format_1_with_the_default_options() {
    let mut network = after_every_change();
    let min_only = SyncOptions::new(SyncMode::No, 2);
    for (options, format) in [(min_only, 2), (SyncOptions::default(), 1)] {
        assert!(network.applies(Change::SetSyncOptions(options)));
        let state = network.nodes[B].state();
        let bytes = state.encode();
        assert_eq!(
            (bytes[0], State::decode(&bytes).as_ref()),
            (format, Ok(state))
        );
    }
}

/// A release without synchronous replication wrote this file.
#[test]
fn state_in_format_1_is_written_unchanged() {
    let stored = include_bytes!("../data/state-1.bin");
    assert_eq!(State::decode(stored).unwrap().encode(), stored[..]);
}

/// Every later release must be able to read this file.
#[test]
fn state_in_format_2_is_readable() {
    let state = State::decode(include_bytes!("../data/state-2.bin")).unwrap();
    let node = Agreement::new(id(B), state);
    let record = node.record().unwrap();
    assert_eq!(record.sync_options(), ON);
    let entry = |primary| {
        let it = record.sync_entry(&id(primary)).unwrap();
        (
            it.epoch,
            it.members.clone(),
            it.is_vacant,
            it.fenced_version,
        )
    };
    assert_eq!(entry(B), (Epoch(4), members(&[A, B]), false, 5));
    assert_eq!(entry(D), (Epoch(5), members(&[D]), true, 6));
}

#[test]
fn sync_entry_that_is_newer_than_its_record_is_rejected() {
    let record = Network::with_sync_set().nodes[A].record().unwrap().clone();
    let bytes = Message::Commit(record).encode();
    // The message ends with the entry: the epoch, two members, a boolean and the fenced version.
    let (version, epoch) = (8, 8 + 1 + (4 + 2 * 48) + 8);
    for distance in [version, epoch] {
        let mut changed = bytes.to_vec();
        changed[bytes.len() - distance] = 1;
        let error = DecodeError::Record(InvalidRecord::NewerEntry);
        assert_eq!(Message::decode(&changed), Err(error));
    }
}
