//! Deprecated items, kept so that existing programs compile.

use crate::{Libraries, LogLevel};

#[doc(hidden)]
#[deprecated = "renamed to `LogLevel`"]
pub type ScriptLogLevel = LogLevel;

impl Libraries {
    #[doc(hidden)]
    #[deprecated = "renamed to `empty_with_same_state`"]
    #[must_use]
    pub fn beside(&mut self) -> Self {
        self.empty_with_same_state()
    }
}
