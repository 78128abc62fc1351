//! The recent periods in which writes through one member were late.

use core::ops::Range;
use core::time::Duration;
use std::collections::VecDeque;

use shoal_core::management::good_time;
use shoal_slots::Instant;

/// The number of parts of the window.
const PARTS: u32 = 5;
/// The number of parts with a delay that make a member fail.
const FAILING_PARTS: usize = 4;
/// The length of the longest single pause that makes no member fail, in parts.
const PAUSE_PARTS: u32 = 3;
/// The number of parts without a delay that show a recovery.
const RECOVERY_PARTS: u32 = 3;
/// The number of parts for which delays are remembered.
const MEMORY_PARTS: u32 = 12;
/// The delay that a restart counts as. A primary waits this long after its start before it serves.
pub(super) const RESTART_DELAY: Duration = Duration::from_secs(2);
/// The shortest part of the window. One restart then makes no member fail.
const PART_MIN: Duration = Duration::from_millis(800);

/// The durations of the health checks, which follow from the node timeout.
#[derive(Clone, Copy, Debug)]
pub(super) struct Timing {
    pub(super) node_timeout: Duration,
    /// The longest delay that does not count.
    pub(super) good_time: Duration,
    /// The length of one part of the window.
    pub(super) part: Duration,
}

impl Timing {
    pub(super) fn new(node_timeout: Duration) -> Self {
        Self {
            node_timeout,
            good_time: good_time(node_timeout),
            part: (node_timeout / 2).max(PART_MIN),
        }
    }

    pub(super) fn window(&self) -> Duration {
        self.part * PARTS
    }

    pub(super) fn recovery(&self) -> Duration {
        self.part * RECOVERY_PARTS
    }
}

/// The reason for a delay.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Cause {
    /// A check got no connection, or a late reply that the member does not explain.
    Unreachable,
    /// The member reports a late disk, a freeze or a refusal of writes, or has restarted.
    Lost,
    /// The member reports that its work has delayed it. That is no fault of its machine.
    Busy,
}

/// The causes that count against a member.
pub(super) const FAULTS: &[Cause] = &[Cause::Unreachable, Cause::Lost];

/// A delay, which is assumed to have lasted until the check that has shown it.
#[derive(Clone, Debug)]
struct Sample {
    end: Instant,
    cause: Cause,
    delay: Duration,
}

#[derive(Debug, Default)]
pub(super) struct Window {
    /// The samples in the order of their ends. Each check adds at most one per cause.
    samples: VecDeque<Sample>,
}

impl Window {
    pub(super) fn add(&mut self, end: Instant, cause: Cause, delay: Duration) {
        if !delay.is_zero() {
            self.samples.push_back(Sample { end, cause, delay });
        }
    }

    pub(super) fn forget_old(&mut self, now: Instant, timing: &Timing) {
        let is_old = |sample: &mut Sample| now.since(sample.end) > timing.part * MEMORY_PARTS;
        while self.samples.pop_front_if(is_old).is_some() {}
    }

    /// Returns whether most parts of the window have a fault, including the last one.
    pub(super) fn is_failing(&self, now: Instant, timing: &Timing) -> bool {
        let has_fault = |index: &u32| {
            let ages = timing.part * *index..timing.part * (index + 1);
            self.sum(now, ages, FAULTS) >= timing.good_time
        };
        has_fault(&0)
            && (0..PARTS).filter(has_fault).count() >= FAILING_PARTS
            && self.fault_span(now, timing) > timing.part * PAUSE_PARTS
            && self.is_worth_a_failover(now, timing)
    }

    /// Returns whether the faults cost clients more than a failover would.
    ///
    /// A member reports all of the time that it loses. Less than a fifth of the window is common on an
    /// overloaded host, and leaves clients most of their rate. The network is only sampled by the
    /// checks, and a few lost packets slow a busy client much more than they slow those.
    fn is_worth_a_failover(&self, now: Instant, timing: &Timing) -> bool {
        self.delay(now, timing, &[Cause::Unreachable]) >= timing.good_time * FAILING_PARTS as u32
            || self.delay(now, timing, FAULTS) >= timing.part
            // A member notices only some of its short freezes as such, but all as busy time.
            || self.delay(now, timing, &[Cause::Busy]) >= timing.window() / 2
    }

    /// Returns the time from the start of the first fault in the window to the end of the last one.
    fn fault_span(&self, now: Instant, timing: &Timing) -> Duration {
        let faults = self.samples.iter().filter(|sample| {
            FAULTS.contains(&sample.cause) && now.since(sample.end) < timing.window()
        });
        let age = |sample: &Sample| now.since(sample.end);
        let oldest = faults
            .clone()
            .map(|sample| age(sample).saturating_add(sample.delay));
        let youngest = faults.map(age).min().unwrap_or_default();
        oldest.max().unwrap_or_default().saturating_sub(youngest)
    }

