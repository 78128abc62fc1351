//! From the bytes of an RDB file, or of a full synchronisation, to keys.

use bytes::Bytes;
use shoal_config::Config;
use shoal_keyspace::{Keyspace, Loaded};
use shoal_rdb::{Checksum, Item, Limits, ModuleName, RdbError, RdbErrorKind, Reader};
use shoal_replication::History;
use shoal_slots::{Now, ReplId, ReplOffset};

use super::prefetch::{Prefetched, ReadItem};
use crate::data_plane::dataset::scripts::Functions;
use crate::data_plane::event::LogLevel;
use crate::data_plane::{Outbox, Settings};

/// What becomes of a key that is there already.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Duplicates {
    /// The file is damaged.
    Refused,
    /// The loaded one takes its place (`DEBUG RELOAD … MERGE`).
    Replace,
}

/// What is accepted of a stream of RDB.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Accepted {
    pub(crate) limits: Limits,
    /// What cannot be held is left out (`rdb-skip-unknown`), instead of ending the load.
    pub(crate) without_unknown: bool,
}

impl Accepted {
    pub(crate) fn new(keyspace: &Keyspace, settings: &Settings, config: &Config) -> Self {
        let mut limits = Limits::default();
        let longest = keyspace.options().string_len_max as u64;
        limits.string_len_max = limits.string_len_max.max(longest);
        limits.verify_checksum = settings.saving.checksum;
        Self {
            limits,
            without_unknown: config.rdb_skip_unknown(),
        }
    }

    pub(crate) fn reader(self) -> Reader {
        let mut reader = Reader::new(self.limits);
        if self.without_unknown {
            reader.leave_out_unknown();
        }
        reader
    }
}

/// Why a stream of RDB cannot be loaded.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
pub(crate) enum LoadError {
    /// It is damaged.
    #[error("{0}")]
    Damaged(#[from] RdbError),
    /// It is of a newer server, and has a value that cannot be kept here.
    #[error("at offset {}: the value of key '{}' cannot be loaded: {}{writer}", .error.offset, .key.escape_ascii(), .error.kind)]
    Foreign {
        /// What is not known, and where it stands.
        error: RdbError,
        /// Its key.
        key: Bytes,
        /// Who wrote it, in brackets, if that is known.
        writer: String,
    },
    /// It has a database that we have not.
    #[error("at offset {offset}: keys of database {db}, and there are only {databases}")]
    NoSuchDatabase {
        /// Where.
        offset: u64,
        /// Which.
        db: usize,
        /// How many there are.
        databases: usize,
    },
    /// A key stands in it twice.
    #[error("at offset {offset}: RDB has duplicated key '{}' in DB {db}", .key.escape_ascii())]
    Duplicate {
        /// Where.
        offset: u64,
        /// Its database.
        db: usize,
        /// Which.
        key: Bytes,
    },
    /// A library of functions that is refused.
    #[error("before offset {offset}: Failed loading library, {reason}")]
    Function {
        /// Where.
        offset: u64,
        /// Why.
        reason: String,
    },
    /// A value that cannot be kept.
    #[error("at offset {offset}: the value of key '{}' in DB {db} is damaged", .key.escape_ascii())]
    Value {
        /// Where.
        offset: u64,
        /// Its database.
        db: usize,
        /// Which.
        key: Bytes,
    },
}

impl LoadError {
    /// What a reader says; `writer` is the version that its stream names.
    pub(crate) fn of(error: RdbError, reader: &Reader, writer: &str) -> Self {
        match reader.refused_key() {
            Some(key) if error.kind.is_lack() => Self::Foreign {
                error,
                key: key.clone(),
                writer: written_by(writer),
            },
            _ => Self::Damaged(error),
        }
    }

    /// The module that it is the data of, if that is the reason.
    const fn module(&self) -> Option<ModuleName> {
        match self {
            Self::Damaged(error) | Self::Foreign { error, .. } => match error.kind {
                RdbErrorKind::Module(name) => Some(name),
                _ => None,
            },
            _ => None,
        }
    }

