//! Bytes on their way into the last file of the log.
//!
//! At most one write is under way: what is appended meanwhile is written together afterwards. Positions count the bytes
//! of the whole life of the node, through all files.

use bytes::Bytes;

use crate::disk::FileKey;

/// The file that is written.
#[derive(Clone, Copy, Debug)]
pub(super) struct File {
    pub(super) key: FileKey,
    /// How many sound bytes it has.
    pub(super) len: u64,
}

/// A buffer of up to this size is used again.
const SPARE_MAX: usize = 256 * 1024;

/// A write that failed. It is tried again.
#[derive(Debug)]
struct Failed {
    bytes: Bytes,
    /// Whether what may have been written of it is cut off, so that it can be written again.
    cut_off: bool,
    /// The disk is being asked.
    asked: bool,
}

/// What is to be done next for a write that failed.
#[derive(Debug)]
pub(super) enum Retry {
    /// What may be there of it goes.
    CutOff(File),
    /// It is written again.
    Write(File, Bytes),
}

/// Bytes on their way.
#[derive(Debug, Default)]
pub(super) struct Output {
    file: Option<File>,
    /// What was not yet given to the disk.
    buffer: Vec<u8>,
    /// The next buffer, empty: without it every turn would let a new one grow.
    spare: Vec<u8>,
    /// From here on the buffer belongs to the next file.
    cut: Option<usize>,
    /// The write that is under way.
    writing: Option<Bytes>,
    /// How much memory it takes, or the write that failed.
    given_memory: usize,
    failed: Option<Failed>,
    /// Up to where the sync that is under way will have synced.
    syncing: Option<u64>,
    /// Up to where the disk was asked to write, has written, has synced.
    asked: u64,
    written: u64,
    synced: u64,
}

impl Output {
    pub(super) const fn file(&self) -> Option<File> {
        self.file
    }

    /// Whether this file is the one that is written.
    pub(super) fn is_current(&self, file: FileKey) -> bool {
        self.file.is_some_and(|current| current.key == file)
    }

    /// Where to append.
    #[inline]
    pub(super) const fn buffer(&mut self) -> &mut Vec<u8> {
        &mut self.buffer
    }

    /// How many bytes wait to be written.
    pub(super) fn buffered(&self) -> usize {
        let bytes = |bytes: &Bytes| bytes.len();
        self.buffer.len()
            + self.writing.as_ref().map_or(0, bytes)
            + self.failed.as_ref().map_or(0, |failed| failed.bytes.len())
    }

    /// How much memory they take.
    pub(super) const fn memory(&self) -> usize {
        let kept = self.buffer.capacity() + self.spare.capacity();
        match self.writing.is_some() || self.failed.is_some() {
            true => kept + self.given_memory,
            false => kept,
        }
    }

    /// The position of the end.
    pub(super) const fn appended(&self) -> u64 {
        self.asked + self.buffer.len() as u64
    }

    /// The position up to which the disk was given everything.
    pub(super) const fn given(&self) -> u64 {
        self.asked
    }

    pub(super) const fn written(&self) -> u64 {
        self.written
    }

    pub(super) const fn synced(&self) -> u64 {
        self.synced
    }

    /// Where the sync that is under way will have got to.
    pub(super) const fn syncing(&self) -> Option<u64> {
        self.syncing
    }

    /// Where the sync, or without one the write, that is under way will have got to.
    pub(super) const fn under_way(&self) -> Option<u64> {
        match (self.syncing, &self.writing) {
            (Some(target), _) => Some(target),
            (None, Some(_)) => Some(self.asked),
            (None, None) => None,
        }
    }

    pub(super) const fn is_writing(&self) -> bool {
        self.writing.is_some()
    }

    pub(super) const fn has_failed(&self) -> bool {
        self.failed.is_some()
    }

    /// Whether something is not yet where it should be in the end.
    pub(super) const fn is_behind(&self) -> bool {
        self.synced < self.appended()
    }

    /// Whether something is written that no sync was asked for.
    pub(super) const fn wants_sync(&self) -> bool {
        self.syncing.is_none() && self.failed.is_none() && self.synced < self.written
    }

