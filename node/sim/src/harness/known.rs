//! The faults of the product that the checks find, and that are not fixed yet.
//!
//! A run tolerates only these, and counts each occurrence as `known failure: …`. The fix of a fault
//! deletes its variant, and with it the code that works around the fault.

#[derive(Clone, Copy, Debug)]
pub(super) enum KnownFailure {
    /// Needless set-aside files use up `set-aside-max-files`, so that a replica cannot synchronize.
    /// The operator raises the limit.
    SetAsideFilesBlockReplica,
    /// A node that was reset sets aside a file without keys when it joins a shard again.
    FileWithoutKeysIsSetAside,
    /// A replica that migrates to an orphaned primary can lack the evidence that its former primary
    /// runs, and writes a needless file.
    MigratingReplicaSetsDataAside,
    /// A replaced primary that restarts from an old file, and stays cut off, begins a history without
    /// writes. It later sets that outdated data aside.
    IsolatedPrimarySetsOldDataAside,
    /// A crash brings back the keys of a slot that has migrated away. The node opens the slot, or has no
    /// slots left, and the autopilot waits for an operator to delete the keys.
    OpenSlotStopsAutopilot,
}
