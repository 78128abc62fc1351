//! The history of failure and failover events for `CLUSTER EVENTS`.
//!
//! The server log has the same events as text. This structured form lets tools merge the events of
//! all nodes into a timeline, from the first PFAIL to the promotion.

use std::collections::{BTreeSet, VecDeque};

use shoal_coordinator::Notice;
use shoal_gossip::Gossip;
use shoal_resp::ReplyWriter;
use shoal_slots::{NodeId, Now, UnixMillis};

const EVENTS_MAX: usize = 200;

/// The most recent failure and failover events, oldest first, for `CLUSTER EVENTS`.
#[derive(Debug, Default)]
pub(super) struct EventHistory {
    events: VecDeque<Event>,
    /// The nodes that were flagged PFAIL at the last check.
    suspected: BTreeSet<NodeId>,
}

#[derive(Debug)]
struct Event {
    /// A strictly increasing ID, based on Unix microseconds so that it also grows across restarts.
    id: u64,
    at: UnixMillis,
    kind: Kind,
}

#[derive(Debug)]
enum Kind {
    /// The node was flagged PFAIL.
    Suspected(NodeId),
    /// The node's PFAIL flag was cleared.
    Unsuspected(NodeId),
    Notice(Notice),
}

impl EventHistory {
    /// Adds a notice (a log event of the coordinator) to the history if it concerns a failure or a
    /// failover.
    pub(super) fn record(&mut self, now: Now, notice: &Notice) {
        let relevant = match notice {
            Notice::Membership(_) | Notice::OwnIdSeen { .. } | Notice::ElectionScheduled => false,
            // Do not record a won election. The `TookOver` notice that follows it already records
            // the promotion.
            Notice::Elected { .. } => false,
            _ => true,
        };
        if relevant {
            self.push(now, Kind::Notice(notice.clone()));
        }
    }

    /// Records the changes of PFAIL flags since the last call.
    pub(super) fn record_suspects(&mut self, now: Now, gossip: &Gossip) {
        let suspected: BTreeSet<NodeId> = gossip.suspected_ids().copied().collect();
        let before = core::mem::replace(&mut self.suspected, suspected.clone());
        for node in suspected.difference(&before) {
            self.push(now, Kind::Suspected(*node));
        }
        for node in before.difference(&suspected) {
            // Record only nodes that are reachable again. A node that went from PFAIL to FAIL is
            // recorded through the `NodeFailed` notice instead.
            if gossip.node(node).is_some_and(|peer| peer.is_alive()) {
                self.push(now, Kind::Unsuspected(*node));
            }
        }
    }

    fn push(&mut self, now: Now, kind: Kind) {
        let last = self.events.back().map_or(0, |event| event.id);
        self.events.push_back(Event {
            id: now.unix_micros.max(last + 1),
            at: now.unix(),
            kind,
        });
        if self.events.len() > EVENTS_MAX {
            self.events.pop_front();
        }
    }

    /// Writes the reply to `CLUSTER EVENTS`: an array of the events whose ID is greater than
    /// `since`. Each event is `[id, milliseconds, name, [node, …], text]`.
    pub(super) fn write_reply(&self, since: u64, out: &mut ReplyWriter<'_>) {
        let first = self.events.partition_point(|event| event.id <= since);
        out.array(self.events.len() - first);
        for event in self.events.iter().skip(first) {
            event.write(out);
        }
    }
}

impl Event {
    fn write(&self, out: &mut ReplyWriter<'_>) {
        let text = |notice: &Notice| notice.to_string();
        let (name, node, text) = match &self.kind {
            Kind::Suspected(node) => ("suspected", Some(node), String::new()),
            Kind::Unsuspected(node) => ("trusted", Some(node), String::new()),
            Kind::Notice(notice) => match notice {
                Notice::NodeFailed(node) => ("failed", Some(node), String::new()),
                Notice::NodeRecovered(node) => ("recovered", Some(node), String::new()),
                Notice::VotesRequested { .. } => ("stands", None, text(notice)),
                Notice::Voted { to, .. } => ("voted", Some(to), text(notice)),
                Notice::VoteDenied { to, .. } => ("denied", Some(to), text(notice)),
                Notice::TookOver { .. } => ("promoted", None, text(notice)),
                _ => ("noted", None, text(notice)),
            },
        };
        out.array(5);
        out.integer(i64::try_from(self.id).unwrap_or(i64::MAX));
        out.integer(self.at.0);
        out.bulk(name.as_bytes());
        out.array(usize::from(node.is_some()));
        if let Some(node) = node {
            out.bulk(node.as_bytes());
        }
        out.bulk(text.as_bytes());
    }
}

#[cfg(test)]
mod tests {
    use shoal_resp::Version;
    use shoal_slots::{ClusterState, Instant};

    use super::*;

    fn at(micros: u64) -> Now {
        Now {
            instant: Instant::from_micros(micros),
            unix_micros: micros,
        }
    }

    /// Returns the number of events after ID `since`.
    fn count(history: &EventHistory, since: u64) -> usize {
        let mut reply = Vec::new();
        history.write_reply(since, &mut ReplyWriter::new(&mut reply, Version::Resp2));
        let text = String::from_utf8(reply).unwrap();
        let count = text.strip_prefix('*').unwrap().split('\r').next().unwrap();
        count.parse().unwrap()
    }

    #[test]
    fn history_returns_events_after_given_id_and_keeps_at_most_200() {
        let mut history = EventHistory::default();
        let notice = Notice::StateChanged(ClusterState::Fail);
        history.record(at(5_000), &notice);
        history.record(at(5_000), &notice);
        assert_eq!([0, 5_000, 5_001].map(|id| count(&history, id)), [2, 1, 0]);
        for later in 0..1_000 {
            history.record(at(6_000 + later), &notice);
        }
        assert_eq!(count(&history, 0), EVENTS_MAX);
        assert_eq!(count(&history, 6_998), 1);
    }
}
