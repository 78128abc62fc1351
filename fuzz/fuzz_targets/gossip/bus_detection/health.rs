//! The cluster state: it needs a majority, slot coverage, and voters that know this node.

use std::time::Duration;

use shoal_gossip::wire::{Body, Capabilities, Extension, Heartbeat};
use shoal_gossip::{Authority, ClusterState, Event, Gossip, Instant, Output, SlotSet};

use super::harness::draw::Draw;
use super::harness::packets::with_extensions;
use super::harness::state::{ME, State, cluster_state, shard, slot, slot_set};
use super::harness::{Node, TICK, config};

/// The model of the delays before a primary serves clients.
pub struct Health {
    pub is_forced_down: bool,
    is_ok: bool,
    /// When the startup delay ends.
    writable: Instant,
    /// When the delay after the last minority partition ends.
    rejoined: Instant,
}

impl Health {
    pub fn new(node: &Node) -> Self {
        let delay = node.gossip.config().timing.writable_delay;
        Self {
            is_forced_down: false,
            is_ok: delay.is_zero() || !node.state.is_primary(ME),
            writable: node.now.instant + delay,
            rejoined: Instant::ORIGIN,
        }
    }

    /// Checks the state and its event after a call.
    pub fn check(&mut self, node: &Node, has_majority: bool) {
        let (now, timing) = (node.now.instant, &node.gossip.config().timing);
        let (was_ok, waits) = (self.is_ok, !self.is_ok && node.state.is_primary(ME));
        let is_starting = waits && now < self.writable;
        if !has_majority && !is_starting {
            self.rejoined = now
                + node
                    .timeout()
                    .clamp(timing.rejoin_delay_min, timing.rejoin_delay_max);
        }
        let is_delayed = waits && now < self.writable.max(self.rejoined);
        self.is_ok = has_majority && !self.is_forced_down && !is_delayed;
        assert_eq!(node.gossip.state(), cluster_state(self.is_ok));
        let changes = node
            .events
            .iter()
            .filter(|it| matches!(it, Event::StateChanged(_)));
        let change = Event::StateChanged(cluster_state(self.is_ok));
        assert!(changes.eq((self.is_ok != was_ok).then_some(&change)));
    }
}

/// With `cluster-require-full-coverage`, one slot without a live owner takes the cluster down.
pub fn coverage(mut draw: Draw) {
    let (is_required, has_gap, has_failure) = (!draw.one_in(4), draw.one_in(3), draw.flag());
    let mut node = Node::among_primaries(draw, 3, |config| {
        (config.require_full_coverage, config.timing.writable_delay) =
            (is_required, Duration::ZERO);
    });
    if has_failure {
        node.receive_from(1, Body::Fail(node.ids[2]));
    }
    // The harness does not track the other slots, so continue without it.
    let Node {
        mut gossip, now, ..
    } = node;
    let mut rest = SlotSet::full().difference(&slot_set(0b111));
    if has_gap {
        rest.remove(slot(7));
    }
    gossip.add_slots(now, &Vec::from_iter(rest.iter())).unwrap();
    assert_eq!(
        gossip.state(),
        cluster_state(!is_required || !has_gap && !has_failure)
    );
    assert_eq!(gossip.view().options().require_full_coverage, is_required);
    let mut outputs = std::iter::from_fn(|| gossip.poll_output());
    assert!(outputs.any(|it| it == Output::Event(Event::ViewChanged)));
}

/// A node stops serving once the voters that know it are no majority. After a restart in voter
/// mode, an owner also waits until a majority have shown that they know it.
pub fn recognition(mut draw: Draw) {
    let (size, has_record, mut config) = (2 + draw.below(4), draw.flag(), config(&mut draw));
    let timing = &mut config.timing;
    (
        timing.writable_delay,
        timing.rejoin_delay_min,
        timing.rejoin_delay_max,
    ) = Default::default();
    (config.route.allow_reads_when_down, config.rosters) = (true, draw.flag());
    let has_rosters = config.rosters;
    let mut node = Node::restore(draw, State::of_primaries(size), config);
    node.gossip
        .support_record(has_record.then(|| "state".into()));
    if has_record {
        let voters = Authority::Record(node.ids[..size].to_vec());
        node.call(|it, now| it.set_authority(now, voters));
    }
    node.call(Gossip::handle_timeout);
    (1..size).for_each(|who| node.establish(node.outbound(who)));
    let (mut unaware, mut confirmed) = (vec![false; size], vec![!has_record; size]);
    let mut joined = vec![Instant::ORIGIN; size];
    confirmed[ME] = true;
    for _ in 0..16 {
        let who = 1 + node.draw.below(size - 1);
        let time = node.draw.pick(&[0, 0, 1, 10]);
        node.wait(TICK * time);
        let (is_shoal, is_answer) = (!node.draw.one_in(6), !node.draw.one_in(6));
        let mut header = node.header(who);
        header.abilities = Capabilities::EXTENSIONS | Capabilities::ROSTER;
        header.abilities.set(Capabilities::VOTERS, is_shoal);
        let (heartbeat, is_proof) = match node.draw.below(5) {
            0 => (
                with_extensions([Extension::RecordStatus("a status".into())]),
                true,
            ),
            1 => (
                with_extensions([Extension::ShardId(shard(who))]),
                !has_rosters,
            ),
            _ => (Heartbeat::new(), false),
        };
        if !is_answer && node.peer(who).inbound.is_none() {
            joined[who] = node.now.instant;
        }
        let link = if is_answer {
            node.outbound(who)
        } else {
            node.inbound(who)
        };
        node.receive(link, header, Body::Pong(heartbeat));
        let is_joining = !has_record && node.since(joined[who]) <= Duration::from_secs(1);
        if is_proof || !is_shoal || is_joining {
            (unaware[who], confirmed[who]) = (false, true);
        } else {
            unaware[who] |= is_answer;
        }
        let count = |flags: &[bool]| flags.iter().filter(|it| **it).count();
        let is_forgotten = 2 * (size - count(&unaware)) <= size;
        assert_eq!(node.gossip.unaware_voters(), count(&unaware));
        assert_eq!(node.gossip.is_forgotten(), is_forgotten);
        assert_eq!(node.view.options().allow_reads_when_down, !is_forgotten);
        assert_eq!(
            node.view.options().allow_pubsubshard_when_down,
            !is_forgotten
        );
        let is_ok = node.gossip.state() == ClusterState::Ok;
        assert_eq!(is_ok, !is_forgotten && 2 * count(&confirmed) > size);
    }
}
