//! The changes that bring a cluster to its file, and their execution.

use std::collections::BTreeSet;

use shoal_config::options::Id;
use shoal_observer::{Info, SyncState};
use shoal_slots::NodeId;

use super::running::Running;
use super::{ConfigFile, Target, effects, secret};
use crate::cluster::{Cluster, Node};
use crate::contacts::{AutopilotStatus, AutopilotWatch, Contacts};
use crate::error::{Error, refuse};
use crate::goal::{Config, Goal};
use crate::io::{Request, Wait, printable};
use crate::step::{Name, Step, plural};
use crate::{drain, run};

/// One change. Unlike a [`Step`], it can hold secrets.
pub(super) enum Edit {
    /// Sets an option of the whole cluster.
    Share(Id, Vec<u8>),
    /// Like `Share`, for an option that makes room for a merge or a drain. If those fail, the option
    /// returns to the last of the three values.
    Prepare(Id, Vec<u8>, Vec<u8>),
    /// Like `Share`, once every shard has this many replicas, and no slot is migrating.
    Synchronize(Id, Vec<u8>, usize),
    AwaitCommits,
    AwaitAof(Name),
    AwaitConversion,
    AwaitReplicas(usize),
    Unshare(Id),
    SetLocal(Id, Vec<u8>, Vec<Name>),
    /// The arguments of `ACL SETUSER`.
    SetUser(Step, Vec<Vec<u8>>),
    DeleteUser(Vec<u8>),
    RotateSecret,
    Merge(usize),
    Grow(usize),
    Drain(BTreeSet<NodeId>, Vec<Step>),
    Undrain(Name),
    Convert(Goal, Step),
}

impl Edit {
    pub(super) fn steps(&self) -> Vec<Step> {
        vec![match self {
            Self::Share(id, value)
            | Self::Prepare(id, value, _)
            | Self::Synchronize(id, value, _) => {
                let (name, value) = (id.definition().name, shown(value));
                Step::SetOption { name, value }
            }
            Self::AwaitCommits => Step::AwaitCommits,
            Self::AwaitAof(node) => Step::AwaitAof(node.clone()),
            Self::AwaitConversion => Step::AwaitConversion,
            Self::AwaitReplicas(count) => Step::AwaitReplicas(*count),
            Self::DeleteUser(name) => Step::DeleteUser(printable(name)),
            Self::Unshare(id) => Step::UnsetOption(id.definition().name),
            Self::SetLocal(id, value, nodes) => Step::SetLocalOption {
                name: id.definition().name,
                value: (!id.definition().is_sensitive()).then(|| shown(value)),
                nodes: nodes.clone(),
            },
            Self::SetUser(step, _) | Self::Convert(_, step) => step.clone(),
            Self::RotateSecret => Step::RotateSecret,
            Self::Merge(count) | Self::Grow(count) => Step::AwaitShards(*count),
            Self::Drain(_, steps) => return steps.clone(),
            Self::Undrain(node) => Step::Undrain(node.clone()),
        }]
    }

    /// Returns the option or the user that this edit resets or deletes because `file` omits it.
    pub(super) fn omission(&self, file: &ConfigFile) -> Option<String> {
        match self {
            Self::DeleteUser(name) => Some(format!("the user {}", printable(name))),
            Self::Share(id, _)
            | Self::Prepare(id, ..)
            | Self::Synchronize(id, ..)
            | Self::Unshare(id)
            | Self::SetLocal(id, ..) => {
                (file.omitted.contains(id)).then(|| id.definition().name.into())
            }
            _ => None,
        }
    }

    /// Describes the value that this edit replaces, if it changes an option that is no secret.
    pub(super) fn detail(&self, running: &Running<'_>, file: &ConfigFile) -> Option<String> {
        let (id, old) = match self {
            Self::Share(id, _)
            | Self::Prepare(id, ..)
            | Self::Synchronize(id, ..)
            | Self::Unshare(id) => (id, running.shown(*id, |_| true)),
            Self::SetLocal(id, _, nodes) if !id.definition().is_sensitive() => {
                (id, running.shown(*id, |node| nodes.contains(&node.name())))
            }
            _ => return None,
        };
        Some(match file.omitted.contains(id) {
            true => format!("was {old}; the file omits it"),
            false => format!("was {old}"),
        })
    }

    pub(super) async fn execute(
        &self,
        contacts: &mut Contacts<'_>,
        target: &Target,
        config: &Config,
    ) -> Result<(), Error> {
        let io = contacts.io;
        match self {
            Self::Share(id, value) | Self::Prepare(id, value, _) => {
                share(contacts, *id, value).await
            }
            Self::Synchronize(id, value, replicas) => {
                await_cluster(contacts, config, |it| obstacle_to_sync(it, *replicas)).await?;
                share(contacts, *id, value).await
            }
            Self::AwaitCommits => await_cluster(contacts, config, uncommitted_shard).await,
            Self::AwaitAof(node) => await_file(contacts, node, config).await,
            Self::AwaitConversion => {
                await_cluster(contacts, config, |it| effects::unplaced_keys(it.up())).await
            }
            Self::AwaitReplicas(count) => {
                let is_done = |cluster: &Cluster, _: &AutopilotStatus| {
                    let is_loading = |node: &Node| node.primary.is_some() && !node.is_synced();
                    effects::lacking_replicas(cluster, *count).is_none()
                        && !cluster.up().any(is_loading)
                };
                await_autopilot(contacts, config, is_done).await
            }
            Self::DeleteUser(name) => contacts.send("ACL DELUSER", &[name]).await.map(drop),
            Self::Unshare(id) => {
                let args = [id.definition().name];
                contacts.send("CLUSTER CONFIG-UNSET", &args).await.map(drop)
            }
            // One node at a time, so that a value that nodes cannot put into effect stops early.
            Self::SetLocal(id, value, nodes) => {
                for node in nodes {
                    let args = [id.definition().name.as_bytes(), value];
                    (io.query(Request::to(&node.address).with_args("CONFIG SET", args))).await?;
                    if *id == Id::APPENDONLY {
                        await_file(contacts, node, config).await?;
                    }
                }
                Ok(())
            }
            Self::SetUser(_, args) => contacts.send("ACL SETUSER", args).await.map(drop),
            Self::RotateSecret => secret::rotate(contacts, target, config).await,
            Self::Merge(count) => {
                let is_done = |it: &Cluster, _: &AutopilotStatus| it.shard_count() <= *count;
                await_autopilot(contacts, config, is_done).await
            }
            Self::Grow(count) => {
                let is_done = |it: &Cluster, status: &AutopilotStatus| {
                    it.shard_count() >= *count && !status.is_working()
                };
                await_autopilot(contacts, config, is_done).await
            }
            Self::Drain(ids, _) => drain::drain(contacts, ids.clone(), config).await,
            Self::Undrain(node) => {
                let args = ["UNDRAIN", node.id.as_str()];
                contacts.ask_autopilot(&args).await.map(drop)
            }
            Self::Convert(goal, _) => {
                run::run_confirmed(io, contacts.current().clone(), goal, config).await
            }
        }
    }
}

