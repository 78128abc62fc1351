//! One node's part in the agreement: founding a record, proposing changes, and learning committed
//! versions. Elections and commits are in `consensus.rs`.

mod consensus;
mod invariants;

use alloc::collections::{BTreeMap, VecDeque};
use alloc::sync::Arc;

use shoal_slots::{Epoch, NodeId};

use crate::change::{Change, Key, Proposal};
use crate::message::{Message, Position, Status, position};
use crate::record::{InvalidRecord, Phase, Record, RecordId, Token};
use crate::state::{Binding, Replica, State};
use crate::write::Write;
use consensus::{Consensus, Role};

/// An action for the driver, which must perform the actions in order. The enum is exhaustive
/// because a driver must handle every variant.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub enum Output {
    /// Store [`Agreement::state`], and sync it to disk before performing any later action.
    Save,
    /// Send a message to a node.
    Send(NodeId, Message),
    /// Send a message to every other member of the cluster.
    Broadcast(Message),
    /// A later record is committed. Apply it if [`Agreement::is_bound`]. A node can skip versions.
    Committed(Arc<Record>),
}

/// One node's state machine for the agreement on the cluster record. Every member of the cluster
/// runs one, whether or not it is a voter. See the crate documentation for how to drive it.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub struct Agreement {
    me: NodeId,
    state: State,
    role: Role,
    /// The last status of each other node.
    peers: BTreeMap<NodeId, Status>,
    outputs: VecDeque<Output>,
}

impl Agreement {
    /// Creates the state machine of node `me` from its new or stored state.
    #[must_use]
    pub const fn new(me: NodeId, state: State) -> Self {
        Self {
            me,
            state,
            role: Role::Follower,
            peers: BTreeMap::new(),
            outputs: VecDeque::new(),
        }
    }

    /// Returns the state to store for [`Output::Save`].
    #[must_use]
    pub const fn state(&self) -> &State {
        &self.state
    }

    /// Returns the committed record, unless there is none or it is disabled or abandoned.
    #[must_use]
    pub fn record(&self) -> Option<&Arc<Record>> {
        self.replica().map(|replica| &replica.committed)
    }

    /// Returns whether this node has accepted [`Self::record`]. A bound node must not change any
    /// slot's owner or any epoch on its own.
    #[must_use]
    pub fn is_bound(&self) -> bool {
        self.replica()
            .is_some_and(|it| it.binding == Binding::Bound)
    }

    /// Returns whether this node has [abandoned](Self::abandon) its record, and has no new one.
    #[must_use]
    pub fn is_abandoned(&self) -> bool {
        self.abandoned().is_some()
    }

    /// Returns this node's status.
    #[must_use]
    pub fn status(&self) -> Status {
        let replica = self.state.replica.as_ref();
        Status {
            token: self.state.token,
            position: replica.map(|replica| position(&replica.committed)),
            is_active: self.replica().is_some(),
            is_bound: self.is_bound(),
        }
    }

    /// Returns the last known status of `node`, which may be this node.
    #[must_use]
    pub fn status_of(&self, node: &NodeId) -> Option<Status> {
        if *node == self.me {
            return Some(self.status());
        }
        self.peers.get(node).copied()
    }

    /// Returns the key of this node's last proposal if that proposal may still apply, even after a
    /// restart. Propose [`Change::Touch`] with this key to force a decision.
    #[must_use]
    pub fn undecided(&self) -> Option<Key> {
        self.replica()?.undecided.map(|(key, _)| key)
    }

    /// Returns the voter that this node's uncommitted copy removes. Until that copy is committed, this
    /// node needs a majority of the other voters for any change.
    #[must_use]
    pub fn pending_removal(&self) -> Option<NodeId> {
        let replica = self.replica()?;
        let mut voters = replica.committed.voters.keys().copied();
        voters.find(|voter| !replica.latest().voters.contains_key(voter))
    }

