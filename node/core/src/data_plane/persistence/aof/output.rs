//! The write buffer of the AOF's last incremental file.
//!
//! At most one write is in progress, and commands appended meanwhile are batched into the next. A
//! *position* counts the bytes appended since the process started, across all files.
//!
//! A write that contains a large unit has several [`Pieces`], which go to the disk one after the
//! other. It still succeeds or fails as a whole, so no position and no truncation is inside a unit.
//!
//! Each write ends with a checksum, so every acknowledged command in a file has one.

use bytes::Bytes;
use shoal_aof::AofChecksum;

use crate::data_plane::base::Pieces;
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
    /// Repeat the write, starting with this piece.
    Write(File, Bytes),
}

/// Tracks appended bytes until they are written and synced.
#[derive(Debug, Default)]
pub(super) struct Output {
    file: Option<File>,
    /// Bytes not yet submitted to the disk.
    buffer: Pieces,
    /// An empty buffer kept for reuse, which avoids growing a new one for every write.
    spare: Vec<u8>,
    /// During a rewrite, the index in `buffer` at which the snapshot started (the cut point). The
    /// bytes from this index on belong to the next incremental file.
    cut: Option<usize>,
    /// The pieces of the write that is in progress or has failed.
    write: Vec<Bytes>,
    /// The index in `write` of the piece that the disk is writing.
    writing: Option<usize>,
    /// The allocated size of the write that is in progress or has failed, in bytes.
    submitted_memory: usize,
    failed: Option<Failed>,
    /// The AOF position (in bytes) up to which the running fsync will make the data durable.
    syncing: Option<u64>,
    /// The number of bytes handed to the disk for writing since the process started.
    submitted: u64,
    written: u64,
    synced: u64,
    /// The checksum of this process's part of the file, unless it has appended nothing yet.
    checksum: Option<AofChecksum>,
    /// The AOF position up to which `checksum` has seen the bytes.
    checksummed: u64,
    /// The total length of the annotations that `checksum` has written, and of trailers.
    overhead: u64,
}

impl Output {
    pub(super) const fn file(&self) -> Option<File> {
        self.file
    }

    pub(super) fn is_current(&self, file: FileKey) -> bool {
        self.file.is_some_and(|current| current.key == file)
    }

    /// Returns the buffer, to which the caller must append.
    #[inline]
    pub(super) fn buffer(&mut self) -> &mut Vec<u8> {
        if self.checksum.is_none() {
            self.begin_checksum();
        }
        self.buffer.tail()
    }

    #[cold]
    fn begin_checksum(&mut self) {
        let start = self.appended();
        self.checksum = Some(AofChecksum::begin(self.buffer.tail()));
        self.note_overhead(start);
    }

    /// Appends a checksum, unless the last one covers all bytes.
    pub(super) fn write_checksum(&mut self) {
        let start = self.appended();
        let Some(checksum) = self.checksum.as_mut().filter(|_| self.checksummed < start) else {
            return;
        };
        let seen = (self.checksummed - self.submitted) as usize;
        for bytes in self.buffer.after(seen) {
            checksum.update(bytes);
        }
        checksum.write(self.buffer.tail());
        self.note_overhead(start);
    }

    /// Appends an annotation that needs no checksum. Call [`Self::write_checksum`] first.
    pub(super) fn write_trailer(&mut self, line: &[u8]) {
        let start = self.appended();
        if let Some(checksum) = &mut self.checksum {
            checksum.update(line);
            self.buffer.tail().extend_from_slice(line);
            self.note_overhead(start);
        }
    }

    /// Writes the last checksum of a file, so that the following bytes can go to another one.
    pub(super) fn end_checksum(&mut self) {
        self.write_checksum();
        self.checksum = None;
    }

    const fn note_overhead(&mut self, start: u64) {
        self.checksummed = self.appended();
        self.overhead += self.checksummed - start;
    }

    /// Returns the number of appended bytes other than checksums and trailers.
    pub(super) const fn content_len(&self) -> u64 {
        self.appended() - self.overhead
    }

