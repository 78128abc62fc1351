//! The text of nodes.conf, kept from one save to the next.
//!
//! Every vote waits for a save. To describe a thousand nodes takes longer than the disk does, so only the lines
//! of nodes are written anew that were touched since.

use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;

use shoal_prefetch::{prefetch, prefetch_all};
use shoal_slots::Epoch;

use crate::cluster::Cluster;
use crate::nodes::NodeTable;
use crate::nodes_conf::{LineForm, NodeLine, NodesConfText, Vars, Writer};
use crate::peer::Peer;
use crate::persist;
use crate::wire::Dialect;

/// A line that grows moves so many others at most.
const PAGE_LINES: usize = 32;

/// The lines of all other nodes, as they were saved last.
#[derive(Clone, Debug, Default)]
pub(crate) struct SavedLines {
    /// A line for each place in the table. That of this node, and that of a handshake, is empty.
    pages: Vec<Page>,
    /// The configEpoch of each place.
    epochs: Vec<Epoch>,
    /// The dialect, and whether the cluster speaks TLS.
    form: Option<(Dialect, bool)>,
}

impl SavedLines {
    /// The whole file. `touched` are the places of nodes that may have changed since the last call, in their order; `None` if
    /// any may have.
    pub(crate) fn text(
        &mut self,
        cluster: &Cluster,
        dialect: Dialect,
        touched: Option<Vec<usize>>,
    ) -> NodesConfText {
        let nodes = &cluster.nodes;
        let form = Some((dialect, cluster.cx.config.tls_cluster));
        let touched = touched.filter(|_| self.form == form).unwrap_or_else(|| {
            self.form = form;
            self.pages = vec![Page::default(); nodes.len().div_ceil(PAGE_LINES)];
            self.epochs = nodes.iter().map(|peer| peer.config_epoch).collect();
            (0..nodes.len()).collect()
        });
        let mut lines = Lines::new(cluster, dialect);
        let peers = touched.iter().filter_map(|place| nodes.at(*place));
        peers.for_each(prefetch_all);
        for place in self.with_replicas(nodes, touched) {
            let peer = nodes.at(place);
            let peer = peer.filter(|peer| !core::ptr::eq(*peer, nodes.me()) && !peer.handshake);
            let line = peer.map_or("", |peer| lines.of(peer));
            self.pages[place / PAGE_LINES].set(place % PAGE_LINES, line);
        }
        let vars = Vars {
            current_epoch: cluster.epochs.current(),
            last_vote_epoch: cluster.epochs.last_vote(),
            has_foreign_data: cluster.roles.has_foreign_data(),
        };
        let pages = self.pages.iter().map(|page| &page.text);
        // A count is raised by an atomic instruction, which would wait for each page by itself.
        pages.clone().map(Arc::as_ptr).for_each(prefetch);
        let mut parts = Vec::with_capacity(self.pages.len() + 2);
        parts.push(lines.of(nodes.me()).to_string().into());
        parts.extend(pages.cloned());
        parts.push(vars.to_string().into());
        NodesConfText::new(parts)
    }

    /// Adds the replicas of nodes with a new configEpoch: their lines show it, too.
    fn with_replicas(&mut self, nodes: &NodeTable, mut touched: Vec<usize>) -> Vec<usize> {
        let mut replicas = Vec::new();
        for (place, peer) in touched
            .iter()
            .filter_map(|place| Some((*place, nodes.at(*place)?)))
        {
            if core::mem::replace(&mut self.epochs[place], peer.config_epoch) != peer.config_epoch {
                replicas.extend(peer.replicas.iter().filter_map(|id| nodes.place(id)));
            }
        }
        touched.append(&mut replicas);
        touched.sort_unstable();
        touched.dedup();
        touched
    }
}

/// The lines of neighbours in the table.
#[derive(Clone, Debug, Default)]
struct Page {
    /// Shared with the texts that were saved, as long as it is the same.
    text: Arc<String>,
    /// Where each line ends.
    ends: Vec<usize>,
}

impl Page {
    fn set(&mut self, row: usize, line: &str) {
        self.ends.resize(PAGE_LINES, 0);
        let start = row.checked_sub(1).map_or(0, |before| self.ends[before]);
        let old = start..self.ends[row];
        if self.text[old.clone()].bytes().eq(line.bytes()) {
            return;
        }
        for end in &mut self.ends[row..] {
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

/// Writes single lines, without a bitmap of slots for each.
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
        self.writer.only_line(&self.line, runs.iter().copied())
    }
}

/// Whether two texts say the same but for pings, pongs and dials, which a kept line shows as they were.
pub(crate) fn say_the_same(one: &str, other: &str) -> bool {
    fn lasting(line: &str) -> impl Iterator<Item = &str> {
        let is_vars = line.starts_with("vars ");
        let fields = line.split(' ').zip(0..);
        fields.filter_map(move |(field, at)| (is_vars || !matches!(at, 4 | 5 | 7)).then_some(field))
    }
    let [one, other] = [one, other].map(|text| text.lines().flat_map(lasting));
    one.eq(other)
}
