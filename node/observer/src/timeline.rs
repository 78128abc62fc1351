//! What happened, told once each, whatever tells it: a view of the cluster that has changed, or a node that keeps a record.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use shoal_gossip::nodes_conf::NodeLine;
use shoal_gossip::wire::NodeFlags;
use shoal_slots::{NodeId, SLOT_COUNT, SlotSet};

use crate::member::is;
use crate::message::{Event, Kind};

/// So many nodes are named that miss another. In a large cluster all of them do.
const DOUBTERS_MAX: usize = 8;
/// For so many milliseconds a node that has not heard of a doubt yet does not end it.
const HEARSAY: u64 = 1000;

/// See the module.
#[derive(Debug, Default)]
pub(crate) struct Timeline {
    events: VecDeque<Event>,
    doubts: BTreeMap<NodeId, Doubt>,
    owners: BTreeSet<NodeId>,
    /// Since when some slots are not served, and how few were.
    outage: Option<(u64, usize)>,
    /// Something has happened, and not all is well yet.
    troubled: bool,
    /// Since when it is watched. Nodes also tell what happened before.
    began: u64,
}

/// What is held against a node.
#[derive(Debug, Default)]
struct Doubt {
    by: BTreeSet<NodeId>,
    failed: bool,
    /// When the last of this was told.
    since: u64,
    /// When it ended. What is told late about the time before is no news.
    over: Option<u64>,
}

impl Timeline {
    /// The next event.
    pub(crate) fn poll(&mut self) -> Option<Event> {
        self.events.pop_front()
    }

    /// Something that has no state.
    pub(crate) fn tell(&mut self, at: u64, kind: Kind, nodes: &[NodeId], text: String) {
        self.events.push_back(event(at, kind, nodes, text));
    }

    /// `by` misses a node.
    pub(crate) fn suspected(&mut self, at: u64, node: NodeId, by: NodeId) {
        let doubt = self.doubts.entry(node).or_default();
        // Nodes are asked one after the other: what led to the failure may come after the news of it.
        let late = doubt.failed && at >= doubt.since;
        if late || doubt.over.is_some_and(|over| at <= over) {
            return;
        }
        if doubt.over.take().is_some() {
            doubt.by.clear();
        }
        if doubt.by.len() < DOUBTERS_MAX && doubt.by.insert(by) {
            doubt.since = doubt.since.max(at);
            let mut event = event(at, Kind::Suspected, &[node], String::new());
            event.by = vec![by.to_string()];
            self.events.push_back(event);
            self.trouble(at);
        }
    }

    /// A majority has said that a node failed.
    pub(crate) fn failed(&mut self, at: u64, node: NodeId) {
        let doubt = self.doubts.entry(node).or_default();
        if !doubt.failed && doubt.over.is_none_or(|over| at > over) {
            doubt.failed = true;
            doubt.since = at;
            doubt.over = None;
            self.tell(at, Kind::Failed, &[node], String::new());
            self.trouble(at);
        }
    }

    /// A node is trusted again.
    pub(crate) fn recovered(&mut self, at: u64, node: NodeId) {
        let Some(doubt) = self.doubts.get_mut(&node) else {
            return;
        };
        if doubt.over.is_none() {
            *doubt = Doubt {
                over: Some(at),
                ..Doubt::default()
            };
            self.tell(at, Kind::Recovered, &[node], String::new());
        }
    }

    /// `by` does not miss a node.
    pub(crate) fn trusted(&mut self, at: u64, node: NodeId, by: NodeId) {
        let Some(doubt) = self.doubts.get_mut(&node) else {
            return;
        };
        doubt.by.remove(&by);
        let alone = doubt.failed || doubt.by.is_empty();
        if alone && at > doubt.since.saturating_add(HEARSAY) {
            self.recovered(at, node);
        }
    }

    /// What this node thinks is not known any more.
    pub(crate) fn disregard(&mut self, by: NodeId) {
        for doubt in self.doubts.values_mut() {
            doubt.by.remove(&by);
        }
    }

    /// A node has taken slots, and had none.
    pub(crate) fn promoted(&mut self, at: u64, node: NodeId) {
        if self.owners.insert(node) || at < self.began {
            self.tell(at, Kind::Promoted, &[node], String::new());
            self.trouble(at);
        }
    }

