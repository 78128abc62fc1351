//! The packets of the played members, and the rules for the heartbeats of the node under test.

use shoal_gossip::wire::{
    Capabilities, ClusterTag, Extension, GossipEntry, Header, Heartbeat, IpText, MessageFlags,
    NodeFlags, kind,
};
use shoal_gossip::{Address, ClusterState, Epoch, ReplOffset};

use super::Node;
use super::state::{ME, address, slot_set};

pub fn with_entry(entry: GossipEntry) -> Heartbeat {
    Heartbeat {
        gossip: vec![entry],
        ..Heartbeat::new()
    }
}

pub fn with_extensions(extensions: impl IntoIterator<Item = Extension>) -> Heartbeat {
    Heartbeat {
        extensions: extensions.into_iter().collect(),
        ..Heartbeat::new()
    }
}

impl Node {
    /// Returns a header of `who` that agrees with all that the node knows.
    pub fn header(&self, who: usize) -> Header {
        let (state, address) = (&self.state, self.address(who));
        let head = state.knows(who).then(|| state.head(who));
        Header {
            port: address.port,
            pport: address.other_port,
            cport: address.bus_port,
            current_epoch: Epoch(state.current_epoch),
            config_epoch: Epoch(head.map_or(0, |it| state.get(it).epoch)),
            offset: ReplOffset(0),
            sender: self.ids[who],
            slots: Box::new(slot_set(head.map_or(0, |it| state.slots_of(it)))),
            primary: head.filter(|it| *it != who).map(|it| self.ids[it]),
            ip: IpText::EMPTY,
            flags: self.role_flag(who) | NodeFlags::MYSELF,
            state: ClusterState::Ok,
            mflags: MessageFlags::empty(),
            cluster: ClusterTag::default(),
            abilities: Capabilities::empty(),
        }
    }

    /// Returns a gossip entry about `who` with its role and `flags`.
    pub fn entry(&self, who: usize, flags: NodeFlags) -> GossipEntry {
        let address = self.address(who);
        GossipEntry {
            node: self.ids[who],
            ping_sent: 0,
            pong_received: 0,
            ip: IpText::new(&address.ip).unwrap(),
            port: address.port,
            cport: address.bus_port,
            flags: self.role_flag(who) | flags,
            pport: address.other_port,
        }
    }

    fn address(&self, who: usize) -> Address {
        let known = self.state.members[who].as_ref();
        known
            .and_then(|it| it.address.clone())
            .unwrap_or_else(|| address(who))
    }

    fn role_flag(&self, who: usize) -> NodeFlags {
        match self.state.knows(who) && !self.state.is_primary(who) {
            true => NodeFlags::REPLICA,
            false => NodeFlags::PRIMARY,
        }
    }

    /// Returns the members with an established outbound connection.
    pub fn reachable(&self) -> Vec<usize> {
        let mut members = self.state.others();
        members.retain(|who| {
            self.peer(*who)
                .outbound
                .is_some_and(|it| self.open.contains(&it))
        });
        members
    }

    /// Makes the node broadcast a PONG, and checks that each one describes its state.
    pub fn check_broadcast(&mut self) {
        let (shard_only, offset) = (self.draw.one_in(3), ReplOffset(self.draw.number(u64::MAX)));
        self.gossip.set_offset(offset);
        self.call(|it, now| it.broadcast_pong(now, shard_only));
        let mut receivers = self.reachable();
        receivers.retain(|who| !shard_only || self.state.is_in_my_shard(*who));
        assert_eq!(self.receivers(kind::PONG), receivers);
        for sent in &self.sent {
            let header = &sent.packet.header;
            let mut expected = Header {
                offset,
                state: self.gossip.state(),
                mflags: header.mflags,
                abilities: header.abilities,
                ..self.header(ME)
            };
            expected.flags |= header.flags & NodeFlags::MIGRATE_TO;
            assert_eq!(*header, expected);
            let is_paused = self.gossip.is_paused() && self.state.is_primary(ME);
            assert_eq!(header.mflags.contains(MessageFlags::PAUSED), is_paused);
            self.check_gossip(
                sent.to.unwrap(),
                &sent.packet.body.heartbeat().unwrap().gossip,
            );
        }
    }

    /// Checks that `gossip` has each PFAIL member once, and a small sample of the other members.
    fn check_gossip(&self, receiver: usize, gossip: &[GossipEntry]) {
        let mut listed = 0;
        for who in self.state.others() {
            let (member, peer) = (self.state.get(who), self.peer(who));
            let entries = Vec::from_iter(gossip.iter().filter(|it| it.node == self.ids[who]));
            let most = usize::from(member.is_suspected || who != receiver);
            assert!((usize::from(member.is_suspected)..=most).contains(&entries.len()));
            let Some(entry) = entries.first() else {
                continue;
            };
            listed += 1;
            let seconds = |at| {
                ((self.now.unix_micros - self.since(at).as_micros() as u64) / 1_000_000) as u32
            };
            let mut expected = self.entry(who, entry.flags & NodeFlags::MIGRATE_TO);
            expected.flags.set(NodeFlags::PFAIL, member.is_suspected);
            expected.flags.set(NodeFlags::FAIL, member.is_failed);
            expected
                .flags
                .set(NodeFlags::EXTENSIONS, peer.extensions_supported);
            expected.ping_sent = peer.ping_sent.map_or(0, seconds);
            expected.pong_received = peer.pong_received.map_or(0, seconds);
            assert_eq!(**entry, expected);
        }
        assert_eq!(listed, gossip.len(), "an entry describes no other member");
    }
}
