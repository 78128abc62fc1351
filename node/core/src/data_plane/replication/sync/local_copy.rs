//! Describes this node's data to the control plane, for `sync-promote-newest-copy`.

use shoal_config::{Config, options};
use shoal_coordinator::LocalCopy;
use shoal_keyspace::Keyspace;

use crate::data_plane::base::Outbox;
use crate::data_plane::replication::Replication;
use crate::messages::ToControl;

impl Replication {
    /// Sends [`ToControl::LocalCopy`] if its content has changed.
    #[inline]
    pub(crate) fn report_local_copy(
        &mut self,
        keyspace: &Keyspace,
        config: &Config,
        is_loading: bool,
        outbox: &mut Outbox,
    ) {
        let copy = self.local_copy(keyspace);
        let copy = copy.filter(|_| config.read(options::SYNC_PROMOTE_NEWEST_COPY) && !is_loading);
        if let Some(sync) = self.sync.as_mut().filter(|it| it.reported_copy != copy) {
            sync.reported_copy = copy;
            outbox.send_to_control(ToControl::LocalCopy(copy));
        }
    }

    fn local_copy(&self, keyspace: &Keyspace) -> Option<LocalCopy> {
        let sync = self.sync.as_ref().filter(|it| it.node.shard().is_vacant)?;
        let mut copy = LocalCopy::default();
        copy.vacancy = sync.node.shard().epoch;
        copy.incarnation = sync.node.electable();
        copy.version = self.copy_version();
        copy.is_empty = keyspace.total_keys() == 0;
        copy.is_eligible = sync.is_eligible;
        Some(copy)
    }
}
