//! A transaction that runs in pieces: one for each slot with `proxy-transactions split`, and then its
//! messages, which must go to the node of the subscribers.

use std::collections::BTreeMap;

use shoal_commands::Attributes;
use shoal_resp::write_command;
use shoal_slots::Slot;

use super::keys::Slots;
use super::{Finish, Next, TOO_LARGE};
use crate::buffer::append;
use crate::context::Context;
use crate::exchange::{Exchange, Mode, Target, Traits};
use crate::merge::{Layout, Split, first_error, take_value};
use crate::request::Request;
use crate::scripts::Sha;
use crate::wire;

/// The commands that a node executes as one transaction.
pub(super) struct Piece {
    /// Starts with `MULTI`.
    pub(super) request: Vec<u8>,
    pub(super) queued: usize,
    pub(super) slots: Slots,
    pub(super) scripts: Vec<Sha>,
}

impl Piece {
    pub(super) fn new(slots: Slots) -> Self {
        let mut request = Vec::new();
        write_command(&mut request, &[b"MULTI"]);
        Self {
            request,
            queued: 0,
            slots,
            scripts: Vec::new(),
        }
    }

    pub(super) fn add(&mut self, command: &[u8]) {
        append(&mut self.request, command);
        self.queued += 1;
    }
}

/// The place of a queued command's reply.
enum Source {
    /// The next reply of the piece with this index.
    Piece(usize),
    /// The next replies of these pieces.
    Split(Split, Vec<usize>),
    /// The reply to this `PUBLISH`.
    Message(Vec<u8>),
    Done(Vec<u8>),
}

/// What is needed to build the reply to `EXEC`.
pub(crate) struct Batch {
    commands: Vec<Source>,
    /// The number of pieces, which are the job's last parts. It is 0 once they have run.
    pieces: usize,
    may_write: bool,
    pub(crate) is_watched: bool,
}

impl Batch {
    /// Divides `whole`, by slot if `splits`. Returns `None` if the pieces would be too large.
    pub(super) fn new(
        cx: &mut Context,
        whole: &Piece,
        splits: bool,
        [may_write, is_watched]: [bool; 2],
    ) -> Option<(Self, Vec<Piece>)> {
        let (mut pieces, mut indexes) = (Vec::new(), BTreeMap::new());
        let mut add = |slot: Option<Slot>, bytes: &[u8], script: Option<Sha>| {
            let slot = slot.or(whole.slots.first()).filter(|_| splits);
            let index = *indexes.entry(slot).or_insert_with(|| {
                pieces.push(Piece::new(slot.map_or(whole.slots, Slots::One)));
                pieces.len() - 1
            });
            pieces[index].add(bytes);
            pieces[index].scripts.extend(script);
            index
        };
        let (mut rest, mut commands) = (&whole.request[..], Vec::new());
        take_value(&mut rest);
        while let Some(bytes) = take_value(&mut rest) {
            commands.push(Request::with(cx, bytes, |cx, request| {
                let slots = Slots::of(request, None);
                let layout = Layout::of(request.command).filter(|it| it.fits(request.args));
                Some(match (slots, layout) {
                    (Slots::None, _) if request.attributes.contains(Attributes::PUBLISHES) => {
                        Source::Message(bytes.to_vec())
                    }
                    (Slots::Several(_), Some(layout)) if splits => {
                        let limit = cx.config.request_max();
                        let (split, parts) = Split::new(layout, request.args, limit)?;
                        let parts = parts.iter().map(|(slot, it)| add(Some(*slot), it, None));
                        Source::Split(split, parts.collect())
                    }
                    _ => Source::Piece(add(slots.first(), bytes, request.note_script(cx))),
                })
            })??);
        }
        if pieces.is_empty() {
            pieces.push(Piece::new(whole.slots));
        }
        let batch = Self {
            commands,
            pieces: pieces.len(),
            may_write,
            is_watched,
        };
        Some((batch, pieces))
    }

    /// Returns whether the transaction has run, so that only its messages remain.
    pub(super) const fn has_run(&self) -> bool {
        self.pieces == 0
    }

    pub(super) const fn mode(&self) -> Mode {
        match self.is_watched || self.pieces == 0 {
            true => Mode::Chain,
            false => Mode::Merged,
        }
    }

    /// Collects the replies of the pieces and sends the messages, or else collects those replies.
    pub(crate) fn finish(mut self, cx: &Context, exchange: &mut Exchange) -> Next {
        if exchange.job.is_oversized {
            return Next::conclude(exchange, &wire::error(TOO_LARGE));
        }
        let replies = exchange.job.replies();
        if self.pieces == 0 {
            let is_message = |it: &&mut Source| matches!(it, Source::Message(_));
            let messages = self.commands.iter_mut().filter(is_message);
            messages
                .zip(replies)
                .for_each(|(it, reply)| *it = Source::Done(reply.to_vec()));
        } else if let Err(reply) = self.collect(&replies[replies.len() - self.pieces..], exchange) {
            return Next::conclude(exchange, &reply);
        }
        exchange.job.clear_parts();
        let home = Target::Slot(exchange.router.home(cx));
        for command in &self.commands {
            match command {
                Source::Message(request) => _ = exchange.job.push(request, home, Traits::empty()),
                Source::Done(reply) => exchange.job.buffered += reply.len(),
                _ => {}
            }
        }
        if !exchange.job.parts.is_empty() {
            (self.pieces, self.is_watched) = (0, false);
            return Next::finish(Finish::Batch(self));
        }
        let reply = exchange.encode(|out| {
            out.array(self.commands.len());
            for command in &self.commands {
                if let Source::Done(reply) = command {
                    out.raw(reply);
                }
            }
        });
        Next::conclude(exchange, &reply)
    }

    /// Gives each command its reply. Fails with the reply to `EXEC` if a piece has not run.
    fn collect(&mut self, replies: &[&[u8]], exchange: &Exchange) -> Result<(), Vec<u8>> {
        first_error(replies, self.may_write).map_or(Ok(()), Err)?;
        let arrays = replies.iter().map(|it| Some(wire::array(it)?.1));
        let aborted = || exchange.encode(|out| out.null_array());
        let mut rests: Vec<&[u8]> = arrays.collect::<Option<_>>().ok_or_else(aborted)?;
        let mut next = |index: &usize| take_value(&mut rests[*index]).unwrap_or(b"$-1\r\n");
        for command in &mut self.commands {
            *command = Source::Done(match command {
                Source::Piece(index) => next(index).to_vec(),
                Source::Split(split, indexes) => {
                    let replies = Vec::from_iter(indexes.iter().map(&mut next));
                    split.merge(&replies, exchange.router.version())
                }
                _ => continue,
            });
        }
        Ok(())
    }
}
