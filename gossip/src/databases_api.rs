//! Stores the cluster's [`DatabaseLayout`], and passes it on.
//!
//! The driver commits a layout in the cluster record. Heartbeats carry it too, and nodes.conf has it
//! outside of the record, because the keys keep their slots after the voters are reset or removed.

use alloc::format;
use alloc::string::{String, ToString};

use shoal_slots::{DatabaseLayout, NodeId};

use crate::cluster::Cluster;
use crate::gossip::Gossip;
use crate::nodes_conf::{NodesConfError, NodesConfErrorKind};
use crate::wire::{Extension, Header, MessageFlags};

/// The variable of the `vars` line that has the layout.
const VARIABLE: &str = "databaseLayout";
/// A line that no other server or earlier release can parse. They would put the keys of unsharded
/// databases into other slots, and delete them there.
pub(crate) const REQUIREMENT: &str = "requires unsharded-databases";

impl Gossip {
    /// Adopts `layout` if its version is higher, or if this node has none.
    pub fn set_database_layout(&mut self, layout: DatabaseLayout) {
        adopt(&mut self.cluster, layout);
        self.end();
    }

    /// Sets the layout that the cluster record has, if any.
    #[doc(hidden)]
    pub fn set_committed_database_layout(&mut self, layout: Option<DatabaseLayout>) {
        self.cluster.record.databases = layout;
        if let Some(layout) = layout {
            follow(&mut self.cluster, layout);
            self.end();
        }
    }

    /// Drops the layout of a former cluster, when a node whose shard has no slots joins a cluster with
    /// voters. The node could otherwise receive slots first, and then pass that layout on.
    #[doc(hidden)]
    pub fn forget_database_layout(&mut self) {
        let cluster = &mut self.cluster;
        if cluster.databases.version > 0 && !has_slots(cluster) {
            replace(cluster, DatabaseLayout::default());
        }
    }

    /// Restores the layout, which [`NodesConf`](crate::nodes_conf::NodesConf) has no field for. Call
    /// this after [`Self::restore`] with the text of the same file.
    ///
    /// # Errors
    /// Fails if the layout is damaged or missing.
    pub fn restore_database_layout(&mut self, text: &str) -> Result<(), NodesConfError> {
        let vars = text.lines().filter(|line| line.starts_with("vars "));
        let mut words = vars.flat_map(str::split_ascii_whitespace);
        let layout = match words.find(|it| *it == VARIABLE).and(words.next()) {
            None if !text.lines().any(|line| line.trim() == REQUIREMENT) => return Ok(()),
            value => value.unwrap_or_default().parse(),
        };
        self.cluster.databases = layout.map_err(|_| NodesConfError {
            line: text.lines().count(),
            column: None,
            kind: NodesConfErrorKind::BadDatabaseLayout,
        })?;
        Ok(())
    }
}

impl Cluster {
    /// Returns the cluster's unsharded databases.
    #[must_use]
    pub const fn database_layout(&self) -> &DatabaseLayout {
        &self.databases
    }

    /// Returns whether a node without support for unsharded databases could misplace keys.
    fn needs_database_support(&self) -> bool {
        self.databases.version > 0 && self.databases.is_used()
    }
}

fn has_slots(cluster: &Cluster) -> bool {
    cluster.slot_count_of(&cluster.nodes.me().shard_primary()) > 0
}

fn adopt(cluster: &mut Cluster, layout: DatabaseLayout) {
    let own = cluster.databases;
    if layout.version > own.version || own == DatabaseLayout::default() {
        replace(cluster, layout);
    }
}

/// Handles a layout that is known to be this cluster's. A node without slots also accepts a lower
/// version, because its own may be that of a former cluster.
fn follow(cluster: &mut Cluster, layout: DatabaseLayout) {
    if cluster.databases.version > 0 && cluster.slot_count_of(&cluster.nodes.me().id) == 0 {
        let layout = cluster.record.databases.unwrap_or(layout);
        replace(cluster, layout);
    } else {
        adopt(cluster, layout);
    }
}

fn replace(cluster: &mut Cluster, layout: DatabaseLayout) {
    if core::mem::replace(&mut cluster.databases, layout) != layout {
        cluster.cx.out.save_durably();
        cluster.cx.out.view();
    }
}

/// Returns whether the sender of `header` can join the cluster.
pub(crate) fn admits(cluster: &Cluster, header: &Header) -> bool {
    let layout = &cluster.databases;
    let needed = match layout.unsharded.contains(0) || layout.closed.contains(0) {
        true => MessageFlags::UNSHARDED_DATABASE_ZERO,
        false => MessageFlags::UNSHARDED_DATABASES,
    };
    header.mflags.contains(needed) || !cluster.needs_database_support()
}

pub(crate) fn extension(cluster: &Cluster) -> Option<Extension> {
    let layout = Some(cluster.databases).filter(|it| it.version > 0)?;
    Some(Extension::DatabaseLayout(layout.to_string().into()))
}

/// Handles the content of an [`Extension::DatabaseLayout`] from a known node, or its absence.
///
/// In voter mode, only the owners of slots count. The versions of different clusters are not
/// comparable, so a node that joins could otherwise change the slots of all keys.
/// `has_record` tells whether the sender is in voter mode. A node that joins may never enter it,
/// because it ignores a record whose ID is lower than that of the one that it has abandoned.
pub(crate) fn apply_extension(
    cluster: &mut Cluster,
    sender: &NodeId,
    has_record: bool,
    content: Option<&[u8]>,
) {
    let is_joining = has_record && !has_slots(cluster);
    let parse = |it| str::from_utf8(it).ok()?.trim_end_matches('\0').parse().ok();
    match content.map_or(Some(DatabaseLayout::default()), parse) {
        Some(layout) if cluster.slots.follows_gossip() && !is_joining => adopt(cluster, layout),
        Some(layout) if cluster.slot_count_of(sender) > 0 => follow(cluster, layout),
        _ => {}
    }
}

/// Adds the layout to `vars`, which is the last line of nodes.conf.
pub(crate) fn store(cluster: &Cluster, vars: String) -> String {
    if cluster.databases.version == 0 {
        return vars;
    }
    let vars = format!("{} {VARIABLE} {}\n", vars.trim_end(), cluster.databases);
    match cluster.needs_database_support() {
        true => format!("{REQUIREMENT}\n{vars}"),
        false => vars,
    }
}
