//! Why a run did not get where it should.

use core::fmt;

use crate::check::Violation;

/// Why a run did not get where it should.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum Stuck {
    /// An invariant was broken.
    Violated(Violation),
    /// The time ran out first.
    TimedOut,
    /// A command was refused: the words, and what was answered.
    Refused(String),
    /// A node could not start from what it had written itself.
    CannotStart(String),
    /// Something was found in a node that no history allows.
    Wrong(String),
    /// A node gave up.
    Died(String),
    /// Something asks to be woken again and again without time passing.
    Spins,
}

impl fmt::Display for Stuck {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Violated(violation) => violation.fmt(f),
            Self::TimedOut => f.write_str("not reached in time"),
            Self::Refused(what) => write!(f, "refused: {what}"),
            Self::CannotStart(why) => write!(f, "cannot start: {why}"),
            Self::Wrong(what) => f.write_str(what),
            Self::Died(why) => write!(f, "gave up: {why}"),
            Self::Spins => f.write_str("time stands still: a node asks to be woken for nothing"),
        }
    }
}

impl std::error::Error for Stuck {}

impl From<Violation> for Stuck {
    fn from(violation: Violation) -> Self {
        Self::Violated(violation)
    }
}
