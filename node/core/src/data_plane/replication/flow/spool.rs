//! The *spool*: files that hold the stream for lagging replicas, in place of memory.
//!
//! Each file is unlinked as soon as it is open, and closed when all replicas have passed it. Nothing
//! is synced, because no replica can resume from the spool after a restart.

use core::time::Duration;
use std::collections::{BTreeSet, VecDeque};

use shoal_replication::{Primary, ReplicaKey};
use shoal_slots::{Instant, ReplOffset};

use crate::data_plane::base::{DiskPurpose, DiskResult, Env, LogLevel, Outbox, SpoolStep, path_of};
use crate::disk::{DiskDone, DiskOperation, FileKey, Lane};

/// The lane that a primary uses least, so that the spool waits for neither the AOF nor a snapshot.
const LANE: Lane = Lane::Load;
const WRITE_MAX: u64 = 1024 * 1024;
const READ_MAX: u64 = 256 * 1024;
/// The number of files over which a replica's limit is divided.
const FILES_PER_LIMIT: u64 = 4;
/// The longest time for which writers wait for one write.
const STALL_TIMEOUT: Duration = Duration::from_secs(3);
/// The time for which the disk is not used after a failure.
const RETRY_DELAY: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(crate) struct Spool {
    /// Adjacent parts of the stream, oldest first.
    segments: VecDeque<Segment>,
    /// The handle that appends to the last segment.
    writer: Option<FileKey>,
    /// The time for which writers have waited for the running write, and its length. The write can
    /// outlast its segment.
    writing: Option<(Duration, u64)>,
    /// The replicas for which a read is running.
    reading: BTreeSet<ReplicaKey>,
    retry_at: Instant,
}

#[derive(Debug)]
struct Segment {
    reader: FileKey,
    start: u64,
    end: u64,
}

impl Spool {
    #[inline]
    pub(crate) fn is_open(&self) -> bool {
        !self.segments.is_empty()
    }

    pub(super) fn is_usable(&self, now: Instant) -> bool {
        self.retry_at <= now
    }

    /// Returns the length of the files.
    pub(crate) fn size(&self) -> u64 {
        self.segments.iter().map(|it| it.end - it.start).sum()
    }

    /// Returns the bytes that are on their way to or from the disk.
    #[inline]
    pub(crate) fn memory(&self, primary: &Primary) -> u64 {
        let supplied = self.is_open().then(|| primary.supplied_len() as u64);
        self.writing.map_or(0, |(_, len)| len) + supplied.unwrap_or(0)
    }

    /// Records that writers have waited for the running write. Returns whether it has stalled.
    pub(super) fn note_wait(&mut self, time: Duration) -> bool {
        self.writing.as_mut().is_some_and(|(waited, _)| {
            *waited += time;
            *waited >= STALL_TIMEOUT
        })
    }

    /// Returns whether [`Self::read`] has work.
    #[inline]
    pub(super) fn wants_read(&self, primary: &Primary) -> bool {
        self.is_open() && (primary.spool_readers()).any(|(key, _)| !self.reading.contains(&key))
    }

    /// Closes the files that no replica needs.
    pub(super) fn release(&mut self, primary: &mut Primary, outbox: &mut Outbox) {
        if !self.is_open() {
            return;
        }
        let (lag, backlog) = (primary.slowest_lag(), primary.backlog());
        let Some(backlog) = backlog.filter(|it| lag > it.size().min(it.len())) else {
            return self.close(primary, outbox);
        };
        let needed = backlog.end().0 - lag.max(backlog.len());
        if primary.spooled().is_none() {
            return self.close(primary, outbox);
        }
        while self.segments.len() > 1
            && let Some(passed) = self.segments.pop_front_if(|it| it.end <= needed)
        {
            close_file(passed.reader, outbox);
        }
    }

    /// Writes the next part of the backlog's surplus, for which `memory` bytes are available.
    pub(super) fn write(
        &mut self,
        memory: u64,
        primary: &mut Primary,
        env: &Env,
        outbox: &mut Outbox,
    ) {
        let len = WRITE_MAX.min(memory / 4);
        let threshold = if self.is_open() { len } else { memory / 2 };
        let surplus = (primary.backlog()).map_or(0, |it| it.len().saturating_sub(it.size()));
        if self.writing.is_some() || surplus < threshold {
            return;
        }
        primary.begin_spool();
        let Some((start, backlog)) = primary.spooled().zip(primary.backlog()) else {
            return;
        };
        let mut bytes = Vec::with_capacity(len as usize);
        while let Some(piece @ [_, ..]) = backlog.read(start.advance(bytes.len() as u64))
            && (bytes.len() + piece.len()) as u64 <= len
        {
            bytes.extend_from_slice(piece);
        }
        let segment_max = primary.config().lag_limit.hard_len / FILES_PER_LIMIT;
        if (self.segments.back()).is_none_or(|it| it.end - it.start >= segment_max) {
            self.add_segment(start, env, outbox);
        }
        if let Some((file, last)) = self.writer.zip(self.segments.back()) {
            self.writing = Some((Duration::ZERO, bytes.len() as u64));
            let bytes = bytes.into();
            last.submit(
                DiskOperation::Write { file, bytes },
                SpoolStep::Written,
                outbox,
            );
        }
    }

