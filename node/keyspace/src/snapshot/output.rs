//! Writes the keys of a snapshot with their databases and attributes, and tracks the progress.

use std::collections::VecDeque;

use shoal_rdb::Attributes;
use shoal_slots::UnixMillis;

use super::queues::Queue;
use super::writer::{Divisible, OpenValue};
use super::{SnapshotOptions, SnapshotProgress, SnapshotWriter};
use crate::access::is_expired;
use crate::database::Database;
use crate::entry::Entry;
use crate::key_counts::KeyFilter;
use crate::options::Options;
use crate::usage;

/// The eviction data that is written for each key.
#[derive(Clone, Copy, Debug)]
enum Usage {
    Nothing,
    Idle,
    Frequency { decay_minutes: u32 },
}

/// The key counts of a database when the snapshot began.
#[derive(Clone, Copy, Debug)]
struct Size {
    keys: u64,
    expiring: u64,
    /// Whether these key counts have already been written to the snapshot (`RESIZEDB` in RDB).
    announced: bool,
}

/// A writer and its currently selected database.
#[derive(Debug)]
struct Target {
    writer: SnapshotWriter,
    selected: Option<usize>,
}

/// The size in bytes at which a side buffer is followed by a new one. Appending a single buffer to
/// the output would briefly double its memory.
const ASIDE_LEN: usize = 256 * 1024;

#[derive(Debug)]
pub(crate) struct Output {
    main: Target,
    /// The partly written value, unless that is a [`Queue`].
    open: Option<OpenValue>,
    /// Side buffers. Other keys cannot be written in the middle of a value, so they wait here, and
    /// are appended once the value is complete.
    aside: VecDeque<Target>,
    /// The bytes in all side buffers.
    aside_bytes: usize,
    options: SnapshotOptions,
    usage: Usage,
    sizes: Vec<Size>,
    pub(crate) progress: SnapshotProgress,
    /// The current time, for computing idle times.
    pub(crate) now: UnixMillis,
}

impl Output {
    pub(crate) fn new(
        mut writer: SnapshotWriter,
        options: SnapshotOptions,
        keyspace: &Options,
        databases: &[Database],
    ) -> Self {
        if databases
            .iter()
            .any(|db| db.count(KeyFilter::FieldTtls) > 0)
        {
            writer.allow_field_ttls();
        }
        let usage = match (options.with_usage, keyspace.policy.is_lfu()) {
            (false, _) => Usage::Nothing,
            (true, false) => Usage::Idle,
            (true, true) => Usage::Frequency {
                decay_minutes: keyspace.lfu_decay_minutes,
            },
        };
        let sizes = databases.iter().map(|database| Size {
            keys: database.len() as u64,
            expiring: database.expiring() as u64,
            announced: false,
        });
        let total = databases.iter().map(|db| db.len() as u64).sum();
        let selected = None;
        Self {
            main: Target { writer, selected },
            open: None,
            aside: VecDeque::new(),
            aside_bytes: 0,
            options,
            usage,
            sizes: sizes.collect(),
            progress: SnapshotProgress { done: 0, total },
            now: options.now,
        }
    }

    /// Returns `true` if the entry belongs in the snapshot.
    pub(super) fn includes(&self, entry: &Entry) -> bool {
        self.options.keep_expired || !is_expired(entry, self.options.now)
    }

    /// Writes a key. `db` is the index of its database when the snapshot began.
    pub(crate) fn write(&mut self, db: usize, entry: &Entry) {
        self.progress.done += 1;
        if self.includes(entry) {
            let attributes = self.attributes(entry);
            let before = self.aside.back().map(|it| it.writer.buffered());
            self.select(db);
            self.target().writer.entry(entry, &attributes);
            if let Some(before) = before {
                let len = self.target().writer.buffered();
                self.aside_bytes += len - before;
                if len >= ASIDE_LEN {
                    self.add_side_buffer();
                }
            }
        }
    }

    /// Writes the next part of a large value. Returns `true` if parts remain, in which case the
    /// next call must pass the same entry.
    pub(super) fn write_part(&mut self, db: usize, entry: &Entry) -> bool {
        let Some(whole) = Divisible::of(entry) else {
            self.write(db, entry);
            return false;
        };
        let mut open = self.open.take().unwrap_or_else(|| {
            let attributes = self.begin(db, entry);
            OpenValue::begin(entry, whole, &attributes, &mut self.main.writer)
        });
        if open.write_next(entry, whole, &mut self.main.writer) {
            self.open = Some(open);
        }
        self.is_open()
    }

