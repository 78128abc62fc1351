//! `shoal drain`: has the autopilot retire members.

use std::process::ExitCode;
use std::time::Duration;

use clap::{Args, Parser};
use shoal_lifecycle::{Config, Members, NodeRef, Operation};

use crate::console::{Console, ConsoleOptions};
use crate::plan::{execute, make_plan, steps_of};
use crate::remote::{
    Endpoints, Login, OperationDriver, bypass_proxy, parse_member, resolve_dead_members,
};
use crate::terminal::{interruptible, options, plural};

/// Have the autopilot move the data and the votes of members to other nodes, and wait until those
/// members have left the cluster.
#[derive(Clone, Debug, Parser)]
#[command(name = "shoal drain", bin_name = "shoal drain", version)]
pub(crate) struct Options {
    /// Any running member.
    node: Endpoints,
    /// The address or ID of a member to drain, its announced hostname, or that name's first label.
    /// db-3.. stands for db-3, db-4 and so on.
    #[arg(value_name = "MEMBER", required = true)]
    members: Vec<String>,
    /// Cancel the drain if the autopilot does no work for this long.
    #[arg(long, value_name = "SECONDS", default_value_t = 120)]
    timeout: u32,
    #[command(flatten)]
    membership: Membership,
    #[command(flatten)]
    console: ConsoleOptions,
    #[command(flatten)]
    login: Login,
}

/// The options of the commands that remove members.
#[derive(Args, Clone, Copy, Debug, Default)]
pub(crate) struct Membership {
    /// Fail if a node to drain, remove or replace is not a member. This is the default.
    #[arg(long, conflicts_with = "if_member")]
    require_member: bool,
    /// Count a node that is not a member as removed, so that a script can repeat the command.
    #[arg(long)]
    if_member: bool,
}

impl Membership {
    pub(crate) const fn is_required(self) -> bool {
        self.require_member || !self.if_member
    }
}

pub(crate) fn main() -> ExitCode {
    let options: Options = options();
    (options.console).run(async |console| run(&options, console).await)
}

/// Parses the name of a member, or a series such as `db-3..`.
pub(crate) fn parse_members(text: &str) -> Result<Members, String> {
    let invalid = |why| format!("{}: {why}", text.escape_debug());
    let Some(start) = text.strip_suffix("..") else {
        let (text, node) = (text.into(), parse_member(text).map_err(invalid)?);
        return Ok(Members::Named { text, node });
    };
    let prefix = start.trim_end_matches(|it: char| it.is_ascii_digit());
    match start[prefix.len()..].parse() {
        Ok(first) if !prefix.is_empty() && !prefix.contains('.') => Ok(Members::Numbered {
            prefix: prefix.into(),
            first,
        }),
        _ => Err(invalid(
            "expected a name that ends with a number, as in db-3..".into(),
        )),
    }
}

/// Returns the names in `members` that stand for one member each.
pub(crate) fn single_names(members: &mut [Members]) -> Vec<&mut NodeRef> {
    let names = members.iter_mut().filter_map(|it| match it {
        Members::Named { node, .. } => Some(node),
        _ => None,
    });
    names.collect()
}

async fn run(options: &Options, console: &Console) -> Result<String, String> {
    let members = options.members.iter().map(|it| parse_members(it));
    let mut members = members.collect::<Result<Vec<_>, _>>()?;
    let access = options.login.prepare(options.node.first())?;
    let address = bypass_proxy(&access, options.node.choose(&access).await).await?;
    resolve_dead_members(&access, &address, single_names(&mut members)).await;
    let mut config = Config::default();
    config.timeout = Duration::from_secs(options.timeout.into());
    config.require_member = options.membership.is_required();
    let operation = Operation::drain(address.into(), members, config);
    let mut driver = OperationDriver::new(access, operation);
    let plan = make_plan(&mut driver, console).await?;
    plan.warnings.iter().for_each(|it| console.warn(it));
    if plan.steps.is_empty() {
        return Ok("Nothing to do: no member has any of these names".into());
    }
    if let Some(ending) = console.confirm(&steps_of(&plan), &[])? {
        return Ok(ending);
    }
    let stopped = "Stopped. The autopilot keeps draining. To wait, run the same command again";
    interruptible(stopped, execute(&mut driver, &plan, console)).await?;
    let done = "The drained nodes have left the cluster. Stop them and disable their services, \
                because they join again when they restart";
    // The warnings, one for each such name, have long scrolled out of view.
    Ok(match plan.warnings.len() as u64 {
        0 => done.into(),
        count => format!(
            "{done}. {} matched no member",
            plural(count, "name", "names")
        ),
    })
}
