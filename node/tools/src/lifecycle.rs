//! The commands that change a cluster's nodes and slots. `shoal-lifecycle` makes and executes the
//! plans; this module parses the arguments and talks to the operator.

use std::process::ExitCode;
use std::time::Duration;

use clap::{Args, Parser, ValueEnum};
use shoal_lifecycle::{Action, Config, Goal, Measure, NodeId, NodeRef, Operation};

use crate::console::{Console, ConsoleOptions, PlanStep};
use crate::remote::{Address, Endpoint, Login, OperationDriver};
use crate::terminal::{options, stop_signal};

/// The arguments that all lifecycle commands share.
#[derive(Clone, Debug, Args)]
struct Common {
    /// Any member that stays in the cluster.
    node: Endpoint,
    /// Give up if a node does not connect, agree or fail over within this time. A transfer of data
    /// may show no progress for ten times as long.
    #[arg(long, value_name = "SECONDS", default_value_t = 60)]
    timeout: u32,
    #[command(flatten)]
    console: ConsoleOptions,
    #[command(flatten)]
    login: Login,
}

/// Add a shard of empty nodes to a cluster. Run 'shoal rebalance' afterwards to give it slots.
#[derive(Clone, Debug, Parser)]
#[command(name = "shoal add-shard", bin_name = "shoal add-shard", version)]
pub(crate) struct AddShard {
    #[command(flatten)]
    common: Common,
    /// The primary of the new shard.
    primary: Address,
    /// Its replicas.
    #[arg(value_name = "REPLICA")]
    replicas: Vec<Address>,
}

/// Add an empty node to a cluster as a replica, and wait until it has its primary's data.
#[derive(Clone, Debug, Parser)]
#[command(name = "shoal add-replica", bin_name = "shoal add-replica", version)]
pub(crate) struct AddReplica {
    #[command(flatten)]
    common: Common,
    /// The new node.
    new: Address,
    /// The address or ID of a node in the shard to join [default: the shard with the fewest running
    /// nodes].
    #[arg(long, value_name = "PRIMARY", value_parser = parse_member)]
    of: Option<NodeRef>,
}

/// Even out the shards with the least movement, and spread the primaries over the hosts.
#[derive(Clone, Debug, Parser)]
#[command(name = "shoal rebalance", bin_name = "shoal rebalance", version)]
pub(crate) struct Rebalance {
    #[command(flatten)]
    common: Common,
    /// The quantity to even out.
    #[arg(long, default_value = "slots")]
    by: By,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum By {
    /// The number of slots.
    Slots,
    /// The number of keys.
    Keys,
    /// The memory usage of the keys, estimated from a sample in each slot.
    Memory,
}

/// Move a shard's slots to the other shards, and remove its nodes from the cluster.
#[derive(Clone, Debug, Parser)]
#[command(name = "shoal remove-shard", bin_name = "shoal remove-shard", version)]
pub(crate) struct RemoveShard {
    #[command(flatten)]
    common: Common,
    /// The address or ID of any node in the shard to remove.
    #[arg(value_parser = parse_member)]
    member: NodeRef,
}

/// Replace a member, which may be running or down, by an empty node.
#[derive(Clone, Debug, Parser)]
#[command(name = "shoal replace", bin_name = "shoal replace", version)]
pub(crate) struct Replace {
    #[command(flatten)]
    common: Common,
    /// The address or ID of the member to remove.
    #[arg(value_parser = parse_member)]
    old: NodeRef,
    /// The new node.
    new: Address,
    /// Replace a primary that is down without an election. This can lose data.
    #[arg(long)]
    force: bool,
}

fn parse_member(text: &str) -> Result<NodeRef, String> {
    match NodeId::parse(text.as_bytes()) {
        Ok(id) => Ok(NodeRef::Id(id)),
        Err(_) => Ok(NodeRef::Address(text.parse::<Address>()?.into())),
    }
}

pub(crate) fn add_shard() -> ExitCode {
    let options: AddShard = options();
    let goal = Goal::AddShard {
        primary: options.primary.into(),
        replicas: options.replicas.into_iter().map(Into::into).collect(),
    };
    let node = &options.common.node.address;
    let done = format!("The shard has joined. To give it slots, run: shoal rebalance {node}");
    reach(&options.common, goal, &done, "the shard is in the cluster")
}

pub(crate) fn add_replica() -> ExitCode {
    let AddReplica { common, new, of } = options();
    let done = format!("{new} is a replica with a complete copy of its shard's data");
    let new = new.into();
    reach(&common, Goal::AddReplica { new, of }, &done, &done)
}

pub(crate) fn rebalance() -> ExitCode {
    let Rebalance { common, by } = options();
    let goal = Goal::Rebalance(match by {
        By::Slots => Measure::Slots,
        By::Keys => Measure::Keys,
        By::Memory => Measure::Memory,
    });
    let unneeded = "no migration would make the shards more even";
    reach(&common, goal, "The cluster is rebalanced", unneeded)
}

pub(crate) fn remove_shard() -> ExitCode {
    let RemoveShard { common, member } = options();
    let done = "The shard has left the cluster. Its nodes can be stopped";
    let unneeded = format!("{member} is not a member of this cluster");
    reach(&common, Goal::RemoveShard(member), done, &unneeded)
}

pub(crate) fn replace() -> ExitCode {
    let Replace {
        common,
        old,
        new,
        force,
    } = options();
    let done = format!("{new} has replaced {old}, which can be stopped");
    let unneeded = format!("{new} is a member of this cluster, and {old} is not");
    let new = new.into();
    reach(&common, Goal::Replace { old, new, force }, &done, &unneeded)
}

/// Runs the operation for `goal`. Prints `done` afterwards, or `unneeded` if the plan is empty.
fn reach(common: &Common, goal: Goal, done: &str, unneeded: &str) -> ExitCode {
    common.console.run(async |console| {
        let access = common.login.prepare(&common.node)?;
        let mut config = Config::default();
        config.timeout = Duration::from_secs(common.timeout.into());
        config.transfer_timeout = 10 * config.timeout;
        config.migrate_auth = access.auth_args();
        let operation = Operation::new(common.node.address.clone().into(), goal, config);
        let mut driver = OperationDriver::new(access, operation);
        loop {
            match driver.next().await {
                Action::Confirm(plan) if plan.steps.is_empty() => {
                    return Ok(format!("Nothing to do: {unneeded}"));
                }
                Action::Confirm(plan) => {
                    let steps = Vec::from_iter(plan.steps.iter().map(describe));
                    if let Some(ending) = console.confirm(&steps, &plan.warnings)? {
                        return Ok(ending);
                    }
                    break;
                }
                Action::Progress(text) => console.progress(text),
                Action::Finished(Err(error)) => return Err(error.to_string()),
                _ => {}
            }
        }
        let stopped = stop_signal()?;
        let result = tokio::select! {
            result = execute(&mut driver, console) => result,
            () = stopped => Err("Stopped. A slot migration that has begun continues".into()),
        };
        result
            .map(|()| done.to_owned())
            .map_err(|reason| format!("{reason}\nTo continue, run the same command again"))
    })
}

async fn execute(driver: &mut OperationDriver, console: &Console) -> Result<(), String> {
    loop {
        match driver.next().await {
            Action::Begin(step) => console.begin(&describe(&step)),
            Action::Progress(text) => console.progress(text),
            Action::Finished(result) => return result.map_err(|error| error.to_string()),
            _ => {}
        }
    }
}

fn describe(step: &shoal_lifecycle::Step) -> PlanStep {
    PlanStep::new(step.kind(), step)
}
