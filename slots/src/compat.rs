//! Deprecated items, kept so that existing programs compile.

use crate::{Rule, Rules};

impl Rules {
    /// Returns [`Rules::ALL`], ignoring the argument.
    #[deprecated = "rules cannot be switched off any more"]
    #[must_use]
    pub const fn without(_: Rule) -> Self {
        Self::ALL
    }

    /// Returns `self`, ignoring the argument.
    #[deprecated = "rules cannot be switched off any more"]
    #[must_use]
    pub const fn nor(self, _: Rule) -> Self {
        self
    }
}
