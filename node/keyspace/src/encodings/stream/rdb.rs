//! Access to a stream's nodes in RDB format, for loading and saving.

use shoal_rdb::StreamId;
use shoal_rdb::listpack::{Listpack, ListpackError};

use super::Stream;
use super::node::Node;

impl Stream {
    /// Appends a node loaded from RDB, without updating the stream's length or other metadata.
    ///
    /// `id` must be greater than the IDs of all existing nodes. The caller must have validated the
    /// entries in `bytes`.
    pub(crate) fn push_node(&mut self, id: StreamId, bytes: Vec<u8>) -> Result<(), ListpackError> {
        self.nodes
            .push(id, Node::from_listpack(Listpack::from_bytes(bytes)?));
        Ok(())
    }

    /// Returns the ID and the listpack of each node whose ID is at least `start`.
    pub(crate) fn nodes_from(&self, start: StreamId) -> impl Iterator<Item = (StreamId, &[u8])> {
        // `forward` starts with the node that covers `start`. That node's own ID may be lower than
        // `start`, so it may have to be filtered out.
        let nodes = self
            .nodes
            .forward(start)
            .filter(move |(id, _)| **id >= start);
        nodes.map(|(id, node)| (*id, node.as_bytes()))
    }
}
