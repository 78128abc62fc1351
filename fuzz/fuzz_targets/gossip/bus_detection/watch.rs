//! The model of one peer's connection and timers.

use std::collections::BTreeMap;
use std::time::Duration;

use shoal_gossip::{Config, Instant, Liveness};

use super::harness::TICK;

#[derive(Clone)]
pub struct Watch {
    pub liveness: Liveness,
    /// When the unanswered ping was sent, or should have been.
    pub ping: Option<Instant>,
    pub pong: Instant,
    pub packet: Instant,
    /// When the outbound connection was requested.
    pub dialed: Option<Instant>,
    pub is_connected: bool,
    /// The failed connections since the last packet.
    pub failures: u32,
    /// The earliest and the latest time of the next attempt.
    pub redial: [Instant; 2],
    /// The times of the current run of refused connections.
    pub refusals: Vec<Instant>,
    pub reports: BTreeMap<usize, Instant>,
}

impl Watch {
    /// Returns the model of a peer that has just answered its first ping.
    pub fn new(now: Instant) -> Self {
        Self {
            liveness: Liveness::Alive,
            ping: None,
            pong: now,
            packet: now,
            dialed: Some(now),
            is_connected: true,
            failures: 0,
            redial: [now; 2],
            refusals: Vec::new(),
            reports: BTreeMap::new(),
        }
    }

    pub fn is_alive(&self) -> bool {
        self.liveness == Liveness::Alive
    }

    /// Returns for how long a pending ping has been followed by no packet at all.
    pub fn silence(&self, now: Instant) -> Duration {
        self.ping
            .map_or(Duration::ZERO, |ping| now.since(ping.max(self.packet)))
    }

    /// Returns for how long at least two connections have been refused, without any packet.
    pub fn refused_for(&self, now: Instant) -> Option<Duration> {
        (self.refusals.len() >= 2).then(|| now.since(self.refusals[0].max(self.packet)))
    }

    pub fn receive(&mut self, now: Instant) {
        (self.packet, self.failures, self.redial) = (now, 0, [now; 2]);
    }

    pub fn disconnect(&mut self) {
        (self.dialed, self.is_connected) = (None, false);
    }

    /// Delays the next attempt by half to all of a pause that doubles, up to a limit.
    pub fn back_off(&mut self, now: Instant, config: &Config) {
        let limit = config.node_timeout.checked_div(config.timing.redial_parts);
        let pause = (TICK * (1 << self.failures.min(8))).min(limit.unwrap_or_default());
        self.redial = [now + pause / 2, now + pause];
        self.failures += 1;
    }
}