    /// Appends a piece of a large unit.
    pub(super) fn push(&mut self, piece: Bytes) {
        self.buffer.push(piece);
    }

    /// Makes room for a large write of `len` bytes and some more. The next few bytes would otherwise
    /// double the buffer, and copy it.
    #[cold]
    pub(super) fn reserve(&mut self, len: usize) {
        let tail = self.buffer.tail();
        if tail.capacity() - tail.len() < len {
            tail.reserve(len + (len / 16).min(SPARE_MAX));
        }
    }

    /// Returns the number of bytes that are not written yet.
    pub(super) const fn buffered(&self) -> usize {
        self.buffer.len() + self.write_len()
    }

    /// Returns the length of the write that is in progress or has failed.
    pub(super) const fn write_len(&self) -> usize {
        (self.submitted - self.written) as usize
    }

    /// Frees the buffers that are only kept for reuse.
    pub(super) fn free_empty_buffers(&mut self) {
        self.spare = Vec::new();
        if self.buffer.len() == 0 {
            self.buffer = Pieces::default();
        }
    }

    /// Returns the memory allocated for buffers, in bytes.
    pub(super) const fn memory(&self) -> usize {
        let kept = self.buffer.memory() + self.spare.capacity();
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
    pub(super) fn begin_write(&mut self) {
        self.write_checksum();
        let mut ready = self.ready();
        self.submitted += ready as u64;
        self.submitted_memory = 0;
        while let Some(piece) = self.buffer.pop(ready) {
            ready -= piece.len();
            self.submitted_memory += piece.len();
            self.write.push(piece);
        }
        if ready > 0 {
            let (tail, mut rest) = (self.buffer.tail(), core::mem::take(&mut self.spare));
            rest.extend(tail.drain(ready..));
            self.submitted_memory += tail.capacity();
            self.write.push(core::mem::replace(tail, rest).into());
        }
        self.cut = self.cut.map(|_| 0);
        self.writing = Some(0);
    }

    /// Returns the current piece of the write in progress.
    pub(super) fn piece(&self) -> Option<Bytes> {
        self.write.get(self.writing?).cloned()
    }

    /// Moves on from a piece that has been written. Returns `false` if it was the last one.
    pub(super) fn next_piece(&mut self) -> bool {
        self.writing = self.writing.map(|index| index + 1);
        self.writing.is_some_and(|index| index < self.write.len())
    }

    /// Records that the write in progress has succeeded, and returns its length in bytes.
    pub(super) fn note_written(&mut self) -> u64 {
        if self.writing.take().is_none() {
            return 0;
        }
        let len = self.write_len() as u64;
        if let Some(bytes) = self.write.pop()
            && self.write.is_empty()
            && bytes.len() <= SPARE_MAX
            && self.spare.capacity() == 0
            && bytes.is_unique()
        {
            self.spare = bytes.into();
            self.spare.clear();
        }
        self.write.clear();
        self.written += len;
        if let Some(file) = &mut self.file {
            file.len += len;
        }
        len
    }

    pub(super) fn note_failed(&mut self) {
        self.failed = self.writing.take().map(|_| Failed {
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
            self.failed = None;
            self.writing = Some(0);
            return Some(Retry::Write(file, self.piece()?));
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
    pub(super) fn end(&mut self) -> Option<(File, Vec<Bytes>)> {
        let file = self.file.take()?;
        self.end_checksum();
        let mut buffer = core::mem::take(&mut self.buffer);
        self.submitted += buffer.len() as u64;
        self.written = self.submitted;
        self.cut = None;
        self.syncing = None;
        let mut rest = core::mem::take(&mut self.write);
        if let Some(index) = self.writing.take() {
            rest.drain(..=index);
        }
        buffer.seal();
        rest.extend(core::iter::from_fn(|| buffer.pop(usize::MAX)));
        if self.failed.take().is_some_and(|failed| !failed.truncated) {
            rest.clear();
        }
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
