//! Receives the RDB snapshot of a full resync on a replica.
//!
//! A small snapshot is loaded in one step, between two commands. For a larger one,
//! `repl-diskless-load` selects the method:
//!
//! - `on-empty-db`: parse it as it arrives, directly into the live keyspace if that is empty.
//! - `swapdb`: parse it as it arrives, into a temporary keyspace that then replaces the live one.
//! - `disabled`: store it in a file first, so that memory never holds two large datasets.
//!
//! An invalid snapshot leaves the old data, its RDB file and its replication history unchanged. A
//! valid one replaces them only after the caller has approved it.

use core::time::Duration;

use bytes::Bytes;
use shoal_config::DisklessLoad;
use shoal_keyspace::{Keyspace, KeyspaceConfig};
use shoal_rdb::Header;
use shoal_replication::History;
use shoal_slots::{Instant, Now};

use super::chunks::Chunks;
use super::probe::Validator;
use super::{Accepted, Duplicates, LoadError, LoadProgress, RdbLoader};
use crate::data_plane::base::{
    DiskResult, LogLevel, Outbox, PersistenceSettings, Sizes, SnapshotStep,
};
use crate::data_plane::persistence::provenance::Offer;
use crate::data_plane::persistence::snapshots::{Pace, SnapshotFile};
use crate::disk::FileKey;

/// The reason for a full resync that has failed because of the replica's disk.
pub(crate) const UNWRITABLE_SNAPSHOT: &str = "the DB dump file cannot be written";
/// With `swapdb`, a snapshot that is still incomplete after this time is parsed as it arrives,
/// whatever its size. `async_loading` then shows the resync, as in Redis.
const SMALL_SNAPSHOT_WAIT: Duration = Duration::from_secs(1);
/// The number of bytes parsed at a time when `key-load-delay` is set.
const DELAYED_STEP_LEN: usize = 16 * 1024;

/// The parameters for receiving the snapshot of a full resync, fixed when the transfer starts.
#[derive(Debug)]
pub(crate) struct ResyncPlan {
    /// The announced length in bytes, or `None` if an EOF marker ends the snapshot.
    pub(crate) len: Option<u64>,
    pub(crate) history: Option<History>,
    pub(crate) started: Now,
    pub(crate) mode: DisklessLoad,
    /// Whether the old dataset has keys or function libraries.
    pub(crate) has_data: bool,
    /// Whether the snapshot has the same replication ID as this replica's old dataset. Clients may
    /// read the old dataset during the load only if this is `true`.
    pub(crate) same_history: bool,
    pub(crate) accepted: Accepted,
    pub(crate) databases: usize,
    pub(crate) keyspace: KeyspaceConfig,
    pub(crate) unsharded: shoal_slots::DatabaseSet,
    pub(crate) seed: u64,
    /// The path of the temporary file, which is renamed to `target` when complete.
    pub(crate) temp_path: String,
    pub(crate) target: String,
    pub(crate) sizes: Sizes,
}

impl ResyncPlan {
    fn new_keyspace(&self) -> Keyspace {
        let mut keyspace = Keyspace::new(self.keyspace.clone(), self.seed);
        // A replica keeps expired keys until its primary deletes them.
        keyspace.set_replica(true);
        keyspace.set_unsharded_databases(self.unsharded);
        keyspace
    }

    /// Returns whether a snapshot of `len` bytes is small enough to be loaded all at once. Always
    /// `false` if `key-load-delay` is set.
    const fn is_small(&self, len: usize, saving: &PersistenceSettings) -> bool {
        len <= self.sizes.small_file && saving.load_delay == 0
    }

    /// Describes a snapshot that `loader` has parsed completely.
    const fn offer(&self, loader: &RdbLoader) -> Offer {
        Offer {
            history: self.history,
            ancestry: loader.metadata.ancestry,
            keys: loader.keys(),
        }
    }

