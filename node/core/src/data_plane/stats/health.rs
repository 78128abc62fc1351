//! This node's own account of the time in which a small write through it would have been late.
//!
//! The voters read the totals with `INFO health`, and add what they observe from outside. Time is
//! *lost* if the machine is at fault. It is *busy* if the node's work delays the write, because any
//! other member would be as slow with that work.

use core::time::Duration;

use shoal_slots::Instant;

/// The time after which a disk operation is late although no reply waits for it. A write can wait for
/// two fsyncs, so `appendfsync everysec` then pauses the writes to keep its bound of two seconds.
const BACKGROUND_DISK_MAX: Duration = Duration::from_secs(1);
/// The time after which not even a snapshot or the role of a replica excuses a disk operation.
const DISK_MAX: Duration = Duration::from_secs(2);

/// The state of the node at a cron tick.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Tick {
    /// The result of [`good_time`](crate::management::good_time).
    pub(crate) good_time: Duration,
    /// The time by which the tick is overdue.
    pub(crate) lateness: Duration,
    /// The execution time of the slowest operation on the AOF that has ended since the last tick.
    pub(crate) slowest_operation: Duration,
    /// The age of the oldest unfinished operation on the AOF.
    pub(crate) oldest_operation: Duration,
    /// Whether every write is synced before its acknowledgment.
    pub(crate) syncs_always: bool,
    /// Whether clients wait for this node's writes, and no snapshot competes for the disk.
    pub(crate) clients_await_disk: bool,
    /// Whether this synchronous primary refuses writes, because it cannot commit them.
    pub(crate) refuses_writes: bool,
    /// Whether the node is loading, postpones its replication stream, or has a disk error.
    pub(crate) is_occupied: bool,
}

/// A sum of periods, in which each moment counts once.
#[derive(Debug, Default)]
struct Total {
    sum: Duration,
    counted_until: Instant,
}

impl Total {
    /// Adds the period of this `length` that ends `now`.
    fn add(&mut self, now: Instant, length: Duration) {
        if !length.is_zero() {
            self.sum += length.min(now.since(self.counted_until));
            self.counted_until = now;
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Health {
    /// Whether a majority of the voters have quarantined this node.
    pub(crate) is_quarantined: bool,
    lost: Total,
    busy: Total,
    ticked_at: Option<Instant>,
    /// The age of the oldest disk operation without the lateness of the ticks, during which its
    /// result may only have waited for the data plane.
    disk_wait: Duration,
}

impl Health {
    pub(crate) const fn lost(&self) -> Duration {
        self.lost.sum
    }

    /// Includes freezes of the process, which the data plane cannot tell from a long command.
    pub(crate) const fn busy(&self) -> Duration {
        self.busy.sum
    }

    pub(crate) fn record_freeze(&mut self, now: Instant, length: Duration) {
        self.lost.add(now, length);
    }

    pub(crate) fn record_tick(&mut self, now: Instant, tick: &Tick) {
        let period = now.since(self.ticked_at.replace(now).unwrap_or(now));
        // On a saturated node, each tick is only a little late.
        if tick.lateness > tick.good_time / 8 {
            self.busy.add(now, tick.lateness);
        }
        if tick.is_occupied {
            self.busy.add(now, period);
        }
        if tick.refuses_writes {
            self.lost.add(now, period.saturating_sub(tick.lateness));
        }
        if tick.oldest_operation <= period {
            self.disk_wait = Duration::ZERO;
        }
        let on_time = period.saturating_sub(tick.lateness);
        // A long command may have begun at any time before its late tick was due.
        self.disk_wait += match tick.lateness > tick.good_time {
            true => on_time.min(tick.good_time),
            false => on_time,
        };
        self.disk_wait = self.disk_wait.min(tick.oldest_operation);
        // Under load, a result can wait for about the good time before it is handled.
        let oldest = Some(self.disk_wait).filter(|age| *age > tick.good_time * 3);
        let wait = tick.slowest_operation.max(oldest.unwrap_or_default());
        let is_late = tick.syncs_always && wait > tick.good_time || wait > BACKGROUND_DISK_MAX;
        if is_late && tick.clients_await_disk || wait > DISK_MAX {
            self.lost.add(now, wait);
        } else if is_late {
            self.busy.add(now, wait);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn millis(count: u64) -> Duration {
        Duration::from_millis(count)
    }

    const IDLE: Tick = Tick {
        good_time: millis(150),
        lateness: Duration::ZERO,
        slowest_operation: Duration::ZERO,
        oldest_operation: Duration::ZERO,
        syncs_always: true,
        clients_await_disk: true,
        refuses_writes: false,
        is_occupied: false,
    };

    /// Returns the lost and the busy milliseconds after ticks at these times.
    fn totals(ticks: &[(u64, Tick)]) -> [u128; 2] {
        let mut health = Health::default();
        for (at, tick) in ticks {
            health.record_tick(Instant::ORIGIN + millis(10_000 + at), tick);
        }
        [health.lost().as_millis(), health.busy().as_millis()]
    }

    #[test]
    fn slow_fsync_counts_once_and_is_lost_only_if_clients_wait_for_it() {
        let (mut pending, mut ended) = (IDLE, IDLE);
        (pending.oldest_operation, ended.slowest_operation) = (millis(700), millis(800));
        assert_eq!(totals(&[(0, IDLE), (700, pending)]), [700, 0]);
        assert_eq!(totals(&[(0, IDLE), (700, pending), (800, ended)]), [800, 0]);
        ended.clients_await_disk = false;
        assert_eq!(totals(&[(800, ended)]), [0, 800]);
        ended.syncs_always = false;
        assert_eq!(totals(&[(800, ended)]), [0, 0]);
        ended.slowest_operation = millis(3000);
        assert_eq!(totals(&[(3000, ended)]), [3000, 0]);
    }

    #[test]
    fn background_fsync_that_pauses_the_writes_of_clients_is_lost_time() {
        let mut ended = IDLE;
        (ended.syncs_always, ended.slowest_operation) = (false, millis(1500));
        assert_eq!(totals(&[(1500, ended)]), [1500, 0]);
        ended.clients_await_disk = false;
        assert_eq!(totals(&[(1500, ended)]), [0, 1500]);
    }

    #[test]
    fn hung_disk_is_lost_time_despite_recurring_long_commands() {
        for (clients_await_disk, late_every) in [(true, 3), (false, 15)] {
            let (mut at, mut ticks) = (0, Vec::new());
            for index in 0..200 {
                let lateness = if index % late_every == 0 { 200 } else { 0 };
                at += 100 + lateness;
                let tick = Tick {
                    lateness: millis(lateness),
                    oldest_operation: millis(at),
                    clients_await_disk,
                    ..IDLE
                };
                ticks.push((at, tick));
            }
            let [lost, _] = totals(&ticks);
            assert!(lost > 20_000, "{lost}");
        }
    }

    #[test]
    fn long_command_is_busy_time_although_a_disk_result_waits_for_it() {
        let mut late = IDLE;
        (late.lateness, late.oldest_operation) = (millis(4000), millis(4100));
        assert_eq!(totals(&[(0, IDLE), (4100, late)]), [0, 4000]);
        // With `hz 1`, the tick is less late.
        late.lateness = millis(3100);
        assert_eq!(totals(&[(0, IDLE), (4100, late)]), [0, 3100]);
    }
}
