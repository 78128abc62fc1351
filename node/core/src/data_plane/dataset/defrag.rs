//! Scheduling of active defragmentation (`activedefrag`).
//!
//! Each allocator sample shows the *waste*: the bytes of the allocator's pages that no allocation
//! uses. When the waste exceeds the thresholds, a *pass* over the keyspace starts. A pass runs in
//! steps of `active-defrag-cycle-us`, and the pauses between the steps limit its share of the CPU.

use core::time::Duration;

use shoal_config::{Config, options};
use shoal_keyspace::{DefragCursor, DefragHint, Keyspace};
use shoal_slots::{Instant, Now};

use crate::data_plane::base::MemoryStats;
use crate::data_plane::stats::timing::Timing;

/// The budget of [`Keyspace::defragment`] between two readings of the stopwatch.
const BUDGET: usize = 64;
/// The time that one [`BUDGET`] is assumed to take if the driver has supplied no stopwatch.
const NOMINAL_NANOS: u64 = 10_000;
/// A pass is futile if the bytes that it moved, multiplied by this factor, are less than the
/// remaining waste.
const FUTILE_FACTOR: u64 = 16;

/// The `activedefrag` and `active-defrag-*` options.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
struct Options {
    enabled: bool,
    ignore_bytes: u64,
    /// The lower and the upper threshold, as percentages of the allocated memory.
    thresholds: (u64, u64),
    /// The CPU percentages at the lower and at the upper threshold.
    efforts: (u64, u64),
    step_nanos: u64,
}

impl Options {
    fn of(config: &Config) -> Self {
        let percent = |key| u64::from(config.read::<u32>(key));
        Self {
            enabled: config.read(options::ACTIVEDEFRAG),
            ignore_bytes: config.read(options::ACTIVE_DEFRAG_IGNORE_BYTES),
            thresholds: (
                percent(options::ACTIVE_DEFRAG_THRESHOLD_LOWER),
                percent(options::ACTIVE_DEFRAG_THRESHOLD_UPPER),
            ),
            efforts: (
                percent(options::ACTIVE_DEFRAG_CYCLE_MIN),
                percent(options::ACTIVE_DEFRAG_CYCLE_MAX),
            ),
            step_nanos: config.read(options::ACTIVE_DEFRAG_CYCLE_US) * 1000,
        }
    }

    /// Returns the CPU percentage to spend on `waste` bytes, or `None` below the thresholds.
    fn effort(&self, waste: u64, allocated: u64) -> Option<u64> {
        let ((lower, upper), (min, max)) = (self.thresholds, self.efforts);
        let percent = waste.saturating_mul(100).checked_div(allocated)?;
        if waste < self.ignore_bytes || percent < lower {
            return None;
        }
        if percent >= upper {
            return Some(max);
        }
        Some((min + max.saturating_sub(min) * (percent - lower) / (upper - lower)).min(max))
    }
}

/// The need of `maxmemory-rss` for defragmentation, which overrides the options.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Urgency {
    /// The CPU percentage to spend.
    pub(crate) effort: u64,
    /// The bytes of waste that are worth a pass.
    pub(crate) waste_min: u64,
}

/// The state of active defragmentation.
#[derive(Default)]
pub(crate) struct Defragmenter {
    hint: Option<Box<dyn DefragHint + Send>>,
    options: Options,
    pass: Option<Pass>,
    /// The bytes that the last pass moved, until the next allocator sample shows its effect.
    last_moved: Option<u64>,
    /// The waste at the start of the last pass, which says nothing about waste that arose later.
    examined: u64,
    /// The allocated bytes at that time. What has been freed since then is later waste.
    allocated_before: u64,
    /// The waste that a futile pass left behind, such as the padding of large allocations. Only
    /// waste beyond this amount starts another pass.
    unavoidable: u64,
    /// The rest of the waste at the last sample.
    avoidable: u64,
    /// The total duration of the finished passes.
    finished: Duration,
}

struct Pass {
    cursor: DefragCursor,
    started: Instant,
    next_step: Instant,
    /// The CPU percentage. It never falls during a pass, so that the pass finishes although the
    /// waste shrinks.
    effort: u64,
    moved_bytes: u64,
}

impl Defragmenter {
    pub(crate) fn set_hint(&mut self, hint: Box<dyn DefragHint + Send>) {
        self.hint = Some(hint);
    }

    /// Applies the options. A change ends the current pass, and the next allocator sample may start
    /// another one.
    pub(crate) fn reconfigure(&mut self, config: &Config, now: Instant) {
        let options = Options::of(config);
        if options != self.options {
            self.end_pass(now);
            (self.options, self.last_moved, self.unavoidable) = (options, None, 0);
        }
    }