    /// Loads a small snapshot into a new keyspace, leaving the live one unchanged.
    fn load_detached(
        &self,
        chunks: &Chunks,
        outbox: &mut Outbox,
    ) -> Result<LoadedSnapshot, LoadError> {
        let mut keyspace = self.new_keyspace();
        let mut loader = RdbLoader::new(&self.accepted, Duplicates::Refused);
        for bytes in chunks.iter() {
            loader.feed(bytes);
        }
        // The loader pauses within a long string.
        let mut loaded = Ok(true);
        while matches!(loaded, Ok(true)) {
            loaded = loader.advance(&mut keyspace, outbox.now, usize::MAX);
        }
        let ended = loaded.and_then(|_| loader.finish());
        loader.log_lines(outbox);
        ended?;
        Ok(LoadedSnapshot {
            keyspace: Some(keyspace),
            loader,
            streamed: false,
            file: None,
        })
    }
}

/// A completely loaded snapshot from the primary.
#[derive(Debug)]
pub(crate) struct LoadedSnapshot {
    /// The new keyspace that holds the loaded keys, or `None` if they were loaded directly into the
    /// keyspace that serves clients.
    pub(crate) keyspace: Option<Keyspace>,
    pub(crate) loader: RdbLoader,
    /// Whether the snapshot was parsed as it arrived.
    pub(crate) streamed: bool,
    /// The path of the file in which the snapshot was stored, if any.
    pub(crate) file: Option<String>,
}

/// The action that the caller of [`IncomingSnapshot::advance`] must take next.
#[derive(Debug)]
pub(crate) enum ResyncStep {
    /// Wait for more input, a disk result or a timer.
    Wait,
    /// Discard the old dataset and its replication history.
    DiscardDataset,
    /// Check that these function libraries can be loaded, and then call
    /// [`IncomingSnapshot::advance`] again. If a library fails to load, the error message
    /// reports the `u64` as the byte offset in the snapshot.
    ValidateFunctions(Vec<Bytes>, u64),
    /// Decide whether [`IncomingSnapshot::offer`] may replace the old data, and if so call
    /// [`IncomingSnapshot::approve`].
    AwaitApproval,
    /// Discard the old dataset and load this file.
    LoadFile(String),
    /// Replace the dataset with the loaded snapshot.
    Complete,
    /// Abort the full resync with this reason.
    Fail(String),
}

/// The snapshot of a full resync while it is being received.
#[derive(Debug)]
pub(crate) struct IncomingSnapshot {
    plan: ResyncPlan,
    received: u64,
    /// Whether all bytes have been received.
    complete: bool,
    /// Received bytes that are not processed yet.
    chunks: Chunks,
    destination: Destination,
    /// Present once enough of the snapshot has been parsed for an approval.
    offer: Option<Offer>,
    is_approved: bool,
}

/// How the bytes of the incoming snapshot are processed: buffered, parsed, or stored in a file.
#[derive(Debug)]
enum Destination {
    /// The bytes are kept in memory until the loading method is chosen. The choice requires the RDB
    /// header, and depends on whether the snapshot is small enough to load in one step.
    Buffered,
    /// The bytes are parsed as they arrive (diskless load).
    Parsed(Box<Parsed>),
    /// The bytes are written to a temporary file, which is loaded afterward.
    Stored(Box<Stored>),
    /// The snapshot is completely stored in a file. `load_requested` is whether the caller has been
    /// asked to load that file.
    InFile { load_requested: bool },
    /// The snapshot was small, and has been loaded into a new keyspace.
    Loaded(Box<LoadedSnapshot>),
}

#[derive(Debug)]
struct Parsed {
    /// The temporary keyspace for `swapdb`, or `None` if keys are loaded directly into the keyspace
    /// that serves clients.
    keyspace: Option<Keyspace>,
    loader: RdbLoader,
    /// Whether the parser still has buffered input.
    unfinished: bool,
    /// Whether the whole snapshot has been loaded.
    has_ended: bool,
    pace: Pace,
}

