//! The agreement on the cluster record among five nodes, with proposals, message faults, restarts
//! and lost state.
//!
//! Committed versions must never conflict, and no slot may have two primaries in one epoch. With
//! synchronous replication, a primary epoch has one primary, which is in any registered sync set.
//! Once a corrupted message has been delivered, the nodes must only not panic and keep a readable
//! state.

#![no_main]

use std::collections::BTreeMap;
use std::sync::Arc;

use libfuzzer_sys::arbitrary::{self, Arbitrary};
use libfuzzer_sys::fuzz_target;
use shoal_record::shoal_slots::{Incarnation, SyncMode, SyncOptions};
use shoal_record::{Agreement, Bytes, Change, Epoch, Message, NodeId, Output, Record, RecordId};
use shoal_record::{Shard, ShardId, Slot, SlotSet, State, Token};

const NODES: u8 = 5;
const SLOTS: u8 = 4;
const MAX_IN_FLIGHT: usize = 256;

#[derive(Arbitrary, Debug)]
enum Step {
    /// Delivers this many of the oldest messages.
    Run(u8),
    /// Delivers a message, and keeps it for another delivery.
    Duplicate(u8),
    Drop(u8),
    /// Delivers a message with one byte changed.
    Corrupt {
        message: u8,
        at: u16,
        mask: u8,
    },
    Heartbeat {
        from: u8,
        to: u8,
    },
    Propose {
        node: u8,
        via: u8,
        kind: u8,
        other: u8,
    },
    Retry(u8),
    Restart {
        node: u8,
        loses_state: bool,
    },
}

fn id(node: u8) -> NodeId {
    NodeId::parse(&[b'a' + node % NODES; 40]).unwrap()
}

fn shard(node: u8) -> ShardId {
    ShardId::parse(id(node).as_bytes()).unwrap()
}

fn slot(number: u8) -> Slot {
    Slot::new((number % SLOTS).into()).unwrap()
}

#[derive(Default)]
struct Cluster {
    /// Each node and its stored state.
    nodes: BTreeMap<NodeId, (Agreement, Bytes)>,
    in_flight: Vec<(NodeId, NodeId, Bytes)>,
    committed: BTreeMap<(RecordId, u64), Arc<Record>>,
    owners: BTreeMap<(Slot, Epoch), NodeId>,
    primaries: BTreeMap<Epoch, NodeId>,
    next_token: u64,
    is_corrupted: bool,
}

impl Cluster {
    /// Returns a cluster with three voters, in which node 0 owns all slots. With
    /// `has_sync_set`, nodes 0 and 1 form its sync set.
    fn new(has_sync_set: bool) -> Self {
        let mut cluster = Self::default();
        (0..NODES).for_each(|node| cluster.restart(node, true));
        let voters = (0..3).map(|node| (id(node), cluster.node(node).status().token));
        let voters = voters.collect();
        let first = Shard::new(shard(0), Epoch(1), (0..SLOTS).map(slot).collect());
        let (members, shards) = ((0..NODES).map(id).collect(), [(id(0), first)].into());
        let record = Record::new(cluster.node(0).next_id(0), members, voters, shards).unwrap();
        cluster.node(0).found(record);
        cluster.execute(&Step::Run(u8::MAX));
        assert!(cluster.node(0).propose(id(0), Epoch(1), Change::Enable));
        cluster.execute(&Step::Run(u8::MAX));
        if has_sync_set {
            let (primary, options) = (id(0), SyncOptions::new(SyncMode::Yes, 1));
            let members = [(primary, Incarnation(0)), (id(1), Incarnation(0))].into();
            let register = Change::SetSyncSet { primary, members };
            for change in [Change::SetSyncOptions(options), register] {
                assert!(cluster.node(0).propose(primary, Epoch(1), change));
                cluster.execute(&Step::Run(u8::MAX));
            }
        }
        cluster
    }

    fn node(&mut self, node: u8) -> &mut Agreement {
        &mut self.nodes.get_mut(&id(node)).unwrap().0
    }

    fn restart(&mut self, node: u8, loses_state: bool) {
        self.next_token += 1;
        let stored = self.nodes.remove(&id(node)).filter(|_| !loses_state);
        let new = || State::new(Token(self.next_token)).encode();
        let disk = stored.map_or_else(new, |(_, disk)| disk);
        let agreement = Agreement::new(id(node), State::decode(&disk).unwrap());
        self.nodes.insert(id(node), (agreement, disk));
    }

