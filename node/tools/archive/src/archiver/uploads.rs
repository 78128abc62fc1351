//! The queue of objects for the store.

use core::time::Duration;
use std::collections::VecDeque;

use bytes::Bytes;
use shoal_slots::Instant;

use crate::error::Result;
use crate::format::{Index, Series, encode, index_name, seal};
use crate::io::{Io, Job};
use crate::receipt;
use crate::store::Store;

const CONCURRENCY: usize = 8;
const QUEUED_BYTES_MAX: u64 = 48 << 20;
/// The memory that an object takes in the queue besides its data.
const OVERHEAD: u64 = 256;
/// The time without a finished upload after which a store that reports errors counts as down.
const FAILURE_TIMEOUT: Duration = Duration::from_secs(2);
/// The same for a store that reports none.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(20);

pub(super) struct Uploads {
    io: Io,
    queue: VecDeque<Upload>,
    /// The number of the next index.
    pub(super) index: u64,
    /// The size of records at which a segment ends.
    pub(super) segment_len: usize,
    pub(super) queued_bytes: u64,
    pub(super) stored_bytes: u64,
    /// The last time at which an upload has ended, or none was waiting.
    progressed: Instant,
    /// The number of failed store requests at that time.
    errors: u64,
}

struct Upload {
    put: Job<Result<()>>,
    len: u64,
    is_index: bool,
}

impl Uploads {
    pub(super) fn new(io: &Io, index: u64, segment_len: usize) -> Self {
        Self {
            io: io.clone(),
            queue: VecDeque::new(),
            index,
            segment_len,
            queued_bytes: 0,
            stored_bytes: 0,
            progressed: io.now(),
            errors: 0,
        }
    }

    pub(super) fn new_series(&self) -> Series {
        Series {
            index: self.index,
            id: self.io.random(),
            count: 0,
        }
    }

    /// Queues `content` as the next segment of `series`, unless it is empty, and clears it.
    pub(super) fn push_segment(&mut self, series: &mut Series, content: &mut Vec<u8>) {
        self.push_sealed(series, content, seal);
    }

    /// Like [`Self::push_segment`], with the envelope of `seal`.
    pub(super) fn push_sealed(
        &mut self,
        series: &mut Series,
        content: &mut Vec<u8>,
        seal: fn(&str, &[u8]) -> Bytes,
    ) {
        if !content.is_empty() {
            let name = series.name(series.count);
            self.push(seal(&name, content), name, None);
            series.count += 1;
            content.clear();
            content.shrink_to(2 * self.segment_len);
        }
    }

    pub(super) fn push_empty_start(&mut self, name: String, time: u64) {
        self.push(seal(&name, &encode(&time)), name, None);
    }

    pub(super) fn push_index(&mut self, index: &Index) {
        let name = index_name(index.number);
        self.push(seal(&name, &encode(index)), name, Some(index));
        self.index = index.number + 1;
    }

    fn push(&mut self, data: Bytes, name: String, index: Option<&Index>) {
        let len = data.len() as u64;
        let (store, is_index) = (Store::retrying_forever(&self.io), index.is_some());
        let committed = index.map(|it| (it.archive, it.number));
        let put = Job::Running(Box::pin(async move {
            store.clone().put(name, data).await?;
            match committed {
                Some((archive, number)) => receipt::put(store, archive, number).await,
                None => Ok(()),
            }
        }));
        self.queue.push_back(Upload { put, len, is_index });
        self.queued_bytes += len;
        self.io.wake_at(self.io.now());
    }

    /// Advances the uploads, and returns whether an index has been stored.
    pub(super) fn poll(&mut self) -> Result<bool> {
        let (mut at, mut has_committed) = (0, false);
        if self.queue.is_empty() {
            self.note_progress();
        }
        while at < CONCURRENCY
            && let Some(upload) = self.queue.get_mut(at)
        {
            // An index must not exist before the segments that it names.
            let must_wait = upload.is_index && at > 0;
            if must_wait || upload.put.poll().transpose()?.is_none() {
                at += 1;
                continue;
            }
            has_committed |= upload.is_index;
            self.queued_bytes -= upload.len;
            self.stored_bytes += upload.len;
            self.note_progress();
            self.queue.remove(at);
        }
        Ok(has_committed)
    }

    pub(super) fn is_full(&self) -> bool {
        self.queued_bytes + OVERHEAD * self.queue.len() as u64 >= QUEUED_BYTES_MAX
    }

    /// Returns whether more data would wait for long, and so delay the next index.
    pub(super) const fn is_busy(&self) -> bool {
        self.queued_bytes >= QUEUED_BYTES_MAX / 3
    }

    /// Returns whether the store is down, and not merely slow.
    pub(super) fn is_stalled(&self) -> bool {
        let is_failing = self.io.mailbox().store_errors > self.errors;
        self.io.is_due(
            self.progressed
                + if is_failing {
                    FAILURE_TIMEOUT
                } else {
                    SILENCE_TIMEOUT
                },
        )
    }

    fn note_progress(&mut self) {
        self.progressed = self.io.now();
        self.errors = self.io.mailbox().store_errors;
    }
}
