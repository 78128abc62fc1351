//! A modeled node: the production `Agreement`, its disk, and its view of the slots' owner.

use std::sync::Arc;

use shoal_record::{Agreement, Bytes, Change, Epoch, Key, Message, Output, Phase, Record};
use shoal_record::{Slot, SlotSet, State, Status, Token};

use crate::network::{A, Envelope, envelopes, first_record, id, index, shard_id};

/// A primary and its config epoch.
pub(crate) type Claim = (usize, Epoch);

/// An action that a node's driver or operator takes.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(crate) enum Operation {
    /// Founds a record with these voters.
    Found(&'static [usize]),
    /// Proposes a change through a voter.
    Propose(usize, Change),
    /// Proposes through a voter that this node replaces the owner of the slots.
    Promote(usize),
    /// Proposes through a voter that the slots move to this node, as the last step of a migration.
    Import(usize),
    /// Forces a decision on this node's undecided proposal, through a voter.
    Cancel(usize),
    /// Takes the slots without the record, which only an unbound node does.
    TakeOver,
    /// Loses the stored state, and restarts with this token.
    LoseState(Token),
}

#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(crate) enum Input {
    Operation(Operation),
    Message(usize, Message),
    Heartbeat(usize, Option<Status>),
    Retry,
    Restart,
}

/// Something that a node has acted on. The invariants are about the set of all facts.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(crate) enum Fact {
    Committed(Arc<Record>),
    Served(Claim),
    /// The node saw its import decided against it, and so deleted the imported keys.
    Discarded(usize),
}

#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(crate) struct Node {
    me: usize,
    size: usize,
    pub(crate) agreement: Agreement,
    disk: Bytes,
    view: Claim,
    is_importing: bool,
}

impl Node {
    pub(crate) fn new(me: usize, size: usize, state: &State) -> Self {
        Self {
            me,
            size,
            agreement: Agreement::new(id(me), state.clone()),
            disk: state.encode(),
            view: (A, Epoch(1)),
            is_importing: false,
        }
    }

    /// Returns the messages and facts that `input` produces, or `None` if it is not possible now.
    pub(crate) fn handle(&mut self, input: &Input) -> Option<(Vec<Envelope>, Vec<Fact>)> {
        let mut facts = Vec::new();
        let was_bound = self.agreement.is_bound();
        match input {
            Input::Operation(operation) => self.execute(operation, &mut facts).then_some(())?,
            Input::Message(from, message) => {
                let view = self.view;
                let accept = |it: &Record| it.phase() != Phase::Enabling || claim(it) == view;
                self.agreement
                    .handle_message(id(*from), message.clone(), accept);
            }
            Input::Heartbeat(from, status) => self.agreement.handle_heartbeat(id(*from), *status),
            Input::Retry => self
                .agreement
                .needs_retry()
                .then(|| self.agreement.retry())?,
            Input::Restart => self.restart(),
        }
        let mut sent = Vec::new();
        while let Some(output) = self.agreement.poll_output() {
            match output {
                Output::Save => self.disk = self.agreement.state().encode(),
                Output::Committed(record) => {
                    let is_final = was_bound && record.phase() == Phase::Disabled;
                    if is_final || self.agreement.is_bound() && record.phase() == Phase::Enabled {
                        self.view = claim(&record);
                        facts.push(Fact::Served(self.view));
                    }
                    facts.push(Fact::Committed(record));
                }
                other => sent.extend(envelopes(self.me, self.size, other)),
            }
        }
        if self.is_importing && self.agreement.undecided().is_none() {
            self.is_importing = false;
            facts.extend((self.view.0 != self.me).then_some(Fact::Discarded(self.me)));
        }
        Some((sent, facts))
    }

    fn restart(&mut self) {
        self.agreement = Agreement::new(id(self.me), State::decode(&self.disk).unwrap());
    }

    fn execute(&mut self, operation: &Operation, facts: &mut Vec<Fact>) -> bool {
        let (from, to) = (id(self.view.0), id(self.me));
        let (via, change) = match operation {
            Operation::Found(voters) => {
                let record = first_record(&self.agreement, self.size, voters, self.view);
                return self.agreement.found(record);
            }
            Operation::TakeOver => {
                self.view = (self.me, self.view.1.next().unwrap());
                facts.push(Fact::Served(self.view));
                return !self.agreement.is_bound();
            }
            Operation::LoseState(token) => {
                self.disk = State::new(*token).encode();
                self.restart();
                return true;
            }
            Operation::Propose(via, change) => (via, change.clone()),
            Operation::Promote(via) => (via, Change::Promote { from, to }),
            Operation::Import(via) => {
                self.is_importing = true;
                let change = Change::Move {
                    from,
                    to,
                    shard: shard_id(self.me),
                    slots: Box::new(SlotSet::full()),
                };
                (via, change)
            }
            Operation::Cancel(via) => match self.agreement.undecided() {
                Some(key) => (via, Change::Touch(key)),
                None => return false,
            },
        };
        self.agreement.propose(id(*via), self.view.1, change)
    }
}

fn claim(record: &Record) -> Claim {
    let owner = record.owner(Slot::new(0).unwrap()).unwrap();
    (index(owner), record.shards()[&owner].epoch)
}

/// Returns the invariant that two facts violate together, if any.
pub(crate) fn conflict(one: &Fact, other: &Fact) -> Option<&'static str> {
    match (one, other) {
        (Fact::Served(one), Fact::Served(other)) if one.1 == other.1 && one.0 != other.0 => {
            Some("a slot has two primaries in one epoch")
        }
        (Fact::Served((owner, _)), Fact::Discarded(node)) if owner == node => {
            Some("a proposal applied after it was decided")
        }
        (Fact::Committed(one), Fact::Committed(other))
            if one.id() == other.id()
                && one.stamp().version <= other.stamp().version
                && !preserves(one, other) =>
        {
            Some("a committed record is lost")
        }
        _ => None,
    }
}

/// Returns whether `later` contains every part of `earlier` that has not changed since.
fn preserves(earlier: &Record, later: &Record) -> bool {
    if earlier.stamp().version == later.stamp().version {
        return earlier == later;
    }
    let has_changed = |key| earlier.is_active() && later.version_of(key) > earlier.stamp().version;
    let mut primaries = earlier.shards().keys().chain(later.shards().keys());
    let same_voters = (earlier.voters(), earlier.phase()) == (later.voters(), later.phase());
    earlier.stamp() < later.stamp()
        && (same_voters || has_changed(Key::Voters))
        && primaries.all(|primary| {
            earlier.shards().get(primary) == later.shards().get(primary)
                || has_changed(Key::Shard(*primary))
        })
}
