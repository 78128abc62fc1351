//! Parses one AOF file, which contains an RDB snapshot, commands, or both.
//!
//! Commands are returned as they are parsed. A transaction is buffered until its `EXEC`, so that
//! none of it is applied if the file is truncated.

use shoal_aof::{
    AofEntry, AofError, AofLimits, AofReader, FileFormat, TransactionPosition, TruncatedAof,
};
use shoal_resp::{Args, Limits, Progress, RequestParser};

use super::annotations::PositionReader;
use crate::data_plane::base::{LogLevel, Outbox, Pieces, Redaction};
use crate::data_plane::persistence::loading::{Accepted, Duplicates, LoadError, RdbLoader};

/// The result of loading an AOF file.
#[derive(Debug)]
pub(crate) enum AofOutcome {
    /// The file ends after a complete command.
    Whole,
    /// The file ends within a command or transaction, and can be repaired by truncation.
    Torn(TruncatedAof),
    /// The file cannot be repaired.
    Damaged(AofLoadError),
}

/// The reason why an AOF file cannot be loaded.
#[derive(Debug)]
pub(crate) enum AofLoadError {
    /// The file is not a valid sequence of commands.
    Corrupt(AofError),
    /// The RDB base file or RDB preamble cannot be loaded.
    Snapshot(LoadError),
    /// A `SELECT` names a database that does not exist.
    NoSuchDatabase {
        /// The argument of `SELECT`.
        db: String,
        /// The configured number of databases.
        databases: usize,
        /// The byte offset of the command.
        offset: u64,
    },
    /// A command is unknown or cannot be replayed.
    Unknown {
        name: String,
        /// The byte offset of the command.
        offset: u64,
    },
    /// A command needs a Cargo feature or an extension that this build lacks.
    Unsupported {
        name: String,
        /// The byte offset of the command.
        offset: u64,
        /// The command's error reply, which names the feature.
        reason: String,
    },
}

impl From<AofLoadError> for AofOutcome {
    fn from(damage: AofLoadError) -> Self {
        Self::Damaged(damage)
    }
}

impl AofLoadError {
    /// Returns whether the file is invalid, rather than unsuited to this build or its options.
    pub(crate) const fn is_corrupt(&self) -> bool {
        match self {
            Self::Corrupt(_) => true,
            Self::Snapshot(error) => error.is_corrupt(),
            Self::NoSuchDatabase { .. } | Self::Unknown { .. } | Self::Unsupported { .. } => false,
        }
    }

    /// Formats the error as two messages. The first has the details for the server log. The second
    /// is the fatal error message.
    ///
    /// `old` is whether `file` is a single-file AOF from before Redis 7.0.
    pub(super) fn describe(self, file: &str, old: bool, redaction: Redaction) -> (String, String) {
        match self {
            Self::Corrupt(error) => (
                format!("The append only file {file} is corrupt: {error}"),
                format!(
                    "Bad file format reading the append only file {file}: make a backup of your AOF file, then use \
                     ./redis-check-aof --fix <filename.manifest>"
                ),
            ),
            Self::Snapshot(error) => {
                let what = if old {
                    "RDB preamble of the AOF file"
                } else {
                    "RDB base file"
                };
                (
                    format!("{file}: {}{}", error.redacted(redaction), error.remedy()),
                    format!("Error reading the {what} {file}, AOF loading aborted"),
                )
            }
            Self::NoSuchDatabase {
                db,
                databases,
                offset,
            } => (
                format!(
                    "The append only file {file} selects database {db} at offset {offset}, but \
                     'databases' is only {databases}"
                ),
                format!(
                    "FATAL: Data file was created with a Redis server configured to handle more than {databases} \
                     databases. Exiting"
                ),
            ),
            Self::Unknown { name, offset } => (
                format!("The append only file {file} has no valid command at offset {offset}"),
                format!("Unknown command '{name}' reading the append only file {file}"),
            ),
            Self::Unsupported {
                name,
                offset,
                reason,
            } => (
                format!("The append only file {file} has the command '{name}' at offset {offset}"),
                format!(
                    "Cannot replay '{name}' from the append only file {file}: {reason}. Load the \
                     file with a build that has the feature, and run BGREWRITEAOF there"
                ),
            ),
        }
    }
}

/// The result of parsing the next item of an AOF file.
#[derive(Debug)]
pub(crate) enum AofItem<'a> {
    /// A command to apply immediately.
    Command {
        db: usize,
        args: Args<'a>,
        /// The byte offset of the command or, within a transaction, of its `EXEC`.
        offset: u64,
    },
    /// An item that needs no action, such as an annotation, `SELECT` or a buffered command.
    Nothing,
    /// The buffered input is used up, so more bytes must be read.
    End,
}

/// The parser for the part of the file that is being read: RDB data or commands.
#[derive(Debug)]
enum Stage {
    /// The format is not known yet. Holds the first bytes of the file, until there are enough to
    /// detect it.
    Start(Vec<u8>),
    Snapshot(Box<RdbLoader>),
    Commands(Box<AofReader>),
}

