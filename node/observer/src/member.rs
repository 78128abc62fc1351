//! The last known state of one node.

use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};

use shoal_gossip::nodes_conf::{NodeLine, OpenSlot};
use shoal_gossip::wire::NodeFlags;
use shoal_slots::{Epoch, Instant, NodeId, Now, SlotSet};

use crate::doctor::Inspection;
use crate::management::{Management, refusal_in};
use crate::migration::MigrationLog;
use crate::node_info::NodeInfo;
use crate::request::{HEALTH_CHECKS, Query};
use crate::settings::Settings;
use crate::topology::Topology;

/// The number of `INFO` replies over which CPU usage is averaged. Shoal updates its CPU time only
/// once per second, so two consecutive replies can have the same value.
const CPU_SAMPLES: usize = 6;

/// The start of the reply to `CLUSTER` commands from a node that cannot save nodes.conf.
pub(crate) const SUSPENDED: &str = "CLUSTERDOWN This node is suspended";

/// The state that the observer collects by polling one node directly, such as its `INFO` fields and
/// its latency.
#[derive(Clone, Debug, Default)]
pub(crate) struct Member {
    pub(crate) address: String,
    pub(crate) contact: Contact,
    /// Whether `address` was supplied by the user as a seed, rather than learned from
    /// `CLUSTER NODES`.
    pub(crate) is_seed: bool,
    /// The Unix time in milliseconds of the node's last response, if it has ever responded.
    pub(crate) responded_at: Option<u64>,
    /// Whether the topology reflects the outcome of a request to this standalone server.
    pub(crate) has_confirmed_role: bool,
    /// Whether `CLUSTER INFO` shows that voter mode is on.
    pub(crate) is_in_voter_mode: bool,
    /// Whether the node has left voter mode with `CLUSTER RESETVOTERS`.
    pub(crate) has_reset_voters: bool,
    /// `None` unless the node responds, and `CLUSTER INFO` shows that it is managed.
    pub(crate) management: Option<Management>,
    /// Round-trip time of the last request that contained only cheap queries. Requests with
    /// expensive queries are not measured, because they would overstate the latency.
    pub(crate) latency: Option<Duration>,
    pub(crate) info: Option<NodeInfo>,
    pub(crate) rates: Rates,
    /// Offset of the node's clock from the observer's, in microseconds.
    pub(crate) clock_ahead: Option<i64>,
    pub(crate) view: Option<SlotView>,
    pub(crate) settings: Settings,
    pub(crate) inspection: Inspection,
    /// `None` until the node has replied to `CLUSTER GETSLOTMIGRATIONS`, even with an error.
    pub(crate) migrations: Option<MigrationLog>,
    measured: Option<Instant>,
    /// The latest readings of the node's CPU time in seconds, oldest first.
    cpu_times: VecDeque<(Instant, f64)>,
}

/// The outcome of the last request to a node.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(crate) enum Contact {
    /// The node has not been queried yet.
    #[default]
    None,
    Responded,
    /// The node did not respond, or rejected all commands, for this reason.
    Failed(String),
}

/// A node's commands, input bytes and output bytes per second.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Rates {
    pub(crate) commands: Option<f64>,
    pub(crate) input: Option<f64>,
    pub(crate) output: Option<f64>,
}

/// The slot owners according to one node's `CLUSTER NODES` reply. The health checks compare these
/// views between nodes to detect disagreement.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct SlotView {
    /// When the `CLUSTER NODES` reply was received.
    pub(crate) at: Instant,
    /// The config epoch and slot ranges of each primary.
    pub(crate) owners: BTreeMap<NodeId, (Epoch, Vec<(u16, u16)>)>,
    /// The node's own migrating and importing slots.
    pub(crate) marks: Vec<OpenSlot>,
    /// The seeds that the node does not list.
    pub(crate) unlisted: Vec<NodeId>,
}

impl Member {
    /// Records an INFO reply, and updates the rates and the clock offset.
    pub(crate) fn record_info(&mut self, now: Now, took: Duration, info: NodeInfo) {
        let before = self.info.replace(info);
        let passed = self.measured.replace(now.instant);
        let Some(info) = &self.info else { return };
        if self.cpu_times.len() == CPU_SAMPLES {
            self.cpu_times.pop_front();
        }
        self.cpu_times
            .extend(info.cpu.map(|cpu| (now.instant, cpu)));
        if let Some((before, passed)) = before.zip(passed) {
            let seconds = now.instant.since(passed).as_secs_f64();
            let rate = |after: Option<u64>, before: Option<u64>| {
                // If a counter has decreased, it was reset, and its rate is unknown.
                let more = after?.checked_sub(before?)?;
                (seconds > 0.0).then(|| more as f64 / seconds)
            };
            self.rates = Rates {
                commands: rate(info.commands, before.commands),
                input: rate(info.input, before.input),
                output: rate(info.output, before.output),
            };
        }
        // Estimate the node's clock offset, assuming that the node read its clock halfway through
        // the round trip. The error can be up to half the round-trip time, so treat an offset
        // within that margin as zero.
        let half = i64::try_from(micros(took) / 2).unwrap_or(i64::MAX);
        let ahead = |clock: u64| {
            let ahead = i128::from(clock) - i128::from(now.unix_micros);
            let ahead = i64::try_from(ahead).ok()?.saturating_add(half);
            Some(if ahead.saturating_abs() <= half {
                0
            } else {
                ahead
            })
        };
        self.clock_ahead = info.clock.and_then(ahead);
    }

