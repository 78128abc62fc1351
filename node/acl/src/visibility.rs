//! Decides which key names a user may see in listings, notifications and reports.

use shoal_commands::glob_matches;

use crate::selector::{Permissions, Selector};
use crate::user::User;

impl User {
    /// Returns whether this user may read `key` in the database `db`, and so may see its name.
    ///
    /// ```
    /// use shoal_acl::{Policy, User};
    ///
    /// assert!(User::default_user(Policy::default()).sees_key(0, b"key"));
    /// assert!(!User::new(b"alice", Policy::default()).sees_key(0, b"key"));
    /// ```
    #[must_use]
    pub fn sees_key(&self, db: usize, key: &[u8]) -> bool {
        self.sees_all_keys(db) || (self.readable_patterns(db)).any(|glob| glob_matches(glob, key))
    }

    /// Returns whether this user may read every key in the database `db`.
    #[must_use]
    pub fn sees_all_keys(&self, db: usize) -> bool {
        self.selectors_in(db).any(Selector::reads_all_keys)
    }

    /// Returns the patterns of the keys that this user may read in the database `db`. They are
    /// irrelevant if the user [sees all keys](Self::sees_all_keys).
    pub fn readable_patterns(&self, db: usize) -> impl Iterator<Item = &[u8]> {
        (self.selectors_in(db).flat_map(Selector::keys))
            .filter(|keys| keys.allowed.contains(Permissions::READ))
            .map(|keys| keys.pattern.as_slice())
    }

    fn selectors_in(&self, db: usize) -> impl Iterator<Item = &Selector> {
        (self.all_selectors()).filter(move |selector| selector.allows_database(db))
    }
}