    pub(super) fn has_recovered(&self, now: Instant, timing: &Timing) -> bool {
        self.sum(now, Duration::ZERO..timing.recovery(), FAULTS) < timing.good_time
    }

    /// Returns the delay with one of these `causes` in the window.
    pub(super) fn delay(&self, now: Instant, timing: &Timing, causes: &[Cause]) -> Duration {
        self.sum(now, Duration::ZERO..timing.window(), causes)
    }

    /// Returns the cause of most of the faults in the window.
    pub(super) fn main_fault(&self, now: Instant, timing: &Timing) -> Cause {
        let delay = |cause| self.delay(now, timing, &[cause]);
        match delay(Cause::Unreachable) > delay(Cause::Lost) {
            true => Cause::Unreachable,
            false => Cause::Lost,
        }
    }

    /// Like [`Self::delay`], but returns the average of a longer time if that is higher. Random
    /// packet loss can spare a member for one window.
    pub(super) fn usual_delay(&self, now: Instant, timing: &Timing, causes: &[Cause]) -> Duration {
        let remembered = self.sum(now, Duration::ZERO..timing.part * MEMORY_PARTS, causes);
        (self.delay(now, timing, causes)).max(remembered * PARTS / MEMORY_PARTS)
    }

    /// Returns the delay with one of these `causes` that is as old as `ages`.
    fn sum(&self, now: Instant, ages: Range<Duration>, causes: &[Cause]) -> Duration {
        let overlap = |sample: &Sample| {
            let youngest = now.since(sample.end);
            let oldest = youngest.saturating_add(sample.delay);
            (oldest.min(ages.end)).saturating_sub(youngest.max(ages.start))
        };
        let samples = self.samples.iter();
        let samples = samples.filter(|sample| causes.contains(&sample.cause));
        samples
            .map(overlap)
            .sum::<Duration>()
            .min(ages.end - ages.start)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Has one character per second, with `#` for a second of `cause`, and a node timeout of four
    /// seconds. The result has `!` for each second after which the member fails.
    fn verdicts(seconds: &str, cause: Cause) -> String {
        let (timing, second) = (Timing::new(Duration::from_secs(4)), Duration::from_secs(1));
        let (mut window, mut now) = (Window::default(), Instant::ORIGIN);
        let verdict = |character| {
            now += second;
            window.add(now, cause, second * u32::from(character == '#'));
            window.forget_old(now, &timing);
            if window.is_failing(now, &timing) {
                '!'
            } else {
                ' '
            }
        };
        seconds.chars().map(verdict).collect()
    }

    #[test]
    fn lasting_or_recurring_fault_fails_but_one_pause_does_not() {
        assert_eq!(verdicts("########..", Cause::Lost), "      !!! ");
        assert_eq!(verdicts("#.#.#.#.#", Cause::Unreachable), "      !!!");
        assert_eq!(verdicts("##..##..##", Cause::Lost), "        ! ");
        assert_eq!(verdicts("#####.......#####..", Cause::Lost).trim(), "");
    }

    #[test]
    fn brief_delays_fail_only_on_the_network_whatever_else_is_lost() {
        let timing = Timing::new(Duration::from_secs(5));
        for (unreachable, lost, fails) in [(200, 0, true), (200, 250, true), (0, 450, false)] {
            let mut window = Window::default();
            let mut now = Instant::ORIGIN;
            for _ in 0..PARTS {
                now += timing.part;
                window.add(now, Cause::Unreachable, Duration::from_millis(unreachable));
                window.add(now, Cause::Lost, Duration::from_millis(lost));
            }
            assert_eq!(
                window.is_failing(now, &timing),
                fails,
                "{unreachable}, {lost}"
            );
        }
    }

    #[test]
    fn brief_freezes_fail_only_if_the_member_is_late_for_half_of_the_time() {
        let timing = Timing::new(Duration::from_secs(5));
        for (busy, fails) in [(1000, false), (1500, true)] {
            let mut window = Window::default();
            let mut now = Instant::ORIGIN;
            for _ in 0..PARTS {
                now += timing.part;
                window.add(now, Cause::Lost, Duration::from_millis(200));
                window.add(now, Cause::Busy, Duration::from_millis(busy));
            }
            assert_eq!(window.is_failing(now, &timing), fails, "{busy}");
        }
    }

    #[test]
    fn one_restart_or_pause_fails_at_no_later_moment() {
        let long_pause = Duration::from_millis(7400);
        for (node_timeout, delay) in [(500, RESTART_DELAY), (5000, long_pause)] {
            let timing = Timing::new(Duration::from_millis(node_timeout));
            let (mut window, end) = (Window::default(), Instant::ORIGIN + delay);
            window.add(end, Cause::Lost, delay);
            for millis in (0..5000).step_by(50) {
                assert!(!window.is_failing(end + Duration::from_millis(millis), &timing));
            }
        }
    }

    #[test]
    fn busy_member_never_fails() {
        assert_eq!(verdicts(&"#".repeat(30), Cause::Busy).trim(), "");
    }
}