pub(super) async fn share(contacts: &mut Contacts<'_>, id: Id, value: &[u8]) -> Result<(), Error> {
    let args = [id.definition().name.as_bytes(), value];
    let Err(error) = contacts.send("CLUSTER CONFIG-SET", &args).await else {
        return Ok(());
    };
    // The value is committed before the nodes put it into effect, so repeating it would not help.
    let quoted = format!("'{}'", id.definition().name);
    for node in contacts.survey().await.iter().flat_map(Cluster::up) {
        if let Some(text) = node
            .cluster_info("cluster_settings_error")
            .filter(|it| it.contains(&quoted))
        {
            refuse!(
                "{}: {}. Apply a file with another value",
                node.name(),
                printable(text.as_bytes())
            );
        }
    }
    Err(error)
}

/// Waits until the node has written its first AOF, or any other file that it has begun.
async fn await_file(contacts: &Contacts<'_>, node: &Name, config: &Config) -> Result<(), Error> {
    let (io, request) = (
        contacts.io,
        Request::to(&node.address).with("INFO persistence"),
    );
    let mut wait = Wait::new(io, config.transfer_timeout);
    loop {
        let info = Info::from(&io.query(request.clone()).await?[0]);
        let fields = [
            "aof_awaiting_base",
            "aof_rewrite_in_progress",
            "aof_rewrite_scheduled",
            "rdb_bgsave_in_progress",
        ];
        if fields.iter().all(|it| info.get(it) != Some("1")) {
            return Ok(());
        }
        wait.pause(format!("Waiting for {node} to write its data"))
            .await?;
    }
}

pub(super) fn shown(value: &[u8]) -> String {
    match value {
        [] => "\"\"".into(),
        _ => printable(value),
    }
}

/// Returns a description of a shard that has fewer than `count` replicas that could commit writes.
pub(super) fn short_shard(cluster: &Cluster, count: usize) -> Option<String> {
    let is_eligible = |it: &Node| it.status.option("sync-eligible") != Some("no");
    let is_ready = |it: &&Node| it.is_up() && it.is_synced() && is_eligible(it);
    let mut owners = cluster.members().filter(|it| !it.slots.is_empty());
    owners.find_map(|primary| {
        let ready = cluster.replicas_of(primary.id).filter(is_ready).count();
        (ready < count).then(|| {
            let (name, replicas) = (primary.name(), plural(count, "replica", "replicas"));
            format!("The shard of {name} has {ready} of the {replicas} that it needs")
        })
    })
}

fn obstacle_to_sync(cluster: &Cluster, replicas: usize) -> Option<String> {
    let moving = (cluster.up()).find(|it| it.is_migrating() || it.has_open_slots());
    let moving = moving.map(|it| format!("{} is migrating slots", it.name()));
    moving.or_else(|| short_shard(cluster, replicas))
}

pub(super) fn uncommitted_shard(cluster: &Cluster) -> Option<String> {
    let commits = |it: &Node| {
        it.status
            .sync
            .as_ref()
            .is_some_and(|it| it.state == SyncState::Ok)
    };
    // A primary that is cut off still claims its slots.
    let is_replaced = |node: &Node| {
        cluster.up().any(|other| {
            other.slots.intersects(&node.slots)
                && other.status.config_epoch > node.status.config_epoch
        })
    };
    let mut owners = cluster.members().filter(|node| !node.slots.is_empty());
    let owner = owners.find(|node| !commits(node) && !is_replaced(node))?;
    Some(format!("{} does not commit writes yet", owner.name()))
}

async fn await_cluster(
    contacts: &mut Contacts<'_>,
    config: &Config,
    obstacle: impl Fn(&Cluster) -> Option<String>,
) -> Result<(), Error> {
    let mut wait = Wait::new(contacts.io, config.timeout);
    loop {
        let surveyed = contacts.survey().await;
        match surveyed.map_or_else(|error| Some(error.to_string()), |it| obstacle(&it)) {
            Some(text) => wait.pause(text).await?,
            None => return Ok(()),
        }
    }
}

async fn await_autopilot(
    contacts: &mut Contacts<'_>,
    config: &Config,
    is_done: impl Fn(&Cluster, &AutopilotStatus) -> bool + Copy,
) -> Result<(), Error> {
    let mut watch = AutopilotWatch::new(contacts.io, config.timeout);
    while !watch.poll(contacts, "", is_done).await? {}
    Ok(())
}
