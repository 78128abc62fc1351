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
mod pause;
mod ranges;
mod replay;
mod sampler;
mod session;
mod shard;
mod shards;
mod slots;
mod spooled;
mod status;

use core::time::Duration;

use shoal_keyspace::Extensions;
use shoal_observer::Info;
use shoal_slots::{Address, SlotSet};

use super::check::Contents;
use super::config::{FollowConfig, ImportConfig};
use super::database_mode::DatabaseMode;
use super::event::ImportEvent;
use super::open_primary;
use super::servers::{Servers, slots_of};
use super::target::Target;
use crate::database_map::DatabaseMap;
use crate::error::Error;
use crate::io::{Io, interruptible, suspend};
use crate::writer::Writer;
use history::{Continuity, CopiedShard, KnownEmptyStarts};
use import_mode::{EnabledNodes, IMPORT_SOURCE};
use mirror::Mirror;
use pause::PausedNodes;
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

/// Follows `source` until the cut-over. Returns the closing message. Without a `seed`, the driver
/// asks the source's Sentinels for its primary.
pub(super) async fn run(
    io: &Io,
    config: &ImportConfig,
    options: FollowConfig,
    source: &Servers,
    seed: Option<Address>,
    mut target: Target,
) -> Result<String, String> {
    let mut flushed = None;
    if options.flush {
        let contents = Contents::of(&mut target).await?;
        flushed = (!contents.is_empty()).then(|| contents.to_string());
    }
    let scope = match config.databases {
        Some(DatabaseMode::Skip) => Scope::OnlyDb0,
        _ => Scope::All(target.databases().await?),
    };
    let has_sentinels = seed.is_none();
    let seed = seed.unwrap_or_else(|| source.first_node().clone());
    let mut follower = Follower {
        io: io.clone(),
        options,
        accepts_loss: config.accept_loss,
        extensions: config.extensions.clone(),
        has_switched: false,
        name: format!("{}{}", mirror::NAME_PREFIX, io.random()),
        scope,
        databases: config.map.clone(),
        source_nodes: [seed].into_iter().chain(source.members()).collect(),
        has_sentinels,
        next_writer: target.writer.successor(IMPORT_SOURCE),
        enabled: EnabledNodes::default(),
        paused: PausedNodes::default(),
        histories: Vec::new(),
        empty_starts: KnownEmptyStarts::default(),
        unproven: SlotSet::new(),
        keeps_earlier_copy: false,
        restarts: 0,
    };
    drop(target);
    let planned = ImportEvent::Planned {
        keeps_existing: false,
        flushed,
    };
    io.emit(planned.into());
    suspend().await;
    let is_stopping = || io.mailbox().is_stopping.then_some(None);
    let result = interruptible(is_stopping, async { Some(follower.run().await) }).await;
    if !follower.has_switched {
        follower.paused.resume(&io.for_source()).await;
    }
    for warning in follower.enabled.end(io, &follower.name).await {
        io.warn(warning);
    }
    result.unwrap_or_else(|| Err(stop_message(follower.has_switched)))
}

fn stop_message(has_switched: bool) -> String {
    String::from(match has_switched {
        true => "Stopped after the cut-over. The cluster is complete; do not import again",
        false => "Stopped. To start over, run the command again with --flush",
    })
}

/// The state that outlasts a [`Session`].
struct Follower {
    io: Io,
    options: FollowConfig,
    accepts_loss: bool,
    extensions: Extensions,
    /// Whether clients may use the target.
    has_switched: bool,
    /// The client name with which this import claims the target.
    name: String,
    scope: Scope,
    databases: DatabaseMap,
    /// The known nodes of the source, starting with the one to query. Never empty.
    source_nodes: Vec<Address>,
    has_sentinels: bool,
    /// The writer of the next session, which knows the target's nodes and has no connections.
    next_writer: Writer,
    enabled: EnabledNodes,
    paused: PausedNodes,
    /// The shards that the previous session has copied.
    histories: Vec<CopiedShard>,
    empty_starts: KnownEmptyStarts,
    /// The slots whose owner is not known to have the writes of their copy. A key that it lacks
    /// counts as lost.
    unproven: SlotSet,
    /// Whether the session overwrites the copy of an earlier one, instead of deleting it first.
    keeps_earlier_copy: bool,
    restarts: u32,
}

impl Follower {
    async fn run(&mut self) -> Result<String, String> {
        loop {
            let (source, mirror) = self.connect().await?;
            let reason = match Session::run(self, &source, mirror).await {
                Ok(message) => return Ok(message),
                Err(Stop::Fail(message)) => return Err(message),
                Err(Stop::Restart(reason)) => reason,
            };
            self.paused.resume(&self.io.for_source()).await;
            self.keeps_earlier_copy = !self.accepts_loss;
            self.restarts += 1;
            if self.restarts > RESTARTS_MAX {
                return Err(format!(
                    "{reason}, and the import has already started over {RESTARTS_MAX} times. \
                     Remove the cause, then run the command again with --flush"
                ));
            }
            self.io.warn(format!("{reason}. Copying all data again"));
        }
    }

