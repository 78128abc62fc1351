//! A node for applications that use only the registers.

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::vec::Vec;

use rand_core::{Rng, SeedableRng};
use rand_pcg::Pcg64Mcg;
use shoal_slots::{Epoch, NodeId};

use crate::agreement::{Agreement, Output};
use crate::change::Change;
use crate::message::{Message, Position, Status};
use crate::record::{InvalidRecord, Phase, Record};
use crate::register::Register;
use crate::state::State;
use crate::write::{Outcome, Write, WriteError};

/// No more concurrent writes can all apply, and a voter may answer each with the whole record.
const MAX_PENDING: usize = Register::MAX_COUNT;

/// One member of a group that agrees on registers. It runs an [`Agreement`] without shards, founds
/// the record, and repeats each write until its outcome is known. See the crate documentation for
/// an example.
///
/// After every call that takes `&mut self`, drain [`Self::poll_output`] and then
/// [`Self::poll_outcome`], before any other call. Until then, a result may depend on unsaved state.
#[derive(Clone, Debug)]
pub struct RegisterNode {
    me: NodeId,
    agreement: Agreement,
    rng: Pcg64Mcg,
    /// The voters of the record to found. Empty until `found` is called.
    founders: BTreeSet<NodeId>,
    /// The writes without an outcome, oldest first.
    writes: Vec<(WriteId, Write)>,
    outcomes: VecDeque<(WriteId, Outcome)>,
    next_id: u64,
    /// The number of calls of `retry` since the oldest write became the oldest.
    write_age: usize,
    /// Whether the agreement needed a retry in the last call of `retry`, without a commit since.
    is_stalled: bool,
}

impl RegisterNode {
    /// Creates node `me` from its new or stored state. `seed` must be random, and differ at every
    /// start.
    #[must_use]
    pub fn new(me: NodeId, state: State, seed: u64) -> Self {
        // Nodes with the same seed must not draw the same nonces.
        let mix = |seed: u64, byte: &u8| seed.wrapping_mul(257).wrapping_add((*byte).into());
        Self {
            me,
            agreement: Agreement::new(me, state),
            rng: Pcg64Mcg::seed_from_u64(me.as_bytes().iter().fold(seed, mix)),
            founders: BTreeSet::new(),
            writes: Vec::new(),
            outcomes: VecDeque::new(),
            next_id: 0,
            write_age: 0,
            is_stalled: false,
        }
    }

    /// Makes the next calls of [`Self::retry`] found a record with these voters, once all of them
    /// respond and none has a record. On a node that is not among them, the call has no effect.
    ///
    /// A node may call this at every start, but only with the group's current voters. If all of
    /// `voters` have lost their state, they found a second record, even if other members still use
    /// the first.
    ///
    /// # Errors
    /// Returns an error unless there are between 1 and [`Record::MAX_VOTERS`] voters.
    pub fn found(&mut self, voters: &[NodeId]) -> Result<(), InvalidRecord> {
        let voters: BTreeSet<NodeId> = voters.iter().copied().collect();
        if !(1..=Record::MAX_VOTERS).contains(&voters.len()) {
            return Err(InvalidRecord::VoterCount);
        }
        self.founders = voters;
        Ok(())
    }

    /// Returns a register from this node's committed record, which may be outdated. Returns `None`
    /// until this node has an enabled record.
    #[must_use]
    pub fn read(&self, name: &str) -> Option<Register> {
        self.enabled_record().map(|record| record.register(name))
    }

    /// Sets the register `name` to `value`, or removes it for `None`, provided that it still has
    /// `version`. [`Self::poll_outcome`] reports the result, which needs a majority of the voters.
    ///
    /// # Errors
    /// Returns the error of [`Write::new`], or [`WriteError::Busy`] if the outcomes of
    /// [`Register::MAX_COUNT`] writes have not been polled.
    pub fn compare_and_set(
        &mut self,
        name: &str,
        version: Position,
        value: Option<&[u8]>,
    ) -> Result<WriteId, WriteError> {
        if self.writes.len() + self.outcomes.len() >= MAX_PENDING {
            return Err(WriteError::Busy);
        }
        let record = self.agreement.record().ok_or(WriteError::NotEnabled)?;
        let write = Write::new(record, name, version, value, self.rng.next_u64())?;
        if let Some(via) = self.voter(0) {
            self.agreement.send_write(via, &write);
        }
        let id = WriteId(self.next_id);
        self.next_id += 1;
        self.writes.push((id, write));
        Ok(id)
    }

    /// Handles a message from another member.
    pub fn handle_message(&mut self, from: NodeId, message: Message) {
        self.agreement.handle_message(from, message, |_| true);
    }

    /// Returns the heartbeat to send to every other member at regular intervals. Heartbeats update
    /// the nodes that have missed a commit.
    #[must_use]
    pub fn heartbeat(&self) -> Status {
        self.agreement.status()
    }

