//! Loads an RDB file or a full resync payload into a keyspace.

use bytes::Bytes;
use shoal_keyspace::extension::PartialValue;
use shoal_keyspace::{Extensions, Keyspace, Loaded};
use shoal_migration::{Journal, Message, MigrationId};
use shoal_rdb::{
    Checksum, Item, Limits, ModuleName, RdbError, RdbErrorKind, Reader, SlotImport, Value,
    VersionCheck,
};
use shoal_replication::History;
use shoal_slots::{NodeId, Now, ReplId, ReplOffset, Slot, UnixMillis};

use super::prefetch::{Prefetched, ReadItem};
use crate::data_plane::base::{Env, LogLevel, Outbox, Redaction};
use crate::data_plane::dataset::dialect::{DIALECT_AUX, Dialect};
use crate::data_plane::dataset::functions::Functions;
use crate::data_plane::persistence::ancestry::{ANCESTRY_AUX, Ancestry};
use crate::data_plane::persistence::position::{
    CopyVersion, REPLID_AUX, ReplPosition, VERSION_AUX,
};
use crate::data_plane::persistence::snapshots::{
    CLUSTER_AUX, EMPTY_START_AUX, JOURNAL_AUX, LOST_AOF_AUX,
};

/// The maximum number of expired keys that a primary deletes in one step at the end of a load. Active
/// expiry deletes the others.
const EXPIRED_MAX: usize = 100_000;

/// The policy for a loaded key that already exists.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Duplicates {
    /// A duplicate key is an error that fails the load.
    Refused,
    /// Replace the existing key (`DEBUG RELOAD … MERGE`).
    Replace,
}

/// The limits and options for parsing RDB data.
#[derive(Clone, Debug)]
pub(crate) struct Accepted {
    pub(crate) limits: Limits,
    /// `rdb-skip-unknown`: skips unsupported values instead of failing the load.
    pub(crate) skip_unknown: bool,
    pub(crate) version_check: VersionCheck,
    pub(crate) extensions: Extensions,
    redaction: Redaction,
}

impl Accepted {
    pub(crate) fn new(keyspace: &Keyspace, env: &Env) -> Self {
        let (settings, config) = (&env.settings, &env.config);
        let mut limits = Limits::default();
        let longest = keyspace.options().string_len_max as u64;
        limits.string_len_max = limits.string_len_max.max(longest);
        limits.verify_checksum = settings.saving.checksum;
        Self {
            limits,
            skip_unknown: config.rdb_skip_unknown(),
            version_check: keyspace.options().version_check,
            extensions: keyspace.extensions().clone(),
            redaction: Redaction::of(config),
        }
    }

    pub(crate) fn reader(&self) -> Reader {
        let mut reader = Reader::new(self.limits);
        reader.keep_extended_streams();
        reader.keep_module_types(self.extensions.type_names());
        reader.set_version_check(self.version_check);
        if self.skip_unknown {
            reader.skip_unsupported();
        }
        reader
    }
}

