//! What this node saw and did when others failed: `CLUSTER EVENTS`.
//!
//! The log says the same in sentences. This is for programs that put the words of all nodes together, so that a failover can be read
//! from the first doubt to the new primary.

use std::collections::{BTreeSet, VecDeque};

use shoal_coordinator::Notice;
use shoal_gossip::Gossip;
use shoal_resp::ReplyWriter;
use shoal_slots::{NodeId, Now, UnixMillis};

/// So many events are remembered.
const EVENTS_MAX: usize = 200;

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Chronicle {
    events: VecDeque<Event>,
    /// Whom this node misses.
    doubted: BTreeSet<NodeId>,
}

#[derive(Debug)]
struct Event {
    /// Ids grow, also from one start of the process to the next.
    id: u64,
    at: UnixMillis,
    what: What,
}

#[derive(Debug)]
enum What {
    /// This node misses another.
    Suspected(NodeId),
    /// It does not any more.
    Trusted(NodeId),
    Notice(Notice),
}

impl Chronicle {
    /// Something that is worth a line in the log may be worth remembering.
    pub(super) fn note(&mut self, now: Now, notice: &Notice) {
        let remembered = match notice {
            Notice::Membership(_) | Notice::OwnIdSeen { .. } | Notice::ElectionScheduled => false,
            // That it was elected is said when it has the slots.
            Notice::Elected { .. } => false,
            _ => true,
        };
        if remembered {
            self.push(now, What::Notice(notice.clone()));
        }
    }

    /// Looks whom this node misses now.
    pub(super) fn look(&mut self, now: Now, gossip: &Gossip) {
        let doubted: BTreeSet<NodeId> = gossip.suspected_ids().copied().collect();
        let before = core::mem::replace(&mut self.doubted, doubted.clone());
        for node in doubted.difference(&before) {
            self.push(now, What::Suspected(*node));
        }
        for node in before.difference(&doubted) {
            // A majority may have confirmed it: then that was told.
            if gossip.node(node).is_some_and(|peer| peer.is_alive()) {
                self.push(now, What::Trusted(*node));
            }
        }
    }

    fn push(&mut self, now: Now, what: What) {
        let last = self.events.back().map_or(0, |event| event.id);
        self.events.push_back(Event {
            id: now.unix_micros.max(last + 1),
            at: now.unix(),
            what,
        });
        if self.events.len() > EVENTS_MAX {
            self.events.pop_front();
        }
    }

    /// Writes what came after an event: `[[id, milliseconds, name, [node, …], text], …]`.
    pub(super) fn show(&self, since: u64, out: &mut ReplyWriter<'_>) {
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
        let (name, node, text) = match &self.what {
            What::Suspected(node) => ("suspected", Some(node), String::new()),
            What::Trusted(node) => ("trusted", Some(node), String::new()),
            What::Notice(notice) => match notice {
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

    /// How many events there are after this one.
    fn count(chronicle: &Chronicle, since: u64) -> usize {
        let mut reply = Vec::new();
        chronicle.show(since, &mut ReplyWriter::new(&mut reply, Version::Resp2));
        let text = String::from_utf8(reply).unwrap();
        let count = text.strip_prefix('*').unwrap().split('\r').next().unwrap();
        count.parse().unwrap()
    }

    #[test]
    fn events_are_told_once_and_not_kept_for_ever() {
        let mut chronicle = Chronicle::default();
        let notice = Notice::StateChanged(ClusterState::Fail);
        chronicle.note(at(5_000), &notice);
        chronicle.note(at(5_000), &notice);
        assert_eq!([0, 5_000, 5_001].map(|id| count(&chronicle, id)), [2, 1, 0]);
        for later in 0..1_000 {
            chronicle.note(at(6_000 + later), &notice);
        }
        assert_eq!(count(&chronicle, 0), EVENTS_MAX);
        assert_eq!(count(&chronicle, 6_998), 1);
    }
}
