//! A voter that receives proposals and writes. It must win its election and commit each copy with
//! exactly a majority, and each copy must be the model's.

use std::iter;

use shoal_record::{
    Agreement, Message, Outcome, Output, Phase, Position, Stamp, Token, Write, WriteError,
};

use super::changes::{Kind, Proposal};
use super::codec::{Encoder, Stored, decode, status};
use super::draw::Draw;
use super::model::{CLIENT, ME, Model, id, token};

/// A write, and the version in which it has applied.
#[derive(Clone)]
struct Pending {
    write: Write,
    base: u64,
    nonce: u64,
    name: String,
    value: Option<Vec<u8>>,
    applied: Option<u64>,
}

impl Pending {
    fn is_decided(&self, model: &Model) -> bool {
        model.register(&self.name).0 > self.base
            || model.is_full_for(&self.name)
            || model.phase != Phase::Enabled
    }

    fn outcome(&self, model: &Model) -> Option<Outcome> {
        let registers = model.registers.as_ref();
        let has_receipt =
            registers.is_some_and(|it| it.receipts.iter().any(|it| it.0 == self.nonce));
        let discarded = registers.map_or(model.absent_version, |it| it.discarded_version);
        self.is_decided(model).then_some(match self.applied {
            Some(version) if has_receipt => Outcome::Applied(Position {
                id: model.id,
                version,
            }),
            _ if discarded <= self.base => Outcome::Rejected,
            _ => Outcome::Unknown,
        })
    }
}

struct Run<'a> {
    draw: &'a mut Draw,
    node: Agreement,
    stored: Stored,
    writes: Vec<Pending>,
    /// The outputs of the node that the model has not accounted for yet, in reverse order.
    outputs: Vec<Output>,
}

pub fn run(draw: &mut Draw) {
    let stored = Stored::new(Model::generate(draw));
    let node = Agreement::new(id(ME), stored.decode());
    let mut run = Run {
        draw,
        node,
        stored,
        writes: Vec::new(),
        outputs: Vec::new(),
    };
    let mut is_leader = false;
    for _ in 0..10 {
        match run.draw.below(4) {
            _ if run.stored.committed.phase == Phase::Disabled => break,
            0 => run.write(&mut is_leader),
            _ => run.propose(&mut is_leader),
        }
        assert_eq!(run.outputs, []);
        assert_eq!(run.node.state().encode(), run.stored.encode());
        assert!(!run.node.needs_retry());
    }
    assert_eq!(
        run.node.record().is_none(),
        run.stored.committed.phase == Phase::Disabled
    );
}