    /// Returns whether this node's uncommitted copy has other voters. They may have committed it and
    /// later changes without this node.
    #[must_use]
    pub fn is_changing_voters(&self) -> bool {
        self.replica().is_some_and(|replica| {
            (replica.latest().voters.keys()).ne(replica.committed.voters.keys())
        })
    }

    /// Returns the members that are not known to have accepted a record in [`Phase::Enabling`].
    pub fn awaited_members(&self) -> impl Iterator<Item = &NodeId> {
        self.record().into_iter().flat_map(move |record| {
            let has_accepted = move |status: Status| {
                status.is_bound && status.position.is_some_and(|at| at.id == record.id)
            };
            let members = record.members.iter();
            members.filter(move |node| !self.status_of(node).is_some_and(has_accepted))
        })
    }

    /// Returns whether this node is a voter with an unfinished election, an uncommitted copy, or a
    /// record that has just lost its last register. The driver must call [`Self::retry`] if that
    /// lasts longer than a few round trips.
    #[must_use]
    pub fn needs_retry(&self) -> bool {
        self.replica().is_some_and(|replica| {
            let is_voter = replica.latest().is_voter(&self.me, self.state.token);
            let needs_commit =
                replica.uncommitted.is_some() || replica.committed.has_only_receipts();
            is_voter && (needs_commit || self.role.is_candidate())
        })
    }

    /// Returns the next action for the driver.
    #[must_use]
    pub fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    /// Discards the stored status of `node`, for example because it has left the cluster.
    pub fn forget(&mut self, node: &NodeId) {
        self.peers.remove(node);
    }

    /// Asks `node` for its status.
    pub fn probe(&mut self, node: NodeId) {
        self.outputs.push_back(Output::Send(node, Message::Probe));
    }

    /// Returns an ID for a new record that is greater than every ID known to this node. Probe all
    /// members first. `nonce` must be random.
    #[must_use]
    pub fn next_id(&self, nonce: u64) -> RecordId {
        let own = self.status();
        let positions = self
            .peers
            .values()
            .chain([&own])
            .filter_map(|it| it.position);
        let last = positions.map(|position| position.id.generation).max();
        RecordId {
            generation: last.unwrap_or(0).saturating_add(1),
            nonce,
        }
    }

    /// Binds this node to a record from [`Record::new`], and asks all members to accept it. Returns
    /// `false` if this node has an active record or one with a greater ID.
    pub fn found(&mut self, record: Record) -> bool {
        let record = Arc::new(record);
        let is_founded = self.replica().is_none() && self.learn(&record, |_| true);
        if is_founded {
            self.outputs
                .push_back(Output::Broadcast(Message::Commit(record)));
        }
        is_founded
    }

    /// Asks the voter `via`, which may be this node, to commit `change`. `epoch` is the greatest
    /// epoch that this node has seen.
    ///
    /// There is no reply. Watch the committed record, and propose again through another voter if
    /// the proposal stays [undecided](Self::undecided).
    ///
    /// Returns `false` and does nothing in these cases:
    ///
    /// - This node has no active record.
    /// - A proposal with another key is undecided.
    /// - The change is [`Change::Enable`], and a member has not accepted the record.
    pub fn propose(&mut self, via: NodeId, epoch: Epoch, change: Change) -> bool {
        let checkpoint = self.checkpoint();
        let key = change.key();
        if self.undecided().is_some_and(|undecided| undecided != key) {
            return false;
        }
        if change == Change::Enable && self.awaited_members().next().is_some() {
            return false;
        }
        let Some(replica) = self.state.replica.as_mut().filter(|it| it.is_active()) else {
            return false;
        };
        let Position { id, version: base } = position(&replica.committed);
        if replica.undecided.replace((key, base)) != Some((key, base)) {
            self.outputs.push_back(Output::Save);
        }
        let proposal = Proposal {
            base,
            epoch,
            change,
        };
        if via != self.me {
            let message = Message::Propose(id, proposal);
            self.outputs.push_back(Output::Send(via, message));
        } else if let Some(mut consensus) = self.consensus() {
            consensus.handle_proposal(proposal);
        }
        self.check_step(checkpoint);
        self.check_invariants();
        true
    }

