//! A modeled node: the production `Agreement`, its disk, and its view of the slots' owner.

use std::sync::Arc;

use shoal_record::{Agreement, Bytes, Change, Epoch, Key, Message, Output, Phase, Record};
use shoal_record::{Outcome, Slot, SlotSet, State, Status, Token, Write};

use crate::network::{A, Envelope, envelopes, first_record, id, index, shard_id};

/// A primary and its config epoch.
pub(crate) type Claim = (usize, Epoch);

/// The only register of the model.
const REGISTER: &str = "lock";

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
    /// Sets the register to a value that no other operation has, or removes it, through a voter.
    Write(usize, Option<u8>),
    /// Sends this node's pending write again, through a voter.
    Resend(usize),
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
    Written(Attempt, Outcome),
}

/// A write, as its node sees it.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub(crate) struct Attempt {
    pub(crate) node: usize,
    /// The version of the record that the node has read.
    base: u64,
    old: Option<u8>,
    pub(crate) new: Option<u8>,
}

#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(crate) struct Node {
    me: usize,
    size: usize,
    pub(crate) agreement: Agreement,
    disk: Bytes,
    view: Claim,
    is_importing: bool,
    write: Option<(Attempt, Write)>,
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
            write: None,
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
                    if let Some((attempt, write)) = &self.write
                        && let Some(outcome) = write.outcome(&record)
                    {
                        facts.push(Fact::Written(*attempt, outcome));
                        self.write = None;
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
        self.write = None;
    }

    /// Begins a write, unless one is pending or there is nothing to remove.
    fn begin_write(&mut self, new: Option<u8>) -> Option<()> {
        let record = self.agreement.record().filter(|_| self.write.is_none())?;
        let (node, base, old) = (self.me, record.stamp().version, value(record));
        let (version, nonce) = (record.register(REGISTER).version, base * 4 + node as u64);
        let bytes = new.as_ref().map(std::slice::from_ref);
        let write = Write::new(record, REGISTER, version, bytes, nonce).ok()?;
        self.write = Some((
            Attempt {
                node,
                base,
                old,
                new,
            },
            write,
        ));
        Some(())
    }

    fn send_write(&mut self, via: usize) -> bool {
        let write = self.write.as_ref();
        write
            .inspect(|(_, write)| self.agreement.send_write(id(via), write))
            .is_some()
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
            Operation::Write(via, new) => {
                return self.begin_write(*new).is_some() && self.send_write(*via);
            }
            Operation::Resend(via) => return self.send_write(*via),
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

fn value(record: &Record) -> Option<u8> {
    record.register(REGISTER).value.map(|bytes| bytes[0])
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
        (Fact::Committed(one), Fact::Committed(other))
            if value(one).is_some()
                && value(one) == value(other)
                && one.register(REGISTER) != other.register(REGISTER) =>
        {
            Some("a write applied twice")
        }
        (
            Fact::Written(one, Outcome::Applied(at)),
            Fact::Written(other, Outcome::Applied(other_at)),
        ) if one != other && at <= other_at && other.base < at.version => {
            Some("two concurrent writes both won")
        }
        (Fact::Written(write, Outcome::Rejected), Fact::Committed(record))
            if write.new.is_some() && write.new == value(record) =>
        {
            Some("a rejected write applied")
        }
        (Fact::Written(write, Outcome::Applied(at)), Fact::Committed(record)) => {
            let version = record.stamp().version;
            if (write.base..at.version).contains(&version) && value(record) != write.old {
                Some("a write replaced a value that it had not read")
            } else if version == at.version && value(record) != write.new {
                Some("an applied write is not in the record")
            } else {
                None
            }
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
    let register = later.register(REGISTER);
    earlier.stamp() < later.stamp()
        && (value(earlier) == value(later) || register.version.version > earlier.stamp().version)
        && (same_voters || has_changed(Key::Voters))
        && primaries.all(|primary| {
            earlier.shards().get(primary) == later.shards().get(primary)
                || has_changed(Key::Shard(*primary))
        })
}
