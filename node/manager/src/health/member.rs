//! Turns the results of one member's health checks into delays.

use core::time::Duration;

use shoal_config::info_fields::LIMITS_ACTING_MS;
use shoal_observer::Info;
use shoal_slots::{Instant, NodeId};

use super::offsets::Offsets;
use super::window::{Cause, RESTART_DELAY, Timing, Window};

/// The number of round trips of a check on a new connection, with TLS and the login.
const LOGIN_ROUND_TRIPS: u32 = 6;
/// The factor by which a check can wait longer than a busy member reports. The member measures the
/// delay of a timer, and a request can wait for several rounds of other clients' commands.
const BUSY_FACTOR: u32 = 4;

/// The result of a health check.
#[derive(Clone, Copy, Debug)]
pub(super) enum Outcome<'a> {
    /// The reply to `INFO health`, which is empty from an earlier release.
    Reply(&'a Info),
    /// The member has replied with an error, such as `BUSY`.
    Error,
    /// The member has accepted the connection, but has not replied. After this time, its work no
    /// longer explains that.
    NoReply(Duration),
    NoConnection,
}

/// A check that is under way.
#[derive(Clone, Copy, Debug)]
pub(super) struct Check {
    pub(super) began: Instant,
    pub(super) opens_connection: bool,
}

/// The totals that one process has reported.
#[derive(Debug)]
struct Report {
    run_id: String,
    lost: Duration,
    busy: Duration,
}

impl Report {
    fn parse(info: &Info) -> Option<Self> {
        let millis = |name| info.number(name).map(Duration::from_millis);
        Some(Self {
            run_id: info.get("run_id")?.into(),
            lost: millis("health_lost_ms")?,
            busy: millis("health_busy_ms")?,
        })
    }
}

#[derive(Debug, Default)]
pub(super) struct Member {
    pub(super) window: Window,
    /// The time at which this node began to check the member.
    pub(super) since: Instant,
    pub(super) replied_at: Option<Instant>,
    /// The member's offsets since it has had its current `primary`.
    pub(super) offsets: Offsets,
    /// The member's count of changes, and the time of the last report in which it had changed.
    changes: Option<u64>,
    written_at: Option<Instant>,
    primary: Option<NodeId>,
    /// The time since which the member has had its current `primary`, or none.
    pub(super) role_since: Instant,
    /// Whether the last reply had no totals.
    pub(super) is_of_earlier_release: bool,
    pub(super) declines_failover: bool,
    pub(super) is_disk_failing: bool,
    /// The end of the last check.
    checked_at: Instant,
    report: Option<Report>,
    /// The time before which no delay counts.
    excused_at: Instant,
    /// The start of the first check that has had no reply, and the time up to which that is counted.
    unanswered: Option<(Instant, Instant)>,
    /// The fastest check. Distance is no fault.
    round_trip: Option<Duration>,
}

