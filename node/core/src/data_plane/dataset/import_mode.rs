//! `import-mode`: a primary leaves expiry and eviction to the server that its data is copied from.
//!
//! A synchronization tool replays that server's writes with a delay. If a key expired here first, a
//! delayed `PERSIST` or `INCR` would find no key, and the two datasets would differ.

use shoal_keyspace::ExpiredKeys;
use shoal_keyspace::command::{CommandFlags, CommandSpec};

use crate::data_plane::DataPlane;
use crate::data_plane::base::ClientId;
use crate::data_plane::clients::Flags;

impl DataPlane {
    /// Returns whether `import-mode` applies. A replica ignores the option.
    #[inline]
    pub(crate) const fn is_in_import_mode(&self) -> bool {
        self.settings.import_mode && !self.is_replica()
    }

    /// Selects how the keyspace command that is about to run treats expired keys.
    /// [`Self::update_slow_path`] restores the default when import mode ends.
    #[inline(always)]
    pub(crate) fn apply_import_mode(&mut self, client: ClientId, spec: &CommandSpec) {
        if !self.is_in_import_mode() {
            return;
        }
        let expired = if self.clients.flags_of(client).contains(Flags::IMPORT_SOURCE) {
            ExpiredKeys::Visible
        } else if spec.flags.contains(CommandFlags::WRITE) {
            // A replica treats expired keys as present when it applies a write. Delete the expired
            // keys that this write uses, including source keys such as those of `SUNIONSTORE`, so
            // that replicas compute the same result.
            ExpiredKeys::Deleted
        } else {
            ExpiredKeys::ByRole
        };
        self.keyspace.set_expired_keys(expired);
    }
}
