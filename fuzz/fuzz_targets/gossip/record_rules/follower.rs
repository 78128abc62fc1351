//! A node that never leads. Its replies and its stored state must be exactly the model's.

use std::iter;

use shoal_record::{Agreement, Epoch, Message, Output, Phase, RecordId};

use super::changes::{self, Kind, Proposal};
use super::codec::{Encoder, Stored, decode, status};
use super::draw::Draw;
use super::model::{CLIENT, ME, Model, id, token};

struct Run<'a> {
    draw: &'a mut Draw,
    node: Agreement,
    stored: Stored,
    expected: Vec<Output>,
}

pub fn run(draw: &mut Draw) {
    let mut stored = Stored::new(Model::generate(draw));
    stored.binding = draw.pick(&[0, 1, 1]);
    let node = Agreement::new(id(ME), stored.decode());
    let mut run = Run {
        draw,
        node,
        stored,
        expected: Vec::new(),
    };
    for _ in 0..12 {
        let before = run.stored.encode();
        match run.draw.below(16) {
            0..=2 => run.request_vote(),
            3..=5 => run.store(),
            6..=8 => run.commit(),
            9 | 10 => run.heartbeat(),
            11 => run.reject(),
            12..=14 => run.propose(),
            _ => run.abandon(),
        }
        run.compare(&before);
    }
}

