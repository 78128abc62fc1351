//! Brings a managed cluster to the state that a configuration file describes.
//!
//! Each round compares the file with the cluster, checks all differences, and only then removes
//! them. The operation ends with a round that finds none. It stores no progress, so another
//! operation completes or reverses an interrupted one.

mod edit;
mod editor;
mod effects;
mod file;
mod layout;
mod limits;
mod omitted;
mod options;
mod own_files;
mod restart;
mod running;
mod secret;
mod unverified;
mod users;

use core::time::Duration;
use std::collections::BTreeSet;

use shoal_config::options::Id;
use shoal_slots::{Address, Instant, Rejection};

use crate::cluster::{Cluster, Node, State};
use crate::contacts::Contacts;
use crate::drain::{Leaving, Members};
use crate::error::{Error, refuse};
use crate::goal::Config;
use crate::io::{Counters, Effect, Io, Wait};
use crate::step::Plan;
use crate::survey::Surveyor;
use crate::{planner, usage};
use edit::Edit;
pub use file::ConfigFile;
use layout::Layout;
use running::Running;

/// The number of rounds that may end with a lasting error, or leave differences without one.
const ATTEMPTS: u32 = 4;
const RETRY_DELAY: Duration = Duration::from_secs(1);
const NO_MAJORITY: &str = "The reachable members have no majority of the voters, so their settings \
    may be outdated. Run shoal doctor";

/// The state to which [`Operation::apply`](crate::Operation::apply) brings a cluster.
#[derive(Clone)]
#[non_exhaustive]
pub struct Target {
    /// The options and users. Those that it does not mention are left alone, unless it is
    /// [complete](ConfigFile::parse).
    pub file: ConfigFile,
    /// The members to drain.
    pub drain: Vec<Members>,
    /// Cluster secrets other than the file's. A rotation needs the one that is in use.
    pub secrets: Vec<Vec<u8>>,
    /// A password of the user `default` that stays valid beside the file's `requirepass`.
    pub previous_password: Option<Vec<u8>>,
    /// Whether the nodes are about to restart with the file. The operation then changes only what a
    /// restart cannot, leaves the old secret valid, and converts no database.
    pub is_before_restart: bool,
    /// The number of nodes after that restart. Shards are merged if it does not suffice for them,
    /// unless the file has a number of shards.
    pub nodes: Option<usize>,
    /// The limit of each node's container after that restart, in bytes.
    pub memory_limit: Option<u64>,
    /// Whether that restart begins with the highest number of a series in `drain`, and waits for each
    /// node to be ready, even one that was down. A StatefulSet does so.
    pub restarts_highest_first: bool,
    /// Whether that restart may cost the quorum, or stop the last copy of a shard.
    pub allows_outage: bool,
}

impl Target {
    /// Creates a target that consists of `file` alone.
    #[must_use]
    pub const fn new(file: ConfigFile) -> Self {
        Self {
            file,
            drain: Vec::new(),
            secrets: Vec::new(),
            previous_password: None,
            is_before_restart: false,
            nodes: None,
            memory_limit: None,
            restarts_highest_first: false,
            allows_outage: false,
        }
    }
}

impl core::fmt::Debug for Target {
    /// Omits the secrets.
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("Target")
            .field("file", &self.file)
            .field("drain", &self.drain)
            .finish_non_exhaustive()
    }
}

pub(crate) async fn run(
    io: Io,
    member: Address,
    target: Target,
    config: Config,
) -> Result<(), Error> {
    let cluster = Surveyor::new(io.clone(), member, Vec::new())
        .survey()
        .await?;
    let leaving = Leaving::resolve(&io, &cluster, &target.drain, &config).await?;
    let mut run = Run {
        contacts: Contacts::new(&io, &cluster, |it| !leaving.ids.contains(&it.id))?,
        target: &target,
        config: &config,
        leaving,
        changed: options::Changed::default(),
        prepared: Vec::new(),
        confirmed_omissions: BTreeSet::new(),
        failed_at: None,
    };
    let (edits, plan) = run.compare(&cluster).await?;
    restart::check(&cluster, &target, &run.leaving)?;
    io.perform(Effect::Confirm(plan.clone())).await;
    let omissions = edits.iter().filter_map(|edit| edit.omission(&target.file));
    run.confirmed_omissions = omissions.collect();
    match edits.is_empty() {
        true => conclude(&plan),
        false => run.converge().await,
    }
}

/// Returns the result of an operation whose last round has this plan without steps.
fn conclude(plan: &Plan) -> Result<(), Error> {
    match plan.unmet.is_empty() {
        true => Ok(()),
        false => Err(Error::Refused(plan.unmet.join("\n"))),
    }
}