    /// Waits until both sides are available, and empties the target unless it keeps its copy.
    async fn connect(&mut self) -> Result<(Servers, Mirror), String> {
        let deadline = self.io.now() + RETRY_TIMEOUT;
        loop {
            match self.try_connect().await {
                Ok(both) => return Ok(both),
                Err(Stop::Restart(_)) if self.io.now() < deadline => {
                    self.io.sleep(RETRY_DELAY).await;
                }
                Err(Stop::Restart(message) | Stop::Fail(message)) => return Err(message),
            }
        }
    }

    async fn try_connect(&mut self) -> Result<(Servers, Mirror), Stop> {
        // The target comes first, because the wait for it would make a survey outdated.
        let writer = self.next_writer.successor(IMPORT_SOURCE);
        let target = Target::open(writer).await.map_err(Stop::Restart)?;
        self.next_writer = target.writer.successor(IMPORT_SOURCE);
        let source = self.survey().await.map_err(Stop::Restart)?;
        (self.check_histories(&source)).or_else(|loss| self.handle_loss(&loss))?;
        let has_copy = self.histories.iter().any(|shard| shard.history.keys > 0);
        for (_, info) in source.nodes() {
            self.empty_starts.add_own(info);
        }
        for (node, info) in source.nodes() {
            match has_copy {
                true => self.judge_import(node, info)?,
                false => self.empty_starts.add_import(info),
            }
        }
        let mut mirror = Mirror::open(target, self).await?;
        if !self.keeps_earlier_copy {
            mirror.clear().await?;
            self.unproven = SlotSet::new();
        }
        self.io.emit(ImportEvent::FollowingBegan.into());
        Ok((source, mirror))
    }

    /// Fails if `source` has lost data that the previous session has copied. Records the slots for
    /// which that cannot be decided yet.
    fn check_histories(&mut self, source: &Servers) -> Result<(), String> {
        for shard in &self.histories {
            let CopiedShard {
                slots,
                primary,
                history,
            } = shard;
            let nodes = || source.nodes().iter();
            let successor = (nodes().find(|(_, info)| history.is_related(info)))
                .or_else(|| nodes().find(|(node, _)| node == primary));
            let mut unproven = slots.clone();
            if let Some((node, info)) = successor {
                history.check(node, info, self.scope)?;
                match history.continuity(info, node == primary) {
                    Continuity::Proven if source.slots().covered() == 0 => continue,
                    Continuity::Proven => unproven.subtract(&slots_of(source.slots(), node)),
                    Continuity::Broken if history.keys > 0 => {
                        return Err(history::lost_writes(node));
                    }
                    Continuity::Broken | Continuity::Unknown => {}
                }
            }
            self.unproven.union_with(&unproven);
        }
        history::check_gone(&self.histories, source.nodes(), self.scope)
    }

    /// Reports a loss if the primary `node`, whose reply to `INFO` is `info`, has imported a new empty
    /// start. Call this before its data replaces a copy.
    fn judge_import(&mut self, node: &Address, info: &Info) -> Result<(), String> {
        if self.empty_starts.has_new_import(info) {
            self.handle_loss(&format!(
                "The source {node} has taken over slots from a shard that has started without its \
                 data"
            ))?;
        }
        self.empty_starts.add_import(info);
        Ok(())
    }

    /// Reports that the source has lost data. Fails unless the user has accepted that.
    fn handle_loss(&self, loss: &str) -> Result<(), String> {
        if !self.accepts_loss {
            return Err(format!(
                "{loss}. The cluster keeps its copy, which may be the only one, and may lack the \
                 last writes. To delete that copy and import the source as it is, run the command \
                 again with --flush. To follow such losses, as for a cache, also add --accept-loss"
            ));
        }
        (self.io).warn(format!("{loss}. The cluster's copy is deleted too"));
        Ok(())
    }

    /// Queries all primaries of the source.
    async fn survey(&mut self) -> Result<Servers, String> {
        let io = self.io.for_source();
        if self.has_sentinels {
            return open_primary(&io).await;
        }
        let servers = Servers::open(&io, &self.source_nodes[0]).await;
        servers.inspect_err(|_| self.source_nodes.rotate_left(1))
    }

    /// Returns whether the cut-over has been requested.
    fn is_requested(&self) -> bool {
        self.options.auto_cut_over || self.io.mailbox().answers.wants_cut_over
    }

    /// Returns whether only `--auto-cut-over` has requested the cut-over.
    fn is_automatic(&self) -> bool {
        self.options.auto_cut_over && !self.io.mailbox().answers.wants_cut_over
    }
}
