//! Compares one node with a model of slot ownership, epochs and roles.
//!
//! The input seeds a cluster and a sequence of packets, commands and committed records. After each
//! step, the node must have the model's state, and must have emitted exactly the model's events,
//! UPDATE messages and announcements. A restart from the last saved file must lose nothing.
#![no_main]

mod claims;
mod commands;
mod failover;
#[path = "../harness/mod.rs"]
mod harness;
mod migration;
mod model;
mod packets;
mod voters;

use std::mem;
use std::time::Duration;

use libfuzzer_sys::fuzz_target;
use shoal_gossip::wire::{Body, kind};
use shoal_gossip::{Epoch, Event};

use harness::Node;
use harness::draw::Draw;
use harness::state::{ME, Mask, indices, slot, slot_set};
use model::Model;

const STEPS: usize = 40;

/// The node and its model. A step applies one input to both.
struct Run {
    node: Node,
    model: Model,
    /// The slot and the member that most steps involve, so that they build on each other.
    focus: (usize, usize),
}

impl Run {
    fn new(mut draw: Draw) -> Self {
        let (size, allows_migration, late_marks) =
            (3 + draw.below(3), !draw.one_in(3), draw.flag());
        let mut node = Node::generate(draw, size, |config| {
            (config.allow_replica_migration, config.late_marks) = (allows_migration, late_marks);
        });
        node.wait(node.timeout());
        let index = node.draw.below(8);
        let owner = node.state.owners[index].filter(|it| *it != ME);
        Self {
            model: Model::new(&node),
            focus: (index, owner.unwrap_or(1)),
            node,
        }
    }

    /// Returns any node, including this node and non-members.
    fn anyone(&mut self) -> usize {
        let draw = &mut self.node.draw;
        match draw.below(6) {
            0 => ME,
            1 | 2 => self.focus.1,
            3 => draw.below(self.node.ids.len()),
            _ => draw.below(self.node.ids.len() - 2),
        }
    }

    fn slot(&mut self) -> usize {
        let other = self.node.draw.below(8);
        self.node.draw.pick(&[other, self.focus.0, self.focus.0])
    }

    /// Returns a set of slots that is usually close to those of `who`.
    fn slots_near(&mut self, who: usize) -> Mask {
        let (own, one, other) = (
            self.node.state.slots_of(who),
            1 << self.slot(),
            self.anyone(),
        );
        let other = self.node.state.slots_of(other);
        self.node.draw.pick(&[
            own,
            own,
            own | one,
            own | one,
            own & !one,
            own | other,
            other,
            one,
            0,
        ])
    }

    /// Returns an epoch next to one that the node knows.
    fn epoch(&mut self) -> u64 {
        let (who, state) = (self.anyone(), &self.model.state);
        let known = state.members[who].as_ref().map_or(0, |it| it.epoch);
        let epoch = self.node.draw.pick(&[known, state.current_epoch]);
        epoch.saturating_add_signed(self.node.draw.pick(&[-1, 0, 0, 1, 1]))
    }

    fn step(&mut self) {
        if self.node.draw.one_in(6) {
            let (timeout, instant) = (self.node.timeout(), Duration::from_micros(1));
            let time = self.node.draw.pick(&[timeout, timeout - instant, instant]);
            self.node.wait(time);
        }
        self.model.now = self.node.now.instant;
        match self.node.draw.below(20) {
            0..=6 => self.heartbeat(),
            7..=9 => self.message(),
            10..=14 => self.migration_step(),
            15 | 16 if !self.model.follows_gossip => self.commit_record(),
            15 | 16 => self.command(),
            17 | 18 => self.failover_call(),
            _ => self.change_authority(),
        }
        self.compare();
        if self.node.draw.one_in(8) {
            self.node.check_broadcast();
        }
    }

    fn compare(&mut self) {
        let (node, model) = (&mut self.node, &mut self.model);
        let expected = mem::take(&mut model.expected);
        assert_eq!(node.state, model.state);
        assert_eq!(*node.gossip.unclaimed_slots(), slot_set(model.unclaimed));
        assert_eq!(node.gossip.is_paused(), model.is_paused);
        let events = node.events.iter().filter(|event| {
            matches!(
                event,
                Event::SlotsLost(_)
                    | Event::BecomeReplicaOf { .. }
                    | Event::BecomePrimary
                    | Event::VoteRequested(_)
                    | Event::VoteReceived { .. }
                    | Event::ManualFailoverRequested { .. }
                    | Event::PrimaryPaused { .. }
                    | Event::Published { .. }
            )
        });
        assert_eq!(Vec::from_iter(events.cloned()), expected.events);
        assert_eq!(node.has_synced(), expected.is_synced, "fsync");
        assert_eq!(node.receivers(kind::PONG), expected.announced_to);
        let messages = node
            .sent
            .iter()
            .filter(|it| it.packet.body.heartbeat().is_none());
        let mut messages: Vec<(usize, Body)> = messages
            .map(|it| (it.to.unwrap(), it.packet.body.clone()))
            .collect();
        messages.sort_by_key(|it| it.0);
        assert_eq!(messages, expected.messages);
        for index in indices(!0) {
            let source = model.atomic[index].or(model.state.importing[index]);
            let shown = node.view.importing(slot(index)).map(|it| it.id);
            assert_eq!(shown, source.map(|it| node.ids[it]));
        }

        let (slots, epoch) = (self.node.draw.word() as Mask, self.epoch());
        let conflict = self
            .node
            .gossip
            .claim_conflict(&slot_set(slots), Epoch(epoch));
        assert_eq!(conflict, self.model.first_newer(slots, epoch).map(slot));
    }
}

fuzz_target!(|data: &[u8]| {
    let mut run = Run::new(Draw::guided(data));
    (0..STEPS).for_each(|_| run.step());
    run.node.check_restart();
    run.reset();
});
