//! When a node is asked for what.

use core::time::Duration;

use shoal_slots::{Instant, NodeId};

use crate::member::micros;
use crate::question::Topic;

/// What is asked for again and again.
const TOPICS: [Topic; 9] = [
    Topic::Events(0),
    Topic::Nodes,
    Topic::State,
    Topic::Info,
    Topic::Settings,
    Topic::Slow,
    Topic::LargeRequests,
    Topic::LargeReplies,
    Topic::HotKeys,
];

/// A command that a node does not know, or that we may not use, is tried again after this time.
const REFUSED: Duration = Duration::from_secs(300);
/// What is due so soon is asked for with the rest.
const TOGETHER: Duration = Duration::from_millis(20);
/// When more is known of a node.
const SOON: Duration = Duration::from_millis(100);
const NEVER: Instant = Instant::from_micros(u64::MAX);

/// See the module.
#[derive(Clone, Debug)]
pub(crate) struct Agenda {
    due: [Instant; TOPICS.len()],
    /// Whether a question is on its way.
    asked: bool,
    /// Nothing is asked before, since the node does not answer.
    not_before: Instant,
    /// What is asked once, as soon as possible.
    pub(crate) extra: Vec<Topic>,
    /// Whether the cluster is seen through its eyes.
    pub(crate) speaks: bool,
    /// The last event of its that is known.
    pub(crate) last_event: u64,
    /// Nodes of a shard are asked together, so that their offsets can be compared; shards one after the other.
    phase: Duration,
}

impl Agenda {
    pub(crate) fn new(now: Instant) -> Self {
        Self {
            due: [now; TOPICS.len()],
            asked: false,
            not_before: now,
            extra: Vec::new(),
            speaks: false,
            last_event: 0,
            phase: Duration::ZERO,
        }
    }

    /// Which shard the node belongs to.
    pub(crate) fn follow(&mut self, primary: NodeId) {
        let [a, b, ..] = *primary.as_bytes();
        // Two digits make one of 256 moments of a second.
        let digit = |byte: u8| char::from(byte).to_digit(36).unwrap_or(0) % 16;
        self.phase = Duration::from_millis(u64::from(digit(a) * 16 + digit(b)) * 1000 / 256);
    }

    /// When there is something to ask.
    pub(crate) fn next(&self) -> Instant {
        let due = match self.extra.is_empty() {
            true => self.due.into_iter().fold(NEVER, Instant::min),
            false => self.not_before,
        };
        if self.asked {
            NEVER
        } else {
            due.max(self.not_before)
        }
    }

    /// What to ask for now, if anything; `server` says what runs there, once that is known.
    pub(crate) fn begin(&mut self, now: Instant, server: Option<&str>) -> Vec<Topic> {
        let mut topics = Vec::new();
        if now < self.next() {
            return topics;
        }
        for (topic, due) in TOPICS.into_iter().zip(&mut self.due) {
            if *due > now + TOGETHER {
                continue;
            }
            // As long as it is not known what runs there, it is only asked what all know.
            if !topic.is_known_by(server.unwrap_or("redis")) {
                *due = now + server.map_or(SOON, |_| REFUSED);
                continue;
            }
            topics.push(match topic {
                Topic::Events(_) => Topic::Events(self.last_event),
                topic => topic,
            });
        }
        topics.append(&mut self.extra);
        self.asked = !topics.is_empty();
        topics
    }

    /// It has answered.
    pub(crate) fn end(
        &mut self,
        now: Instant,
        asked: &[Topic],
        refused: &[Topic],
        attentive: bool,
    ) {
        self.asked = false;
        for (topic, due) in TOPICS.into_iter().zip(&mut self.due) {
            let is_it =
                |other: &Topic| core::mem::discriminant(other) == core::mem::discriminant(&topic);
            if refused.iter().any(is_it) {
                *due = now + REFUSED;
            } else if asked.iter().any(is_it) {
                let period = period(topic, self.speaks, attentive);
                // The next moment of its shard that is not too soon.
                let cycle = micros(period).max(1);
                let early = micros(self.phase) % cycle;
                let soon = (now + period / 2).as_micros().saturating_sub(early);
                *due = Instant::from_micros(soon.div_ceil(cycle).saturating_mul(cycle) + early);
            }
        }
    }

    /// It has not answered.
    pub(crate) fn fail(&mut self, now: Instant, attentive: bool) {
        self.asked = false;
        self.not_before = now + Duration::from_millis(if attentive { 250 } else { 2000 });
        // It may come back as another server.
        self.due = [self.not_before; TOPICS.len()];
        self.last_event = 0;
    }

    /// Everything that may have changed is asked for at once.
    pub(crate) fn hurry(&mut self, now: Instant) {
        self.not_before = now;
        for (topic, due) in TOPICS.into_iter().zip(&mut self.due) {
            if topic.is_light() {
                *due = now;
            }
        }
    }
}

/// How often it is worth asking.
fn period(topic: Topic, speaks: bool, attentive: bool) -> Duration {
    Duration::from_millis(match topic {
        Topic::Nodes | Topic::State if speaks && attentive => 100,
        Topic::Events(_) if attentive => 200,
        Topic::Nodes | Topic::State if speaks => 1000,
        Topic::Events(_) | Topic::Info => 1000,
        Topic::Settings => 60_000,
        _ => 10_000,
    })
}
