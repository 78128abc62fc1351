//! Publishes the state of synchronous replication.

use crate::cluster_view::ClusterView;
use crate::message::Message;
use crate::message::sync::SyncReplication;

/// The content of the last [`Message::SyncReplication`].
#[derive(Debug, Default)]
pub(super) struct SyncFeed(Option<SyncReplication>);

impl SyncFeed {
    /// Returns a message if the status of any node differs from the last message.
    pub(super) fn take_changed(&mut self, at: u64, cluster: &ClusterView) -> Option<Message> {
        let nodes = cluster.sync_nodes();
        let nodes = nodes.map(|(id, status)| (id.to_string(), status.clone()));
        let current = SyncReplication {
            at,
            nodes: nodes.collect(),
        };
        let is_unchanged = match &self.0 {
            Some(last) => last.nodes == current.nodes,
            None => current.nodes.is_empty(),
        };
        if is_unchanged {
            return None;
        }
        self.0 = Some(current);
        self.message()
    }

    /// Returns the last message, if there was one.
    pub(super) fn message(&self) -> Option<Message> {
        self.0.clone().map(Message::SyncReplication)
    }
}
