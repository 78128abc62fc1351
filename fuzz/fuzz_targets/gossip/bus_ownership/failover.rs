//! The steps with the calls of the failover state machines.

use shoal_gossip::wire::{Body, MessageFlags, Publication, kind};
use shoal_gossip::{Epoch, Gossip};

use super::Run;
use super::harness::state::ME;

impl Run {
    pub fn failover_call(&mut self) {
        let (who, epoch, flag) = (self.anyone(), self.epoch(), self.node.draw.flag());
        let (node, model) = (&mut self.node, &mut self.model);
        let (id, is_primary) = (node.ids[who], model.state.is_primary(ME));
        let receiver = Some(who).filter(|it| *it != ME && model.state.knows(*it));
        let to_all = |body: Body| {
            Vec::from_iter(
                model
                    .state
                    .others()
                    .into_iter()
                    .map(|it| (it, body.clone())),
            )
        };
        match node.draw.below(if model.follows_gossip { 16 } else { 10 }) {
            0 => {
                node.call(|it, now| it.send_vote(now, id));
                (model.state.last_vote, model.expected.is_synced) =
                    (model.state.current_epoch, true);
                model
                    .expected
                    .messages
                    .extend(receiver.map(|it| (it, Body::AuthAck)));
            }
            1 => {
                node.call(|it, _| it.set_last_vote_epoch(Epoch(epoch)));
                model.expected.is_synced =
                    std::mem::replace(&mut model.state.last_vote, epoch) != epoch;
            }
            2 => {
                node.call(|it, now| it.broadcast_vote_request(now, it.current_epoch(), flag));
                let mut flags = node.sent.iter().map(|it| it.packet.header.mflags);
                assert!(flags.all(|it| it.contains(MessageFlags::FORCE_ACK) == flag));
                (model.expected.messages, model.expected.is_synced) =
                    (to_all(Body::AuthRequest), true);
            }
            3 => {
                node.call(|it, now| it.announce_failure(now, id));
                if receiver.is_some_and(|it| model.state.get(it).is_failed) {
                    model.expected.messages = to_all(Body::Fail(id));
                }
            }
            4 => {
                node.call(|it, _| it.send_mfstart(id));
                model
                    .expected
                    .messages
                    .extend(receiver.map(|it| (it, Body::MfStart)));
            }
            5 => {
                node.call(|it, _| it.set_paused(flag));
                (model.is_paused, model.requester) = (flag, model.requester.filter(|_| flag));
                let pings = node
                    .sent
                    .iter()
                    .filter(|it| it.packet.body.kind() == kind::PING);
                assert!(pings.map(|it| it.to.unwrap()).eq(model.requester));
            }
            6 => {
                node.call(|it, now| it.publish(now, "a".into(), "b".into(), flag));
                let publication = Publication {
                    channel: "a".into(),
                    message: "b".into(),
                };
                let mut messages = to_all(if flag {
                    Body::PublishShard(publication)
                } else {
                    Body::Publish(publication)
                });
                messages.retain(|(it, _)| {
                    !flag || model.state.is_in_my_shard(*it) || model.share_shard(*it, ME)
                });
                model.expected.messages = messages;
            }
            7 => {
                node.call(|it, _| it.clear_foreign_data());
                model.state.has_foreign_data = false;
            }
            8 => {
                node.call(Gossip::clear_open_slots);
                let mut open = model.state.migrating.iter().chain(&model.state.importing);
                if !is_primary && open.any(Option::is_some) {
                    model.close_all_slots();
                }
            }
            9 => assert_eq!(
                node.call(|it, now| it.become_replica_of(now, id)),
                model.follow(who)
            ),
            10 => assert_eq!(
                node.call(|it, _| it.raise_current_epoch()).0,
                model.raise_epoch()
            ),
            11 => assert_eq!(node.call(|it, _| it.bump_epoch()), model.bump()),
            12 => {
                let expected = is_primary.then(|| {
                    let unseen = model.raise_epoch();
                    model.outbid(unseen)
                });
                assert_eq!(node.call(Gossip::outbid_unseen_claim), expected);
            }
            _ => {
                assert_eq!(
                    node.call(|it, now| it.promote_self(now, Epoch(epoch))),
                    !is_primary
                );
                if !is_primary {
                    model.state.get_mut(ME).epoch = epoch.max(model.state.get(ME).epoch);
                    model.see_epoch(epoch);
                    model.promote_self();
                    model.announce();
                    model.expected.is_synced = true;
                }
            }
        }
    }
}
