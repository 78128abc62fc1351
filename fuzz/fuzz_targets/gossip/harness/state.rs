//! A node's knowledge of its cluster, in a form that is cheap to compare and to model.
//!
//! Nodes and slots have small numbers here, and a set of slots is a bit mask.

use shoal_gossip::{
    Address, ClientInfo, ClusterState, Gossip, NodeId, Peer, Role, ShardId, Slot, SlotSet,
};

use super::draw::Draw;

/// The number of the node under test.
pub const ME: usize = 0;
/// The slots in use.
pub const SLOTS: [u16; 8] = [0, 1, 2, 63, 64, 8191, 16382, 16383];
/// The number of nodes that have an ID but are not members at first.
const NON_MEMBERS: usize = 2;

pub type Mask = u8;
/// A node for each slot, such as its owner.
pub type BySlot = [Option<usize>; SLOTS.len()];

pub fn slot(index: usize) -> Slot {
    Slot::new(SLOTS[index]).unwrap()
}

pub fn indices(mask: Mask) -> impl Iterator<Item = usize> {
    (0..SLOTS.len()).filter(move |index| mask >> index & 1 == 1)
}

pub fn slot_set(mask: Mask) -> SlotSet {
    indices(mask).map(slot).collect()
}

pub fn mask_of(mut has: impl FnMut(usize) -> bool) -> Mask {
    indices(!0)
        .map(|index| Mask::from(has(index)) << index)
        .sum()
}

pub fn shard(number: usize) -> ShardId {
    ShardId::parse(format!("{number:040}").as_bytes()).unwrap()
}

/// Returns the initial address of a node.
pub fn address(who: usize) -> Address {
    Address {
        ip: format!("10.0.0.{who}"),
        port: 7000 + who as u16,
        other_port: if who == ME { 0 } else { 8000 + who as u16 },
        bus_port: 17000 + who as u16,
    }
}

#[derive(Clone, Debug, PartialEq)]
pub struct Member {
    pub role: Role,
    pub primary: Option<usize>,
    pub shard: ShardId,
    pub epoch: u64,
    pub is_suspected: bool,
    pub is_failed: bool,
    /// `None` for NOADDR.
    pub address: Option<Address>,
    pub hostname: String,
    pub human_name: String,
    pub nofailover: bool,
    pub client: ClientInfo,
}

#[derive(Clone, Debug, PartialEq)]
pub struct State {
    pub members: Vec<Option<Member>>,
    pub owners: BySlot,
    pub migrating: BySlot,
    pub importing: BySlot,
    pub current_epoch: u64,
    pub last_vote: u64,
    pub has_foreign_data: bool,
}

impl State {
    /// Returns a cluster in which member `n` is a primary with the slot `n` and the epoch `n + 1`.
    pub fn of_primaries(size: usize) -> Self {
        let member = |who| Member {
            role: Role::Primary,
            primary: None,
            shard: shard(who),
            epoch: who as u64 + 1,
            is_suspected: false,
            is_failed: false,
            address: Some(address(who)),
            hostname: String::new(),
            human_name: String::new(),
            nofailover: false,
            client: ClientInfo::default(),
        };
        let members = (0..size + NON_MEMBERS).map(|who| (who < size).then(|| member(who)));
        Self {
            members: members.collect(),
            owners: std::array::from_fn(|index| (index < size).then_some(index)),
            migrating: BySlot::default(),
            importing: BySlot::default(),
            current_epoch: size as u64,
            last_vote: 1,
            has_foreign_data: false,
        }
    }

    /// Returns a cluster with drawn roles, epochs and owners. At least one slot has an owner.
    pub fn generate(draw: &mut Draw, size: usize) -> Self {
        let mut state = Self::of_primaries(size);
        let mut order = Vec::from_iter(0..size);
        draw.shuffle(&mut order);
        let mut primaries = Vec::new();
        for (who, epoch) in order.into_iter().zip(1..) {
            if primaries.is_empty() || !draw.one_in(3) {
                primaries.push(who);
                state.get_mut(who).epoch = epoch;
            } else {
                state.set_replica(who, draw.pick(&primaries));
            }
        }
        for (index, owner) in state.owners.iter_mut().enumerate() {
            *owner = (index == 0 || !draw.one_in(3)).then(|| draw.pick(&primaries));
        }
        state
    }

    /// Makes a member of a new cluster a replica. Its primary gets its slots.
    pub fn set_replica(&mut self, who: usize, primary: usize) {
        let member = self.get_mut(who);
        (member.role, member.primary) = (Role::Replica, Some(primary));
        (member.shard, member.epoch) = (shard(primary), 0);
        indices(self.slots_of(who)).for_each(|index| self.owners[index] = Some(primary));
    }

