//! A file that is being loaded: read one piece ahead, and taken in pieces, so that clients are answered meanwhile.

use core::time::Duration;

use bytes::Bytes;
use shoal_slots::{Instant, Now};

use super::chunks::Chunks;
use super::rdb::{LoadError, RdbLoader};
use crate::data_plane::event::LogLevel;
use crate::data_plane::outbox::Outbox;
use crate::data_plane::persistence::aof::{LogEnd, LogLoader};
use crate::data_plane::persistence::files::{DiskPurpose, DiskResult};
use crate::data_plane::persistence::snapshots::Pace;
use crate::data_plane::settings::Saving;
use crate::disk::{DiskDone, DiskError, DiskErrorKind, DiskOperation, FileKey, Lane};
use crate::messages::Ticket;

/// How much is read at once.
const READ_LEN: usize = 1024 * 1024;
/// How much is taken in one call at most.
const PIECE: usize = 128 * 1024;

/// A step that the disk answers.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum LoadStep {
    /// The file is open.
    Opened,
    /// The next part.
    Read,
}

/// What a file is loaded for.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum LoadFor {
    /// The node starts.
    Start,
    /// A client with `DEBUG RELOAD`.
    Reload(Ticket),
    /// The append-only log, of which it is a part.
    Log,
    /// A full synchronisation that was stored first.
    Primary,
}

/// What the file is made of.
#[derive(Debug)]
pub(crate) enum Content {
    /// A snapshot.
    Rdb(Box<RdbLoader>),
    /// A part of the append-only log.
    Log(Box<LogLoader>),
}

impl Content {
    /// How many keys were dealt with, as far as a delay per key counts them.
    fn keys(&self) -> u64 {
        match self {
            Self::Rdb(loader) => loader.keys(),
            Self::Log(loader) => loader.done(),
        }
    }
}

/// How the load of a file ended.
#[derive(Debug)]
pub(crate) enum LoadEnd {
    /// There is no such file.
    Missing,
    /// All of it is loaded.
    Done(Box<RdbLoader>),
    /// It could not be opened or read.
    Disk(DiskError),
    /// It is damaged.
    Damaged(LoadError),
    /// It is a part of the append-only log.
    Log(LogEnd),
}

impl LoadEnd {
    /// Logs why the file could not be loaded, if that is so.
    pub(crate) fn log_failure(&self, path: &str, outbox: &mut Outbox) {
        let mut say = |text: String| outbox.log(LogLevel::Warning, text);
        match self {
            Self::Missing => say(format!("Fatal error: there is no RDB file {path}")),
            Self::Disk(error) => say(format!(
                "Fatal error: can't open the RDB file {path} for reading: {error}"
            )),
            // In words that operators' tools look for.
            Self::Damaged(error) => {
                if error.is_short() {
                    let text = "Short read or OOM loading DB. Unrecoverable error, aborting now.";
                    say(text.to_owned());
                }
                if let LoadError::Damaged(error) = error {
                    say(error.report());
                }
                say(match error {
                    LoadError::NoSuchDatabase { .. } | LoadError::Foreign { .. } => {
                        format!("{path}: {error}")
                    }
                    _ => format!("Internal error in RDB file {path}: {error}"),
                });
            }
            Self::Done(_) | Self::Log(_) => {}
        }
    }

    /// What a process says that ends for it: the content of the file is damaged, or it is no such file.
    pub(crate) fn last_words(&self) -> String {
        match self {
            Self::Damaged(error) => error.last_words(),
            _ => "Fatal error loading the DB, check server logs. Exiting.".to_owned(),
        }
    }
}

/// What the file is a part of, for clients that ask how far the whole is.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LoadedPart {
    /// When the whole began, if not with this file.
    pub(crate) began: Option<Now>,
    /// Bytes before it.
    pub(crate) before: u64,
    /// Bytes of the whole; 0: those of the file.
    pub(crate) total: u64,
}

/// What `INFO` shows while something is loaded.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LoadProgress {
    pub(crate) started: Now,
    /// 0: not known.
    pub(crate) total: u64,
    pub(crate) loaded: u64,
    pub(crate) used_mem: u64,
}

/// What is to be loaded next.
#[derive(Debug)]
pub(crate) struct Piece {
    pub(crate) content: Content,
    /// None if what was taken before holds more.
    pub(crate) bytes: Bytes,
    /// About how many keys at most.
    pub(crate) budget: usize,
}

/// A file that is not being loaded any more.
#[derive(Debug)]
pub(crate) struct LoadedFile {
    pub(crate) path: String,
    pub(crate) purpose: LoadFor,
    pub(crate) took: Duration,
    /// What it was made of, if all of it was taken; or why not.
    pub(crate) content: Result<Content, LoadEnd>,
}

/// See the module.
#[derive(Debug)]
pub(super) struct FileLoad {
    key: FileKey,
    path: String,
    purpose: LoadFor,
    /// Taken out while a piece is loaded.
    content: Option<Content>,
    /// How many keys were dealt with before that piece.
    keys: u64,
    started: Now,
    part: LoadedPart,
    taken: u64,
    /// Where the next read begins.
    next_read: u64,
    /// Reads that are under way.
    reading: usize,
    chunks: Chunks,
    /// All was read.
    ended: bool,
    /// What was taken holds more.
    unfinished: bool,
    pace: Pace,
}

