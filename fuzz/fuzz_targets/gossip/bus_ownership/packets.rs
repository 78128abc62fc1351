//! The steps in which a member sends a packet.

use shoal_gossip::wire::{Body, Extension, MessageFlags, Publication, Update};
use shoal_gossip::{Epoch, Event, ReplOffset, Role, ShardId, VoteRequest};

use super::Run;
use super::harness::packets::with_extensions;
use super::harness::state::{ME, Mask, shard, slot_set};
use super::model::Model;

/// The contents of a header.
#[derive(Clone, Copy)]
struct Claim {
    sender: usize,
    primary: Option<usize>,
    slots: Mask,
    epoch: u64,
    current_epoch: u64,
    mflags: MessageFlags,
    offset: ReplOffset,
}

impl Run {
    /// Returns a header that often differs from what the node knows about its sender.
    fn claim(&mut self) -> Claim {
        let (sender, other) = (self.anyone(), self.anyone());
        let state = &self.model.state;
        let sender = if sender != ME && state.knows(sender) {
            sender
        } else {
            1
        };
        let (known, head) = (state.get(sender).primary, state.head(sender));
        let other = Some(other).filter(|it| *it != sender);
        let primary = self
            .node
            .draw
            .pick(&[known, known, known, None, None, other]);
        let (epoch, known_epoch) = (state.get(head).epoch, state.current_epoch);
        let epochs = [epoch, self.epoch(), self.epoch()];
        let epoch = self.node.draw.pick(&epochs);
        let epochs = [epoch, epoch, known_epoch.max(epoch), self.epoch()];
        Claim {
            sender,
            primary,
            slots: self.slots_near(primary.unwrap_or(head)),
            epoch,
            current_epoch: self.node.draw.pick(&epochs),
            mflags: MessageFlags::from_bits_retain(self.node.draw.below(4) as u8),
            offset: ReplOffset(self.node.draw.word()),
        }
    }

    fn deliver(&mut self, claim: Claim, body: Body) {
        let node = &mut self.node;
        let (link, mut header) = (node.inbound(claim.sender), node.header(claim.sender));
        header.primary = claim.primary.map(|it| node.ids[it]);
        *header.slots = slot_set(claim.slots);
        (header.config_epoch, header.current_epoch) =
            (Epoch(claim.epoch), Epoch(claim.current_epoch));
        (header.mflags, header.offset) = (claim.mflags, claim.offset);
        node.receive(link, header, body);
        let offset = node.gossip.offset_of(&node.ids[claim.sender]);
        assert_eq!(offset, Some((claim.offset, Some(node.now.instant))));
    }

    pub fn heartbeat(&mut self) {
        let claim = self.claim();
        let announced = self
            .node
            .draw
            .one_in(6)
            .then(|| shard(self.node.draw.below(5)));
        let heartbeat = with_extensions(announced.map(Extension::ShardId));
        let is_ping = self.node.draw.flag();
        self.deliver(
            claim,
            if is_ping {
                Body::Ping(heartbeat)
            } else {
                Body::Pong(heartbeat)
            },
        );
        let replies = self.node.sent.iter().filter(|it| it.link.is_inbound());
        assert_eq!(replies.count(), usize::from(is_ping));
        self.model.apply_header(claim, true);
        if !self.model.is_overtaken(claim) {
            self.model.apply_role(claim);
            self.model.apply_slots(claim);
            self.model.apply_shard(claim, announced);
        }
    }

    pub fn message(&mut self) {
        let (claim, subject, epoch) = (self.claim(), self.anyone(), self.epoch());
        let (slots, model) = (self.slots_near(subject), &mut self.model);
        model.apply_header(claim, false);
        let (from, is_other) = (
            model.ids[claim.sender],
            subject != ME && model.state.knows(subject),
        );
        let body = match self.node.draw.below(9) {
            0 => {
                if is_other {
                    model.state.get_mut(subject).is_failed = true;
                }
                Body::Fail(model.ids[subject])
            }
            1 => {
                if model.follows_gossip && model.state.has_slots(claim.sender) {
                    let epoch = Epoch(claim.current_epoch);
                    model
                        .expected
                        .events
                        .push(Event::VoteReceived { from, epoch });
                }
                Body::AuthAck
            }
            2 | 3 => {
                model.apply_vote_request(claim);
                Body::AuthRequest
            }
            4 => {
                model.apply_candidate(claim);
                if model.state.is_primary(ME) && model.state.get(claim.sender).primary == Some(ME) {
                    model.requester = Some(claim.sender);
                    model
                        .expected
                        .events
                        .push(Event::ManualFailoverRequested { from });
                }
                Body::MfStart
            }
            5 => {
                let (channel, message, shard) =
                    ("channel".into(), "message".into(), self.node.draw.flag());
                let publication = Publication { channel, message };
                let Publication { channel, message } = publication.clone();
                model.expected.events.push(Event::Published {
                    channel,
                    message,
                    shard,
                });
                if shard {
                    Body::PublishShard(publication)
                } else {
                    Body::Publish(publication)
                }
            }
            _ => {
                if model.follows_gossip && is_other && epoch > model.state.get(subject).epoch {
                    model.note_takeover(subject);
                    model.promote_peer(subject);
                    model.set_epoch(subject, epoch);
                    model.claim(subject, slots, epoch);
                }
                let (config_epoch, node, slots) =
                    (Epoch(epoch), model.ids[subject], slot_set(slots));
                Body::Update(Box::new(Update {
                    config_epoch,
                    node,
                    slots,
                }))
            }
        };
        self.deliver(claim, body);
    }
}

