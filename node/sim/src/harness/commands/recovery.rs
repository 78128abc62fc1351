//! The end of a run: repairs all faults, and takes the steps that the manual asks of an operator.

use core::time::Duration;

use shoal_resp::Frame;
use shoal_simnet::{Faults, HostId};

use super::cluster::{Cluster, Removed, TIMEOUT};
use super::{checks, ensure};
use crate::disk::Loss;
use crate::world::SimError;

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The time for which the operator waits before each promotion by hand.
const PATIENCE: Duration = Duration::from_secs(5);
/// A time after which a restarted primary has left its initial `CLUSTERDOWN` state.
const STARTUP: Duration = Duration::from_millis(2500);

/// Runs until all nodes are up, all replicas are connected and all shards serve.
pub(super) fn recover(cluster: &mut Cluster) -> Result<(), SimError> {
    cluster
        .world
        .note(HostId(0), format_args!("all faults are repaired"));
    *cluster.world.network_mut().faults_mut() = Faults::default();
    cluster.world.network_mut().heal();
    for host in cluster.world.hosts() {
        cluster.machine(host).lag.end();
        cluster.revive(host)?;
    }
    cluster.run_for(cluster.setup.lag)?;
    if let Some(removed) = cluster.removed {
        cluster.run_for(STARTUP)?;
        checks::check_serves_nothing(cluster, removed)?;
        cluster.world.crash(removed.host, Loss::Nothing);
        cluster.world.replace_disk(removed.host, None);
    }
    let start = cluster.world.now();
    let mut next_promotion = start + PATIENCE;
    loop {
        for host in cluster.world.hosts() {
            cluster.revive(host)?;
            // After a failed snapshot, a node refuses writes and replicas until one succeeds.
            let replies = cluster.world.send_commands(host, &[&["PING"]]);
            if replies
                .iter()
                .filter_map(Frame::as_error)
                .any(|it| it.starts_with(b"MISCONF"))
            {
                cluster.send(host, "BGSAVE");
            }
        }
        cluster.run_for(POLL_INTERVAL)?;
        let Some(problem) = find_problem(cluster) else {
            return Ok(());
        };
        let now = cluster.world.now();
        ensure!(
            now < start + TIMEOUT,
            "the cluster has not recovered: {problem}"
        );
        if let Some(removed) = cluster.removed {
            replace(cluster, removed);
        }
        if now >= next_promotion {
            next_promotion = now + PATIENCE;
            for shard in 0..cluster.setup.topology.shards {
                promote_if_lost(cluster, HostId(shard.into()));
            }
        }
    }
}

fn find_problem(cluster: &mut Cluster) -> Option<String> {
    let world = &mut cluster.world;
    if let Some(host) = world.refusing_primaries().first() {
        let [state] = world.peek_replication_info(*host, ["sync_state"]);
        return Some(format!(
            "{host} has sync_state:{}",
            state.unwrap_or_default()
        ));
    }
    for host in world.hosts() {
        let is_busy = world
            .data(host)
            .is_some_and(|data| data.is_shutting_down() || data.replication_status().loading);
        if is_busy || !world.is_in_sync(host) {
            return Some(format!("{host} is down or disconnected from its primary"));
        }
        let is_replica = world.replicas().any(|(replica, _)| replica == host);
        if !is_replica && !world.owns_slots(host) && cluster.setup.topology.arbiter() != Some(host)
        {
            return Some(format!("{host} is in no shard"));
        }
    }
    (!world.is_healthy()).then(|| "the nodes disagree, or a slot is not served".into())
}

/// Takes the next step in making the empty node on a removed node's machine a replica.
fn replace(cluster: &mut Cluster, Removed { host, .. }: Removed) {
    if let Some(primary) = cluster.primary_of(host)
        && let Some(id) = cluster.world.id_of(primary)
        && let Some(gossip) = cluster.world.gossip(host)
    {
        if gossip.node(&id).is_none() {
            cluster.send(host, &format!("CLUSTER MEET {primary} 7000"));
        } else if gossip.myself().is_primary() && primary != host {
            cluster.send(host, &format!("CLUSTER REPLICATE {id}"));
        }
    }
}

/// Promotes a node of the shard of `host` by hand, if the shard has no working primary and the
/// faults explain that.
fn promote_if_lost(cluster: &mut Cluster, host: HostId) {
    let is_led = cluster.primary_of(host).is_some_and(|primary| {
        let [state] = cluster.world.peek_replication_info(primary, ["sync_state"]);
        state.is_none_or(|it| it != "awaiting-promotion")
    });
    if is_led || !cluster.proven_members(host).is_empty() {
        return;
    }
    let mut shard = cluster.setup.topology.shard_of(host);
    let size = shard.len();
    shard.retain(|host| cluster.removed.is_none_or(|it| it.host != *host));
    if cluster.setup.is_synchronous {
        cluster.is_lossless = false;
        // A node that a full resync has emptied refuses.
        for host in shard {
            if cluster.try_send(host, "CLUSTER FAILOVER UNCLEAN") {
                break;
            }
        }
    } else if shard.len() < size {
        // The primary is gone for good, and a replica without recent data starts no election.
        cluster.send(shard[0], "CLUSTER FAILOVER TAKEOVER");
    }
}
