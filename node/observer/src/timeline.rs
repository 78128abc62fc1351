//! Merges the reports of all nodes into one sequence of events.
//!
//! Reports come from `CLUSTER NODES` and `CLUSTER EVENTS`, repeatedly and out of order. The
//! timeline decides which of them change the [`Status`] of a node; each such change is an event.
//!
//! An entry of `CLUSTER EVENTS` has its own time. A change between two `CLUSTER NODES` replies has
//! an exact time only if the replies are close together; otherwise its event is [`Inferred`].

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use shoal_gossip::nodes_conf::NodeLine;
use shoal_slots::{NodeId, SLOT_COUNT, SlotSet};

use crate::message::inferred::Inferred;
use crate::message::{Event, Kind, Message};
use crate::status::{Status, coverage_change};
use crate::when::{Observations, When};

/// Maximum number of peers that are recorded as flagging one node PFAIL. Each recorded peer
/// produces an event, and in a large cluster every peer would flag a failed node.
const REPORTERS_MAX: usize = 8;
/// Minimum time in milliseconds from a node's latest PFAIL or FAIL report until the node can count
/// as recovered. The flag takes time to spread through the cluster. During this time, a peer
/// without the flag may simply not have received it yet.
const RECOVERY_DELAY_MS: u64 = 1000;
/// Maximum time in milliseconds to wait for the first replies of all nodes.
const CATCH_UP_MS: u64 = 3000;
/// Maximum number of reports that are kept during that time.
const BACKLOG_MAX: usize = 100_000;

/// A queue of deduplicated cluster events, and the per-node state that is used to recognize
/// duplicates.
#[derive(Debug, Default)]
pub(crate) struct Timeline {
    messages: VecDeque<Message>,
    nodes: BTreeMap<NodeId, Record>,
    /// The current outage, or `None` if all slots are served. The first value is its start. The
    /// second is the lowest number of served slots during the outage.
    outage: Option<(When, usize)>,
    /// Whether a failure, failover or outage has occurred since the cluster was last reported
    /// healthy with a `Kind::Well` event.
    disrupted: bool,
    /// When observation began, in Unix milliseconds. `CLUSTER EVENTS` can also return events from
    /// before this time.
    began: u64,
    /// Whether [`Self::catch_up`] has replayed the `backlog`.
    is_caught_up: bool,
    backlog: Vec<Report>,
    /// The times of the `CLUSTER NODES` replies.
    views: Observations,
    /// The times at which the served slots were counted.
    counts: Observations,
}

/// An entry of `CLUSTER EVENTS` in which node `by` has changed a flag of `node`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Report {
    pub(crate) at: u64,
    pub(crate) flag: Flag,
    pub(crate) node: NodeId,
    pub(crate) by: NodeId,
}

/// A change of a failure flag.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Flag {
    /// PFAIL was set.
    Suspected,
    /// PFAIL was cleared.
    Trusted,
    /// FAIL was set.
    Failed,
    /// FAIL was cleared.
    Recovered,
}

/// The current status of one node, and the failure reports that led to that status.
#[derive(Debug, Default)]
struct Record {
    status: Status,
    /// The peers that currently flag this node PFAIL.
    by: BTreeSet<NodeId>,
    /// The time of the latest PFAIL or FAIL report.
    since: u64,
    /// The last time at which the node is known to have been flagged.
    confirmed: u64,
    /// When the node's PFAIL and FAIL flags were cleared. Failure reports from before this time are
    /// stale and are ignored. Reset to `None` when the node is flagged again.
    recovered: Option<u64>,
}

impl Timeline {
    pub(crate) fn poll(&mut self) -> Option<Message> {
        self.messages.pop_front()
    }

    /// Queues an event without changing any node's status.
    pub(crate) fn emit(
        &mut self,
        when: impl Into<When>,
        kind: Kind,
        nodes: &[NodeId],
        text: String,
    ) {
        let when = when.into();
        self.push(when, Event::new(when.timestamp(), kind, nodes, text));
    }

    fn push(&mut self, when: When, event: Event) {
        if !when.is_exact() {
            self.mark_inferred(when);
        }
        self.messages.push_back(Message::Event(event));
    }

    fn mark_inferred(&mut self, when: When) {
        self.messages.push_back(Message::Inferred(Inferred {
            at: when.timestamp(),
            earliest: when.earliest,
            latest: when.latest,
        }));
    }