    /// Starts a pass or raises its effort, if an allocator sample shows enough waste. Ends the pass
    /// if the waste is below half the thresholds.
    pub(crate) fn handle_sample(
        &mut self,
        stats: MemoryStats,
        urgency: Option<Urgency>,
        now: Instant,
    ) {
        if self.hint.is_none() {
            return;
        }
        let waste = stats.active.saturating_sub(stats.allocated);
        self.unavoidable = match self.last_moved.take() {
            Some(moved) if moved.saturating_mul(FUTILE_FACTOR) < waste => {
                let freed = self.allocated_before.saturating_sub(stats.allocated);
                waste.saturating_sub(freed).min(self.examined)
            }
            _ => self.unavoidable.min(waste),
        };
        self.avoidable = waste - self.unavoidable;
        let options = Some(self.options).filter(|it| it.enabled);
        let effort_for = |waste| {
            let urgent = urgency.filter(|it| waste >= it.waste_min);
            let usual = options.and_then(|it| it.effort(waste, stats.allocated));
            usual.max(urgent.map(|it| it.effort))
        };
        let Some(effort) = effort_for(self.avoidable) else {
            // The gap to the thresholds keeps passes from starting and ending with every sample. All
            // waste counts here, because only a whole pass shows how much of it is unavoidable.
            if effort_for(waste.saturating_mul(2)).is_none() {
                self.end_pass(now);
            }
            return;
        };
        if self.pass.is_none() {
            (self.examined, self.allocated_before) = (waste, stats.allocated);
        }
        let pass = self.pass.get_or_insert_with(|| Pass {
            cursor: DefragCursor::default(),
            started: now,
            next_step: now,
            effort,
            moved_bytes: 0,
        });
        pass.effort = pass.effort.max(effort);
    }

    /// Returns the bytes that a pass can probably free, as of the last sample.
    pub(crate) const fn avoidable(&self) -> u64 {
        self.avoidable
    }

    /// Returns the time of the next step.
    #[inline]
    pub(crate) fn due(&self) -> Option<Instant> {
        self.pass.as_ref().map(|pass| pass.next_step)
    }

    /// Runs one step, if it is due.
    pub(crate) fn advance(&mut self, keyspace: &mut Keyspace, timing: &mut Timing, now: Now) {
        let pass = self.pass.as_mut();
        let pass = pass.filter(|pass| pass.next_step <= now.instant);
        let (Some(pass), Some(hint)) = (pass, self.hint.as_deref_mut()) else {
            return;
        };
        let (began, moved_before) = (timing.read(), keyspace.defrag_stats().moved_bytes);
        let mut nanos = 0;
        hint.begin_step();
        let unfinished = loop {
            let unfinished = keyspace.defragment(&mut pass.cursor, BUDGET, hint);
            nanos = match began.zip(timing.read()) {
                Some((began, reading)) => reading.saturating_sub(began),
                None => nanos + NOMINAL_NANOS,
            };
            if !unfinished || nanos >= self.options.step_nanos {
                break unfinished;
            }
        };
        hint.end_step();
        timing.record_spike(now, "active-defrag-cycle", nanos);
        pass.moved_bytes += keyspace.defrag_stats().moved_bytes - moved_before;
        let period = nanos.max(NOMINAL_NANOS).saturating_mul(100) / pass.effort;
        pass.next_step = now.instant + Duration::from_nanos(period);
        if !unfinished {
            self.last_moved = Some(pass.moved_bytes);
            self.end_pass(now.instant);
        }
    }

    /// Runs a whole pass without pauses, for as long as `has_time` returns `true`.
    pub(crate) fn compact_now(
        &mut self,
        keyspace: &mut Keyspace,
        mut has_time: impl FnMut() -> bool,
    ) {
        if let Some(hint) = self.hint.as_deref_mut() {
            let mut cursor = DefragCursor::default();
            hint.begin_step();
            while has_time() && keyspace.defragment(&mut cursor, BUDGET, hint) {}
            hint.end_step();
        }
    }

    fn end_pass(&mut self, now: Instant) {
        self.finished += self.current_time(now);
        self.pass = None;
    }

    /// Returns the CPU percentage of the current pass, or 0 if there is none.
    pub(crate) fn effort(&self) -> u64 {
        self.pass.as_ref().map_or(0, |pass| pass.effort)
    }

    /// Returns the time since the current pass started, or zero if there is none.
    pub(crate) fn current_time(&self, now: Instant) -> Duration {
        let pass = self.pass.as_ref();
        pass.map_or(Duration::ZERO, |pass| now.since(pass.started))
    }

    /// Returns the total duration of all passes, including the pauses between their steps.
    pub(crate) fn total_time(&self, now: Instant) -> Duration {
        self.finished + self.current_time(now)
    }

    pub(crate) const fn reset_stats(&mut self) {
        self.finished = Duration::ZERO;
    }
}
