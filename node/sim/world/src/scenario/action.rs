//! The actions of a scenario, and their execution.

use core::time::Duration;

use shoal_resp::Frame;
use shoal_simnet::{Faults, HostId};
use shoal_slots::SyncMode;

use super::Nodes;
use crate::clients::Workload;
use crate::disk::{DiskFault, Loss};
use crate::node::Jump;
use crate::world::{SimError, World};

/// The maximum pause between two writes of a client that [`Action::Appenders`] starts.
const APPENDER_THINK: Duration = Duration::from_millis(20);

/// A fault, a repair or an operator command. Its `Display` form is a line of a scenario file.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum Action {
    /// Crashes the nodes.
    Kill(Nodes, Loss),
    /// Starts those of the nodes that are not running.
    Start(Nodes),
    /// Partitions the nodes from all others. They can still reach each other.
    Isolate(Nodes),
    /// Cuts the links from the first set of nodes to the second, in that direction only.
    Cut(Nodes, Nodes),
    /// Adds latency to the links from the first set of nodes to the second.
    Slow(Nodes, Nodes, Duration),
    /// Restores all cut and slowed links.
    Heal,
    /// Sets the delay, loss and reordering of the whole network.
    Network(Faults),
    /// Sets the duration of an fsync on all disks.
    Sync(Duration),
    /// Sets the fault of the nodes' disks. `None` repairs them.
    Disk(Nodes, Option<DiskFault>),
    /// Moves the wall clock of the nodes forward or back. Monotonic time is unaffected.
    Clock(Nodes, Jump),
    /// Sends a command to each of the nodes. The argument `@3` is replaced by the ID of node 3.
    Tell(Nodes, Vec<String>),
    /// Makes the nodes voters, and waits until all running nodes have stored that.
    Voters(Nodes),
    /// Sets `sync-replication`, and waits until it is in effect. The cluster must have voters.
    SyncReplication(SyncMode),
    /// Starts this many clients that append to lists. The scenario ends with
    /// [`ScenarioEvent::WritesChecked`](crate::ScenarioEvent::WritesChecked).
    Appenders(u16),
    /// Starts the nodes for the first time. In a scenario with `cluster-founders`, they are absent
    /// until then.
    Add(Nodes),
}

impl Action {
    /// Executes the action, and returns the error replies of nodes that refused it.
    pub(crate) fn carry_out(&self, world: &mut World) -> Result<Vec<(HostId, String)>, SimError> {
        match self {
            Self::Kill(nodes, loss) => {
                let hosts = nodes.in_world(world).into_iter();
                hosts.for_each(|host| world.crash(host, *loss));
            }
            Self::Start(nodes) | Self::Add(nodes) => {
                let mut hosts = nodes.in_world(world).into_iter();
                hosts.try_for_each(|host| world.restart(host))?;
            }
            Self::Isolate(nodes) => {
                let away = nodes.in_world(world);
                let (some, others): (Vec<HostId>, Vec<HostId>) =
                    (world.hosts().into_iter()).partition(|host| away.contains(host));
                world.network_mut().partition(&[&some, &others]);
            }
            Self::Cut(from, to) => {
                for (from, to) in links(world, from, to) {
                    world.network_mut().cut(from, to);
                }
            }
            Self::Slow(from, to, by) => {
                for (from, to) in links(world, from, to) {
                    world.network_mut().slow_down(from, to, *by);
                }
            }
            Self::Heal => world.network_mut().heal(),
            Self::Network(faults) => *world.network_mut().faults_mut() = *faults,
            Self::Sync(delay) => world.set_disk_delay(*delay),
            Self::Disk(nodes, fault) => {
                for host in nodes.in_world(world) {
                    world.set_disk_fault(host, *fault);
                }
            }
            Self::Clock(nodes, jump) => {
                for host in nodes.in_world(world) {
                    world.set_clock(host, *jump);
                }
            }
            Self::Voters(nodes) => world.add_voters(&Vec::from_iter(nodes.in_world(world)))?,
            Self::SyncReplication(mode) => world.set_sync_replication(*mode)?,
            Self::Appenders(count) => {
                for list in 0..usize::from(*count) {
                    world.add_appender(list, Workload::Appends, APPENDER_THINK);
                }
            }
            Self::Tell(nodes, words) => return Ok(send_command(world, nodes, words)),
        }
        Ok(Vec::new())
    }
}

/// Returns all directed links from a node in `from` to another node in `to`.
fn links(world: &World, from: &Nodes, to: &Nodes) -> Vec<(HostId, HostId)> {
    let (from, to) = (from.in_world(world), to.in_world(world));
    let from = from.into_iter();
    let links = from.flat_map(|from| to.iter().map(move |to| (from, *to)));
    links.filter(|(from, to)| from != to).collect()
}

/// The subcommands and options that can bump an epoch without consensus.
const EPOCH_BUMPING: [&str; 4] = ["SETSLOT", "MIGRATESLOTS", "BUMPEPOCH", "TAKEOVER"];

fn send_command(world: &mut World, nodes: &Nodes, words: &[String]) -> Vec<(HostId, String)> {
    let is_forceful = |word: &String| EPOCH_BUMPING.iter().any(|it| it.eq_ignore_ascii_case(word));
    if words.iter().any(is_forceful) {
        world.allow_epoch_conflicts();
    }
    let words: Vec<String> = words
        .iter()
        .map(|word| expand_node_id(world, word))
        .collect();
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    let mut refusals = Vec::new();
    for host in nodes.in_world(world) {
        let replies = world.send_commands(host, &[&words]);
        if let Some(error) = replies.first().and_then(Frame::as_error) {
            refusals.push((host, String::from_utf8_lossy(error).into_owned()));
        }
    }
    refusals
}

/// Replaces an argument such as `@3` with that node's ID, if the node is running.
fn expand_node_id(world: &World, word: &str) -> String {
    let number = word.strip_prefix('@').and_then(|it| it.parse::<u32>().ok());
    let host = number.and_then(|number| Some(HostId(number.checked_sub(1)?)));
    let id = host.and_then(|host| world.id_of(host));
    id.map_or_else(|| word.to_owned(), |id| id.to_string())
}