/// The reason why RDB data cannot be loaded. Offsets are in bytes.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
pub(crate) enum LoadError {
    /// The data is corrupt.
    #[error("{0}")]
    Damaged(#[from] RdbError),
    /// A value has an unsupported type, for example from a newer server.
    #[error("at offset {}: the value of key '{}' cannot be loaded: {}{writer}", .error.offset, .key.escape_ascii(), .error.kind)]
    Unsupported {
        error: RdbError,
        key: Bytes,
        /// The server that wrote the data, in parentheses, or empty if unknown.
        writer: String,
    },
    /// A database number is out of range.
    #[error("at offset {offset}: the data uses database {db}, but 'databases' is only {databases}")]
    NoSuchDatabase {
        offset: u64,
        db: usize,
        /// The configured number of databases.
        databases: usize,
    },
    /// A key appears twice.
    #[error("at offset {offset}: RDB has duplicated key '{}' in DB {db}", .key.escape_ascii())]
    Duplicate { offset: u64, db: usize, key: Bytes },
    /// A function library fails to load.
    #[error("before offset {offset}: Failed loading library, {reason}")]
    Function { offset: u64, reason: String },
    /// The keyspace rejects a value as invalid.
    #[error("at offset {offset}: the value of key '{}' in DB {db} is corrupt", .key.escape_ascii())]
    Value { offset: u64, db: usize, key: Bytes },
    /// An extension rejects a value of its type.
    #[error("at offset {offset}: the {name} value of key '{}' cannot be loaded: {reason}", .key.escape_ascii())]
    Module {
        offset: u64,
        key: Bytes,
        name: ModuleName,
        reason: String,
    },
}

impl LoadError {
    /// Converts a parser error. `writer` is the server name and version from the AUX fields.
    pub(crate) fn of(error: RdbError, reader: &Reader, writer: &str) -> Self {
        match reader.refused_key() {
            Some(key) if error.kind.is_unsupported() => Self::Unsupported {
                error,
                key: key.clone(),
                writer: written_by(writer),
            },
            _ => Self::Damaged(error),
        }
    }

    pub(super) fn of_module(
        key: &Bytes,
        name: ModuleName,
        reason: &impl ToString,
        offset: u64,
    ) -> Self {
        Self::Module {
            offset,
            key: key.clone(),
            name,
            reason: reason.to_string(),
        }
    }

    /// Returns the module's name if the error is caused by module data.
    const fn module(&self) -> Option<ModuleName> {
        match self {
            Self::Damaged(error) | Self::Unsupported { error, .. } => match error.kind {
                RdbErrorKind::Module(name) => Some(name),
                _ => None,
            },
            _ => None,
        }
    }

    /// Returns a sentence to append to the error, or an empty string if there is no remedy.
    pub(crate) const fn remedy(&self) -> &'static str {
        match self.module() {
            Some(_) => ". Set 'rdb-skip-unknown yes' to load the file without that module's data",
            None => "",
        }
    }

    /// Returns the error as the server log may show it.
    pub(crate) fn redacted(&self, redaction: Redaction) -> Self {
        let mut error = self.clone();
        match &mut error {
            _ if redaction == Redaction::Off => {}
            Self::Unsupported { key, .. }
            | Self::Duplicate { key, .. }
            | Self::Value { key, .. } => {
                *key = redaction.text(key.escape_ascii()).into();
            }
            Self::Module { key, reason, .. } => {
                *key = redaction.text(key.escape_ascii()).into();
                *reason = redaction.text(&reason);
            }
            Self::Function { reason, .. } => *reason = redaction.text(&reason),
            Self::Damaged(_) | Self::NoSuchDatabase { .. } => {}
        }
        error
    }

    /// Formats the error for the server log. Uses Redis' wording where it has one, because
    /// operators' tools search the log for it.
    pub(crate) fn report(&self, redaction: Redaction) -> String {
        let text = match (self.redacted(redaction), self.module()) {
            (Self::Unsupported { key, writer, .. }, Some(name)) => format!(
                "It contains module data I can't load: no matching module '{name}' for key '{}'{writer}",
                key.escape_ascii()
            ),
            (_, Some(name)) => {
                format!("It contains module data I can't load: no matching module '{name}'")
            }
            (Self::Damaged(error), None) => error.report(),
            (other, None) => other.to_string(),
        };
        text + self.remedy()
    }