    /// The same in words that operators and their tools look for, the reason first.
    pub(crate) fn report(&self) -> String {
        let module = self.module();
        match (self, module) {
            (Self::Foreign { key, writer, .. }, Some(name)) => format!(
                "It contains module data I can't load: no matching module '{name}' for key '{}'{writer}",
                key.escape_ascii()
            ),
            (_, Some(name)) => {
                format!("It contains module data I can't load: no matching module '{name}'")
            }
            (Self::Damaged(error), None) => error.report(),
            (other, None) => other.to_string(),
        }
    }

    /// The last words of a server that finds this in a file that it needs.
    pub(crate) fn last_words(&self) -> String {
        use RdbErrorKind as Kind;
        if let Some(name) = self.module() {
            return format!(
                "The RDB file contains module data I can't load: no matching module '{name}'"
            );
        }
        match self {
            Self::NoSuchDatabase { databases, .. } => format!(
                "FATAL: Data file was created with a Redis server configured to handle more than {databases} databases. \
                 Exiting"
            ),
            Self::Damaged(RdbError {
                kind: Kind::BadSignature | Kind::Compressed | Kind::BadVersion(_),
                ..
            }) => "Fatal error loading the DB, check server logs. Exiting.".to_owned(),
            _ => "Terminating server after rdb file reading failure.".to_owned(),
        }
    }

    /// Whether the bytes ended too early, rather than being wrong.
    pub(crate) const fn is_short(&self) -> bool {
        matches!(
            self,
            Self::Damaged(RdbError {
                kind: RdbErrorKind::UnexpectedEnd,
                ..
            })
        )
    }
}

/// What was learnt besides keys.
#[derive(Clone, Debug, Default)]
pub(crate) struct About {
    /// The database that the stream had selected.
    pub(crate) stream_db: Option<u32>,
    replid: Option<ReplId>,
    offset: Option<u64>,
    /// When it was begun, in seconds since 1970 by the writer's clock.
    pub(crate) created: Option<i64>,
    /// Which server wrote it.
    pub(crate) writer: String,
    /// The memory that the writer used, in bytes.
    pub(crate) used_mem: u64,
    /// The sources of function libraries.
    pub(crate) functions: Vec<Bytes>,
    /// The primary's slots on the move, as Valkey writes them.
    pub(crate) open_slots: Vec<u8>,
    /// Lines for the log.
    lines: Vec<(LogLevel, String)>,
}

impl About {
    /// The place in a history that the data shows, if it says one.
    pub(crate) fn history(&self) -> Option<History> {
        self.stream_db?;
        Some(History {
            replid: self.replid?,
            offset: ReplOffset(self.offset?),
        })
    }
}

/// Keys that were loaded, and those that were not.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(crate) struct LoadCounts {
    pub(crate) loaded: u64,
    pub(crate) expired: u64,
    /// Keys whose values cannot be held here.
    pub(crate) left_out: u64,
}

/// See the module.
#[derive(Debug)]
pub(crate) struct RdbLoader {
    reader: Reader,
    prefetched: Prefetched,
    /// The database that keys belong to.
    db: usize,
    duplicates: Duplicates,
    pub(crate) about: About,
    pub(crate) counts: LoadCounts,
    /// Keys that were past their time and are told to replicas that go on with the history of the file.
    pub(crate) expired: Vec<(usize, Bytes)>,
    ended: bool,
}

impl RdbLoader {
    /// Loads about `budget` keys and the function libraries among them. Returns whether more of the
    /// input that was fed remains.
    pub(crate) fn load(
        &mut self,
        keyspace: &mut Keyspace,
        functions: &mut Functions,
        budget: usize,
        outbox: &mut Outbox,
    ) -> Result<bool, LoadError> {
        let more = self.advance(keyspace, outbox.now, budget);
        self.log_lines(outbox);
        more.and_then(|more| self.load_functions(functions, outbox).map(|()| more))
    }

    pub(crate) fn new(accepted: Accepted, duplicates: Duplicates) -> Self {
        Self {
            reader: accepted.reader(),
            prefetched: Prefetched::default(),
            db: 0,
            duplicates,
            about: About::default(),
            counts: LoadCounts::default(),
            expired: Vec::new(),
            ended: false,
        }
    }

    /// The next bytes.
    pub(crate) fn feed(&mut self, bytes: &[u8]) {
        self.reader.feed(bytes);
    }

