//! The voter, and the control plane of a data node. Both run the production code.

use std::boxed::Box;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::format;
use std::rc::Rc;
use std::string::String;
use std::sync::Arc;
use std::vec::Vec;

use shoal_gossip::{Config, Gossip};
use shoal_record::{Agreement, Change, Message, Output, Record, Shard, State, Token};
use shoal_replication::{ShardState, SyncRequest};
use shoal_slots::{Epoch, Incarnation, Instant, NodeId, Now, ShardId, Slot, SlotSet, SyncOptions};

use super::intern::{Interned, Machine};
use super::{A, NODES_MAX, Start};
use crate::voters::goal::{Goal, Step};
use crate::voters::sync::SyncTracker;

/// The only voter. It is also the primary of a second shard, from which the first can import.
const VOTER: usize = NODES_MAX;
/// The slot that clients read and write.
const DATA_SLOT: u16 = 0;
/// A slot without data, which node A may take or give up during an import.
const OTHER_SLOT: u16 = 1;

pub(super) fn id(node: usize) -> NodeId {
    NodeId::parse(&[b'a' + node as u8; 40]).unwrap()
}

fn shard_id(node: usize) -> ShardId {
    ShardId::parse(id(if node == VOTER { VOTER } else { A }).as_bytes()).unwrap()
}

fn slots(slots: &[u16]) -> Box<SlotSet> {
    Box::new(slots.iter().copied().filter_map(Slot::new).collect())
}

fn data_owner(record: &Record) -> NodeId {
    record.owner(Slot::new(DATA_SLOT).unwrap()).unwrap()
}

/// Returns the membership state of a node that has applied `record`.
fn gossip(me: usize, record: &Record) -> Rc<Gossip> {
    std::thread_local! {
        static RESTORED: RefCell<BTreeMap<String, Rc<Gossip>>> = RefCell::default();
    }
    let primary = (0..NODES_MAX).find(|node| record.shards().contains_key(&id(*node)));
    let primary = primary.unwrap_or(A);
    let line = |node| {
        let role = match node {
            _ if node == primary || node == VOTER => "master -".into(),
            _ => format!("slave {}", id(primary)),
        };
        let myself = if node == me { "myself," } else { "" };
        let entry = record.shards().get(&id(node));
        let slots = entry.into_iter().flat_map(|it| &it.slots);
        let slots: String = slots.map(|slot| format!(" {slot}")).collect();
        let (id, shard) = (id(node), shard_id(node));
        format!("{id} :0@0,,shard-id={shard} {myself}{role} 0 0 0 connected{slots}\n")
    };
    let text = (0..=VOTER).map(line).collect::<String>() + "vars currentEpoch 0 lastVoteEpoch 0\n";
    RESTORED.with_borrow_mut(|restored| {
        Rc::clone(restored.entry(text).or_insert_with_key(|text| {
            let (config, conf) = (Config::new(0, 0), text.parse().unwrap());
            Rc::new(Gossip::restore(config, conf, 0, Now::default()).unwrap())
        }))
    })
}

/// The latest committed state of the shard, once it owns [`DATA_SLOT`].
#[derive(Clone, Copy, Eq, Hash, PartialEq)]
pub(super) struct Entry {
    pub(super) primary: usize,
    pub(super) epoch: Epoch,
    pub(super) members: [Option<Incarnation>; NODES_MAX],
    pub(super) is_vacant: bool,
}

impl Entry {
    fn of(record: &Record) -> Option<Self> {
        let primary = (0..NODES_MAX).find(|node| id(*node) == data_owner(record))?;
        let sync = record.sync_entry(&id(primary))?;
        Some(Self {
            primary,
            epoch: sync.epoch,
            members: std::array::from_fn(|node| sync.members.get(&id(node)).copied()),
            is_vacant: sync.is_vacant,
        })
    }

    pub(super) fn size(&self) -> usize {
        self.members.iter().flatten().count()
    }
}

