//! `shoal apply`: validates a configuration file, and brings a managed cluster to it.

use std::cell::Cell;
use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, Read};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;
use shoal_lifecycle::{
    Action, Config, ConfigFile, Error, Host, Members, Operation, Plan, Step, Target,
};
use shoal_platform::error_text;

use crate::console::{Console, ConsoleOptions, Verification};
use crate::drain::{Membership, parse_members, single_names};
use crate::extensions::extensions;
use crate::plan::{execute, make_plan, steps_of};
use crate::remote::{
    Access, Address, CLUSTER_SECRET, Endpoints, Login, OperationDriver, bypass_proxy, environment,
    resolve_dead_members,
};
use crate::terminal::{interruptible, options};

/// The environment variable that holds a further cluster secret with which to log in.
pub(crate) const OTHER_CLUSTER_SECRET: &str = "SHOAL_OTHER_CLUSTER_SECRET";
/// The environment variable that holds a password that stays valid beside `requirepass`.
pub(crate) const PREVIOUS_PASSWORD: &str = "SHOAL_PREVIOUS_PASS";
/// The exit code if no node is a running member of a cluster.
const NO_CLUSTER: u8 = 3;
/// The exit code of a dry run that finds a difference.
const DRIFT: u8 = 4;
const FILE_LEN_MAX: u64 = 16 << 20;

/// Compare a configuration file with a managed cluster, and change the cluster to match it. The
/// options that the file omits are reset, and the users that it omits are deleted.
#[derive(Clone, Debug, Parser)]
#[command(name = "shoal apply", bin_name = "shoal apply", version)]
#[command(mut_arg("yes", |yes| yes.requires("nodes")))]
pub(crate) struct Options {
    /// The configuration file, or - for standard input.
    file: PathBuf,
    /// Any running member, or several with commas. Without one, the file is only validated.
    #[arg(value_name = "NODE")]
    nodes: Option<Endpoints>,
    /// Take the file as the description of the whole cluster. This is the default.
    #[arg(long, conflicts_with_all = ["partial", "previous"])]
    complete: bool,
    /// Change only what the file mentions, and leave all other options and users alone.
    #[arg(long)]
    partial: bool,
    /// Like --partial, but also remove the options and users that only this earlier file has.
    #[arg(long, value_name = "FILE", requires = "before_restart")]
    previous: Option<PathBuf>,
    /// A member to drain, named as for shoal drain.
    #[arg(long, value_name = "MEMBER", value_parser = parse_members, requires = "nodes")]
    drain: Vec<Members>,
    #[command(flatten)]
    membership: Membership,
    /// Fail if there is no progress for this long.
    #[arg(long, value_name = "SECONDS", default_value_t = 120)]
    timeout: u32,
    /// Change only what a restart with this file cannot, because one is about to follow.
    #[arg(long)]
    before_restart: bool,
    /// The number of nodes after that restart. Shards are merged if it does not suffice for them.
    #[arg(long = "nodes", value_name = "COUNT", requires = "before_restart")]
    node_count: Option<u16>,
    /// The memory limit of each container after that restart, or 0 for none.
    #[arg(long, value_name = "BYTES", requires = "before_restart")]
    memory_limit: Option<u64>,
    /// That restart begins with the highest number of the series in --drain, and waits for each node.
    #[arg(long, requires_all = ["before_restart", "drain"])]
    highest_first: bool,
    /// Accept that the restart costs the quorum or stops a shard's last copy, as a repair may have to.
    #[arg(long, requires = "before_restart")]
    allow_outage: bool,
    #[command(flatten)]
    console: ConsoleOptions,
    #[command(flatten)]
    verification: Verification,
    #[command(flatten)]
    login: Login,
}

impl Options {
    const fn is_partial(&self) -> bool {
        self.partial || self.previous.is_some()
    }
}

pub(crate) fn main() -> ExitCode {
    let (options, code): (Options, _) = (options(), Cell::new(None));
    let usual = (options.console.verifying(options.verification))
        .run(async |console| run(&options, console, &code).await);
    code.get().map_or(usual, ExitCode::from)
}

