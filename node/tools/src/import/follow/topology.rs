//! The shards of a source cluster, and their primaries after failovers.

use std::collections::BTreeMap;

use shoal_slots::{SlotMap, SlotSet};

use super::replay::ReplayError;
use crate::import::servers::slot_map;
use crate::remote::{Access, Address, Client};

/// Returns the primary and the slots of each shard.
pub(super) fn shards(map: &SlotMap) -> Vec<(Address, SlotSet)> {
    let mut shards = BTreeMap::<_, SlotSet>::new();
    for (range, primary) in map.ranges() {
        shards.entry(primary).or_default().insert_range(range);
    }
    let shards = shards.into_iter();
    shards.map(|(node, slots)| (node.into(), slots)).collect()
}

/// Returns each primary in `map` with the index of its shard in `known`.
///
/// # Errors
/// Fails if a primary has other slots than any known shard.
pub(super) fn primaries(
    known: &[&SlotSet],
    map: &SlotMap,
) -> Result<Vec<(usize, Address)>, ReplayError> {
    let primaries = shards(map).into_iter().map(|(primary, slots)| {
        let index = known.iter().position(|known| **known == slots);
        Ok((index.ok_or(ReplayError::Resharded)?, primary))
    });
    primaries.collect()
}

/// Returns all primaries and replicas in `map`.
pub(super) fn members(map: &SlotMap) -> Vec<Address> {
    let mut members = Vec::new();
    for (primary, slots) in shards(map) {
        members.push(primary);
        let replicas = slots.first().map(|slot| map.replicas(slot));
        members.extend(replicas.into_iter().flatten().map(Address::from));
    }
    members
}

/// Reads the slot map of a source cluster from one node, and changes the node if that one fails.
pub(super) struct SlotMapReader {
    access: Access,
    /// The known nodes, starting with the one to query. Never empty.
    nodes: Vec<Address>,
    client: Option<Client>,
}

impl SlotMapReader {
    pub(super) fn new(access: Access, seed: Address) -> Self {
        Self {
            access,
            nodes: vec![seed],
            client: None,
        }
    }

    /// Returns the node that is queried next.
    pub(super) fn node(&self) -> &Address {
        &self.nodes[0]
    }

    /// Adds the nodes in `map` to those that can be queried.
    pub(super) fn learn(&mut self, map: &SlotMap) {
        self.nodes.truncate(1);
        let first = self.nodes[0].clone();
        (self.nodes).extend(members(map).into_iter().filter(|node| *node != first));
    }

    pub(super) fn try_another_node(&mut self) {
        self.client = None;
        self.nodes.rotate_left(1);
    }

    pub(super) async fn read(&mut self) -> Option<SlotMap> {
        let node = &self.nodes[0];
        if self.client.is_none() {
            self.client = Client::connect(&self.access, node).await.ok();
        }
        let map = match &mut self.client {
            Some(client) => slot_map(client, &self.access, node).await.ok(),
            None => None,
        };
        let map = map.filter(|map| map.covered() > 0);
        match &map {
            Some(map) => self.learn(map),
            None => self.try_another_node(),
        }
        map
    }
}

#[cfg(test)]
mod tests {
    use shoal_slots::Slot;

    use super::*;

    /// Returns a map in which the node with port `ports[n]` serves slot n.
    fn map(ports: &[u16]) -> SlotMap {
        let mut map = SlotMap::new();
        for (slot, port) in Slot::all().zip(ports) {
            map.patch(slot, Address::local(*port).into());
        }
        map
    }

    #[test]
    fn new_primary_of_the_same_slots_is_a_failover_and_a_moved_slot_is_an_error() {
        let known = shards(&map(&[1, 1, 2]));
        let known = [&known[0].1, &known[1].1];
        let expected = vec![(1, Address::local(2)), (0, Address::local(3))];
        assert_eq!(primaries(&known, &map(&[3, 3, 2])), Ok(expected));
        for ports in [[1, 2, 2], [1, 3, 2], [1, 1, 1]] {
            assert_eq!(primaries(&known, &map(&ports)), Err(ReplayError::Resharded));
        }
    }
}
