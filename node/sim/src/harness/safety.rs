//! The checks of the managers, which apply throughout a run.

use shoal_core::shoal_coordinator::shoal_record::{Phase, Record};
use shoal_simnet::HostId;
use shoal_simworld::{SentCommand, SimError, World};

use super::cluster::Cluster;
use super::machine::is_active;

/// The words of the commands that can lose data.
const FORBIDDEN: [&str; 4] = ["FORCE", "TAKEOVER", "UNCLEAN", "RESETVOTERS"];
/// The number of node timeouts within which a manager must notice that it has no majority.
const DETECTION_TIMEOUTS: u32 = 3;

#[derive(Default)]
pub(super) struct Safety {
    /// The first cluster ID that a node has reported.
    cluster_id: Option<String>,
}

impl Safety {
    pub(super) fn check(&mut self, cluster: &mut Cluster) -> Result<(), SimError> {
        for host in Vec::from_iter(cluster.world.running_hosts()) {
            observe_majority(cluster, host);
            self.check_cluster_id(cluster, host)?;
            for command in cluster.world.take_manager_commands(host) {
                check_command(cluster, host, &command)?;
            }
        }
        Ok(())
    }

    fn check_cluster_id(&mut self, cluster: &Cluster, host: HostId) -> Result<(), SimError> {
        let id = cluster.world.manager_field(host, "cluster_id");
        let Some(id) = id.filter(|it| !it.is_empty()) else {
            return Ok(());
        };
        let first = self.cluster_id.get_or_insert_with(|| id.to_owned());
        ensure!(
            first == id,
            "{host} has the cluster ID {id}, and another node had {first}"
        );
        Ok(())
    }
}

fn check_command(
    cluster: &mut Cluster,
    host: HostId,
    command: &SentCommand,
) -> Result<(), SimError> {
    let (name, text) = (&command.words[0], command.words.join(" "));
    cluster.count(&format!("manager: CLUSTER {name}"));
    cluster
        .world
        .note(host, format_args!("> the manager has sent CLUSTER {text}"));
    let is_forced = command.words.iter().any(|it| FORBIDDEN.contains(&&**it));
    ensure!(!is_forced, "the manager of {host} has sent CLUSTER {text}");
    // A node that has been removed resets itself, and is no longer in contact with the voters.
    let is_exempt =
        command.is_local && name == "RESET" || record_of(&cluster.world, host).is_none();
    let alone_for = cluster.world.elapsed() - cluster.machine(host).had_majority;
    ensure!(
        is_exempt || alone_for <= cluster.setup.node_timeout() * DETECTION_TIMEOUTS,
        "the manager of {host} has sent CLUSTER {text} after {alone_for:?} without a majority"
    );
    Ok(())
}

/// Records whether a running node can reach a majority of its voters.
fn observe_majority(cluster: &mut Cluster, host: HostId) {
    let (world, now) = (&cluster.world, cluster.world.elapsed());
    let record = record_of(world, host).or_else(|| world.newest_record());
    let has_majority = record.map(|record| {
        let voters = record.voters().keys().filter_map(|id| cluster.host_of(*id));
        let reached =
            voters.filter(|it| is_active(world, *it) && world.network().can_communicate(host, *it));
        reached.count() * 2 > record.voters().len()
    });
    let is_suspended = world.is_process_suspended(host);
    let machine = cluster.machine_mut(host);
    if has_majority != Some(false) || is_suspended {
        machine.had_majority = now;
    }
    if has_majority != Some(true) || is_suspended {
        machine.lacked_majority = Some(now);
    }
}

/// Returns a running node's record, if voter mode is on there.
fn record_of(world: &World, host: HostId) -> Option<&Record> {
    let record = world.control(host)?.voters()?.agreement().record()?;
    (record.phase() == Phase::Enabled).then_some(&**record)
}
