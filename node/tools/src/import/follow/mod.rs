//! `shoal import --follow`: replicates a server or a cluster into a cluster until the cut-over.
//!
//! The *cut-over* is the moment at which clients switch from the source to the target. `feed` reads
//! the source's streams, `shards` distributes them, `replay` turns them into commands, and `mirror`
//! sends those to the target. `session` drives these steps. `slots` explains how slots move.

mod adoption;
mod batch;
mod cut_over;
mod feed;
mod history;
mod import_mode;
mod inbox;
mod interruption;
mod key;
mod mirror;
mod overwritten;
mod ranges;
mod replay;
mod sampler;
mod session;
mod shard;
mod shards;
mod slots;
mod spooled;
mod status;

use std::cell::Cell;
use std::collections::BTreeSet;
use std::io::{IsTerminal, stdout};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use shoal_archive::import::Servers;
use shoal_archive::{DatabaseMap, Error};
use shoal_platform::clock::unix_micros;
use shoal_slots::NodeId;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::time::Instant;

use super::cut_over_record::CutOverRecord;
use super::source::{Seed, Source, members, open_primary};
use super::target::Target;
use super::{Databases, Options, check};
use crate::console::{Console, PlanStep};
use crate::remote::sentinels::Sentinels;
use crate::remote::{Access, Address, may_retry};
use crate::terminal;
use history::{CopiedShard, History};
use import_mode::{EnabledNodes, IMPORT_SOURCE};
use mirror::Mirror;
use replay::{ReplayError, Scope};
use session::Session;

/// The time for which an unavailable server is retried, long enough for a failover.
const RETRY_TIMEOUT: Duration = Duration::from_secs(60);
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// The maximum number of times to start over without a complete verification in between.
const RESTARTS_MAX: u32 = 5;

/// The reason why a session has ended before the cut-over.
#[derive(Debug)]
enum Stop {
    /// The target may differ from the source in unknown keys, so all data must be copied again.
    Restart(String),
    Fail(String),
}

impl From<String> for Stop {
    fn from(message: String) -> Self {
        Self::Fail(message)
    }
}

impl From<Error> for Stop {
    fn from(error: Error) -> Self {
        match error {
            Error::Lost(cause) => mirror::lost(cause),
            Error::Unavailable(..) => mirror::lost(error),
            _ => mirror::refused(error),
        }
    }
}

impl From<ReplayError> for Stop {
    fn from(error: ReplayError) -> Self {
        Self::Fail(error.to_string())
    }
}

/// Follows `source` until the cut-over. Returns the closing message. Sets `has_switched` when
/// clients may use the target.
pub(super) async fn run(
    options: &Options,
    source: &Source,
    seed: Option<Seed>,
    mut target: Target,
    target_address: &Address,
    console: &Console,
    has_switched: &Cell<bool>,
) -> Result<String, String> {
    let request = signal(SignalKind::user_defined1()).map_err(|error| error.to_string())?;
    let obstacles = check::obstacles(options, source, &mut target).await?;
    let (Some((servers, access)), Some(seed), []) = (source.servers(), seed, &obstacles[..]) else {
        return Err(obstacles.join("\n"));
    };
    let record = CutOverRecord::of(&mut target).await?;
    if options.follow.flush {
        confirm_flush(&mut target, &record, console).await?;
    }
    // These take over standard input and SIGINT, so they must follow the question.
    let trigger = Trigger::listen(options.follow.auto_cut_over, request);
    let stopped = terminal::stop_signal()?;
    let (seed, sentinels) = match seed {
        Seed::Node(address) => (address, None),
        Seed::Sentinels(sentinels) => (servers.first_node().into(), Some(*sentinels)),
    };
    let mut follower = Follower {
        options,
        console,
        trigger,
        has_switched,
        record,
        name: format!("{}{}", mirror::NAME_PREFIX, unix_micros()),
        scope: match options.conflicts.databases {
            Some(Databases::Skip) => Scope::OnlyDb0,
            _ => Scope::All(target.databases().await?),
        },
        databases: options.conflicts.database_map()?,
        source: access.clone(),
        source_nodes: [vec![seed], members(servers.slots())].concat(),
        sentinels,
        target: target.access().clone(),
        first_target_node: target_address.clone(),
        target_nodes: vec![target_address.clone()],
        target_ids: BTreeSet::new(),
        enabled: EnabledNodes::default(),
        histories: Vec::new(),
        keeps_earlier_copy: false,
        restarts: 0,
    };
    drop(target);
    let result = tokio::select! {
        result = follower.run() => result,
        () = stopped => Err(stop_message(has_switched.get())),
        () = hangup() => Err(stop_message(has_switched.get())),
    };
    for warning in follower.enabled.end(&follower.target, &follower.name).await {
        console.warn(&warning);
    }
    if let Some(sentinels) = &follower.sentinels
        && let Some(advice) = sentinels.reset_advice().await
    {
        console.warn(&advice);
    }
    result
}

