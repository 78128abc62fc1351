//! Checks that a standby never gives up a key that its source has kept.

use shoal_simworld::{SimError, World};
use shoal_slots::UnixMillis;

use crate::harness::ledger::{Ledger, Set, Witness};

#[derive(Default)]
pub(super) struct Conservation {
    /// The witnesses that the source's owners have had ever since their write.
    kept: Vec<Witness>,
    promised: Set,
    /// The witnesses that the source may have lacked at some time.
    lost: Set,
    /// The kept witnesses that the standby had when it was last observed.
    held: Set,
    /// The replication offset and the number of keys of each primary at that time.
    version: Vec<(u64, usize)>,
    missing: Option<String>,
}

impl Conservation {
    pub(super) fn follow_source(&mut self, ledger: &Ledger) {
        if self.promised != ledger.promised {
            self.lost |= self.promised & !ledger.promised;
            self.promised = ledger.promised;
            self.kept = ledger.witnesses(self.promised & !self.lost);
        }
    }

    /// Notes a witness that has disappeared from the primaries since the last call.
    pub(super) fn observe(&mut self, standby: &World) {
        let primaries = standby.running_hosts().filter(|it| standby.owns_slots(*it));
        let primaries = Vec::from_iter(primaries.filter_map(|it| standby.data(it)));
        let version = primaries
            .iter()
            .map(|it| (it.replication_status().offset.0, it.keyspace().total_keys()));
        if core::mem::replace(&mut self.version, version.collect()) == self.version {
            return;
        }
        let before = core::mem::take(&mut self.held);
        for Witness { db, key, bit, .. } in &self.kept {
            if primaries
                .iter()
                .any(|it| it.keyspace().contains(*db, key.as_bytes(), UnixMillis(0)))
            {
                self.held |= bit;
            } else if before & bit != 0 {
                self.missing = Some(key.clone());
            }
        }
    }

    /// Excuses the keys that are missing now, because the standby itself is failing over.
    pub(super) fn excuse(&mut self) {
        self.missing = None;
    }

    pub(super) fn check(&self) -> Result<(), SimError> {
        ensure!(
            self.missing.is_none(),
            "the standby has given up {:?}, which its source has kept",
            self.missing
        );
        Ok(())
    }
}
