//! The roster protocol: a heartbeat extension that reports when each node was last seen, and so
//! replaces most pings.
//!
//! As in Redis, a node pings a peer whose last pong is older than half the node timeout. With
//! rosters, a heartbeat that any other node has received from the peer counts like a pong
//! ([`crate::last_seen`]). A stable cluster therefore sends few pings.
//!
//! Each node has a *revision*, a counter that it increments when its announced state changes. A
//! relayed last-seen time counts only if it has the revision that the receiver already knows. A
//! node whose state changed is therefore still pinged by all others within half the node timeout.
//! Nodes in the same shard are always pinged directly, because their replication offsets change
//! constantly.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::time::Duration;

use shoal_slots::{Epoch, Instant, NodeId};
use smallvec::SmallVec;

use crate::config::Config;
use crate::context::Context;
use crate::nodes::NodeTable;
use crate::peer::Peer;
use crate::slot_table::SlotTable;
use crate::wire::{
    Capabilities, ClusterTag, Extension, Header, IpText, NO_REVISION, NodeFlags, Roster,
};

/// The capacity of `Rosters::merge_times`. It must be at least the result of [`exchanges`], which
/// is about log2 of the number of nodes.
const EXCHANGES_MAX: usize = 16;

/// The number of extra gossip rounds allowed for an update to reach the last few nodes of the
/// cluster.
const LAST_ROUNDS: usize = 2;

/// The maximum number of heartbeats per tick that carry the last-seen times of all nodes. Applies
/// only in large clusters.
///
/// The limit is several times the steady-state rate, so only a burst of heartbeats reaches it, as
/// at startup or in a failover. During a burst, the times would make up half of all traffic. They
/// are not needed then, because nodes see each other directly.
const FULL_PER_TICK: u32 = 16;

/// The minimum number of nodes in a large cluster. Large clusters send shorter heartbeats during
/// bursts of traffic.
pub(crate) const LARGE_CLUSTER: usize = 100;

/// This node's state for the [`Roster`] heartbeat extension: its own revision (state version), and
/// statistics about the rosters that it has received.
#[derive(Clone, Debug)]
pub(crate) struct Rosters {
    revision: u16,
    announced: Option<Announced>,
    /// When a peer's roster last showed that the peer knows a different set of nodes than this
    /// node.
    last_mismatch: Option<Instant>,
    /// The arrival times of the most recent rosters that this node merged, oldest first.
    merge_times: VecDeque<Instant>,
    /// The largest recent ping round-trip time. The value decays by 1/16 with each new sample.
    round_trip: Duration,
    /// The number of ticks between two periodic pings to a randomly chosen peer.
    ping_ticks: u64,
    /// The end of the current rate-limit period, and the number of rosters with last-seen times
    /// that were sent in it.
    rate_window: (Instant, u32),
}

impl Rosters {
    /// Creates the state. `revision` is the initial version number of this node's announced state.
    /// It should be random, so that peers do not mistake the state after a restart for an earlier
    /// one.
    pub(crate) const fn new(revision: u16) -> Self {
        Self {
            revision,
            announced: None,
            last_mismatch: None,
            merge_times: VecDeque::new(),
            round_trip: Duration::ZERO,
            ping_ticks: 1,
            rate_window: (Instant::ORIGIN, 0),
        }
    }

    /// Appends a [`Roster`] of last-seen times to a heartbeat's `extensions`. First increments this
    /// node's revision if the heartbeat announces a different state than the previous one.
    pub(crate) fn add(
        &mut self,
        nodes: &mut NodeTable,
        slots: &SlotTable,
        cx: &Context,
        header: &Header,
        extensions: &mut Vec<Extension>,
    ) {
        let shown = header.primary.unwrap_or(header.sender);
        let current = Announced::new(header, slots.digest_of(&shown), extensions);
        if self.announced.as_ref() != Some(&current) {
            self.announced = Some(current);
            self.revision = self.revision.wrapping_add(1).max(1);
        }
        let revision = self.revision.to_be_bytes();
        let now = cx.now.instant;
        let me = nodes.my_index();
        nodes.last_seen_mut().record(me, now);
        nodes.last_seen_mut().revise(me, revision);
        extensions.push(Extension::Roster(self.next_roster(nodes, cx)));
    }

    /// Builds the [`Roster`] for an outgoing heartbeat. A large cluster includes the last-seen
    /// times in at most [`FULL_PER_TICK`] rosters per tick, and omits them from the rest.
    fn next_roster(&mut self, nodes: &NodeTable, cx: &Context) -> Roster {
        let (now, revision) = (cx.now.instant, self.revision.to_be_bytes());
        let (until, count) = &mut self.rate_window;
        if *until <= now {
            (*until, *count) = (now + cx.config.timing.tick, 0);
        }
        if nodes.len() >= LARGE_CLUSTER && *count == FULL_PER_TICK {
            return nodes.last_seen().bare_roster(revision);
        }
        *count = FULL_PER_TICK.min(*count + 1);
        nodes
            .last_seen()
            .roster(revision, now, self.silence_limit(&cx.config))
    }