    /// Returns the message with which the process exits after this error.
    pub(crate) fn fatal_message(&self) -> String {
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

    /// Returns whether the data is invalid, rather than unsuited to this build or its options.
    pub(crate) const fn is_corrupt(&self) -> bool {
        use RdbErrorKind as Kind;
        match self {
            Self::Damaged(error) => !matches!(
                error.kind,
                Kind::Compressed | Kind::BadVersion(_) | Kind::Module(_) | Kind::OldFunction
            ),
            Self::Duplicate { .. } | Self::Value { .. } => true,
            Self::Unsupported { .. }
            | Self::NoSuchDatabase { .. }
            | Self::Module { .. }
            | Self::Function { .. } => false,
        }
    }

    /// Returns whether only the file's checksum can show if the data is invalid. A compressed file
    /// does not end with one.
    pub(crate) const fn may_be_damage(&self) -> bool {
        let is_compressed = matches!(
            self,
            Self::Damaged(RdbError {
                kind: RdbErrorKind::Compressed,
                ..
            })
        );
        !self.is_corrupt() && !is_compressed
    }

    /// Returns whether the data is truncated, rather than invalid.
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

/// The contents of an RDB file other than keys.
#[derive(Clone, Debug, Default)]
pub(crate) struct Metadata {
    /// The database selected in the replication stream.
    pub(crate) stream_db: Option<u32>,
    replid: Option<ReplId>,
    offset: Option<u64>,
    version: Option<CopyVersion>,
    inexact_replid: Option<ReplId>,
    pub(crate) ancestry: Option<Ancestry>,
    pub(crate) dialect: Dialect,
    pub(crate) has_lost_aof: bool,
    pub(crate) empty_start: Option<UnixMillis>,
    /// When the snapshot started, in Unix seconds on the writer's clock.
    pub(crate) created: Option<i64>,
    /// The name and version of the server that wrote the file.
    pub(crate) writer: String,
    /// The memory usage of the server that wrote the file, in bytes (the `used-mem` AUX field).
    pub(crate) used_mem: u64,
    /// The source code of the function libraries that are parsed but not yet loaded.
    pub(crate) functions: Vec<Bytes>,
    /// The primary's migrating and importing slots, from Valkey's `cluster-slot-states` AUX field.
    pub(crate) open_slots: Vec<u8>,
    /// The atomic slot migrations that were unfinished when the snapshot started.
    pub(crate) journal: Journal,
    /// Whether a Shoal node in cluster mode wrote the file.
    pub(crate) is_from_cluster: bool,
    /// Pending messages for the server log.
    lines: Vec<(LogLevel, String)>,
}

/// Adds an unfinished import from a Valkey RDB file to `journal`. Valkey does not record whether all
/// data has arrived, so the keys are kept if this shard comes to own the slots.
fn journal_valkey_import(import: &SlotImport, journal: &mut Journal) {
    let Some(id) = MigrationId::parse(&import.name) else {
        return;
    };
    let numbers = import
        .ranges
        .iter()
        .flat_map(|(first, last)| *first..=*last);
    let (source, slots) = (
        NodeId::ZERO,
        Box::new(numbers.filter_map(Slot::new).collect()),
    );
    journal.apply(&Message::Establish { id, source, slots });
    journal.apply(&Message::Complete(id));
}

impl Metadata {
    pub(crate) fn is_from_valkey(&self) -> bool {
        self.writer.starts_with("Valkey")
    }

    /// Returns the snapshot's replication ID and offset, if it records them.
    pub(crate) fn history(&self) -> Option<History> {
        self.stream_db?;
        Some(History {
            replid: self.replid?,
            offset: ReplOffset(self.offset?),
        })
    }
}

/// The numbers of loaded and skipped keys.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(crate) struct LoadCounts {
    pub(crate) loaded: u64,
    pub(crate) expired: u64,
    /// Keys skipped because their values are unsupported.
    pub(crate) left_out: u64,
}

/// Moves the text that has arrived of a long module value from `reader` into `begun`, if the value's
/// extension can build it in parts.
pub(super) fn feed_module_text(
    reader: &mut Reader,
    extensions: &Extensions,
    begun: &mut Option<PartialValue>,
) {
    reader.hand_out_module_text(|name, version, text| {
        *begun = (begun.take()).or_else(|| extensions.begin_value(name, version));
        begun.as_mut().map(|it| it.feed(text)).is_some()
    });
}

/// An incremental RDB loader.
#[derive(Debug)]
pub(crate) struct RdbLoader {
    reader: Reader,
    prefetched: Prefetched,
    /// The first parts of the module value that the reader returns next.
    begun: Option<PartialValue>,
    /// The selected database.
    db: usize,
    duplicates: Duplicates,
    redaction: Redaction,
    pub(crate) metadata: Metadata,
    pub(crate) counts: LoadCounts,
    /// The database and name of loaded keys that have expired. The load keeps them, because the node
    /// may be a replica by its end, and its primary may have extended their TTLs.
    pub(crate) expired: Vec<(usize, Bytes)>,
    /// The number of those keys, including any beyond [`EXPIRED_MAX`].
    expired_count: u64,
    ended: bool,
}

impl RdbLoader {
    /// Loads about `budget` keys from the buffered RDB data, together with any function libraries
    /// in that part of the data. Returns whether unparsed input remains.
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