struct Run<'a> {
    contacts: Contacts<'a>,
    target: &'a Target,
    config: &'a Config,
    leaving: Leaving,
    changed: options::Changed,
    /// The options that this run has changed for a merge or a drain, with their former values.
    prepared: Vec<(Id, Vec<u8>)>,
    /// The [omissions](Edit::omission) that the confirmed plan has shown.
    confirmed_omissions: BTreeSet<String>,
    /// The time of the first error since the last progress.
    failed_at: Option<Instant>,
}

impl Run<'_> {
    /// Repeats rounds until one finds no difference. The first compares again, because the cluster
    /// may have changed while the plan awaited its confirmation.
    async fn converge(&mut self) -> Result<(), Error> {
        let io = self.contacts.io;
        let (mut attempts, mut acknowledged) = (0, None);
        let mut remaining = usize::MAX;
        loop {
            let result = match self.compare_again().await {
                Ok((edits, plan)) if edits.is_empty() => return self.finish(&plan).await,
                Ok((edits, _)) if attempts == ATTEMPTS => {
                    let step = edits[0].steps().remove(0);
                    return Err(Error::Failed(format!(
                        "Something keeps undoing this step: {step}"
                    )));
                }
                Ok((edits, plan)) => {
                    if edits.len() < remaining {
                        (remaining, self.failed_at) = (edits.len(), None);
                    }
                    let result = self.execute(&edits).await;
                    let sets_users = edits.iter().any(|it| matches!(it, Edit::SetUser(..)));
                    acknowledged = (sets_users && result.is_ok()).then_some(plan);
                    result
                }
                // Every edit was acknowledged, and one of them has revoked this operation's login.
                Err(error) => match acknowledged.as_ref().filter(|_| error.is_denial()) {
                    Some(plan) => return self.finish(plan).await,
                    None => Err(error),
                },
            };
            match result {
                Ok(()) => attempts += 1,
                Err(error @ (Error::Refused(_) | Error::Timeout { .. })) => return Err(error),
                Err(error) => {
                    attempts += u32::from(!is_temporary(&error));
                    let failing_for = io.now().since(*self.failed_at.get_or_insert(io.now()));
                    if attempts >= ATTEMPTS || failing_for >= self.config.timeout {
                        return Err(error);
                    }
                    let text = format!("Retrying after an error: {error}");
                    io.perform(Effect::Progress(text, Counters::new())).await;
                    io.sleep(RETRY_DELAY).await;
                }
            }
        }
    }

    /// Ends an operation that has made changes. A member may have failed since the plan was confirmed.
    async fn finish(&mut self, plan: &Plan) -> Result<(), Error> {
        self.await_safe_restart().await?;
        if let Some(text) = plan.absence() {
            self.contacts.io.perform(Effect::Notice(text)).await;
        }
        conclude(plan)
    }

    /// Waits for the replicas that this operation has moved, which have no copy until they are in sync.
    async fn await_safe_restart(&mut self) -> Result<(), Error> {
        let (target, leaving) = (self.target, Leaving::default());
        if !target.is_before_restart || target.allows_outage {
            return Ok(());
        }
        let mut wait = Wait::new(self.contacts.io, self.config.timeout);
        loop {
            let cluster = self.contacts.survey().await?;
            match restart::obstacle(&cluster, target, &leaving) {
                Some(text) if cluster.members().all(Node::is_up) => wait.pause(text).await?,
                _ => return restart::check(&cluster, target, &leaving),
            }
        }
    }

    async fn compare_again(&mut self) -> Result<(Vec<Edit>, Plan), Error> {
        let (io, cluster) = (self.contacts.io, self.contacts.survey().await?);
        // A name stands for the nodes that the plan has shown. A series also has those that have
        // started since, because they could receive the data of the others.
        let is_numbered =
            |node| (self.target.drain.iter()).any(|it| it.selects_by_number(node) == Some(true));
        let leaving =
            (cluster.members()).filter(|it| self.leaving.ids.contains(&it.id) || is_numbered(it));
        self.leaving.ids = leaving.map(|it| it.id).collect();
        self.contacts = Contacts::new(io, &cluster, |it| !self.leaving.ids.contains(&it.id))?;
        let (edits, plan) = self.compare(&cluster).await?;
        let mut omissions = edits
            .iter()
            .filter_map(|edit| edit.omission(&self.target.file));
        if let Some(name) = omissions.find(|name| !self.confirmed_omissions.contains(name)) {
            refuse!(
                "The file omits {name}, which has changed since the plan was shown. Run the command \
                 again"
            );
        }
        Ok((edits, plan))
    }

    /// Returns the edits in their order, and their description. Fails if any of them is unsafe.
    async fn compare(&self, cluster: &Cluster) -> Result<(Vec<Edit>, Plan), Error> {
        let (io, target) = (self.contacts.io, self.target);
        let running = Running::query(io, cluster, &self.leaving.ids, &target.file).await?;
        let mut warnings = self.leaving.warnings.clone();
        for node in running.staying().filter(|it| !it.is_up()) {
            match &node.state {
                State::Unreachable(error) if error.is_denial() => return Err(error.clone()),
                _ => warnings.push(format!(
                    "{} is down, so its options were not compared",
                    node.name()
                )),
            }
        }
        let options = options::compare(&running, target, &self.changed)?;
        warnings.extend(limits::check_data(&running, target)?);
        limits::check_databases(&running, target)?;
        let was_auto = |it: &(Id, Vec<u8>)| it.0 == Id::CLUSTER_AUTOPILOT_SHARDS && it.1 == b"auto";
        let was_auto = self.prepared.iter().any(was_auto);
        let layout = Layout::compare(&running, target, &self.leaving, was_auto)?;
        for edit in &layout.second {
            if let Edit::Convert(goal, step) = edit {
                planner::check_members(cluster)?;
                let splits = usage::accepts_splitting(cluster, |id| target.file.stated_value(id));
                let steps = core::slice::from_ref(step);
                warnings.extend(usage::check(io, cluster, goal, steps, splits).await?);
            }
        }
        warnings.extend(options.warnings.into_iter().chain(layout.warnings));
        let mut plan = Plan {
            needs_restart: options.needs_restart,
            unmet: [options.unmet, layout.unmet].concat(),
            absent: running.absent(),
            unverified: [
                options.unverified,
                layout.unverified,
                unverified::lines(&running, target),
            ]
            .concat(),
            warnings,
            ..Plan::default()
        };
        // A restart with the file may be what brings the voters back.
        if running.lacks_majority() && !target.is_before_restart {
            plan.unmet.push(NO_MAJORITY.into());
        }
        let secret = secret::compare(&running, target, &mut plan)?;

        // The edits that can fail despite the checks come first. The credentials come last, because
        // they can end this operation's access.
        let mut edits = options.local;
        edits.extend(
            layout
                .first
                .into_iter()
                .chain(options.shared)
                .chain(layout.second),
        );
        edits.extend(secret);
        let users = users::compare(&running, target, &mut plan)?;
        let (waits, missing): (Vec<_>, Vec<_>) =
            effects::pending(&running, target).into_iter().unzip();
        match users.is_empty() {
            true => edits.extend(waits),
            // An effect that never completes must not keep the credentials from changing.
            false => plan.unmet.extend(missing),
        }
        edits.extend(users);
        if edits.is_empty() {
            (plan.unverified).extend(unverified::missing_replicas(&running, target));
            plan.outdated_files = own_files::outdated(&running, target, &plan.needs_restart);
        }
        for edit in &edits {
            let steps = edit.steps();
            if let Some(detail) = edit.detail(&running, &target.file) {
                plan.details.insert(steps[0].to_string(), detail);
            }
            plan.steps.extend(steps);
        }
        io.set_last_plan(plan.clone());
        Ok((edits, plan))
    }

    async fn execute(&mut self, edits: &[Edit]) -> Result<(), Error> {
        for edit in edits {
            // A conversion announces its own steps.
            for step in (edit.steps())
                .into_iter()
                .filter(|_| !matches!(edit, Edit::Convert(..)))
            {
                self.contacts.io.perform(Effect::Begin(step)).await;
            }
            if let Edit::Prepare(id, _, old) = edit {
                self.prepared.push((*id, old.clone()));
            }
            let result = edit
                .execute(&mut self.contacts, self.target, self.config)
                .await;
            match (edit, result) {
                (Edit::Merge(_) | Edit::Drain(..), Err(Error::Refused(reason))) => {
                    return Err(Error::Refused(reason + &self.restore().await));
                }
                (Edit::Unshare(id), Ok(())) => drop(self.changed.unshared.insert(*id)),
                (Edit::Share(id, _), Ok(())) => drop(self.changed.shared.insert(*id)),
                (Edit::Merge(_) | Edit::Drain(..) | Edit::Grow(_), Ok(())) => self.failed_at = None,
                (_, result) => result?,
            }
        }
        Ok(())
    }

    /// Undoes the preparations of a failed merge or drain, so that the autopilot does not resume it
    /// at some later time. Returns a line for each option.
    async fn restore(&mut self) -> String {
        let mut report = String::new();
        while let Some((id, value)) = self.prepared.pop() {
            let (name, shown) = (id.definition().name, String::from_utf8_lossy(&value));
            report += &match edit::share(&mut self.contacts, id, &value).await {
                Ok(()) => format!("\n{name} is {shown} again"),
                Err(error) => format!("\nCannot set {name} back to {shown}: {error}"),
            };
        }
        report
    }
}

/// Returns whether an error is likely to end by itself, for example when a crash is detected.
fn is_temporary(error: &Error) -> bool {
    match error {
        Error::Unreachable { .. } => true,
        Error::Reply { reply, .. } => {
            reply.starts_with("TRYAGAIN")
                || Rejection::parse(reply.as_bytes()).is_some()
                || Rejection::may_follow_effect(reply.as_bytes())
        }
        _ => false,
    }
}
