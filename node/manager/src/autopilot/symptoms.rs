//! Decides from the health checks of one member whether it is broken.

use core::time::Duration;

use shoal_slots::Instant;

/// The number of failed connections in a row that show a blocked port. The cluster bus flags a node
/// that has stopped before that many checks have passed.
const FAILURES_MAX: u32 = 4;
/// The number of checks in a row without a reply that show withheld replies. A node that is busy for
/// so long either replies with an error, or is flagged on the cluster bus.
const UNANSWERED_MAX: u32 = 12;
/// The number of restarts in a row that show a crash loop.
const RESTARTS_MAX: u32 = 3;
/// The number of node timeouts after which a restart no longer continues a row.
const STABLE_TIMEOUTS: u32 = 12;

/// The result of a health check.
#[derive(Clone, Copy, Debug)]
pub(super) enum Outcome<'a> {
    /// The process with this run ID has replied.
    Reply(&'a str),
    /// The member has accepted the connection, but is busy or starting.
    NoReply,
    /// The member has replied with an error, such as `BUSY`.
    Error,
    NoConnection,
}

#[derive(Debug, Default)]
pub(super) struct Symptoms {
    run_id: Option<String>,
    /// The number of failed connections since a process last replied twice.
    failures: u32,
    is_unreachable: bool,
    /// The number of checks in a row that have connected, but got no reply.
    unanswered: u32,
    restarts: u32,
    restarted_at: Instant,
    /// The longest time between two of the `restarts`.
    longest_run: Duration,
}

impl Symptoms {
    pub(super) fn record(&mut self, now: Instant, outcome: Outcome<'_>, node_timeout: Duration) {
        self.is_unreachable = matches!(outcome, Outcome::NoConnection);
        self.unanswered = match outcome {
            Outcome::NoReply => self.unanswered.saturating_add(1),
            _ => 0,
        };
        let Outcome::Reply(run_id) = outcome else {
            // Only the first check after a port is blocked still has a connection.
            let counts = self.is_unreachable || self.failures == 0;
            self.failures = self.failures.saturating_add(counts.into());
            return;
        };
        if self
            .run_id
            .replace(run_id.into())
            .is_none_or(|old| old == run_id)
        {
            self.failures = 0;
            return;
        }
        let run = now.since(core::mem::replace(&mut self.restarted_at, now));
        (self.restarts, self.longest_run) = match self.restarts {
            1.. if run <= node_timeout * STABLE_TIMEOUTS => {
                (self.restarts.saturating_add(1), self.longest_run.max(run))
            }
            _ => (1, node_timeout),
        };
    }

    /// Drops the failures of a member that the cluster bus has flagged, so that it counts as healthy
    /// as soon as it returns.
    pub(super) const fn excuse_failures(&mut self) {
        (self.failures, self.unanswered) = (0, 0);
    }

    /// Returns whether the last check could not connect, although the cluster bus reaches the member.
    pub(super) const fn has_failures(&self) -> bool {
        self.failures > 0 && self.is_unreachable
    }

    const fn is_blocked(&self) -> bool {
        self.is_unreachable && self.failures >= FAILURES_MAX
    }

    /// Returns whether the member withholds its replies, as one with `appendfsync always` does while
    /// its disk hangs.
    pub(super) const fn withholds_replies(&self) -> bool {
        self.unanswered >= UNANSWERED_MAX
    }

    /// A crash loop has ended once a process has lasted twice as long as any before it.
    fn keeps_restarting(&self, now: Instant) -> bool {
        self.restarts >= RESTARTS_MAX && now.since(self.restarted_at) < self.longest_run * 2
    }

    /// Orders the defects: a blocked port, then restarts, which may have ended, and then withheld
    /// replies, which stop no shard.
    pub(super) fn severity(&self, now: Instant) -> u8 {
        match self.is_blocked() {
            true => 2,
            false => self.keeps_restarting(now).into(),
        }
    }

    /// Describes the member's defect.
    pub(super) fn defect(&self, now: Instant) -> Option<&'static str> {
        if self.keeps_restarting(now) {
            return Some("keeps restarting");
        }
        if self.withholds_replies() {
            return Some("answers no command");
        }
        self.is_blocked()
            .then_some("accepts no connections on its client port")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks twice per node timeout. A letter is a run ID, `-` no connection, `.` no reply and `?`
    /// an error. The result has `!` for each check that finds a defect.
    fn verdicts(checks: &str) -> String {
        let (mut symptoms, mut now) = (Symptoms::default(), Instant::ORIGIN);
        let verdict = |check| {
            let outcome = match check {
                "-" => Outcome::NoConnection,
                "." => Outcome::NoReply,
                "?" => Outcome::Error,
                id => Outcome::Reply(id),
            };
            now += Duration::from_secs(1);
            symptoms.record(now, outcome, Duration::from_secs(2));
            symptoms.defect(now).map_or(' ', |_| '!')
        };
        checks.split_inclusive(|_| true).map(verdict).collect()
    }

    #[test]
    fn blocked_port_is_a_defect_but_a_busy_node_is_not() {
        assert_eq!(verdicts("a.----a-"), "    !!  ");
        assert_eq!(verdicts("a........-a").trim(), "");
    }

    #[test]
    fn twelve_checks_without_a_reply_are_a_defect_until_the_next_reply() {
        assert_eq!(verdicts("a.............a"), "            !! ");
        assert_eq!(verdicts("a?????????????a").trim(), "");
    }

    #[test]
    fn third_restart_in_a_row_is_a_defect_until_a_process_lasts() {
        assert_eq!(verdicts("abbbcddddddd"), "     !!!!!! ");
        assert_eq!(verdicts(&format!("ab{}de", "c".repeat(25))).trim(), "");
    }
}
