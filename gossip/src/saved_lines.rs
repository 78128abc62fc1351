//! A cache of the text of nodes.conf, so that a save formats only the lines of changed nodes.
//!
//! Saves must be fast, because a failover vote is sent only after nodes.conf has been saved.
//! Formatting the lines of a thousand nodes takes longer than writing them to disk.

use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;

use shoal_prefetch::{prefetch, prefetch_all};
use shoal_slots::Epoch;

use crate::client_info::ClientInfo;
use crate::cluster::Cluster;
use crate::nodes::NodeTable;
use crate::nodes_conf::{LineForm, NodeLine, NodesConfText, Vars, Writer, checksum};
use crate::peer::Peer;
use crate::persist;
use crate::wire::Dialect;

/// The number of nodes.conf lines that are cached together in one string (a page). Pages are small,
/// because a line that changes its length shifts all later text in its page.
const PAGE_LINES: usize = 32;

/// The formatted nodes.conf lines of all nodes other than this one, as of the last save.
#[derive(Clone, Debug, Default)]
pub(crate) struct SavedLines {
    /// The cached nodes.conf lines, one per entry of the node table, in groups of [`PAGE_LINES`].
    /// The line is an empty placeholder for the local node and for nodes in handshake.
    pages: Vec<Page>,
    /// The configEpoch of each node as of the last save.
    epochs: Vec<Epoch>,
    /// The settings with which the cached lines were formatted: the Redis or Valkey version to
    /// imitate, and `tls-cluster`. If either changes, all lines are formatted again.
    form: Option<(Dialect, bool)>,
}

impl SavedLines {
    /// Returns the complete text of nodes.conf.
    ///
    /// `dirty` lists the node table indices of the nodes that may have changed since the last call.
    /// Only their lines are formatted again. `None` formats all lines.
    pub(crate) fn text(
        &mut self,
        cluster: &Cluster,
        dialect: Dialect,
        dirty: Option<Vec<usize>>,
    ) -> NodesConfText {
        let nodes = &cluster.nodes;
        let form = Some((dialect, cluster.cx.config.tls_cluster));
        let dirty = dirty.filter(|_| self.form == form).unwrap_or_else(|| {
            self.form = form;
            self.pages = vec![Page::default(); nodes.len().div_ceil(PAGE_LINES)];
            self.epochs = nodes.iter().map(|peer| peer.config_epoch).collect();
            (0..nodes.len()).collect()
        });
        let mut lines = Lines::new(cluster, dialect);
        let peers = dirty.iter().filter_map(|index| nodes.at(*index));
        peers.for_each(prefetch_all);
        for index in self.with_replicas(nodes, dirty) {
            let peer = nodes.at(index);
            let peer = peer.filter(|peer| !core::ptr::eq(*peer, nodes.me()) && !peer.handshake);
            let line = peer.map_or("", |peer| lines.of(peer));
            self.pages[index / PAGE_LINES].set(index % PAGE_LINES, line);
        }
        let vars = Vars {
            current_epoch: cluster.epochs.current(),
            last_vote_epoch: cluster.epochs.last_vote(),
            has_foreign_data: cluster.roles.has_foreign_data(),
        };
        let pages = self.pages.iter().map(|page| &page.text);
        // Prefetch the reference counts of all pages before cloning their `Arc`s below. Prefetches
        // load memory in parallel, whereas each atomic increment would wait for its own cache miss.
        pages.clone().map(Arc::as_ptr).for_each(prefetch);
        let mut parts = Vec::with_capacity(self.pages.len() + 2);
        let own_line = lines.of(nodes.me()).to_string();
        let mut vars = crate::databases_api::store(cluster, vars.to_line(cluster.record.state()));
        if cluster.record.state().is_some() {
            vars = checksum::append(&own_line, &vars);
        }
        parts.push(own_line.into());
        parts.extend(pages.cloned());
        parts.push(vars.into());
        NodesConfText::new(parts)
    }

    /// Extends `dirty`, the indices of the nodes whose nodes.conf lines must be formatted again.
    /// Adds the replicas of each node whose configEpoch changed, because a replica's line shows its
    /// primary's configEpoch.
    fn with_replicas(&mut self, nodes: &NodeTable, mut dirty: Vec<usize>) -> Vec<usize> {
        let mut replicas = Vec::new();
        for (index, peer) in dirty
            .iter()
            .filter_map(|index| Some((*index, nodes.at(*index)?)))
        {
            if core::mem::replace(&mut self.epochs[index], peer.config_epoch) != peer.config_epoch {
                replicas.extend(peer.replicas.iter().filter_map(|id| nodes.index_of(id)));
            }
        }
        dirty.append(&mut replicas);
        dirty.sort_unstable();
        dirty.dedup();
        dirty
    }
}

/// The lines of up to [`PAGE_LINES`] adjacent nodes.
#[derive(Clone, Debug, Default)]
struct Page {
    /// The concatenated lines. The string is copy-on-write, because an earlier save may still be
    /// using it.
    text: Arc<String>,
    /// The end offset of each line in `text`.
    ends: Vec<usize>,
}

impl Page {
    fn set(&mut self, index: usize, line: &str) {
        self.ends.resize(PAGE_LINES, 0);
        let start = index.checked_sub(1).map_or(0, |before| self.ends[before]);
        let old = start..self.ends[index];
        if self.text[old.clone()].bytes().eq(line.bytes()) {
            return;
        }
        for end in &mut self.ends[index..] {
            *end = *end - old.len() + line.len();
        }
        match Arc::get_mut(&mut self.text) {
            Some(text) => text.replace_range(old, line),
            None => {
                let parts = [&self.text[..old.start], line, &self.text[old.end..]];
                self.text = parts.concat().into();
            }
        }
    }
}

/// Formats the nodes.conf lines of nodes one at a time. Reuses its buffers, and reads slot ranges
/// directly instead of building a 2 KiB slot bitmap for each node.
struct Lines<'a> {
    cluster: &'a Cluster,
    line: NodeLine,
    writer: Writer,
}

impl<'a> Lines<'a> {
    fn new(cluster: &'a Cluster, dialect: Dialect) -> Self {
        Self {
            cluster,
            line: NodeLine::new(cluster.my_id()),
            writer: Writer::new(LineForm::File(dialect), 1),
        }
    }

    fn of(&mut self, peer: &Peer) -> &str {
        persist::describe(self.cluster, peer, &mut self.line);
        let runs = self.cluster.slots.runs_of(&peer.id);
        let client = ClientInfo::of(peer);
        self.writer
            .only_line(&self.line, &client, runs.iter().copied())
    }
}

/// Compares two nodes.conf texts. Ignores each node's ping time, pong time and link state, which
/// may be stale in a cached line.
pub(crate) fn equal_ignoring_link_fields(one: &str, other: &str) -> bool {
    fn stable_fields(line: &str) -> impl Iterator<Item = &str> {
        let is_vars = line.starts_with("vars ");
        let fields = line.split(' ').zip(0..);
        fields.filter_map(move |(field, at)| (is_vars || !matches!(at, 4 | 5 | 7)).then_some(field))
    }
    let [one, other] = [one, other].map(|text| text.lines().flat_map(stable_fields));
    one.eq(other)
}
