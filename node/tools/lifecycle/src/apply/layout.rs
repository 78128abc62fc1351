//! Plans the changes of shards, replicas, members and synchronous replication.
//!
//! The order matters, because the autopilot acts on each value at once. The number of shards falls
//! first, so that freed nodes form no new shard, and rises last, when each shard's size is known.

use shoal_config::options::{self, Id};
use shoal_slots::DatabaseSet;

use super::edit::{Edit, short_shard};
use super::running::Running;
use super::{Target, limits};
use crate::cluster::Node;
use crate::drain::{Leaving, Members};
use crate::error::{Error, refuse};
use crate::goal::Goal;
use crate::planner::VOTERS_MIN;
use crate::step::{Step, plural};

const SHARDS: Id = Id::CLUSTER_AUTOPILOT_SHARDS;
const REPLICAS: Id = Id::CLUSTER_AUTOPILOT_REPLICAS;

/// The options that this module compares.
pub(super) const OPTIONS: [Id; 9] = [
    Id::CLUSTER_AUTOPILOT,
    Id::CLUSTER_AUTOPILOT_BALANCE,
    Id::CLUSTER_AUTOPILOT_GRACE,
    REPLICAS,
    SHARDS,
    Id::CLUSTER_UNSHARDED_DATABASES,
    Id::MIN_SYNC_REPLICAS,
    Id::SYNC_READ_LEASE,
    Id::SYNC_REPLICATION,
];

#[derive(Default)]
pub(super) struct Changes {
    /// The edits that remove shards and members.
    pub(super) first: Vec<Edit>,
    /// The edits that follow those of other options, such as `appendfsync`.
    pub(super) second: Vec<Edit>,
    pub(super) warnings: Vec<String>,
    pub(super) unmet: Vec<String>,
    pub(super) unverified: Vec<String>,
}

/// The values that decide how many nodes a cluster needs.
#[derive(Clone, Copy, PartialEq)]
struct Shape {
    /// `None` stands for `auto`.
    shards: Option<usize>,
    replicas: usize,
    /// `None` if synchronous replication is off.
    min_sync_replicas: Option<usize>,
    /// Whether that mode applies to all connections, and not only to those that opt in.
    is_sync_default: bool,
}

impl Shape {
    fn new(value: impl Fn(Id) -> String) -> Self {
        let min_sync_replicas = value(Id::MIN_SYNC_REPLICAS).parse().ok();
        Self {
            shards: value(SHARDS).parse().ok(),
            replicas: value(REPLICAS).parse().unwrap_or(0),
            min_sync_replicas: min_sync_replicas.filter(|_| value(Id::SYNC_REPLICATION) != "no"),
            is_sync_default: value(Id::SYNC_REPLICATION) == "yes",
        }
    }

    /// Returns the number of nodes that the autopilot gives each shard.
    fn copies(&self) -> usize {
        1 + (self.replicas).max(self.min_sync_replicas.map_or(0, |it| it + 1))
    }
}

pub(super) struct Layout<'a> {
    running: &'a Running<'a>,
    target: &'a Target,
    old: Shape,
    new: Shape,
    /// The number of shards that own slots.
    count: usize,
    changes: Changes,
}

impl<'a> Layout<'a> {
    /// `was_auto` is whether this operation has replaced `cluster-autopilot-shards auto` for a while.
    pub(super) fn compare(
        running: &'a Running<'a>,
        target: &'a Target,
        leaving: &Leaving,
        was_auto: bool,
    ) -> Result<Changes, Error> {
        let mut layout = Self {
            running,
            target,
            old: Shape::new(|id| running.text(id)),
            new: Shape::new(|id| running.future_text(id, &target.file)),
            count: running.cluster.shard_count(),
            changes: Changes::default(),
        };
        if was_auto && !target.file.stated.contains(&SHARDS) {
            layout.new.shards = None;
        }
        let kept = layout.fit_shards_to_nodes()?;
        let shards = layout.shrink(kept, leaving)?;
        layout.synchronize(kept)?;
        layout.convert(kept)?;
        layout.grow(shards);
        Ok(layout.changes)
    }

    /// Returns the file's value of an option if it differs from the cluster's.
    fn changed(&self, id: Id) -> Option<Vec<u8>> {
        let wanted = self.target.file.stated_value(id);
        wanted.filter(|it| self.running.text(id).as_bytes() != *it)
    }

