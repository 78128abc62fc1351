//! The options and users that a cluster has now.

use std::collections::{BTreeMap, BTreeSet};

use shoal_config::info_fields::{CLUSTER_SETTINGS_VERSION, FILE_HAS_FOUNDERS, RENAMED_COMMANDS};
use shoal_config::options::{self, Id};
use shoal_config::{Config, memory};
use shoal_observer::Info;
use shoal_observer::reply::{acl_user, text_of};
use shoal_resp::Frame;
use shoal_slots::NodeId;

use super::ConfigFile;
use super::edit::shown;
use super::file::ports;
use crate::cluster::{Cluster, Node};
use crate::error::{Error, refuse};
use crate::io::{Io, Request};
use crate::step::Name;

/// The options that a plan depends on, whether the file mentions them or not.
const NEEDED: [Id; 12] = [
    Id::ACL_PUBSUB_DEFAULT,
    Id::CLUSTER_AUTH_OTHER_SECRET,
    Id::CLUSTER_AUTH_SECRET,
    Id::CLUSTER_AUTOPILOT,
    Id::CLUSTER_AUTOPILOT_BALANCE,
    Id::CLUSTER_AUTOPILOT_REPLICAS,
    Id::CLUSTER_AUTOPILOT_SHARDS,
    Id::ENCODING_VERSION,
    Id::MAXMEMORY,
    Id::MAXMEMORY_POLICY,
    Id::MIN_SYNC_REPLICAS,
    Id::SYNC_REPLICATION,
];
/// A server closes the connection instead of replying `NOAUTH` if a command has more than ten words.
const NAMES_PER_COMMAND: usize = 8;

/// The options of one node, as `CONFIG GET` shows them. An earlier release lacks some.
pub(super) type Values = BTreeMap<Id, Vec<u8>>;

pub(super) struct Running<'a> {
    pub(super) cluster: &'a Cluster,
    pub(super) leaving: &'a BTreeSet<NodeId>,
    /// The running members that stay. The first has the newest shared settings.
    pub(super) nodes: Vec<(&'a Node, Values)>,
    /// The shared options, or `None` if the nodes' release does not report them.
    pub(super) shared: Option<BTreeSet<Id>>,
    /// The options for which the shared settings override the first node's file.
    pub(super) overridden: BTreeSet<Id>,
    /// The commands that each of `nodes` has renamed or removed.
    pub(super) renamed: BTreeMap<NodeId, BTreeSet<String>>,
    /// The nodes whose own files have `cluster-founders`.
    pub(super) founding: BTreeSet<NodeId>,
    /// The rules of each user, if the file has users or a password.
    pub(super) users: BTreeMap<Vec<u8>, Vec<Vec<u8>>>,
    /// The user as which this operation has logged in, if `users` were queried.
    pub(super) own_user: Vec<u8>,
}

impl<'a> Running<'a> {
    pub(super) async fn query(
        io: &Io,
        cluster: &'a Cluster,
        leaving: &'a BTreeSet<NodeId>,
        file: &ConfigFile,
    ) -> Result<Self, Error> {
        let mut nodes = Vec::from_iter(cluster.up().filter(|it| !leaving.contains(&it.id)));
        // A member that has missed a reset of the voters can have a higher version than the others.
        nodes.sort_by_cached_key(|it| {
            (
                is_flagged(cluster, it),
                core::cmp::Reverse(settings_version(it)),
                it.is_arbiter(),
            )
        });
        let Some(newest) = nodes.first().filter(|it| settings_version(it) > 0) else {
            refuse!(
                "This cluster has no shared settings. They need 'cluster-managed yes' on all \
                 members, and voters"
            );
        };
        let mut request = Request::to(&newest.address).with("INFO server");
        if file.has_logins() {
            request = request.with("ACL LIST").with("ACL WHOAMI");
        }
        let replies = io.query(request).await?;
        let info = Info::from(&replies[0]);
        let ids = |list: &str| list.split(',').filter_map(|it| id_of(it.trim())).collect();
        let lines = replies.get(1).and_then(Frame::as_items).unwrap_or_default();
        let users = lines.iter().filter_map(|line| {
            let (name, rules) = acl_user(line.as_bytes()?)?;
            Some((name.to_vec(), rules.map(<[u8]>::to_vec).collect()))
        });
        let needed = BTreeSet::from_iter(NEEDED.into_iter().chain(ports::OPTIONS));
        let wanted = Vec::from_iter(file.stated.union(&needed).copied());
        let values = query_values(io, &nodes, &wanted).await?;
        let (mut renamed, mut founding) = (BTreeMap::new(), BTreeSet::new());
        let requests = (nodes.iter()).map(|node| Request::to(&node.address).with("INFO server"));
        for (node, replies) in nodes.iter().zip(io.exchange(requests.collect()).await) {
            let info = Info::from(&replies?.remove(0)?);
            let names = info.get(RENAMED_COMMANDS).into_iter();
            let names = names.flat_map(|list| list.split(','));
            renamed.insert(node.id, names.map(String::from).collect());
            founding.extend(info.get(FILE_HAS_FOUNDERS).map(|_| node.id));
        }
        Ok(Self {
            renamed,
            founding,
            cluster,
            leaving,
            nodes: nodes.into_iter().zip(values).collect(),
            shared: info.get("settings_shared_options").map(ids),
            overridden: info.get("settings_overridden").map(ids).unwrap_or_default(),
            users: users.collect(),
            own_user: replies
                .get(2)
                .and_then(Frame::as_bytes)
                .unwrap_or_default()
                .into(),
        })
    }

