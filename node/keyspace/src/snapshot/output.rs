//! How a snapshot writes keys: in which database they were, with what attributes, and how many are done.

use shoal_rdb::Attributes;
use shoal_slots::UnixMillis;

use super::writer::OpenValue;
use super::{SnapshotOptions, SnapshotProgress, SnapshotWriter};
use crate::census::Among;
use crate::database::Database;
use crate::entry::Entry;
use crate::keyspace::is_expired;
use crate::options::Options;
use crate::stored::Whole;
use crate::usage;

/// What is written of the use of a key.
#[derive(Clone, Copy, Debug)]
enum Usage {
    Nothing,
    Idle,
    Frequency { decay_minutes: u32 },
}

/// What a database had when the snapshot began.
#[derive(Clone, Copy, Debug)]
struct Size {
    keys: u64,
    expiring: u64,
    /// Whether that was written.
    announced: bool,
}

/// A writer, and the database that what it writes now belongs to.
#[derive(Debug)]
struct Target {
    writer: SnapshotWriter,
    selected: Option<usize>,
}

/// A value of which not all is written, and the keys that have to stand behind it.
#[derive(Debug)]
struct Open {
    value: OpenValue,
    aside: Target,
}

/// Where keys are written.
#[derive(Debug)]
pub(crate) struct Output {
    main: Target,
    open: Option<Open>,
    options: SnapshotOptions,
    usage: Usage,
    sizes: Vec<Size>,
    pub(crate) progress: SnapshotProgress,
    /// The time, for how long keys were not used.
    pub(crate) now: UnixMillis,
}

impl Output {
    pub(crate) fn new(
        mut writer: SnapshotWriter,
        options: SnapshotOptions,
        keyspace: &Options,
        databases: &[Database],
    ) -> Self {
        if databases.iter().any(|db| db.count(Among::Timed) > 0) {
            writer.allow_field_ttls();
        }
        let usage = match (options.with_usage, keyspace.policy.counts_uses()) {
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
            options,
            usage,
            sizes: sizes.collect(),
            progress: SnapshotProgress { done: 0, total },
            now: options.now,
        }
    }

    /// Whether this key is to be written.
    pub(super) fn wants(&self, entry: &Entry) -> bool {
        self.options.keep_expired || !is_expired(entry, self.options.now)
    }

    /// Writes a key that was in this database when the snapshot began.
    pub(crate) fn write(&mut self, db: usize, entry: &Entry) {
        self.progress.done += 1;
        if self.wants(entry) {
            let attributes = self.attributes(entry);
            self.select(db);
            self.target().writer.entry(entry, &attributes);
        }
    }

    /// Writes a part of a key with a large value. Returns whether there is more of it; until then, it has to be
    /// this key again.
    pub(super) fn write_part(&mut self, db: usize, entry: &Entry) -> bool {
        let Some(whole) = Whole::large(entry) else {
            self.write(db, entry);
            return false;
        };
        let mut open = match self.open.take() {
            Some(open) => open,
            None => self.begin(db, entry, whole),
        };
        if open.value.go_on(entry, whole, &mut self.main.writer) {
            self.open = Some(open);
            return true;
        }
        self.main.writer.append(open.aside.writer);
        self.main.selected = open.aside.selected;
        false
    }

    fn begin(&mut self, db: usize, entry: &Entry, whole: Whole<'_>) -> Open {
        self.progress.done += 1;
        let attributes = self.attributes(entry);
        self.select(db);
        let Target { writer, selected } = &mut self.main;
        Open {
            value: OpenValue::begin(entry, whole, &attributes, writer),
            aside: Target {
                writer: writer.aside(),
                selected: *selected,
            },
        }
    }

    /// Whether a value was begun and is not complete.
    pub(super) const fn is_open(&self) -> bool {
        self.open.is_some()
    }

    /// How many bytes wait to be taken.
    pub(crate) fn buffered(&self) -> usize {
        self.main.writer.buffered()
    }

    /// The memory of that, and of what waits behind a value that is not complete.
    pub(super) fn memory(&self) -> usize {
        let aside = self.open.as_ref().map(|open| open.aside.writer.buffered());
        self.buffered() + aside.unwrap_or(0)
    }

    /// Takes what was written since the last time.
    pub(crate) fn take(&mut self) -> Vec<u8> {
        self.main.writer.take()
    }

    /// Ends the file.
    pub(crate) fn finish(self) -> Vec<u8> {
        self.main.writer.finish()
    }

    /// Where whole keys go.
    const fn target(&mut self) -> &mut Target {
        match &mut self.open {
            Some(open) => &mut open.aside,
            None => &mut self.main,
        }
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
