//! Faults that clusters of Redis and Valkey had, told as schedules. Each goes well, and goes wrong as it did there when the
//! rule that prevents it is broken (`fuzz/mutants`).

mod failover;
mod members;
#[cfg(test)]
mod replaced;
mod slots;
mod succession;

use core::time::Duration;

use shoal_simnet::HostId;
use shoal_slots::Role;

use crate::world::{Options, Stuck, World};

/// What prevents a fault.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum Prevention {
    /// A rule that nodes follow. The mutant of this name (`fuzz/mutants`) breaks it, and then the tale goes wrong.
    Mutant(&'static str),
    /// A rule that nodes follow.
    #[deprecated = "rules cannot be switched off any more"]
    Rule(shoal_slots::Rule),
    /// Two rules, of which one is enough.
    #[deprecated = "rules cannot be switched off any more"]
    Either(shoal_slots::Rule, shoal_slots::Rule),
    /// A default. These lines of redis.conf bring back what others do.
    Default(&'static str),
    /// An option, whose default is that of the others. These lines of redis.conf change it.
    Option(&'static str),
}

/// One of them.
#[derive(Clone, Copy, Debug)]
pub struct Tale {
    /// The public issue that tells it: the project, and the number.
    pub issue: &'static str,
    /// What goes wrong there.
    pub fault: &'static str,
    /// Why it does not here.
    pub prevention: Prevention,
    /// What the world is made of.
    options: fn() -> Options,
    play: fn(&mut World) -> Result<(), Stuck>,
}

impl Tale {
    /// All of them.
    pub const ALL: [Self; 32] = [
        failover::EMPTY_REPLICA,
        failover::EMPTY_PRIMARY,
        failover::OUTDATED_CANDIDATE,
        failover::EQUAL_REPLICAS,
        failover::SPLIT_VOTES,
        failover::SHARED_EPOCH,
        failover::MISSED_VERDICT,
        failover::SECOND_PRIMARY,
        failover::SLOW_BY_CONSTANTS,
        slots::FAILOVER_IN_THE_MIDDLE,
        slots::SLOT_OF_NOBODY,
        slots::TWO_OWNERS,
        slots::NEW_EPOCH_OF_THE_OLD_OWNER,
        slots::MOVE_OF_THE_PAST,
        members::FORGOTTEN_AND_BACK,
        members::UNINVITED,
        members::VAIN_DIALS,
        members::SHARD_OF_THE_DEAD,
        members::HALF_MET,
        members::TWO_CLUSTERS,
        members::OTHER_ADDRESSES,
        members::TWO_IN_A_SHARD,
        succession::PLANNED_END,
        succession::DOUBLED_REQUEST,
        succession::DATA_OF_ANOTHER_SHARD,
        succession::DATA_OF_ANOTHER_SHARD_ON_DISK,
        succession::OLD_DATA,
        succession::NEWS_FROM_BEFORE,
        succession::BACK_TO_THE_DEAD,
        slots::LOST_ANSWER,
        slots::GIVEN_WITHOUT_IMPORT,
        slots::EMPTIED_PRIMARY,
    ];

    /// Tells it.
    ///
    /// # Errors
    /// [`Stuck`], if it goes wrong.
    pub fn play(&self, seed: u64) -> Result<(), Stuck> {
        let mut options = (self.options)();
        if let Prevention::Option(lines) = self.prevention {
            options.conf.push_str(lines);
        }
        (self.play)(&mut World::new(seed, options))
    }

    /// Tells it without the default or option that prevents the fault. Where a rule prevents it, nothing is different: that takes
    /// other code.
    ///
    /// # Errors
    /// [`Stuck`]: as it was.
    pub fn play_unprevented(&self, seed: u64) -> Result<(), Stuck> {
        let mut options = (self.options)();
        if let Prevention::Default(lines) = self.prevention {
            options.conf = lines.into();
        }
        (self.play)(&mut World::new(seed, options))
    }

    /// The same as [`Self::play`].
    ///
    /// # Errors
    /// [`Stuck`], if it goes wrong.
    #[deprecated = "rules cannot be switched off any more"]
    pub fn play_without(&self, _: shoal_slots::Rule, seed: u64) -> Result<(), Stuck> {
        self.play(seed)
    }
}

const fn seconds(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

fn host(number: u32) -> HostId {
    HostId(number)
}

/// Something is not as it should be.
fn wrong(text: impl Into<String>) -> Stuck {
    Stuck::Wrong(text.into())
}

/// The text of what a node answers.
fn answer(world: &mut World, host: HostId, words: &[&str]) -> Result<String, Stuck> {
    let frame = world.ask(host, words)?;
    let text = frame.as_error().or(frame.as_bytes());
    Ok(String::from_utf8_lossy(text.unwrap_or_default()).into_owned())
}

/// A command that has to be answered with OK, however late.
fn must(world: &mut World, host: HostId, words: &[&str]) -> Result<(), Stuck> {
    match answer(world, host, words)?.as_str() {
        "OK" => Ok(()),
        refusal => Err(Stuck::Refused(format!("{words:?}: {refusal}"))),
    }
}

/// Makes a node a replica of another one, as soon as it knows that the other one is a primary.
fn copy(world: &mut World, replica: HostId, primary: HostId) -> Result<(), Stuck> {
    let id = world.id_of(primary).ok_or_else(|| wrong("it has a name"))?;
    world.run_until(seconds(5), |world| {
        let node = world.gossip(replica).and_then(|gossip| gossip.node(&id));
        node.is_some_and(|node| node.role == Role::Primary)
    })?;
    must(world, replica, &["CLUSTER", "REPLICATE", &id.to_string()])
}

fn is_primary(world: &World, number: u32) -> bool {
    let gossip = world.gossip(host(number));
    gossip.is_some_and(|gossip| gossip.myself().is_primary())
}
