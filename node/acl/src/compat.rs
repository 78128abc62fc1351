//! Deprecated items, kept so that existing programs compile.

use shoal_commands::Command;
use shoal_resp::Args;

use crate::{Databases, User};

impl User {
    /// Like [`User::may_read_all_keys_in`], for a server with a single database.
    #[deprecated(note = "say which database: `may_read_all_keys_in`")]
    #[must_use]
    pub fn may_read_all_keys(&self, spec: &Command<impl Sized>, args: Args<'_>) -> bool {
        self.may_read_all_keys_in(Databases::default(), spec, args)
    }
}
