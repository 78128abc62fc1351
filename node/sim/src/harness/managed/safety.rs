//! The checks that apply throughout a run.

use shoal_simnet::HostId;

use super::Stage;
use super::fleet::record_of;
use crate::node::SentCommand;
use crate::world::SimError;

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
    pub(super) fn check(&mut self, stage: &mut Stage) -> Result<(), SimError> {
        for host in Vec::from_iter(stage.world.running_hosts()) {
            self.check_cluster_id(stage, host)?;
            for command in stage.world.take_manager_commands(host) {
                check_command(stage, host, &command)?;
            }
        }
        match stage.fleet.lost_marker() {
            Some(key) => Err(SimError::Wrong(format!("the last copy of {key} is gone"))),
            None => Ok(()),
        }
    }

    fn check_cluster_id(&mut self, stage: &Stage, host: HostId) -> Result<(), SimError> {
        let id = stage.world.manager_field(host, "cluster_id");
        let Some(id) = id.filter(|it| !it.is_empty()) else {
            return Ok(());
        };
        let first = self.cluster_id.get_or_insert_with(|| id.to_owned());
        match first == id {
            true => Ok(()),
            false => Err(SimError::Wrong(format!(
                "{host} has the cluster ID {id}, and another node had {first}"
            ))),
        }
    }
}

fn check_command(stage: &mut Stage, host: HostId, command: &SentCommand) -> Result<(), SimError> {
    let (name, text) = (&command.words[0], command.words.join(" "));
    stage.count(&format!("manager: CLUSTER {name}"));
    stage
        .world
        .note(host, format_args!("> the manager has sent CLUSTER {text}"));
    if command.words.iter().any(|it| FORBIDDEN.contains(&&**it)) {
        let text = format!("the manager of {host} has sent CLUSTER {text}");
        return Err(SimError::Wrong(text));
    }
    // A node that has been removed resets itself, and is no longer in contact with the voters.
    let is_exempt = command.is_local && name == "RESET" || record_of(&stage.world, host).is_none();
    let alone_for = stage.world.elapsed() - stage.fleet.machine(host).had_majority;
    if !is_exempt && alone_for > stage.setup.node_timeout * DETECTION_TIMEOUTS {
        return Err(SimError::Wrong(format!(
            "the manager of {host} has sent CLUSTER {text} after {alone_for:?} without a majority"
        )));
    }
    Ok(())
}