    /// Returns the recent CPU usage, where 1.0 is one fully used core.
    pub(crate) fn cpu_usage(&self) -> Option<f64> {
        let ((start, before), (end, after)) = self.cpu_times.front().zip(self.cpu_times.back())?;
        let usage = (after - before) / end.since(*start).as_secs_f64();
        // The CPU time decreases if the node has restarted.
        (usage.is_finite() && usage >= 0.0 && !self.is_unreachable()).then_some(usage)
    }

    /// Returns `true` if the node has replied to every query that the health checks need, even
    /// with an error.
    pub(crate) fn is_discovered(&self, is_standalone: bool) -> bool {
        let needed = HEALTH_CHECKS.into_iter();
        let mut needed = needed.filter(|query| self.needs(*query, is_standalone));
        needed.all(|query| self.inspection.has_reply(query))
    }

    /// Returns `true` if `query` applies to this node's mode and server version.
    pub(crate) fn needs(&self, query: Query, is_standalone: bool) -> bool {
        !(is_standalone && query.needs_cluster_mode())
            && (query != Query::Voters || self.is_in_voter_mode)
            && query.is_supported_by(self.server().unwrap_or("redis"))
    }

    pub(crate) fn server(&self) -> Option<&str> {
        self.info.as_ref()?.server.as_deref()
    }

    /// Returns `false` for a node flagged `noaddr`, which has port 0.
    pub(crate) fn has_address(&self) -> bool {
        !self.address.ends_with(":0")
    }

    pub(crate) fn is_unreachable(&self) -> bool {
        matches!(self.contact, Contact::Failed(_))
    }

    /// Returns `true` if the node is running, but does not accept the observer's credentials.
    pub(crate) fn rejects_login(&self) -> bool {
        let is_about_login = |why| matches!(error_code(why), Some("NOAUTH" | "WRONGPASS"));
        matches!(&self.contact, Contact::Failed(why) if is_about_login(why))
    }

    /// Returns `true` if the node has responded before, and has stopped since.
    pub(crate) fn has_stopped(&self) -> bool {
        self.is_unreachable() && self.responded_at.is_some() && !self.rejects_login()
    }

    /// Returns `true` if the node answers clients with `LOADING`.
    pub(crate) fn is_loading(&self) -> bool {
        self.info.as_ref().is_some_and(|info| info.loading) || self.refusal().is_some()
    }

    /// Returns the reason why a managed node refuses clients. Unless the observer has logged in as a
    /// node, it is one of those clients.
    pub(crate) fn refusal(&self) -> Option<&str> {
        match &self.contact {
            Contact::Failed(why) => refusal_in(why),
            _ => self.management.as_ref()?.refusal.as_deref(),
        }
    }
}

impl SlotView {
    pub(crate) fn of(at: Instant, nodes: &Topology, mut seeds: Vec<NodeId>) -> Self {
        seeds.retain(|seed| !nodes.contains_key(seed));
        let (owners, myself) = (nodes.owners(), nodes.myself());
        Self {
            at,
            owners: owners
                .map(|line| (line.id, (line.config_epoch, ranges(&line.slots))))
                .collect(),
            marks: myself.map(|line| line.marks.clone()).unwrap_or_default(),
            unlisted: seeds,
        }
    }
}

/// Returns the code of an error reply, such as `NOAUTH`. Returns `None` if `reason` describes a
/// failed connection instead.
pub(crate) fn error_code(reason: &str) -> Option<&str> {
    const CODES: [&str; 8] = [
        "BUSY",
        "CLUSTERDOWN",
        "ERR",
        "LOADING",
        "MASTERDOWN",
        "NOAUTH",
        "NOPERM",
        "WRONGPASS",
    ];
    reason.split(' ').next().filter(|code| CODES.contains(code))
}

pub(crate) fn micros(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
}

/// Converts a slot set to inclusive `(first, last)` ranges, as serialized in a
/// [`Node`](crate::Node).
pub(crate) fn ranges(slots: &SlotSet) -> Vec<(u16, u16)> {
    let ranges = slots.ranges();
    ranges
        .map(|range| (range.start().get(), range.end().get()))
        .collect()
}

pub(crate) fn is(line: &NodeLine, flag: NodeFlags) -> bool {
    line.flags.contains(flag)
}