/// The voter, and the messages on their way to it and from it.
#[derive(Clone, Eq, Hash, PartialEq)]
pub(super) struct Voter {
    agreement: Agreement,
    /// The proposals that would apply if they arrived now.
    pub(super) proposals: Vec<Interned<Message>>,
    /// The committed records that some node has yet to learn, oldest first.
    pub(super) records: Vec<Interned<Arc<Record>>>,
    pub(super) entry: Option<Entry>,
}

#[derive(Clone, Copy, Eq, Hash, PartialEq)]
pub(super) enum VoterInput {
    Queue(Interned<Message>),
    Decide(Interned<Message>),
    /// Drops the records up to this version, which all nodes know.
    Forget(u64),
    DropProposals,
}

impl Voter {
    pub(super) fn new(start: Start, options: SyncOptions) -> Self {
        let (mine, others): (&[u16], &[u16]) = match start {
            Start::Owner => (&[DATA_SLOT], &[]),
            Start::NoSlots => (&[], &[DATA_SLOT]),
            Start::OtherSlot => (&[OTHER_SLOT], &[DATA_SLOT]),
        };
        let owners = [(A, mine), (VOTER, others)].into_iter();
        let shards = owners
            .filter(|(_, it)| !it.is_empty())
            .map(|(node, it)| (id(node), Shard::new(shard_id(node), Epoch(0), *slots(it))));
        let (me, token) = (id(VOTER), Token(0));
        let mut agreement = Agreement::new(me, State::new(token));
        let voters = [(me, token)].into();
        let record = Record::new(agreement.next_id(0), [me].into(), voters, shards.collect());
        assert!(agreement.found(record.unwrap().with_sync_options(options)));
        assert!(agreement.propose(me, Epoch(0), Change::Enable));
        while agreement.poll_output().is_some() {}
        Self {
            entry: Entry::of(agreement.record().unwrap()),
            agreement,
            proposals: Vec::new(),
            records: Vec::new(),
        }
    }

    pub(super) fn record(&self) -> &Arc<Record> {
        self.agreement.record().unwrap()
    }
}

/// Returns whether `message` makes the voter commit a record.
fn commits(voter: &mut Agreement, message: &Message) -> bool {
    voter.handle_message(id(A), message.clone(), |_| true);
    let outputs: Vec<_> = std::iter::from_fn(|| voter.poll_output()).collect();
    outputs.iter().any(|it| matches!(it, Output::Committed(_)))
}

impl Machine for Voter {
    type Input = VoterInput;

    fn handle(&mut self, input: VoterInput) -> Option<()> {
        match input {
            VoterInput::Queue(message) => self.proposals.push(message),
            VoterInput::Decide(message) => {
                commits(&mut self.agreement, &message).then_some(())?;
                self.records.push(Interned::new(Arc::clone(self.record())));
                self.entry = Entry::of(self.record());
            }
            VoterInput::Forget(known) => self.records.retain(|it| it.stamp().version > known),
            VoterInput::DropProposals => self.proposals.clear(),
        }
        // A decided proposal stays deliverable unless the voter itself rejects it.
        self.proposals
            .retain(|it| commits(&mut self.agreement.clone(), it));
        self.proposals.sort_by_cached_key(|it| it.encode());
        self.proposals.dedup();
        Some(())
    }
}

/// The state that a control plane sends to its data plane.
#[derive(Clone, Eq, Hash, PartialEq)]
pub(super) struct View {
    pub(super) shard: ShardState,
    pub(super) owns_data_slot: bool,
}

/// A request of the data plane, with its revision.
pub(super) type Request = Interned<(u64, SyncRequest)>;

#[derive(Clone, Eq, Hash, PartialEq)]
pub(super) struct Control {
    me: usize,
    agreement: Agreement,
    tracker: SyncTracker,
    pub(super) view: Interned<View>,
    /// The proposal that the last input has produced.
    pub(super) proposal: Option<Interned<Message>>,
}