    /// Loads what the bytes so far hold, at most about `budget` keys or parts of one. False: more bytes are wanted, or
    /// the end was read.
    pub(crate) fn advance(
        &mut self,
        keyspace: &mut Keyspace,
        now: Now,
        budget: usize,
    ) -> Result<bool, LoadError> {
        let mut left = budget;
        while left > 0 {
            let mut prefetched = core::mem::take(&mut self.prefetched);
            let read = prefetched.read(&mut self.reader, keyspace, self.db, left);
            left -= prefetched.len();
            let mut items = prefetched.drain();
            let taken = items.try_for_each(|item| self.take(item, keyspace, now));
            drop(items);
            self.prefetched = prefetched;
            taken?;
            let more = read.map_err(|error| LoadError::of(error, &self.reader, &self.about.writer));
            if !more? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// How many bytes were used up.
    pub(crate) const fn offset(&self) -> u64 {
        self.reader.offset()
    }

    /// Whether the end of the data was read. More bytes may follow it.
    pub(crate) const fn has_ended(&self) -> bool {
        self.ended
    }

    /// How many keys and parts were dealt with: what `key-load-delay` counts.
    pub(crate) const fn keys(&self) -> u64 {
        self.counts.loaded + self.counts.expired
    }

    /// No more bytes come.
    pub(crate) fn finish(&mut self) -> Result<(), LoadError> {
        self.reader.finish()?;
        let skipped = self.reader.skipped_empty();
        let (loaded, expired) = (self.counts.loaded, self.counts.expired);
        let empty = match skipped {
            0 => String::new(),
            n => format!(", empty keys skipped: {n}"),
        };
        let left_out = match self.counts.left_out {
            0 => String::new(),
            n => format!(", keys left out: {n}"),
        };
        let text = format!(
            "Done loading RDB, keys loaded: {loaded}, keys expired: {expired}{empty}{left_out}."
        );
        self.say(LogLevel::Notice, text);
        Ok(())
    }

    fn take(&mut self, read: ReadItem, keyspace: &mut Keyspace, now: Now) -> Result<(), LoadError> {
        let ReadItem {
            item,
            known,
            offset,
        } = read;
        match item {
            Item::Aux { name, value } => self.learn(&name, &value, now),
            Item::Function(source) => self.about.functions.push(source),
            Item::SelectDb(db) => {
                self.db = db as usize;
                let databases = keyspace.database_count();
                if self.db >= databases {
                    let db = self.db;
                    return Err(LoadError::NoSuchDatabase {
                        offset,
                        db,
                        databases,
                    });
                }
            }
            Item::ResizeDb { keys, .. } => keyspace.expect_keys(self.db, keys),
            Item::Entry {
                key,
                value,
                attributes,
            } => {
                let (db, now) = (self.db, now.unix());
                let loaded = keyspace.insert_known(db, &key, known, value, &attributes, now);
                self.look_at(loaded, key, offset)?;
            }
            Item::Empty { key } => {
                let text = format!("skipping empty key: {}", key.escape_ascii());
                self.say(LogLevel::Verbose, text);
            }
            Item::More { key, value } => {
                let loaded = keyspace.extend_loaded(self.db, &key, value, now.unix());
                return match loaded {
                    Loaded::Refused => Err(self.bad_value(key, offset)),
                    _ => Ok(()),
                };
            }
            Item::Recounted { key, said } => {
                let text = format!(
                    "The stream '{}' says that it has {said} entries, which is wrong: they were counted anew",
                    key.escape_ascii()
                );
                self.say(LogLevel::Notice, text);
            }
            Item::LeftOut { key, why } => {
                let what = match key {
                    Some(key) => {
                        self.counts.left_out += 1;
                        format!("key '{}' in DB {}", key.escape_ascii(), self.db)
                    }
                    None => "what a module said".to_owned(),
                };
                let writer = written_by(&self.about.writer);
                self.say(LogLevel::Warning, format!("Left out {what}: {why}{writer}"));
            }
            Item::Eof(checksum) => {
                self.ended = true;
                if checksum == Checksum::NotChecked && self.reader.version() >= 5 {
                    let text = "RDB file was saved with checksum disabled: no check performed.";
                    self.say(LogLevel::Notice, text.to_owned());
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn look_at(&mut self, loaded: Loaded, key: Bytes, offset: u64) -> Result<(), LoadError> {
        match loaded {
            Loaded::Expired => {
                self.counts.expired += 1;
                if self.about.history().is_some() {
                    self.expired.push((self.db, Bytes::copy_from_slice(&key)));
                }
            }
            Loaded::Refused => return Err(self.bad_value(key, offset)),
            Loaded::Duplicate if self.duplicates == Duplicates::Refused => {
                let db = self.db;
                return Err(LoadError::Duplicate { offset, db, key });
            }
            Loaded::Inserted | Loaded::Duplicate => self.counts.loaded += 1,
        }
        Ok(())
    }

    fn bad_value(&self, key: Bytes, offset: u64) -> LoadError {
        LoadError::Value {
            offset,
            db: self.db,
            key,
        }
    }

    /// An auxiliary field. Unknown ones are left alone.
    fn learn(&mut self, name: &[u8], value: &[u8], now: Now) {
        let text = String::from_utf8_lossy(value);
        let number = || text.parse::<u64>().ok();
        match name.to_ascii_lowercase().as_slice() {
            b"repl-stream-db" => {
                self.about.stream_db = number().and_then(|db| u32::try_from(db).ok());
            }
            b"repl-id" => self.about.replid = ReplId::parse(value).ok(),
            b"repl-offset" => self.about.offset = number(),
            b"cluster-slot-states" => self.about.open_slots = value.to_vec(),
            b"redis-ver" | b"valkey-ver" => {
                self.about.writer = writer_of(name, value);
                let text = format!("Loading RDB produced by version {text}");
                self.say(LogLevel::Notice, text);
            }
            b"ctime" => {
                let now = now.unix_micros / 1_000_000;
                self.about.created = text.parse().ok();
                let age = now.saturating_sub(number().unwrap_or(0));
                self.say(LogLevel::Notice, format!("RDB age {age} seconds"));
            }
            b"used-mem" => {
                self.about.used_mem = number().unwrap_or(0);
                let megabytes = self.about.used_mem as f64 / f64::from(1 << 20);
                let text = format!("RDB memory usage when created {megabytes:.2} Mb");
                self.say(LogLevel::Notice, text);
            }
            b"aof-base" if number() == Some(1) => {
                self.say(LogLevel::Notice, "RDB is base AOF".to_owned());
            }
            [b'%', ..] => {
                let text = format!("RDB '{}': {}", name.escape_ascii(), value.escape_ascii());
                self.say(LogLevel::Notice, text);
            }
            _ => {}
        }
    }

    fn say(&mut self, level: LogLevel, text: String) {
        // A file may have any number of fields that want to be logged.
        const LINES_MAX: usize = 100;
        if self.about.lines.len() < LINES_MAX {
            self.about.lines.push((level, text));
        }
    }

    /// Loads the libraries of functions that came with it so far.
    pub(crate) fn load_functions(
        &mut self,
        functions: &mut Functions,
        outbox: &mut Outbox,
    ) -> Result<(), LoadError> {
        let (replace, offset) = (self.duplicates == Duplicates::Replace, self.offset());
        for source in core::mem::take(&mut self.about.functions) {
            functions
                .load(&source, replace, outbox)
                .map_err(|reason| LoadError::Function { offset, reason })?;
        }
        Ok(())
    }

    /// Says what the data gave reason for.
    pub(crate) fn log_lines(&mut self, outbox: &mut Outbox) {
        for (level, text) in self.about.lines.drain(..) {
            outbox.log(level, text);
        }
    }

    /// What was fed behind the end.
    pub(crate) fn rest(&mut self) -> Bytes {
        self.reader.rest()
    }
}

/// The server that an AUX field names, for example `Redis 8.2.3`.
pub(crate) fn writer_of(name: &[u8], version: &[u8]) -> String {
    let server = match name.first() {
        Some(b'v' | b'V') => "Valkey",
        _ => "Redis",
    };
    format!("{server} {}", version.escape_ascii())
}

/// The same server in brackets, if it is known.
fn written_by(writer: &str) -> String {
    match writer {
        "" => String::new(),
        server => format!(" (written by {server})"),
    }
}
