//! What can be seen of a world from outside.

use shoal_core::{DataPlane, PrimaryLinkStatus};
use shoal_simnet::HostId;
use shoal_slots::{ClusterState, NodeId, SLOT_COUNT, Slot};

use super::World;

impl World {
    /// The membership of a running node.
    #[must_use]
    pub fn gossip(&self, host: HostId) -> Option<&shoal_gossip::Gossip> {
        let process = self.nodes.get(host.0 as usize)?.process.as_ref();
        Some(process?.control.gossip())
    }

    /// Whether a process runs there.
    #[must_use]
    pub fn is_running(&self, host: HostId) -> bool {
        self.gossip(host).is_some()
    }

    /// Whether the process there is a primary, or a replica whose link to its primary is up.
    #[must_use]
    pub fn is_in_sync(&self, host: HostId) -> bool {
        self.data(host).is_some_and(|data| {
            let link = data.replication_status().link;
            !matches!(link, PrimaryLinkStatus::Down { .. })
        })
    }

    /// The id of a running node.
    #[must_use]
    pub fn id_of(&self, host: HostId) -> Option<NodeId> {
        Some(self.gossip(host)?.my_id())
    }

    /// The running node that owns a key's slot in its own eyes, with the greatest epoch.
    #[must_use]
    pub fn owner_of(&self, key: &[u8]) -> Option<HostId> {
        self.owner_of_slot(Slot::of_key(key))
    }

    /// The same by the number of the slot.
    pub(crate) fn owner_of_slot(&self, slot: Slot) -> Option<HostId> {
        let owners = self.hosts().into_iter().filter_map(|host| {
            let gossip = self.gossip(host)?;
            let mine = gossip.slot_owner(slot) == Some(gossip.my_id());
            mine.then(|| (gossip.myself().config_epoch, host))
        });
        owners.max().map(|(_, host)| host)
    }

    /// The data of a running node.
    pub(crate) fn data(&self, host: HostId) -> Option<&DataPlane> {
        let process = self.nodes.get(host.0 as usize)?.process.as_ref();
        Some(&process?.data)
    }

    /// A number that two nodes share only if their data are the same.
    #[must_use]
    pub fn digest_of(&self, host: HostId) -> Option<[u8; 20]> {
        Some(self.data(host)?.keyspace().digest())
    }

    /// Whether every replica has every byte that its primary produced.
    #[must_use]
    pub fn replicas_have_everything(&self) -> bool {
        self.replicas().all(|(replica, primary)| {
            let offset = |host| Some(self.data(host)?.replication_status().offset);
            offset(replica).is_some() && offset(replica) == offset(primary)
        })
    }

    /// Every running replica with its primary, as the replica sees it.
    pub(crate) fn replicas(&self) -> impl Iterator<Item = (HostId, HostId)> {
        let hosts = self.hosts();
        hosts.into_iter().filter_map(|host| {
            let primary = self.gossip(host)?.myself().primary?;
            let of_id = |other: &HostId| self.id_of(*other) == Some(primary);
            Some((host, self.hosts().into_iter().find(of_id)?))
        })
    }

    /// The running node that has the first slot of a shard as it was at the beginning. The first shard is 1.
    pub(crate) fn primary_of(&self, shard: u16) -> Option<HostId> {
        let (shard, shards) = (u32::from(shard.checked_sub(1)?), u32::from(self.shards));
        let first = shard * u32::from(SLOT_COUNT) / shards.max(1);
        self.owner_of_slot(Slot::new(first.try_into().ok()?)?)
    }

    /// The owner of a slot, by the newest that any running node knows.
    pub(crate) fn newest_owner(&self, slot: Slot) -> Option<NodeId> {
        let views = self.hosts().into_iter().filter_map(|host| {
            let gossip = self.gossip(host)?;
            let owner = gossip.slot_owner(slot)?;
            Some((gossip.node(&owner)?.config_epoch, owner))
        });
        views.max().map(|(_, owner)| owner)
    }

    /// Whether what this node says about keys of a slot counts: it has the slot, or is about to get it.
    pub(crate) fn is_served_by(&self, slot: Slot, host: HostId) -> bool {
        let (Some(gossip), Some(owner)) = (self.gossip(host), self.newest_owner(slot)) else {
            return false;
        };
        gossip.my_id() == owner || gossip.importing().any(|it| it == (slot, owner))
    }

    /// Whether all running nodes hold the cluster for able to serve and agree about every slot.
    #[must_use]
    pub fn is_healthy(&self) -> bool {
        let hosts = self.hosts();
        let mut nodes = hosts.iter().filter_map(|host| self.gossip(*host));
        let Some(first) = nodes.next() else {
            return true;
        };
        let agrees = |gossip: &shoal_gossip::Gossip| {
            gossip.state() == ClusterState::Ok && gossip.slots_digest() == first.slots_digest()
        };
        agrees(first) && nodes.all(agrees)
    }

    /// Whether, beside that, every node runs, and every replica is connected to its primary.
    #[must_use]
    pub fn is_well(&self) -> bool {
        let in_sync = |host: HostId| self.is_in_sync(host);
        self.is_healthy() && self.hosts().into_iter().all(in_sync)
    }
}