    /// Takes over what is so already when the observer comes.
    pub(crate) fn begin(&mut self, at: u64, view: &BTreeMap<NodeId, NodeLine>) {
        self.began = at;
        for (id, line) in view {
            let failed = is(line, NodeFlags::FAIL);
            if failed || is(line, NodeFlags::PFAIL) {
                let doubt = self.doubts.entry(*id).or_default();
                doubt.failed = failed;
                self.troubled = true;
            }
            if !line.slots.is_empty() {
                self.owners.insert(*id);
            }
        }
    }

    /// `by` sees the cluster otherwise than it was seen before.
    pub(crate) fn compare(
        &mut self,
        at: u64,
        by: NodeId,
        before: &BTreeMap<NodeId, NodeLine>,
        after: &BTreeMap<NodeId, NodeLine>,
    ) {
        for (id, line) in after {
            if is(line, NodeFlags::FAIL) {
                self.failed(at, *id);
            } else if is(line, NodeFlags::PFAIL) {
                self.suspected(at, *id, by);
            } else {
                self.trusted(at, *id, by);
            }
            if !line.slots.is_empty() {
                self.promoted(at, *id);
            }
        }
        let replaced: Vec<NodeId> = self.owners.iter().copied().collect();
        for id in replaced {
            // One that has just told of its election is not in the view yet.
            if owns(before, &id) && !owns(after, &id) {
                self.owners.remove(&id);
                self.tell(at, Kind::Replaced, &[id], String::new());
                self.troubled = true;
            }
        }
        for (from, old) in before {
            if after.get(from).is_some_and(|line| line.slots == old.slots) {
                continue;
            }
            for (to, new) in after.iter().filter(|(to, _)| *to != from) {
                // A replica that takes the place of its primary was told of.
                let heir = !owns(before, to) && !owns(after, from);
                let slots = old.slots.intersection(&new.slots);
                if !heir && !slots.is_empty() {
                    self.tell(at, Kind::Moved, &[*from, *to], slots.to_string());
                }
            }
        }
    }

    /// So many slots are served now.
    pub(crate) fn served(&mut self, at: u64, slots: &SlotSet) {
        let (served, all) = (slots.len(), usize::from(SLOT_COUNT));
        match self.outage {
            None if served < all => {
                self.outage = Some((at, served));
                self.tell(at, Kind::Unserved, &[], served.to_string());
                self.troubled = true;
            }
            Some((since, fewest)) if served < fewest => {
                self.outage = Some((since, served));
                self.tell(at, Kind::Unserved, &[], served.to_string());
            }
            Some((since, _)) if served == all => {
                self.outage = None;
                let took = at.saturating_sub(since);
                self.tell(at, Kind::Served, &[], took.to_string());
            }
            _ => {}
        }
    }

    /// Whether all is well now; told if it was not.
    pub(crate) fn well(&mut self, at: u64, well: bool) {
        let doubted = self.doubts.values().any(|doubt| doubt.over.is_none());
        if self.troubled && well && !doubted && self.outage.is_none() {
            self.troubled = false;
            self.tell(at, Kind::Well, &[], String::new());
        }
    }

    /// A node is no member any more.
    pub(crate) fn forget(&mut self, node: NodeId) {
        self.disregard(node);
        self.doubts.remove(&node);
        self.owners.remove(&node);
    }

    /// All will have to be well again, unless it was over before the observer looked.
    const fn trouble(&mut self, at: u64) {
        self.troubled |= at >= self.began;
    }

    /// Whether something is going on.
    pub(crate) const fn is_troubled(&self) -> bool {
        self.troubled
    }
}

fn owns(view: &BTreeMap<NodeId, NodeLine>, id: &NodeId) -> bool {
    view.get(id).is_some_and(|line| !line.slots.is_empty())
}

fn event(at: u64, kind: Kind, nodes: &[NodeId], text: String) -> Event {
    Event {
        at,
        kind,
        nodes: nodes.iter().map(ToString::to_string).collect(),
        by: Vec::new(),
        text,
    }
}