/// Shows the data that `--flush` deletes, if there is any. Fails if the user declines.
async fn confirm_flush(
    target: &mut Target,
    record: &CutOverRecord,
    console: &Console,
) -> Result<(), String> {
    let contents = check::Contents::of(target).await?;
    if contents.is_empty() {
        return Ok(());
    }
    let steps = [
        PlanStep::new("flush", format!("Delete {contents} from the cluster")),
        PlanStep::new("follow", "Copy the source, and follow its writes"),
    ];
    console
        .confirm(&steps, record.warning().as_slice())
        .map(drop)
}

fn stop_message(has_switched: bool) -> String {
    String::from(match has_switched {
        true => "Stopped after the cut-over. The cluster is complete; do not import again",
        false => "Stopped. To start over, run the command again with --flush",
    })
}

/// Waits until the terminal is closed. Without a terminal, as under `nohup`, SIGHUP keeps its
/// inherited disposition.
async fn hangup() {
    match stdout().is_terminal().then(|| signal(SignalKind::hangup())) {
        Some(Ok(mut signal)) => signal.recv().await.unwrap_or_default(),
        _ => std::future::pending().await,
    }
}

/// The state that outlasts a [`Session`].
struct Follower<'a> {
    options: &'a Options,
    console: &'a Console,
    trigger: Trigger,
    has_switched: &'a Cell<bool>,
    record: CutOverRecord,
    /// The client name with which this import claims the target.
    name: String,
    scope: Scope,
    databases: DatabaseMap,
    source: Access,
    /// The known nodes of the source, starting with the one to query. Never empty.
    source_nodes: Vec<Address>,
    /// Present if Sentinels monitor the source.
    sentinels: Option<Sentinels>,
    target: Access,
    /// The node of the command line through which the import has started.
    first_target_node: Address,
    /// The known nodes of the target, starting with the one to connect to. Never empty.
    target_nodes: Vec<Address>,
    target_ids: BTreeSet<NodeId>,
    enabled: EnabledNodes,
    /// The shards that the previous session has copied.
    histories: Vec<CopiedShard>,
    /// Whether the session overwrites the copy of an earlier one, instead of deleting it first.
    keeps_earlier_copy: bool,
    restarts: u32,
}

