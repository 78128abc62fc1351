//! The first start of the nodes, which happens in virtual time. In real time, a new primary would
//! wait for seconds before it accepts writes.

use std::time::{Duration, SystemTime};

use shoal_sim::{HostId, World};
use shoal_slots::NodeId;

use crate::convergence::Convergence;
use crate::driver::Check;
use crate::port::NodePorts;
use crate::setup::Setup;
use crate::{Error, ErrorKind, Node, request, standalone};

const STEP: Duration = Duration::from_millis(50);
const TIMEOUT: Duration = Duration::from_secs(120);
/// The interval at which `CLUSTER ADDVOTER` is repeated until it has taken effect.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Starts a node for each of `ports`, and returns once they have converged.
pub(crate) fn form(setup: Setup, ports: &[NodePorts]) -> Result<(World, Vec<Node>), Error> {
    let numbers: Vec<u16> = ports.iter().map(|it| it.data.number()).collect();
    // Ports are unique among live clusters, so no two clusters have the same node IDs.
    let seed = unix_time().as_secs() << 16 | u64::from(numbers[0]);
    let mut world = World::stopped_on_loopback(seed, setup.options, &numbers, unix_time());
    for host in world.hosts() {
        world.set_extensions(host, setup.extensions.clone());
    }
    let node = |(host, ports): (HostId, &NodePorts)| Node {
        host,
        port: ports.data.number(),
        sentinel_port: ports.sentinel.as_ref().map(|port| port.number()),
        id: None,
    };
    let mut nodes: Vec<Node> = world.hosts().into_iter().zip(ports).map(node).collect();
    if setup.is_standalone {
        standalone::store_roles(&mut world, &nodes, nodes[0]);
        let started = nodes.iter().try_for_each(|node| world.restart(node.host));
        started.map_err(Error::simulation)?;
    } else {
        for node in &nodes {
            if let Some(port) = node.sentinel_port {
                world.append_conf(node.host, &format!("sentinel-port {port}\n"));
            }
        }
        let started = world.start_preconfigured(setup.shards);
        started.map_err(Error::simulation)?;
        for node in &mut nodes {
            node.id = world.id_of(node.host);
        }
    }
    let converged = |world: &mut World| Convergence::new(world, &nodes).check_converged();
    run_until(&mut world, converged)?;
    if setup.voters > 0 {
        add_voters(&mut world, &nodes, &nodes[..setup.voters])?;
        run_until(&mut world, converged)?;
    }
    Ok((world, nodes))
}

fn add_voters(world: &mut World, nodes: &[Node], voters: &[Node]) -> Result<(), Error> {
    let ids: Vec<NodeId> = voters.iter().filter_map(|node| node.id).collect();
    let mut command = vec!["CLUSTER", "ADDVOTER"];
    command.extend(ids.iter().map(NodeId::as_str));
    let mut reason = "CLUSTER ADDVOTER has not taken effect".to_owned();
    let mut next_attempt = world.elapsed();
    run_until(world, |world| {
        let voter_count = |node: &Node| Some(world.gossip(node.host)?.authority().voters()?.len());
        if nodes
            .iter()
            .all(|node| voter_count(node) == Some(ids.len()))
        {
            return Ok(());
        }
        if world.elapsed() >= next_attempt {
            next_attempt = world.elapsed() + RETRY_INTERVAL;
            let reply = request::send_now(world, voters[0], &command);
            if let Some(error) = reply.as_ref().and_then(|reply| reply.as_error()) {
                reason = format!("CLUSTER ADDVOTER: {}", String::from_utf8_lossy(error));
            }
        }
        Err(reason.clone())
    })
}

fn run_until(
    world: &mut World,
    mut check: impl FnMut(&mut World) -> Check<()>,
) -> Result<(), Error> {
    while let Err(reason) = check(world) {
        if world.elapsed() > TIMEOUT {
            let message = format!(
                "the cluster did not form: {reason}; check the configuration, for example that \
                 masterauth matches requirepass"
            );
            return Err(ErrorKind::InvalidInput.error(message));
        }
        world.tick(STEP, unix_time()).map_err(Error::simulation)?;
    }
    Ok(())
}

pub(crate) fn unix_time() -> Duration {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default()
}
