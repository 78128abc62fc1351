//! The schedule of the archiver's checks of its own chains.

use core::time::Duration;
use std::rc::Rc;

use shoal_slots::Instant;

use crate::archive::Archive;
use crate::chain::{Break, Depth, find_breaks};
use crate::error::Result;
use crate::format::Index;
use crate::io::{Io, Job};
use crate::store::Store;

/// The number of indexes after which the start of one chain is checked.
const START_INTERVAL: u64 = 10;
const WHOLE_INTERVAL: Duration = Duration::from_secs(3600);

pub(super) struct Checks {
    job: Job<Result<Vec<Break>>>,
    /// The number of the head at which the next check is due.
    due: u64,
    whole_at: Instant,
    /// The check of the contents, which can take hours, and so runs beside the others.
    reread: Job<Result<Vec<Break>>>,
    reread_at: Option<Instant>,
    /// The number of checks so far, which selects the next track.
    count: usize,
    /// Whether an object could not be read, until the archiver has reacted.
    pub(super) has_failed: bool,
}

impl Checks {
    pub(super) const fn new() -> Self {
        Self {
            job: Job::Idle,
            due: 0,
            whole_at: Instant::ORIGIN,
            reread: Job::Idle,
            reread_at: None,
            count: 0,
            has_failed: false,
        }
    }

    /// Starts a check if one is due, and returns the findings of one that has ended.
    pub(super) fn poll(
        &mut self,
        io: &Io,
        head: &Rc<Index>,
        snapshot_interval: Duration,
    ) -> Result<Vec<Break>> {
        let start = |store, tracks, depth| {
            let (archive, head) = (Archive::new(store), head.clone());
            Job::start(async move { find_breaks(&archive, &head, tracks, depth).await })
        };
        // The offset lets a check fall in the middle of a snapshot's time as the newest.
        let reread_at = self
            .reread_at
            .get_or_insert(io.now() + snapshot_interval / 2);
        if self.reread.is_idle() && *reread_at <= io.now() {
            *reread_at = io.now() + snapshot_interval;
            self.reread = start(Store::new(io), head.tracks.clone(), Depth::Contents);
        }
        if self.job.is_idle() && self.due <= head.number {
            (self.due, self.count) = (head.number + START_INTERVAL, self.count + 1);
            let (tracks, depth) = if self.whole_at <= io.now() {
                self.whole_at = io.now() + WHOLE_INTERVAL;
                (head.tracks.clone(), Depth::Whole)
            } else {
                let next = head.tracks.get(self.count % head.tracks.len().max(1));
                (Vec::from_iter(next.cloned()), Depth::Start)
            };
            self.job = start(Store::retrying_forever(io), tracks, depth);
        }
        let mut breaks = self.job.poll().transpose()?.unwrap_or_default();
        if let Some(result) = self.reread.poll() {
            // The other check would retry an unreadable object forever.
            self.job = Job::Idle;
            match result {
                Ok(found) => breaks.extend(found),
                // The cause may be an outage, which is no reason to withdraw restorable times.
                Err(error) => {
                    io.notice(format!(
                        "Cannot reread the archive, so new snapshots follow. {error}"
                    ));
                    self.has_failed = true;
                }
            }
        }
        // The same cause has probably broken other chains.
        if !breaks.is_empty() {
            (self.due, self.whole_at) = (head.number + 1, Instant::ORIGIN);
        }
        Ok(breaks)
    }
}