    /// Asks the voter `via`, which may be this node, to commit `write`. Does nothing unless this
    /// node has the record for which the write was created.
    ///
    /// There is no reply. Send the write again, through another voter, while it has no
    /// [outcome](Write::outcome). A write is not stored and never counts as
    /// [undecided](Self::undecided), so it does not block proposals.
    pub fn send_write(&mut self, via: NodeId, write: &Write) {
        let checkpoint = self.checkpoint();
        if self.record().is_none_or(|it| it.id != write.base.id) {
            return;
        }
        if via != self.me {
            let message = Message::Write(write.clone());
            self.outputs.push_back(Output::Send(via, message));
        } else if let Some(mut consensus) = self.consensus() {
            consensus.handle_write(write.clone());
        }
        self.check_step(checkpoint);
        self.check_invariants();
    }

    /// Repeats or gives up the unfinished work for which [`Self::needs_retry`] returned `true`.
    pub fn retry(&mut self) {
        let checkpoint = self.checkpoint();
        if let Some(mut consensus) = self.consensus() {
            consensus.retry();
        }
        self.check_step(checkpoint);
        self.check_invariants();
    }

    /// Replaces the enabled record with one that has these `voters` and lacks the registers
    /// `discarded`, without any agreement. This is for recovery from the permanent loss of a
    /// majority, and loses the changes that this node has not stored. Returns `false` and does
    /// nothing if no record is enabled.
    ///
    /// Every node that has the former record adopts the new one, including the former voters. If two
    /// nodes reset the same record to the same voters, the one with the greater `unix_secs`
    /// prevails. With different voters, each node keeps the new record that it has received first.
    ///
    /// # Errors
    /// Returns an error if the number of voters is out of range.
    pub fn reset(
        &mut self,
        voters: BTreeMap<NodeId, Token>,
        discarded: &[&str],
        unix_secs: u32,
    ) -> Result<bool, InvalidRecord> {
        // The lost voters may have committed the latest copy.
        let enabled = self.replica().and_then(|replica| {
            let mut copies = [replica.latest(), &replica.committed].into_iter();
            copies.find(|copy| copy.phase == Phase::Enabled)
        });
        let Some(former) = enabled else {
            return Ok(false);
        };
        let record = Arc::new(former.after_reset(self.me, voters, discarded, unix_secs)?);
        let is_reset = self.learn(&record, |_| true);
        if is_reset {
            self.outputs
                .push_back(Output::Broadcast(Message::Commit(record)));
        }
        self.check_invariants();
        Ok(is_reset)
    }

    /// Detaches this node from its record for good, without the voters' agreement. Unlike
    /// [`Self::reset`], this affects no other node. Returns `false` if no record is active.
    pub fn abandon(&mut self) -> bool {
        let Some(replica) = self.state.replica.as_mut().filter(|it| it.is_active()) else {
            return false;
        };
        replica.binding = Binding::Abandoned;
        self.outputs.push_back(Output::Save);
        true
    }

    /// Returns the committed record that this node has [abandoned](Self::abandon), unless it has a
    /// new one.
    #[must_use]
    pub fn abandoned_record(&self) -> Option<&Arc<Record>> {
        self.abandoned().map(|replica| &replica.committed)
    }

    /// Returns whether [`Self::abandoned_record`] leaves this node's last proposal undecided. The
    /// voters may have committed that proposal, and a majority of them still can.
    #[must_use]
    pub fn has_abandoned_proposal(&self) -> bool {
        self.abandoned().is_some_and(|it| it.undecided.is_some())
    }