#[derive(Debug)]
struct Stored {
    file: SnapshotFile,
    validation: Validation,
    /// The disk error, if writing failed.
    failure: Option<String>,
}

/// How the primary's snapshot is checked for corruption while it is written to disk. The replica
/// keeps its old RDB file, dataset and replication history until this check has passed.
#[derive(Debug)]
enum Validation {
    /// The bytes received so far. If the whole snapshot is small, it is
    /// validated by loading it in one step.
    Small(Chunks),
    /// The snapshot is too large to load in one step. It is parsed only to detect errors, and the
    /// parsed keys are discarded.
    Validator(Box<Validator>),
    /// The snapshot was small and has been loaded into a new keyspace, which replaces the dataset
    /// once the temporary file has been renamed.
    Loaded(Box<LoadedSnapshot>),
}

impl IncomingSnapshot {
    pub(crate) fn new(plan: ResyncPlan) -> Self {
        Self {
            plan,
            received: 0,
            complete: false,
            chunks: Chunks::default(),
            destination: Destination::Buffered,
            offer: None,
            is_approved: false,
        }
    }

    /// Returns the announced length (0 if unknown) and the received length, in bytes.
    pub(crate) fn progress(&self) -> (u64, u64) {
        (self.plan.len.unwrap_or(0), self.received)
    }

    /// Returns the progress for `INFO persistence` during a diskless load.
    pub(crate) fn load_progress(&self) -> Option<LoadProgress> {
        let Destination::Parsed(parsed) = &self.destination else {
            return None;
        };
        Some(LoadProgress {
            started: self.plan.started,
            total: self.plan.len.unwrap_or(0),
            loaded: self.received,
            used_mem: parsed.loader.metadata.used_mem,
        })
    }

    /// During a diskless load, returns whether clients may still read the old dataset. Returns
    /// `None` at any other time.
    pub(crate) fn serves_old_data(&self) -> Option<bool> {
        match &self.destination {
            // The old dataset is intact, and may have to be saved before the swap.
            Destination::Parsed(parsed) if parsed.keyspace.is_some() && parsed.has_ended => None,
            Destination::Parsed(parsed) => {
                Some(parsed.keyspace.is_some() && self.plan.same_history)
            }
            _ => None,
        }
    }

    /// Returns whether more input can be accepted.
    pub(crate) fn has_room(&self) -> bool {
        match &self.destination {
            Destination::Parsed(_) => self.chunks.len() < self.plan.sizes.resync_waiting,
            // A replica needs other buffers too, so it queues half as much as a save does.
            Destination::Stored(stored) => {
                stored.file.outstanding() < self.plan.sizes.snapshot_outstanding.div_ceil(2)
            }
            Destination::Buffered => self.offer.is_none(),
            Destination::InFile { .. } | Destination::Loaded(_) => true,
        }
    }

    /// Returns the time at which the buffered input can be parsed, or `None` if there is none.
    pub(crate) fn due(&self, saving: &PersistenceSettings) -> Option<Instant> {
        match &self.destination {
            Destination::Parsed(parsed) if parsed.unfinished || self.chunks.len() > 0 => {
                Some(parsed.pace.next(saving.load_delay))
            }
            _ => None,
        }
    }

    pub(crate) fn push(&mut self, bytes: Bytes) {
        self.received += bytes.len() as u64;
        self.chunks.push(bytes);
    }

    /// Records that all bytes have been received.
    pub(crate) const fn end(&mut self) {
        self.complete = true;
    }

