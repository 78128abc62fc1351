//! The conditions under which a forgotten node may set its keys aside and start over.

use shoal_lifecycle::{Cluster, Node};
use shoal_slots::{NodeId, SlotSet};

use super::Obstacle;

/// The data that a forgotten node still has.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Remains {
    /// The ID of the forgotten node.
    pub node: NodeId,
    /// The number of its keys.
    pub keys: u64,
    /// The number of slots that its shard has in its own, outdated view.
    pub slots: usize,
    /// The primary that owns slots under the same shard ID, in the cluster's current record.
    pub successor: Option<NodeId>,
}

impl Remains {
    /// Creates a value from its fields.
    #[must_use]
    pub const fn new(node: NodeId, keys: u64, slots: usize, successor: Option<NodeId>) -> Self {
        Self {
            node,
            keys,
            slots,
            successor,
        }
    }
}

/// Checks that `cluster` has no use for `remains`. With `needs_replicas`, each shard must also have a
/// synchronized replica.
///
/// This check is stricter than that of a Shoal node, which keeps the keys in a file.
///
/// # Errors
/// Fails if a shard is unhealthy, or if the keys may be the only copy.
pub fn check_discard(
    remains: &Remains,
    cluster: &Cluster,
    needs_replicas: bool,
) -> Result<(), Obstacle> {
    if cluster.node(remains.node).is_some() {
        return Err(Obstacle::wait("a member still lists this node"));
    }
    let owners = (cluster.nodes().iter()).filter(|it| it.is_up() && !it.slots.is_empty());
    let served = (owners.clone()).fold(SlotSet::new(), |all, it| all.union(&it.slots));
    let has_copy = |it: &Node| (cluster.replicas_of(it.id)).any(|it| it.is_up() && it.is_synced());
    if served != SlotSet::full() || needs_replicas && !owners.clone().all(has_copy) {
        return Err(Obstacle::wait(
            "this node was forgotten, and keeps its keys until all shards are healthy",
        ));
    }
    let mut successors = owners.filter(|it| Some(it.id) == remains.successor);
    let successor = successors.next().map(|it| (it.keys(), it.slots.len()));
    check_successor(remains, successor)
}

/// Checks that the shard has kept its data, given the keys and the slots of its current primary.
///
/// A failover keeps the shard ID, whereas slots that are assigned without their keys go to another
/// shard. An empty node of the same shard can be promoted by force, too. Only the number of keys
/// shows that.
fn check_successor(remains: &Remains, successor: Option<(u64, usize)>) -> Result<(), Obstacle> {
    let product = |keys: u64, slots: usize| u128::from(keys) * slots as u128;
    let cause = match successor {
        None => "its shard no longer exists",
        Some((keys, slots)) if 2 * product(keys, remains.slots) < product(remains.keys, slots) => {
            "its shard now has less than half as many keys per slot"
        }
        Some(_) => return Ok(()),
    };
    Err(Obstacle::fault(format!(
        "this node was forgotten, and may have the only copy of its keys, because {cause}. To let \
         it join, stop it, move its files away, and start it again"
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_kept_unless_their_shard_lives_on_with_its_data() {
        let remains = Remains::new(NodeId::parse(&[b'a'; 40]).unwrap(), 1000, 8192, None);
        let may_discard = |successor| check_successor(&remains, successor).is_ok();
        assert!(may_discard(Some((1000, 8192))));
        assert!(may_discard(Some((250, 4096))));
        assert!(!may_discard(Some((499, 8192))));
        assert!(!may_discard(Some((0, 1))));
        assert!(!may_discard(None));
    }
}