/// A buffered transaction, which is replayed once its `EXEC` has been read.
#[derive(Debug)]
struct Transaction {
    commands: Pieces,
    parser: RequestParser,
    /// The number of bytes at the front of `commands` already replayed.
    done: usize,
    /// The byte offset of `EXEC`, once it has been read.
    complete: Option<u64>,
}

impl Default for Transaction {
    fn default() -> Self {
        Self {
            commands: Pieces::default(),
            parser: RequestParser::new(Limits::primary_link()),
            done: 0,
            complete: None,
        }
    }
}

/// An incremental parser for one AOF file.
#[derive(Debug)]
pub(crate) struct AofLoader {
    stage: Stage,
    rdb: Accepted,
    databases: usize,
    /// Whether this is a single-file AOF from before Redis 7.0, in which commands follow an RDB
    /// preamble.
    old: bool,
    /// The number of input bytes so far.
    fed: u64,
    /// The selected database.
    db: usize,
    transaction: Transaction,
    /// The number of commands and RDB keys loaded from this file. The count includes the RDB keys
    /// only after the whole RDB part has been read.
    done: u64,
    /// The annotations of this file and the preceding ones.
    pub(crate) positions: PositionReader,
    /// The error of a command whose checksum has not been read yet.
    deferred: Option<AofLoadError>,
}

impl AofLoader {
    pub(crate) fn new(
        rdb: Accepted,
        databases: usize,
        old: bool,
        positions: PositionReader,
    ) -> Self {
        Self {
            stage: Stage::Start(Vec::new()),
            rdb,
            databases,
            old,
            fed: 0,
            db: 0,
            transaction: Transaction::default(),
            done: 0,
            positions,
            deferred: None,
        }
    }

    /// Returns whether this is a single-file AOF from before Redis 7.0.
    pub(crate) const fn is_old(&self) -> bool {
        self.old
    }

    /// Returns the number of commands and keys processed.
    pub(crate) fn done(&self) -> u64 {
        match &self.stage {
            Stage::Snapshot(rdb) => self.done + rdb.keys(),
            _ => self.done,
        }
    }

    /// Adds the next bytes of the file.
    pub(crate) fn feed(&mut self, bytes: &[u8], outbox: &mut Outbox) {
        self.fed += bytes.len() as u64;
        match &mut self.stage {
            Stage::Snapshot(rdb) => rdb.feed(bytes),
            Stage::Commands(reader) => reader.feed(bytes),
            Stage::Start(start) => {
                start.extend_from_slice(bytes);
                match FileFormat::of(start) {
                    None => {}
                    Some(FileFormat::Commands) => self.begin_commands(),
                    Some(FileFormat::Rdb) => {
                        let text = if self.old {
                            "Reading RDB preamble from AOF file..."
                        } else {
                            "Reading RDB base file on AOF loading..."
                        };
                        outbox.log(LogLevel::Notice, text);
                        let mut rdb = RdbLoader::new(&self.rdb, Duplicates::Refused);
                        rdb.feed(start);
                        self.stage = Stage::Snapshot(Box::new(rdb));
                    }
                }
            }
        }
    }

    /// Starts parsing the file as a sequence of commands rather than RDB data. Does nothing if the
    /// file's format is already known.
    ///
    /// This is also called at the end of a file, so that a file too short for format detection is
    /// parsed as commands.
    pub(crate) fn begin_commands(&mut self) {
        if let Stage::Start(start) = &self.stage {
            let mut reader = AofReader::new(self.limits());
            reader.feed(start);
            self.stage = Stage::Commands(Box::new(reader));
        }
    }

    fn limits(&self) -> AofLimits {
        AofLimits {
            bulk_len_max: self.rdb.limits.string_len_max,
            ..AofLimits::default()
        }
    }

    /// Returns the RDB loader while the file's RDB part is being read.
    pub(crate) fn snapshot(&mut self) -> Option<&mut RdbLoader> {
        match &mut self.stage {
            Stage::Snapshot(rdb) => Some(rdb),
            _ => None,
        }
    }

    /// Switches from the RDB preamble to the commands that follow it.
    pub(crate) fn end_snapshot(&mut self, outbox: &mut Outbox) {
        self.done = self.done();
        let limits = self.limits();
        let Some(rdb) = self.snapshot() else {
            return;
        };
        let (rest, position, ancestry) = (rdb.rest(), rdb.position(), rdb.ancestry());
        let is_from_valkey = rdb.metadata.is_from_valkey();
        let empty_start = rdb.metadata.empty_start;
        let has_lost_aof = rdb.metadata.has_lost_aof;
        if rdb.counts.left_out > 0 {
            self.positions.handle_skipped_data();
        }
        self.positions.handle_base(position, ancestry);
        self.positions.is_from_valkey = is_from_valkey;
        self.positions.empty_start = empty_start;
        self.positions.has_lost_aof = has_lost_aof;
        if self.old {
            let text = "Reading the remaining AOF tail...";
            outbox.log(LogLevel::Notice, text);
        }
        let mut reader = AofReader::starting_at(self.fed - rest.len() as u64, limits);
        reader.feed(&rest);
        self.stage = Stage::Commands(Box::new(reader));
    }

