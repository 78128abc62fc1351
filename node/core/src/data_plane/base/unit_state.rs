//! The effect of the memory budget on a running transaction or script.

/// The state of the running *unit*: a transaction, or a script outside a transaction.
#[derive(Clone, Copy, Debug, Default, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) enum UnitState {
    /// It has changed no data, so a command without room is refused.
    #[default]
    Unwritten,
    /// One of its commands has failed with an error about memory. A transaction then skips its later
    /// writes.
    Refused,
    /// It has changed data, so it must finish. The node frees memory for it.
    Written,
    /// It has changed data, and the node can free no more memory. It runs as without a budget.
    Unlimited,
}