async fn run(
    options: &Options,
    console: &Console,
    code: &Cell<Option<u8>>,
) -> Result<String, String> {
    let file = read_file(options)?;
    file.warnings().iter().for_each(|it| console.warn(it));
    let Some(nodes) = &options.nodes else {
        return Ok(format!(
            "{} is valid. Nothing was compared, because no node was named",
            options.file.display()
        ));
    };
    (file.unverified_logins().iter()).for_each(|reason| console.unverified(reason));
    let mut target = target_of(options, file);
    let own = ["cluster-auth-secret", "cluster-auth-other-secret"].map(|it| target.file.value(it));
    let secrets = target.secrets.iter().chain(own.iter().flatten());
    let password = target.file.value("requirepass").filter(|it| !it.is_empty());
    let access = (options.login.prepare_with_secrets(nodes.first(), secrets)?)
        .with_other_password(password.and_then(|it| String::from_utf8(it).ok()));
    let member = find_member(&access, nodes).await.map_err(|text| {
        match text.contains(CLUSTER_SECRET) && target.secrets.is_empty() {
            true => format!(
                "{text}\nTo replace the secret, put the one that is in use into that variable"
            ),
            false => text,
        }
    })?;
    let member = member.inspect_err(|_| code.set(Some(NO_CLUSTER)))?;
    resolve_dead_members(&access, &member, single_names(&mut target.drain)).await;

    let mut config = Config::default();
    config.timeout = Duration::from_secs(options.timeout.into());
    config.transfer_timeout = 10 * config.timeout;
    config.require_member = options.membership.is_required();
    config.lock = Some("shoal apply".into());
    let mut driver = OperationDriver::new(access, Operation::apply(member.into(), target, config));
    let plan = make_plan(&mut driver, console).await?;
    check_deletions(&plan, options)?;
    let is_met = plan.steps.is_empty() && plan.unmet.is_empty();
    let needs_operator = !plan.needs_restart.is_empty() || !plan.outdated_files.is_empty();
    if console.is_dry_run() && (!is_met || needs_operator) {
        code.set(Some(DRIFT));
    }
    if plan.steps.is_empty() {
        plan.warnings.iter().for_each(|it| console.warn(it));
        if !is_met {
            return Err(
                Vec::from_iter(plan.unmet.iter().cloned().chain(remarks(&plan))).join("\n"),
            );
        }
        let mut verdict = verdict(&plan, options);
        if !needs_operator {
            verdict[..1].make_ascii_lowercase();
            verdict.insert_str(0, "Nothing to do: ");
        }
        return Ok(
            Vec::from_iter(remarks(&plan).chain(plan.absence()).chain([verdict])).join("\n"),
        );
    }
    let warnings = plan.warnings.iter().chain(&plan.unmet).cloned();
    let warnings = Vec::from_iter(warnings.chain(remarks(&plan)));
    if let Some(ending) = console.confirm(&steps_of(&plan), &warnings)? {
        return Ok(ending);
    }
    let stopped = "Stopped. A step that has begun may continue on the nodes";
    let notices = (interruptible(stopped, execute(&mut driver, &plan, console)).await)
        .map_err(|reason| format!("{reason}\nTo continue, run the same command again"))?;
    let last = driver.last_plan().unwrap_or(plan);
    let lines = remarks(&last)
        .chain(notices)
        .chain(revocation_advice(options));
    Ok(Vec::from_iter(lines.chain([verdict(&last, options)])).join("\n"))
}

/// Fails if a deployment tool would delete users without having said who owns them. Nobody reads its
/// plan, and its file may never have had the users that operators create by command.
fn check_deletions(plan: &Plan, options: &Options) -> Result<(), String> {
    let deleted = plan.steps.iter().filter_map(|step| match step {
        Step::DeleteUser(name) => Some(name.as_str()),
        _ => None,
    });
    let names = Vec::from_iter(deleted).join(", ");
    if names.is_empty() || !options.before_restart || options.complete || options.is_partial() {
        return Ok(());
    }
    Err(format!(
        "The file lacks these users: {names}. To delete them, add --complete. To delete only those \
         that an earlier file had, add --previous FILE"
    ))
}

/// Returns a sentence for each part of the file that is not known to be in force.
fn remarks(plan: &Plan) -> impl Iterator<Item = String> {
    let sentences = plan.outdated_files.iter().chain(&plan.unverified).cloned();
    restart_advice(plan).into_iter().chain(sentences)
}

/// Returns what a successful run with this last plan has established.
fn verdict(plan: &Plan, options: &Options) -> String {
    let subject = match plan.absent.is_empty() {
        true => "The cluster matches",
        false => "The reachable members match",
    };
    let object = match (remarks(plan).next(), options.is_partial()) {
        (Some(_), _) => "the rest of the file",
        (None, false) => "the file",
        (None, true) => "the file's lines",
    };
    format!("{subject} {object}")
}

fn revocation_advice(options: &Options) -> Option<String> {
    let is_kept = environment(PREVIOUS_PASSWORD).is_some() && !options.before_restart;
    is_kept.then(|| {
        format!(
            "The previous password stays valid. To revoke it, run the command without \
             {PREVIOUS_PASSWORD}"
        )
    })
}

fn restart_advice(plan: &Plan) -> Option<String> {
    let names = plan.needs_restart.join(", ");
    (!names.is_empty()).then(|| {
        format!(
            "These options need a restart with the file: {names}. A node reads only its own file, \
             which must have them by then"
        )
    })
}

fn target_of(options: &Options, file: ConfigFile) -> Target {
    let mut target = Target::new(file);
    let secrets = [CLUSTER_SECRET, OTHER_CLUSTER_SECRET]
        .into_iter()
        .filter_map(environment);
    target.secrets = secrets.map(Into::into).collect();
    target.previous_password = environment(PREVIOUS_PASSWORD).map(Into::into);
    target.drain.clone_from(&options.drain);
    target.is_before_restart = options.before_restart;
    target.nodes = options.node_count.map(Into::into);
    target.memory_limit = options.memory_limit;
    target.restarts_highest_first = options.highest_first;
    target.allows_outage = options.allow_outage;
    target
}

