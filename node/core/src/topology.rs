//! The message that changes a node's role, routing and sync set together.

use std::sync::Arc;

use shoal_coordinator::SyncView;
use shoal_slots::{ClusterView, Epoch, NodeId, ShardId};

use crate::messages::ToData;

/// The changes of this node's place in the cluster that result from one event, such as a failover.
///
/// The data plane applies them in one call, so no command sees a role that contradicts the slot map
/// or the cluster record. Each field is `None` if its subject is unchanged.
#[derive(Clone, Debug, Default)]
pub struct Topology {
    shard: Option<Box<ShardPlace>>,
    pub(crate) sync: Option<Option<Box<SyncView>>>,
    pub(crate) view: Option<Arc<ClusterView>>,
    pub(crate) role: Option<NewRole>,
}

/// The content of [`ToData::Shard`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ShardPlace {
    pub(crate) id: ShardId,
    /// This node's own config epoch.
    pub(crate) epoch: Epoch,
    /// The other nodes that may have a copy of the shard's data.
    pub(crate) peers: Vec<NodeId>,
}

#[derive(Clone, Debug)]
pub(crate) enum NewRole {
    Primary,
    InheritedPrimary,
    ReplicaOf {
        primary: NodeId,
        host: String,
        port: u16,
    },
}

impl Topology {
    /// Returns the equivalent separate messages, in the order in which they take effect.
    ///
    /// A node becomes a primary before it serves slots, and stops serving them before it becomes a
    /// replica.
    pub fn into_messages(self) -> impl Iterator<Item = ToData> {
        let (promotion, demotion) = match self.role {
            None => (None, None),
            Some(NewRole::Primary) => (Some(ToData::BecomePrimary), None),
            Some(NewRole::InheritedPrimary) => (Some(ToData::InheritPromotion), None),
            Some(NewRole::ReplicaOf {
                primary,
                host,
                port,
            }) => (
                None,
                Some(ToData::BecomeReplicaOf {
                    primary,
                    host,
                    port,
                }),
            ),
        };
        let (sync, view) = (self.sync.map(ToData::Sync), self.view.map(ToData::View));
        let shard = self.shard.map(ToData::Shard);
        [shard, sync, promotion, view, demotion]
            .into_iter()
            .flatten()
    }

    /// Returns the changes that `message` makes, or `None` if it has another subject.
    pub(crate) fn of(message: &ToData) -> Option<Self> {
        let mut topology = Self::default();
        match message {
            ToData::Topology(all) => topology.clone_from(all),
            ToData::Shard(shard) => topology.shard = Some(shard.clone()),
            ToData::Sync(sync) => topology.sync = Some(sync.clone()),
            ToData::View(view) => topology.view = Some(Arc::clone(view)),
            ToData::BecomePrimary => topology.role = Some(NewRole::Primary),
            ToData::InheritPromotion => topology.role = Some(NewRole::InheritedPrimary),
            ToData::BecomeReplicaOf {
                primary,
                host,
                port,
            } => {
                let (primary, host, port) = (*primary, host.clone(), *port);
                topology.role = Some(NewRole::ReplicaOf {
                    primary,
                    host,
                    port,
                });
            }
            _ => return None,
        }
        Some(topology)
    }

    /// Combines two consecutive messages. Returns `None` if one has another subject, or if the data
    /// plane must see both: two roles, or synchronous replication both on and off.
    pub(crate) fn merge(first: &ToData, second: &ToData) -> Option<ToData> {
        if let (ToData::View(_), ToData::View(_)) = (first, second) {
            return Some(second.clone());
        }
        let (first, second) = (Self::of(first)?, Self::of(second)?);
        let modes = first.is_synchronous().zip(second.is_synchronous());
        if first.role.is_some() && second.role.is_some() || modes.is_some_and(|(a, b)| a != b) {
            return None;
        }
        Some(ToData::Topology(Box::new(Self {
            shard: second.shard.or(first.shard),
            sync: second.sync.or(first.sync),
            view: second.view.or(first.view),
            role: second.role.or(first.role),
        })))
    }

    fn is_synchronous(&self) -> Option<bool> {
        Some(
            self.sync
                .as_ref()?
                .as_ref()
                .is_some_and(|it| it.shard.is_some()),
        )
    }
}
