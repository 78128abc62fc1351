//! Deliberate bugs in the simulated driver and disks.

/// A deliberate bug, used to verify that the simulator's checks detect it.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
pub enum InjectedBug {
    /// No bug is injected.
    #[default]
    None,
    /// The driver reports nodes.conf as saved before the write completes.
    ForgetToWaitForTheDisk,
    /// Disks report syncs that they did not perform.
    LieAboutSyncs,
    /// `MULTI` and `EXEC` are omitted from the AOF.
    LogWithoutTransactions,
    /// Replicas acknowledge offsets that they have not reached.
    ConfirmTooMuch,
}
