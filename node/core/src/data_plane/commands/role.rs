//! The role that a client sees in `HELLO`, `INFO` and `ROLE`.

use shoal_slots::{ClusterState, ClusterView};

use super::connection::ConnectionContext;
use super::replication::ReplicationContext;
use crate::data_plane::DataPlane;
use crate::data_plane::base::SlowPath;
use crate::data_plane::clients::Flags;
use crate::data_plane::replication::primary_link::PrimaryLink;
use crate::data_plane::replication::sync::SyncReplication;
use crate::data_plane::sentinel::standalone::owns_slots;

/// The role of this node for one client.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ReportedRole<'a> {
    Primary,
    Replica(&'a PrimaryLink),
    /// A node with `sentinel-port` that neither accepts writes nor replicates. Load balancers would
    /// send it writes if it reported `master`, and reads if it reported `slave`.
    Sentinel,
}

context! {
    /// The state that determines the [`ReportedRole`].
    pub(crate) struct Roles from DataPlane, ConnectionContext<'_>, ReplicationContext<'_> {
        ref {
            upstream: Option<Box<PrimaryLink>>, view: ClusterView, slow_path: SlowPath,
            sync: Option<Box<SyncReplication>>,
        }
    }
}

impl<'a> Roles<'a> {
    /// Returns the role that a client with the flags `caller` sees.
    pub(crate) fn seen_by(self, caller: Flags) -> ReportedRole<'a> {
        match self.upstream {
            Some(upstream) => ReportedRole::Replica(upstream),
            None if caller.contains(Flags::STANDALONE) && !self.is_serving() => {
                ReportedRole::Sentinel
            }
            None => ReportedRole::Primary,
        }
    }

    fn is_serving(self) -> bool {
        owns_slots(self.view)
            && self.view.state() == ClusterState::Ok
            && !self.slow_path.contains(SlowPath::YIELDING)
            && self.sync.as_ref().is_none_or(|sync| sync.is_leading())
    }
}
