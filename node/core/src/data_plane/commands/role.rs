//! The role that a client sees in `HELLO`, `INFO` and `ROLE`.

use shoal_slots::{ClusterState, ClusterView};

use crate::data_plane::base::SlowPath;
use crate::data_plane::clients::Flags;
use crate::data_plane::replication::Replication;
use crate::data_plane::replication::primary_link::PrimaryLink;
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

impl<'a> ReportedRole<'a> {
    /// Returns the role that a client with the flags `caller` sees.
    pub(crate) fn seen_by(
        caller: Flags,
        replication: &'a Replication,
        view: &ClusterView,
        slow_path: SlowPath,
    ) -> Self {
        let is_serving = || {
            owns_slots(view)
                && view.state() == ClusterState::Ok
                && !slow_path.contains(SlowPath::YIELDING)
                && replication.sync.as_ref().is_none_or(|it| it.is_leading())
        };
        match &replication.upstream {
            Some(upstream) => Self::Replica(upstream),
            None if caller.contains(Flags::STANDALONE) && !is_serving() => Self::Sentinel,
            None => Self::Primary,
        }
    }
}
