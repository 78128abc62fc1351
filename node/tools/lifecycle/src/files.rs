//! The check before a step that gives up a node's data files: the nodes that keep the data must have
//! it in files too.

use std::collections::BTreeMap;

use shoal_config::info_fields::{AOF_APPENDED_BYTES, AOF_SYNCED_BYTES};
use shoal_observer::Info;
use shoal_resp::Frame;
use shoal_slots::NodeId;

use crate::cluster::{Cluster, Node};
use crate::copies::check_primary_has_keys_of;
use crate::error::{Error, refuse};
use crate::goal::Config;
use crate::io::{Io, Request, Wait};
use crate::planner::member;
use crate::step::Step;

/// The data files of the nodes that a survey has found.
pub(crate) struct Files<'a> {
    io: &'a Io,
    config: &'a Config,
    cluster: &'a Cluster,
    pauses: Pauses,
}

/// The state of a node's data files.
enum Evidence {
    Written,
    /// The node relies on snapshots, and has changes that none contains.
    Unsaved,
    /// The node is working on its files, as the text describes.
    Pending(String),
}

/// The progress of a node toward [`Evidence::Written`].
#[derive(Clone, Copy, Default)]
struct Progress {
    /// Whether the node has accepted `BGSAVE`.
    is_saving: bool,
    /// The first `aof_appended_bytes` that the node has reported.
    aof_end: Option<u64>,
}

/// The replication offset at which each replica has paused its saves.
type Pauses = BTreeMap<NodeId, u64>;

impl<'a> Files<'a> {
    pub(crate) const fn new(io: &'a Io, config: &'a Config, cluster: &'a Cluster) -> Self {
        Self {
            io,
            config,
            cluster,
            pauses: Pauses::new(),
        }
    }

    /// Returns the result of [`Self::secure`] for each of `steps`. A node that cannot write its files
    /// fails only the steps that depend on it.
    pub(crate) async fn confirm(&mut self, steps: &[&Step]) -> Vec<Result<(), Error>> {
        let leavers = Vec::from_iter(steps.iter().map(|step| self.leaver(step)));
        let leaving = Vec::from_iter(leavers.iter().flatten().map(|it| it.id));
        let mut keepers = Vec::from_iter(steps.iter().map(|step| self.keepers(step, &leaving)));
        for (leaver, keepers) in leavers.iter().zip(&mut keepers) {
            if let Some(node) = leaver
                && keepers.as_ref().is_ok_and(|it| !it.is_empty())
            {
                match self.pause_saves(node).await {
                    Ok(offset) => self.pauses.extend(offset.map(|it| (node.id, it))),
                    Err(error) => *keepers = Err(error),
                }
            }
        }
        let all = keepers.iter().flatten().flatten().copied();
        let failures = self.secure(all).await;
        let check = |nodes: Vec<&Node>| {
            let failure = nodes.iter().find_map(|it| failures.get(&it.id));
            failure.cloned().map_or(Ok(()), Err)
        };
        keepers.into_iter().map(|it| it.and_then(check)).collect()
    }

    /// Exempts the replica of `step` from [`Self::resume_saves`] if it has left its shard, or may yet
    /// do so because a command without a reply can still arrive.
    pub(crate) fn note_result(&mut self, step: &Step, result: &Result<(), Error>) {
        if let (Some(node), Ok(()) | Err(Error::Unreachable { .. })) = (self.leaver(step), result) {
            self.pauses.remove(&node.id);
        }
    }

    /// Ends the pauses of the replicas that stay. Each may be the only node of its shard that can save.
    pub(crate) async fn resume_saves(&self) {
        for node in self.pauses.keys().filter_map(|id| self.cluster.node(*id)) {
            let request = Request::to(&node.address).with("BGSAVE RESUME");
            self.io.exchange(vec![request]).await;
        }
    }

    /// Ensures that the shard of `target` has written the slots that it has received from `source`,
    /// whose files are about to lose them. Only the import of a Shoal node does that by itself.
    pub(crate) async fn confirm_move(&self, source: NodeId, target: NodeId) -> Result<(), Error> {
        let (source, target) = (member(self.cluster, source)?, member(self.cluster, target)?);
        let keepers = self.shard(target).filter(|_| source.status.persists());
        let mut failures = self.secure(keepers).await.into_values();
        match failures.find(|it| !matches!(it, Error::Unreachable { .. })) {
            None => Ok(()),
            Some(error) => refuse!("The slots have moved, but their keys are not saved: {error}"),
        }
    }

