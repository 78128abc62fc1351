//! Loads a dataset at startup, for `DEBUG RELOAD`, or from a primary.
//!
//! A file is read ahead in the background and parsed in small steps. Between the steps, clients
//! still get replies: `-LOADING`, unless the command needs no data. If a file exists but cannot be
//! loaded at startup, the process exits instead of starting empty.

mod chunks;
mod file;
mod footer;
mod incoming;
mod prefetch;
mod probe;
mod rdb;

use shoal_slots::Instant;

use crate::data_plane::base::{
    DataEvent, DiskResult, LoadStep, LoadedPart, Outbox, PersistenceSettings,
};
use crate::disk::FileKey;
use file::FileLoad;

pub(crate) use file::{Content, LoadChunk, LoadFor, LoadOutcome, LoadProgress, LoadedFile};
pub(crate) use incoming::{
    IncomingSnapshot, ResyncPlan, ResyncStep, UNWRITABLE_SNAPSHOT, log_loading,
};
pub(crate) use rdb::{Accepted, Duplicates, LoadCounts, LoadError, RdbLoader};

/// The startup state, the file being loaded, and the key counts of the last load.
#[derive(Debug, Default)]
pub(crate) struct Loading {
    file: Option<Box<FileLoad>>,
    /// Whether startup is in progress. The link to a primary is not connected until it ends.
    starting: bool,
    /// Whether the I/O driver has been asked to accept client connections.
    serving: bool,
    /// Whether startup is waiting to learn if this cluster node is a primary or a replica. The
    /// control plane reports that with its first cluster view.
    awaits_role: bool,
    last: LoadCounts,
}

impl Loading {
    /// Marks startup as in progress. If `awaits_role` is set, the dataset is not loaded until this
    /// cluster node knows whether it is a primary or a replica.
    pub(crate) const fn begin_start(&mut self, awaits_role: bool) {
        self.starting = true;
        self.awaits_role = awaits_role;
    }

    /// Records that this node's role (primary or replica) is now known. Returns `true` if loading
    /// the dataset at startup was waiting for the role, and can begin now.
    pub(crate) const fn role_known(&mut self) -> bool {
        core::mem::replace(&mut self.awaits_role, false)
    }

    pub(crate) const fn end_start(&mut self) {
        self.starting = false;
    }

    pub(crate) const fn is_starting(&self) -> bool {
        self.starting
    }

    pub(crate) const fn is_loading(&self) -> bool {
        self.starting || self.file.is_some()
    }

    /// Asks the I/O driver to start accepting clients, unless it already does.
    pub(crate) fn accept_clients(&mut self, outbox: &mut Outbox) {
        if !core::mem::replace(&mut self.serving, true) {
            outbox.push(DataEvent::Serve);
        }
    }

    /// Returns the key counts of the last RDB load.
    pub(crate) const fn last(&self) -> LoadCounts {
        self.last
    }

    pub(crate) const fn note_loaded(&mut self, counts: LoadCounts) {
        self.last = counts;
    }

    /// Returns the progress of the file being loaded.
    pub(crate) fn progress(&self) -> Option<LoadProgress> {
        self.file.as_ref().map(|file| file.progress())
    }

    /// Starts loading a file.
    pub(crate) fn open(
        &mut self,
        path: String,
        purpose: LoadFor,
        content: Content,
        part: LoadedPart,
        outbox: &mut Outbox,
    ) {
        let load = FileLoad::open(path, purpose, content, part, outbox);
        self.file = Some(Box::new(load));
    }

    /// Starts loading an RDB file.
    pub(crate) fn open_rdb(
        &mut self,
        path: String,
        purpose: LoadFor,
        loader: RdbLoader,
        outbox: &mut Outbox,
    ) {
        self.last = LoadCounts::default();
        let content = Content::Rdb(Box::new(loader));
        self.open(path, purpose, content, LoadedPart::default(), outbox);
    }

    /// Returns the time at which the load can continue, or `None` while it waits for the disk.
    pub(crate) fn due(&self, saving: &PersistenceSettings) -> Option<Instant> {
        self.file.as_ref()?.due(saving)
    }

    /// Returns the next bytes of the file together with its parser, if a load step is due. The
    /// caller parses them and then calls [`Self::chunk_loaded`].
    pub(crate) fn next_chunk(
        &mut self,
        now: Instant,
        saving: &PersistenceSettings,
        step_len: usize,
    ) -> Option<LoadChunk> {
        self.due(saving).filter(|due| *due <= now)?;
        self.file.as_mut()?.next_chunk(saving, step_len)
    }

    /// Finishes loading the chunk that [`Self::next_chunk`] returned, and takes back the file's
    /// parser, `content`. `more` is the result of parsing the chunk: `Ok(true)` if the parser still
    /// has buffered input.
    ///
    /// Returns the file once its load has completed or failed.
    pub(crate) fn chunk_loaded(
        &mut self,
        content: Content,
        more: Result<bool, LoadOutcome>,
        saving: &PersistenceSettings,
        outbox: &mut Outbox,
    ) -> Option<LoadedFile> {
        if let Content::Rdb(loader) = &content {
            self.last = loader.counts;
        }
        let file = self.file.as_mut()?;
        let content = match more {
            Ok(more) => Ok(file.loaded(content, more, saving, outbox)?),
            Err(end) => Err(end),
        };
        Some(self.file.take()?.end(content, outbox))
    }

    /// Postpones the `failure` of a load until the file's checksum is known. Call this instead of
    /// [`Self::chunk_loaded`].
    pub(crate) fn check_footer(&mut self, failure: LoadOutcome, outbox: &mut Outbox) {
        let file = self.file.take();
        self.file = file.map(|file| Box::new(file.check_footer(failure, outbox)));
    }

    /// Handles the result of a disk operation. Returns the file if its load has failed.
    pub(crate) fn step_done(
        &mut self,
        key: FileKey,
        step: LoadStep,
        result: DiskResult,
        saving: &PersistenceSettings,
        outbox: &mut Outbox,
    ) -> Option<LoadedFile> {
        let file = self.file.as_mut().filter(|file| file.is(key))?;
        if let Err(end) = file.step_done(step, result, outbox) {
            return Some(self.file.take()?.end(Err(end), outbox));
        }
        let is_large = file.total() > outbox.sizes.small_file as u64;
        if step == LoadStep::Opened && (is_large || saving.load_delay != 0) {
            self.accept_clients(outbox);
        }
        None
    }

    /// Cancels loading the RDB file that was received in a full resync, if that load is in
    /// progress.
    pub(crate) fn cancel_resync_load(&mut self, outbox: &mut Outbox) {
        let file = self.file.take_if(|file| file.is_for(LoadFor::Primary));
        if let Some(file) = file {
            file.close(outbox);
        }
    }
}