/// Returns the first of `nodes` that is a running member of a cluster. The inner error says why none
/// is. The outer one is any other failure, such as a refused login.
async fn find_member(
    access: &Access,
    nodes: &Endpoints,
) -> Result<Result<Address, String>, String> {
    let (mut reasons, mut refusal) = (Vec::new(), None);
    for node in nodes.iter() {
        let address = bypass_proxy(access, &node.address).await?;
        let mut driver =
            OperationDriver::new(access.clone(), Operation::survey(address.clone().into()));
        let Action::Finished(result) = driver.next().await else {
            unreachable!("a survey has no other action for the operator");
        };
        match result {
            Ok(cluster) => {
                let field = |name| {
                    cluster
                        .nodes()
                        .iter()
                        .filter_map(move |it| it.cluster_info(name))
                };
                let is_managed = field("cluster_managed").any(|it| it == "1");
                let has_settings = field("cluster_settings_version").any(|it| it != "0");
                let has_slots = cluster.nodes().iter().any(|it| !it.slots.is_empty());
                let has_member = field("cluster_membership").any(|it| it == "member");
                if !is_managed || has_settings && has_slots && has_member {
                    return Ok(Ok(address));
                }
                reasons.push(format!(
                    "{address} is in no cluster that has shared settings"
                ));
            }
            Err(Error::Reply { reply, .. }) if reply.starts_with("LOADING") => {
                reasons.push(format!("{address}: {reply}"));
            }
            Err(error @ Error::Unreachable { .. }) => reasons.push(error.to_string()),
            Err(error) => refusal = refusal.or(Some(error.to_string())),
        }
    }
    let absent = || {
        format!(
            "The file is valid, but no cluster was found:\n{}",
            reasons.join("\n")
        )
    };
    refusal.map_or_else(|| Ok(Err(absent())), Err)
}

fn read_text(path: &Path) -> Result<Vec<u8>, String> {
    let mut text = Vec::new();
    let source: io::Result<Box<dyn Read>> = match path.to_str() {
        Some("-") => Ok(Box::new(io::stdin())),
        _ => File::open(path).map(|it| Box::new(it) as _),
    };
    let read = source.and_then(|it| it.take(FILE_LEN_MAX + 1).read_to_end(&mut text));
    match read.map_err(|error| format!("Cannot read {}: {}", path.display(), error_text(&error)))? {
        0 => Err(format!("{} is empty", path.display())),
        len if len as u64 > FILE_LEN_MAX => Err(format!(
            "{} exceeds {} MiB",
            path.display(),
            FILE_LEN_MAX >> 20
        )),
        _ => Ok(text),
    }
}

fn read_file(options: &Options) -> Result<ConfigFile, String> {
    let text = read_text(&options.file)?;
    let parse = match options.is_partial() {
        true => ConfigFile::parse_part,
        false => ConfigFile::parse,
    };
    let includes = || Includes {
        dir: PathBuf::new(),
        is_complete: !options.is_partial(),
    };
    let path = options.file.as_os_str().as_bytes();
    let file = parse(path, &text, &mut includes(), extensions().catalog());
    let file = file.map_err(|error| error.to_string())?;
    Ok(match &options.previous {
        Some(previous) => file.replacing(&read_text(previous)?, &mut includes()),
        None => file,
    })
}

/// Reads included files.
struct Includes {
    /// The value of `dir`, which need not exist on this machine.
    dir: PathBuf,
    /// Whether the lines that are not found would be undone in the cluster.
    is_complete: bool,
}

impl Host for Includes {
    fn read(&mut self, path: &[u8]) -> Result<Vec<u8>, String> {
        let explain = |reason| match !path.starts_with(b"/") && !self.dir.as_os_str().is_empty() {
            true => format!(
                "{reason}. A relative path starts at dir, which is {}",
                self.dir.display()
            ),
            false => reason,
        };
        let text = shoal_platform::fs::read_included(&self.dir, path).map_err(explain)?;
        // Each file that a pattern matches adds at least a line break.
        let is_pattern = path.iter().any(|byte| b"*?[".contains(byte));
        match self.is_complete && is_pattern && text.is_empty() {
            true => Err(explain(
                "no file matches. If none is meant to, add an empty one".into(),
            )),
            false => Ok(text),
        }
    }

    fn change_dir(&mut self, path: &[u8]) -> Result<Vec<u8>, String> {
        self.dir.push(Path::new(OsStr::from_bytes(path)));
        Ok(self.dir.as_os_str().as_bytes().into())
    }

    fn knows_command(&self, name: &[u8]) -> bool {
        shoal_keyspace::command::lookup(name).is_some()
    }
}
