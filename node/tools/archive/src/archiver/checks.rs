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
    /// The number of checks so far, which selects the next track.
    count: usize,
}

impl Checks {
    pub(super) const fn new() -> Self {
        Self {
            job: Job::Idle,
            due: 0,
            whole_at: Instant::ORIGIN,
            count: 0,
        }
    }

    /// Starts a check if one is due, and returns the findings of one that has ended.
    pub(super) fn poll(&mut self, io: &Io, head: &Rc<Index>) -> Result<Vec<Break>> {
        if self.job.is_idle() && self.due <= head.number {
            (self.due, self.count) = (head.number + START_INTERVAL, self.count + 1);
            let (tracks, depth) = if self.whole_at <= io.now() {
                self.whole_at = io.now() + WHOLE_INTERVAL;
                (head.tracks.clone(), Depth::Whole)
            } else {
                let next = head.tracks.get(self.count % head.tracks.len().max(1));
                (Vec::from_iter(next.cloned()), Depth::Start)
            };
            let (archive, head) = (Archive::new(Store::retrying_forever(io)), head.clone());
            self.job = Job::start(async move { find_breaks(&archive, &head, tracks, depth).await });
        }
        let breaks = self.job.poll().transpose()?.unwrap_or_default();
        // The same cause has probably broken other chains.
        if !breaks.is_empty() {
            (self.due, self.whole_at) = (head.number + 1, Instant::ORIGIN);
        }
        Ok(breaks)
    }
}