    /// Handles the [heartbeat](Self::heartbeat) of another member.
    pub fn handle_heartbeat(&mut self, from: NodeId, status: Status) {
        // A node without a record may not have saved its token yet.
        let status = status.is_active.then_some(status);
        self.agreement.handle_heartbeat(from, status);
    }

    /// Repeats the work that has made no progress since the last call, through another voter if
    /// necessary. Call this at an interval longer than two round trips and four fsyncs, such as
    /// 200 ms. An idle node sends nothing.
    pub fn retry(&mut self) {
        let was_stalled = self.is_stalled;
        self.is_stalled = self.agreement.needs_retry();
        // Skipping calls at random keeps voters with synchronized timers from splitting every vote.
        if was_stalled && self.is_stalled && self.rng.next_u32().is_multiple_of(2) {
            self.agreement.retry();
        }
        if self.enabled_record().is_none() {
            let lost = self.writes.drain(..).map(|(id, _)| (id, Outcome::Unknown));
            self.outcomes.extend(lost);
            self.write_age = 0;
            self.continue_founding();
        } else if !self.writes.is_empty() {
            // Each voter gets two intervals, in case it must first give up an election.
            if let Some(via) = self
                .voter(self.write_age / 2)
                .filter(|_| self.write_age > 0)
            {
                for (_, write) in &self.writes {
                    self.agreement.send_write(via, write);
                }
            }
            self.write_age += 1;
        }
    }

    /// Returns the next action for the driver, which must perform the actions in order.
    #[must_use]
    pub fn poll_output(&mut self) -> Option<Output> {
        let output = self.agreement.poll_output()?;
        if let Output::Committed(record) = &output {
            self.is_stalled = false;
            let oldest = self.writes.first().map(|(id, _)| *id);
            self.writes.retain(|(id, write)| {
                let outcome = write.outcome(record);
                self.outcomes.extend(outcome.map(|outcome| (*id, outcome)));
                outcome.is_none()
            });
            if self.writes.first().map(|(id, _)| *id) != oldest {
                self.write_age = 0;
            }
        }
        Some(output)
    }

    /// Returns the next write that has ended. A write that is pending at a restart gets no outcome,
    /// and may still apply.
    #[must_use]
    pub fn poll_outcome(&mut self) -> Option<(WriteId, Outcome)> {
        self.outcomes.pop_front()
    }

    /// Returns the state to store for [`Output::Save`].
    #[must_use]
    pub const fn state(&self) -> &State {
        self.agreement.state()
    }

    /// Returns the agreement, which has the committed record and the status of each member.
    #[must_use]
    pub const fn agreement(&self) -> &Agreement {
        &self.agreement
    }

    /// Returns the agreement, to [propose](Agreement::propose) a change of the voters. Poll its
    /// outputs only through [`Self::poll_output`].
    pub const fn agreement_mut(&mut self) -> &mut Agreement {
        &mut self.agreement
    }

    fn enabled_record(&self) -> Option<&Record> {
        let record = self.agreement.record()?;
        (record.phase() == Phase::Enabled).then_some(record)
    }

    /// Returns the voter for an attempt. Every node first tries the last leader and then the others
    /// in ID order, so that concurrent writes rarely cause competing elections.
    fn voter(&self, attempt: usize) -> Option<NodeId> {
        let record = self.agreement.record()?;
        let mut voters: Vec<NodeId> = record.voters().keys().copied().collect();
        voters.sort_by_key(|voter| record.leader() != Some(*voter));
        voters
            .into_iter()
            .cycle()
            .nth(attempt % record.voters().len())
    }

    /// Takes the next step toward an enabled record: collects tokens, founds, or proposes `Enable`.
    fn continue_founding(&mut self) {
        // A record can be enabled without a non-voter. If that node founded a second one, voters
        // could switch to it from the enabled record, and neither would have a majority.
        if !self.founders.contains(&self.me) || self.agreement.is_abandoned() {
            return;
        }
        let mut awaited: Vec<NodeId> = self.agreement.awaited_members().copied().collect();
        if self.agreement.record().is_none() {
            let mut voters = BTreeMap::new();
            for node in &self.founders {
                // A node with an active record sends that record in reply to a heartbeat.
                match self.agreement.status_of(node).filter(|it| !it.is_active) {
                    Some(status) => drop(voters.insert(*node, status.token)),
                    None => awaited.push(*node),
                }
            }
            let id = self.agreement.next_id(self.rng.next_u64());
            if awaited.is_empty()
                && let Ok(record) = Record::new(id, self.founders.clone(), voters, BTreeMap::new())
            {
                self.agreement.found(record);
            }
        } else if awaited.is_empty() {
            // A fixed voter could have lost its state since the record was founded.
            let attempt = self.rng.next_u32() as usize;
            if let Some(via) = self.voter(attempt) {
                self.agreement.propose(via, Epoch(0), Change::Enable);
            }
        }
        for node in awaited.into_iter().filter(|node| *node != self.me) {
            self.agreement.probe(node);
        }
    }
}

/// Identifies a write among those of one [`RegisterNode`].
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct WriteId(u64);
