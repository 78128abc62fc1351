//! The clients of a run. Each workload has its own keys and its own checks.

mod archive;
mod backups;
mod client;
mod collections;
mod crowd;
mod durability;
mod edits;
mod explorer;
mod filler;
mod lane;
mod leases;
mod lists;
mod migration;
mod pipeline;
mod proxy;
mod queue;
mod resharding;
mod revocations;
mod scratch;
mod specimens;
mod tally;
mod units;
mod unsharded;
mod witnesses;
mod writers;

use core::str::FromStr;

use bytes::BytesMut;
use shoal_resp::{Decoder, Frame};
use shoal_simworld::{Draw, SimError};
use shoal_slots::SlotSet;

use super::cluster::{Cluster, TAGS};
use super::layout::Place;
use super::losses::ANY_TIME;
pub(super) use archive::Archived;
pub(super) use backups::Backups;
pub(super) use collections::Collections;
pub(super) use durability::Durability;
pub(super) use edits::Edits;
use explorer::{Explorer, Range};
pub(super) use filler::Filler;
use lane::{Lane, Model};
use leases::Leases;
pub(super) use lists::Lists;
pub(super) use migration::Migrated;
use pipeline::Pipeline;
pub(super) use proxy::{PROXY_USER, Proxied};
use queue::Queue;
pub(super) use resharding::Resharded;
pub(super) use revocations::Revocations;
pub(super) use scratch::Scratch;
pub(super) use specimens::Specimens;
pub(super) use tally::Tally;
pub(super) use units::Units;
pub(super) use unsharded::Unsharded;
pub(super) use witnesses::{Sizes, Witnesses};
pub(super) use writers::Writers;

/// The arguments of a command, including its name.
type Args = Vec<Vec<u8>>;

pub(super) type Workloads = Vec<Box<dyn Workload>>;

/// An incident that a workload performs, because it checks the result.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Action {
    /// Changes users, libraries or options at several nodes at once.
    EditSettings,
    /// Changes a user or an option with `shoal apply`, which may be killed.
    ApplyFile,
    /// Creates a user, and connects its clients to every member.
    GrantLogin,
    /// Deletes or disables that user, or replaces its password.
    RevokeLogin,
    /// Restores a time that the archive has reached.
    Restore,
    /// Reads a node for a later import.
    Import,
    KillArchiver,
    StartRivalArchiver,
    /// Takes the archive's store down.
    StopStore,
}

pub(super) trait Workload {
    /// Performs `action` if it belongs to this workload and is possible, and then returns `true`.
    fn act(&mut self, _: Action, _: &mut Cluster, _: &mut Draw) -> Result<bool, SimError> {
        Ok(false)
    }

    /// Checks the replies that have arrived, and sends the commands that are due. Runs before each
    /// tick, unless the workloads are stopped.
    fn step(&mut self, _: &mut Cluster, _: &mut Draw) -> Result<(), SimError> {
        Ok(())
    }

    /// Returns whether the workload is aiming at states that can be shorter than a tick.
    fn needs_short_ticks(&self, _: &Cluster) -> bool {
        false
    }

    /// Runs after each tick and before the next incident, even while the workloads are stopped.
    fn watch(&mut self, _: &mut Cluster) -> Result<(), SimError> {
        Ok(())
    }

    /// Closes the connections, before the cluster recovers.
    fn stop(&mut self, _: &mut Cluster) {}

    /// Checks the workload's keys in the recovered cluster.
    fn verify(&mut self, _: &mut Cluster, _: &mut Draw) -> Result<(), SimError> {
        Ok(())
    }

    /// Continues after [`Self::verify`], because further faults follow.
    fn resume(&mut self, _: &mut Cluster) {}
}

/// Stores the initial data, and returns a random subset of the workloads that use the whole command
/// table. `is_alone` allows commands that would disturb other workloads.
pub(super) fn random_commands(
    cluster: &mut Cluster,
    draw: &mut Draw,
    is_alone: bool,
) -> Result<Workloads, SimError> {
    cluster.add_busy(TAGS.map(|tag| Place::of(0, tag)));
    let [first, second, shared] = TAGS;
    if cluster.setup.has_ballast {
        for number in 0..8 {
            let tag = draw.pick(&TAGS);
            cluster.ask_key(&format!("SETRANGE ballast{number}{{{tag}}} 20000 x"))?;
        }
    }
    let mut workloads: Workloads = Vec::new();
    if draw.one_in(3) {
        workloads.push(Box::new(Backups::default()));
    }
    // Commands such as `FLUSHALL` would invalidate the checks of the other workloads.
    if is_alone && draw.one_in(10) {
        cluster.losses.excuse(&SlotSet::full(), ANY_TIME);
        for tag in [first, shared, shared] {
            workloads.push(Box::new(Explorer::new(tag, Range::Cluster, cluster)));
        }
        return Ok(workloads);
    }
    workloads.push(Box::new(Lane::new(first, cluster, draw)?));
    if draw.one_in(8) {
        workloads.push(Box::new(Lane::new(second, cluster, draw)?));
    }
    let (range, counts) = match is_alone {
        true => (Range::Node, [0, 0, 0, 1, 2]),
        false => (Range::Keys, [0, 1, 1, 1, 2]),
    };
    for _ in 0..draw.pick(&counts) {
        workloads.push(Box::new(Explorer::new(shared, range, cluster)));
    }
    if draw.one_in(2) {
        workloads.push(Box::new(Leases::new(draw.pick(&TAGS))));
    }
    if draw.one_in(4) {
        workloads.push(Box::new(Queue::new(draw.pick(&TAGS))));
    }
    if draw.one_in(8) {
        workloads.push(Box::new(Pipeline::new(draw.pick(&TAGS))));
    }
    Ok(workloads)
}

/// Splits a command at its spaces.
fn split(command: &str) -> Args {
    command.split(' ').map(Vec::from).collect()
}

/// Converts words to the arguments of a command.
fn words<T: Into<Vec<u8>>>(words: impl IntoIterator<Item = T>) -> Args {
    words.into_iter().map(Into::into).collect()
}

/// Encloses commands in `MULTI` and `EXEC`.
fn transaction(commands: impl IntoIterator<Item = Args>) -> Vec<Args> {
    let queued = [split("MULTI")].into_iter().chain(commands);
    queued.chain([split("EXEC")]).collect()
}

/// Parses a string that contains a number.
fn number<T: FromStr>(frame: &Frame) -> Option<T> {
    str::from_utf8(frame.as_bytes()?).ok()?.parse().ok()
}

fn decode(decoder: &mut Decoder, input: &mut BytesMut) -> Result<Option<Frame>, SimError> {
    let invalid = |error| SimError::Wrong(format!("a reply is not valid RESP: {error}"));
    decoder.decode(input).map_err(invalid)
}

fn encode(commands: &[Args]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for args in commands {
        let args: Vec<&[u8]> = args.iter().map(Vec::as_slice).collect();
        shoal_resp::write_command(&mut bytes, &args);
    }
    bytes
}

/// Formats a command for the event log, with long arguments shortened.
fn describe(args: &Args) -> String {
    let shorten = |arg: &Vec<u8>| arg[..arg.len().min(32)].escape_ascii().to_string();
    Vec::from_iter(args.iter().map(shorten)).join(" ")
}