impl FileLoad {
    pub(super) fn open(
        path: String,
        purpose: LoadFor,
        content: Content,
        part: LoadedPart,
        outbox: &mut Outbox,
    ) -> Self {
        let key = outbox.name_file();
        let open = DiskOperation::OpenRead {
            file: key,
            path: path.clone(),
        };
        ask(key, open, LoadStep::Opened, outbox);
        Self {
            key,
            path,
            purpose,
            content: Some(content),
            keys: 0,
            started: outbox.now,
            part,
            taken: 0,
            next_read: 0,
            reading: 0,
            chunks: Chunks::default(),
            ended: false,
            unfinished: false,
            pace: Pace::from(outbox.now.instant),
        }
    }

    pub(super) fn is(&self, key: FileKey) -> bool {
        self.key == key
    }

    pub(super) fn is_for(&self, purpose: LoadFor) -> bool {
        self.purpose == purpose
    }

    pub(super) fn progress(&self) -> LoadProgress {
        LoadProgress {
            started: self.part.began.unwrap_or(self.started),
            total: self.part.total,
            loaded: self.part.before + self.taken,
            used_mem: match &self.content {
                Some(Content::Rdb(loader)) => loader.about.used_mem,
                _ => 0,
            },
        }
    }

    /// How long the whole is, in bytes.
    pub(super) const fn total(&self) -> u64 {
        self.part.total
    }

    /// The disk did a step, or could not.
    pub(super) fn step_done(
        &mut self,
        step: LoadStep,
        result: DiskResult,
        outbox: &mut Outbox,
    ) -> Result<(), LoadEnd> {
        match (step, result) {
            (LoadStep::Opened, Ok(DiskDone::Opened { len })) => {
                self.part.total = self.part.total.max(len);
                self.read_ahead(outbox);
            }
            (LoadStep::Read, Ok(DiskDone::Read { bytes })) => {
                self.reading -= 1;
                self.ended |= bytes.len() < READ_LEN;
                self.chunks.push(bytes);
            }
            (LoadStep::Opened, Err(error)) if error.kind == DiskErrorKind::NotFound => {
                return Err(LoadEnd::Missing);
            }
            (_, Err(error)) => return Err(LoadEnd::Disk(error)),
            (_, Ok(_)) => {}
        }
        Ok(())
    }

    /// Keeps one part in hand and one on its way.
    fn read_ahead(&mut self, outbox: &mut Outbox) {
        while !self.ended && self.reading + self.chunks.count() < 2 {
            let read = DiskOperation::ReadAt {
                file: self.key,
                offset: self.next_read,
                len: READ_LEN,
            };
            ask(self.key, read, LoadStep::Read, outbox);
            self.next_read += READ_LEN as u64;
            self.reading += 1;
        }
    }

    /// Whether all of the file was read and taken.
    fn is_taken(&self) -> bool {
        self.ended && self.reading == 0 && !self.has_more()
    }

    fn has_more(&self) -> bool {
        self.unfinished || self.chunks.count() > 0
    }

    /// When the load wants to go on; `None` while it waits for the disk.
    pub(super) fn due(&self, saving: &Saving) -> Option<Instant> {
        let has_work = self.has_more() || self.is_taken();
        has_work.then(|| self.pace.next(saving.load_delay))
    }

    /// Takes the next piece, to be given back to [`Self::loaded`].
    pub(super) fn next_piece(&mut self, saving: &Saving) -> Option<Piece> {
        let content = self.content.take()?;
        self.keys = content.keys();
        let mut bytes = Bytes::new();
        if !self.unfinished {
            let wanted = usize::try_from(saving.load_piece).unwrap_or(PIECE);
            bytes = self.chunks.take(PIECE.min(wanted));
            self.taken += bytes.len() as u64;
        }
        let budget = if saving.load_delay > 0 { 1 } else { usize::MAX };
        Some(Piece {
            content,
            bytes,
            budget,
        })
    }

    /// A piece was loaded, and may hold more. Gives the content back at the end of the file.
    pub(super) fn loaded(
        &mut self,
        content: Content,
        more: bool,
        saving: &Saving,
        outbox: &mut Outbox,
    ) -> Option<Content> {
        self.unfinished = more;
        self.pace
            .spend(content.keys() - self.keys, saving.load_delay);
        if self.is_taken() {
            return Some(content);
        }
        self.content = Some(content);
        self.read_ahead(outbox);
        None
    }

    /// Nothing more is read.
    pub(super) fn close(&self, outbox: &mut Outbox) {
        let close = DiskOperation::Close { file: self.key };
        outbox.ask_disk(Lane::Load, close, DiskPurpose::Cleanup);
    }

    /// All of it was taken, or it cannot be loaded.
    pub(super) fn end(self, content: Result<Content, LoadEnd>, outbox: &mut Outbox) -> LoadedFile {
        self.close(outbox);
        LoadedFile {
            path: self.path,
            purpose: self.purpose,
            took: outbox.now.instant.since(self.started.instant),
            content,
        }
    }
}

fn ask(file: FileKey, operation: DiskOperation, step: LoadStep, outbox: &mut Outbox) {
    let purpose = DiskPurpose::Load { file, step };
    outbox.ask_disk(Lane::Load, operation, purpose);
}
