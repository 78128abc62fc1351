//! How much memory is used, known without asking the allocator each time.
//!
//! Only the allocator knows the truth, and asking it takes longer than a command. So the shell asks it some times per
//! second, and between two answers our own books say what was added and freed since. In a simulation,
//! where there is no allocator to ask, the books are all there is.

use crate::data_plane::event::MemoryFacts;

/// What the parts of the plane know to hold, in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Books {
    pub(crate) keyspace: u64,
    /// What is deleted already but not freed.
    pub(crate) garbage: u64,
    /// What is kept for a snapshot.
    pub(crate) snapshot: u64,
    /// The stream for the replicas.
    pub(crate) stream: u64,
    /// What the stream holds beyond the size of its backlog: whole chunks, and what replicas have not read yet.
    pub(crate) surplus: u64,
    /// The same while there are replicas, to which INFO ascribes it.
    pub(crate) replicas: u64,
    /// What clients have not read.
    pub(crate) clients: u64,
    /// What of it tells them of evicted keys.
    pub(crate) echo: u64,
    /// What the disk has not written.
    pub(crate) aof: u64,
    /// How long commands took.
    pub(crate) timing: u64,
}

impl Books {
    const fn sum(&self) -> u64 {
        self.keyspace
            + self.garbage
            + self.snapshot
            + self.stream
            + self.clients
            + self.aof
            + self.timing
    }

    /// What `maxmemory` does not limit. Evicting keys would lead to more evictions otherwise, as every `DEL` goes into the
    /// stream and the log, and every old value into the snapshot.
    pub(crate) const fn not_limited(&self) -> u64 {
        self.surplus + self.aof + self.snapshot + self.echo + self.garbage
    }
}

/// What is known of the memory.
#[derive(Debug, Default)]
pub(crate) struct MemoryWatch {
    /// The last answer of the allocator.
    facts: MemoryFacts,
    /// The books at that moment.
    books: u64,
    /// What was used before there was any data.
    startup: Option<u64>,
    /// The most that was ever used.
    peak: u64,
}

impl MemoryWatch {
    /// The allocator answered.
    pub(crate) fn set_facts(&mut self, facts: MemoryFacts, books: &Books) {
        self.facts = facts;
        self.books = books.sum();
        self.startup.get_or_insert(facts.allocated);
        self.note_peak(books);
    }

    /// What the allocator said last.
    pub(crate) const fn facts(&self) -> MemoryFacts {
        self.facts
    }

    /// The memory in use, in bytes: `used_memory`.
    pub(crate) fn used(&self, books: &Books) -> u64 {
        (self.facts.allocated + books.sum())
            .saturating_sub(self.books)
            .max(books.sum())
    }

    /// What of it counts for `maxmemory`.
    pub(crate) fn limited(&self, books: &Books) -> u64 {
        self.used(books).saturating_sub(books.not_limited())
    }

    pub(crate) fn note_peak(&mut self, books: &Books) {
        self.peak = self.peak.max(self.used(books));
    }

    /// The most that was ever used.
    pub(crate) const fn peak(&self) -> u64 {
        self.peak
    }

    /// What was used before there was any data, if that is known.
    pub(crate) fn startup(&self) -> u64 {
        self.startup.unwrap_or_default()
    }
}