impl Run<'_> {
    fn is_active(&self) -> bool {
        self.stored.binding != 2
    }

    fn compare(&mut self, before: &[u8]) {
        let (is_active, after) = (self.is_active(), self.stored.encode());
        let (node, stored) = (&mut self.node, &self.stored);
        if after != before {
            self.expected.insert(0, Output::Save);
        }
        assert_eq!(
            Vec::from_iter(iter::from_fn(|| node.poll_output())),
            self.expected.split_off(0)
        );
        assert_eq!(node.state().encode(), after);
        assert_eq!(
            node.status(),
            status(ME, &stored.committed, is_active, stored.binding == 1)
        );
        assert_eq!(
            (node.record().is_some(), node.abandoned_record().is_some()),
            (is_active, !is_active)
        );
        assert_eq!(
            node.undecided(),
            stored
                .undecided
                .filter(|_| is_active)
                .map(|it| changes::key(it.0))
        );
        assert_eq!(
            node.has_abandoned_proposal(),
            !is_active && stored.undecided.is_some()
        );
        assert_eq!(
            node.needs_retry(),
            is_active && stored.uncommitted.is_some()
        );
        assert!(node.next_id(0).generation > stored.committed.id.generation);
    }

    fn deliver(&mut self, message: Message, accepts: bool) {
        self.node.handle_message(id(CLIENT), message, |_| accepts);
    }

    fn reply(&mut self, message: Message) {
        self.expected.push(Output::Send(id(CLIENT), message));
    }

    fn reply_with_status(&mut self) {
        let status = status(
            ME,
            &self.stored.committed,
            self.is_active(),
            self.stored.binding == 1,
        );
        self.reply(Message::Status(status));
    }

    /// Returns a copy whose ID, term and version are next to those of the node.
    fn copy(&mut self) -> Model {
        let mut copy = self
            .draw
            .pick(&[&self.stored.committed, self.stored.latest()])
            .clone();
        let term = self.draw.pick(&[copy.stamp.term, self.stored.term]);
        copy.stamp.term = term.saturating_add_signed(self.draw.pick(&[-1, 0, 0, 1]));
        copy.id.nonce = copy
            .id
            .nonce
            .saturating_add_signed(self.draw.pick(&[-1, 0, 0, 0, 0, 0, 1]));
        copy.stamp.version += self.draw.pick(&[0, 1, 1]);
        if self.draw.flag() {
            (copy.voters_version, copy.absent_version) = (copy.stamp.version, copy.stamp.version);
        }
        copy
    }

    /// Returns whether the node accepts a request. It rejects one of an earlier term.
    fn accepts(&mut self, id: RecordId, term: u64) -> bool {
        let takes_part = self.is_active() && id == self.stored.committed.id;
        if takes_part && term < self.stored.term {
            let reject = Message::Reject {
                id,
                term: self.stored.term,
            };
            assert_eq!(
                Encoder::new()
                    .byte(8)
                    .record_id(id)
                    .words(&[self.stored.term])
                    .message(),
                reject
            );
            self.reply(reject);
        }
        takes_part && term >= self.stored.term
    }

    fn request_vote(&mut self) {
        let (Model { id, stamp, .. }, term) = (self.copy(), self.copy().stamp.term);
        let mut request = Encoder::new();
        self.deliver(
            request
                .byte(4)
                .record_id(id)
                .words(&[term, 5])
                .stamp(stamp)
                .message(),
            true,
        );
        if self.accepts(id, term) && term > self.stored.term {
            self.stored.term = term;
            let (newer, mut vote) = (
                Some(self.stored.latest()).filter(|it| it.stamp > stamp),
                Encoder::new(),
            );
            vote.byte(5)
                .record_id(id)
                .words(&[term, 5, token(ME).0])
                .byte(newer.is_some());
            self.reply(newer.into_iter().fold(&mut vote, Encoder::record).message());
        }
    }

    fn store(&mut self) {
        let copy = self.copy();
        self.deliver(Encoder::new().byte(6).record(&copy).message(), true);
        if self.accepts(copy.id, copy.stamp.term) {
            self.reply(
                Encoder::new()
                    .byte(7)
                    .record_id(copy.id)
                    .stamp(copy.stamp)
                    .words(&[token(ME).0])
                    .message(),
            );
            if copy.stamp > self.stored.latest().stamp {
                (self.stored.term, self.stored.uncommitted) = (copy.stamp.term, Some(copy));
            }
        }
    }

    fn reject(&mut self) {
        let Model { id, stamp, .. } = self.copy();
        self.deliver(
            Message::Reject {
                id,
                term: stamp.term,
            },
            true,
        );
        if self.is_active() && id == self.stored.committed.id {
            self.stored.term = self.stored.term.max(stamp.term);
        }
    }

    fn advance(&mut self, copy: Model) {
        let stored = &mut self.stored;
        stored.term = stored.term.max(copy.stamp.term);
        stored.uncommitted.take_if(|it| it.stamp <= copy.stamp);
        stored
            .undecided
            .take_if(|(key, base)| copy.version_of(*key) > *base);
        stored.committed = copy;
    }

    fn commit(&mut self) {
        let (copy, accepts, own) = (self.copy(), self.draw.flag(), self.stored.committed.clone());
        let (record, is_later) = (decode(&copy), copy.id == own.id && copy.stamp > own.stamp);
        if !self.is_active() && self.draw.flag() {
            assert_eq!(self.node.update_abandoned(&record), is_later);
            return if is_later {
                self.advance(copy)
            };
        }
        self.deliver(Message::Commit(record.clone()), accepts);
        if is_later && self.is_active() {
            self.advance(copy);
        } else if copy.id > own.id && (own.phase == Phase::Enabling || !self.is_active()) {
            self.stored = Stored {
                binding: 0,
                ..Stored::new(copy)
            };
        } else {
            if copy.id == own.id && copy.stamp.version < own.stamp.version {
                self.reply(Message::Commit(decode(&own)));
            }
            if copy.id == own.id && !self.is_active() {
                self.reply_with_status();
            }
            return;
        }
        self.stored.binding |= u8::from(accepts);
        self.expected.push(Output::Committed(record));
        if own.phase == Phase::Enabling {
            self.reply_with_status();
        }
    }

    /// Whichever node is behind gets the record, or is asked for it.
    fn heartbeat(&mut self) {
        let (mut theirs, own) = (self.copy(), self.stored.committed.clone());
        theirs.stamp.version -= self.draw.pick(&[0, 1]);
        let status = status(CLIENT, &theirs, !self.draw.one_in(4), true);
        let status = (!self.draw.one_in(5)).then_some(status);
        let known = self.node.status_of(&id(CLIENT)).filter(|it| !it.is_active);
        self.node.handle_heartbeat(id(CLIENT), status);
        assert_eq!(self.node.status_of(&id(CLIENT)), status.or(known));
        let lacks_record = self.is_active() && (status.is_none() || theirs.id < own.id);
        let order = status
            .filter(|_| theirs.id == own.id)
            .map(|it| (it.is_active, theirs.stamp.version.cmp(&own.stamp.version)));
        if lacks_record || order.is_some_and(|it| it.0 && it.1.is_lt()) {
            self.reply(Message::Commit(decode(&own)));
        } else if self.is_active() && order.is_some_and(|it| it.1.is_gt()) {
            self.reply_with_status();
        }
    }

    fn propose(&mut self) {
        let model = &self.stored.committed;
        let mut proposal = Proposal::generate(self.draw, model);
        proposal.base = model.stamp.version;
        let (change, message) = proposal.encode(model);
        let is_blocked = self
            .stored
            .undecided
            .is_some_and(|it| it.0 != proposal.key())
            || proposal.kind == Kind::Enable && model.phase == Phase::Enabling;
        let is_sent = self.node.propose(id(CLIENT), Epoch(proposal.epoch), change);
        assert_eq!(is_sent, self.is_active() && !is_blocked);
        if is_sent {
            self.stored.undecided = Some((proposal.key(), proposal.base));
            self.reply(message);
        }
    }

    fn abandon(&mut self) {
        assert_eq!(self.node.abandon(), self.is_active());
        self.stored.binding = 2;
        self.node.query_abandoned(id(ME));
        self.node.query_abandoned(id(CLIENT));
        let (model, mut touch) = (&self.stored.committed, Encoder::new());
        touch
            .byte(3)
            .record_id(model.id)
            .words(&[model.stamp.version, 0])
            .byte(Kind::Touch as u8);
        self.reply(
            touch
                .key(self.stored.undecided.map_or(Some(ME), |it| it.0))
                .message(),
        );
    }
}
