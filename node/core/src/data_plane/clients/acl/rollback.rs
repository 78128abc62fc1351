//! Restores the passwords of the `default` user after a refused `CONFIG SET requirepass`.
//!
//! The new password applies at once, because the same command may open a port. Setting the option's
//! old value would not undo that, because ACL rules can have given the user other passwords.

use std::sync::Arc;

use shoal_acl::{Changed, User, UserFlags, Users};

/// The `default` user before and after a change of `requirepass`.
#[derive(Debug)]
pub(super) struct PasswordRollback {
    pub(super) before: Arc<User>,
    pub(super) after: Arc<User>,
}

impl PasswordRollback {
    /// Restores the passwords in `users`. Keeps those that an ACL command has added meanwhile, and
    /// does nothing if such a command has replaced the refused one.
    pub(super) fn apply(&self, users: &mut Users) -> Option<Changed> {
        let (current, refused) = (users.default_user(), self.after.passwords());
        if is_open(current) != is_open(&self.after)
            || !refused.iter().all(|it| current.passwords().contains(it))
        {
            return None;
        }
        let added = current.passwords().iter();
        let added = added.filter(|it| !refused.contains(it));
        let hashes = self.before.passwords().iter().chain(added);
        let hashes = Vec::from_iter(hashes.map(|it| [b"#", it.as_bytes()].concat()));
        let mut rules: Vec<&[u8]> = match is_open(&self.before) {
            true => vec![b"nopass"],
            false => vec![b"resetpass"],
        };
        rules.extend(hashes.iter().map(Vec::as_slice));
        users.set(b"default", &rules).ok()
    }
}

const fn is_open(user: &User) -> bool {
    user.flags().contains(UserFlags::NOPASS)
}
