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

/// The maximum number of roster arrival times kept in `Rosters::merge_times`. Early failure
/// detection needs to count up to [`exchanges`] arrivals, which is about log2 of the number of
/// nodes, so this limit must not be lower.
const EXCHANGES_MAX: usize = 16;

/// A safety margin in the estimate of how many gossip rounds a last-seen time needs to reach all
/// nodes. These extra rounds let it reach the last few nodes.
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
    /// The rate limiter for outgoing rosters that include last-seen times. Holds the end of the
    /// current one-tick window, and the number of such rosters sent in that window.
    rate_window: (Instant, u32),
}

impl Rosters {
    /// Creates the roster state of a starting node.
    ///
    /// `revision` is the initial value of the counter that this node increments when its role,
    /// slots or address change. The value should be random, so that peers do not mistake the state
    /// after a restart for a state that they already know.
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
        // Cap this sample of the round-trip time. After a lost ping, the next pong can arrive much
        // later, and that delay is not network latency.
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
        // The roster gives each last-seen time as an age, so its send time must be estimated.
        // Choose an early estimate: a full round trip ago. With a late estimate, a last-seen time
        // would move forward each time it is relayed, and a dead node could appear alive forever.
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
    /// - In that time, enough rosters have arrived to reveal any other node's contact with the
    ///   peer.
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

    /// Returns the timeout after which a peer that no node has seen is flagged PFAIL.
    ///
    /// The timeout is the node timeout, plus the interval between random pings, minus one tick. The
    /// interval is added because even a healthy peer may send nothing between two of its random
    /// pings. The tick is subtracted because a healthy peer almost always answers some ping in
    /// between.
    pub(crate) fn silence_limit(&self, config: &Config) -> Duration {
        let ticks = self.ping_ticks.saturating_sub(1);
        let ticks = u32::try_from(ticks).unwrap_or(u32::MAX);
        config.node_timeout + config.timing.tick.saturating_mul(ticks)
    }

    /// Returns whether this node and its peers know the same set of nodes, judging by the hash of
    /// node IDs in recently received rosters. If they do, heartbeats need no gossip entries for
    /// node discovery.
    pub(crate) fn tables_agree(&self, cx: &Context) -> bool {
        // After a peer has reported a different set of nodes, return `false` for at least the
        // interval between random pings, even if the node timeout is very short. A shorter window
        // could expire before the next heartbeat shows whether the sets still differ.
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
    /// These pings carry the last-seen times through the cluster. The interval must be short enough
    /// that every node learns a peer's last-seen time before it would have to ping that peer
    /// itself.
    pub(crate) fn update_ping_ticks(&mut self, nodes: &NodeTable, config: &Config) {
        let usual = config.timing.random_ping_ticks;
        let rounds = config.timing.tick.as_micros() * rounds(nodes, config) as u128;
        let ticks = config.ping_interval().as_micros().checked_div(rounds);
        let ticks = ticks.and_then(|ticks| u64::try_from(ticks).ok());
        self.ping_ticks = ticks.unwrap_or(usual).clamp(1, usual.max(1));
    }
}

/// Returns how long `peer` has been silent while a ping to it is pending.
///
/// Returns `None` until that time exceeds half the node timeout. Also returns `None` for a peer
/// that is monitored only by direct pings, and not through the last-seen times from other nodes.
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
/// They differ if this node has rejected the sender's claim to a slot. That claim may become valid
/// later, so this node must keep pinging the sender directly to receive it again.
fn agrees_with(nodes: &NodeTable, slots: &SlotTable, header: &Header) -> bool {
    let Some(peer) = nodes.get(&header.sender) else {
        return false;
    };
    peer.primary == header.primary && slots.slots_of(&peer.shard_primary()) == *header.slots
}

/// Estimates how many successive roster exchanges it takes for a new last-seen time to spread to
/// all nodes.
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

/// Estimates how many gossip rounds it takes for a new last-seen time to spread to all nodes.
///
/// A round is the interval between two random pings. In each round, a node exchanges rosters twice
/// on average: it sends one ping and receives one. If the estimate is too low, the nodes that have
/// not received the time ping the peer directly.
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
    /// A hash of the set of slots that the heartbeat lists.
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
    fn random_peer_is_pinged_once_per_second_or_more_often_with_a_short_node_timeout() {
        for (count, seconds, ticks) in [(6, 15, 10), (1000, 15, 10), (6, 2, 3), (1000, 2, 1)] {
            let mut cluster = cluster_of(count);
            let config = &mut cluster.cx.config;
            config.node_timeout = Duration::from_secs(seconds);
            cluster.rosters.update_ping_ticks(&cluster.nodes, config);
            assert_eq!(cluster.rosters.ping_ticks(), ticks, "{count}, {seconds} s");
        }
    }

    /// In a small cluster, every heartbeat carries them.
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
