//! What can be done to a world, as values: days draw them, files spell them, and here they are carried out.

use core::time::Duration;

use shoal_resp::Frame;
use shoal_simnet::{Faults, HostId};

use super::Nodes;
use crate::disk::{DiskFault, Loss};
use crate::world::{Stuck, World};

/// Something that fails, is repaired, or is asked for. How a file says it stands with [`Scenario`](super::Scenario).
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum Act {
    /// Processes end without a word.
    Kill(Nodes, Loss),
    /// They start again, where none runs.
    Start(Nodes),
    /// Nothing passes between these and the others any more. Among themselves they talk.
    Isolate(Nodes),
    /// From the first nothing reaches the second any more.
    Cut(Nodes, Nodes),
    /// From the first to the second everything takes longer by this.
    Slow(Nodes, Nodes, Duration),
    /// No way is cut or slow any more.
    Heal,
    /// How bad the network is everywhere.
    Network(Faults),
    /// How long a disk takes for a sync.
    Sync(Duration),
    /// Disks fail, or are repaired.
    Disk(Nodes, Option<DiskFault>),
    /// An operator sets the clock: forward or back. How time passes is the same as ever.
    Clock(Nodes, Jump),
    /// A command of an operator at each of these nodes. `@3` stands for the id of node 3.
    Tell(Nodes, Vec<String>),
}

/// How far a clock is set.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Jump {
    /// Into the future.
    Forward(Duration),
    /// Into the past.
    Back(Duration),
}

impl Act {
    /// Does it. What nodes refuse, with the reason.
    pub(crate) fn carry_out(&self, world: &mut World) -> Result<Vec<(HostId, String)>, Stuck> {
        match self {
            Self::Kill(nodes, loss) => {
                let hosts = nodes.in_world(world).into_iter();
                hosts.for_each(|host| world.crash(host, *loss));
            }
            Self::Start(nodes) => {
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
                for (from, to) in ways(world, from, to) {
                    world.network_mut().cut(from, to);
                }
            }
            Self::Slow(from, to, by) => {
                for (from, to) in ways(world, from, to) {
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
            Self::Tell(nodes, words) => return Ok(tell(world, nodes, words)),
        }
        Ok(Vec::new())
    }
}

/// From each of the first to each of the second.
fn ways(world: &World, from: &Nodes, to: &Nodes) -> Vec<(HostId, HostId)> {
    let (from, to) = (from.in_world(world), to.in_world(world));
    let from = from.into_iter();
    let ways = from.flat_map(|from| to.iter().map(move |to| (from, *to)));
    ways.filter(|(from, to)| from != to).collect()
}

/// Words by which an operator gives epochs without asking any peer.
const BY_FORCE: [&str; 4] = ["SETSLOT", "MIGRATESLOTS", "BUMPEPOCH", "TAKEOVER"];

fn tell(world: &mut World, nodes: &Nodes, words: &[String]) -> Vec<(HostId, String)> {
    let is_forceful = |word: &String| BY_FORCE.iter().any(|it| it.eq_ignore_ascii_case(word));
    if words.iter().any(is_forceful) {
        world.expect_operator();
    }
    let words: Vec<String> = words.iter().map(|word| named(world, word)).collect();
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    let mut refusals = Vec::new();
    for host in nodes.in_world(world) {
        let replies = world.tell(host, &[&words]);
        if let Some(error) = replies.first().and_then(Frame::as_error) {
            refusals.push((host, String::from_utf8_lossy(error).into_owned()));
        }
    }
    refusals
}

/// `@3` is the id of node 3, if that runs.
fn named(world: &World, word: &str) -> String {
    let number = word.strip_prefix('@').and_then(|it| it.parse::<u32>().ok());
    let host = number.and_then(|number| Some(HostId(number.checked_sub(1)?)));
    let id = host.and_then(|host| world.id_of(host));
    id.map_or_else(|| word.to_owned(), |id| id.to_string())
}
