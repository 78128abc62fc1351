//! Rosters: a heartbeat extension with last-seen times, which replaces most pings.
//!
//! As in Redis, a node is pinged when its last pong is older than half the node timeout. Here a
//! heartbeat received by another node counts too, if the sender's revision is unchanged
//! ([`crate::last_seen`]). A stable cluster therefore sends few pings, while a node whose state
//! changed is still pinged by all others within half the node timeout. Nodes in the same shard are
//! always pinged directly, because their offsets change constantly.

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
    Abilities, ClusterTag, Extension, Header, IpText, NO_REVISION, NodeFlags, Roster,
};

/// An upper bound on the number of bits in the node count, and so on [`exchanges`].
const DIGITS_MAX: usize = 16;

/// The extra gossip rounds needed to spread an update from most nodes to all nodes.
const LAST_ROUNDS: usize = 2;

/// The maximum number of long rosters with rows per tick; several times the steady-state rate. In a
/// burst, such as startup or a failover, nodes see each other directly and rows would be half of
/// all traffic.
const FULL_PER_TICK: u32 = 16;

/// The node count from which a roster counts as long.
pub(crate) const LONG: usize = 100;

/// The revision of this node's announced state, and statistics about received rosters.
#[derive(Clone, Debug)]
pub(crate) struct Rosters {
    revision: u16,
    announced: Option<Announced>,
    /// When a received roster last had a different membership.
    differed: Option<Instant>,
    /// The times at which the most recent rosters were merged, oldest first.
    merge_times: VecDeque<Instant>,
    /// A decaying maximum of recent ping round-trip times.
    round_trip: Duration,
    /// The interval between random pings, in ticks.
    ping_ticks: u64,
    /// The end of the current rate-limit window, and the number of full rosters sent in it.
    counted: (Instant, u32),
}

impl Rosters {
    /// Creates the state. `revision` should be random, so that a restart does not reuse revisions.
    pub(crate) const fn new(revision: u16) -> Self {
        Self {
            revision,
            announced: None,
            differed: None,
            merge_times: VecDeque::new(),
            round_trip: Duration::ZERO,
            ping_ticks: 1,
            counted: (Instant::ORIGIN, 0),
        }
    }

    /// Appends a roster to `extensions`, with a new revision if the announced state changed.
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

    /// Returns a full roster, or a bare one if the rate limit for long rosters is reached.
    fn next_roster(&mut self, nodes: &NodeTable, cx: &Context) -> Roster {
        let (now, revision) = (cx.now.instant, self.revision.to_be_bytes());
        let (until, count) = &mut self.counted;
        if *until <= now {
            (*until, *count) = (now + cx.config.timing.tick, 0);
        }
        if nodes.len() >= LONG && *count == FULL_PER_TICK {
            return nodes.last_seen().bare_roster(revision);
        }
        *count = FULL_PER_TICK.min(*count + 1);
        nodes
            .last_seen()
            .roster(revision, now, self.silence_limit(&cx.config))
    }

    pub(crate) fn note_round_trip(&mut self, config: &Config, took: Duration) {
        // Cap the sample: a late answer to a lost ping does not reflect the network latency.
        let took = took.min(config.ping_interval() / 4);
        self.round_trip = took.max(self.round_trip * 15 / 16);
    }

