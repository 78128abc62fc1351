//! The roster protocol, which replaces most pings. A *roster* is a heartbeat extension that reports
//! when each node was last seen.
//!
//! As in Redis, a node pings a peer whose last pong is older than half the node timeout. With
//! rosters, a heartbeat that any other node has received from the peer counts like a pong
//! ([`crate::last_seen`]). A stable cluster therefore sends few pings.
//!
//! Each node has a *revision*, a counter that it increments when its role, slots, address or
//! similar state changes. A roster lists each node's revision next to its last-seen time. The
//! receiver uses the time only if it already knows that revision. A node whose state changed is
//! therefore still pinged by all others within half the node timeout.
//!
//! Nodes in the same shard always ping each other directly, because their replication offsets
//! change constantly.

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

/// The number of recent roster arrivals that `Rosters::merge_times` remembers.
///
/// This limit must be at least [`exchanges`], which is about log2 of the cluster size. A node must
/// count that many arrivals before it flags a peer PFAIL ahead of its own ping timeout.
const EXCHANGES_MAX: usize = 16;

/// Extra gossip rounds that `rounds` adds to its estimate as a safety margin. They allow a new
/// last-seen time to reach the last few nodes of the cluster.
const LAST_ROUNDS: usize = 2;

/// The maximum number of heartbeats per tick that carry the last-seen times of all nodes. Further
/// heartbeats omit those times. The limit applies only in large clusters.
///
/// The limit is several times the steady-state heartbeat rate, so only a burst reaches it, as at
/// startup or in a failover. In a burst, the last-seen times would make up half of all traffic.
/// They are also unnecessary, because each node then receives heartbeats directly from its peers.
const FULL_PER_TICK: u32 = 16;

/// The number of nodes from which a cluster counts as large. To save bandwidth, nodes in a large
/// cluster omit some optional data from their heartbeats.
pub(crate) const LARGE_CLUSTER: usize = 100;

/// This node's state for sending and receiving rosters. A [`Roster`] is a heartbeat extension that
/// reports when each node was last seen.
#[derive(Clone, Debug)]
pub(crate) struct Rosters {
    revision: u16,
    announced: Option<Announced>,
    /// When a peer's roster last showed that the peer knows a different set of nodes than this
    /// node.
    last_mismatch: Option<Instant>,
    /// The arrival times of the most recent rosters whose last-seen times this node accepted,
    /// oldest first.
    merge_times: VecDeque<Instant>,
    /// The largest recent ping round-trip time. The value decays by 1/16 with each new sample.
    round_trip: Duration,
    /// The number of ticks between two periodic pings to a randomly chosen peer.
    ping_ticks: u64,
    /// The rate limit state for sending rosters with last-seen times, as (end of the current tick,
    /// number of such rosters sent in this tick).
    rate_window: (Instant, u32),
}

impl Rosters {
    /// Creates the roster state of a starting node.
    ///
    /// `revision` is the node's initial state version, a counter that increases when its role,
    /// slots or address change. The value should be random. If a restarted node reused an old
    /// version, its peers would assume that its state had not changed.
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

    /// Appends a [`Roster`] of last-seen times to a heartbeat's `extensions`.
    ///
    /// If this node's role, slots or other announced state changed since the previous call, the
    /// roster carries a new revision (state version).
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

    /// Builds the [`Roster`] for an outgoing heartbeat. In a large cluster, only the first
    /// [`FULL_PER_TICK`] rosters of each tick include the last-seen times of the nodes.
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
        // Cap the measured round-trip time, because it can be far above the network latency. If a
        // ping is lost, the measurement also includes the wait until a later ping is answered.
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
        // Estimate when the roster was sent, because its last-seen times are relative to that
        // moment. Err on the early side by subtracting a full round trip. If the estimate were too
        // late, each relay would advance the last-seen times, and a dead node could appear alive
        // forever.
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

    /// Returns whether `peer` can be flagged PFAIL before this node's own ping times out. All of
    /// these conditions must hold:
    ///
    /// - No node in the cluster has seen the peer for [`Self::silence_limit`].
    /// - This node's ping to the peer has been unanswered for half the node timeout.
    /// - During that wait, enough rosters (reports of last-seen times) have arrived. If another
    ///   node had seen the peer, one of them would probably have reported it.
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

    /// Returns how long a peer may go unseen by all nodes before it is flagged PFAIL.
    ///
    /// The result is the node timeout plus an allowance, because even a healthy peer may be silent
    /// between two of its periodic pings to random nodes. The allowance is one tick less than the
    /// interval between those pings, because a healthy peer almost always answers some other node's
    /// ping in between.
    pub(crate) fn silence_limit(&self, config: &Config) -> Duration {
        let ticks = self.ping_ticks.saturating_sub(1);
        let ticks = u32::try_from(ticks).unwrap_or(u32::MAX);
        config.node_timeout + config.timing.tick.saturating_mul(ticks)
    }

    /// Returns whether this node and its peers appear to know the same set of nodes. Each received
    /// roster carries a hash of the node IDs that its sender knows, and the result is `true` if no
    /// recent hash differed from this node's.
    ///
    /// While the sets agree, heartbeats need no gossip entries for node discovery.
    pub(crate) fn tables_agree(&self, cx: &Context) -> bool {
        // Remember a mismatch between the node sets for at least the interval between random pings,
        // even if the node timeout is very short. The mismatch must not be forgotten before the
        // next heartbeat shows whether the sets still differ.
        let timing = &cx.config.timing;
        let ticks = u32::try_from(timing.random_ping_ticks).unwrap_or(u32::MAX);
        let window = timing.tick.saturating_mul(ticks);
        let window = cx.config.ping_interval().max(window);
        self.last_mismatch.is_none_or(|at| cx.since(at) > window)
    }