    /// Processes the received bytes and returns the action that the caller must take next. `live`
    /// is the keyspace that serves clients.
    pub(crate) fn advance(
        &mut self,
        live: &mut Keyspace,
        saving: &PersistenceSettings,
        outbox: &mut Outbox,
    ) -> ResyncStep {
        if matches!(self.destination, Destination::Buffered) {
            match self.choose_destination(saving, outbox) {
                Ok(None) => {}
                Ok(Some(step)) => return step,
                Err(error) => return ResyncStep::Fail(error.report(outbox.redaction)),
            }
        }
        let step = match &mut self.destination {
            Destination::Buffered => Ok(ResyncStep::Wait),
            Destination::Parsed(_) => self.parse(live, saving, outbox),
            Destination::Stored(_) => self.store(saving, outbox),
            Destination::InFile { load_requested } => {
                Ok(if core::mem::replace(load_requested, true) {
                    ResyncStep::Wait
                } else {
                    ResyncStep::LoadFile(self.plan.target.clone())
                })
            }
            Destination::Loaded(_) => Ok(ResyncStep::Complete),
        };
        match step {
            Ok(ResyncStep::Complete) if !self.is_approved => ResyncStep::AwaitApproval,
            Ok(step) => step,
            Err(error) => ResyncStep::Fail(error.report(outbox.redaction)),
        }
    }

    /// Decides whether to store the snapshot in a file, parse it as it arrives, or load it all at
    /// once. Waits for a valid RDB header first, so that garbage cannot destroy the existing data.
    fn choose_destination(
        &mut self,
        saving: &PersistenceSettings,
        outbox: &mut Outbox,
    ) -> Result<Option<ResyncStep>, LoadError> {
        let start = self.chunks.iter().flatten().take(Header::LEN);
        let start: Vec<u8> = start.copied().collect();
        let header = Header::read_with(&start, self.plan.accepted.version_check)?;
        if header.is_none() && !self.complete {
            return Ok(Some(ResyncStep::Wait));
        }
        let mode = self.plan.mode;
        let is_slow = outbox.now.instant.since(self.plan.started.instant) >= SMALL_SNAPSHOT_WAIT;
        let is_async = mode == DisklessLoad::SwapDb && self.plan.same_history;
        if mode == DisklessLoad::Disabled {
            let (temp_path, target) = (self.plan.temp_path.clone(), self.plan.target.clone());
            self.destination = Destination::Stored(Box::new(Stored {
                file: SnapshotFile::create(temp_path, Some(target), saving, outbox),
                validation: Validation::Small(Chunks::default()),
                failure: None,
            }));
        } else if is_async && is_slow || !self.plan.is_small(self.chunks.len(), saving) {
            let swap = mode == DisklessLoad::SwapDb;
            if !swap && self.plan.has_data && !self.is_approved {
                return self.preview().map(Some);
            }
            self.destination = Destination::Parsed(Box::new(Parsed {
                keyspace: swap.then(|| self.plan.new_keyspace()),
                loader: RdbLoader::new(&self.plan.accepted, Duplicates::Refused),
                unfinished: false,
                has_ended: false,
                pace: Pace::from(outbox.now.instant),
            }));
            if !swap {
                return Ok(Some(ResyncStep::DiscardDataset));
            }
            log_loading(outbox);
        } else if self.complete {
            let loaded = self.plan.load_detached(&self.chunks, outbox)?;
            self.offer = Some(self.plan.offer(&loaded.loader));
            self.destination = Destination::Loaded(Box::new(loaded));
        }
        Ok(None)
    }

    /// Asks for an approval on the basis of the snapshot's start, because `flush-before-load`
    /// discards the old keys before the rest arrives.
    fn preview(&mut self) -> Result<ResyncStep, LoadError> {
        if self.offer.is_none() {
            let mut probe = Validator::new(&self.plan.accepted, self.plan.databases);
            self.chunks.iter().try_for_each(|bytes| probe.feed(bytes))?;
            let keys = probe.keys.max(probe.announced_keys);
            if keys == 0 && !self.complete && self.chunks.len() < self.plan.sizes.resync_waiting {
                return Ok(ResyncStep::Wait);
            }
            self.offer = Some(Offer {
                history: self.plan.history,
                ancestry: probe.ancestry,
                keys,
            });
        }
        Ok(ResyncStep::AwaitApproval)
    }