    /// Processes a received roster: records the sender as seen and merges the rows.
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
        // Use a lower bound on the send time. A later estimate would shrink ages on every hop, and
        // keep a dead node alive forever.
        let sent = Instant::ORIGIN + now.since(Instant::ORIGIN + self.round_trip);
        if !last_seen.merge(roster, sent) {
            self.differed = Some(now);
            return;
        }
        if self.merge_times.len() >= DIGITS_MAX {
            self.merge_times.pop_front();
        }
        self.merge_times.push_back(now);
    }

    /// Returns whether no node has seen `peer` within the silence limit. This requires a ping
    /// unanswered for half the node timeout, and enough rosters merged during that wait to have
    /// reported any sighting.
    pub(crate) fn is_unseen_by_all(&self, nodes: &NodeTable, cx: &Context, peer: &Peer) -> bool {
        let silence = proven_silence(nodes, cx, peer);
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

    /// Returns the silence limit: the node timeout plus one random-ping interval, since a live node
    /// need not send sooner. One tick is subtracted, as it has almost always also answered a ping.
    pub(crate) fn silence_limit(&self, config: &Config) -> Duration {
        let ticks = self.ping_ticks.saturating_sub(1);
        let ticks = u32::try_from(ticks).unwrap_or(u32::MAX);
        config.node_timeout + config.timing.tick.saturating_mul(ticks)
    }

    /// Returns whether all recent rosters matched the local membership, so all nodes are known.
    pub(crate) fn tables_agree(&self, cx: &Context) -> bool {
        // Wait for at least one random-ping interval, even if the node timeout is very short,
        // because a mismatch shows only once per heartbeat.
        let timing = &cx.config.timing;
        let ticks = u32::try_from(timing.random_ping_ticks).unwrap_or(u32::MAX);
        let lately = timing.tick.saturating_mul(ticks);
        let lately = cx.config.ping_interval().max(lately);
        self.differed.is_none_or(|at| cx.since(at) > lately)
    }

    pub(crate) const fn ping_ticks(&self) -> u64 {
        self.ping_ticks
    }

    /// Recomputes the random-ping interval, so that last-seen times reach all nodes before direct
    /// pings become due.
    pub(crate) fn update_ping_ticks(&mut self, nodes: &NodeTable, config: &Config) {
        let usual = config.timing.random_ping_ticks;
        let rounds = config.timing.tick.as_micros() * rounds(nodes, config) as u128;
        let ticks = config.ping_interval().as_micros().checked_div(rounds);
        let ticks = ticks.and_then(|ticks| u64::try_from(ticks).ok());
        self.ping_ticks = ticks.unwrap_or(usual).clamp(1, usual.max(1));
    }
}

/// Returns how long a ping has been unanswered, if that exceeds half the node timeout and rosters
/// cover the peer.
pub(crate) fn proven_silence(nodes: &NodeTable, cx: &Context, peer: &Peer) -> Option<Duration> {
    let silence = peer.silence(cx.now.instant)?;
    let is_long = silence > cx.config.node_timeout / 2;
    (is_long && nodes.is_covered_by_rosters(peer, &cx.config)).then_some(silence)
}

/// Returns whether the local tables match the role and slots in `header`. Until they do, the sender
/// must be pinged directly, because a rejected claim may become valid later.
fn agrees_with(nodes: &NodeTable, slots: &SlotTable, header: &Header) -> bool {
    let Some(peer) = nodes.get(&header.sender) else {
        return false;
    };
    peer.primary == header.primary && slots.slots_of(&peer.shard_primary()) == *header.slots
}

/// Returns the number of exchanges that spread an update to all nodes: the bit length of the number
/// of nodes with roster support. Returns 0 if rosters are disabled.
fn exchanges(nodes: &NodeTable, config: &Config) -> usize {
    if !config.rosters {
        return 0;
    }
    let digits = nodes.last_seen().readers().checked_ilog2();
    digits.map_or(0, |digits| digits as usize + 1)
}

/// Returns the number of ping rounds that spread an update to all nodes. A round is two exchanges
/// per node: one ping sent, one received. A node that is still missed pings directly.
fn rounds(nodes: &NodeTable, config: &Config) -> usize {
    let exchanges = exchanges(nodes, config);
    exchanges.min(exchanges.div_ceil(2) + LAST_ROUNDS)
}

/// The announced state that the revision covers. Constantly changing fields are excluded.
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
    abilities: Abilities,
    /// Usually only the shard ID.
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

    /// Returns one node's view of a cluster of `count` nodes that all support rosters.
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
    fn rosters_are_bare_only_in_bursts_in_large_clusters() {
        for (count, with_ages) in [(LONG - 1, 50), (LONG, FULL_PER_TICK as usize)] {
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
