//! The commands that change a cluster's nodes and slots. `shoal-lifecycle` makes and executes the
//! plans; this module parses the arguments and talks to the operator.

use std::process::ExitCode;
use std::time::Duration;

use clap::{ArgGroup, Args, Parser, ValueEnum};
use shoal_lifecycle::{
    Config, DatabaseSet, Force, Goal, Measure, NodeRef, Operation, Plan, Shards, Step,
};

use crate::console::{Console, ConsoleOptions};
use crate::drain::Membership;
use crate::plan::{execute, make_plan, steps_of};
use crate::remote::{
    Address, Endpoints, Login, LoginOptions, OperationDriver, bypass_proxy, parse_member,
    resolve_dead_members,
};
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
    /// Accept a plan that gives data to a node without the cluster's users, password, persistence
    /// or databases.
    #[arg(long)]
    allow_differences: bool,
    /// Move slots key by key if a node refuses the planned atomic migration. A crash can then lose
    /// keys.
    #[arg(long)]
    allow_key_by_key: bool,
    #[command(flatten)]
    membership: Membership,
    #[command(flatten)]
    console: ConsoleOptions,
    #[command(flatten)]
    login: Login,
}

/// The options of `shard` and `unshard`, which give no data to a node and remove none.
#[derive(Clone, Debug, Args)]
struct Conversion {
    /// Any member.
    node: Endpoints,
    /// The databases to convert, such as 0,2-5.
    #[arg(long, value_name = "LIST", default_value = "0", value_parser = parse_databases)]
    databases: DatabaseSet,
    /// Give up if a node does not connect, agree or convert its keys within this time.
    #[arg(long, value_name = "SECONDS", default_value_t = 600)]
    timeout: u32,
    #[command(flatten)]
    console: ConsoleOptions,
    #[command(flatten)]
    login: Login,
}

impl Conversion {
    fn reach(self, goal: Goal, state: &str, sequel: &str) -> ExitCode {
        let common = Common {
            timeout: self.timeout,
            allow_eviction: false,
            allow_differences: false,
            allow_key_by_key: false,
            membership: Membership::default(),
            console: self.console,
            login: self.login,
        };
        let state = match self.databases.iter().count() {
            1 => format!("database {} is {state}", self.databases),
            _ => format!("databases {} are {state}", self.databases),
        };
        let done = |_: &Plan| format!("The {state}{sequel}");
        reach(&self.node, &common, goal, done, &state)
    }
}

fn parse_databases(text: &str) -> Result<DatabaseSet, String> {
    match text.parse::<DatabaseSet>() {
        Ok(set) if set.is_empty() => Err("expected at least one database".into()),
        parsed => parsed.map_err(|error| error.to_string()),
    }
}

/// Shard databases with their keys, so that they can spread over several shards. The cluster must
/// still have one shard.
#[derive(Clone, Debug, Parser)]
#[command(name = "shoal shard", bin_name = "shoal shard", version)]
pub(crate) struct Shard {
    /// Then have the autopilot keep this number of shards (cluster-autopilot-shards).
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=1000))]
    shards: Option<u16>,
    /// Continue although the nodes have counted requests that sharding breaks.
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    conversion: Conversion,
}

/// Unshard databases with their keys, so that a request can use any keys together. The cluster must
/// have one shard.
#[derive(Clone, Debug, Parser)]
#[command(name = "shoal unshard", bin_name = "shoal unshard", version)]
pub(crate) struct Unshard {
    #[command(flatten)]
    conversion: Conversion,
}

/// Add a shard of empty nodes to a cluster. Run 'shoal rebalance' afterwards to give it slots.
#[derive(Clone, Debug, Parser)]
#[command(name = "shoal add-shard", bin_name = "shoal add-shard", version)]
pub(crate) struct AddShard {
    /// Any member that stays in the cluster.
    node: Endpoints,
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
    node: Endpoints,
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
    node: Endpoints,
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
    node: Endpoints,
    /// The address or ID of any node in the shard to remove.
    #[arg(value_parser = parse_member)]
    member: NodeRef,
    #[command(flatten)]
    common: Common,
}

/// Remove one node without slots: a running or dead replica, an arbiter, or a dead primary that has
/// been failed over.
#[derive(Clone, Debug, Parser)]
#[command(
    name = "shoal remove-replica",
    bin_name = "shoal remove-replica",
    version
)]
pub(crate) struct RemoveReplica {
    /// Any member that stays in the cluster.
    node: Endpoints,
    /// The address or ID of the node to remove.
    #[arg(value_parser = parse_member)]
    member: NodeRef,
    #[command(flatten)]
    common: Common,
}

