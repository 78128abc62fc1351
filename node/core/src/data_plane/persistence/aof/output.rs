//! The write buffer of the AOF's last incremental file.
//!
//! At most one write is in progress, and commands appended meanwhile are batched into the next. A
//! *position* counts the bytes appended since the process started, across all files.

use bytes::Bytes;

use crate::disk::FileKey;

/// The AOF file that commands are appended to.
#[derive(Clone, Copy, Debug)]
pub(super) struct File {
    pub(super) key: FileKey,
    /// The length of the file in bytes, excluding the partial data of a failed write.
    pub(super) len: u64,
}

/// The largest write buffer that is kept for reuse after its write completes, in bytes.
const SPARE_MAX: usize = 256 * 1024;

/// A failed write that will be retried.
#[derive(Debug)]
struct Failed {
    bytes: Bytes,
    /// Whether any partial data has been truncated, so that the write can be retried.
    truncated: bool,
    /// Whether the truncation is in progress.
    truncating: bool,
}

/// The next step in retrying a failed write.
#[derive(Debug)]
pub(super) enum Retry {
    /// Truncate the file to remove the partial data of the failed write.
    Truncate(File),
    /// Repeat the write.
    Write(File, Bytes),
}

/// Tracks appended bytes until they are written and synced.
#[derive(Debug, Default)]
pub(super) struct Output {
    file: Option<File>,
    /// Bytes not yet submitted to the disk.
    buffer: Vec<u8>,
    /// An empty buffer kept for reuse, which avoids growing a new one for every write.
    spare: Vec<u8>,
    /// During a rewrite, the index in `buffer` at which the snapshot started (the cut point). The
    /// bytes from this index on belong to the next incremental file.
    cut: Option<usize>,
    /// The write in progress.
    writing: Option<Bytes>,
    /// The allocated size of the write that is in progress or has failed, in bytes.
    submitted_memory: usize,
    failed: Option<Failed>,
    /// The AOF position (in bytes) up to which the running fsync will make the data durable.
    syncing: Option<u64>,
    /// The number of bytes handed to the disk for writing since the process started.
    submitted: u64,
    written: u64,
    synced: u64,
}

impl Output {
    pub(super) const fn file(&self) -> Option<File> {
        self.file
    }

    pub(super) fn is_current(&self, file: FileKey) -> bool {
        self.file.is_some_and(|current| current.key == file)
    }

    #[inline]
    pub(super) const fn buffer(&mut self) -> &mut Vec<u8> {
        &mut self.buffer
    }

    /// Makes room for a large write of `len` bytes and some more. The next few bytes would otherwise
    /// double the buffer, and copy it.
    #[cold]
    pub(super) fn reserve(&mut self, len: usize) {
        if self.buffer.capacity() - self.buffer.len() < len {
            self.buffer.reserve(len + (len / 16).min(SPARE_MAX));
        }
    }

    /// Returns the number of bytes that are not written yet.
    pub(super) fn buffered(&self) -> usize {
        let bytes = |bytes: &Bytes| bytes.len();
        self.buffer.len()
            + self.writing.as_ref().map_or(0, bytes)
            + self.failed.as_ref().map_or(0, |failed| failed.bytes.len())
    }

    /// Frees the buffers that are only kept for reuse.
    pub(super) fn free_empty_buffers(&mut self) {
        self.spare = Vec::new();
        if self.buffer.is_empty() {
            self.buffer = Vec::new();
        }
    }

    /// Returns the memory allocated for buffers, in bytes.
    pub(super) const fn memory(&self) -> usize {
        let kept = self.buffer.capacity() + self.spare.capacity();
        if self.writing.is_some() || self.failed.is_some() {
            kept + self.submitted_memory
        } else {
            kept
        }
    }

    /// Returns the number of bytes appended since the process started, including buffered ones.
    pub(super) const fn appended(&self) -> u64 {
        self.submitted + self.buffer.len() as u64
    }

    /// Returns the number of bytes handed to the disk for writing since the process started.
    pub(super) const fn submitted(&self) -> u64 {
        self.submitted
    }

    pub(super) const fn written(&self) -> u64 {
        self.written
    }

    pub(super) const fn synced(&self) -> u64 {
        self.synced
    }

    /// Returns the AOF position up to which the running fsync will make the data durable.
    pub(super) const fn syncing(&self) -> Option<u64> {
        self.syncing
    }

    /// Returns the AOF position that the disk operation in progress will reach, or `None` if the
    /// disk is idle. If both an fsync and a write are running, returns the position of the fsync.
    pub(super) const fn in_flight(&self) -> Option<u64> {
        match (self.syncing, &self.writing) {
            (Some(target), _) => Some(target),
            (None, Some(_)) => Some(self.submitted),
            (None, None) => None,
        }
    }

    pub(super) const fn is_writing(&self) -> bool {
        self.writing.is_some()
    }

    pub(super) const fn has_failed(&self) -> bool {
        self.failed.is_some()
    }

    /// Returns whether any appended byte is not synced yet.
    pub(super) const fn has_unsynced_bytes(&self) -> bool {
        self.synced < self.appended()
    }

