//! Regression scenarios for failures reported against Redis and Valkey clusters. Each passes, and
//! nearly all reproduce the original failure when their safeguard is removed (see `fuzz/mutants`).

mod failover;
mod members;
mod promotion;
#[cfg(test)]
mod replaced;
mod slots;

use core::time::Duration;

use shoal_simnet::HostId;
use shoal_simworld::{Options, SimError, World};
use shoal_slots::{NodeId, Role};

pub use failover::*;
pub use members::*;
pub use promotion::*;
pub use slots::*;

/// The safeguard that prevents the failure of a [`Regression`].
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
#[allow(deprecated, reason = "two deprecated variants hold a deprecated type")]
pub enum Prevention {
    /// A safety rule in the code. The named patch in `fuzz/mutants` removes the rule, and names the
    /// tests that then fail. The scenario may still pass without the rule.
    Mutant(&'static str),
    /// A safety rule that prevents the failure. Earlier versions of Shoal could disable such a rule
    /// at run time.
    #[deprecated = "rules cannot be switched off any more"]
    Rule(shoal_slots::Rule),
    /// Two safety rules, either of which prevents the failure. Earlier versions could disable them
    /// at run time.
    #[deprecated = "rules cannot be switched off any more"]
    Either(shoal_slots::Rule, shoal_slots::Rule),
    /// A configuration option whose default in Shoal prevents the failure. The string holds the
    /// redis.conf lines that switch the option back to the behavior of Redis or Valkey.
    Default(&'static str),
    /// An option that prevents the failure but is off by default, as in Redis or Valkey. The given
    /// redis.conf lines enable it.
    Option(&'static str),
}

/// A regression scenario for a failure reported against Redis or Valkey.
#[derive(Clone, Copy, Debug)]
pub struct Regression {
    /// The project and number of the public issue, such as `valkey 4425`.
    pub issue: &'static str,
    /// A description of the reported failure.
    pub fault: &'static str,
    /// The safeguard that prevents the failure in Shoal.
    pub prevention: Prevention,
    options: fn() -> Options,
    body: fn(&mut World) -> Result<(), SimError>,
}

impl Regression {
    /// All regression scenarios.
    pub const ALL: [Self; 32] = [
        EMPTY_REPLICA,
        EMPTY_PRIMARY,
        OUTDATED_CANDIDATE,
        EQUAL_REPLICAS,
        SPLIT_VOTES,
        SHARED_EPOCH,
        MISSED_FAIL,
        SECOND_PRIMARY,
        SHORT_NODE_TIMEOUT,
        FAILOVER_DURING_MIGRATION,
        UNOWNED_SLOT,
        TWO_OWNERS,
        EPOCH_BUMP_OF_OLD_OWNER,
        ABORTED_MIGRATION,
        FORGET_ON_ONE_NODE,
        FORGOTTEN_WHILE_RUNNING,
        RECONNECT_STORM,
        SHARD_OF_FAILED_PRIMARY,
        CRASH_DURING_MEET,
        TWO_CLUSTERS,
        SWAPPED_ADDRESSES,
        SHARD_OF_RESET_REPLICA,
        PLANNED_SHUTDOWN,
        REPEATED_FAILOVER_COMMAND,
        DATA_OF_ANOTHER_SHARD,
        DATA_OF_ANOTHER_SHARD_ON_DISK,
        STALE_REPLICA,
        STALE_HEARTBEAT,
        STALE_HEARTBEAT_AMONG_REPLICAS,
        MIGRATE_TIMEOUT,
        SETSLOT_WITHOUT_IMPORTING,
        EMPTIED_PRIMARY,
    ];

    /// Runs the scenario with its safeguard enabled.
    ///
    /// # Errors
    /// Returns [`SimError`] if the scenario fails.
    pub fn run(&self, seed: u64) -> Result<(), SimError> {
        let mut options = (self.options)();
        if let Prevention::Option(lines) = self.prevention {
            options.conf.push_str(lines);
        }
        (self.body)(&mut World::new(seed, options))
    }

    /// Runs the scenario with its safeguard disabled, to reproduce the original failure.
    ///
    /// A [`Prevention::Mutant`] safeguard is disabled only by patching the source code. For such a
    /// scenario, this method does the same as [`Self::run`].
    ///
    /// # Errors
    /// Returns [`SimError`] if the original failure occurs.
    pub fn run_without_safeguard(&self, seed: u64) -> Result<(), SimError> {
        let mut options = (self.options)();
        if let Prevention::Default(lines) = self.prevention {
            options.conf = lines.into();
        }
        (self.body)(&mut World::new(seed, options))
    }
}

const fn seconds(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

fn host(number: u32) -> HostId {
    HostId(number)
}

fn with_nodes(nodes: u32) -> Options {
    Options {
        nodes,
        ..Options::default()
    }
}

fn running_id(world: &World, host: HostId) -> Result<NodeId, SimError> {
    let id = world.id_of(host);
    id.ok_or_else(|| check_failed("the node is not running"))
}

fn check_failed(text: impl Into<String>) -> SimError {
    SimError::Wrong(text.into())
}

/// Sends a command, and returns the text of its string or error reply.
fn reply_text(world: &mut World, host: HostId, words: &[&str]) -> Result<String, SimError> {
    let frame = world.exchange(host, words)?;
    let text = frame.as_error().or(frame.as_bytes());
    Ok(String::from_utf8_lossy(text.unwrap_or_default()).into_owned())
}

/// Sends a command and waits for the reply, which must be `OK`.
fn expect_ok(world: &mut World, host: HostId, words: &[&str]) -> Result<(), SimError> {
    match reply_text(world, host, words)?.as_str() {
        "OK" => Ok(()),
        refusal => Err(SimError::Refused(format!("{words:?}: {refusal}"))),
    }
}

/// Reads `key` from `host`, which must reply with `value`.
fn expect_value(world: &mut World, host: HostId, key: &str, value: &str) -> Result<(), SimError> {
    match reply_text(world, host, &["GET", key])? {
        reply if reply == value => Ok(()),
        other => Err(check_failed(format!("{host} replied {other:?}"))),
    }
}

/// Sends `CLUSTER MEET` with the address of `other` to `host`.
fn meet(world: &mut World, host: HostId, other: HostId) -> Result<(), SimError> {
    let ip = other.to_string();
    reply_text(world, host, &["CLUSTER", "MEET", &ip, "7000"]).map(drop)
}

/// Sends `CLUSTER REPLICATE` as soon as `replica` knows that `primary` is a primary.
fn replicate(world: &mut World, replica: HostId, primary: HostId) -> Result<(), SimError> {
    let id = running_id(world, primary)?;
    world.run_until(seconds(5), |world| {
        let node = world.gossip(replica).and_then(|gossip| gossip.node(&id));
        node.is_some_and(|node| node.role == Role::Primary)
    })?;
    expect_ok(world, replica, &["CLUSTER", "REPLICATE", &id.to_string()])
}

fn is_primary(world: &World, number: u32) -> bool {
    let gossip = world.gossip(host(number));
    gossip.is_some_and(|gossip| gossip.myself().is_primary())
}
