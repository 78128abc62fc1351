//! The checks of the nodes' data that scenarios and randomized runs share.

use core::time::Duration;

use shoal_resp::Frame;
use shoal_simnet::HostId;

use crate::clients::Group;
use crate::contents::Contents;
use crate::world::{SimError, World};

/// The maximum wait for the replicas to catch up.
const TIMEOUT: Duration = Duration::from_secs(150);

/// Checks that every running replica reaches the offset and the data of its primary.
#[doc(hidden)]
pub fn check_convergence(world: &mut World) -> Result<(), SimError> {
    world.run_until(TIMEOUT, |it| {
        it.is_healthy()
            && it.running_hosts().all(|host| it.is_in_sync(host))
            && it.replicas_caught_up()
    })?;
    for (replica, primary) in Vec::from_iter(world.replicas()) {
        if let Some(difference) = compare(world, [replica, primary]) {
            return Err(SimError::Wrong(format!(
                "replica {replica} has different data from its primary {primary}: {difference}"
            )));
        }
    }
    Ok(())
}

/// Describes the first difference between the data of two nodes.
#[doc(hidden)]
pub fn compare(world: &mut World, hosts: [HostId; 2]) -> Option<String> {
    let [one, other] = hosts.map(|host| Contents::read(world, host));
    one.difference(&other)
}

/// Parses the reply to a read of a key group, and returns the sequence number of the last write.
/// Fails if the reply shows a partially applied write.
#[doc(hidden)]
pub fn number_in(host: HostId, group: Group, reply: &Frame) -> Result<u64, SimError> {
    let (_, kind) = group;
    kind.number_in(reply).map_err(|values| {
        SimError::Wrong(format!(
            "{host} holds a partial write of key group {group:?}: {values}"
        ))
    })
}
