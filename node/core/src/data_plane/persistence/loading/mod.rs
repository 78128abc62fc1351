//! Data on its way in: from files at the start, from a file for `DEBUG RELOAD`, from a primary.
//!
//! Files are read by the shell, one piece ahead, and loaded a bounded piece per call, so that clients are answered
//! meanwhile: with `-LOADING`, unless the command does without data. A file that is there and cannot be read to its end
//! ends the process; no node starts empty over data.

mod chunks;
mod file;
mod incoming;
mod prefetch;
mod probe;
mod rdb;
mod replay;
mod resync;
mod startup;

use shoal_slots::Instant;

use super::aof::Aof;
use super::files::DiskResult;
use super::snapshots::Scheduler;
use crate::data_plane::dataset::MemoryLimit;
use crate::data_plane::outbox::Outbox;
use crate::data_plane::settings::Saving;
use crate::data_plane::{DataEvent, DataPlane, PrimaryLink};
use crate::disk::FileKey;
use file::FileLoad;
pub(crate) use file::{
    Content, LoadEnd, LoadFor, LoadProgress, LoadStep, LoadedFile, LoadedPart, Piece,
};
pub(crate) use incoming::IncomingCopy;
pub(crate) use rdb::{Accepted, Duplicates, LoadCounts, LoadError, RdbLoader};
pub(crate) use resync::FullResync;
pub(crate) use startup::slots_with_keys;

/// A file of this length is loaded before a client could ask.
const SHORT: u64 = 1024 * 1024;

/// The start of a node, the file that is being loaded, and what the last load brought.
#[derive(Debug, Default)]
pub(crate) struct Loading {
    file: Option<Box<FileLoad>>,
    /// The start is not over: the link to a primary waits for it.
    starting: bool,
    /// Clients are accepted.
    serving: bool,
    /// The control plane has not yet said which role this node has: nothing is looked for before.
    awaits_role: bool,
    last: LoadCounts,
}

impl Loading {
    /// The node looks for its data; in a cluster as soon as its role is known.
    pub(crate) const fn begin_start(&mut self, awaits_role: bool) {
        self.starting = true;
        self.awaits_role = awaits_role;
    }

    /// The first view of the cluster is here. True if the start waited for it.
    pub(crate) const fn role_known(&mut self) -> bool {
        core::mem::replace(&mut self.awaits_role, false)
    }

    /// The node has its data.
    pub(crate) const fn end_start(&mut self) {
        self.starting = false;
    }

    pub(crate) const fn is_starting(&self) -> bool {
        self.starting
    }

    pub(crate) const fn is_loading(&self) -> bool {
        self.starting || self.file.is_some()
    }

    /// Clients may come.
    pub(crate) fn open_doors(&mut self, outbox: &mut Outbox) {
        if !core::mem::replace(&mut self.serving, true) {
            outbox.push(DataEvent::Serve);
        }
    }

    /// Keys of the last snapshot that was loaded.
    pub(crate) const fn last(&self) -> LoadCounts {
        self.last
    }

    pub(crate) const fn note_loaded(&mut self, counts: LoadCounts) {
        self.last = counts;
    }

    /// How far the file is.
    pub(crate) fn progress(&self) -> Option<LoadProgress> {
        self.file.as_ref().map(|file| file.progress())
    }

    /// Begins to load a file.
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

    /// When the load wants to go on; `None` while it waits for the disk.
    pub(crate) fn due(&self, saving: &Saving) -> Option<Instant> {
        self.file.as_ref()?.due(saving)
    }

    /// What is to be loaded next, if it is time and there is something. It is given back to [`Self::piece_loaded`].
    pub(crate) fn next_piece(&mut self, now: Instant, saving: &Saving) -> Option<Piece> {
        self.due(saving).filter(|due| *due <= now)?;
        self.file.as_mut()?.next_piece(saving)
    }

    /// A piece was loaded, and holds more or not; or it cannot be. Returns the file if that was its end.
    pub(crate) fn piece_loaded(
        &mut self,
        content: Content,
        more: Result<bool, LoadEnd>,
        saving: &Saving,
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

    /// The disk did a step for a file. Returns the file if it cannot be loaded.
    pub(crate) fn step_done(
        &mut self,
        key: FileKey,
        step: LoadStep,
        result: DiskResult,
        saving: &Saving,
        outbox: &mut Outbox,
    ) -> Option<LoadedFile> {
        let file = self.file.as_mut().filter(|file| file.is(key))?;
        if let Err(end) = file.step_done(step, result, outbox) {
            return Some(self.file.take()?.end(Err(end), outbox));
        }
        if step == LoadStep::Opened && (file.total() > SHORT || saving.load_delay != 0) {
            self.open_doors(outbox);
        }
        None
    }

    /// What was being loaded from a copy of our primary is of no use any more.
    pub(crate) fn abandon_copy(&mut self, outbox: &mut Outbox) {
        let file = self.file.take_if(|file| file.is_for(LoadFor::Primary));
        if let Some(file) = file {
            file.close(outbox);
        }
    }
}

context! {
    /// The components that can be loading a dataset.
    pub(crate) struct LoadState from DataPlane, Scheduler<'_>, MemoryLimit<'_> {
        ref { loading: Loading, aof: Aof, upstream: Option<Box<PrimaryLink>> }
    }
}

impl LoadState<'_> {
    /// Returns whether a dataset is being loaded. Most commands get a `-LOADING` error meanwhile.
    pub(crate) fn is_loading(self) -> bool {
        self.loading.is_loading() || self.aof.is_loading() || self.serves_old_data() == Some(false)
    }

    /// Returns whether a full resync is being loaded while the old dataset is still served.
    pub(crate) fn is_async_loading(self) -> bool {
        self.serves_old_data() == Some(true)
    }

    fn serves_old_data(self) -> Option<bool> {
        self.upstream.as_ref()?.incoming.as_ref()?.shows_old()
    }
}
