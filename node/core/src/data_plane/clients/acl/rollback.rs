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
    /// Restores the passwords in `users`, unless an ACL command has changed them again.
    pub(super) fn apply(&self, users: &mut Users) -> Option<Changed> {
        if password_rules(users.default_user()) != password_rules(&self.after) {
            return None;
        }
        let rules = password_rules(&self.before);
        let rules = Vec::from_iter(rules.iter().map(Vec::as_slice));
        users.set(b"default", &rules).ok()
    }
}

/// Returns the rules that give a user exactly the passwords of `user`.
fn password_rules(user: &User) -> Vec<Vec<u8>> {
    let first: &[u8] = match user.flags().contains(UserFlags::NOPASS) {
        true => b"nopass",
        false => b"resetpass",
    };
    let hashes = user.passwords().iter();
    let hashes = hashes.map(|hash| [b"#", hash.as_bytes()].concat());
    [first.to_vec()].into_iter().chain(hashes).collect()
}
