//! Checks that the nodes that a step gives data to have the cluster's users and options.

use std::collections::{BTreeMap, BTreeSet};

use shoal_observer::{Difference, Info, Settings, shell_word};
use shoal_resp::Frame;
use shoal_slots::NodeId;

use crate::bus_auth;
use crate::cluster::{Cluster, Node, State};
use crate::error::Error;
use crate::goal::Goal;
use crate::io::{Io, Request};
use crate::step::{Name, Step};

/// The maximum number of differences that one message lists.
const LISTED_MAX: usize = 40;

/// A node that receives data or clients, and the primary that it must resemble.
#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) struct Handover {
    pub(crate) receiver: NodeId,
    model: NodeId,
    /// The current replicas of `model`, if `receiver` is to be a replica too.
    replicas: Option<Vec<NodeId>>,
}

/// The differences of each receiving node, each with the primary from which it differs.
pub(crate) struct Report(Vec<Entry>);

struct Entry {
    receiver: Name,
    model: Name,
    difference: Difference,
    remedy: String,
}

/// Returns the handovers of `step`, which is about to be applied to `cluster`.
///
/// A new node is also checked by the later steps that rely on it, so an operation that continues
/// an interrupted one refuses it too.
pub(crate) fn handovers(cluster: &Cluster, goal: &Goal, step: &Step) -> Vec<Handover> {
    let addresses = goal.new_nodes();
    let new = Vec::from_iter(addresses.iter().filter_map(|it| cluster.node_at(it).ok()));
    let is_new = |id: NodeId| new.iter().any(|node| node.id == id);
    let node = |name: &Name| cluster.node(name.id);
    // A shard without slots is compared with the largest one, whose slots it is likely to receive.
    let largest = cluster.primaries().max_by_key(|it| it.slots.len());
    let mut found = Vec::new();
    let mut add = |receiver: &Node, model: Option<&Node>, is_replica: bool| {
        let model = model.filter(|it| it.is_up() && it.id != receiver.id);
        let Some(model) = model.filter(|_| !receiver.is_arbiter()) else {
            return;
        };
        let replicas = cluster.replicas_of(model.id).filter(|it| it.is_up());
        let replicas = replicas.map(|it| it.id);
        let replicas = replicas.filter(|id| *id != receiver.id && !is_new(*id));
        found.push(Handover {
            receiver: receiver.id,
            model: model.id,
            replicas: is_replica.then(|| replicas.collect()),
        });
    };
    let mut add_replica = |replica: &Node, primary: &Node| match primary.slots.is_empty() {
        false => add(replica, Some(primary), true),
        true => {
            add(primary, largest, false);
            add(replica, largest, true);
        }
    };
    match step {
        Step::Replicate { replica, primary } => {
            if let Some((replica, primary)) = node(replica).zip(node(primary)) {
                add_replica(replica, primary);
            }
        }
        Step::AwaitSync(name) => {
            if let Some(replica) = node(name).filter(|it| is_new(it.id)) {
                add_replica(replica, cluster.primary_of(replica));
            }
        }
        // `Goal::Replace` is about to delete the old node's copy.
        Step::Reset(old) => match new.first() {
            Some(new) if new.primary.is_some() => add_replica(new, cluster.primary_of(new)),
            Some(new) if !new.slots.is_empty() => add(new, node(old), false),
            Some(new) => add(new, largest, false),
            None => {}
        },
        Step::Join(name) if matches!(goal, Goal::AddShard { .. }) => {
            if let Some(primary) = new.first().filter(|it| it.id == name.id) {
                add(primary, largest, false);
            }
        }
        Step::AssignSlots { node: name, .. } => {
            if let Some(primary) = node(name) {
                add(primary, largest, false);
            }
        }
        Step::Promote(name) => {
            if let Some(replica) = node(name) {
                add(replica, Some(cluster.primary_of(replica)), false);
            }
        }
        Step::Migrate { source, target, .. } => {
            // A migration that is under way is completed in any case.
            let source = node(source).filter(|it| !it.is_migrating());
            if let Some(target) = node(target) {
                add(target, source, false);
                for replica in cluster.replicas_of(target.id).filter(|it| it.is_up()) {
                    add(replica, source, true);
                }
            }
        }
        _ => {}
    }
    found
}

