//! Describes this node's data to the control plane, for `sync-promote-newest-copy`.

use shoal_config::options;
use shoal_coordinator::LocalCopy;

use crate::data_plane::DataPlane;
use crate::data_plane::replication::lineage::copy_version;
use crate::messages::ToControl;

/// Sends [`ToControl::LocalCopy`] if its content has changed.
#[inline]
pub(super) fn report(plane: &mut DataPlane) {
    let copy = describe(plane);
    if let Some(sync) = plane.sync.as_mut().filter(|it| it.reported_copy != copy) {
        sync.reported_copy = copy;
        plane.outbox.send_to_control(ToControl::LocalCopy(copy));
    }
}

fn describe(plane: &DataPlane) -> Option<LocalCopy> {
    let sync = plane.sync.as_ref().filter(|it| it.node.shard().is_vacant)?;
    let mut copy = LocalCopy::default();
    copy.vacancy = sync.node.shard().epoch;
    copy.incarnation = sync.node.electable();
    copy.version = copy_version(plane);
    copy.is_empty = plane.keyspace.total_keys() == 0;
    copy.is_eligible = sync.is_eligible;
    (plane.config.read(options::SYNC_PROMOTE_NEWEST_COPY) && !plane.is_loading()).then_some(copy)
}