    fn prepare(&mut self, id: Id, value: Option<Vec<u8>>) {
        let old = self.running.text(id).into();
        (self.changes.first).extend(value.map(|value| Edit::Prepare(id, value, old)));
    }

    fn share(&mut self, id: Id) {
        let edit = self.changed(id).map(|value| Edit::Share(id, value));
        self.changes.second.extend(edit);
    }

    fn has_autopilot(&self) -> bool {
        (self.running).future_text(Id::CLUSTER_AUTOPILOT, &self.target.file) == "yes"
    }

    fn needs_one_shard(&self) -> bool {
        let config = &self.target.file.config;
        self.running.cluster.needs_one_shard()
            || config.sentinel_port() != 0
            || config.read(options::CLUSTER_ALLOW_CROSS_SLOT_KEYS)
    }

    /// Returns whether an earlier drain has marked `node`.
    fn is_marked(&self, node: &Node) -> bool {
        let marks = self.running.nodes[0]
            .0
            .cluster_info("cluster_autopilot_draining");
        marks.is_some_and(|it| it.contains(node.id.as_str()))
    }

    /// Returns whether `node` will leave although the target does not drain it.
    fn keeps_draining(&self, node: &Node) -> bool {
        let mut series = self.target.drain.iter();
        self.is_marked(node) && !series.any(|it| it.selects_by_number(node) == Some(false))
    }

