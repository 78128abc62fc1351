//! Merges the reports of all nodes into one sequence of events.
//!
//! Reports come from `CLUSTER NODES` and `CLUSTER EVENTS`, repeatedly and out of order. The
//! timeline decides which of them change the [`Status`] of a node; each such change is an event.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use shoal_gossip::nodes_conf::NodeLine;
use shoal_slots::{NodeId, SLOT_COUNT, SlotSet};

use crate::message::{Event, Kind};
use crate::status::{Status, coverage_change};

/// Maximum number of peers that are recorded as flagging one node PFAIL. Each recorded peer
/// produces an event, and in a large cluster every peer would flag a failed node.
const REPORTERS_MAX: usize = 8;
/// Minimum time in milliseconds from a node's latest PFAIL or FAIL report until the node can count
/// as recovered. The flag takes time to spread through the cluster. During this time, a peer
/// without the flag may simply not have received it yet.
const RECOVERY_DELAY_MS: u64 = 1000;

/// A queue of deduplicated cluster events, and the per-node state that is used to recognize
/// duplicates.
#[derive(Debug, Default)]
pub(crate) struct Timeline {
    events: VecDeque<Event>,
    nodes: BTreeMap<NodeId, Record>,
    /// The current outage, or `None` if all slots are served. The first value is the start time in
    /// Unix milliseconds. The second is the lowest number of served slots during the outage.
    outage: Option<(u64, usize)>,
    /// Whether a failure, failover or outage has occurred since the cluster was last reported
    /// healthy with a `Kind::Well` event.
    disrupted: bool,
    /// When observation began, in Unix milliseconds. `CLUSTER EVENTS` can also return events from
    /// before this time.
    began: u64,
}

/// The current status of one node, and the failure reports that led to that status.
#[derive(Debug, Default)]
struct Record {
    status: Status,
    /// The peers that currently flag this node PFAIL.
    by: BTreeSet<NodeId>,
    /// The time of the latest PFAIL or FAIL report.
    since: u64,
    /// When the node's PFAIL and FAIL flags were cleared. Failure reports from before this time are
    /// stale and are ignored. Reset to `None` when the node is flagged again.
    recovered: Option<u64>,
}

impl Timeline {
    pub(crate) fn poll(&mut self) -> Option<Event> {
        self.events.pop_front()
    }

    /// Queues an event without changing any node's status.
    pub(crate) fn emit(&mut self, at: u64, kind: Kind, nodes: &[NodeId], text: String) {
        self.events.push_back(Event::new(at, kind, nodes, text));
    }

    /// Changes the status of a node, and emits the resulting events.
    fn update(&mut self, at: u64, node: NodeId, change: impl FnOnce(&mut Status)) {
        let status = &mut self.nodes.entry(node).or_default().status;
        let before = *status;
        change(status);
        for kind in status.changes_since(before) {
            self.emit(at, kind, &[node], String::new());
            if kind != Kind::Recovered {
                self.mark_disrupted(at);
            }
        }
    }

    /// Records that node `by` flags `node` PFAIL. Unlike other status changes, this emits a
    /// separate event for each peer that reports it.
    pub(crate) fn suspected(&mut self, at: u64, node: NodeId, by: NodeId) {
        let record = self.nodes.entry(node).or_default();
        // Ignore a PFAIL report that is dated after the node was marked FAIL, or before it
        // recovered. A report that is dated before the FAIL still counts. It can arrive after the
        // FAIL, because nodes are polled one after another.
        let late = record.status.failed && at >= record.since;
        if late || record.recovered.is_some_and(|recovered| at <= recovered) {
            return;
        }
        record.recovered = None;
        if record.by.len() < REPORTERS_MAX && record.by.insert(by) {
            record.status.suspected = true;
            record.since = record.since.max(at);
            let mut event = Event::new(at, Kind::Suspected, [node], "");
            event.by = vec![by.to_string()];
            self.events.push_back(event);
            self.mark_disrupted(at);
        }
    }

    pub(crate) fn failed(&mut self, at: u64, node: NodeId) {
        let record = self.nodes.entry(node).or_default();
        if !record.status.failed && record.recovered.is_none_or(|recovered| at > recovered) {
            (record.since, record.recovered) = (at, None);
            self.update(at, node, |status| status.failed = true);
        }
    }

    /// Records that a node's PFAIL and FAIL flags were cleared.
    pub(crate) fn recovered(&mut self, at: u64, node: NodeId) {
        if let Some(record) = self.nodes.get_mut(&node)
            && record.status.is_flagged()
        {
            record.by.clear();
            (record.since, record.recovered) = (0, Some(at));
            self.update(at, node, |it| (it.suspected, it.failed) = (false, false));
        }
    }

    /// Records that node `by` considers `node` healthy, that is, flags it neither PFAIL nor FAIL.
    ///
    /// A node that is marked FAIL recovers with the first such report. A node that is only PFAIL
    /// recovers when no peer suspects it any more. In both cases, [`RECOVERY_DELAY_MS`] must have
    /// passed since the latest PFAIL or FAIL report.
    pub(crate) fn trusted(&mut self, at: u64, node: NodeId, by: NodeId) {
        let Some(record) = self.nodes.get_mut(&node) else {
            return;
        };
        record.by.remove(&by);
        let alone = record.status.failed || record.by.is_empty();
        if alone && at > record.since.saturating_add(RECOVERY_DELAY_MS) {
            self.recovered(at, node);
        }
    }

