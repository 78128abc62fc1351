//! CPU cache prefetching for a batch of packets and connection events.
//!
//! Handling a packet follows a chain of dependent loads, from the link to the sender to its slots
//! and addresses. In a large cluster each load misses the cache. A driver that has several inputs
//! ready can overlap these misses.

use shoal_prefetch::{prefetch, prefetch_all};
use shoal_slots::NodeId;

use crate::cluster::Cluster;
use crate::event::LinkId;
use crate::links::Link;
use crate::wire::Header;

/// The step of a node lookup whose memory is prefetched next. Looking up a node by ID follows a
/// chain of pointers, and each step needs the data that the previous step loaded.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Depth {
    /// The bounds of the bucket to search. The sorted list of node IDs is divided into buckets by
    /// their leading digits.
    Bucket,
    /// The node IDs in the bucket, which the lookup compares with the ID that it searches for.
    Ids,
    /// The entries in the node table or the slot table for the node being looked up.
    Entries,
    /// The heap data that the node's entry points to, such as its IP address string.
    Heap,
}

/// Prefetches the memory needed to handle one packet or connection event into the CPU cache. This
/// affects only performance.
///
/// Batch about 16 inputs and create one `Prefetch` for each. Then run [`Self::STEPS`] rounds,
/// calling [`Self::step`] on every `Prefetch` in each round.
#[doc(hidden)]
#[derive(Clone, Debug)]
pub struct Prefetch<'a> {
    cluster: &'a Cluster,
    /// The connection and packet that will be handled. `None` if this prefetcher loads only the
    /// local node's own state.
    input: Option<(LinkId, &'a [u8])>,
    link: Option<&'a Link>,
    /// The IDs of the packet's sender and of the sender's primary.
    nodes: [Option<NodeId>; 2],
    steps: u8,
}

impl<'a> Prefetch<'a> {
    /// The number of calls to `step` that are needed to prefetch all data for one input.
    pub const STEPS: usize = 5;

    /// Creates a prefetcher for this node's own state, which every input needs.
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

    /// Creates a prefetcher for a `packet` received on `link`. The packet need not be valid. For a
    /// connection event, such as a close, pass an empty `packet`.
    #[must_use]
    pub const fn link(cluster: &'a Cluster, link: LinkId, packet: &'a [u8]) -> Self {
        Self {
            input: Some((link, packet)),
            ..Self::own(cluster)
        }
    }

    /// Prefetches the next piece of data in the chain of pointers from the connection to the
    /// sender's state. Each call reads its pointers from the memory that the previous call
    /// prefetched.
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
                slots.prefetch_shard_primary();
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
            4 => Depth::Entries,
            5 => Depth::Heap,
            _ => return,
        };
        let [Some(node), primary] = &self.nodes else {
            return;
        };
        nodes.prefetch(node, depth);
        // A replica's heartbeat lists the slots of its primary, so prefetch the primary's slots.
        slots.prefetch(primary.as_ref().unwrap_or(node), depth);
    }
}