    pub(crate) const fn ping_ticks(&self) -> u64 {
        self.ping_ticks
    }

    /// Recomputes the interval between pings to randomly chosen peers.
    ///
    /// These pings spread the last-seen times of all nodes through the cluster. A node pings a peer
    /// directly once that peer's last-seen time is too old. The interval is therefore chosen so
    /// that a newer time normally arrives first.
    pub(crate) fn update_ping_ticks(&mut self, nodes: &NodeTable, config: &Config) {
        let usual = config.timing.random_ping_ticks;
        let rounds = config.timing.tick.as_micros() * rounds(nodes, config) as u128;
        let ticks = config.ping_interval().as_micros().checked_div(rounds);
        let ticks = ticks.and_then(|ticks| u64::try_from(ticks).ok());
        self.ping_ticks = ticks.unwrap_or(usual).clamp(1, usual.max(1));
    }
}

/// Returns how long `peer` has been silent while a ping to it is pending. Returns `None` in these
/// cases:
///
/// - No ping is pending, or the silence has lasted at most half the node timeout.
/// - This node always pings `peer` directly, and ignores other nodes' reports of having seen it.
pub(crate) fn unanswered_ping_time(
    nodes: &NodeTable,
    cx: &Context,
    peer: &Peer,
) -> Option<Duration> {
    let silence = peer.silence(cx.now.instant)?;
    let is_long = silence > cx.config.node_timeout / 2;
    (is_long && nodes.is_covered_by_rosters(peer, &cx.config)).then_some(silence)
}

/// Returns whether `header` lists the same primary and slots that this node has recorded for the
/// sender.
///
/// The slots differ if the sender announces a slot that this node assigns to another node. The
/// sender may still win that slot later. This node must therefore keep pinging the sender directly,
/// so that it keeps receiving the sender's list of slots.
fn agrees_with(nodes: &NodeTable, slots: &SlotTable, header: &Header) -> bool {
    let Some(peer) = nodes.get(&header.sender) else {
        return false;
    };
    peer.primary == header.primary && slots.slots_of(&peer.shard_primary()) == *header.slots
}

/// Estimates how many successive heartbeat exchanges it takes until all nodes know that some node
/// was recently seen.
///
/// The result is `floor(log2(n)) + 1`, where `n` is the number of nodes that support the roster
/// extension. It is 0 if `cluster-rosters` is off.
fn exchanges(nodes: &NodeTable, config: &Config) -> usize {
    if !config.rosters {
        return 0;
    }
    let digits = nodes.last_seen().known_revisions().checked_ilog2();
    digits.map_or(0, |digits| digits as usize + 1)
}

/// Estimates how many gossip rounds it takes until all nodes know that some node was recently seen.
///
/// A round is the interval between two random pings. On average, a node sends one ping and receives
/// one per round, so a round counts as two exchanges of last-seen times. An estimate that is too
/// low only causes additional direct pings.
fn rounds(nodes: &NodeTable, config: &Config) -> usize {
    let exchanges = exchanges(nodes, config);
    exchanges.min(exchanges.div_ceil(2) + LAST_ROUNDS)
}

/// The state that this node announces in its heartbeats, kept in order to detect changes. Fields
/// that change constantly, such as the replication offset, are excluded.
///
/// On a change, this node increments its revision (state version). All peers then ping this node
/// directly to fetch the new state.
#[derive(Clone, Debug, Eq, PartialEq)]
struct Announced {
    sender: NodeId,
    primary: Option<NodeId>,
    /// A hash of the slots that this node lists in its heartbeats.
    slots: u64,
    config_epoch: Epoch,
    /// Whether the node is a replica with a nonzero offset, which `CLUSTER SLOTS` then lists.
    is_synced_replica: bool,
    ip: IpText,
    ports: [u16; 3],
    flags: NodeFlags,
    cluster: ClusterTag,
    abilities: Capabilities,
    /// The heartbeat's extensions. Usually there is only the shard ID, which is stored inline.
    extensions: SmallVec<Extension, 1>,
}

impl Announced {
    fn new(header: &Header, slots: u64, extensions: &[Extension]) -> Self {
        Self {
            sender: header.sender,
            primary: header.primary,
            slots,
            config_epoch: header.config_epoch,
            is_synced_replica: header.primary.is_some() && header.offset.0 > 0,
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
    fn random_peer_is_pinged_once_per_second_or_more_often_with_a_short_node_timeout() {
        for (count, seconds, ticks) in [(6, 15, 10), (1000, 15, 10), (6, 2, 3), (1000, 2, 1)] {
            let mut cluster = cluster_of(count);
            let config = &mut cluster.cx.config;
            config.node_timeout = Duration::from_secs(seconds);
            cluster.rosters.update_ping_ticks(&cluster.nodes, config);
            assert_eq!(cluster.rosters.ping_ticks(), ticks, "{count}, {seconds} s");
        }
    }

    /// The limit does not apply in a small cluster, where every heartbeat carries last-seen times.
    #[test]
    fn large_cluster_limits_how_many_heartbeats_per_tick_carry_last_seen_times() {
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