    /// Discards all PFAIL reports made by node `by`. Called when the observer stops taking the
    /// cluster's topology from that node's `CLUSTER NODES` reply.
    pub(crate) fn disregard(&mut self, by: NodeId) {
        for record in self.nodes.values_mut() {
            record.by.remove(&by);
        }
    }

    /// Records that a node owns slots. Emits a promotion event if the node owned none before.
    pub(crate) fn promoted(&mut self, at: u64, node: NodeId) {
        if at < self.began {
            // `update` emits an event only if the status changes. This promotion happened before
            // observation began, so the node may already be recorded as a slot owner. Clear the
            // flag first to get the event.
            self.nodes.entry(node).or_default().status.owns_slots = false;
        }
        self.update(at, node, |status| status.owns_slots = true);
    }

    /// Initializes the status of each node from the first `CLUSTER NODES` reply, without emitting
    /// events.
    pub(crate) fn begin(&mut self, at: u64, view: &BTreeMap<NodeId, NodeLine>) {
        self.began = at;
        for (id, line) in view {
            let status = Status::from(line);
            self.nodes.entry(*id).or_default().status = status;
            self.disrupted |= status.is_flagged();
        }
    }

    /// Compares two consecutive `CLUSTER NODES` replies and emits an event for each change. `after`
    /// is the newer reply, and comes from node `by`.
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
            let was_primary = before.get(id).is_some_and(|old| old.primary.is_none());
            let has_imported = |(source, old): (&NodeId, &NodeLine)| {
                owns(after, source) && old.slots.intersects(&line.slots)
            };
            let has_first_slots = reported.owns_slots && !owns(before, id);
            if has_first_slots && was_primary && before.iter().any(has_imported) {
                // A new shard has received slots by migration, which is not a promotion.
                self.nodes.entry(*id).or_default().status.owns_slots = true;
            } else if reported.owns_slots {
                self.promoted(at, *id);
            }
        }
        for id in before.keys() {
            // Check `before` too, to avoid a false report that a newly promoted replica lost its
            // slots. The observer may learn of the promotion from `CLUSTER EVENTS` while both
            // `CLUSTER NODES` replies still show the replica without slots.
            if owns(before, id) && !owns(after, id) {
                self.update(at, *id, |status| status.owns_slots = false);
            }
        }
        for (from, old) in before {
            if after.get(from).is_some_and(|line| line.slots == old.slots) {
                continue;
            }
            for (to, new) in after.iter().filter(|(to, _)| *to != from) {
                // Slots also change their owner in a failover. That case was already reported as a
                // promotion, so do not report it again as a slot migration.
                let is_failover = !owns(before, to) && !owns(after, from);
                let slots = old.slots.intersection(&new.slots);
                if !is_failover && !slots.is_empty() {
                    self.emit(at, Kind::Moved, &[*from, *to], slots.to_string());
                }
            }
        }
    }

    /// Records which slots are currently served. Emits an event when an outage begins, when the
    /// number of served slots reaches a new low during the outage, and when the outage ends.
    pub(crate) fn served(&mut self, at: u64, slots: &SlotSet) {
        let (since, fewest) = self.outage.unwrap_or((at, usize::from(SLOT_COUNT)));
        match coverage_change(fewest, slots.len()) {
            Some(Kind::Served) => {
                self.outage = None;
                self.emit(at, Kind::Served, &[], at.saturating_sub(since).to_string());
            }
            Some(kind) if slots.len() < fewest => {
                self.outage = Some((since, slots.len()));
                self.emit(at, kind, &[], slots.len().to_string());
                self.disrupted = true;
            }
            _ => {}
        }
    }

    /// Emits `Kind::Well` if the cluster is healthy again after a disruption.
    pub(crate) fn report_if_healthy(&mut self, at: u64, is_healthy: bool) {
        let flagged = self.nodes.values().any(|node| node.status.is_flagged());
        if self.disrupted && is_healthy && !flagged && self.outage.is_none() {
            self.disrupted = false;
            self.emit(at, Kind::Well, &[], String::new());
        }
    }

    pub(crate) fn forget(&mut self, node: NodeId) {
        self.disregard(node);
        self.nodes.remove(&node);
    }

    /// Records that a failure or failover happened at time `at`. `report_if_healthy` then emits an
    /// event once the cluster has recovered. Ignores a time before observation began.
    const fn mark_disrupted(&mut self, at: u64) {
        self.disrupted |= at >= self.began;
    }

    pub(crate) const fn is_disrupted(&self) -> bool {
        self.disrupted
    }
}

fn owns(view: &BTreeMap<NodeId, NodeLine>, id: &NodeId) -> bool {
    view.get(id).is_some_and(|line| !line.slots.is_empty())
}