#[derive(Clone, Copy, Eq, Hash, PartialEq)]
pub(super) enum ControlInput {
    Learn(Interned<Arc<Record>>),
    Request(Request),
    /// Runs for election with this incarnation.
    Promote(Incarnation),
    /// Takes [`DATA_SLOT`] from the other shard.
    Import,
    /// Takes [`OTHER_SLOT`].
    Assign,
    /// Gives up [`OTHER_SLOT`].
    Unassign,
    /// Forces a decision on the undecided proposal.
    Cancel,
    /// Sets `sync-read-lease`.
    SetLease(u16),
    Restart,
    ProposalSent,
}

impl Control {
    pub(super) fn new(me: usize, record: &Arc<Record>) -> Self {
        let mut agreement = Agreement::new(id(me), State::new(Token(1)));
        agreement.handle_message(id(VOTER), Message::Commit(Arc::clone(record)), |_| true);
        let mut tracker = SyncTracker::new(&agreement);
        while agreement.poll_output().is_some() {}
        Self {
            me,
            view: update(me, &mut tracker, &agreement),
            agreement,
            tracker,
            proposal: None,
        }
    }

    pub(super) fn version(&self) -> u64 {
        self.agreement.record().unwrap().stamp().version
    }

    fn pursue(&mut self, goal: &Goal) -> Option<()> {
        self.tracker.has_sought_promotion |= goal.starts_epoch();
        let gossip = gossip(self.me, self.agreement.record()?);
        match goal.next_step(&gossip, &self.agreement, &self.tracker) {
            Ok(Step::Propose(change)) => self.propose(change),
            _ => None,
        }
    }

    fn propose(&mut self, change: Change) -> Option<()> {
        let is_proposed = self.agreement.propose(id(VOTER), Epoch(0), change);
        is_proposed.then_some(())
    }
}

fn update(me: usize, tracker: &mut SyncTracker, agreement: &Agreement) -> Interned<View> {
    let record = agreement.record().unwrap();
    tracker.update(Instant::ORIGIN, &gossip(me, record), agreement);
    Interned::new(View {
        shard: tracker.view().unwrap().shard.clone().unwrap(),
        owns_data_slot: data_owner(record) == id(me),
    })
}

impl Machine for Control {
    type Input = ControlInput;

    fn handle(&mut self, input: ControlInput) -> Option<()> {
        match input {
            ControlInput::Learn(record) => {
                let message = Message::Commit(Arc::clone(&record));
                self.agreement.handle_message(id(VOTER), message, |_| true);
            }
            ControlInput::Request(request) => {
                let (revision, request) = (request.0, request.1.clone());
                if let Some((version, change)) =
                    self.tracker.handle_request(id(self.me), revision, request)
                {
                    self.pursue(&Goal::Sync { version, change });
                }
            }
            ControlInput::Promote(incarnation) => {
                self.tracker.incarnation = Some(incarnation);
                self.pursue(&Goal::Promote(self.view.shard.primary))?;
                self.tracker.incarnation = None;
            }
            ControlInput::Import => {
                self.pursue(&Goal::Import(slots(&[DATA_SLOT]), id(VOTER), None))?;
            }
            ControlInput::Assign => self.pursue(&Goal::Assign(slots(&[OTHER_SLOT])))?,
            ControlInput::Unassign => self.pursue(&Goal::Unassign(slots(&[OTHER_SLOT])))?,
            ControlInput::Cancel => self.propose(Change::Touch(self.agreement.undecided()?))?,
            ControlInput::SetLease(millis) => {
                let mut options = self.agreement.record()?.sync_options();
                (std::mem::replace(&mut options.read_lease_ms, millis) != millis).then_some(())?;
                self.propose(Change::SetSyncOptions(options))?;
            }
            ControlInput::Restart => {
                let state = State::decode(&self.agreement.state().encode()).unwrap();
                self.agreement = Agreement::new(id(self.me), state);
                self.tracker = SyncTracker::new(&self.agreement);
            }
            ControlInput::ProposalSent => self.proposal = None,
        }
        while let Some(output) = self.agreement.poll_output() {
            if let Output::Send(_, message @ Message::Propose(..)) = output {
                self.proposal = Some(Interned::new(message));
            }
        }
        self.view = update(self.me, &mut self.tracker, &self.agreement);
        Some(())
    }
}