    pub(crate) fn new(accepted: &Accepted, duplicates: Duplicates) -> Self {
        let mut reader = accepted.reader();
        reader.pause_in_long_strings();
        Self {
            reader,
            begun: None,
            prefetched: Prefetched::default(),
            db: 0,
            duplicates,
            redaction: accepted.redaction,
            metadata: Metadata::default(),
            counts: LoadCounts::default(),
            expired: Vec::new(),
            expired_count: 0,
            ended: false,
        }
    }

    pub(crate) fn feed(&mut self, bytes: &[u8]) {
        self.reader.feed(bytes);
    }

    /// Loads about `budget` items from the buffered RDB data. An item is a key, or one part of a
    /// large value. Returns whether more items can be loaded from the buffered data.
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
            let more =
                read.map_err(|error| LoadError::of(error, &self.reader, &self.metadata.writer));
            if !more? {
                feed_module_text(&mut self.reader, keyspace.extensions(), &mut self.begun);
                return Ok(self.reader.is_paused());
            }
        }
        Ok(true)
    }

    /// Returns the number of bytes parsed.
    pub(crate) const fn offset(&self) -> u64 {
        self.reader.offset()
    }

    /// Returns whether the RDB's EOF marker was read. More bytes may follow it.
    pub(crate) const fn has_ended(&self) -> bool {
        self.ended
    }

    /// Returns the number of keys processed, for `key-load-delay`.
    pub(crate) const fn keys(&self) -> u64 {
        self.counts.loaded + self.counts.expired
    }

    /// Returns the replication position of the loaded data, which is unknown if keys were skipped.
    pub(crate) fn position(&self) -> ReplPosition {
        if self.counts.left_out > 0 {
            return ReplPosition::default();
        }
        ReplPosition {
            history: self.metadata.history(),
            inexact_replid: self.metadata.inexact_replid,
            stream_db: self.metadata.stream_db.unwrap_or(0),
            version: self.metadata.version,
            dialect: self.metadata.dialect,
        }
    }

    /// Returns the ancestry of the loaded data, which is unknown if keys were skipped.
    pub(crate) fn ancestry(&self) -> Ancestry {
        let stored = self.metadata.ancestry.filter(|_| self.counts.left_out == 0);
        stored.unwrap_or_default().with(self.position().history)
    }

    /// Counts the expired keys as expired instead of loaded, as Redis does on a primary.
    pub(crate) fn count_expired(&mut self) {
        let expired = core::mem::take(&mut self.expired_count);
        self.counts.loaded -= expired;
        self.counts.expired += expired;
    }

    /// Checks that the data is complete, and queues a summary for the server log.
    pub(crate) fn finish(&mut self) -> Result<(), LoadError> {
        self.reader.finish()?;
        for import in self.reader.slot_imports() {
            journal_valkey_import(import, &mut self.metadata.journal);
        }
        let skipped = self.reader.skipped_empty();
        let (loaded, expired) = (self.counts.loaded, self.counts.expired);
        let empty = match skipped {
            0 => String::new(),
            n => format!(", empty keys skipped: {n}"),
        };
        let left_out = match self.counts.left_out {
            0 => String::new(),
            n => format!(", unsupported keys skipped: {n}"),
        };
        let text = format!(
            "Done loading RDB, keys loaded: {loaded}, keys expired: {expired}{empty}{left_out}."
        );
        self.log(LogLevel::Notice, text);
        Ok(())
    }

    fn take(&mut self, read: ReadItem, keyspace: &mut Keyspace, now: Now) -> Result<(), LoadError> {
        let ReadItem {
            item,
            known,
            offset,
        } = read;
        match item {
            Item::Aux { name, value } => self.handle_aux(&name, &value, now),
            Item::Function(source) => self.metadata.functions.push(source),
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
            Item::ResizeDb { keys, .. } => keyspace.reserve_keys(self.db, keys),
            Item::Entry {
                key,
                value,
                attributes,
            } => {
                let (db, now) = (self.db, now.unix());
                let loaded = if let Value::Module(value) = value {
                    let (name, parts) = (value.name(), (self.begun.take(), value));
                    let loaded = keyspace.insert_module(db, &key, parts, &attributes, now);
                    loaded.map_err(|reason| LoadError::of_module(&key, name, &reason, offset))?
                } else {
                    keyspace.insert_hashed(db, &key, known, value, &attributes, now)
                };
                if attributes.expire_at.is_some_and(|when| now.0 > when)
                    && loaded != Loaded::Expired
                {
                    self.expired_count += 1;
                    if self.expired.len() < EXPIRED_MAX {
                        self.expired.push((db, Bytes::copy_from_slice(&key)));
                    }
                }
                self.record_insert(loaded, key, offset)?;
            }
            Item::Empty { key } => {
                let text = format!("skipping empty key: {}", self.shown(&key));
                self.log(LogLevel::Verbose, text);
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
                    "The stream '{}' has a wrong stored length of {said} entries. Using the \
                     actual number of entries instead.",
                    self.shown(&key)
                );
                self.log(LogLevel::Notice, text);
            }
            Item::LeftOut { key, why } => {
                let what = match key {
                    Some(key) => {
                        self.counts.left_out += 1;
                        format!("key '{}' in DB {}", self.shown(&key), self.db)
                    }
                    None => "module auxiliary data".to_owned(),
                };
                let writer = written_by(&self.metadata.writer);
                self.log(LogLevel::Warning, format!("Skipped {what}: {why}{writer}"));
            }
            Item::Eof(checksum) => {
                self.ended = true;
                if checksum == Checksum::NotChecked && self.reader.version() >= 5 {
                    let text = "RDB file was saved with checksum disabled: no check performed.";
                    self.log(LogLevel::Notice, text.to_owned());
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn record_insert(&mut self, loaded: Loaded, key: Bytes, offset: u64) -> Result<(), LoadError> {
        match loaded {
            Loaded::Expired => self.counts.expired += 1,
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

    /// Handles an AUX field. Unknown fields are ignored.
    fn handle_aux(&mut self, name: &[u8], value: &[u8], now: Now) {
        let text = String::from_utf8_lossy(value);
        let number = || text.parse::<u64>().ok();
        match name.to_ascii_lowercase().as_slice() {
            b"repl-stream-db" => {
                self.metadata.stream_db = number().and_then(|db| u32::try_from(db).ok());
            }
            b"repl-id" => self.metadata.replid = ReplId::parse(value).ok(),
            b"repl-offset" => self.metadata.offset = number(),
            b"cluster-slot-states" => self.metadata.open_slots = value.to_vec(),
            VERSION_AUX => self.metadata.version = CopyVersion::parse(&text),
            REPLID_AUX => self.metadata.inexact_replid = ReplId::parse(value).ok(),
            ANCESTRY_AUX => self.metadata.ancestry = Some(Ancestry::parse(&text)),
            DIALECT_AUX => self.metadata.dialect = Dialect::parse(&text),
            EMPTY_START_AUX => self.metadata.empty_start = text.parse().ok().map(UnixMillis),
            LOST_AOF_AUX => self.metadata.has_lost_aof = true,
            CLUSTER_AUX => self.metadata.is_from_cluster = true,
            JOURNAL_AUX => {
                if let Err(error) = self.metadata.journal.decode(value) {
                    let text =
                        format!("Cannot read the list of unfinished slot migrations: {error}");
                    self.log(LogLevel::Warning, text);
                }
            }
            b"redis-ver" | b"valkey-ver" => {
                self.metadata.writer = writer_of(name, value);
                if self.metadata.is_from_valkey() {
                    self.metadata.dialect = Dialect::Valkey;
                }
                let text = format!("Loading RDB produced by version {text}");
                self.log(LogLevel::Notice, text);
            }
            b"ctime" => {
                let now = now.unix_micros / 1_000_000;
                self.metadata.created = text.parse().ok();
                let age = now.saturating_sub(number().unwrap_or(0));
                self.log(LogLevel::Notice, format!("RDB age {age} seconds"));
            }
            b"used-mem" => {
                self.metadata.used_mem = number().unwrap_or(0);
                let megabytes = self.metadata.used_mem as f64 / f64::from(1 << 20);
                let text = format!("RDB memory usage when created {megabytes:.2} Mb");
                self.log(LogLevel::Notice, text);
            }
            b"aof-base" if number() == Some(1) => {
                self.log(LogLevel::Notice, "RDB is base AOF".to_owned());
            }
            [b'%', ..] => {
                let text = format!("RDB '{}': {}", name.escape_ascii(), self.shown(value));
                self.log(LogLevel::Notice, text);
            }
            _ => {}
        }
    }

    /// Formats a key or value for the server log.
    fn shown(&self, data: &[u8]) -> String {
        self.redaction.text(data.escape_ascii())
    }

    fn log(&mut self, level: LogLevel, text: String) {
        // Limit the number of log messages, because a file could produce a message for each key.
        const LINES_MAX: usize = 100;
        if self.metadata.lines.len() < LINES_MAX {
            self.metadata.lines.push((level, text));
        }
    }

    /// Loads the function libraries parsed so far.
    pub(crate) fn load_functions(
        &mut self,
        functions: &mut Functions,
        outbox: &mut Outbox,
    ) -> Result<(), LoadError> {
        let (replace, offset) = (self.duplicates == Duplicates::Replace, self.offset());
        for source in core::mem::take(&mut self.metadata.functions) {
            functions
                .load(&source, replace, outbox)
                .map_err(|reason| LoadError::Function { offset, reason })?;
        }
        Ok(())
    }

    /// Writes the pending messages to the server log.
    pub(crate) fn log_lines(&mut self, outbox: &mut Outbox) {
        // `CONFIG SET` may have changed the option since the load began.
        self.redaction = outbox.redaction;
        for (level, text) in self.metadata.lines.drain(..) {
            outbox.log(level, text);
        }
    }

    /// Takes the input that follows the end of the RDB data.
    pub(crate) fn rest(&mut self) -> Bytes {
        self.reader.rest()
    }
}

/// Returns the server named by a version AUX field, for example `Redis 8.2.3`.
pub(crate) fn writer_of(name: &[u8], version: &[u8]) -> String {
    let server = match name.first() {
        Some(b'v' | b'V') => "Valkey",
        _ => "Redis",
    };
    format!("{server} {}", version.escape_ascii())
}

/// Returns the message suffix ` (written by <writer>)`, where `writer` is the server that wrote the
/// RDB file. Returns an empty string if that server is unknown.
fn written_by(writer: &str) -> String {
    match writer {
        "" => String::new(),
        server => format!(" (written by {server})"),
    }
}
