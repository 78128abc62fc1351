//! Reads a file with read-ahead, and loads it in small pieces so that clients are still served.

use core::time::Duration;

use bytes::Bytes;
use shoal_slots::{Instant, Now};

use super::chunks::Chunks;
use super::footer::FooterCheck;
use super::{LoadError, RdbLoader};
use crate::data_plane::base::{
    DiskPurpose, DiskResult, LoadStep, LoadedPart, LogLevel, Outbox, PersistenceSettings,
};
use crate::data_plane::persistence::aof::{AofLoadError, AofLoader, AofOutcome};
use crate::data_plane::persistence::snapshots::Pace;
use crate::disk::{DiskDone, DiskError, DiskErrorKind, DiskOperation, FileKey, Lane};
use crate::messages::Ticket;

/// The reason for loading a file.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum LoadFor {
    /// The RDB file at startup.
    Start,
    /// `DEBUG RELOAD`, with the ID of the request to answer.
    Reload(Ticket),
    /// One of the AOF's files.
    Aof,
    /// A full resync whose snapshot was first stored on disk.
    Primary,
}

/// The RDB or AOF parser for a file that is being loaded.
#[derive(Debug)]
pub(crate) enum Content {
    Rdb(Box<RdbLoader>),
    Aof(Box<AofLoader>),
    Footer(Box<FooterCheck>),
}

impl Content {
    /// Returns the number of keys or commands processed, for `key-load-delay`.
    fn keys(&self) -> u64 {
        match self {
            Self::Rdb(loader) => loader.keys(),
            Self::Aof(loader) => loader.done(),
            Self::Footer(_) => 0,
        }
    }

    /// Returns whether commands may follow the RDB data, so that the file need not end with a checksum.
    pub(crate) const fn may_have_preamble(&self) -> bool {
        matches!(self, Self::Aof(loader) if loader.is_old())
    }
}

/// The result of loading a file.
#[derive(Debug)]
pub(crate) enum LoadOutcome {
    /// The file does not exist.
    Missing,
    /// The RDB file was loaded completely.
    Done(Box<RdbLoader>),
    /// The file could not be opened or read.
    Disk(DiskError),
    /// The RDB file is corrupt or unsupported.
    Damaged(LoadError),
    /// The result for an AOF file.
    Aof(AofOutcome),
}

impl LoadOutcome {
    /// Logs the error if an RDB file could not be loaded.
    pub(crate) fn log_failure(&self, path: &str, outbox: &mut Outbox) {
        let redaction = outbox.redaction;
        let mut log = |text: String| outbox.log(LogLevel::Warning, text);
        match self {
            Self::Missing => log(format!("Fatal error: the RDB file {path} does not exist")),
            Self::Disk(error) => log(format!(
                "Fatal error: can't open the RDB file {path} for reading: {error}"
            )),
            // These messages match Redis, because operators' tools search for them.
            Self::Damaged(error) => {
                let error = &error.redacted(redaction);
                if error.is_short() {
                    let text = "Short read or OOM loading DB. Unrecoverable error, aborting now.";
                    log(text.to_owned());
                }
                if let LoadError::Damaged(error) = error {
                    log(error.report());
                }
                let text = match error {
                    LoadError::NoSuchDatabase { .. } | LoadError::Unsupported { .. } => {
                        format!("{path}: {error}")
                    }
                    _ => format!("Internal error in RDB file {path}: {error}"),
                };
                log(text + error.remedy());
            }
            Self::Done(_) | Self::Aof(_) => {}
        }
    }

    /// Returns the reason why an RDB file, or the RDB part of an AOF, cannot be loaded.
    pub(crate) const fn rdb_error(&self) -> Option<&LoadError> {
        match self {
            Self::Damaged(error)
            | Self::Aof(AofOutcome::Damaged(AofLoadError::Snapshot(error))) => Some(error),
            _ => None,
        }
    }

    /// Returns whether the file is corrupt, so that no other option or build would load it.
    pub(crate) const fn is_corrupt(&self) -> bool {
        match self {
            Self::Damaged(error) => error.is_corrupt(),
            Self::Aof(AofOutcome::Damaged(error)) => error.is_corrupt(),
            Self::Aof(AofOutcome::Torn(_)) => true,
            _ => false,
        }
    }

    /// Returns the message with which the process exits after a failed load.
    pub(crate) fn fatal_message(&self) -> String {
        match self {
            Self::Damaged(error) => error.fatal_message(),
            _ => "Fatal error loading the DB, check server logs. Exiting.".to_owned(),
        }
    }
}

/// The progress of a load, for `INFO`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LoadProgress {
    pub(crate) started: Now,
    /// The total size in bytes, or 0 if unknown.
    pub(crate) total: u64,
    pub(crate) loaded: u64,
    pub(crate) used_mem: u64,
}

/// The work for one step of loading a file: the next bytes, and the parser to feed them to.
#[derive(Debug)]
pub(crate) struct LoadChunk {
    pub(crate) content: Content,
    /// The next bytes of the file. Empty if the parser has not finished its previous input yet.
    pub(crate) bytes: Bytes,
    /// The approximate maximum number of keys to load.
    pub(crate) budget: usize,
}

/// A file whose load has ended.
#[derive(Debug)]
pub(crate) struct LoadedFile {
    pub(crate) path: String,
    pub(crate) purpose: LoadFor,
    pub(crate) took: Duration,
    /// The parser, if the whole file was read and parsed. Otherwise, the error that ended the load.
    pub(crate) content: Result<Content, LoadOutcome>,
}

