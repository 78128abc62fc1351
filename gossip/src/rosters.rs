//! Rosters: nodes of our kind tell each other which nodes they have heard of, so that not all have to ask all.
//!
//! The reference servers ping each node whose last pong is older than half a node timeout, and so do we. But a pong that
//! another node got counts, too, if it said what we know already ([`crate::last_seen`]). So a large cluster is quiet, and a node
//! that has something new to say is asked by all others within half a node timeout, as ever. Nodes of our own shard are
//! always asked themselves: their offsets change all the time.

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

/// No cluster has more nodes than this many binary digits can count.
const DIGITS_MAX: usize = 16;

/// In so many rounds news get from most nodes to all.
const LAST_ROUNDS: usize = 2;

/// So many rosters tell ages in the time of a tick, if they are long. That is several times what a quiet node sends. When all
/// nodes connect at once, or hear of a failover, each hears the others itself, and ages would be half of all that is sent.
const FULL_PER_TICK: u32 = 16;

/// A roster of so many nodes is long.
pub(crate) const LONG: usize = 100;

/// What we have said about ourselves, how often that has changed, and what is known of the rosters of others.
#[derive(Clone, Debug)]
pub(crate) struct Rosters {
    revision: u16,
    said: Option<Said>,
    /// When a table of another node was last found to be another one than ours.
    differed: Option<Instant>,
    /// When we last learnt what others have heard, the latest last.
    learnt: VecDeque<Instant>,
    /// How long an answer has taken lately, at most.
    round_trip: Duration,
    /// After how many ticks a node is pinged at random.
    ping_ticks: u64,
    /// Until when rosters are counted, and how many there were.
    counted: (Instant, u32),
}

impl Rosters {
    /// After a restart the count must not go on where it began before, so it begins somewhere.
    pub(crate) const fn new(revision: u16) -> Self {
        Self {
            revision,
            said: None,
            differed: None,
            learnt: VecDeque::new(),
            round_trip: Duration::ZERO,
            ping_ticks: 1,
            counted: (Instant::ORIGIN, 0),
        }
    }

    /// Adds to a heartbeat, if its receiver understands that, which nodes we have heard of.
    pub(crate) fn add(
        &mut self,
        nodes: &mut NodeTable,
        slots: &SlotTable,
        cx: &Context,
        header: &Header,
        extensions: &mut Vec<Extension>,
    ) {
        let shown = header.primary.unwrap_or(header.sender);
        let says = Said::new(header, slots.digest_of(&shown), extensions);
        if self.said.as_ref() != Some(&says) {
            self.said = Some(says);
            self.revision = self.revision.wrapping_add(1).max(1);
        }
        let revision = self.revision.to_be_bytes();
        let now = cx.now.instant;
        let me = nodes.my_place();
        nodes.last_heard_mut().hear(me, now);
        nodes.last_heard_mut().revise(me, revision);
        extensions.push(Extension::Roster(self.next_roster(nodes, cx)));
    }

    /// With ages, unless there were enough of those lately.
    fn next_roster(&mut self, nodes: &NodeTable, cx: &Context) -> Roster {
        let (now, revision) = (cx.now.instant, self.revision.to_be_bytes());
        let (until, count) = &mut self.counted;
        if *until <= now {
            (*until, *count) = (now + cx.config.timing.tick, 0);
        }
        if nodes.len() >= LONG && *count == FULL_PER_TICK {
            return nodes.last_heard().bare_roster(revision);
        }
        *count = FULL_PER_TICK.min(*count + 1);
        nodes
            .last_heard()
            .roster(revision, now, self.longest_silence(&cx.config))
    }

    /// A ping was answered. What was long ago is forgotten step by step.
    pub(crate) fn note_round_trip(&mut self, config: &Config, took: Duration) {
        // A lost ping that is answered later says nothing about the way.
        let took = took.min(config.ping_interval() / 4);
        self.round_trip = took.max(self.round_trip * 15 / 16);
    }

    /// A node of our kind tells which nodes it has heard of.
    pub(crate) fn take(
        &mut self,
        nodes: &mut NodeTable,
        slots: &SlotTable,
        cx: &Context,
        header: &Header,
        roster: &Roster,
    ) {
        let place = nodes.place(&header.sender);
        let Some(place) = place.filter(|_| cx.config.rosters) else {
            return;
        };
        let revision = match agrees_with(nodes, slots, header) {
            true => roster.revision,
            false => NO_REVISION,
        };
        let now = cx.now.instant;
        let heard = nodes.last_heard_mut();
        heard.revise(place, revision);
        heard.hear(place, now);
        if heard.is_bare(roster) {
            return;
        }
        // When it was sent, or earlier. If it was taken for younger than it is, ages would shrink from hop
        // to hop, and a silent node would be heard of for ever.
        let sent = Instant::ORIGIN + now.since(Instant::ORIGIN + self.round_trip);
        if !heard.merge(roster, sent) {
            self.differed = Some(now);
            return;
        }
        if self.learnt.len() >= DIGITS_MAX {
            self.learnt.pop_front();
        }
        self.learnt.push_back(now);
    }