impl Report {
    /// Queries and compares the nodes of `handovers`.
    pub(crate) async fn collect(
        io: &Io,
        cluster: &Cluster,
        handovers: &BTreeSet<Handover>,
    ) -> Result<Self, Error> {
        let settings = query(io, cluster, handovers).await?;
        let of = |id: &NodeId| settings.get(id).zip(cluster.node(*id));
        let mut entries = BTreeMap::<NodeId, Vec<Entry>>::new();
        for handover in handovers {
            let nodes = of(&handover.receiver).zip(of(&handover.model));
            let Some(((own, receiver), (expected, model))) = nodes else {
                continue;
            };
            let differences = match &handover.replicas {
                None => own.compare_as_primary(expected),
                Some(replicas) => {
                    let replicas = replicas.iter().filter_map(|id| settings.get(id));
                    own.compare_as_replica(expected, &Vec::from_iter(replicas))
                }
            };
            let address = shell_word(receiver.address.to_string());
            let target = match receiver.state == State::Outside && receiver.status.is_alone() {
                true => address,
                false => format!("{address} --node {address}"),
            };
            let entries = entries.entry(receiver.id).or_default();
            let gets_secret = bus_auth::requires_secret(model) && bus_auth::lacks_secret(receiver);
            for difference in differences {
                if gets_secret && difference.to_string().starts_with("cluster-auth") {
                    continue;
                }
                let remedy = difference.remedy(&target);
                let known = entries.iter().position(|it| it.remedy == remedy);
                match known {
                    Some(_) if !difference.is_unsafe() => continue,
                    Some(index) => drop(entries.remove(index)),
                    None => {}
                }
                entries.push(Entry {
                    receiver: receiver.name(),
                    model: model.name(),
                    difference,
                    remedy,
                });
            }
        }
        Ok(Self(entries.into_values().flatten().collect()))
    }

    /// Fails with the unsafe differences and their remedies, if there are any.
    pub(crate) fn check(&self) -> Result<(), Error> {
        let entries = self.0.iter().filter(|it| it.difference.is_unsafe());
        let lines =
            limit(entries.map(|it| format!("{}. To fix that:\n    {}", it.text(), it.remedy)));
        match lines.is_empty() {
            true => Ok(()),
            false => Err(Error::Unfit(format!(
                "A node that would receive data lacks the cluster's users or options:\n  {}",
                lines.join("\n  ")
            ))),
        }
    }

    /// Returns the result of [`Self::check`] for each node that would fail it.
    pub(crate) fn by_receiver(self) -> BTreeMap<NodeId, Error> {
        let mut entries = BTreeMap::<_, Vec<_>>::new();
        for entry in self.0 {
            entries.entry(entry.receiver.id).or_default().push(entry);
        }
        let check = |(id, entries)| Some((id, Self(entries).check().err()?));
        entries.into_iter().filter_map(check).collect()
    }

    /// Describes all differences, the unsafe ones first.
    pub(crate) fn warnings(&self) -> Vec<String> {
        let mut entries = Vec::from_iter(&self.0);
        entries.sort_by_key(|it| !it.difference.is_unsafe());
        limit(entries.into_iter().map(Entry::text))
    }
}

impl Entry {
    fn text(&self) -> String {
        let (receiver, model) = (&self.receiver, &self.model);
        format!("{receiver} differs from {model}: {}", self.difference)
    }
}

fn limit(mut lines: impl Iterator<Item = String>) -> Vec<String> {
    let mut listed = Vec::from_iter(lines.by_ref().take(LISTED_MAX));
    if let more @ 1.. = lines.count() {
        listed.push(format!("There are {more} more differences"));
    }
    listed
}

async fn query(
    io: &Io,
    cluster: &Cluster,
    handovers: &BTreeSet<Handover>,
) -> Result<BTreeMap<NodeId, Settings>, Error> {
    let ids = handovers.iter().flat_map(|it| {
        let replicas = it.replicas.iter().flatten().copied();
        replicas.chain([it.receiver, it.model])
    });
    let ids = BTreeSet::from_iter(ids);
    let nodes = Vec::from_iter(ids.into_iter().filter_map(|id| cluster.node(id)));
    let mut settings = BTreeMap::new();
    if nodes.is_empty() {
        return Ok(settings);
    }
    let request = |node: &&Node| {
        let request = Request::to(&node.address).with("INFO");
        request
            .with_args("CONFIG GET", Settings::patterns())
            .with("ACL LIST")
    };
    let responses = io.exchange(nodes.iter().map(request).collect()).await;
    for (node, response) in nodes.iter().zip(responses) {
        let mut replies = response?.into_iter();
        let mut next = || replies.next().unwrap_or(Ok(Frame::Null));
        let info = Info::from(&next()?);
        let [options, users] = [next(), next()].map(|it| it.unwrap_or(Frame::Null));
        settings.insert(node.id, Settings::parse(&info, &options, &users));
    }
    Ok(settings)
}
