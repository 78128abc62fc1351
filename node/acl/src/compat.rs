//! Deprecated items, kept so that existing programs compile.

use shoal_commands::Command;
use shoal_resp::Args;

use crate::{Databases, PasswordGenerator, User};

#[doc(hidden)]
#[deprecated = "renamed to `PasswordGenerator`"]
pub type Tokens = PasswordGenerator;

impl PasswordGenerator {
    #[doc(hidden)]
    #[deprecated = "renamed to `generate`"]
    pub fn draw(&mut self, bits: usize) -> Vec<u8> {
        self.generate(bits)
    }
}

impl User {
    #[doc(hidden)]
    #[deprecated = "renamed to `accepts_any_password`"]
    #[must_use]
    pub const fn is_open(&self) -> bool {
        self.accepts_any_password()
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `may_subscribe`"]
    #[must_use]
    pub fn may_hear(&self, channel: &[u8], is_pattern: bool) -> bool {
        self.may_subscribe(channel, is_pattern)
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `allows_all_channels_of`"]
    #[must_use]
    pub fn hears_all_of(&self, other: &Self) -> bool {
        self.allows_all_channels_of(other)
    }

    /// Like [`User::may_read_all_keys_in`], for a server with a single database.
    #[doc(hidden)]
    #[deprecated = "use `may_read_all_keys_in`, which also checks database permissions"]
    #[must_use]
    pub fn may_read_all_keys(&self, spec: &Command<impl Sized>, args: Args<'_>) -> bool {
        self.may_read_all_keys_in(Databases::default(), spec, args)
    }
}