    /// Whether a node has said nothing to any other for a whole node timeout although it should have. Our own ping has proved
    /// half of that; of the time before we know because others would have told us, if enough of them spoke since.
    pub(crate) fn is_silent_to_all(&self, nodes: &NodeTable, cx: &Context, peer: &Peer) -> bool {
        let silence = proven_silence(nodes, cx, peer);
        let last = nodes.last_pong(peer, &cx.config);
        let (Some(silence), Some(last)) = (silence, last) else {
            return false;
        };
        let learnt = self.learnt.iter().rev();
        let told = learnt.take_while(|at| cx.since(**at) <= silence).count();
        cx.since(last) > self.longest_silence(&cx.config) && told >= exchanges(nodes, &cx.config)
    }

    /// A living node says something with each of its random pings, so it owes a word only when the next one is due. It has
    /// nearly always answered another one since the last one, too: so a tick less.
    pub(crate) fn longest_silence(&self, config: &Config) -> Duration {
        let ticks = self.ping_ticks.saturating_sub(1);
        let ticks = u32::try_from(ticks).unwrap_or(u32::MAX);
        config.node_timeout + config.timing.tick.saturating_mul(ticks)
    }

    /// Whether all tables have had the same nodes lately, so that no node waits to hear of one.
    pub(crate) fn tables_agree(&self, cx: &Context) -> bool {
        // A node whose table differs says so with each heartbeat, and these are some ticks apart however short a node timeout is.
        let timing = &cx.config.timing;
        let ticks = u32::try_from(timing.random_ping_ticks).unwrap_or(u32::MAX);
        let lately = timing.tick.saturating_mul(ticks);
        let lately = cx.config.ping_interval().max(lately);
        self.differed.is_none_or(|at| cx.since(at) > lately)
    }

    /// After how many ticks a node is pinged at random.
    pub(crate) const fn ping_ticks(&self) -> u64 {
        self.ping_ticks
    }

    /// News have to be everywhere before all nodes ask for themselves.
    pub(crate) fn update_ping_ticks(&mut self, nodes: &NodeTable, config: &Config) {
        let usual = config.timing.random_ping_ticks;
        let rounds = config.timing.tick.as_micros() * rounds(nodes, config) as u128;
        let ticks = config.ping_interval().as_micros().checked_div(rounds);
        let ticks = ticks.and_then(|ticks| u64::try_from(ticks).ok());
        self.ping_ticks = ticks.unwrap_or(usual).clamp(1, usual.max(1));
    }
}

/// How long a ping has waited, if that is half a node timeout and others may speak for the node.
pub(crate) fn proven_silence(nodes: &NodeTable, cx: &Context, peer: &Peer) -> Option<Duration> {
    let silence = peer.silence(cx.now.instant)?;
    let is_long = silence > cx.config.node_timeout / 2;
    (is_long && nodes.is_vouched_for(peer, &cx.config)).then_some(silence)
}

/// Whether we believe all that a node says about itself. As long as we do not, it has to be asked again and again:
/// what is wrong today may be right when others have given up their claims.
fn agrees_with(nodes: &NodeTable, slots: &SlotTable, header: &Header) -> bool {
    let Some(peer) = nodes.get(&header.sender) else {
        return false;
    };
    peer.primary == header.primary && slots.slots_of(&peer.head()) == *header.slots
}

/// What one node hears all know after about as many exchanges as their number has binary digits.
/// Without rosters news go round by themselves.
fn exchanges(nodes: &NodeTable, config: &Config) -> usize {
    if !config.rosters {
        return 0;
    }
    let digits = nodes.last_heard().readers().checked_ilog2();
    digits.map_or(0, |digits| digits as usize + 1)
}

/// How often every node has to ping another until news are everywhere. In a round each is also pinged once, which makes two
/// exchanges; the last nodes need a few rounds more. A node that is missed all the same asks for itself.
fn rounds(nodes: &NodeTable, config: &Config) -> usize {
    let exchanges = exchanges(nodes, config);
    exchanges.min(exchanges.div_ceil(2) + LAST_ROUNDS)
}

/// What a node says about itself, without what changes all the time: that is no news.
#[derive(Clone, Debug, Eq, PartialEq)]
struct Said {
    sender: NodeId,
    primary: Option<NodeId>,
    /// A digest.
    slots: u64,
    config_epoch: Epoch,
    ip: IpText,
    ports: [u16; 3],
    flags: NodeFlags,
    cluster: ClusterTag,
    abilities: Abilities,
    /// Mostly the shard alone.
    extensions: SmallVec<[Extension; 1]>,
}

impl Said {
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

    /// So many nodes that write rosters, as one of them sees them.
    fn cluster_of(count: usize) -> Cluster {
        let mut cluster = Gossip::new(Config::new(1, 2), 1, Now::default()).cluster;
        let (nodes, cx) = (&mut cluster.nodes, &mut cluster.cx);
        while nodes.len() < count {
            let id = NodeId::random(&mut cx.rng);
            nodes.insert(cx.blank_peer(id));
        }
        (0..count).for_each(|place| nodes.last_heard_mut().revise(place, [1, 1]));
        cluster
    }

    #[test]
    fn a_thousand_nodes_ping_once_a_second_unless_their_timeout_is_short() {
        for (count, seconds, ticks) in [(6, 15, 10), (1000, 15, 10), (6, 2, 3), (1000, 2, 1)] {
            let mut cluster = cluster_of(count);
            let config = &mut cluster.cx.config;
            config.node_timeout = Duration::from_secs(seconds);
            cluster.rosters.update_ping_ticks(&cluster.nodes, config);
            assert_eq!(cluster.rosters.ping_ticks(), ticks, "{count}, {seconds} s");
        }
    }

    #[test]
    fn only_a_burst_of_long_rosters_goes_without_ages() {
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
