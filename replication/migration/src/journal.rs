//! The replicated and persisted record of unfinished migrations.

use alloc::boxed::Box;
use alloc::vec::Vec;

use shoal_resp::{Limits, Progress, RequestParser};
use shoal_slots::{NodeId, SlotSet, UnixMillis};

use crate::message::{Message, MessageError};
use crate::plan::MigrationId;

/// The direction in which a migration moves slots, from the perspective of this shard.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub enum Direction {
    /// This shard is the source.
    Export,
    /// This shard is the target.
    Import,
}

/// An unfinished migration in a [`Journal`].
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
pub struct Record {
    /// The name of the migration.
    pub id: MigrationId,
    /// Whether the slots leave or enter this shard.
    pub direction: Direction,
    /// The slots.
    pub slots: SlotSet,
    /// Whether this node has all data of the slots. Always `true` for an export.
    pub complete: bool,
}

impl Record {
    /// Returns the slots whose keys on this node are only copies, given the slots that this shard
    /// owns. Clients must not see those keys, and the primary must delete them when the migration
    /// ends.
    ///
    /// Ownership does not turn an incomplete import into live data, because it can contain partial
    /// values and keys that the source has since deleted.
    #[must_use]
    pub fn copies(&self, owned: &SlotSet) -> SlotSet {
        if self.complete {
            self.slots.difference(owned)
        } else {
            self.slots.clone()
        }
    }
}

/// The unfinished migrations of a shard, and the [empty start](Self::empty_start) that it has imported.
///
/// A primary applies each journal message here, and also appends it to its replication stream and
/// its AOF. Snapshots contain the [encoded](Self::encode) journal. Every copy of the dataset
/// therefore has a matching journal, and can identify imported keys after a failover or a restart.
///
/// ```
/// use shoal_migration::{Journal, Message, MigrationId, NodeId, SlotSet};
///
/// let id = MigrationId::parse(&[b'a'; 40]).unwrap();
/// let slots = Box::new(SlotSet::full());
/// let mut journal = Journal::default();
/// journal.apply(&Message::Establish { id, source: NodeId::ZERO, slots });
/// let mut after_restart = Journal::default();
/// after_restart.decode(&journal.encode()).unwrap();
/// assert!(after_restart.copies(&SlotSet::new()).is_full());
/// ```
#[derive(Clone, Debug, Default, Eq, Hash, PartialEq)]
pub struct Journal {
    /// Records of the same direction never share a slot, which bounds their number.
    records: Vec<Record>,
    empty_start: Option<UnixMillis>,
}

impl Journal {
    /// Applies a message from the primary or the AOF. Returns the record that the message ends.
    pub fn apply(&mut self, message: &Message) -> Option<Record> {
        match message {
            Message::Establish { id, slots, .. } => self.begin(*id, Direction::Import, slots),
            Message::ExportBegin { id, slots } => self.begin(*id, Direction::Export, slots),
            Message::Complete(id) => {
                let records = self.records.iter_mut().filter(|record| record.id == *id);
                records.for_each(|record| record.complete = true);
            }
            // A Valkey primary forwards the source's `PAUSED`, which names no migration.
            Message::Paused => self.assume_complete(),
            Message::EmptyStart(time) => self.empty_start = self.empty_start.max(Some(*time)),
            Message::Finish { id, .. } | Message::ExportEnd(id) => {
                let index = self.records.iter().position(|record| record.id == *id)?;
                return Some(self.records.remove(index));
            }
            _ => {}
        }
        None
    }

    /// Adds a record. It replaces older records of the same slots, whose end this node has missed.
    fn begin(&mut self, id: MigrationId, direction: Direction, slots: &SlotSet) {
        // A record without slots has no valid encoding.
        if slots.is_empty() {
            return;
        }
        self.records.retain_mut(|old| {
            if old.direction == direction {
                old.slots.subtract(slots);
            }
            old.id != id && !old.slots.is_empty()
        });
        self.records.push(Record {
            id,
            direction,
            slots: slots.clone(),
            complete: direction == Direction::Export,
        });
    }

    /// Marks all imports as complete, so that only the keys of unowned slots count as copies.
    ///
    /// Call this when a replica continues with another primary. If that primary keeps no journal,
    /// the records never end, and must not mark keys that the shard later owns as copies.
    pub fn assume_complete(&mut self) {
        for record in &mut self.records {
            record.complete = true;
        }
    }

    /// Returns the unfinished migrations, oldest first.
    #[must_use]
    pub fn records(&self) -> &[Record] {
        &self.records
    }

    /// Returns the latest time of any [`Message::EmptyStart`]. It outlasts its migration, because the
    /// source may leave the cluster.
    #[must_use]
    pub const fn empty_start(&self) -> Option<UnixMillis> {
        self.empty_start
    }

    /// Removes the [empty start](Self::empty_start). Call this when the dataset is replaced.
    pub const fn clear_empty_start(&mut self) {
        self.empty_start = None;
    }

    /// Returns the union of [`Record::copies`] over all records.
    #[must_use]
    pub fn copies(&self, owned: &SlotSet) -> SlotSet {
        let records = self.records.iter();
        records.fold(SlotSet::new(), |all, it| all.union(&it.copies(owned)))
    }

    /// Returns the messages that recreate this journal.
    pub fn messages(&self) -> impl Iterator<Item = Message> {
        let records = self.records.iter().flat_map(|record| {
            let (id, slots) = (record.id, Box::new(record.slots.clone()));
            // Replicas ignore the source, so the journal does not store it.
            let source = NodeId::ZERO;
            let (begin, complete) = match record.direction {
                Direction::Export => (Message::ExportBegin { id, slots }, false),
                Direction::Import => (Message::Establish { id, source, slots }, record.complete),
            };
            core::iter::once(begin).chain(complete.then_some(Message::Complete(id)))
        });
        records.chain(self.empty_start.map(Message::EmptyStart))
    }

    /// Returns [`Self::messages`] as a sequence of RESP commands.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        self.messages().for_each(|it| it.encode(&mut out));
        out
    }

    /// Applies the messages in `bytes`, which [`Self::encode`] has produced.
    ///
    /// # Errors
    /// Returns an error at the first invalid message. Earlier messages stay applied.
    pub fn decode(&mut self, mut bytes: &[u8]) -> Result<(), MessageError> {
        let mut parser = RequestParser::new(Limits::default());
        while !bytes.is_empty() {
            let Ok(Progress::Request { consumed }) = parser.parse(bytes) else {
                return Err(MessageError::Syntax);
            };
            self.apply(&Message::parse(parser.args(bytes))?);
            bytes = bytes.get(consumed..).unwrap_or_default();
        }
        Ok(())
    }
}