impl Member {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            since: now,
            role_since: now,
            checked_at: now,
            excused_at: now,
            ..Self::default()
        }
    }

    /// Returns whether the last check has had no reply.
    pub(super) const fn is_unanswered(&self) -> bool {
        self.unanswered.is_some()
    }

    /// Returns whether the member's recent checks have shown writes.
    pub(super) fn has_writes(&self, now: Instant, timing: &Timing) -> bool {
        (self.written_at).is_some_and(|at| now.since(at) <= timing.part * 2)
    }

    /// Returns whether this replica has received anything from its primary within `age`.
    pub(super) fn has_followed_within(&self, now: Instant, age: Duration) -> bool {
        match self.is_of_earlier_release {
            true => self.offsets.is_recent(now, age),
            false => self.offsets.has_changed_within(now, age),
        }
    }

    pub(super) fn is_writing_primary(&self, now: Instant, timing: &Timing) -> bool {
        self.primary.is_none() && self.has_writes(now, timing)
    }

    /// Forgets the offsets if the member has another primary, because they may be of another history.
    pub(super) fn set_primary(&mut self, now: Instant, primary: Option<NodeId>) {
        if core::mem::replace(&mut self.primary, primary) != primary {
            self.offsets = Offsets::default();
            (self.role_since, self.written_at) = (now, None);
        }
    }

    /// Drops the delays so far, so that the member counts as healthy as soon as it replies.
    pub(super) fn excuse(&mut self, now: Instant) {
        (self.window, self.unanswered) = (Window::default(), None);
        self.excused_at = now;
    }

    pub(super) fn record(
        &mut self,
        now: Instant,
        check: Check,
        outcome: Outcome<'_>,
        timing: &Timing,
    ) {
        self.window.forget_old(now, timing);
        let (since, counted) = self.unanswered.take().unwrap_or((check.began, check.began));
        let waited = now.since(counted);
        let checked_at = core::mem::replace(&mut self.checked_at, now);
        match outcome {
            Outcome::NoReply(patience) if now.since(since) < patience => {
                self.unanswered = Some((since, counted));
            }
            Outcome::NoReply(_) | Outcome::NoConnection => {
                self.window.add(now, Cause::Unreachable, waited);
                self.unanswered = Some((since, now));
            }
            Outcome::Error => {
                self.window.add(now, Cause::Busy, now.since(checked_at));
            }
            Outcome::Reply(info) => {
                let explained = self.record_totals(now, info).unwrap_or(waited);
                let fastest = waited.min(self.round_trip.unwrap_or(waited));
                // After a timeout, `waited` is no round trip, and can even be zero.
                if since == check.began {
                    self.round_trip = Some(fastest);
                }
                let trips = if check.opens_connection {
                    LOGIN_ROUND_TRIPS
                } else {
                    1
                };
                let delay = waited.saturating_sub(explained + fastest * trips);
                if delay > timing.good_time {
                    self.window.add(now, Cause::Unreachable, delay);
                }
                self.record_state(now, info, timing);
            }
        }
    }

    /// Adds the delays that the member reports, and returns their sum if it is known.
    fn record_totals(&mut self, now: Instant, info: &Info) -> Option<Duration> {
        let old = core::mem::replace(&mut self.report, Report::parse(info))?;
        let new = self.report.as_ref()?;
        let (lost, busy) = match new.run_id == old.run_id {
            true => (
                new.lost.saturating_sub(old.lost),
                new.busy.saturating_sub(old.busy),
            ),
            false => (new.lost.max(RESTART_DELAY), new.busy),
        };
        let counted = now.since(self.excused_at);
        self.window.add(now, Cause::Lost, lost.min(counted));
        self.window.add(now, Cause::Busy, busy.min(counted));
        Some(lost.saturating_add(busy.saturating_mul(BUSY_FACTOR)))
    }

    fn record_state(&mut self, now: Instant, info: &Info, timing: &Timing) {
        self.declines_failover = info.get("health_may_take_over") == Some("0");
        let limits = info.get(LIMITS_ACTING_MS).unwrap_or_default();
        self.is_disk_failing = Info::subfield(limits, "disk").is_some();
        let changes = core::mem::replace(&mut self.changes, info.number("health_changes"));
        if changes.is_some() && self.changes != changes {
            self.written_at = Some(now);
        }
        let is_earlier = self.report.is_none();
        if core::mem::replace(&mut self.is_of_earlier_release, is_earlier) != is_earlier {
            self.offsets = Offsets::default();
        }
        match info.number("health_offset") {
            Some(offset) => self.offsets.record(now, offset, timing.window()),
            // An earlier release reports no offset, and is assumed to follow its primary.
            None if is_earlier && self.primary.is_some() => {
                self.offsets.record(now, u64::MAX, timing.window());
            }
            None => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Records one reply per second with these offsets and counts of changes.
    fn checked(replies: &[(u64, u64)]) -> (Member, Instant, Timing) {
        let (mut now, timing) = (Instant::ORIGIN, Timing::new(Duration::from_secs(5)));
        let mut member = Member::new(now);
        for (offset, changes) in replies {
            now += Duration::from_secs(1);
            let info = Info::new(format!(
                "run_id:a\r\nhealth_lost_ms:0\r\nhealth_busy_ms:0\r\n\
                 health_changes:{changes}\r\nhealth_offset:{offset}\r\n"
            ));
            let check = Check {
                began: now,
                opens_connection: false,
            };
            member.record(now, check, Outcome::Reply(&info), &timing);
        }
        (member, now, timing)
    }

    #[test]
    fn replication_ping_is_no_write() {
        for (changes, has_writes) in [(7, false), (8, true)] {
            let (member, now, timing) = checked(&[(100, 7), (114, changes)]);
            assert_eq!(member.has_writes(now, &timing), has_writes);
        }
    }

    #[test]
    fn replica_that_only_answers_checks_does_not_follow_its_primary() {
        let (member, now, _) = checked(&[(100, 0), (114, 0), (114, 0), (114, 0)]);
        assert!(member.has_followed_within(now, Duration::from_secs(2)));
        assert!(!member.has_followed_within(now, Duration::from_secs(1)));
    }
}