    /// Asks `node` for a later version of [`Self::abandoned_record`], which arrives as a
    /// [`Message::Commit`]. The request is a [`Change::Touch`], so a voter that is still active also
    /// cancels this node's undecided proposal.
    pub fn query_abandoned(&mut self, node: NodeId) {
        let Some(replica) = self.abandoned().filter(|_| node != self.me) else {
            return;
        };
        let Position { id, version: base } = position(&replica.committed);
        let key = replica.undecided.map_or(Key::Shard(self.me), |it| it.0);
        let proposal = Proposal {
            base,
            epoch: Epoch::default(),
            change: Change::Touch(key),
        };
        let message = Message::Propose(id, proposal);
        self.outputs.push_back(Output::Send(node, message));
    }

    /// Replaces [`Self::abandoned_record`] with the record of a [`Message::Commit`], and stays
    /// detached. Returns `false` and does nothing unless `record` is a later version of it.
    pub fn update_abandoned(&mut self, record: &Arc<Record>) -> bool {
        let is_same = self.has_abandoned(record.id);
        let replica = self.state.replica.as_mut();
        let Some(replica) = replica.filter(|it| is_same && record.stamp > it.committed.stamp)
        else {
            return false;
        };
        replica.commit(Arc::clone(record));
        self.outputs.push_back(Output::Save);
        true
    }

    /// Handles the status in a heartbeat, and sends the record to a node that lacks it. Heartbeats
    /// need a status only while [`Status::is_active`]; pass `None` for a heartbeat without one.
    pub fn handle_heartbeat(&mut self, from: NodeId, status: Option<Status>) {
        self.handle_status(from, status);
        let theirs = status.and_then(|status| status.position);
        let ours = self.record().map(|record| position(record));
        if let (Some(ours), Some(theirs)) = (ours, theirs)
            && ours.id == theirs.id
            && ours.version < theirs.version
        {
            self.send_status(from);
        }
    }

    /// Handles a message from another member.
    ///
    /// If the message carries an active record to which this node is not bound, `accept` decides
    /// whether the node binds itself. For a record in [`Phase::Enabling`], it must return `true`
    /// only if the record matches the slot owners that this node knows.
    pub fn handle_message(
        &mut self,
        from: NodeId,
        message: Message,
        accept: impl FnOnce(&Record) -> bool,
    ) {
        let checkpoint = self.checkpoint();
        match message {
            Message::Probe => {
                // The reply reveals the token, which must not change in a restart from then on.
                if self.state.replica.is_none() {
                    self.outputs.push_back(Output::Save);
                }
                self.send_status(from);
            }
            Message::Status(status) => self.handle_status(from, Some(status)),
            Message::Commit(record) => {
                if !self.learn(&record, accept) {
                    self.send_record_if_behind(from, position(&record));
                    // Heartbeats have no status after `abandon`, so report that here.
                    if self.has_abandoned(record.id) {
                        self.send_status(from);
                    }
                } else if record.phase == Phase::Enabling {
                    self.send_status(from);
                }
            }
            Message::Propose(id, ref proposal) => {
                let version = proposal.base;
                self.handle_request(from, Position { id, version }, message);
            }
            Message::Write(Write { base, .. }) => self.handle_request(from, base, message),
            Message::Store(ref copy) => self.forward(from, copy.id, message),
            Message::RequestVote { id, .. }
            | Message::Vote { id, .. }
            | Message::Stored { id, .. }
            | Message::Reject { id, .. } => self.forward(from, id, message),
        }
        self.check_step(checkpoint);
        self.check_invariants();
    }

    /// Handles a proposal or write from a node with the record `base`, and updates whichever of the
    /// two nodes is behind.
    fn handle_request(&mut self, from: NodeId, base: Position, message: Message) {
        self.send_record_if_behind(from, base);
        if self
            .record()
            .is_some_and(|it| it.stamp.version < base.version)
        {
            self.send_status(from);
        }
        self.forward(from, base.id, message);
    }

    /// Passes a message about record `id` to the consensus protocol, if that record is active.
    fn forward(&mut self, from: NodeId, id: RecordId, message: Message) {
        if self.record().is_some_and(|record| record.id == id)
            && let Some(mut consensus) = self.consensus()
        {
            consensus.handle_message(from, message);
        }
    }

