//! A model of a shard's data, and of the writes that clients have seen acknowledged.

use shoal_slots::{Epoch, ReplOffset};

/// A replication stream from its start, in which each write or marker takes one byte. It also
/// represents the dataset that the stream produces.
#[derive(Clone, Default, Eq, PartialEq)]
pub struct Stream(Vec<Entry>);

#[derive(Clone, Copy, Eq, PartialEq)]
struct Entry {
    epoch: Epoch,
    /// The number of a write, which is unique in the run, or `None` for a marker.
    write: Option<u32>,
}

impl Stream {
    pub fn push(&mut self, epoch: Epoch, write: Option<u32>) {
        self.0.push(Entry { epoch, write });
    }

    pub fn end(&self) -> ReplOffset {
        ReplOffset(self.0.len() as u64)
    }

    /// Returns the epoch of the last entry and the end, or `None` if the stream is empty.
    pub fn version(&self) -> Option<(Epoch, ReplOffset)> {
        Some((self.0.last()?.epoch, self.end()))
    }

    pub fn writes(&self) -> impl Iterator<Item = u32> {
        self.0.iter().filter_map(|entry| entry.write)
    }

    pub fn starts_with(&self, earlier: &Self) -> bool {
        self.0.starts_with(&earlier.0)
    }

    /// Removes the last write, and the markers after it.
    pub fn lose_last_write(&mut self) {
        if let Some(index) = self.0.iter().rposition(|entry| entry.write.is_some()) {
            self.0.truncate(index);
        }
    }
}

/// The clients of one shard.
#[derive(Clone, Default)]
pub struct Clients {
    writes_sent: u32,
    /// The longest sequence of writes that a reply has reflected.
    acknowledged: Vec<u32>,
    /// Whether an operator has accepted the loss of acknowledged writes.
    pub accept_loss: bool,
}

/// The reply to a read or a write.
#[derive(Clone)]
pub struct Reply {
    writes: Vec<u32>,
    /// Whether the reply misses a write that was acknowledged before the command ran.
    is_stale: bool,
}

impl Clients {
    /// Executes a command on `stream`.
    pub fn execute(&mut self, stream: &mut Stream, epoch: Epoch, is_write: bool) -> Reply {
        if is_write {
            self.writes_sent += 1;
            stream.push(epoch, Some(self.writes_sent));
        }
        Reply {
            writes: stream.writes().collect(),
            is_stale: self.missing_from(stream) > 0,
        }
    }

    /// Checks that the replies so far, including this one, are linearizable.
    pub fn receive(&mut self, reply: Reply) {
        if self.accept_loss {
            return;
        }
        assert!(!reply.is_stale, "a reply misses an acknowledged write");
        if !self.acknowledged.starts_with(&reply.writes) {
            assert!(
                reply.writes.starts_with(&self.acknowledged),
                "two primaries acknowledge different writes"
            );
            self.acknowledged = reply.writes;
        }
    }

    /// Returns the number of acknowledged writes that the promotion of `stream` would lose, and
    /// whose loss is not accepted.
    pub fn missing_from(&self, stream: &Stream) -> usize {
        if self.accept_loss {
            return 0;
        }
        let pairs = self.acknowledged.iter().zip(stream.writes());
        self.acknowledged.len() - pairs.take_while(|(one, other)| *one == other).count()
    }
}