    /// Changes the status of a node, and emits the resulting events.
    fn update(&mut self, when: When, node: NodeId, change: impl FnOnce(&mut Status)) {
        let status = &mut self.nodes.entry(node).or_default().status;
        let before = *status;
        change(status);
        for kind in status.changes_since(before) {
            self.emit(when, kind, &[node], String::new());
            if kind != Kind::Recovered {
                self.mark_disrupted(when.latest);
            }
        }
    }

    /// Records an entry of `CLUSTER EVENTS`.
    pub(crate) fn report(&mut self, report: Report) {
        if self.is_caught_up {
            // An entry from before the start cannot be ordered among the others any more.
            if report.at >= self.began {
                self.apply(report);
            }
        } else if self.backlog.len() < BACKLOG_MAX {
            self.backlog.push(report);
        }
    }

    fn apply(&mut self, Report { at, flag, node, by }: Report) {
        match flag {
            Flag::Suspected => self.suspected(at.into(), node, by),
            Flag::Trusted => {
                let Some(record) = self.nodes.get_mut(&node) else {
                    return;
                };
                // Unlike a missing flag in `CLUSTER NODES`, this entry cannot mean that the peer
                // has yet to suspect the node.
                record.by.remove(&by);
                if !record.status.failed && record.by.is_empty() {
                    self.recovered(at.into(), node);
                }
            }
            Flag::Failed => self.failed(at.into(), node),
            Flag::Recovered => self.recovered(at.into(), node),
        }
    }

    /// Returns `true` if [`Self::catch_up`] is due. `has_all_replies` returns whether every
    /// reachable node has sent its first replies.
    pub(crate) fn can_catch_up(&self, at: u64, has_all_replies: impl FnOnce() -> bool) -> bool {
        let is_waiting = !self.is_caught_up && !self.nodes.is_empty();
        is_waiting && (at.abs_diff(self.began) >= CATCH_UP_MS || has_all_replies())
    }

    /// Replays the reports that have arrived so far, in chronological order.
    pub(crate) fn catch_up(&mut self) {
        self.is_caught_up = true;
        let mut backlog = core::mem::take(&mut self.backlog);
        backlog.sort_by_key(|report| report.at);
        let (past, recent) = backlog.split_at(backlog.partition_point(|it| it.at < self.began));
        // The current records already contain the outcome of the past, so replay it from scratch.
        let current = core::mem::take(&mut self.nodes);
        past.iter().for_each(|report| self.apply(*report));
        for (id, past) in core::mem::replace(&mut self.nodes, current) {
            if let Some(record) = self.nodes.get_mut(&id)
                && past.status.is_flagged()
                && record.recovered.is_none()
            {
                record.status.suspected |= past.status.suspected;
                record.status.failed |= past.status.failed;
                record.by.extend(past.by);
                record.since = record.since.max(past.since);
                record.confirmed = record.confirmed.max(past.confirmed);
            }
        }
        recent.iter().for_each(|report| self.apply(*report));
    }