    /// How many bytes could be written to the file now.
    pub(super) fn ready(&self) -> usize {
        let idle = self.file.is_some() && self.writing.is_none() && self.failed.is_none();
        match idle {
            true => self.cut.unwrap_or(self.buffer.len()),
            false => 0,
        }
    }

    /// Takes what is ready: it is being written.
    pub(super) fn take_ready(&mut self) -> Bytes {
        let (ready, mut rest) = (self.ready(), core::mem::take(&mut self.spare));
        rest.extend(self.buffer.drain(ready..));
        self.given_memory = self.buffer.capacity();
        let bytes = Bytes::from(core::mem::replace(&mut self.buffer, rest));
        self.cut = self.cut.map(|_| 0);
        self.asked += bytes.len() as u64;
        self.writing = Some(bytes.clone());
        bytes
    }

    /// The write that was under way is done. Returns how many bytes it had.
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

    /// The write that was under way failed.
    pub(super) fn note_failed(&mut self) {
        self.failed = self.writing.take().map(|bytes| Failed {
            bytes,
            cut_off: false,
            asked: false,
        });
    }

    /// What to do for the write that failed, unless the disk is doing it. From then on it is.
    pub(super) fn retry(&mut self) -> Option<Retry> {
        let (file, failed) = (self.file?, self.failed.as_mut()?);
        if failed.cut_off {
            let bytes = self.failed.take()?.bytes;
            self.writing = Some(bytes.clone());
            return Some(Retry::Write(file, bytes));
        }
        let asked = core::mem::replace(&mut failed.asked, true);
        (!asked).then_some(Retry::CutOff(file))
    }

    /// What a failed write may have left is gone, or is not.
    pub(super) const fn note_cut_off(&mut self, done: bool) {
        if let Some(failed) = &mut self.failed {
            failed.asked = false;
            failed.cut_off = done;
        }
    }

    /// Everything that is written is being synced. Returns its position.
    pub(super) const fn begin_sync(&mut self) -> u64 {
        self.syncing = Some(self.written);
        self.written
    }

    /// Everything up to here that was written is synced.
    pub(super) fn note_synced(&mut self, target: u64) {
        self.syncing = None;
        self.synced = self.synced.max(target.min(self.written));
    }

    pub(super) const fn note_sync_failed(&mut self) {
        self.syncing = None;
    }

    /// The end of the file is here: what follows is kept for the next one.
    pub(super) const fn cut(&mut self) {
        self.cut = Some(self.buffer.len());
    }

    /// There is no next file: what was kept for it belongs to this one.
    pub(super) const fn mend(&mut self) {
        self.cut = None;
    }

    /// Whether everything before the cut is in the file.
    pub(super) fn is_cut_off(&self) -> bool {
        self.cut == Some(0) && self.written == self.asked && self.failed.is_none()
    }

    /// Whether what was written is synced too.
    pub(super) const fn is_synced(&self) -> bool {
        self.synced == self.written
    }

    /// From now on this file is written. Returns the one before it.
    pub(super) fn switch_to(&mut self, key: FileKey, len: u64) -> Option<File> {
        self.cut = None;
        self.file.replace(File { key, len })
    }

    /// Nothing is written any more; all of it counts as written. Returns the file, and what is to be written to it yet:
    /// nothing if a failed write left a part of itself that could not be removed.
    pub(super) fn end(&mut self) -> Option<(File, Bytes)> {
        let file = self.file.take()?;
        let buffer = core::mem::take(&mut self.buffer);
        self.asked += buffer.len() as u64;
        self.written = self.asked;
        self.cut = None;
        self.writing = None;
        self.syncing = None;
        let rest = match self.failed.take() {
            None => Bytes::from(buffer),
            Some(failed) if failed.cut_off => [&failed.bytes[..], &buffer].concat().into(),
            Some(_) => Bytes::new(),
        };
        Some((file, rest))
    }

    /// A file that is not written any more is safe up to here.
    pub(super) fn note_ended(&mut self, target: u64) {
        self.synced = self.synced.max(target);
        if self.syncing == Some(target) {
            self.syncing = None;
        }
    }
}