    fn has_abandoned(&self, id: RecordId) -> bool {
        self.abandoned().is_some_and(|it| it.committed.id == id)
    }

    fn abandoned(&self) -> Option<&Replica> {
        let replica = self.state.replica.as_ref();
        replica.filter(|it| it.is_abandoned())
    }

    fn replica(&self) -> Option<&Replica> {
        self.state.replica.as_ref().filter(|it| it.is_active())
    }

    fn consensus(&mut self) -> Option<Consensus<'_>> {
        Some(Consensus {
            me: self.me,
            token: self.state.token,
            replica: self.state.replica.as_mut().filter(|it| it.is_active())?,
            role: &mut self.role,
            outputs: &mut self.outputs,
        })
    }

    fn handle_status(&mut self, from: NodeId, status: Option<Status>) {
        if let Some(status) = status {
            self.peers.insert(from, status);
        } else if self.peers.get(&from).is_some_and(|known| known.is_active) {
            self.peers.remove(&from);
        }
        let theirs = status.and_then(|status| status.position);
        match self.record() {
            Some(record) if theirs.is_none_or(|theirs| theirs.id < record.id) => {
                let message = Message::Commit(Arc::clone(record));
                self.outputs.push_back(Output::Send(from, message));
            }
            // A node that has abandoned the record would only reply with its status again.
            _ if status.is_some_and(|status| !status.is_active) => {}
            _ => theirs
                .into_iter()
                .for_each(|it| self.send_record_if_behind(from, it)),
        }
    }

    fn send_status(&mut self, to: NodeId) {
        let message = Message::Status(self.status());
        self.outputs.push_back(Output::Send(to, message));
    }

    /// Sends the committed record, even a disabled one, to a node that has an earlier version.
    fn send_record_if_behind(&mut self, to: NodeId, theirs: Position) {
        if let Some(Replica { committed, .. }) = &self.state.replica
            && committed.id == theirs.id
            && committed.stamp.version > theirs.version
        {
            let message = Message::Commit(Arc::clone(committed));
            self.outputs.push_back(Output::Send(to, message));
        }
    }

    /// Adopts a committed record if it succeeds this node's record. Returns whether it does.
    fn learn(&mut self, record: &Arc<Record>, accept: impl FnOnce(&Record) -> bool) -> bool {
        let replica = match &mut self.state.replica {
            Some(replica) if replica.committed.id == record.id => {
                if !replica.is_active() || record.stamp <= replica.committed.stamp {
                    return false;
                }
                if record.stamp.term >= replica.term {
                    self.role = Role::Follower;
                }
                replica.commit(Arc::clone(record));
                replica
            }
            Some(replica) if replica.committed.id > record.id => return false,
            Some(replica) if replica.is_active() && record.supersedes(&replica.committed) => {
                self.role = Role::Follower;
                *replica = Replica {
                    binding: replica.binding,
                    ..Replica::new(Arc::clone(record))
                };
                replica
            }
            Some(replica) if replica.is_active() && replica.committed.phase == Phase::Enabled => {
                return false;
            }
            // A record that is still being enabled yields to one with a greater ID. The founder of
            // the latter never accepts the former, which therefore cannot be enabled.
            replica => {
                self.role = Role::Follower;
                replica.insert(Replica::new(Arc::clone(record)))
            }
        };
        if replica.binding == Binding::Unbound && record.is_active() && accept(record) {
            replica.binding = Binding::Bound;
        }
        self.outputs.push_back(Output::Save);
        self.outputs
            .push_back(Output::Committed(Arc::clone(record)));
        true
    }

    /// In debug builds, panics if the state contradicts itself.
    fn check_invariants(&self) {
        if !cfg!(debug_assertions) {
            return;
        }
        let Some(replica) = &self.state.replica else {
            return assert_eq!(self.role, Role::Follower);
        };
        // A restart would refuse a stored state that violates this.
        assert!(replica.has_ordered_copies());
        if replica.is_active() {
            self.role.check_invariants(self.me, replica);
        }
    }
}