    /// Like [`Self::write_part`], for a queue. Returns `None` if `live` is not its value.
    pub(super) fn write_queue_part(&mut self, queue: &mut Queue, live: &Entry) -> Option<bool> {
        let (head, original) = (&queue.head, queue.original.as_mut()?);
        let header = queue.open.is_none().then(|| self.begin(queue.db, head));
        let batch = queue.open.get_or_insert_default();
        match &mut self.main.writer {
            SnapshotWriter::Rdb(out) => {
                if let Some(attributes) = header {
                    original.begin_rdb(out.entry(&attributes, head.key()));
                }
                original.save_step(live, out)
            }
            SnapshotWriter::Commands(out) => {
                let mut out = out.commands(head, batch);
                if header.is_some() {
                    original.begin_aof(&mut out);
                }
                let has_more = original.write_step(live, &mut out)?;
                if !has_more {
                    out.expiry(head);
                }
                Some(has_more)
            }
        }
    }

    /// Prepares to write a key in parts, and returns its attributes.
    fn begin(&mut self, db: usize, entry: &Entry) -> Attributes {
        debug_assert!(self.aside.is_empty());
        self.progress.done += 1;
        self.select(db);
        self.add_side_buffer();
        self.attributes(entry)
    }

    fn add_side_buffer(&mut self) {
        let (writer, selected) = (self.main.writer.aside(), self.target().selected);
        self.aside.push_back(Target { writer, selected });
    }

    /// Appends a side buffer to the output. Returns `false` if there is none, or if
    /// [`Self::write_part`] has yet to complete a value. No queue may be partly written.
    pub(super) fn append_side_buffer(&mut self) -> bool {
        if !self.is_open()
            && let Some(Target { writer, selected }) = self.aside.pop_front()
        {
            self.aside_bytes -= writer.buffered();
            self.main.writer.append(writer);
            self.main.selected = selected;
            return true;
        }
        false
    }

    /// Returns `true` if a value other than a queue is partly written.
    pub(super) const fn is_open(&self) -> bool {
        self.open.is_some()
    }

    /// Returns `true` if a string or a module value is partly written. One of its parts may take
    /// long to compress or to scan, although it adds nothing to the output.
    pub(super) fn has_costly_parts(&self) -> bool {
        matches!(
            self.open,
            Some(OpenValue::RdbString(_) | OpenValue::RdbModule(_) | OpenValue::CommandModule(_))
        )
    }

    /// Returns the number of bytes that [`Self::take`] would return.
    pub(crate) fn buffered(&self) -> usize {
        self.main.writer.buffered()
    }

    /// Returns the number of buffered bytes, including keys that are held back until a partly
    /// written large value is complete.
    pub(super) fn memory(&self) -> usize {
        self.buffered() + self.aside_bytes
    }

    /// Returns the buffered bytes and clears the buffer.
    pub(crate) fn take(&mut self) -> Vec<u8> {
        self.main.writer.take()
    }

    /// Ends the file and returns its remaining bytes.
    pub(crate) fn finish(self) -> Vec<u8> {
        self.main.writer.finish()
    }

    /// Returns the writer for a key that is written in one piece. While a large value is partly
    /// written, this is a side buffer, so that the key does not end up in the middle of that value.
    fn target(&mut self) -> &mut Target {
        self.aside.back_mut().unwrap_or(&mut self.main)
    }

    fn select(&mut self, db: usize) {
        if self.target().selected == Some(db) {
            return;
        }
        let size = self.sizes.get_mut(db).filter(|size| !size.announced);
        let size = size.map(|size| {
            core::mem::replace(
                size,
                Size {
                    announced: true,
                    ..*size
                },
            )
        });
        let target = self.target();
        target.selected = Some(db);
        target.writer.select_db(db);
        if let Some(Size { keys, expiring, .. }) = size {
            target.writer.resize_db(keys, expiring);
        }
    }

    fn attributes(&self, entry: &Entry) -> Attributes {
        let (mut idle_secs, mut freq) = (None, None);
        match self.usage {
            Usage::Nothing => {}
            Usage::Idle => idle_secs = Some(usage::idle_millis(entry, self.now) / 1000),
            Usage::Frequency { decay_minutes } => {
                freq = u8::try_from(usage::frequency(entry, self.now, decay_minutes)).ok();
            }
        }
        Attributes {
            expire_at: entry.expiry(),
            idle_secs,
            freq,
        }
    }
}