    pub(crate) fn note_round_trip(&mut self, config: &Config, took: Duration) {
        // Cap the measured round-trip time, because a pong that arrives long after a lost ping does
        // not reflect the network latency.
        let took = took.min(config.ping_interval() / 4);
        self.round_trip = took.max(self.round_trip * 15 / 16);
    }

    /// Processes a received [`Roster`]: records that its sender was just seen, and merges the
    /// last-seen times that it reports for the other nodes.
    pub(crate) fn receive(
        &mut self,
        nodes: &mut NodeTable,
        slots: &SlotTable,
        cx: &Context,
        header: &Header,
        roster: &Roster,
    ) {
        let index = nodes.index_of(&header.sender);
        let Some(index) = index.filter(|_| cx.config.rosters) else {
            return;
        };
        let revision = if agrees_with(nodes, slots, header) {
            roster.revision
        } else {
            NO_REVISION
        };
        let now = cx.now.instant;
        let last_seen = nodes.last_seen_mut();
        last_seen.revise(index, revision);
        last_seen.record(index, now);
        if last_seen.is_bare(roster) {
            return;
        }
        // Assume that the roster was sent a full round trip ago. Its last-seen times are encoded
        // relative to the send time. If that time were estimated too late, each relay would make
        // the last-seen times more recent, and a dead node could appear alive forever.
        let sent = Instant::ORIGIN + now.since(Instant::ORIGIN + self.round_trip);
        if !last_seen.merge(roster, sent) {
            self.last_mismatch = Some(now);
            return;
        }
        if self.merge_times.len() >= EXCHANGES_MAX {
            self.merge_times.pop_front();
        }
        self.merge_times.push_back(now);
    }

    /// Returns whether `peer` can be flagged PFAIL early, because no node in the cluster has seen
    /// it for [`Self::silence_limit`].
    ///
    /// Two more conditions apply. This node's ping to the peer must have been unanswered for half
    /// the node timeout. During that time, this node must have received enough rosters to learn of
    /// any other node's contact with the peer.
    pub(crate) fn is_unseen_by_all(&self, nodes: &NodeTable, cx: &Context, peer: &Peer) -> bool {
        let silence = unanswered_ping_time(nodes, cx, peer);
        let last = nodes.last_pong(peer, &cx.config);
        let (Some(silence), Some(last)) = (silence, last) else {
            return false;
        };
        let merge_times = self.merge_times.iter().rev();
        let merged = merge_times
            .take_while(|at| cx.since(**at) <= silence)
            .count();
        cx.since(last) > self.silence_limit(&cx.config) && merged >= exchanges(nodes, &cx.config)
    }

    /// Returns how long no node may have seen a peer before this node flags the peer PFAIL.
    ///
    /// The limit is the node timeout plus the interval between random pings, minus one tick. A
    /// healthy peer may send nothing for that interval. The tick is subtracted because a healthy
    /// peer almost always also answers a ping within the interval.
    pub(crate) fn silence_limit(&self, config: &Config) -> Duration {
        let ticks = self.ping_ticks.saturating_sub(1);
        let ticks = u32::try_from(ticks).unwrap_or(u32::MAX);
        config.node_timeout + config.timing.tick.saturating_mul(ticks)
    }

    /// Returns whether this node and its peers know the same set of nodes, judging by the recently
    /// received rosters. If they do, heartbeats need no gossip entries for node discovery.
    pub(crate) fn tables_agree(&self, cx: &Context) -> bool {
        // Remember a mismatch for at least the interval between random pings, even if the node
        // timeout is very short. Only an incoming heartbeat can reveal that the mismatch persists.
        let timing = &cx.config.timing;
        let ticks = u32::try_from(timing.random_ping_ticks).unwrap_or(u32::MAX);
        let window = timing.tick.saturating_mul(ticks);
        let window = cx.config.ping_interval().max(window);
        self.last_mismatch.is_none_or(|at| cx.since(at) > window)
    }

    pub(crate) const fn ping_ticks(&self) -> u64 {
        self.ping_ticks
    }

    /// Recomputes the interval between random pings. These pings spread the last-seen times. They
    /// must be frequent enough that all nodes learn a peer's last-seen time before a direct ping to
    /// that peer is due.
    pub(crate) fn update_ping_ticks(&mut self, nodes: &NodeTable, config: &Config) {
        let usual = config.timing.random_ping_ticks;
        let rounds = config.timing.tick.as_micros() * rounds(nodes, config) as u128;
        let ticks = config.ping_interval().as_micros().checked_div(rounds);
        let ticks = ticks.and_then(|ticks| u64::try_from(ticks).ok());
        self.ping_ticks = ticks.unwrap_or(usual).clamp(1, usual.max(1));
    }
}

/// Returns how long `peer` has been unresponsive, if a ping to it has been unanswered for over half
/// the node timeout. Returns `None` for peers to which the roster extension does not apply.
pub(crate) fn unanswered_ping_time(
    nodes: &NodeTable,
    cx: &Context,
    peer: &Peer,
) -> Option<Duration> {
    let silence = peer.silence(cx.now.instant)?;
    let is_long = silence > cx.config.node_timeout / 2;
    (is_long && nodes.is_covered_by_rosters(peer, &cx.config)).then_some(silence)
}

