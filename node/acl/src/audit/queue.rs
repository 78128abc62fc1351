//! The lines of the audit log that wait for a writer.

use std::collections::BTreeMap;

use shoal_slots::UnixMillis;

use super::Event;

/// The size in bytes from which further lines are lost.
const QUEUED_MAX: usize = 4 * 1024 * 1024;
/// The period in milliseconds over which failed logins and denials are counted.
const PERIOD: i64 = 10_000;
/// The number of failures from one [`Source`] that get their own lines in one period.
const LINES_MAX: u64 = 10;
/// The number of sources that are told apart in one period.
const SOURCES_MAX: usize = 256;

/// The kind, command, user, client IP address and origin that failures have in common.
type Source = (
    &'static str,
    &'static str,
    Option<Vec<u8>>,
    String,
    Option<Vec<u8>>,
);

/// A bounded buffer of lines. It summarizes floods of failed logins and denials, which anyone could
/// otherwise use to push out other lines.
#[derive(Debug)]
pub struct Queue {
    node: String,
    lines: String,
    period_start: UnixMillis,
    /// The number of failures in this period, and the line that will summarize them.
    failures: BTreeMap<Source, (u64, Event)>,
    lost: u64,
    /// The lost lines that no line has reported yet.
    unreported: u64,
    /// The lost lines that the latest [`Self::take`] has reported.
    reported: u64,
}

impl Queue {
    /// Creates the queue of the server that each line calls `node`.
    #[must_use]
    pub fn new(node: &str) -> Self {
        Self {
            node: node.into(),
            lines: String::new(),
            period_start: UnixMillis(0),
            failures: BTreeMap::new(),
            lost: 0,
            unreported: 0,
            reported: 0,
        }
    }

    /// Adds the line of an event, unless it belongs to a flood or the queue is full.
    pub fn push(&mut self, now: UnixMillis, event: Event) {
        self.end_period_if_due(now);
        if !matches!(event.kind, "login-failed" | "denied") || self.count_failure(now, &event) {
            self.append(now, &event, None);
        }
    }

    /// Removes and returns all lines. Call this at least once per second, so that summaries appear.
    #[must_use]
    pub fn take(&mut self, now: UnixMillis) -> String {
        self.end_period_if_due(now);
        self.reported = core::mem::take(&mut self.unreported);
        if self.reported > 0 {
            let count = Some(self.reported);
            Event::new("lost", None, "").write(now.0, &self.node, count, &mut self.lines);
        }
        core::mem::take(&mut self.lines)
    }

    /// Adds the summaries of the current period early, because the server is stopping.
    pub fn summarize(&mut self, now: UnixMillis) {
        for (count, summary) in core::mem::take(&mut self.failures).into_values() {
            if count > LINES_MAX {
                self.append(now, &summary, Some(count - LINES_MAX));
            }
        }
    }

    /// Records that the last `count` lines of the latest [`Self::take`] could not be written.
    pub fn handle_unwritten(&mut self, count: u64) {
        if count > 0 {
            // The last line may be the report of earlier losses, which is no event.
            let reported = core::mem::take(&mut self.reported);
            let events = count - u64::from(reported > 0);
            self.lost += events;
            self.unreported += events + reported;
        }
    }

    /// Returns the number of lines that the queue had no room for, or that could not be written.
    #[must_use]
    pub const fn lost(&self) -> u64 {
        self.lost
    }

    /// Counts a failure, and returns whether it gets its own line.
    fn count_failure(&mut self, now: UnixMillis, event: &Event) -> bool {
        if self.failures.is_empty() {
            self.period_start = now;
        }
        let mut summary = event.clone();
        summary.names.clear();
        summary.db = None;
        let ip_len = event.client.rfind(':').unwrap_or(event.client.len());
        summary.client.truncate(ip_len);
        let source = |it: &Event| {
            let (user, origin) = (it.user.clone(), it.origin.clone());
            (it.kind, it.command, user, it.client.clone(), origin)
        };
        if self.failures.len() >= SOURCES_MAX && !self.failures.contains_key(&source(&summary)) {
            (summary.command, summary.user, summary.origin) = ("", None, None);
            summary.client.clear();
        }
        let (count, _) = self
            .failures
            .entry(source(&summary))
            .or_insert((0, summary));
        *count += 1;
        *count <= LINES_MAX
    }

    fn end_period_if_due(&mut self, now: UnixMillis) {
        // A clock that has stepped back ends the period too.
        if !(0..PERIOD).contains(&now.0.saturating_sub(self.period_start.0)) {
            self.summarize(now);
        }
    }

    fn append(&mut self, now: UnixMillis, event: &Event, count: Option<u64>) {
        if self.lines.len() < QUEUED_MAX {
            event.write(now.0, &self.node, count, &mut self.lines);
        } else {
            self.lost += 1;
            self.unreported += 1;
        }
    }
}