    /// Loads the buffered bytes, at the rate that `key-load-delay` allows.
    fn parse(
        &mut self,
        live: &mut Keyspace,
        saving: &PersistenceSettings,
        outbox: &mut Outbox,
    ) -> Result<ResyncStep, LoadError> {
        let delay = saving.load_delay;
        let (piece, budget) = match delay {
            1.. => (DELAYED_STEP_LEN, 1),
            _ => (usize::MAX, usize::MAX),
        };
        while let Some(due) = self.due(saving) {
            let Destination::Parsed(parsed) = &mut self.destination else {
                break;
            };
            if due > outbox.now.instant {
                return Ok(ResyncStep::Wait);
            }
            if !parsed.unfinished {
                parsed.loader.feed(&self.chunks.take(piece));
            }
            let before = parsed.loader.keys();
            let keyspace = parsed.keyspace.as_mut().unwrap_or(live);
            let more = parsed.loader.advance(keyspace, outbox.now, budget);
            parsed.loader.log_lines(outbox);
            parsed.unfinished = more?;
            parsed.pace.spend(parsed.loader.keys() - before, delay);
        }
        if !self.complete {
            return Ok(ResyncStep::Wait);
        }
        if let Destination::Parsed(parsed) = &mut self.destination
            && !core::mem::replace(&mut parsed.has_ended, true)
        {
            parsed.loader.finish()?;
            parsed.loader.log_lines(outbox);
            self.offer = Some(self.plan.offer(&parsed.loader));
        }
        Ok(ResyncStep::Complete)
    }

    /// Validates the buffered bytes and writes them to the file.
    fn store(
        &mut self,
        saving: &PersistenceSettings,
        outbox: &mut Outbox,
    ) -> Result<ResyncStep, LoadError> {
        let Destination::Stored(stored) = &mut self.destination else {
            return Ok(ResyncStep::Wait);
        };
        if let Some(why) = stored.failure.take() {
            return Ok(ResyncStep::Fail(why));
        }
        while self.chunks.len() > 0 {
            let bytes = self.chunks.take(usize::MAX);
            match &mut stored.validation {
                Validation::Small(chunks) => {
                    chunks.push(bytes.clone());
                    if !self.plan.is_small(chunks.len(), saving) {
                        let mut probe = Validator::new(&self.plan.accepted, self.plan.databases);
                        chunks.iter().try_for_each(|bytes| probe.feed(bytes))?;
                        stored.validation = Validation::Validator(Box::new(probe));
                    }
                }
                Validation::Validator(probe) => probe.feed(&bytes)?,
                Validation::Loaded(_) => {}
            }
            stored.file.write(bytes, outbox);
        }
        if !self.complete || self.is_approved {
            return Ok(ResyncStep::Wait);
        }
        if self.offer.is_some() {
            return Ok(ResyncStep::AwaitApproval);
        }
        let (functions, offset) = match &mut stored.validation {
            Validation::Small(chunks) => {
                let loaded = self.plan.load_detached(chunks, outbox)?;
                let functions = loaded.loader.metadata.functions.clone();
                let offset = loaded.loader.offset();
                self.offer = Some(self.plan.offer(&loaded.loader));
                stored.validation = Validation::Loaded(Box::new(loaded));
                (functions, offset)
            }
            Validation::Validator(probe) => {
                probe.finish()?;
                self.offer = Some(Offer {
                    history: self.plan.history,
                    ancestry: probe.ancestry,
                    keys: probe.keys,
                });
                (core::mem::take(&mut probe.functions), probe.offset())
            }
            Validation::Loaded(_) => return Ok(ResyncStep::Wait),
        };
        Ok(ResyncStep::ValidateFunctions(functions, offset))
    }

    /// Returns whether the snapshot is approved, and so replaces the RDB file or has done so.
    pub(crate) const fn is_replacing_file(&self) -> bool {
        self.is_approved
            && matches!(
                self.destination,
                Destination::Stored(_) | Destination::InFile { .. }
            )
    }

    /// Returns the path of the RDB file that a disk-based resync replaces.
    pub(crate) fn target(&self) -> &str {
        &self.plan.target
    }