/// The state of a file that is being loaded.
#[derive(Debug)]
pub(super) struct FileLoad {
    key: FileKey,
    path: String,
    purpose: LoadFor,
    /// The parser. `None` during a load step, when it has been moved into a [`LoadChunk`].
    content: Option<Content>,
    /// The number of keys processed before the current load step, for `key-load-delay`.
    keys: u64,
    started: Now,
    part: LoadedPart,
    taken: u64,
    /// The file offset of the next read.
    next_read: u64,
    /// The number of reads in progress.
    reading: usize,
    chunks: Chunks,
    /// Whether a read has reached the end of the file.
    ended: bool,
    /// Whether the parser still has buffered input.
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
        let key = outbox.new_file_key();
        let open = DiskOperation::OpenRead {
            file: key,
            path: path.clone(),
        };
        submit(key, open, LoadStep::Opened, outbox);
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
                Some(Content::Rdb(loader)) => loader.metadata.used_mem,
                _ => 0,
            },
        }
    }

    /// Returns the number of bytes to load. For a multi-part AOF, this includes all of its files.
    pub(super) const fn total(&self) -> u64 {
        self.part.total
    }

    /// Handles the result of a disk operation.
    pub(super) fn step_done(
        &mut self,
        step: LoadStep,
        result: DiskResult,
        outbox: &mut Outbox,
    ) -> Result<(), LoadOutcome> {
        match (step, result) {
            (LoadStep::Opened, Ok(DiskDone::Opened { len })) => {
                self.part.total = self.part.total.max(len);
                self.read_ahead(outbox);
            }
            (LoadStep::Read, Ok(DiskDone::Read { bytes })) => {
                self.reading -= 1;
                self.ended |= bytes.len() < outbox.sizes.load_read;
                self.chunks.push(bytes);
            }
            (LoadStep::Opened, Err(error)) if error.kind == DiskErrorKind::NotFound => {
                return Err(LoadOutcome::Missing);
            }
            (_, Err(error)) => return Err(LoadOutcome::Disk(error)),
            (_, Ok(_)) => {}
        }
        Ok(())
    }

    /// Requests reads until two chunks are buffered or in progress.
    fn read_ahead(&mut self, outbox: &mut Outbox) {
        while !self.ended && self.reading + self.chunks.count() < 2 {
            let read = DiskOperation::ReadAt {
                file: self.key,
                offset: self.next_read,
                len: outbox.sizes.load_read,
            };
            submit(self.key, read, LoadStep::Read, outbox);
            self.next_read += outbox.sizes.load_read as u64;
            self.reading += 1;
        }
    }

    /// Returns whether the whole file has been read and consumed.
    fn is_consumed(&self) -> bool {
        self.ended && self.reading == 0 && !self.has_more()
    }

    fn has_more(&self) -> bool {
        self.unfinished || self.chunks.count() > 0
    }

    /// Returns the time at which the load can continue, or `None` while it waits for the disk.
    pub(super) fn due(&self, saving: &PersistenceSettings) -> Option<Instant> {
        let has_work = self.has_more() || self.is_consumed();
        has_work.then(|| self.pace.next(saving.load_delay))
    }

    /// Returns the next bytes to parse, together with the parser. The caller must give the parser
    /// back through [`Self::loaded`].
    pub(super) fn next_chunk(
        &mut self,
        saving: &PersistenceSettings,
        step_len: usize,
    ) -> Option<LoadChunk> {
        let content = self.content.take()?;
        self.keys = content.keys();
        let mut bytes = Bytes::new();
        if !self.unfinished {
            let wanted = usize::try_from(saving.load_interval_bytes).unwrap_or(step_len);
            bytes = self.chunks.take(step_len.min(wanted));
            self.taken += bytes.len() as u64;
        }
        let budget = if saving.load_delay > 0 { 1 } else { usize::MAX };
        Some(LoadChunk {
            content,
            bytes,
            budget,
        })
    }

    /// Finishes loading one chunk of the file, and takes back the file's parser, `content`. `more`
    /// is whether the parser still has buffered input.
    ///
    /// Returns the parser once the whole file has been parsed. Until then, keeps the parser for the
    /// next chunk and returns `None`.
    pub(super) fn loaded(
        &mut self,
        content: Content,
        more: bool,
        saving: &PersistenceSettings,
        outbox: &mut Outbox,
    ) -> Option<Content> {
        self.unfinished = more;
        self.pace
            .spend(content.keys() - self.keys, saving.load_delay);
        if self.is_consumed() {
            return Some(content);
        }
        self.content = Some(content);
        self.read_ahead(outbox);
        None
    }

    /// Reads the file again, to learn whether damage has caused `failure`.
    pub(super) fn check_footer(self, failure: LoadOutcome, outbox: &mut Outbox) -> Self {
        self.close(outbox);
        let content = Content::Footer(Box::new(FooterCheck::new(failure)));
        Self::open(self.path, self.purpose, content, self.part, outbox)
    }

    pub(super) fn close(&self, outbox: &mut Outbox) {
        let close = DiskOperation::Close { file: self.key };
        outbox.submit_disk_op(Lane::Load, close, DiskPurpose::Cleanup);
    }

    /// Closes the file and returns the result of its load.
    pub(super) fn end(
        self,
        content: Result<Content, LoadOutcome>,
        outbox: &mut Outbox,
    ) -> LoadedFile {
        self.close(outbox);
        LoadedFile {
            path: self.path,
            purpose: self.purpose,
            took: outbox.now.instant.since(self.started.instant),
            content,
        }
    }
}

fn submit(file: FileKey, operation: DiskOperation, step: LoadStep, outbox: &mut Outbox) {
    let purpose = DiskPurpose::Load { file, step };
    outbox.submit_disk_op(Lane::Load, operation, purpose);
}
