//! PINGs, keepalives, timeouts and the end of the backlog happen at exactly their times.

use shoal_replication::{CloseReason, PrimaryEvent, ReplicaStage};
use shoal_slots::Instant;

use super::basics::{at, earliest, later, ms};
use super::draw::Draw;
use super::model::{Model, Peer};

#[derive(Default)]
pub struct Timers {
    /// The start of the current PING period.
    period: Option<Instant>,
    /// The next of the checks that run once a second.
    tick: Option<Instant>,
    idle_since: Option<Instant>,
    /// The time at which the snapshot was due that has been requested since the last tick.
    pub asked: Option<Instant>,
}

impl Timers {
    pub fn start(&mut self, now: Instant) {
        self.period.get_or_insert(now + ms(500));
        self.tick.get_or_insert(now + ms(1000));
        self.idle_since = None;
    }
}

impl Model {
    pub fn restart_idle_time(&mut self) {
        let has_own_backlog = !self.stream.is_following && self.stream.backlog.is_some();
        self.timers.idle_since = (has_own_backlog && !self.has_replicas()).then_some(self.now);
    }

    fn may_ping(&self) -> bool {
        self.stream.may_insert() && self.has_replicas()
    }

    fn expiry(&self) -> Option<Instant> {
        let (ttl, stream) = (self.config.backlog_ttl, &self.stream);
        let is_kept = ttl.is_zero() || stream.keeps_backlog || stream.is_following;
        Some(self.timers.idle_since.filter(|_| !is_kept)? + ttl)
    }

    pub fn deadline(&self) -> Option<Instant> {
        let ping = self
            .timers
            .period
            .filter(|_| self.may_ping())
            .map(|it| it + self.config.ping_period);
        let snapshot = self
            .plan()
            .map(|it| it.0)
            .filter(|it| self.timers.asked != Some(*it));
        earliest(&[ping, snapshot, self.timers.tick, self.expiry()])
    }

    pub fn wait(&mut self, draw: &mut Draw) {
        let silence = self
            .peers
            .values()
            .map(|it| it.heard + self.config.timeout)
            .min();
        let (period, silence) = (
            self.config.ping_period,
            silence.filter(|it| *it - self.now < ms(3000)),
        );
        let late_ping = self
            .timers
            .period
            .map(|it| it + period * 2)
            .filter(|_| draw.one_in(3));
        let deadlines = [
            self.deadline(),
            self.deadline(),
            self.timers.tick,
            silence,
            late_ping,
        ];
        self.now = later(draw, self.now, &deadlines);
        self.primary.handle_timeout(at(self.now));

        let now = self.now;
        if let Some(due) = self
            .timers
            .period
            .map(|it| it + period)
            .filter(|it| *it <= now)
        {
            self.stream.append(self.may_ping(), "ping");
            self.timers.period = Some(if now < due + period { due } else { now });
        }
        if self.timers.tick.is_some_and(|it| it <= now) {
            self.tick();
        }
        self.ask_for_snapshot();
        if self.expiry().is_some_and(|it| it <= now) {
            (self.stream.replid, self.stream.previous) = (self.fresh_replid(), None);
            (self.stream.backlog, self.timers.idle_since) = (None, None);
            self.events.push(PrimaryEvent::HistoryDropped);
        }
    }

    fn tick(&mut self) {
        use ReplicaStage::{Online, Receiving, WaitingForAck, WaitingForSnapshot};
        let (now, timeout) = (self.now, self.config.timeout);
        (self.timers.tick, self.timers.asked) = (Some(now + ms(1000)), None);
        let is_silent = |it: &Peer| it.heard + timeout < now;
        let keys = self
            .keys(|it| is_silent(it) && !it.is_legacy && (it.is(Online) || it.is(WaitingForAck)));
        self.close(keys, CloseReason::Timeout);
        let keys = self.keys(|it| is_silent(it) && it.is(Receiving) && !it.queue.is_empty());
        self.close(keys, CloseReason::PayloadTimeout);
        if !self
            .keys(|it| it.options.identity().is_some() && !it.is(Online))
            .is_empty()
        {
            let keys = self.keys(|it| self.is_withheld(it) && it.since + ms(1000) <= now);
            self.close(keys, CloseReason::SnapshotFailed);
        }
        let lacks_header = self.snapshot.is_some_and(|it| !it.has_header);
        let keys = self.keys(|it| it.is(WaitingForSnapshot) || lacks_header && it.awaits_chunks());
        self.send(&keys, b"\n");
        if !self.has_replicas() {
            (self.timers.tick, self.timers.period) = (None, None);
            if self.timers.idle_since.is_none() {
                self.restart_idle_time();
            }
        }
    }
}