    /// Records that node `by` flags `node` PFAIL. Unlike other status changes, this emits a
    /// separate event for each peer that reports it.
    fn suspected(&mut self, when: When, node: NodeId, by: NodeId) {
        let (record, at) = (self.nodes.entry(node).or_default(), when.latest);
        record.confirmed = record.confirmed.max(at);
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
            let mut event = Event::new(when.timestamp(), Kind::Suspected, [node], "");
            event.by = vec![by.to_string()];
            self.push(when, event);
            self.mark_disrupted(at);
        }
    }

    fn failed(&mut self, when: When, node: NodeId) {
        let (record, at) = (self.nodes.entry(node).or_default(), when.latest);
        record.confirmed = record.confirmed.max(at);
        if !record.status.failed && record.recovered.is_none_or(|recovered| at > recovered) {
            (record.since, record.recovered) = (at, None);
            self.update(when, node, |status| status.failed = true);
        }
    }

    /// Records that a node's PFAIL and FAIL flags were cleared, unless they were set again later.
    fn recovered(&mut self, when: When, node: NodeId) {
        if let Some(record) = self.nodes.get_mut(&node)
            && record.status.is_flagged()
            && when.latest >= record.since
        {
            record.by.clear();
            (record.since, record.recovered) = (0, Some(when.latest));
            self.update(when, node, |it| (it.suspected, it.failed) = (false, false));
        }
    }

    /// Records that `CLUSTER NODES` of node `by` flags `node` neither PFAIL nor FAIL.
    ///
    /// A node that is marked FAIL recovers with the first such report. A node that is only PFAIL
    /// recovers when no peer suspects it any more. In both cases, [`RECOVERY_DELAY_MS`] must have
    /// passed since the latest PFAIL or FAIL report.
    fn unflagged(&mut self, at: u64, node: NodeId, by: NodeId) {
        let Some(record) = self.nodes.get_mut(&node) else {
            return;
        };
        record.by.remove(&by);
        let alone = record.status.failed || record.by.is_empty();
        if alone && at > record.since.saturating_add(RECOVERY_DELAY_MS) {
            let when = When::between(Some(record.confirmed), at);
            self.recovered(when, node);
        }
    }

    /// Discards all PFAIL reports made by node `by`. Called when the observer stops taking the
    /// cluster's topology from that node's `CLUSTER NODES` reply.
    pub(crate) fn disregard(&mut self, by: NodeId) {
        for record in self.nodes.values_mut() {
            record.by.remove(&by);
        }
    }

    /// Records a promotion that `CLUSTER EVENTS` lists.
    pub(crate) fn promoted(&mut self, at: u64, node: NodeId) {
        if at >= self.began {
            return self.update(at.into(), node, |status| status.owns_slots = true);
        }
        // The first `CLUSTER NODES` reply shows whether the node still owns slots, unless the news
        // of the promotion was still spreading.
        self.emit(at, Kind::Promoted, &[node], String::new());
        if self.began - at < RECOVERY_DELAY_MS {
            self.nodes.entry(node).or_default().status.owns_slots = true;
        }
    }

    /// Initializes the status of each node from the first `CLUSTER NODES` reply, which comes from
    /// node `by`. Emits no events.
    pub(crate) fn begin(&mut self, at: u64, by: NodeId, view: &BTreeMap<NodeId, NodeLine>) {
        self.began = at;
        self.views.record(at);
        for (id, line) in view {
            let record = self.nodes.entry(*id).or_default();
            record.status = Status::from(line);
            record.by.extend(record.status.suspected.then_some(by));
            if record.status.is_flagged() {
                (record.confirmed, self.disrupted) = (at, true);
            }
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
        let when = self.views.record(at);
        for (id, line) in after {
            let reported = Status::from(line);
            if reported.failed {
                self.failed(when, *id);
            } else if reported.suspected {
                self.suspected(when, *id, by);
            } else {
                self.unflagged(at, *id, by);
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
                self.update(when, *id, |status| status.owns_slots = true);
            }
        }
        for id in before.keys() {
            // Check `before` too, to avoid a false report that a newly promoted replica lost its
            // slots. The observer may learn of the promotion from `CLUSTER EVENTS` while both
            // `CLUSTER NODES` replies still show the replica without slots.
            if owns(before, id) && !owns(after, id) {
                self.update(when, *id, |status| status.owns_slots = false);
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
                    self.emit(when, Kind::Moved, &[*from, *to], slots.to_string());
                }
            }
        }
    }

    /// Records which slots are currently served. Emits an event when an outage begins, when the
    /// number of served slots reaches a new low during the outage, and when the outage ends.
    ///
    /// `onset` refines the time at which an outage was detected into the time at which it began.
    pub(crate) fn served(&mut self, at: u64, slots: &SlotSet, onset: impl FnOnce(When) -> When) {
        // Until all nodes have replied, a new outage and a newly discovered one look the same.
        if !self.is_caught_up {
            return;
        }
        let when = self.counts.record(at);
        let fewest = self.outage.map_or(SLOT_COUNT.into(), |(_, fewest)| fewest);
        match (coverage_change(fewest, slots.len()), self.outage) {
            (Some(Kind::Served), Some((start, _))) => {
                self.outage = None;
                if when.is_exact() && !start.is_exact() {
                    self.mark_inferred(when);
                }
                let length = when.timestamp().saturating_sub(start.latest);
                self.emit(when, Kind::Served, &[], length.to_string());
            }
            (Some(kind), outage) if slots.len() < fewest => {
                let when = if outage.is_some() { when } else { onset(when) };
                self.outage = Some((outage.map_or(when, |(start, _)| start), slots.len()));
                self.emit(when, kind, &[], slots.len().to_string());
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
            let earliest = (!self.counts.follows_gap(at)).then_some(at);
            self.emit(When::between(earliest, at), Kind::Well, &[], String::new());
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
