//! Read-only queries of the simulated cluster.

use shoal_core::{ControlPlane, DataPlane, PrimaryLinkStatus};
use shoal_simnet::HostId;
use shoal_slots::{ClusterState, DatabaseLayout, NodeId, SLOT_COUNT, Slot};

use super::World;

impl World {
    /// Returns a node's view of the cluster, or `None` if the node is down.
    #[must_use]
    pub fn gossip(&self, host: HostId) -> Option<&shoal_gossip::Gossip> {
        let process = self.nodes.get(host.0 as usize)?.process.as_ref();
        Some(process?.control.gossip())
    }

    /// Returns whether the node is running.
    #[must_use]
    pub fn is_running(&self, host: HostId) -> bool {
        self.gossip(host).is_some()
    }

    /// Returns whether the node is running, and has loaded its files.
    #[doc(hidden)]
    pub fn has_loaded(&self, host: HostId) -> bool {
        let process = self.node(host).and_then(|it| it.process.as_ref());
        process.is_some_and(|it| it.has_loaded)
    }

    /// Returns how often a node has started on the machine.
    #[doc(hidden)]
    pub fn starts_of(&self, host: HostId) -> Option<u64> {
        Some(self.node(host)?.starts)
    }

    /// Returns whether the node is running and is a primary, or a replica whose link is up.
    #[must_use]
    pub fn is_in_sync(&self, host: HostId) -> bool {
        self.data(host).is_some_and(|data| {
            let link = data.replication_status().link;
            !matches!(link, PrimaryLinkStatus::Down { .. })
        })
    }

    /// Returns the node's ID, or `None` if the node is down.
    #[must_use]
    pub fn id_of(&self, host: HostId) -> Option<NodeId> {
        Some(self.gossip(host)?.my_id())
    }

    /// Returns the running node that claims the slot of a key in database 0 with the greatest config
    /// epoch.
    #[must_use]
    pub fn owner_of(&self, key: &[u8]) -> Option<HostId> {
        self.owner_of_slot(self.newest_layout().unsharded.slot_of_key(0, key))
    }

    /// Returns the newest layout of the databases that a running node has.
    #[doc(hidden)]
    pub fn newest_layout(&self) -> DatabaseLayout {
        let nodes = self.running_hosts().filter_map(|it| self.gossip(it));
        let newest = nodes
            .map(|it| it.database_layout())
            .max_by_key(|it| it.version);
        newest.copied().unwrap_or_default()
    }

    /// Returns the running node that claims `slot` with the greatest config epoch.
    #[doc(hidden)]
    pub fn owner_of_slot(&self, slot: Slot) -> Option<HostId> {
        let owners = self.hosts().into_iter().filter_map(|host| {
            let gossip = self.gossip(host)?;
            let mine = gossip.slot_owner(slot) == Some(gossip.my_id());
            mine.then(|| (gossip.myself().config_epoch, host))
        });
        owners.max().map(|(_, host)| host)
    }

    /// Returns whether the node is running and claims any slots.
    #[doc(hidden)]
    pub fn owns_slots(&self, host: HostId) -> bool {
        let gossip = self.gossip(host);
        gossip.is_some_and(|gossip| gossip.slot_count_of(&gossip.my_id()) > 0)
    }

    /// Returns a node's control plane, or `None` if the node is down.
    #[must_use]
    pub fn control(&self, host: HostId) -> Option<&ControlPlane> {
        let process = self.nodes.get(host.0 as usize)?.process.as_ref();
        Some(&process?.control)
    }

    /// Returns a node's data plane, or `None` if the node is down.
    #[must_use]
    pub fn data(&self, host: HostId) -> Option<&DataPlane> {
        let process = self.nodes.get(host.0 as usize)?.process.as_ref();
        Some(&process?.data)
    }

    /// Returns a digest of the node's dataset, or `None` if the node is down.
    #[must_use]
    pub fn digest_of(&self, host: HostId) -> Option<[u8; 20]> {
        Some(self.data(host)?.keyspace().digest())
    }

    /// Returns whether every replica has the same replication offset as its primary.
    #[must_use]
    pub fn replicas_caught_up(&self) -> bool {
        self.replicas().all(|(replica, primary)| {
            let offset = |host| Some(self.data(host)?.replication_status().offset);
            offset(replica).is_some() && offset(replica) == offset(primary)
        })
    }

    /// Returns each running replica with the running primary that it follows.
    #[doc(hidden)]
    pub fn replicas(&self) -> impl Iterator<Item = (HostId, HostId)> {
        let hosts = self.hosts();
        hosts.into_iter().filter_map(|host| {
            let primary = self.gossip(host)?.myself().primary?;
            let of_id = |other: &HostId| self.id_of(*other) == Some(primary);
            Some((host, self.hosts().into_iter().find(of_id)?))
        })
    }

    /// Returns the current primary of a shard. Shards are numbered from 1.
    ///
    /// A shard is identified by the first slot that it was assigned when the cluster formed. This
    /// returns the current owner of that slot.
    #[doc(hidden)]
    pub fn primary_of(&self, shard: u16) -> Option<HostId> {
        let (shard, shards) = (u32::from(shard.checked_sub(1)?), u32::from(self.shards));
        let first = shard * u32::from(SLOT_COUNT) / shards.max(1);
        self.owner_of_slot(Slot::new(first.try_into().ok()?)?)
    }

    /// Returns the most recent owner of `slot`. If the running nodes disagree about the owner, the
    /// one with the greatest config epoch is chosen.
    #[doc(hidden)]
    pub fn newest_owner(&self, slot: Slot) -> Option<NodeId> {
        let views = self.hosts().into_iter().filter_map(|host| {
            let gossip = self.gossip(host)?;
            let owner = gossip.slot_owner(slot)?;
            Some((gossip.node(&owner)?.config_epoch, owner))
        });
        views.max().map(|(_, owner)| owner)
    }

    /// Returns whether `host` may accept writes for `slot`. It may if it is the slot's [newest
    /// owner](Self::newest_owner), or if it is importing the slot from that owner.
    #[doc(hidden)]
    pub fn is_served_by(&self, slot: Slot, host: HostId) -> bool {
        let (Some(gossip), Some(owner)) = (self.gossip(host), self.newest_owner(slot)) else {
            return false;
        };
        gossip.my_id() == owner || gossip.importing().any(|it| it == (slot, owner))
    }

    /// Returns whether all running nodes are in state `ok` and agree on the owner of every slot.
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

    /// Returns whether [`Self::is_healthy`] holds, all nodes are running and all replicas are
    /// connected.
    #[must_use]
    pub fn is_fully_healthy(&self) -> bool {
        let in_sync = |host: HostId| self.is_in_sync(host);
        self.is_healthy() && self.hosts().into_iter().all(in_sync)
    }
}