impl Run<'_> {
    fn deliver(&mut self, from: usize, message: Message) {
        assert_eq!(self.outputs, []);
        self.node.handle_message(id(from), message, |_| true);
        self.poll();
    }

    fn poll(&mut self) {
        self.outputs = iter::from_fn(|| self.node.poll_output()).collect();
        self.outputs.reverse();
    }

    fn expect(&mut self, output: Output) {
        assert_eq!(self.outputs.pop(), Some(output));
    }

    /// Delivers a request, after which the node updates the client or asks it for an update.
    fn request(&mut self, base: u64, message: Message) {
        self.deliver(CLIENT, message);
        let model = &self.stored.committed;
        if base < model.stamp.version {
            self.expect(Output::Send(id(CLIENT), Message::Commit(decode(model))));
        } else if base > model.stamp.version {
            self.expect(Output::Send(
                id(CLIENT),
                Message::Status(status(ME, model, true, true)),
            ));
        }
    }

    /// Expects `request` to all other voters of `model`, and answers until a majority has.
    fn round(&mut self, model: &Model, request: &Message, answer: impl Fn(Token) -> Message) {
        self.expect(Output::Save);
        let mut voters = Vec::from_iter(model.voters.iter().copied().skip(1));
        voters
            .iter()
            .for_each(|it| self.expect(Output::Send(id(*it), request.clone())));
        self.draw.shuffle(&mut voters);
        for voter in voters.into_iter().take(model.voters.len() / 2) {
            assert!(self.node.needs_retry());
            let removed = self
                .stored
                .committed
                .voters
                .difference(&model.voters)
                .next();
            assert_eq!(self.node.pending_removal(), removed.copied().map(id));
            match self.draw.below(8) {
                0 => self.deliver(voter, answer(Token(0))),
                1 => self.deliver(CLIENT, answer(token(CLIENT))),
                _ => {}
            }
            self.deliver(voter, answer(token(voter)));
        }
    }

    fn campaign(&mut self) {
        self.stored.term += 1;
        let (model, term) = (self.stored.committed.clone(), self.stored.term);
        let request = Message::RequestVote {
            id: model.id,
            term,
            candidate: token(ME),
            stamp: model.stamp,
        };
        let vote = |voter| Message::Vote {
            id: model.id,
            term,
            candidate: token(ME),
            voter,
            newer: None,
        };
        self.round(&model, &request, vote);
    }

    /// Expects the commit of the next version if `change` changes it, or if it is the term's first.
    fn commit(&mut self, change: impl FnOnce(&mut Model) -> bool) {
        let mut copy = self.stored.committed.clone();
        let is_first = copy.stamp.term < self.stored.term;
        copy.stamp = Stamp {
            term: self.stored.term,
            version: copy.stamp.version + 1,
        };
        copy.leader = Some(ME);
        if !change(&mut copy) && !is_first {
            return;
        }
        let (record, stamp) = (decode(&copy), copy.stamp);
        self.round(&copy, &Message::Store(record.clone()), |voter| {
            Message::Stored {
                id: copy.id,
                stamp,
                voter,
            }
        });
        self.expect(Output::Save);
        self.expect(Output::Broadcast(Message::Commit(record.clone())));
        self.expect(Output::Committed(record.clone()));
        for pending in &self.writes {
            assert_eq!(pending.write.outcome(&record), pending.outcome(&copy));
        }
        self.stored.committed = copy;
    }

    fn propose(&mut self, is_leader: &mut bool) {
        let proposal = Proposal::generate(self.draw, &self.stored.committed);
        self.request(proposal.base, proposal.encode(&self.stored.committed).1);
        if proposal.is_outdated(&self.stored.committed) {
            return;
        }
        if !std::mem::replace(is_leader, true) {
            self.campaign();
            // A new leader changes the voters only after its first commit.
            if matches!(proposal.kind, Kind::AddVoter | Kind::RemoveVoter) {
                self.commit(|_| false);
            }
        }
        self.commit(|it| proposal.apply(it));
    }

    /// Creates a write, and sends it or an earlier one.
    fn write(&mut self, is_leader: &mut bool) {
        self.create_write();
        if self.writes.is_empty() || self.draw.one_in(5) {
            return;
        }
        let index = self
            .writes
            .len()
            .saturating_sub(self.draw.pick(&[1, 1, 1, 2, 3]));
        let (pending, mut out) = (self.writes[index].clone(), Encoder::new());
        out.require(3)
            .byte(9)
            .record_id(self.stored.committed.id)
            .words(&[pending.base, pending.nonce]);
        out.bytes(pending.name.as_bytes())
            .byte(pending.value.is_some());
        pending.value.iter().for_each(|it| _ = out.bytes(it));
        assert_eq!(out.message(), Message::Write(pending.write.clone()));
        self.request(pending.base, out.message());
        if pending.is_decided(&self.stored.committed) {
            return;
        }
        if !std::mem::replace(is_leader, true) {
            self.campaign();
            if self.stored.committed.voters.len() == 1 {
                self.commit(|_| false);
            }
        }
        self.writes[index].applied = Some(self.stored.committed.stamp.version + 1);
        self.commit(|it| {
            it.write(&pending.name, pending.value, pending.nonce);
            true
        });
        // The version after the last removal returns to the format without registers.
        self.commit(|it| {
            let registers = it.registers.take_if(|it| it.entries.is_empty());
            registers
                .map(|registers| it.absent_version = registers.absent_version)
                .is_some()
        });
    }

    fn create_write(&mut self) {
        let (draw, model) = (&mut *self.draw, &self.stored.committed);
        let name = draw
            .pick(&["0", "0", "1", "n"])
            .repeat(draw.pick(&[1, 1, 1, 1, 1, 1, 0, 64, 65]));
        let value = (!draw.one_in(3)).then(|| vec![7; draw.pick(&[0, 1, 1, 1, 1024, 1025])]);
        let ((current, old), base, nonce) =
            (model.register(&name), model.stamp.version, draw.word());
        let version = draw.pick(&[current, current, current, current, current ^ 1, base + 1]);
        let expected = match value.as_ref().map(Vec::len) {
            _ if name.is_empty() || name.len() > 64 => Some(WriteError::NameLength(name.len())),
            Some(len @ 1025..) => Some(WriteError::ValueLength(len)),
            _ if model.phase != Phase::Enabled => Some(WriteError::NotEnabled),
            _ if version > base => Some(WriteError::UnknownVersion),
            _ if version != current => Some(WriteError::Conflict),
            None if old.is_none() => Some(WriteError::Absent),
            _ => model.is_full_for(&name).then_some(WriteError::Full),
        };
        let version = Position {
            id: model.id,
            version,
        };
        let result = Write::new(&decode(model), &name, version, value.as_deref(), nonce);
        assert_eq!(result.as_ref().err(), expected.as_ref());
        self.writes.extend(result.map(|write| Pending {
            write,
            base,
            nonce,
            name,
            value,
            applied: None,
        }));
    }
}
