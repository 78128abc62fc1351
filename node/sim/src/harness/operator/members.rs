//! Operator tasks that change membership: removing and adding nodes, swapping addresses, failover.

use core::time::Duration;

use shoal_simnet::HostId;

use super::{Operator, primaries};
use crate::disk::Loss;
use crate::world::{SimError, World};

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

impl Operator {
    /// Resets a replica, makes the other nodes forget it, and adds it again.
    pub(super) fn replace_replica(&mut self, world: &mut World) -> Result<(), SimError> {
        let replicas: Vec<_> = world.replicas().map(|(replica, _)| replica).collect();
        let Some((replica, id)) = self
            .pick(&replicas)
            .and_then(|host| Some((host, world.id_of(host)?.to_string())))
        else {
            return Ok(());
        };
        // Give up if `CLUSTER RESET` fails. That happens if the replica has just been promoted,
        // because a primary that holds keys cannot be reset.
        let way = ["SOFT", "HARD"][self.below(2) as usize];
        if !self.is_done(world, replica, &["CLUSTER", "RESET", way])? {
            return Ok(());
        }
        for host in world.hosts() {
            if host != replica && !self.abandons() {
                self.call(world, host, &["CLUSTER", "FORGET", &id])?;
            }
        }
        let pause = u64::from(self.below(3000));
        self.advance(world, Duration::from_millis(pause))?;
        self.add_outsiders(world)
    }

    /// Finds the nodes that are unknown to the cluster or are primaries without slots, and adds
    /// them as replicas. This imitates `redis-cli --cluster add-node --cluster-slave`.
    pub(super) fn add_outsiders(&mut self, world: &mut World) -> Result<(), SimError> {
        let belongs = |host: &HostId| {
            let gossip = world.gossip(*host);
            gossip.is_some_and(|gossip| {
                gossip.nodes().len() > 1 && gossip.slot_count_of(&gossip.my_id()) > 0
            })
        };
        let members: Vec<_> = primaries(world).into_iter().filter(belongs).collect();
        let is_outsider = |host: &HostId| {
            let Some(gossip) = world.gossip(*host) else {
                return false;
            };
            let id = gossip.my_id();
            let mut views = members.iter().filter_map(|member| world.gossip(*member));
            let is_known = views.any(|gossip| gossip.node(&id).is_some());
            !members.contains(host) && (gossip.myself().is_primary() || !is_known)
        };
        let outsiders: Vec<_> = world.hosts().into_iter().filter(is_outsider).collect();
        for outsider in outsiders {
            if let Some(member) = self.pick(&members) {
                self.add(world, outsider, member)?;
            }
        }
        Ok(())
    }

    fn add(&mut self, world: &mut World, host: HostId, primary: HostId) -> Result<(), SimError> {
        let Some(id) = world.id_of(primary) else {
            return Ok(());
        };
        // Flush and reset the node before adding it. If it crashed during an earlier
        // `CLUSTER RESET`, it has since reloaded its old keys and claimed their slots.
        self.call(world, host, &["FLUSHALL"])?;
        self.call(world, host, &["CLUSTER", "RESET"])?;
        let ip = primary.to_string();
        self.call(world, host, &["CLUSTER", "MEET", &ip, "7000"])?;
        let until = world.now() + HANDSHAKE_TIMEOUT;
        let knows = |world: &World| {
            let node = world.gossip(host).and_then(|gossip| gossip.node(&id));
            node.is_some_and(|node| !node.handshake)
        };
        while world.now() < until && !knows(world) {
            self.advance(world, Duration::from_millis(20))?;
        }
        self.call(world, host, &["CLUSTER", "REPLICATE", &id.to_string()])
            .map(drop)
    }

    /// Restarts two replicas at each other's address, as can happen to containers.
    pub(super) fn exchange_addresses(&mut self, world: &mut World) -> Result<(), SimError> {
        let mut replicas: Vec<_> = world.replicas().map(|(replica, _)| replica).collect();
        let Some(one) = self.pick(&replicas) else {
            return Ok(());
        };
        replicas.retain(|host| *host != one);
        let Some(other) = self.pick(&replicas) else {
            return Ok(());
        };
        for host in [one, other] {
            world.crash(host, Loss::Nothing);
        }
        world.swap_addresses(one, other);
        [one, other]
            .into_iter()
            .try_for_each(|host| world.restart(host))
    }

    pub(super) fn fail_over(&mut self, world: &mut World) -> Result<(), SimError> {
        let replicas: Vec<_> = world.replicas().map(|(replica, _)| replica).collect();
        let Some(replica) = self.pick(&replicas) else {
            return Ok(());
        };
        self.call(world, replica, &["CLUSTER", "FAILOVER"])?;
        let pause = u64::from(self.below(1000));
        self.advance(world, Duration::from_millis(pause))
    }
}
