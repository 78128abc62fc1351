//! A file of the log on its way in: a snapshot, commands, or both.
//!
//! What is found is done at once, except within a transaction, which waits for its `EXEC`: if the file ends before it,
//! nothing of it may have happened.

use shoal_aof::{Form, LogError, LogItem, LogLimits, LogReader, Place, Torn};
use shoal_resp::{Args, Limits, Progress, RequestParser};

use crate::data_plane::event::LogLevel;
use crate::data_plane::outbox::Outbox;
use crate::data_plane::persistence::loading::{Accepted, Duplicates, LoadError, RdbLoader};

/// How a file ended.
#[derive(Debug)]
pub(crate) enum LogEnd {
    /// Between two commands.
    Whole,
    /// It can be repaired.
    Torn(Torn),
    /// It cannot.
    Damaged(LogDamage),
}

/// Why a file cannot be used.
#[derive(Debug)]
pub(crate) enum LogDamage {
    /// It is no sequence of commands.
    Corrupt(LogError),
    /// Its snapshot is damaged.
    Snapshot(LoadError),
    /// It selects a database that there is not.
    NoSuchDatabase {
        /// Which, as it stands there.
        db: String,
        /// How many there are.
        databases: usize,
        /// Where it is selected.
        offset: u64,
    },
    /// It has a command that cannot be executed.
    Unknown {
        /// Its name.
        name: String,
        /// Where it begins.
        offset: u64,
    },
}

impl From<LogDamage> for LogEnd {
    fn from(damage: LogDamage) -> Self {
        Self::Damaged(damage)
    }
}

impl LogDamage {
    /// What is logged of it, and with what reason the start fails. `old`: the file is of before Redis 7.
    pub(super) fn describe(self, file: &str, old: bool) -> (String, String) {
        match self {
            Self::Corrupt(error) => (
                format!("The append only file {file} is no sequence of commands: {error}"),
                format!(
                    "Bad file format reading the append only file {file}: make a backup of your AOF file, then use \
                     ./redis-check-aof --fix <filename.manifest>"
                ),
            ),
            Self::Snapshot(error) => {
                let what = match old {
                    true => "RDB preamble of the AOF file",
                    false => "RDB base file",
                };
                (
                    format!("{file}: {error}"),
                    format!("Error reading the {what} {file}, AOF loading aborted"),
                )
            }
            Self::NoSuchDatabase {
                db,
                databases,
                offset,
            } => (
                format!(
                    "The append only file {file} has keys of database {db} from offset {offset} on, and there are only \
                     {databases}"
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
        }
    }
}

/// The next thing in a file.
#[derive(Debug)]
pub(crate) enum Logged<'a> {
    /// A command, to be done at once.
    Command {
        /// The database that it was executed in.
        db: usize,
        /// The command.
        args: Args<'a>,
        /// Where it stands; those of a transaction: where its `EXEC` does.
        offset: u64,
    },
    /// Something that leaves nothing to be done now.
    Nothing,
    /// More bytes are needed.
    End,
}

/// What the next bytes are.
#[derive(Debug)]
enum Stage {
    /// Not known: so many bytes have come.
    Start(Vec<u8>),
    Snapshot(Box<RdbLoader>),
    Commands(Box<LogReader>),
}

/// A transaction: it is done when its end was read, one command after the other.
#[derive(Debug)]
struct Transaction {
    commands: Vec<u8>,
    parser: RequestParser,
    /// How many bytes of the commands are done.
    done: usize,
    /// Where its `EXEC` is, as soon as that was read.
    complete: Option<u64>,
}

impl Default for Transaction {
    fn default() -> Self {
        Self {
            commands: Vec::new(),
            parser: RequestParser::new(Limits::primary_link()),
            done: 0,
            complete: None,
        }
    }
}

/// Reads one file of the log.
#[derive(Debug)]
pub(crate) struct LogLoader {
    stage: Stage,
    rdb: Accepted,
    databases: usize,
    /// Whether it is a single file of before Redis 7, in which commands follow a snapshot.
    old: bool,
    /// How many bytes were fed.
    fed: u64,
    /// The database that is selected.
    db: usize,
    transaction: Transaction,
    /// How many commands, and keys of a snapshot that is over, were dealt with.
    done: u64,
}

impl LogLoader {
    pub(crate) fn new(rdb: Accepted, databases: usize, old: bool) -> Self {
        Self {
            stage: Stage::Start(Vec::new()),
            rdb,
            databases,
            old,
            fed: 0,
            db: 0,
            transaction: Transaction::default(),
            done: 0,
        }
    }

    /// How many commands and keys were dealt with.
    pub(crate) fn done(&self) -> u64 {
        match &self.stage {
            Stage::Snapshot(rdb) => self.done + rdb.keys(),
            _ => self.done,
        }
    }