    /// Returns whether written bytes need an fsync and one can start now.
    pub(super) const fn wants_sync(&self) -> bool {
        self.syncing.is_none() && self.failed.is_none() && self.synced < self.written
    }

    /// Returns the number of bytes that can be written now.
    pub(super) fn ready(&self) -> usize {
        let idle = self.file.is_some() && self.writing.is_none() && self.failed.is_none();
        if idle {
            self.cut.unwrap_or(self.buffer.len())
        } else {
            0
        }
    }

    /// Removes the bytes that can be written now from the buffer, and records them as the write in
    /// progress.
    pub(super) fn take_ready(&mut self) -> Bytes {
        let (ready, mut rest) = (self.ready(), core::mem::take(&mut self.spare));
        rest.extend(self.buffer.drain(ready..));
        self.submitted_memory = self.buffer.capacity();
        let bytes = Bytes::from(core::mem::replace(&mut self.buffer, rest));
        self.cut = self.cut.map(|_| 0);
        self.submitted += bytes.len() as u64;
        self.writing = Some(bytes.clone());
        bytes
    }

    /// Records that the write in progress has succeeded, and returns its length in bytes.
    pub(super) fn note_written(&mut self) -> u64 {
        let Some(bytes) = self.writing.take() else {
            return 0;
        };
        let len = bytes.len() as u64;
        if bytes.len() <= SPARE_MAX && self.spare.capacity() == 0 && bytes.is_unique() {
            self.spare = bytes.into();
            self.spare.clear();
        }
        self.written += len;
        if let Some(file) = &mut self.file {
            file.len += len;
        }
        len
    }

    pub(super) fn note_failed(&mut self) {
        self.failed = self.writing.take().map(|bytes| Failed {
            bytes,
            truncated: false,
            truncating: false,
        });
    }

    /// Returns the next step in retrying a failed write (first truncate, then write again), and
    /// marks that step as in progress. Returns `None` if no write has failed or a step is already
    /// running.
    pub(super) fn retry(&mut self) -> Option<Retry> {
        let (file, failed) = (self.file?, self.failed.as_mut()?);
        if failed.truncated {
            let bytes = self.failed.take()?.bytes;
            self.writing = Some(bytes.clone());
            return Some(Retry::Write(file, bytes));
        }
        let truncating = core::mem::replace(&mut failed.truncating, true);
        (!truncating).then_some(Retry::Truncate(file))
    }

    /// Records whether the partial data of a failed write was truncated.
    pub(super) const fn note_truncation(&mut self, done: bool) {
        if let Some(failed) = &mut self.failed {
            failed.truncating = false;
            failed.truncated = done;
        }
    }

    /// Records the start of an fsync, and returns the position that it will make durable.
    pub(super) const fn begin_sync(&mut self) -> u64 {
        self.syncing = Some(self.written);
        self.written
    }

    /// Records a successful fsync up to position `target`.
    pub(super) fn note_synced(&mut self, target: u64) {
        self.syncing = None;
        self.synced = self.synced.max(target.min(self.written));
    }

    pub(super) const fn note_sync_failed(&mut self) {
        self.syncing = None;
    }

    /// Marks the end of the current file's data in the buffer. Bytes that are appended later stay
    /// buffered until appending switches to the next incremental file.
    pub(super) const fn cut(&mut self) {
        self.cut = Some(self.buffer.len());
    }

    /// Cancels a rewrite's switch to a new incremental file, so that all buffered bytes go to the
    /// current file.
    pub(super) const fn cancel_cut(&mut self) {
        self.cut = None;
    }

    /// Returns whether all bytes that were appended before the rewrite's snapshot started are
    /// written to the old incremental file.
    pub(super) fn is_written_to_cut_point(&self) -> bool {
        self.cut == Some(0) && self.written == self.submitted && self.failed.is_none()
    }

    pub(super) const fn is_synced(&self) -> bool {
        self.synced == self.written
    }

    /// Switches to a file of `len` bytes, and returns the previous file.
    pub(super) fn switch_to(&mut self, key: FileKey, len: u64) -> Option<File> {
        self.cut = None;
        self.file.replace(File { key, len })
    }

    /// Stops appending to the current file. Returns that file and the unwritten bytes, which the
    /// caller must write to it.
    ///
    /// If a failed write has left partial data in the file, the unwritten bytes are dropped
    /// instead. Appending them would corrupt the file.
    pub(super) fn end(&mut self) -> Option<(File, Bytes)> {
        let file = self.file.take()?;
        let buffer = core::mem::take(&mut self.buffer);
        self.submitted += buffer.len() as u64;
        self.written = self.submitted;
        self.cut = None;
        self.writing = None;
        self.syncing = None;
        let rest = match self.failed.take() {
            None => Bytes::from(buffer),
            Some(failed) if failed.truncated => [&failed.bytes[..], &buffer].concat().into(),
            Some(_) => Bytes::new(),
        };
        Some((file, rest))
    }

    /// Marks the AOF as synced up to position `target`. Used for a file that is being closed and is
    /// no longer the current AOF file.
    pub(super) fn note_detached_synced(&mut self, target: u64) {
        self.synced = self.synced.max(target);
        if self.syncing == Some(target) {
            self.syncing = None;
        }
    }
}