/// Promote a replica. Without --from and --to, a forced failover applies to every shard whose
/// primary does not serve.
#[derive(Clone, Debug, Parser)]
#[command(name = "shoal failover", bin_name = "shoal failover", version)]
#[command(group = ArgGroup::new("subject").required(true).multiple(true)
    .args(["from", "to", "force", "takeover", "reset_voters", "unclean"]))]
pub(crate) struct Failover {
    /// Any running member.
    node: Endpoints,
    /// The address or ID of the primary, whose replica with the newest data is promoted.
    #[arg(long, value_name = "PRIMARY", value_parser = parse_member, conflicts_with = "to")]
    from: Option<NodeRef>,
    /// The address or ID of the replica to promote.
    #[arg(long, value_name = "REPLICA", value_parser = parse_member)]
    to: Option<NodeRef>,
    /// Replace a primary that is down, with an election. This can lose its latest writes.
    #[arg(long)]
    force: bool,
    /// Like --force, but without an election, if no majority of the primaries is left.
    #[arg(long)]
    takeover: bool,
    /// Recover from a lost majority of the voters: promote survivors, remove the nodes that are
    /// down, and appoint new voters.
    #[arg(long)]
    reset_voters: bool,
    /// Allow a node outside the sync set, or a primary that has lost its data. This can lose
    /// acknowledged writes. With --reset-voters, also give up the keys of each shard without a
    /// survivor.
    #[arg(long)]
    unclean: bool,
    #[command(flatten)]
    common: Common,
}