/// Returns whether the sender's primary and slots in `header` match this node's tables. While they
/// differ, this node must keep pinging the sender directly, because a rejected slot claim may
/// become valid later.
fn agrees_with(nodes: &NodeTable, slots: &SlotTable, header: &Header) -> bool {
    let Some(peer) = nodes.get(&header.sender) else {
        return false;
    };
    peer.primary == header.primary && slots.slots_of(&peer.shard_primary()) == *header.slots
}

/// Estimates how many successive roster exchanges an update needs to reach all nodes.
///
/// The result is `floor(log2(n)) + 1`, where `n` nodes support the roster extension. It is 0 if
/// `cluster-rosters` is off.
fn exchanges(nodes: &NodeTable, config: &Config) -> usize {
    if !config.rosters {
        return 0;
    }
    let digits = nodes.last_seen().known_revisions().checked_ilog2();
    digits.map_or(0, |digits| digits as usize + 1)
}

/// Estimates how many gossip rounds an update needs to reach all nodes.
///
/// A round is the interval between two random pings. In each round, a node exchanges rosters twice
/// on average: it sends one ping and receives one. If the estimate is too low, the remaining nodes
/// fall back to a direct ping.
fn rounds(nodes: &NodeTable, config: &Config) -> usize {
    let exchanges = exchanges(nodes, config);
    exchanges.min(exchanges.div_ceil(2) + LAST_ROUNDS)
}

/// The state that this node announces in its heartbeats, without fields that change constantly,
/// such as the replication offset. Any change increments this node's revision (state version),
/// which makes all peers ping this node directly.
#[derive(Clone, Debug, Eq, PartialEq)]
struct Announced {
    sender: NodeId,
    primary: Option<NodeId>,
    /// A digest of the slots.
    slots: u64,
    config_epoch: Epoch,
    ip: IpText,
    ports: [u16; 3],
    flags: NodeFlags,
    cluster: ClusterTag,
    abilities: Capabilities,
    /// The heartbeat's extensions. Usually there is only the shard ID, which is stored inline.
    extensions: SmallVec<[Extension; 1]>,
}

impl Announced {
    fn new(header: &Header, slots: u64, extensions: &[Extension]) -> Self {
        Self {
            sender: header.sender,
            primary: header.primary,
            slots,
            config_epoch: header.config_epoch,
            ip: header.ip,
            ports: [header.port, header.pport, header.cport],
            flags: header.flags,
            cluster: header.cluster,
            abilities: header.abilities,
            extensions: extensions.iter().map(without_time).collect(),
        }
    }
}

fn without_time(extension: &Extension) -> Extension {
    match extension {
        Extension::ForgottenNode { node, .. } => Extension::ForgottenNode {
            node: *node,
            ttl_secs: 0,
        },
        other => other.clone(),
    }
}

#[cfg(test)]
mod tests {
    use shoal_slots::Now;

    use super::*;
    use crate::{Cluster, Gossip};

    /// Returns one node's view of a cluster of `count` nodes that all support the roster extension.
    fn cluster_of(count: usize) -> Cluster {
        let mut cluster = Gossip::new(Config::new(1, 2), 1, Now::default()).cluster;
        let (nodes, cx) = (&mut cluster.nodes, &mut cluster.cx);
        while nodes.len() < count {
            let id = NodeId::random(&mut cx.rng);
            nodes.insert(cx.blank_peer(id));
        }
        (0..count).for_each(|index| nodes.last_seen_mut().revise(index, [1, 1]));
        cluster
    }

    #[test]
    fn random_ping_interval_is_one_second_unless_node_timeout_is_short() {
        for (count, seconds, ticks) in [(6, 15, 10), (1000, 15, 10), (6, 2, 3), (1000, 2, 1)] {
            let mut cluster = cluster_of(count);
            let config = &mut cluster.cx.config;
            config.node_timeout = Duration::from_secs(seconds);
            cluster.rosters.update_ping_ticks(&cluster.nodes, config);
            assert_eq!(cluster.rosters.ping_ticks(), ticks, "{count}, {seconds} s");
        }
    }

    #[test]
    fn heartbeats_omit_last_seen_times_only_during_bursts_in_large_clusters() {
        for (count, with_ages) in [
            (LARGE_CLUSTER - 1, 50),
            (LARGE_CLUSTER, FULL_PER_TICK as usize),
        ] {
            let mut cluster = cluster_of(count);
            let (nodes, cx) = (&mut cluster.nodes, &mut cluster.cx);
            for _tick in 0..2 {
                let rosters = (0..50).map(|_| cluster.rosters.next_roster(nodes, cx));
                assert_eq!(
                    rosters.filter(|it| it.ages().len() == count).count(),
                    with_ages
                );
                cx.now.instant += cx.config.timing.tick;
            }
        }
    }
}