    /// Returns the members that stay, and can have data.
    fn usable(&self) -> impl Iterator<Item = &'a Node> {
        (self.running.staying()).filter(|it| !it.is_arbiter() && !self.keeps_draining(it))
    }

    /// Returns the number of the present shards that remain. Fails if the nodes do not suffice.
    fn fit_shards_to_nodes(&mut self) -> Result<usize, Error> {
        let (running, target) = (self.running, self.target);
        let drains = !running.leaving.is_empty();
        let merges = self.new.shards.is_some_and(|shards| shards < self.count);
        if merges && target.file.omitted.contains(&SHARDS) {
            refuse!(
                "The file omits cluster-autopilot-shards, so it describes one shard. Add \
                 'cluster-autopilot-shards {}' to keep the present ones, or state 1 to merge them",
                self.count
            );
        }
        let mut kept = self.new.shards.map_or(self.count, |it| it.min(self.count));
        // A series ends at the count, and further members are not the deployment's own.
        let has_series = target
            .drain
            .iter()
            .any(|it| matches!(it, Members::Numbered { .. }));
        let staying = self.usable().filter(|it| it.is_up()).count();
        if let Some(count) = target.nodes.filter(|it| *it < staying && !has_series) {
            refuse!("{staying} members would stay, but only {count} nodes. Drain the others");
        }
        if !self.has_autopilot() {
            if drains || self.new.shards != self.old.shards && self.new.shards != Some(self.count) {
                refuse!("The autopilot is off, so it cannot remove nodes or change the shards");
            }
            return Ok(self.count);
        }
        if drains && target.nodes.unwrap_or(running.staying().count()) < VOTERS_MIN {
            refuse!("A managed cluster needs {VOTERS_MIN} members. Drain fewer nodes");
        }
        let adds_shards = self.new.shards > Some(self.count) && self.new.shards != self.old.shards;
        if adds_shards && self.needs_one_shard() && !target.is_before_restart {
            refuse!(
                "A node has sentinel-port or cluster-allow-cross-slot-keys, so the cluster must keep \
                 one shard"
            );
        }
        // A cluster that lacks nodes already must still accept other changes.
        if !drains && !adds_shards && self.new.copies() <= self.old.copies() {
            return Ok(kept);
        }
        let members = self.usable().count();
        let (nodes, copies) = (target.nodes.unwrap_or(members), self.new.copies());
        let is_stated = target.file.stated.contains(&SHARDS) && self.new.shards.is_some();
        if target.nodes.is_some() && !is_stated && nodes >= copies {
            kept = kept.min(nodes / copies);
            self.new.shards = self.new.shards.map(|it| it.min(nodes / copies));
        }
        let shards = self.new.shards.filter(|_| adds_shards).unwrap_or(kept);
        if nodes < shards * copies {
            refuse!(
                "For {} of {}, you need {}, but the cluster would have {nodes}, not counting \
                 draining ones. Start more nodes first, or choose fewer shards or replicas",
                plural(shards, "shard", "shards"),
                plural(copies, "node", "nodes"),
                plural(shards * copies, "node", "nodes")
            );
        }
        Ok(kept)
    }

    /// Plans the merge and the drain. Returns the value of `cluster-autopilot-shards` after them.
    fn shrink(&mut self, kept: usize, leaving: &Leaving) -> Result<Option<usize>, Error> {
        let (running, target) = (self.running, self.target);
        let (merges, drains) = (kept < self.count, !leaving.ids.is_empty());
        let may_grow = self.old.shards.is_none_or(|it| it > kept);
        let frees_nodes = self.new.copies() < self.old.copies();
        let mut shards = self.old.shards;
        if merges {
            limits::check_merge(running, target, kept)?;
        }
        if merges || may_grow && frees_nodes && (drains || self.new.shards != shards) {
            // After an interruption, only the file could tell what the option was.
            if !target.file.stated.contains(&SHARDS) && target.nodes.is_none() && may_grow {
                refuse!(
                    "Add cluster-autopilot-shards to the file, or the freed nodes form a shard"
                );
            }
            let value = (shards != Some(kept)).then(|| kept.to_string().into());
            self.prepare(SHARDS, value);
            shards = Some(kept);
        }
        if frees_nodes {
            self.warn_of_new_shards(kept);
        }
        for node in running.staying() {
            if self.keeps_draining(node) {
                let (name, id) = (node.name(), node.id);
                let text =
                    format!("{name} is draining. To keep it, send CLUSTER AUTOPILOT UNDRAIN {id}");
                self.changes.warnings.push(text);
            } else if self.is_marked(node) {
                self.changes.first.push(Edit::Undrain(node.name()));
            }
        }
        if merges || drains {
            self.prepare(Id::CLUSTER_AUTOPILOT, self.changed(Id::CLUSTER_AUTOPILOT));
        }
        self.changes
            .first
            .extend(merges.then_some(Edit::Merge(kept)));
        if !self.tightens_sync() {
            self.prepare(Id::SYNC_REPLICATION, self.changed(Id::SYNC_REPLICATION));
            self.prepare(Id::MIN_SYNC_REPLICAS, self.changed(Id::MIN_SYNC_REPLICAS));
        }
        self.prepare(REPLICAS, self.changed(REPLICAS));
        if drains {
            let steps = leaving.steps(running.cluster);
            self.changes
                .first
                .push(Edit::Drain(leaving.ids.clone(), steps));
        }
        Ok(shards)
    }

    /// Warns if `auto` stays in force, and the autopilot can then form more than `kept` shards.
    fn warn_of_new_shards(&mut self, kept: usize) {
        let stays_auto = self.old.shards.is_none() && self.new.shards.is_none();
        let nodes = self.target.nodes.unwrap_or_else(|| self.usable().count());
        let shards = nodes / self.new.copies();
        if shards > kept && stays_auto && self.has_autopilot() && !self.needs_one_shard() {
            self.changes.warnings.push(format!(
                "The freed nodes will form shards, so the cluster will have {shards} instead of \
                 {kept}. To prevent that, add 'cluster-autopilot-shards {kept}' to the file"
            ));
        }
    }

    /// Returns whether shards will need more replicas than now to accept writes.
    fn tightens_sync(&self) -> bool {
        self.new.min_sync_replicas > self.old.min_sync_replicas
            || self.new.is_sync_default && !self.old.is_sync_default
    }

    fn synchronize(&mut self, kept: usize) -> Result<(), Error> {
        self.share(Id::SYNC_READ_LEASE);
        let Some(count) = self.new.min_sync_replicas.filter(|_| self.tightens_sync()) else {
            return Ok(());
        };
        // A merge frees nodes, which then become the missing replicas.
        let will_get = kept < self.count && self.new.replicas >= count;
        if let Some(text) = short_shard(self.running.cluster, count).filter(|_| !will_get) {
            refuse!(
                "{text} for synchronous replication, so it would refuse writes. First repair it, or \
                 raise cluster-autopilot-replicas"
            );
        }
        for id in [Id::MIN_SYNC_REPLICAS, Id::SYNC_REPLICATION] {
            let edit = self.changed(id).map(|it| Edit::Synchronize(id, it, count));
            self.changes.second.extend(edit);
        }
        self.changes.second.push(Edit::AwaitCommits);
        Ok(())
    }

    /// Plans the conversions of databases, which need a cluster of one shard.
    fn convert(&mut self, kept: usize) -> Result<(), Error> {
        let (cluster, config) = (self.running.cluster, &self.target.file.config);
        let splits =
            self.count == 1 && self.new.shards != self.old.shards && self.new.shards != Some(1);
        let (old, mut new) = (
            cluster.unsharded(),
            config.read(options::CLUSTER_UNSHARDED_DATABASES),
        );
        let listed = new;
        let file = &self.target.file;
        // Beside an option that allows keys of any slots, `cluster-start-unsharded` implies no list.
        let states_none = file.is_complete
            && file.stated.contains(&Id::CLUSTER_UNSHARDED_DATABASES)
            && !config.read(options::CLUSTER_START_UNSHARDED);
        if file.omitted.contains(&Id::CLUSTER_UNSHARDED_DATABASES) {
            // Further databases exist only after a restart.
            let count = self.running.text(Id::CLUSTER_DATABASES).parse();
            let count = count.unwrap_or(usize::MAX);
            new = new.iter().filter(|db| *db < count).collect();
        }
        if self.target.is_before_restart {
            new = old;
        } else if new.is_empty() && !states_none {
            // As at the founding, a number of shards above 1 means that database 0 is sharded.
            let shards_first = splits && self.new.shards.is_some();
            new = old.iter().filter(|db| *db > 0 || !shards_first).collect();
        }
        if new != listed && self.target.file.has_line(Id::CLUSTER_UNSHARDED_DATABASES) {
            self.changes.unverified.push(format!(
                "cluster-unsharded-databases has no effect in this run. The cluster has '{old}'. To \
                 convert a database, use shoal shard or shoal unshard"
            ));
        }
        if splits && new.contains(0) {
            // `CONFIG REWRITE` adds this line by itself.
            if self.new.shards.is_some() && !self.target.is_before_restart {
                let text =
                    "To spread database 0, remove it from the file's cluster-unsharded-databases";
                self.changes.warnings.push(text.into());
            }
            self.changes.warnings.extend(cluster.first_split_warning());
        }
        if new != old && kept > 1 {
            refuse!(
                "The file means other unsharded databases ({new}) than the cluster has ({old}), but \
                 a database can be converted only while the cluster has one shard. State the \
                 cluster's in cluster-unsharded-databases"
            );
        }
        let without = |all: DatabaseSet, some: DatabaseSet| {
            let rest = DatabaseSet::from_iter(all.iter().filter(|db| !some.contains(*db)));
            (!rest.is_empty()).then_some(rest)
        };
        if let Some(databases) = without(new, old) {
            let edit = Edit::Convert(Goal::Unshard(databases), Step::Unshard(databases));
            self.changes.second.push(edit);
        }
        if let Some(databases) = without(old, new) {
            let goal = Goal::Shard {
                databases,
                shards: None,
                force: false,
            };
            (self.changes.second).push(Edit::Convert(goal, Step::Shard(databases)));
        }
        Ok(())
    }

    /// Plans the rest. `shards` is the value of `cluster-autopilot-shards` so far.
    fn grow(&mut self, shards: Option<usize>) {
        let (running, target) = (self.running, self.target);
        self.share(Id::CLUSTER_AUTOPILOT_BALANCE);
        self.share(Id::CLUSTER_AUTOPILOT_GRACE);
        if shards != self.new.shards {
            let value = self.new.shards.map_or("auto".into(), |it| it.to_string());
            self.changes.second.push(Edit::Share(SHARDS, value.into()));
        }
        let is_prepared = |it: &Edit| matches!(it, Edit::Prepare(Id::CLUSTER_AUTOPILOT, ..));
        if !self.changes.first.iter().any(is_prepared) {
            self.share(Id::CLUSTER_AUTOPILOT);
        }
        let is_awaited = target.file.stated.contains(&SHARDS) && !target.is_before_restart;
        let Some(wanted) = self.new.shards.filter(|it| *it > self.count && is_awaited) else {
            return;
        };
        // A new shard gets its slots from the balancing, which by memory may find no need.
        let is_certain = self.has_autopilot()
            && running.future_text(Id::CLUSTER_AUTOPILOT_BALANCE, &target.file) == "slots"
            && self.usable().filter(|it| it.is_up()).count() >= wanted * self.new.copies()
            && !self.needs_one_shard();
        match is_certain {
            true => self.changes.second.push(Edit::Grow(wanted)),
            false => self.changes.unmet.push(format!(
                "The cluster has {} of {wanted} shards. The others need running nodes, and an \
                 autopilot that balances the slots",
                self.count
            )),
        }
    }
}
