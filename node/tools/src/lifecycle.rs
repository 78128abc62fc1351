//! The commands that change a cluster's nodes and slots. `shoal-lifecycle` makes and executes the
//! plans; this module parses the arguments and talks to the operator.

use std::process::ExitCode;
use std::time::Duration;

use clap::{Args, Parser, ValueEnum};
use shoal_lifecycle::{Action, Config, Goal, Measure, NodeId, NodeRef, Operation, Step};

use crate::console::{Console, ConsoleOptions, PlanStep};
use crate::remote::{Address, Endpoint, Login, OperationDriver};
use crate::terminal::{interruptible, options};

/// The options that all lifecycle commands share.
#[derive(Clone, Debug, Args)]
struct Common {
    /// Give up if a node does not connect, agree or fail over within this time. A transfer of data
    /// may show no progress for ten times as long.
    #[arg(long, value_name = "SECONDS", default_value_t = 60)]
    timeout: u32,
    /// Accept a plan in which a node exceeds its maxmemory and evicts keys.
    #[arg(long)]
    allow_eviction: bool,
    #[command(flatten)]
    console: ConsoleOptions,
    #[command(flatten)]
    login: Login,
}

/// Add a shard of empty nodes to a cluster. Run 'shoal rebalance' afterwards to give it slots.
#[derive(Clone, Debug, Parser)]
#[command(name = "shoal add-shard", bin_name = "shoal add-shard", version)]
pub(crate) struct AddShard {
    /// Any member that stays in the cluster.
    node: Endpoint,
    /// The primary of the new shard.
    primary: Address,
    /// Its replicas.
    #[arg(value_name = "REPLICA")]
    replicas: Vec<Address>,
    #[command(flatten)]
    common: Common,
}

/// Add an empty node to a cluster as a replica, and wait until it has its primary's data.
#[derive(Clone, Debug, Parser)]
#[command(name = "shoal add-replica", bin_name = "shoal add-replica", version)]
pub(crate) struct AddReplica {
    /// Any member that stays in the cluster.
    node: Endpoint,
    /// The new node.
    new: Address,
    /// The address or ID of a node in the shard to join [default: the shard with the fewest running
    /// nodes].
    #[arg(long, value_name = "PRIMARY", value_parser = parse_member)]
    of: Option<NodeRef>,
    #[command(flatten)]
    common: Common,
}

/// Even out the shards with the least movement, and spread the primaries over hosts or zones.
#[derive(Clone, Debug, Parser)]
#[command(name = "shoal rebalance", bin_name = "shoal rebalance", version)]
pub(crate) struct Rebalance {
    /// Any member that stays in the cluster.
    node: Endpoint,
    /// The quantity to even out.
    #[arg(long, default_value = "slots")]
    by: By,
    #[command(flatten)]
    common: Common,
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
    /// Any member that stays in the cluster.
    node: Endpoint,
    /// The address or ID of any node in the shard to remove.
    #[arg(value_parser = parse_member)]
    member: NodeRef,
    #[command(flatten)]
    common: Common,
}

/// Replace a member, which may be running or down, by an empty node.
#[derive(Clone, Debug, Parser)]
#[command(name = "shoal replace", bin_name = "shoal replace", version)]
pub(crate) struct Replace {
    /// Any member that stays in the cluster.
    node: Endpoint,
    /// The address or ID of the member to remove.
    #[arg(value_parser = parse_member)]
    old: NodeRef,
    /// The new node.
    new: Address,
    /// Replace a primary that is down without an election. This can lose data.
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    common: Common,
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
    let node = &options.node.address;
    let done = format!("The shard has joined. To give it slots, run: shoal rebalance {node}");
    reach(
        &options.node,
        &options.common,
        goal,
        &done,
        "the shard is in the cluster",
    )
}

pub(crate) fn add_replica() -> ExitCode {
    let AddReplica {
        node,
        common,
        new,
        of,
    } = options();
    let done = format!("{new} is a replica with a complete copy of its shard's data");
    let new = new.into();
    reach(&node, &common, Goal::AddReplica { new, of }, &done, &done)
}

pub(crate) fn rebalance() -> ExitCode {
    let Rebalance { node, common, by } = options();
    let goal = Goal::Rebalance(match by {
        By::Slots => Measure::Slots,
        By::Keys => Measure::Keys,
        By::Memory => Measure::Memory,
    });
    let unneeded = "no migration would make the shards more even";
    reach(&node, &common, goal, "The cluster is rebalanced", unneeded)
}

pub(crate) fn remove_shard() -> ExitCode {
    let RemoveShard {
        node,
        common,
        member,
    } = options();
    let done = "The shard has left the cluster. Its nodes can be stopped";
    let unneeded = format!("{member} is not a member of this cluster");
    reach(&node, &common, Goal::RemoveShard(member), done, &unneeded)
}

pub(crate) fn replace() -> ExitCode {
    let Replace {
        node,
        common,
        old,
        new,
        force,
    } = options();
    let done = format!("{new} has replaced {old}, which can be stopped");
    let unneeded = format!("{new} is a member of this cluster, and {old} is not");
    let new = new.into();
    reach(
        &node,
        &common,
        Goal::Replace { old, new, force },
        &done,
        &unneeded,
    )
}

/// Runs the operation for `goal`. Prints `done` afterwards, or `unneeded` if the plan is empty.
fn reach(node: &Endpoint, common: &Common, goal: Goal, done: &str, unneeded: &str) -> ExitCode {
    common.console.run(async |console| {
        let access = common.login.prepare(node)?;
        let mut config = Config::default();
        config.timeout = Duration::from_secs(common.timeout.into());
        config.transfer_timeout = 10 * config.timeout;
        config.allow_eviction = common.allow_eviction;
        config.migrate_auth = access.auth_args();
        let operation = Operation::new(node.address.clone().into(), goal, config);
        let mut driver = OperationDriver::new(access, operation);
        loop {
            match driver.next().await {
                Action::Confirm(plan) if plan.steps.is_empty() => {
                    let warnings = plan.warnings.iter().map(|it| format!("\nWarning: {it}"));
                    return Ok(format!(
                        "Nothing to do: {unneeded}{}",
                        String::from_iter(warnings)
                    ));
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
        let stopped = "Stopped. A step that has begun may continue on the nodes";
        (interruptible(stopped, execute(&mut driver, console)).await)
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

fn describe(step: &Step) -> PlanStep {
    let described = PlanStep::new(step.kind(), step);
    match step {
        Step::Migrate {
            slots,
            source,
            target,
            ..
        } => described
            .with("slots", slots)
            .with("source", source)
            .with("node", target),
        Step::CopyFunctions { source, target }
        | Step::Replicate {
            primary: source,
            replica: target,
        } => described.with("source", source).with("node", target),
        Step::AssignSlots { slots, node } => described.with("slots", slots).with("node", node),
        Step::CloseSlot { slot, node } => described.with("slots", slot).with("node", node),
        Step::Join(node)
        | Step::AwaitSync(node)
        | Step::Promote(node)
        | Step::TakeOver(node)
        | Step::PinToShard(node)
        | Step::AddVoter(node)
        | Step::RemoveVoter(node)
        | Step::Reset(node)
        | Step::Forget(node) => described.with("node", node),
        _ => described,
    }
}