    /// Returns the replica that `step` takes out of a shard with slots.
    fn leaver(&self, step: &Step) -> Option<&'a Node> {
        let (name, destination) = match step {
            Step::Replicate { replica, primary } => (replica, Some(primary.id)),
            Step::Detach(name) | Step::Reset(name) => (name, None),
            _ => return None,
        };
        let node = self.cluster.node(name.id)?;
        let primary = self.cluster.current_primary_of(node);
        (!primary.slots.is_empty() && destination != Some(primary.id)).then_some(node)
    }

    /// Keeps the RDB file of `node` from overtaking those that the other nodes are about to write.
    /// Returns the node's replication offset, or `None` if it cannot pause, like an older build.
    async fn pause_saves(&self, node: &Node) -> Result<Option<u64>, Error> {
        if !node.status.is_shoal || node.status.has_aof {
            return Ok(None);
        }
        let request = Request::to(&node.address).with("BGSAVE PAUSE");
        match self.io.query(request).await.as_deref() {
            Ok([Frame::Integer(offset)]) => Ok(Some(offset.unsigned_abs())),
            Err(error @ Error::Reply { .. }) if !error.is_reply_with("BUSY") => Ok(None),
            Err(error) => Err(error.clone()),
            Ok(_) => Ok(None),
        }
    }

    /// Returns the nodes that must have their data in files before `step`. The nodes in `leaving`
    /// lose their files at the same time.
    fn keepers(&self, step: &Step, leaving: &[NodeId]) -> Result<Vec<&'a Node>, Error> {
        let cluster = self.cluster;
        let name = match step {
            Step::Replicate { replica: name, .. } | Step::Detach(name) | Step::Reset(name) => name,
            // If the new primary restarted without the data, the old one would copy that state.
            Step::Promote(name) => {
                let node = member(cluster, name.id)?;
                let persists =
                    node.status.may_persist() && cluster.primary_of(node).status.persists();
                return Ok(Vec::from_iter(persists.then_some(node)));
            }
            _ => return Ok(Vec::new()),
        };
        let node = cluster.node(name.id);
        // A replica that moves to another shard sets such keys aside by itself.
        if let Some(node) = node.filter(|it| !cluster.primary_of(it).slots.is_empty())
            && !matches!(step, Step::Replicate { .. })
        {
            check_primary_has_keys_of(cluster, node)?;
        }
        let Some(node) = node.filter(|it| it.status.persists()) else {
            return Ok(Vec::new());
        };
        let primary = cluster.current_primary_of(node);
        if primary.slots.is_empty() {
            // A snapshot keeps the keys of slots that have left, and any shard may own those now.
            let is_outdated = !node.status.has_aof && node.status.unsaved_changes > 0;
            let owners = cluster.members().filter(|it| !it.slots.is_empty());
            let owners = owners.filter(|_| is_outdated || node.keys() > 0);
            let owners = owners.filter(|it| it.status.may_persist());
            return owners.map(|it| check_up(node, it)).collect();
        }
        let keepers = self.shard(check_up(node, primary)?);
        let keepers = keepers.filter(|it| !leaving.contains(&it.id));
        let keepers = Vec::from_iter(keepers.filter(|it| it.id != node.id));
        if keepers.is_empty() && !self.config.allow_differences {
            return Err(Error::Unfit(format!(
                "{name} is the last node of its shard that writes the data to disk. Turn on \
                 appendonly or save on {}",
                primary.name()
            )));
        }
        Ok(keepers)
    }

    /// Returns `primary` and its synchronized replicas, as far as they have persistence.
    fn shard(&self, primary: &'a Node) -> impl Iterator<Item = &'a Node> + use<'a> {
        let replicas = self.cluster.replicas_of(primary.id);
        let shard = replicas.filter(|it| it.is_synced()).chain([primary]);
        shard.filter(|it| it.status.may_persist())
    }

    /// Waits until each of `nodes` has its current data in the files that a restart loads, and
    /// requests a snapshot where that takes one. Returns the nodes that fail, with the reasons.
    async fn secure(&self, nodes: impl Iterator<Item = &'a Node>) -> BTreeMap<NodeId, Error> {
        let mut pending = BTreeMap::from_iter(nodes.map(|it| (it.id, (it, Progress::default()))));
        let mut failures = BTreeMap::new();
        let mut wait = Wait::new(self.io, self.config.timeout);
        while !pending.is_empty() {
            let nodes = Vec::from_iter(core::mem::take(&mut pending).into_values());
            let request = |it: &(&Node, Progress)| Request::to(&it.0.address).with("INFO");
            let responses = self.io.exchange(nodes.iter().map(request).collect()).await;
            let (mut unsaved, mut text) = (Vec::new(), None);
            for ((node, mut progress), response) in nodes.into_iter().zip(responses) {
                let reply = response.and_then(|mut it| it.remove(0));
                let info = reply.map(|it| Info::from(&it));
                match info.and_then(|it| self.evidence(node, &it, &mut progress)) {
                    Ok(Evidence::Written) => {}
                    Ok(Evidence::Unsaved) => unsaved.push(node),
                    Ok(Evidence::Pending(reason)) => {
                        pending.insert(node.id, (node, progress));
                        text.get_or_insert(reason);
                    }
                    Err(error) => drop(failures.insert(node.id, error)),
                }
            }
            for (node, result) in unsaved.iter().zip(self.save(&unsaved).await) {
                match result {
                    Ok(()) if node.status.is_shoal => {}
                    Err(error @ Error::Unreachable { .. }) => drop(failures.insert(node.id, error)),
                    Err(error) if !is_busy(&error) => {
                        let cause = format!("a snapshot ({error})");
                        failures.insert(node.id, cannot_write(node, &cause));
                    }
                    result => {
                        let (is_saving, aof_end) = (result.is_ok(), None);
                        pending.insert(node.id, (*node, Progress { is_saving, aof_end }));
                        text.get_or_insert(format!("Waiting for {} to save", node.name()));
                    }
                }
            }
            if let Some(text) = text
                && let Err(error) = wait.pause(text).await
            {
                failures.extend(pending.into_keys().map(|id| (id, error.clone())));
                break;
            }
        }
        failures
    }

    /// Requests a snapshot from each of `nodes`. On Shoal, `SAVE` blocks no other client, and its
    /// failure does not make the node refuse writes, as that of `BGSAVE` does.
    async fn save(&self, nodes: &[&Node]) -> Vec<Result<(), Error>> {
        if nodes.is_empty() {
            return Vec::new();
        }
        let request = |node: &&Node| match node.status.is_shoal {
            true => Request::to(&node.address).with("SAVE").slow(),
            false => Request::to(&node.address).with("BGSAVE"),
        };
        let responses = self.io.exchange(nodes.iter().map(request).collect()).await;
        let responses = responses.into_iter();
        responses.map(|it| it?.remove(0).map(drop)).collect()
    }

    /// Evaluates the reply of `node` to `INFO`.
    fn evidence(
        &self,
        node: &Node,
        info: &Info,
        progress: &mut Progress,
    ) -> Result<Evidence, Error> {
        let (name, is) = (node.name(), |field, value| info.get(field) == Some(value));
        let number = |field| info.number::<u64>(field).unwrap_or(0);
        if info.get("run_id").unwrap_or_default() != node.run_id() {
            return Err(Error::Failed(format!(
                "{name} has restarted since the survey"
            )));
        }
        // A primary has the newest data. Without its files, those of a replica must be as new.
        let primary = self.cluster.primary_of(node);
        let replicas = self.cluster.replicas_of(primary.id);
        let paused = replicas.filter_map(|it| self.pauses.get(&it.id).filter(|_| it.is_synced()));
        let newest = paused.copied().fold(primary.offset(), u64::max);
        if !primary.status.may_persist() && number("master_repl_offset") < newest {
            let text = format!("Waiting for {name} to catch up with its primary");
            return Ok(Evidence::Pending(text));
        }
        let writes = |file| {
            let keys = number("current_save_keys_processed");
            Evidence::Pending(format!("Waiting for {name} to write {file} ({keys} keys)"))
        };
        if is("aof_enabled", "1") {
            let is_rewriting = is("aof_rewrite_in_progress", "1");
            let has_failed = is("aof_last_bgrewrite_status", "err") && !is_rewriting;
            // Other servers do not report whether a rewrite is the one that follows a full resync.
            let lacks_base = match node.status.is_shoal {
                true => is("aof_awaiting_base", "1"),
                false => is_rewriting || has_failed || is("aof_rewrite_scheduled", "1"),
            };
            // Shoal reports these fields while it has unsynced writes.
            let end = info.number::<u64>(AOF_APPENDED_BYTES);
            let awaits_sync = matches!(
                node.status.option("appendfsync"),
                Some("everysec" | "always")
            ) && end
                .is_some_and(|it| number(AOF_SYNCED_BYTES) < *progress.aof_end.get_or_insert(it));
            return match lacks_base {
                _ if is("aof_last_write_status", "err") => Err(cannot_write(node, "its AOF")),
                true if has_failed => Err(cannot_write(node, "its AOF")),
                true => Ok(writes("its AOF")),
                false if awaits_sync => Ok(Evidence::Pending(format!(
                    "Waiting for {name} to sync its AOF"
                ))),
                false => Ok(Evidence::Written),
            };
        }
        // Other servers count no change for a full resync.
        let is_unchanged = node.status.is_shoal
            && number("rdb_saves") > 0
            && is("rdb_changes_since_last_save", "0");
        match progress.is_saving {
            _ if is_unchanged => Ok(Evidence::Written),
            _ if is("rdb_bgsave_in_progress", "1") => Ok(writes("a snapshot")),
            true if is("rdb_last_bgsave_status", "ok") => Ok(Evidence::Written),
            true => Err(cannot_write(node, "a snapshot")),
            false => Ok(Evidence::Unsaved),
        }
    }
}

/// Returns `keeper`, or fails if it is not running.
fn check_up<'a>(node: &Node, keeper: &'a Node) -> Result<&'a Node, Error> {
    match keeper.is_up() {
        true => Ok(keeper),
        false => Err(Error::Failed(format!(
            "The primary {} is down, so the files of {} may have the last copy of some keys",
            keeper.name(),
            node.name()
        ))),
    }
}

/// Returns `true` if a node has refused to save because it is writing another file.
fn is_busy(error: &Error) -> bool {
    error.is_reply_with("already in progress") || error.is_reply_with("Another child process")
}

fn cannot_write(node: &Node, file: &str) -> Error {
    Error::Refused(format!(
        "{} cannot write {file}, so a crash would lose its data. Check its disk and its log",
        node.name()
    ))
}
