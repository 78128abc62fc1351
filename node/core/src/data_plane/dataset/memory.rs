//! How much memory is used, known without asking the allocator each time.
//!
//! Only the allocator knows the truth, and asking it takes longer than a command. So the shell asks it some times per
//! second, and between two answers our own books say what was added and freed since. In a simulation,
//! where there is no allocator to ask, the books are all there is.

use shoal_keyspace::Keyspace;
use shoal_replication::Primary;

use super::evict::Evictor;
use crate::data_plane::persistence::loading::{LoadState, Loading};
use crate::data_plane::persistence::{aof::Aof, snapshots::Snapshots};
use crate::data_plane::stats::timing::Timing;
use crate::data_plane::{Clients, DataPlane, MemoryFacts, Outbox, Pause, PrimaryLink, Settings};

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

context! {
    /// The components whose memory is accounted for.
    pub(crate) struct MemoryUsers from DataPlane, MemoryLimit<'_> {
        ref {
            keyspace: Keyspace, clients: Clients, primary: Primary, snapshots: Snapshots, aof: Aof,
            timing: Timing,
        }
    }
}

impl MemoryUsers<'_> {
    /// Returns the memory that each component reports.
    pub(crate) fn books(self) -> Books {
        let backlog = self.primary.backlog();
        let stream = backlog.map_or(0, |backlog| backlog.memory() as u64);
        let kept = backlog.map_or(0, shoal_replication::Backlog::size);
        let copies = self.clients.memory.stream();
        let (stream, surplus) = (stream + copies, stream.saturating_sub(kept) + copies);
        Books {
            keyspace: self.keyspace.memory_used() as u64,
            garbage: self.keyspace.graveyard().pending_bytes(),
            snapshot: self.snapshots.memory(self.keyspace),
            stream,
            surplus,
            replicas: match self.primary.replicas().count() {
                0 => 0,
                _ => surplus,
            },
            clients: self.clients.memory.held(),
            echo: self.clients.echo.memory(),
            aof: self.aof.memory(),
            timing: self.timing.commands().memory(),
        }
    }
}

context! {
    /// Compares the used memory with `maxmemory`.
    pub(crate) struct MemoryLimit from DataPlane {
        mut { evictor: Evictor }
        ref {
            memory: MemoryWatch, keyspace: Keyspace, clients: Clients, primary: Primary,
            snapshots: Snapshots, aof: Aof, timing: Timing, loading: Loading, pause: Pause,
            upstream: Option<Box<PrimaryLink>>, settings: Settings, outbox: Outbox,
        }
    }
}

impl MemoryLimit<'_> {
    /// Updates the evictor. Returns whether the used memory has crossed the limit.
    #[inline]
    pub(super) fn check(&mut self) -> bool {
        let limit = self.settings.maxmemory;
        let over = limit > 0 && self.memory.limited(&MemoryUsers::of(self).books()) > limit;
        let may_evict = over && self.may_evict();
        self.evictor.note(over, may_evict, self.outbox.now.instant)
    }

    /// Returns whether keys may be evicted now. A replica needs `replica-ignore-maxmemory no`.
    pub(super) fn may_evict(&self) -> bool {
        let ignores = self.upstream.is_some() && self.settings.replica_ignore_maxmemory;
        !ignores && !self.pause.is_active() && !LoadState::of(self).is_loading()
    }
}