    fn execute(&mut self, step: &Step) {
        self.drain();
        let index = |at: u8| usize::from(at).checked_rem(self.in_flight.len());
        match *step {
            Step::Run(count) => {
                for _ in 0..count {
                    if !self.in_flight.is_empty() {
                        let (from, to, bytes) = self.in_flight.remove(0);
                        self.deliver(from, to, &bytes);
                    }
                }
            }
            Step::Duplicate(at) => {
                if let Some((from, to, bytes)) = index(at).map(|at| self.in_flight[at].clone()) {
                    self.deliver(from, to, &bytes);
                }
            }
            Step::Drop(at) => drop(index(at).map(|at| self.in_flight.remove(at))),
            Step::Corrupt { message, at, mask } => {
                if let Some((from, to, bytes)) = index(message).map(|it| self.in_flight.remove(it))
                {
                    let mut changed = bytes.to_vec();
                    changed[usize::from(at) % bytes.len()] ^= mask;
                    self.is_corrupted |= mask != 0 && Message::decode(&changed).is_ok();
                    self.deliver(from, to, &changed);
                }
            }
            Step::Heartbeat { from, to } if id(from) != id(to) => {
                let status = Some(self.node(from).status()).filter(|status| status.is_active);
                self.node(to).handle_heartbeat(id(from), status);
            }
            Step::Heartbeat { .. } => {}
            Step::Propose {
                node,
                via,
                kind,
                other,
            } => {
                if let Some(change) = self.change(node, kind, other) {
                    self.node(node).propose(id(via), Epoch(0), change);
                }
            }
            Step::Retry(node) => self.node(node).retry(),
            Step::Restart { node, loses_state } => self.restart(node, loses_state),
        }
    }

    fn change(&mut self, node: u8, kind: u8, other: u8) -> Option<Change> {
        let (to, shard) = (id(node), shard(node));
        let slots = Box::new(SlotSet::from_iter([slot(other)]));
        let owner = self.node(node).record()?.owner(slot(other));
        let incarnation = Incarnation((other / SLOTS % 2).into());
        let members = |primary| [(primary, incarnation), (id(other), incarnation)].into();
        Some(match (kind % 28, owner) {
            (0..3, _) => Change::AddVoter(id(other), self.node(other).status().token),
            (3..5, _) => Change::RemoveVoter(id(other)),
            (5..7, _) => Change::Touch(self.node(node).undecided()?),
            (7, _) if other == 0 => Change::Disable,
            (16..19, _) => {
                let mode = [SyncMode::No, SyncMode::Yes, SyncMode::OptIn][usize::from(other % 3)];
                Change::SetSyncOptions(SyncOptions::new(mode, other % 2))
            }
            (19, from) => Change::CreateShard {
                from,
                to,
                shard,
                slots,
                members: members(to),
            },
            (_, None) => Change::Assign { to, shard, slots },
            (7, Some(from)) => Change::Unassign { from, slots },
            (8, Some(primary)) => Change::Fence { primary, nonce: 1 },
            (9..12, Some(from)) => Change::Move {
                from,
                to,
                shard,
                slots,
            },
            (20..23, Some(primary)) => Change::SetSyncSet {
                primary,
                members: members(primary),
            },
            (23, Some(primary)) => Change::Resign(primary),
            (24..27, Some(from)) => Change::PromoteMember {
                from,
                to,
                incarnation,
            },
            (27, Some(from)) => Change::PromoteUnclean {
                from,
                to,
                incarnation,
            },
            (_, Some(from)) => Change::Promote { from, to },
        })
    }

    fn deliver(&mut self, from: NodeId, to: NodeId, bytes: &[u8]) {
        if let (Ok(message), Some((node, _))) = (Message::decode(bytes), self.nodes.get_mut(&to)) {
            assert_eq!(Message::decode(&message.encode()).as_ref(), Ok(&message));
            node.handle_message(from, message, |_| true);
            self.drain();
        }
    }

    fn drain(&mut self) {
        let mut committed = Vec::new();
        for (from, (node, disk)) in &mut self.nodes {
            while let Some(output) = node.poll_output() {
                match output {
                    Output::Save => *disk = node.state().encode(),
                    Output::Send(to, message) => self.in_flight.push((*from, to, message.encode())),
                    Output::Broadcast(message) => {
                        let others = (0..NODES).map(id).filter(|to| to != from);
                        self.in_flight
                            .extend(others.map(|to| (*from, to, message.encode())));
                    }
                    Output::Committed(record) => committed.push(record),
                }
            }
        }
        self.in_flight.truncate(MAX_IN_FLIGHT);
        if !self.is_corrupted {
            committed.into_iter().for_each(|record| self.check(record));
        }
    }

    fn check(&mut self, record: Arc<Record>) {
        for (primary, shard) in record.shards() {
            for slot in &shard.slots {
                let owner = self.owners.entry((slot, shard.epoch)).or_insert(*primary);
                assert_eq!(owner, primary, "slot {slot} has two primaries in one epoch");
            }
            if let Some(sync) = &shard.sync {
                let first = self.primaries.entry(sync.epoch).or_insert(*primary);
                assert_eq!(first, primary, "a primary epoch has two primaries");
                assert!(sync.members.is_empty() || sync.members.contains_key(primary));
            }
        }
        let position = (record.id(), record.stamp().version);
        let first = self
            .committed
            .entry(position)
            .or_insert(Arc::clone(&record));
        assert_eq!(*first, record, "two records are committed with one version");
    }
}

fuzz_target!(|input: (bool, Vec<Step>)| {
    let (has_sync_set, steps) = input;
    let mut cluster = Cluster::new(has_sync_set);
    steps.iter().for_each(|step| cluster.execute(step));
    cluster.drain();
    (0..NODES).for_each(|node| cluster.restart(node, false));
});
