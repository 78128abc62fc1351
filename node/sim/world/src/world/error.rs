//! The error type of the simulator.

use core::fmt;

use crate::check::Violation;

/// The reason that a simulation failed.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum SimError {
    /// An invariant was violated.
    Violated(Violation),
    /// The awaited condition did not hold within the time limit.
    TimedOut,
    /// A command failed or got no reply. Contains a description.
    Refused(String),
    /// A node could not start, for example because its nodes.conf is invalid.
    CannotStart(String),
    /// A node's data or state failed a check. Contains a description.
    Wrong(String),
    /// A node with a working disk exited with a fatal error.
    Died(String),
    /// A timer fired endlessly without time advancing.
    Spins,
}

impl fmt::Display for SimError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Violated(violation) => violation.fmt(f),
            Self::TimedOut => f.write_str("timed out waiting for the expected cluster state"),
            Self::Refused(what) => write!(f, "command failed: {what}"),
            Self::CannotStart(why) => write!(f, "cannot start a node: {why}"),
            Self::Wrong(what) => f.write_str(what),
            Self::Died(why) => write!(f, "node exited with a fatal error: {why}"),
            Self::Spins => {
                f.write_str("busy loop: a node's timer keeps firing at the same instant")
            }
        }
    }
}

impl std::error::Error for SimError {}

impl From<Violation> for SimError {
    fn from(violation: Violation) -> Self {
        Self::Violated(violation)
    }
}