    fn add_segment(&mut self, ReplOffset(start): ReplOffset, env: &Env, outbox: &mut Outbox) {
        let (writer, reader) = (outbox.new_file_key(), outbox.new_file_key());
        if let Some(previous) = self.writer.replace(writer) {
            close_file(previous, outbox);
        }
        let name = format!("temp-spool-{}.{}", reader.0, env.process.pid);
        let path = path_of(&env.config, &name);
        let segment = Segment {
            reader,
            start,
            end: start,
        };
        for operation in [
            DiskOperation::Create {
                file: writer,
                path: path.clone(),
            },
            DiskOperation::OpenRead {
                file: reader,
                path: path.clone(),
            },
            DiskOperation::Remove { path },
        ] {
            segment.submit(operation, SpoolStep::Prepared, outbox);
        }
        self.segments.push_back(segment);
    }

    /// Reads the next bytes for each replica that waits for them, given `memory` bytes for all.
    pub(super) fn read(&mut self, memory: u64, primary: &Primary, outbox: &mut Outbox) {
        let max = (memory / 4 / primary.count_attached().max(1) as u64).clamp(1024, READ_MAX);
        for (replica, at) in primary.spool_readers() {
            let segment = (self.segments.iter()).find(|it| (it.start..it.end).contains(&at.0));
            debug_assert!(segment.is_some(), "the spool has what the backlog lacks");
            if let Some(segment) = segment
                && self.reading.insert(replica)
            {
                let read = DiskOperation::ReadAt {
                    file: segment.reader,
                    offset: at.0 - segment.start,
                    len: max.min(segment.end - at.0) as usize,
                };
                segment.submit(read, SpoolStep::Read(replica, at), outbox);
            }
        }
    }

    /// Handles the result of an operation on the segment that is read as `file`.
    pub(crate) fn step_done(
        &mut self,
        file: FileKey,
        step: SpoolStep,
        result: DiskResult,
        primary: &mut Primary,
        outbox: &mut Outbox,
    ) {
        let written = self.writing.take_if(|_| step == SpoolStep::Written);
        if let SpoolStep::Read(replica, _) = step {
            self.reading.remove(&replica);
        }
        let Some(segment) = self.segments.iter_mut().find(|it| it.reader == file) else {
            return;
        };
        match (step, result) {
            (_, Err(error)) => self.fail(&error.text, primary, outbox),
            (SpoolStep::Prepared, _) => {}
            (SpoolStep::Written, _) => {
                let len = written.map_or(0, |(_, len)| len);
                segment.end += len;
                primary.extend_spool(len);
            }
            (SpoolStep::Read(replica, at), Ok(DiskDone::Read { bytes })) if !bytes.is_empty() => {
                primary.supply_spooled(replica, at, bytes);
            }
            (SpoolStep::Read(..), _) => self.fail("the file is truncated", primary, outbox),
        }
    }

    /// Gives up the files, whose space the AOF may need, and the replicas that depend on them.
    pub(crate) fn fail(&mut self, reason: &str, primary: &mut Primary, outbox: &mut Outbox) {
        let text = format!(
            "Cannot spool the replication stream: {reason}. Lagging replicas are limited to the \
             free memory. Check the disk of 'dir'."
        );
        outbox.log(LogLevel::Warning, text);
        self.retry_at = outbox.now.instant + RETRY_DELAY;
        self.close(primary, outbox);
    }

    fn close(&mut self, primary: &mut Primary, outbox: &mut Outbox) {
        primary.end_spool(outbox.now);
        let readers = self.segments.drain(..).map(|it| it.reader);
        for file in readers.chain(self.writer.take()) {
            close_file(file, outbox);
        }
    }
}

impl Segment {
    fn submit(&self, operation: DiskOperation, step: SpoolStep, outbox: &mut Outbox) {
        let file = self.reader;
        outbox.submit_disk_op(LANE, operation, DiskPurpose::Spool { file, step });
    }
}

fn close_file(file: FileKey, outbox: &mut Outbox) {
    outbox.submit_disk_op(LANE, DiskOperation::Close { file }, DiskPurpose::Cleanup);
}
