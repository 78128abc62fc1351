//! The roles of standalone servers, which have no cluster bus to agree on them.

use shoal_sim::World;

use crate::driver::Driver;
use crate::{Error, Node};

/// Writes to each node's redis.conf that `primary` is the primary, as Sentinel does after a
/// failover. A restarted node would otherwise return in its first role.
pub(crate) fn store_roles(world: &mut World, nodes: &[Node], primary: Node) {
    let address = primary.address();
    let follow = format!("replicaof {} {}\n", address.ip(), address.port());
    for node in nodes {
        let is_primary = *node == primary;
        world.append_conf(
            node.host,
            if is_primary {
                "replicaof no one\n"
            } else {
                &follow
            },
        );
    }
}

/// Swaps `old` and its replica `new` with `FAILOVER`, and points the other replicas to `new`. A
/// paused replica keeps following `old`, which relays the writes.
pub(crate) fn failover(driver: &Driver, old: Node, new: Node) -> Result<(), Error> {
    let (ip, port) = (new.address().ip().to_string(), new.port.to_string());
    driver.command(old, &["FAILOVER", "TO", &ip, &port])?;
    let goal = format!("a failover of {old}");
    let followers = driver.wait_for(&goal, || {
        driver.call(move |bridge| {
            let topology = bridge.topology();
            if !topology.primaries().contains(&new) {
                return Ok(Err(format!("{new} is not a primary yet")));
            }
            let nodes = bridge.nodes().to_vec();
            let mut followers = nodes.clone();
            followers.retain(|it| ![old, new].contains(it) && topology.active(*it).is_ok());
            store_roles(&mut bridge.world, &nodes, new);
            Ok(Ok(followers))
        })
    })?;
    for node in followers {
        driver.command(node, &["REPLICAOF", &ip, &port])?;
    }
    driver.converge(&goal)
}
