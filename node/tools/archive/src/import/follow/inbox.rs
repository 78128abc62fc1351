//! The events of one shard that wait to be replayed.
//!
//! A primary deletes the keys of a slot that has moved away, and its stream shows no difference to
//! a client's deletion. A deletion therefore waits here for the next *mark*, which lists the slots
//! that the primary still had at a later offset.

use std::collections::VecDeque;

use bytes::Bytes;
use shoal_capture::{Change, Command};

use super::key::Key;
use super::replay::Content;
use super::sampler::content_of;
use crate::command::{is_client_write, is_deletion};
use crate::mark::Mark;
use crate::piece::{PIECE_LEN, Splitter};

/// The size in bytes at which an inbox is full.
const SIZE_MAX: usize = 8 << 20;

#[derive(Debug)]
pub(super) enum Event {
    SnapshotKey(Key, Content),
    /// The commands of a transaction, and the offset of its end.
    Transaction(Vec<Command>, u64),
    /// Any other change.
    Change(Box<Change>),
    /// Keepalive messages have advanced the stream to this offset.
    Offset(u64),
    Mark(Box<Mark>),
}

#[derive(Debug)]
pub(super) struct Inbox {
    /// Each event with its size.
    events: VecDeque<(Event, usize)>,
    size: usize,
    splitter: Splitter,
    /// The offset up to which the shard's slots are known.
    pub(super) confirmed: u64,
    /// The offset up to which the stream has arrived.
    pub(super) received: u64,
}

impl Inbox {
    pub(super) fn new() -> Self {
        Self {
            events: VecDeque::new(),
            size: 0,
            splitter: Splitter::new(PIECE_LEN),
            confirmed: 0,
            received: 0,
        }
    }

    /// Adds a change at the Unix time `now`, in milliseconds.
    pub(super) fn push_change(&mut self, change: Change, now: i64) {
        match change {
            Change::KeyPart {
                db,
                key: name,
                value,
                expire_at,
                is_last,
            } => {
                let (key, expires) = (Key { db, name }, expire_at.map(|at| at.0));
                if let Some(whole) = self.splitter.push(value, is_last) {
                    return self.push(Event::SnapshotKey(key, content_of(&whole, expires, now)));
                }
                while let Some(piece) = self.splitter.pop() {
                    self.push(Event::SnapshotKey(
                        key.clone(),
                        Content::Value(piece.into(), expires),
                    ));
                }
            }
            Change::Unsupported {
                db,
                key: name,
                reason,
            } => {
                self.push(Event::SnapshotKey(
                    Key { db, name },
                    Content::Unsupported(reason),
                ));
            }
            Change::Transaction { commands, position } => {
                self.push(Event::Transaction(commands, position.offset.0))
            }
            other => self.push(Event::Change(Box::new(other))),
        }
    }

    pub(super) fn push(&mut self, event: Event) {
        if let Event::Offset(offset) | Event::Transaction(_, offset) = event {
            self.received = offset;
        }
        let size = event.size();
        self.size += size;
        self.events.push_back((event, size));
    }

    pub(super) const fn is_full(&self) -> bool {
        self.size >= SIZE_MAX
    }

    pub(super) fn peek(&self) -> Option<&Event> {
        self.events.front().map(|(event, _)| event)
    }

    /// Returns whether the next event must wait for a mark. A full inbox cannot receive that mark,
    /// so it does not wait.
    pub(super) fn awaits_mark(&self) -> bool {
        let Some(Event::Transaction(commands, end)) = self.peek() else {
            return false;
        };
        *end > self.confirmed && !self.is_full() && commands.iter().any(|it| is_deletion(&it.args))
    }

    pub(super) fn pop(&mut self) -> Option<Event> {
        let (event, size) = self.events.pop_front()?;
        self.size -= size;
        Some(event)
    }

    pub(super) fn has_client_write(&self) -> bool {
        self.events.iter().any(|(event, _)| match event {
            Event::Transaction(commands, _) => commands.iter().any(|it| is_client_write(&it.args)),
            _ => false,
        })
    }
}

impl Event {
    /// Returns the approximate memory usage in bytes.
    fn size(&self) -> usize {
        let contents = match self {
            Self::SnapshotKey(key, content) => key.name.len() + content.size(),
            Self::Transaction(commands, _) => {
                let mut size = 0;
                for command in commands {
                    for arg in &command.args {
                        size += size_of::<Bytes>() + arg.len();
                    }
                }
                size
            }
            Self::Change(_) | Self::Mark(_) => size_of::<shoal_slots::SlotSet>(),
            Self::Offset(_) => 0,
        };
        size_of::<Self>() + contents
    }
}