    pub fn read(gossip: &Gossip, ids: &[NodeId]) -> Self {
        let number = |id: NodeId| ids.iter().position(|it| *it == id).unwrap();
        let member = |peer: &Peer| Member {
            role: peer.role,
            primary: peer.primary.map(number),
            shard: peer.shard,
            epoch: peer.config_epoch.0,
            is_suspected: peer.is_suspected(),
            is_failed: peer.is_failed(),
            address: (!peer.noaddr).then(|| peer.address.clone()),
            hostname: peer.hostname.clone(),
            human_name: peer.human_name.clone(),
            nofailover: peer.nofailover,
            client: client_info(peer),
        };
        let by_slot = |open: Vec<(Slot, NodeId)>| {
            let find = |index| open.iter().find(|it| it.0 == slot(index));
            std::array::from_fn(|index| find(index).map(|it| number(it.1)))
        };
        Self {
            members: ids.iter().map(|id| gossip.node(id).map(member)).collect(),
            owners: std::array::from_fn(|index| gossip.slot_owner(slot(index)).map(number)),
            migrating: by_slot(gossip.migrating().collect()),
            importing: by_slot(gossip.importing().collect()),
            current_epoch: gossip.current_epoch().0,
            last_vote: gossip.last_vote_epoch().0,
            has_foreign_data: gossip.has_foreign_data(),
        }
    }

    /// Returns nodes.conf for a new cluster.
    pub fn to_file(&self, ids: &[NodeId]) -> String {
        let mut file = String::new();
        for (who, member) in self.iter() {
            let Address {
                ip,
                port,
                other_port,
                bus_port,
            } = address(who);
            let myself = if who == ME { "myself," } else { "" };
            let role = member
                .primary
                .map_or("master -".into(), |it| format!("slave {}", ids[it]));
            file += &format!(
                "{} {ip}:{port}@{bus_port},{},tls-port={other_port},shard-id={} \
                 {myself}{role} 0 0 {} connected",
                ids[who],
                member.hostname,
                member.shard,
                self.announced_epoch(who),
            );
            file.extend(indices(self.slots_of(who)).map(|index| format!(" {}", SLOTS[index])));
            file += "\n";
        }
        let (current, vote) = (self.current_epoch, self.last_vote);
        file + &format!("vars currentEpoch {current} lastVoteEpoch {vote}\n")
    }

    /// Returns the part of the state that must be saved whenever it changes.
    pub fn saved(&self) -> Self {
        let mut saved = self.clone();
        saved.current_epoch = 0;
        for member in saved.members.iter_mut().flatten() {
            member.is_suspected = false;
            if member.role == Role::Replica {
                (member.epoch, member.shard) = (0, shard(0));
            }
        }
        saved
    }

    pub fn iter(&self) -> impl Iterator<Item = (usize, &Member)> {
        let members = self.members.iter().enumerate();
        members.filter_map(|(who, member)| Some((who, member.as_ref()?)))
    }

    /// Returns the members other than the node under test.
    pub fn others(&self) -> Vec<usize> {
        self.iter().map(|(who, _)| who).skip(1).collect()
    }

    pub fn knows(&self, who: usize) -> bool {
        self.members[who].is_some()
    }

    pub fn get(&self, who: usize) -> &Member {
        self.members[who].as_ref().unwrap()
    }

    pub fn get_mut(&mut self, who: usize) -> &mut Member {
        self.members[who].as_mut().unwrap()
    }

    pub fn is_primary(&self, who: usize) -> bool {
        self.get(who).role == Role::Primary
    }

    pub fn is_alive(&self, who: usize) -> bool {
        !self.get(who).is_suspected && !self.get(who).is_failed
    }

    /// Returns the primary of `who`, or else `who`.
    pub fn head(&self, who: usize) -> usize {
        self.get(who).primary.unwrap_or(who)
    }

    pub fn announced_epoch(&self, who: usize) -> u64 {
        self.get(self.head(who)).epoch
    }

    /// Returns whether `who` is the primary of the node under test, or has the same one.
    pub fn is_in_my_shard(&self, who: usize) -> bool {
        who == self.head(ME) || self.get(who).primary == Some(self.head(ME))
    }

    pub fn slots_of(&self, who: usize) -> Mask {
        mask_of(|index| self.owners[index] == Some(who))
    }

    pub fn has_slots(&self, who: usize) -> bool {
        self.owners.contains(&Some(who))
    }

    pub fn owners(&self) -> Vec<usize> {
        let members = self.iter().map(|(who, _)| who);
        members.filter(|who| self.has_slots(*who)).collect()
    }
}

fn client_info(peer: &Peer) -> ClientInfo {
    let mut info = ClientInfo::default();
    info.availability_zone.clone_from(&peer.availability_zone);
    (info.ipv4, info.ipv6) = (peer.client_ipv4.clone(), peer.client_ipv6.clone());
    (info.port, info.tls_port) = (peer.client_port, peer.client_tls_port);
    info
}

/// Returns the cluster state for a verdict.
pub fn cluster_state(is_ok: bool) -> ClusterState {
    if is_ok {
        ClusterState::Ok
    } else {
        ClusterState::Fail
    }
}
