//! Merges the reports of all nodes into one sequence of events.
//!
//! Reports come from `CLUSTER NODES` and `CLUSTER EVENTS`, repeatedly and out of order. The timeline
//! decides which of them change the [`Status`] of a node; each such change is an event.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use shoal_gossip::nodes_conf::NodeLine;
use shoal_slots::{NodeId, SLOT_COUNT, SlotSet};

use crate::message::{Event, Kind};
use crate::status::{Status, coverage_change};

/// So many nodes are named that miss another. In a large cluster all of them do.
const DOUBTERS_MAX: usize = 8;
/// For so many milliseconds a node that has not heard of a doubt yet does not end it.
const HEARSAY: u64 = 1000;

/// See the module.
#[derive(Debug, Default)]
pub(crate) struct Timeline {
    events: VecDeque<Event>,
    nodes: BTreeMap<NodeId, Record>,
    /// Since when some slots are not served, and how few were.
    outage: Option<(u64, usize)>,
    /// Something has happened, and not all is well yet.
    troubled: bool,
    /// Since when it is watched. Nodes also tell what happened before.
    began: u64,
}

/// The accepted reports about one node.
#[derive(Debug, Default)]
struct Record {
    status: Status,
    /// The nodes that flag it PFAIL.
    by: BTreeSet<NodeId>,
    /// The time of the latest PFAIL or FAIL report.
    since: u64,
    /// The time of its recovery, unless it was flagged again. Older reports are ignored.
    recovered: Option<u64>,
}

impl Timeline {
    /// The next event.
    pub(crate) fn poll(&mut self) -> Option<Event> {
        self.events.pop_front()
    }

    /// Something that has no state.
    pub(crate) fn tell(&mut self, at: u64, kind: Kind, nodes: &[NodeId], text: String) {
        self.events.push_back(Event::new(at, kind, nodes, text));
    }

    /// Changes the status of a node, and emits the resulting events.
    fn update(&mut self, at: u64, node: NodeId, change: impl FnOnce(&mut Status)) {
        let status = &mut self.nodes.entry(node).or_default().status;
        let before = *status;
        change(status);
        for kind in status.changes_since(before) {
            self.tell(at, kind, &[node], String::new());
            if kind != Kind::Recovered {
                self.trouble(at);
            }
        }
    }

    /// Records that `by` flags `node` PFAIL. Unlike other events, this one repeats per reporter.
    pub(crate) fn suspected(&mut self, at: u64, node: NodeId, by: NodeId) {
        let record = self.nodes.entry(node).or_default();
        // Nodes are asked one after the other: what led to the failure may come after the news of it.
        let late = record.status.failed && at >= record.since;
        if late || record.recovered.is_some_and(|recovered| at <= recovered) {
            return;
        }
        record.recovered = None;
        if record.by.len() < DOUBTERS_MAX && record.by.insert(by) {
            record.status.suspected = true;
            record.since = record.since.max(at);
            let mut event = Event::new(at, Kind::Suspected, [node], "");
            event.by = vec![by.to_string()];
            self.events.push_back(event);
            self.trouble(at);
        }
    }

    /// A majority has said that a node failed.
    pub(crate) fn failed(&mut self, at: u64, node: NodeId) {
        let record = self.nodes.entry(node).or_default();
        if !record.status.failed && record.recovered.is_none_or(|recovered| at > recovered) {
            (record.since, record.recovered) = (at, None);
            self.update(at, node, |status| status.failed = true);
        }
    }

    /// A node is trusted again.
    pub(crate) fn recovered(&mut self, at: u64, node: NodeId) {
        if let Some(record) = self.nodes.get_mut(&node)
            && record.status.is_flagged()
        {
            record.by.clear();
            (record.since, record.recovered) = (0, Some(at));
            self.update(at, node, |it| (it.suspected, it.failed) = (false, false));
        }
    }

    /// `by` does not miss a node.
    pub(crate) fn trusted(&mut self, at: u64, node: NodeId, by: NodeId) {
        let Some(record) = self.nodes.get_mut(&node) else {
            return;
        };
        record.by.remove(&by);
        let alone = record.status.failed || record.by.is_empty();
        if alone && at > record.since.saturating_add(HEARSAY) {
            self.recovered(at, node);
        }
    }

    /// What this node thinks is not known any more.
    pub(crate) fn disregard(&mut self, by: NodeId) {
        for record in self.nodes.values_mut() {
            record.by.remove(&by);
        }
    }

    /// A node has taken slots, and had none.
    pub(crate) fn promoted(&mut self, at: u64, node: NodeId) {
        if at < self.began {
            // The first view may already show the result of this promotion.
            self.nodes.entry(node).or_default().status.owns_slots = false;
        }
        self.update(at, node, |status| status.owns_slots = true);
    }

    /// Takes over what is so already when the observer comes.
    pub(crate) fn begin(&mut self, at: u64, view: &BTreeMap<NodeId, NodeLine>) {
        self.began = at;
        for (id, line) in view {
            let status = Status::from(line);
            self.nodes.entry(*id).or_default().status = status;
            self.troubled |= status.is_flagged();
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
            let reported = Status::from(line);
            if reported.failed {
                self.failed(at, *id);
            } else if reported.suspected {
                self.suspected(at, *id, by);
            } else {
                self.trusted(at, *id, by);
            }
            if reported.owns_slots {
                self.promoted(at, *id);
            }
        }
        for id in before.keys() {
            // A node that has just reported its election has no slots in either view.
            if owns(before, id) && !owns(after, id) {
                self.update(at, *id, |status| status.owns_slots = false);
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

    /// Records the served slots. During an outage, only a new minimum and the end are events.
    pub(crate) fn served(&mut self, at: u64, slots: &SlotSet) {
        let (since, fewest) = self.outage.unwrap_or((at, usize::from(SLOT_COUNT)));
        match coverage_change(fewest, slots.len()) {
            Some(Kind::Served) => {
                self.outage = None;
                self.tell(at, Kind::Served, &[], at.saturating_sub(since).to_string());
            }
            Some(kind) if slots.len() < fewest => {
                self.outage = Some((since, slots.len()));
                self.tell(at, kind, &[], slots.len().to_string());
                self.troubled = true;
            }
            _ => {}
        }
    }

    /// Whether all is well now; told if it was not.
    pub(crate) fn well(&mut self, at: u64, well: bool) {
        let flagged = self.nodes.values().any(|node| node.status.is_flagged());
        if self.troubled && well && !flagged && self.outage.is_none() {
            self.troubled = false;
            self.tell(at, Kind::Well, &[], String::new());
        }
    }

    /// A node is no member any more.
    pub(crate) fn forget(&mut self, node: NodeId) {
        self.disregard(node);
        self.nodes.remove(&node);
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
