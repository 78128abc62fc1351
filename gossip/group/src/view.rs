//! Queries about the processes and the voters that a coordinator knows.

use core::net::SocketAddr;

use shoal_coordinator::Coordinator;
use shoal_gossip::Peer;
use shoal_record::{Agreement, Phase, Record, Status};
use shoal_slots::NodeId;

use crate::event::Member;

#[derive(Clone, Copy)]
pub(crate) struct View<'a> {
    coordinator: &'a Coordinator,
}

impl<'a> View<'a> {
    pub(crate) const fn new(coordinator: &'a Coordinator) -> Self {
        Self { coordinator }
    }

    pub(crate) fn my_id(self) -> NodeId {
        self.coordinator.gossip().my_id()
    }

    pub(crate) fn peer(self, id: NodeId) -> Option<&'a Peer> {
        self.coordinator.gossip().node(&id)
    }

    /// Returns the last known address of a process, whether or not it is up.
    pub(crate) fn address_of(self, id: NodeId) -> Option<SocketAddr> {
        let address = &self.peer(id)?.address;
        Some(SocketAddr::new(address.ip.parse().ok()?, address.bus_port))
    }

    /// Returns the process `id` if it is up. This process always is.
    pub(crate) fn member(self, id: NodeId) -> Option<Member> {
        let peer = self.peer(id)?;
        let has_answered = !peer.handshake && peer.data_received.is_some();
        if id != self.my_id() && !(has_answered && peer.is_alive()) {
            return None;
        }
        let address = self.address_of(id)?;
        Some(Member { id, address })
    }

    /// Returns the processes that are up, in the order of their IDs.
    pub(crate) fn members(self) -> impl Iterator<Item = Member> + 'a {
        let peers = self.coordinator.gossip().nodes();
        peers.filter_map(move |peer| self.member(peer.id))
    }

    /// Returns the only process that is up at `address`. There can be two until a replaced process
    /// times out.
    pub(crate) fn member_at(self, address: SocketAddr) -> Option<NodeId> {
        let mut members = self.members().filter(|member| member.address == address);
        let first = members.next()?;
        members.next().is_none().then_some(first.id)
    }

    pub(crate) fn agreement(self) -> Option<&'a Agreement> {
        Some(self.coordinator.voters()?.agreement())
    }

    /// Returns the committed record, even while it is being enabled.
    pub(crate) fn record(self) -> Option<&'a Record> {
        Some(self.agreement()?.record()?)
    }

    pub(crate) fn status_of(self, id: NodeId) -> Option<Status> {
        self.agreement()?.status_of(&id)
    }

    /// Returns the version of [`Self::record`] that a process is known to use.
    pub(crate) fn version_at(self, id: NodeId) -> Option<u64> {
        let status = self.status_of(id).filter(|status| status.is_active)?;
        let position = status.position?;
        (position.id == self.record()?.id()).then_some(position.version)
    }

    /// Returns whether the record lists a process as a voter, and the process is not known to have
    /// lost or left that record.
    pub(crate) fn is_voter(self, id: NodeId) -> bool {
        let token = self.record().and_then(|record| record.voters().get(&id));
        let has_record = || self.version_at(id).is_some();
        token.is_some_and(|token| {
            let status = self.status_of(id);
            status.is_none_or(|status| status.token == *token && has_record())
        })
    }

    /// Returns whether this process is a voter of a group whose founding is complete.
    pub(crate) fn can_vote(self) -> bool {
        let phase = self.record().map(Record::phase);
        phase == Some(Phase::Enabled) && self.is_voter(self.my_id())
    }

    /// Returns whether this process is a voter, and reaches a majority of the voters.
    pub(crate) fn is_in_majority(self) -> bool {
        self.can_vote() && self.coordinator.gossip().reaches_majority()
    }

    /// Returns the number of voters that are up and have a lower ID than this process.
    pub(crate) fn rank(self) -> u32 {
        let precedes = |member: &Member| member.id < self.my_id() && self.is_voter(member.id);
        self.members().filter(precedes).count() as u32
    }
}