/// Replace a member, which may be running or down, by an empty node.
#[derive(Clone, Debug, Parser)]
#[command(name = "shoal replace", bin_name = "shoal replace", version)]
pub(crate) struct Replace {
    /// Any member that stays in the cluster.
    node: Endpoints,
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

pub(crate) fn shard() -> ExitCode {
    let Shard {
        shards,
        force,
        conversion,
    } = options();
    let goal = Goal::Shard {
        databases: conversion.databases,
        shards,
        force,
    };
    let sequel = shards.filter(|it| *it > 1).map(|it| {
        format!(". The autopilot forms {it} shards, as far as the cluster has the nodes")
    });
    conversion.reach(goal, "sharded", &sequel.unwrap_or_default())
}

pub(crate) fn unshard() -> ExitCode {
    let Unshard { conversion } = options();
    let goal = Goal::Unshard(conversion.databases);
    conversion.reach(goal, "unsharded", "")
}

pub(crate) fn add_shard() -> ExitCode {
    let options: AddShard = options();
    let goal = Goal::AddShard {
        primary: options.primary.into(),
        replicas: options.replicas.into_iter().map(Into::into).collect(),
    };
    let node = &options.node;
    let done = format!("The shard has joined. To give it slots, run: shoal rebalance {node}");
    reach(
        &options.node,
        &options.common,
        goal,
        |_| done,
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
    reach(
        &node,
        &common,
        Goal::AddReplica { new, of },
        |_| done.clone(),
        &done,
    )
}

pub(crate) fn rebalance() -> ExitCode {
    let Rebalance { node, common, by } = options();
    let goal = Goal::Rebalance(match by {
        By::Slots => Measure::Slots,
        By::Keys => Measure::Keys,
        By::Memory => Measure::Memory,
    });
    let unneeded = "no migration would make the shards more even";
    reach(
        &node,
        &common,
        goal,
        |_| "The cluster is rebalanced".into(),
        unneeded,
    )
}

pub(crate) fn remove_shard() -> ExitCode {
    let RemoveShard {
        node,
        common,
        member,
    } = options();
    let done = "The shard has left the cluster. Its nodes can be stopped";
    let unneeded = format!("{member} is not a member of this cluster");
    reach(
        &node,
        &common,
        Goal::RemoveShard(member),
        |_| done.into(),
        &unneeded,
    )
}

pub(crate) fn remove_replica() -> ExitCode {
    let RemoveReplica {
        node,
        common,
        member,
    } = options();
    let done = |plan: &Plan| format!("The cluster has removed {}", removed(plan));
    let unneeded = format!("{member} is not a member of this cluster");
    reach(&node, &common, Goal::RemoveReplica(member), done, &unneeded)
}

pub(crate) fn failover() -> ExitCode {
    let options: Failover = options();
    let (shards, unneeded) = match (options.from, options.to) {
        (_, Some(to)) => (Shards::To(to.clone()), format!("{to} is a primary")),
        (Some(from), _) => (Shards::From(from.clone()), format!("{from} owns no slots")),
        (None, None) => (Shards::Stopped, "no shard can be failed over".into()),
    };
    let force = match (options.reset_voters, options.takeover, options.force) {
        (true, ..) => Force::ResetVoters,
        (_, true, _) => Force::Takeover,
        (.., true) => Force::Election,
        _ => Force::None,
    };
    let goal = Goal::Failover {
        shards,
        force,
        unclean: options.unclean,
    };
    let node = &options.node;
    let loses_nodes = |step: &Step| {
        matches!(
            step,
            Step::ResetVoters | Step::ReplaceVoters(_) | Step::Forget(_)
        )
    };
    let done = |plan: &Plan| match force {
        Force::None if !options.unclean => "The failover is complete".into(),
        _ if plan.steps.iter().any(loses_nodes) => format!(
            "The failover is complete. Never restart the lost nodes: wipe their data and \
             nodes.conf, unless their shard still has no primary. For the remaining repairs, run: \
             shoal doctor {node}"
        ),
        _ => {
            format!("The failover is complete. For the remaining repairs, run: shoal doctor {node}")
        }
    };
    reach(&options.node, &options.common, goal, done, &unneeded)
}

pub(crate) fn replace() -> ExitCode {
    let Replace {
        node,
        common,
        old,
        new,
        force,
    } = options();
    let address = new.to_string();
    let done = |plan: &Plan| format!("{address} has replaced {}", removed(plan));
    let unneeded = format!("{new} is a member of this cluster, and {old} is not");
    let new = new.into();
    reach(
        &node,
        &common,
        Goal::Replace { old, new, force },
        done,
        &unneeded,
    )
}

/// Describes the node that `plan` removes by its address, even if the operator has given its ID.
fn removed(plan: &Plan) -> String {
    let described = plan.steps.iter().find_map(|step| match step {
        Step::Reset(node) => Some(format!("{node}, which can be stopped")),
        Step::Forget(node) => Some(format!("the former node {node}")),
        _ => None,
    });
    described.unwrap_or_else(|| "the former node".into())
}

/// Runs the operation for `goal`. Prints the result of `done` afterwards, or `unneeded` if the plan
/// is empty.
fn reach(
    node: &Endpoints,
    common: &Common,
    goal: Goal,
    done: impl FnOnce(&Plan) -> String,
    unneeded: &str,
) -> ExitCode {
    let login = LoginOptions::new(&common.login, node.first());
    let work = async |console: &Console| {
        let access = common.login.prepare(node.first())?;
        let mut config = Config::default();
        config.timeout = Duration::from_secs(common.timeout.into());
        config.transfer_timeout = 10 * config.timeout;
        config.allow_eviction = common.allow_eviction;
        config.allow_differences = common.allow_differences;
        config.allow_key_by_key = common.allow_key_by_key;
        config.require_member = common.membership.is_required();
        config.migrate_auth = access.auth_args();
        // A dry run must not interrupt the autopilot.
        config.lock = (!console.is_dry_run()).then(|| format!("shoal {}", command_of(&goal)));
        let seed = bypass_proxy(&access, node.choose(&access).await).await?;
        let mut goal = goal;
        resolve_dead_members(&access, &seed, Vec::from_iter(member_of(&mut goal))).await;
        let operation = Operation::new(seed.into(), goal, config);
        let mut driver = OperationDriver::new(access, operation);
        let plan = make_plan(&mut driver, console).await?;
        if plan.steps.is_empty() {
            let warnings = plan.warnings.iter().map(|it| format!("\nWarning: {it}"));
            return Ok(format!(
                "Nothing to do: {unneeded}{}",
                String::from_iter(warnings)
            ));
        }
        if let Some(ending) = console.confirm(&steps_of(&plan), &plan.warnings)? {
            return Ok(ending);
        }
        let stopped = "Stopped. A step that has begun may continue on the nodes";
        (interruptible(stopped, execute(&mut driver, &plan, console)).await)
            .map(|_| done(&plan))
            .map_err(|reason| format!("{reason}\nTo continue, run the same command again"))
    };
    let pasteable = |text: String| login.insert_into(&text);
    (common.console).run(async |console| work(console).await.map(pasteable).map_err(pasteable))
}

/// Returns the member that the operator has named in `goal`.
const fn member_of(goal: &mut Goal) -> Option<&mut NodeRef> {
    match goal {
        Goal::AddReplica { of: Some(name), .. }
        | Goal::RemoveShard(name)
        | Goal::RemoveReplica(name)
        | Goal::Replace { old: name, .. }
        | Goal::Failover {
            shards: Shards::From(name) | Shards::To(name),
            ..
        } => Some(name),
        _ => None,
    }
}

/// Returns the subcommand that has `goal`.
const fn command_of(goal: &Goal) -> &'static str {
    match goal {
        Goal::AddShard { .. } => "add-shard",
        Goal::AddReplica { .. } => "add-replica",
        Goal::RemoveShard(_) => "remove-shard",
        Goal::RemoveReplica(_) => "remove-replica",
        Goal::Replace { .. } => "replace",
        Goal::Failover { .. } => "failover",
        Goal::Shard { .. } => "shard",
        Goal::Unshard(_) => "unshard",
        _ => "rebalance",
    }
}