    /// Returns `error`, or keeps it until the next checksum has shown whether the command is damaged.
    /// No further command is returned then.
    pub(crate) fn defer(&mut self, error: AofLoadError) -> Result<(), AofLoadError> {
        match &self.stage {
            Stage::Commands(reader) if reader.awaits_checksum() && !error.is_corrupt() => {
                self.deferred = Some(error);
                Ok(())
            }
            _ => Err(error),
        }
    }

    /// Parses the next item from the buffered input.
    pub(crate) fn next(&mut self) -> Result<AofItem<'_>, AofLoadError> {
        let Stage::Commands(reader) = &mut self.stage else {
            return Ok(AofItem::End);
        };
        if self.deferred.is_some() {
            if reader.next().map_err(AofLoadError::Corrupt)?.is_none() {
                return Ok(AofItem::End);
            }
            let error = self.deferred.take_if(|_| !reader.awaits_checksum());
            return error.map_or(Ok(AofItem::Nothing), Err);
        }
        let transaction = &mut self.transaction;
        let (args, offset) = if let Some(offset) = transaction.complete {
            if transaction.done == transaction.commands.front().len()
                && transaction.commands.pop(usize::MAX).is_some()
            {
                transaction.done = 0;
            }
            let begin = transaction.done;
            let rest = transaction
                .commands
                .front()
                .get(begin..)
                .unwrap_or_default();
            let Ok(Progress::Request { consumed }) = transaction.parser.parse(rest) else {
                *transaction = Transaction::default();
                return Ok(AofItem::Nothing);
            };
            transaction.done += consumed;
            let rest = transaction
                .commands
                .front()
                .get(begin..)
                .unwrap_or_default();
            (transaction.parser.args(rest), offset)
        } else {
            let (args, raw, offset, place) = match reader.next().map_err(AofLoadError::Corrupt)? {
                None => return Ok(AofItem::End),
                Some(AofEntry::Annotation { text, .. }) => {
                    self.positions.handle_annotation(text);
                    return Ok(AofItem::Nothing);
                }
                Some(AofEntry::Command {
                    args,
                    raw,
                    offset,
                    place,
                }) => (args, raw, offset, place),
            };
            self.done += 1;
            self.positions
                .handle_command(args.first().unwrap_or_default(), raw.len());
            match place {
                TransactionPosition::Alone => {}
                TransactionPosition::Within => transaction.commands.extend_unsplit(raw),
                TransactionPosition::End => transaction.complete = Some(offset),
                TransactionPosition::Begin
                | TransactionPosition::NestedBegin
                | TransactionPosition::StrayEnd => {}
            }
            if place != TransactionPosition::Alone {
                return Ok(AofItem::Nothing);
            }
            (args, offset)
        };
        let name = args.first().unwrap_or_default();
        if !name.eq_ignore_ascii_case(b"select") {
            let db = self.db;
            return Ok(AofItem::Command { db, args, offset });
        }
        let wanted = args.get(1).unwrap_or_default();
        let chosen = core::str::from_utf8(wanted).ok();
        let chosen = chosen.and_then(|db| db.parse().ok());
        // An invalid database number fails the load. Skipping the `SELECT` would make the following
        // commands overwrite keys in the wrong database.
        self.db = chosen.filter(|db| *db < self.databases).ok_or_else(|| {
            AofLoadError::NoSuchDatabase {
                db: wanted.escape_ascii().to_string(),
                databases: self.databases,
                offset,
            }
        })?;
        Ok(AofItem::Nothing)
    }

    /// Returns whether the file was complete, truncated or corrupt. Called after all input has been
    /// processed.
    pub(crate) fn finish(&mut self) -> AofOutcome {
        if let Stage::Commands(reader) = &mut self.stage
            && let Err(error) = reader.check_end()
        {
            return AofLoadError::Corrupt(error).into();
        }
        if let Some(error) = self.deferred.take() {
            return error.into();
        }
        match &mut self.stage {
            Stage::Start(_) => AofOutcome::Whole,
            Stage::Snapshot(rdb) => match rdb.finish() {
                Ok(()) => AofOutcome::Whole,
                Err(error) => AofLoadError::Snapshot(error).into(),
            },
            Stage::Commands(reader) => match reader.finish() {
                Ok(()) => AofOutcome::Whole,
                Err(torn) => {
                    self.positions.handle_torn_end();
                    AofOutcome::Torn(torn)
                }
            },
        }
    }
}