    /// Returns the members that stay, in any state.
    pub(super) fn staying(&self) -> impl Iterator<Item = &'a Node> + Clone {
        let leaving = self.leaving;
        (self.cluster.members()).filter(move |it| !leaving.contains(&it.id))
    }

    /// Returns the members that stay, but do not reply, are flagged as failing by most of those that
    /// do, or have older shared settings than another.
    pub(super) fn absent(&self) -> Vec<Name> {
        let current = self
            .cluster
            .up()
            .filter(|node| !is_flagged(self.cluster, node));
        let newest = current.map(settings_version).max().unwrap_or(0);
        let is_behind = |node: &Node| {
            node.cluster_info(CLUSTER_SETTINGS_VERSION).is_some() && settings_version(node) < newest
        };
        let absent = self
            .staying()
            .filter(|node| !node.is_up() || is_flagged(self.cluster, node) || is_behind(node));
        absent.map(Node::name).collect()
    }

    /// Returns whether at most half of the voters have replied. The others may have newer settings,
    /// even if no member has flagged them yet.
    pub(super) fn lacks_majority(&self) -> bool {
        let voters = self.cluster.voters();
        let lost = voters.clone().filter(|node| !node.is_up()).count();
        lost > 0 && 2 * lost >= voters.count()
    }

    /// Returns the running members that stay and can have data.
    pub(super) fn data_nodes(&self) -> impl Iterator<Item = &(&'a Node, Values)> + Clone {
        self.nodes.iter().filter(|(node, _)| !node.is_arbiter())
    }

    /// Returns the value of an option of the whole cluster.
    pub(super) fn text(&self, id: Id) -> String {
        let value = self.nodes[0].1.get(&id);
        String::from_utf8_lossy(value.map_or(&[], Vec::as_slice)).into()
    }

    /// Returns the distinct values of an option on the nodes that `filter` selects, for a person.
    pub(super) fn shown(&self, id: Id, filter: impl Fn(&Node) -> bool) -> String {
        let nodes = self.data_nodes().filter(|(node, _)| filter(node));
        let values = nodes.filter_map(|(node, values)| {
            let value = values.get(&id)?;
            // `CONFIG GET` shows a number in place of `auto`.
            let is_enlarged = id == Id::REPL_BACKLOG_SIZE
                && Config::new().display(id) == *value
                && memory(value) < Some(node.memory().backlog_size);
            Some(shown(if is_enlarged { b"auto" } else { value }))
        });
        Vec::from_iter(BTreeSet::from_iter(values)).join(" or ")
    }

    /// Returns the value that an option of the whole cluster has once `file` is applied.
    pub(super) fn future_text(&self, id: Id, file: &ConfigFile) -> String {
        let stated = file.stated_value(id);
        stated.map_or_else(|| self.text(id), |it| String::from_utf8_lossy(&it).into())
    }
}

/// Returns the values of the options `ids` on each of `nodes`.
pub(super) async fn query_values(
    io: &Io,
    nodes: &[&Node],
    ids: &[Id],
) -> Result<Vec<Values>, Error> {
    let request = |node: &&Node| {
        (ids.chunks(NAMES_PER_COMMAND)).fold(Request::to(&node.address), |request, ids| {
            request.with_args("CONFIG GET", ids.iter().map(|id| id.definition().name))
        })
    };
    let mut all = Vec::new();
    for replies in io.exchange(nodes.iter().map(request).collect()).await {
        let replies = replies?.into_iter().collect::<Result<Vec<_>, _>>()?;
        let pairs = replies.iter().filter_map(Frame::as_pairs).flatten();
        let entries = pairs
            .filter_map(|(name, value)| Some((id_of(&text_of(name))?, value.as_bytes()?.to_vec())));
        all.push(entries.collect());
    }
    Ok(all)
}

fn id_of(name: &str) -> Option<Id> {
    Some(options::find(name.as_bytes())?.0.id)
}

/// Returns whether at least half of the running members flag `node` as failing.
pub(super) fn is_flagged(cluster: &Cluster, node: &Node) -> bool {
    let views = cluster
        .up()
        .filter_map(|peer| peer.status.view.get(&node.id));
    views.filter(|seen| seen.is_down).count() * 2 >= cluster.up().count()
}

fn settings_version(node: &Node) -> u64 {
    let version = node.cluster_info(CLUSTER_SETTINGS_VERSION);
    version.and_then(|it| it.parse().ok()).unwrap_or(0)
}
