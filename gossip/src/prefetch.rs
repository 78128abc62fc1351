//! Fetching what the next calls will read, side by side.
//!
//! A packet leads from its link to its sender, and from there to slots and addresses: each of these is found through the one before,
//! and in a large cluster none is in the processor's cache. A driver that has several inputs at hand lets them wait for memory
//! together instead of one after the other.

use shoal_prefetch::prefetch_all;
use shoal_slots::NodeId;

use crate::cluster::Cluster;
use crate::event::LinkId;
use crate::links::Link;
use crate::wire::Header;

/// How far the way from an id to what is known of it has been fetched.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Depth {
    /// Where to look for the id.
    Bucket,
    /// The ids that stand there.
    Ids,
    /// The node's rows in the tables.
    Rows,
    /// What these point to.
    Heap,
}

/// The memory that one input is going to need. It changes nothing but the time that the input takes.
///
/// Make one for each of about sixteen inputs, and call [`Self::step`] on all of them in turn, [`Self::STEPS`] times.
#[derive(Clone, Debug)]
pub struct Prefetch<'a> {
    cluster: &'a Cluster,
    /// `None`: it is about this node.
    input: Option<(LinkId, &'a [u8])>,
    link: Option<&'a Link>,
    /// A node and its primary.
    nodes: [Option<NodeId>; 2],
    steps: u8,
}

impl<'a> Prefetch<'a> {
    /// After so many steps there is nothing more to fetch.
    pub const STEPS: usize = 5;

    /// What every input needs: this node's own part of the cluster.
    #[must_use]
    pub const fn own(cluster: &'a Cluster) -> Self {
        Self {
            cluster,
            input: None,
            link: None,
            nodes: [None; 2],
            steps: 0,
        }
    }

    /// What a packet needs, which may be any bytes; without bytes, what a change of the link needs.
    #[must_use]
    pub const fn link(cluster: &'a Cluster, link: LinkId, packet: &'a [u8]) -> Self {
        Self {
            input: Some((link, packet)),
            ..Self::own(cluster)
        }
    }

    /// Asks for the memory that can be found by what the last step has asked for.
    pub fn step(&mut self) {
        self.steps = self.steps.saturating_add(1);
        let depth = match self.steps {
            1 => return self.begin(),
            2 => {
                self.nodes = self.names();
                Depth::Bucket
            }
            3 => Depth::Ids,
            4 => Depth::Rows,
            5 => Depth::Heap,
            _ => return,
        };
        let Cluster { nodes, slots, .. } = self.cluster;
        let [node, primary] = &self.nodes;
        // Of another node's primary only the slots are looked at.
        let own_primary = primary.as_ref().filter(|_| self.input.is_none());
        for id in node.iter().chain(own_primary) {
            nodes.prefetch(id, depth);
        }
        if let Some(owner) = primary.as_ref().or(node.as_ref()) {
            slots.prefetch(owner, depth);
        }
    }

    fn begin(&mut self) {
        match self.input {
            None => prefetch_all(self.cluster.nodes.me()),
            Some((link, _)) => {
                self.link = self.cluster.links.get(link);
                self.link.into_iter().for_each(prefetch_all);
            }
        }
    }

    fn names(&self) -> [Option<NodeId>; 2] {
        let Some((_, packet)) = self.input else {
            let me = self.cluster.nodes.me();
            return [Some(me.id), me.primary];
        };
        self.link.inspect(|link| link.prefetch_addresses());
        Header::names(packet).unwrap_or_else(|| [self.link.and_then(Link::peer), None])
    }
}
