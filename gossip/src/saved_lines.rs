//! The text of nodes.conf, kept from one save to the next.
//!
//! Every vote waits for a save. To describe a thousand nodes takes several times as long as to copy their lines, so only the lines
//! of nodes are written anew that were touched since.

use alloc::string::{String, ToString};
use alloc::vec;
use alloc::vec::Vec;

use shoal_slots::Epoch;

use crate::cluster::Cluster;
use crate::nodes::NodeTable;
use crate::nodes_conf::{LineForm, NodeLine, Vars, Writer};
use crate::peer::Peer;
use crate::persist;
use crate::wire::Dialect;

/// The lines of all other nodes, as they were saved last.
#[derive(Clone, Debug, Default)]
pub(crate) struct SavedLines {
    text: String,
    /// Where the line of each place in the table ends. That of this node, and that of a handshake, is empty.
    ends: Vec<usize>,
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
    ) -> String {
        let nodes = &cluster.nodes;
        let form = Some((dialect, cluster.cx.config.tls_cluster));
        let touched = touched.filter(|_| self.form == form).unwrap_or_else(|| {
            (self.form, self.ends) = (form, vec![0; nodes.len()]);
            self.epochs = nodes.iter().map(|peer| peer.config_epoch).collect();
            self.text.clear();
            (0..nodes.len()).collect()
        });
        let touched = self.with_replicas(nodes, touched);
        let mut lines = Lines::new(cluster, dialect);
        let mut file = String::with_capacity(self.text.len() + 200 * touched.len() + 512);
        file.push_str(lines.of(nodes.me()));
        let start = file.len();
        // How far the old text, and the places, are done with.
        let (mut done, mut next) = (0, 0);
        for place in touched.into_iter().chain([nodes.len()]) {
            let kept = &mut self.ends[next..place];
            let end = kept.last().copied().unwrap_or(done);
            let moved = file.len() - start;
            kept.iter_mut().for_each(|end| *end = *end - done + moved);
            file.push_str(&self.text[done..end]);
            if let Some(peer) = nodes.at(place) {
                if !core::ptr::eq(peer, nodes.me()) && !peer.handshake {
                    file.push_str(lines.of(peer));
                }
                done = core::mem::replace(&mut self.ends[place], file.len() - start);
                next = place + 1;
            }
        }
        self.text.clear();
        self.text.push_str(&file[start..]);
        let vars = Vars {
            current_epoch: cluster.epochs.current(),
            last_vote_epoch: cluster.epochs.last_vote(),
            has_foreign_data: cluster.roles.has_foreign_data(),
        };
        file + &vars.to_string() + "\n"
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

/// Whether two texts say the same but for the times of pings and pongs, of which a kept line has older ones.
pub(crate) fn say_the_same(one: &str, other: &str) -> bool {
    fn lasting(line: &str) -> impl Iterator<Item = &str> {
        let is_vars = line.starts_with("vars ");
        let fields = line.split(' ').zip(0..);
        fields.filter_map(move |(field, at)| (is_vars || !matches!(at, 4 | 5)).then_some(field))
    }
    let [one, other] = [one, other].map(|text| text.lines().flat_map(lasting));
    one.eq(other)
}