    /// The next bytes of the file.
    pub(crate) fn feed(&mut self, bytes: &[u8], outbox: &mut Outbox) {
        self.fed += bytes.len() as u64;
        match &mut self.stage {
            Stage::Snapshot(rdb) => rdb.feed(bytes),
            Stage::Commands(reader) => reader.feed(bytes),
            Stage::Start(start) => {
                start.extend_from_slice(bytes);
                match Form::of(start) {
                    None => {}
                    Some(Form::Commands) => self.begin_commands(),
                    Some(Form::Rdb) => {
                        let text = match self.old {
                            true => "Reading RDB preamble from AOF file...",
                            false => "Reading RDB base file on AOF loading...",
                        };
                        outbox.log(LogLevel::Notice, text);
                        let mut rdb = RdbLoader::new(self.rdb, Duplicates::Refused);
                        rdb.feed(start);
                        self.stage = Stage::Snapshot(Box::new(rdb));
                    }
                }
            }
        }
    }

    /// All bytes were fed. A file that is too short to tell its form has commands, or a part of one.
    pub(crate) fn begin_commands(&mut self) {
        if let Stage::Start(start) = &self.stage {
            let mut reader = LogReader::new(self.limits());
            reader.feed(start);
            self.stage = Stage::Commands(Box::new(reader));
        }
    }

    fn limits(&self) -> LogLimits {
        LogLimits {
            bulk_len_max: self.rdb.limits.string_len_max,
            ..LogLimits::default()
        }
    }

    /// The snapshot that the file begins with, until it is over.
    pub(crate) fn snapshot(&mut self) -> Option<&mut RdbLoader> {
        match &mut self.stage {
            Stage::Snapshot(rdb) => Some(rdb),
            _ => None,
        }
    }

    /// The snapshot is over; what follows it are commands.
    pub(crate) fn end_snapshot(&mut self, outbox: &mut Outbox) {
        self.done = self.done();
        let limits = self.limits();
        let Some(rdb) = self.snapshot() else {
            return;
        };
        let rest = rdb.rest();
        if self.old {
            let text = "Reading the remaining AOF tail...";
            outbox.log(LogLevel::Notice, text);
        }
        let mut reader = LogReader::starting_at(self.fed - rest.len() as u64, limits);
        reader.feed(&rest);
        self.stage = Stage::Commands(Box::new(reader));
    }

    /// The next command of what was fed.
    pub(crate) fn next(&mut self) -> Result<Logged<'_>, LogDamage> {
        let Stage::Commands(reader) = &mut self.stage else {
            return Ok(Logged::End);
        };
        let transaction = &mut self.transaction;
        let (args, offset) = if let Some(offset) = transaction.complete {
            let begin = transaction.done;
            let rest = transaction.commands.get(begin..).unwrap_or_default();
            let Ok(Progress::Request { consumed }) = transaction.parser.parse(rest) else {
                *transaction = Transaction::default();
                return Ok(Logged::Nothing);
            };
            transaction.done += consumed;
            let rest = transaction.commands.get(begin..).unwrap_or_default();
            (transaction.parser.args(rest), offset)
        } else {
            let (args, raw, offset, place) = match reader.next().map_err(LogDamage::Corrupt)? {
                None => return Ok(Logged::End),
                Some(LogItem::Annotation { .. }) => return Ok(Logged::Nothing),
                Some(LogItem::Command {
                    args,
                    raw,
                    offset,
                    place,
                }) => (args, raw, offset, place),
            };
            self.done += 1;
            match place {
                Place::Alone => {}
                Place::Within => transaction.commands.extend_from_slice(raw),
                Place::End => transaction.complete = Some(offset),
                Place::Begin | Place::NestedBegin | Place::StrayEnd => {}
            }
            if place != Place::Alone {
                return Ok(Logged::Nothing);
            }
            (args, offset)
        };
        let name = args.first().unwrap_or_default();
        if !name.eq_ignore_ascii_case(b"select") {
            let db = self.db;
            return Ok(Logged::Command { db, args, offset });
        }
        let wanted = args.get(1).unwrap_or_default();
        let chosen = core::str::from_utf8(wanted).ok();
        let chosen = chosen.and_then(|db| db.parse().ok());
        // What follows must not overwrite the keys of another one.
        self.db =
            chosen
                .filter(|db| *db < self.databases)
                .ok_or_else(|| LogDamage::NoSuchDatabase {
                    db: wanted.escape_ascii().to_string(),
                    databases: self.databases,
                    offset,
                })?;
        Ok(Logged::Nothing)
    }

    /// All of it was done: how the file ends.
    pub(crate) fn finish(&mut self) -> LogEnd {
        match &mut self.stage {
            Stage::Start(_) => LogEnd::Whole,
            Stage::Snapshot(rdb) => match rdb.finish() {
                Ok(()) => LogEnd::Whole,
                Err(error) => LogDamage::Snapshot(error).into(),
            },
            Stage::Commands(reader) => match reader.finish() {
                Ok(()) => LogEnd::Whole,
                Err(torn) => LogEnd::Torn(torn),
            },
        }
    }
}