impl Follower<'_> {
    async fn run(&mut self) -> Result<String, String> {
        loop {
            let (source, mirror) = self.connect().await?;
            let reason = match Session::run(self, &source, mirror).await {
                Ok(message) => return Ok(message),
                Err(Stop::Fail(message)) => return Err(message),
                Err(Stop::Restart(reason)) => reason,
            };
            self.keeps_earlier_copy = self.options.follow.keep_copy;
            self.restarts += 1;
            if self.restarts > RESTARTS_MAX {
                return Err(format!(
                    "{reason}, and the import has already started over {RESTARTS_MAX} times. \
                     Remove the cause, then run the command again with --flush"
                ));
            }
            self.console
                .warn(&format!("{reason}. Copying all data again"));
        }
    }

    /// Waits until both sides are available, and empties the target unless it keeps its copy.
    async fn connect(&mut self) -> Result<(Servers, Mirror), String> {
        let deadline = Instant::now() + RETRY_TIMEOUT;
        loop {
            match self.try_connect().await {
                Ok(both) => return Ok(both),
                Err(Stop::Restart(_)) if may_retry(deadline, RETRY_DELAY).await => {}
                Err(Stop::Restart(message) | Stop::Fail(message)) => return Err(message),
            }
            self.target_nodes.rotate_left(1);
        }
    }

    async fn try_connect(&mut self) -> Result<(Servers, Mirror), Stop> {
        let source = self.survey().await.map_err(Stop::Restart)?;
        (self.check_histories(&source)).or_else(|loss| self.handle_loss(&loss))?;
        let target = self.open_target().await.map_err(Stop::Restart)?;
        let mut mirror = Mirror::open(target, &self.name, &mut self.enabled).await?;
        if !self.keeps_earlier_copy {
            mirror.clear().await?;
        }
        mirror.report_waits(self.console.printer());
        mirror.databases = self.databases.clone();
        self.record.remove();
        self.target_nodes = mirror.members();
        Ok((source, mirror))
    }

    async fn open_target(&mut self) -> Result<Target, String> {
        let seed = &self.target_nodes[0];
        let target = Target::open(self.target.with_setup(IMPORT_SOURCE), seed.clone()).await?;
        let ids = BTreeSet::from_iter(target.writer().member_ids());
        // Another cluster may have taken the address of a dead member.
        if *seed != self.first_target_node && ids.is_disjoint(&self.target_ids) {
            return Err(format!("{seed} is no longer a member of the target"));
        }
        self.target_ids = ids;
        Ok(target)
    }

    /// Fails if `source` has lost the data that the previous session has copied.
    fn check_histories(&self, source: &Servers) -> Result<(), String> {
        for &CopiedShard { slot, history, .. } in &self.histories {
            let primary = source.slots().primary(slot);
            let mut nodes = source.nodes().iter();
            let owner = nodes.find(|(address, _)| primary.is_none_or(|owner| owner == address));
            if let Some((node, info)) = owner {
                // The slot may have moved to a shard with an earlier empty start of its own, which
                // only the comparison of all shards can tell from a new one.
                let history = History {
                    empty_start: None,
                    ..history
                };
                history.check(&node.into(), info, self.scope)?;
            }
        }
        history::check_gone(&self.histories, source.nodes(), self.scope)
    }

    /// Reports that the source has lost its data. Fails with `--keep-copy`.
    fn handle_loss(&self, loss: &str) -> Result<(), String> {
        if self.options.follow.keep_copy {
            return Err(format!(
                "{loss}. The cluster keeps its copy, which may be the only one, and may lack the \
                 last writes. To delete that copy and import the source as it is, run the command \
                 again with --flush"
            ));
        }
        self.console.warn(&format!(
            "{loss}. The cluster's copy is deleted too, which --keep-copy would prevent"
        ));
        Ok(())
    }

    /// Queries all primaries of the source.
    async fn survey(&mut self) -> Result<Servers, String> {
        if let Some(sentinels) = &mut self.sentinels {
            return open_primary(sentinels, &self.source).await;
        }
        let servers = Servers::open(&self.source, &self.source_nodes[0].clone().into()).await;
        servers.inspect_err(|_| self.source_nodes.rotate_left(1))
    }
}

/// The request for the cut-over: `--auto-cut-over`, a line on standard input, or SIGUSR1.
struct Trigger {
    has_auto_option: bool,
    is_requested: Arc<AtomicBool>,
}

impl Trigger {
    fn listen(has_auto_option: bool, mut signal: Signal) -> Self {
        let flag = Arc::new(AtomicBool::new(false));
        let (mut lines, shared) = (terminal::lines(), flag.clone());
        tokio::spawn(async move {
            tokio::select! {
                Some(_) = lines.recv() => {}
                _ = signal.recv() => {}
            }
            shared.store(true, Ordering::Relaxed);
        });
        Self {
            has_auto_option,
            is_requested: flag,
        }
    }

    fn is_set(&self) -> bool {
        self.has_auto_option || self.is_requested.load(Ordering::Relaxed)
    }

    /// Returns whether only `--auto-cut-over` has requested the cut-over.
    fn is_automatic(&self) -> bool {
        self.has_auto_option && !self.is_requested.load(Ordering::Relaxed)
    }
}
