//! Estimates when a full resync ends, and the rate of writes that its buffer can take until then.

use core::time::Duration;

use shoal_keyspace::Keyspace;
use shoal_replication::{Primary, ReplicaLag};
use shoal_slots::Instant;

use crate::data_plane::base::Pacer;

/// With fewer saved keys, one large value can make the estimate wrong by any factor.
const SAMPLE_MIN: u64 = 100;
/// The time after which the speed of a transfer counts as known.
const OBSERVATION_MIN: Duration = Duration::from_secs(1);

/// What a full resync needs from the writers.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Need {
    Nothing,
    /// At most this many bytes per second.
    Rate(u64),
    /// Even the minimum rate would fill the buffer before the end.
    TooMuch,
}

#[derive(Debug)]
pub(super) struct Forecast {
    /// The start of the snapshot, and then of the transfer of its file.
    began: Instant,
    sends_file: bool,
    loading_since: Option<Instant>,
}

impl Forecast {
    pub(super) const fn new(now: Instant) -> Self {
        Self {
            began: now,
            sends_file: false,
            loading_since: None,
        }
    }

    /// Returns what keeps the replica's lag below `target`, given its hard `limit`.
    pub(super) fn need(
        &mut self,
        lag: ReplicaLag,
        (target, limit): (u64, u64),
        (keyspace, primary): (&Keyspace, &Primary),
        now: Instant,
    ) -> Need {
        if lag.snapshot_len.is_some() && !self.sends_file {
            (self.began, self.sends_file) = (now, true);
        }
        if lag.has_snapshot {
            self.loading_since.get_or_insert(now);
        }
        // A short burst passes at full speed.
        if !lag.is_resyncing || limit == 0 || lag.len <= target / 3 {
            return Need::Nothing;
        }
        let elapsed = now.since(self.began).max(OBSERVATION_MIN).as_secs_f64();
        let (done, is_reliable) = progress(lag, keyspace, primary);
        let mut transfer = elapsed * (1.0 - done).max(0.0) / done;
        if !is_reliable || now.since(self.began) < OBSERVATION_MIN {
            transfer = transfer.min(4.0 * elapsed);
        } else if transfer * Pacer::minimum_rate(limit) as f64
            > limit.saturating_sub(lag.len) as f64
        {
            return Need::TooMuch;
        }
        // The replica does not report how much it has loaded, so the estimate grows with the wait.
        let loading = elapsed / 4.0 + now.since(self.loading_since.unwrap_or(now)).as_secs_f64();
        Need::Rate((target.saturating_sub(lag.len) as f64 / (transfer + loading)) as u64)
    }
}

/// Returns the share of the snapshot that is done, and whether that figure is reliable.
fn progress(lag: ReplicaLag, keyspace: &Keyspace, primary: &Primary) -> (f64, bool) {
    let share = |part: u64, all: u64| part as f64 / all.max(1) as f64;
    match (lag.snapshot_len, keyspace.snapshot_progress()) {
        (Some(len), _) => (share(lag.snapshot_sent, len), true),
        (None, Some(keys)) if !lag.has_snapshot => {
            // Saved keys can wait in the queue for long, above all those that writes have changed.
            let queued = primary.slowest_receiver().map_or(0, |(_, len)| len as u64);
            let sent = share(lag.snapshot_sent, lag.snapshot_sent + queued);
            let bytes = share(lag.snapshot_sent, keyspace.memory_used() as u64);
            (
                bytes.max(sent * share(keys.done, keys.total)),
                keys.done >= SAMPLE_MIN,
            )
        }
        _ => (1.0, true),
    }
}