impl Model {
    fn set_epoch(&mut self, who: usize, epoch: u64) {
        self.state.get_mut(who).epoch = epoch;
        self.advanced_at[who] = self.now;
        self.expected.is_synced |= self.state.get(who).primary.is_none();
    }

    fn apply_header(&mut self, claim: Claim, is_heartbeat: bool) {
        let Claim { sender, offset, .. } = claim;
        self.see_epoch(claim.current_epoch);
        let matches_slots = claim.primary.is_none() && claim.slots == self.state.slots_of(sender);
        let is_recorded = !self.follows_gossip && self.state.has_slots(sender);
        if claim.epoch > self.state.get(sender).epoch
            && !is_recorded
            && (is_heartbeat || matches_slots)
        {
            self.set_epoch(sender, claim.epoch);
        }
        if claim.mflags.contains(MessageFlags::PAUSED) && self.state.head(ME) == sender {
            self.expected.events.push(Event::PrimaryPaused { offset });
        }
    }

    /// Returns whether the header predates the sender's last promotion or new epoch.
    fn is_overtaken(&self, claim: Claim) -> bool {
        let known = self.state.get(claim.sender).epoch;
        let has_won = claim.primary.is_some() && self.state.has_slots(claim.sender);
        self.is_recent(self.advanced_at[claim.sender])
            && claim.epoch < known
            && claim.current_epoch < known + u64::from(has_won)
    }

    fn note_takeover(&mut self, who: usize) {
        if self.state.get(who).primary == Some(self.state.head(ME)) {
            self.successor = Some(who);
        }
    }

    fn apply_role(&mut self, claim: Claim) {
        let Claim { sender, slots, .. } = claim;
        let is_about_owner = self.state.has_slots(sender) || claim.primary.is_none() && slots != 0;
        match claim.primary {
            _ if is_about_owner && !self.follows_gossip => {}
            Some(primary) => self.demote(sender, primary),
            None if slots != 0 => {
                self.note_takeover(sender);
                self.promote_peer(sender);
            }
            None if self.state.is_primary(sender) => {}
            None => {
                self.state.get_mut(sender).shard =
                    ShardId::parse(self.ids[sender].as_bytes()).unwrap();
                self.promote_peer(sender);
            }
        }
    }

    fn demote(&mut self, who: usize, primary: usize) {
        if primary == ME {
            self.inform(who, !0);
        }
        self.state.get_mut(who).role = Role::Replica;
        self.set_owners(self.state.slots_of(who), None);
        if self.state.knows(primary) && self.state.get(who).primary != Some(primary) {
            self.hand_over_migrations(who, primary);
            self.state.get_mut(who).primary = Some(primary);
            self.state.get_mut(who).shard = self.state.get(primary).shard;
            if self.state.head(ME) == who {
                self.follow(primary);
            }
        }
    }

    fn apply_slots(&mut self, claim: Claim) {
        let Claim {
            sender,
            slots,
            epoch,
            ..
        } = claim;
        if !self.follows_gossip {
            return;
        }
        self.inform(sender, !slots);
        let is_primary = self.state.is_primary(sender);
        if slots != self.state.slots_of(self.state.head(sender)) {
            if is_primary {
                self.claim(sender, slots, epoch);
            }
            self.correct(sender, slots, epoch);
        } else if is_primary {
            self.unclaimed &= !slots;
        }
        // Of two primaries with one epoch, the one with the smaller ID takes a new one.
        let collides = is_primary && self.state.is_primary(ME) && epoch == self.state.get(ME).epoch;
        if collides && self.ids[ME] < self.ids[sender] {
            self.take_new_epoch();
        }
    }

    fn apply_shard(&mut self, claim: Claim, announced: Option<ShardId>) {
        let state = &mut self.state;
        let is_my_primary = state.head(ME) == claim.sender;
        if !is_my_primary || claim.primary.is_none() {
            let inherited = state.get(state.head(claim.sender)).shard;
            state.get_mut(claim.sender).shard = announced.unwrap_or(inherited);
        }
        if is_my_primary {
            state.get_mut(ME).shard = state.get(claim.sender).shard;
        }
    }

    /// Takes the primary of a candidate from its request.
    fn apply_candidate(&mut self, claim: Claim) {
        if claim.primary.is_some()
            && !self.state.has_slots(claim.sender)
            && !self.is_overtaken(claim)
        {
            self.apply_role(claim);
        }
    }

    fn apply_vote_request(&mut self, claim: Claim) {
        self.apply_candidate(claim);
        if self.follows_gossip {
            self.expected
                .events
                .push(Event::VoteRequested(Box::new(VoteRequest {
                    from: self.ids[claim.sender],
                    current_epoch: Epoch(claim.current_epoch),
                    config_epoch: Epoch(claim.epoch),
                    slots: slot_set(claim.slots),
                    force: claim.mflags.contains(MessageFlags::FORCE_ACK),
                })));
            self.correct(claim.sender, claim.slots, claim.epoch);
        }
    }
}