    /// Describes the snapshot, from the first [`ResyncStep::AwaitApproval`] on.
    pub(crate) const fn offer(&self) -> Option<Offer> {
        self.offer
    }

    /// Lets the snapshot replace the old data. Starts the final fsync and rename of its file.
    pub(crate) fn approve(&mut self, outbox: &mut Outbox) {
        self.is_approved = true;
        if let Destination::Stored(stored) = &mut self.destination {
            stored.file.finish(outbox);
        }
    }

    /// Handles the result of a disk operation. Returns `false` if it is for another file.
    pub(crate) fn file_step_done(
        &mut self,
        file: FileKey,
        step: SnapshotStep,
        result: &DiskResult,
        outbox: &mut Outbox,
    ) -> bool {
        let Destination::Stored(stored) = &mut self.destination else {
            return false;
        };
        if !stored.file.is(file) {
            return false;
        }
        if let Err(error) = result {
            let text = format!(
                "Write error or short write writing to the DB dump file needed for MASTER <-> REPLICA \
                 synchronization: {error}"
            );
            outbox.log(LogLevel::Warning, text);
            stored.failure = Some(format!("{UNWRITABLE_SNAPSHOT}: {error}"));
        } else if stored.file.step_done(step, outbox) {
            let validation =
                core::mem::replace(&mut stored.validation, Validation::Small(Chunks::default()));
            self.destination = match validation {
                Validation::Loaded(mut loaded) => {
                    loaded.file = Some(self.plan.target.clone());
                    Destination::Loaded(loaded)
                }
                Validation::Small(_) | Validation::Validator(_) => Destination::InFile {
                    load_requested: false,
                },
            };
        }
        true
    }

    /// Returns the RDB loader, unless the snapshot is loaded from a file.
    pub(crate) fn loader(&mut self) -> Option<&mut RdbLoader> {
        match &mut self.destination {
            Destination::Parsed(parsed) => Some(&mut parsed.loader),
            Destination::Loaded(loaded) => Some(&mut loaded.loader),
            _ => None,
        }
    }

    /// Returns the loaded data. The snapshot must be complete.
    pub(crate) fn into_loaded(self) -> Option<LoadedSnapshot> {
        match self.destination {
            Destination::Parsed(parsed) => Some(LoadedSnapshot {
                keyspace: parsed.keyspace,
                loader: parsed.loader,
                streamed: true,
                file: None,
            }),
            Destination::Loaded(loaded) => Some(*loaded),
            _ => None,
        }
    }

    /// Logs `why` and discards the incoming snapshot.
    ///
    /// Returns `true` if the caller must flush `live`, the keyspace that serves clients, because it
    /// may already hold part of the snapshot.
    pub(crate) fn discard(self, why: &str, live: &mut Keyspace, outbox: &mut Outbox) -> bool {
        let why = match &self.destination {
            Destination::Parsed(parsed) => {
                let offset = parsed.loader.offset();
                format!("Internal error in RDB reading offset {offset}: {why}")
            }
            _ => why.to_owned(),
        };
        outbox.log(LogLevel::Warning, why);
        let text = "Failed trying to load the MASTER synchronization DB, check server logs.";
        outbox.log(LogLevel::Warning, text);
        match self.destination {
            Destination::Buffered | Destination::Loaded(_) => false,
            Destination::InFile { .. } => true,
            Destination::Stored(stored) => {
                stored.file.discard(outbox);
                false
            }
            Destination::Parsed(parsed) => {
                let Some(keyspace) = parsed.keyspace else {
                    return true;
                };
                let text = "MASTER <-> REPLICA sync: Discarding temporary DB in background";
                outbox.log(LogLevel::Notice, text);
                live.free_lazily(keyspace);
                false
            }
        }
    }
}

pub(crate) fn log_loading(outbox: &mut Outbox) {
    let text = "MASTER <-> REPLICA sync: Loading DB in memory";
    outbox.log(LogLevel::Notice, text);
}
