//! Fetching what the next calls will read, side by side.
//!
//! A packet leads from its link to its sender, and from there to slots and addresses: each of these is found through the one before,
//! and in a large cluster none is in the processor's cache. A driver that has several inputs at hand lets them wait for memory
//! together instead of one after the other.

use shoal_prefetch::{prefetch, prefetch_all};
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
        match self.input {
            None => self.step_own(),
            Some((link, packet)) => self.step_link(link, packet),
        }
    }

    fn step_own(&self) {
        let Cluster {
            cx, nodes, slots, ..
        } = self.cluster;
        match self.steps {
            1 => {
                nodes.prefetch_own();
                slots.prefetch_ours();
                cx.out.prefetch();
            }
            2 => {
                if let Some(primary) = nodes.my_primary() {
                    prefetch(primary.address.ip.as_ptr());
                    prefetch(primary.replicas.as_ptr());
                }
            }
            _ => {}
        }
    }

    fn step_link(&mut self, link: LinkId, packet: &[u8]) {
        let Cluster {
            nodes,
            links,
            slots,
            ..
        } = self.cluster;
        let depth = match self.steps {
            1 => {
                self.link = links.get(link);
                return self.link.into_iter().for_each(prefetch_all);
            }
            2 => {
                self.link.inspect(|link| link.prefetch_addresses());
                let owner = || [self.link.and_then(Link::peer), None];
                self.nodes = Header::names(packet).unwrap_or_else(owner);
                Depth::Bucket
            }
            3 => Depth::Ids,
            4 => Depth::Rows,
            5 => Depth::Heap,
            _ => return,
        };
        let [Some(node), primary] = &self.nodes else {
            return;
        };
        nodes.prefetch(node, depth);
        // Of its primary only the slots are looked at.
        slots.prefetch(primary.as_ref().unwrap_or(node), depth);
    }
}
