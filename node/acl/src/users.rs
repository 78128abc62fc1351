//! All users of a server, by name.

use std::collections::BTreeMap;
use std::sync::Arc;

use shoal_commands::Catalog;

use crate::commands::KnownCommands;
use crate::error::{RuleError, SetUserError};
use crate::parse::{lossy, merge};
use crate::user::{Policy, User};

/// The ACL users of a server. Always includes `default`, the user of new connections.
///
/// ```
/// use shoal_acl::{Policy, Users};
///
/// let mut users = Users::new(Policy::default());
/// users.set(b"alice", &[b"on", b">secret"]).unwrap();
/// assert!(users.authenticate(b"alice", b"secret").is_some());
/// assert!(users.authenticate(b"alice", b"guess").is_none());
/// ```
#[derive(Clone, Debug)]
pub struct Users {
    pub(crate) all: BTreeMap<Vec<u8>, Arc<User>>,
    default: Arc<User>,
    pub(crate) policy: Policy,
}

/// A user before and after a change.
#[derive(Clone, Debug)]
pub struct Changed {
    /// The user before the change, or `None` if the user is new.
    pub before: Option<Arc<User>>,
    /// The user after the change.
    pub after: Arc<User>,
}

impl Users {
    /// Creates a set that contains only the unrestricted `default` user.
    #[must_use]
    pub fn new(policy: Policy) -> Self {
        Self::knowing(policy, KnownCommands::default())
    }

    /// Like [`Self::new`], for a server with extensions. Rules may refer to the commands and the
    /// categories in `catalog`, and a category such as `@write` includes its commands.
    #[must_use]
    pub fn with_catalog(policy: Policy, catalog: Catalog) -> Self {
        Self::knowing(
            policy,
            KnownCommands {
                catalog,
                extra: &[],
            },
        )
    }

    /// Like [`Self::new`], for a server with commands that the command table lacks. Rules may
    /// refer to `names`, which are in lowercase, such as `sentinel` and `sentinel|masters`.
    ///
    /// Check these commands with [`User::allows_extra_command`], even for an unrestricted user.
    #[must_use]
    #[doc(hidden)]
    pub fn with_extra_commands(policy: Policy, names: &'static [&'static str]) -> Self {
        let catalog = Catalog::default();
        Self::knowing(
            policy,
            KnownCommands {
                catalog,
                extra: names,
            },
        )
    }

    pub(crate) fn knowing(policy: Policy, known: KnownCommands) -> Self {
        let default = Arc::new(User::default_user(policy).knowing(known));
        let all = BTreeMap::from([(default.name().to_vec(), Arc::clone(&default))]);
        Self {
            all,
            default,
            policy,
        }
    }

    /// Sets the policy for future operations. Existing users are not modified.
    pub const fn set_policy(&mut self, policy: Policy) {
        self.policy = policy;
    }

    /// Returns the current policy.
    #[must_use]
    pub const fn policy(&self) -> Policy {
        self.policy
    }

    /// Returns the `default` user, which a connection has until it authenticates.
    #[must_use]
    pub const fn default_user(&self) -> &Arc<User> {
        &self.default
    }

    /// Returns whether new connections must authenticate before running commands.
    #[must_use]
    pub fn must_authenticate(&self) -> bool {
        !self.default.accepts_any_password()
    }

    /// Returns the user with the given name.
    #[must_use]
    pub fn get(&self, name: &[u8]) -> Option<&Arc<User>> {
        self.all.get(name)
    }

    /// Returns all users, sorted by name.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &Arc<User>> {
        self.all.values()
    }

    /// Returns the named user if it is enabled and accepts `password`.
    #[must_use]
    pub fn authenticate(&self, name: &[u8], password: &[u8]) -> Option<&Arc<User>> {
        self.get(name).filter(|user| user.accepts(password))
    }

    /// Creates or modifies a user, as `ACL SETUSER` does. Applies either all rules or none.
    ///
    /// # Errors
    /// Returns the error for the first invalid rule.
    pub fn set(&mut self, name: &[u8], args: &[&[u8]]) -> Result<Changed, SetUserError> {
        let rules = merge(args).map_err(|start| SetUserError::Unmatched {
            start: lossy(args.get(start).copied().unwrap_or_default()),
        })?;
        let before = self.all.get(name).cloned();
        let mut user = match &before {
            Some(user) => User::clone(user),
            None => self.new_user(name),
        };
        for rule in &rules {
            user.apply(rule, self.policy)
                .map_err(|error| SetUserError::Rule {
                    rule: lossy(rule),
                    error,
                })?;
        }
        let after = self.put(user);
        Ok(Changed { before, after })
    }

    /// Validates rules without creating a user. Unknown command and category names are accepted.
    ///
    /// # Errors
    /// Returns the index of the invalid rule and the error.
    pub fn check_rules(args: &[&[u8]]) -> Result<(), (usize, RuleError)> {
        let rules = merge(args).map_err(|start| (start, RuleError::Syntax))?;
        let policy = Policy::default();
        let mut user = User::new(b"", policy);
        for (index, rule) in rules.iter().enumerate() {
            match user.apply(rule, policy) {
                Ok(()) | Err(RuleError::Unknown) => {}
                Err(error) => return Err((index, error)),
            }
        }
        Ok(())
    }

    /// Removes a user and returns it. Returns `None` for an unknown user or for `default`.
    pub fn remove(&mut self, name: &[u8]) -> Option<Arc<User>> {
        if name == b"default" {
            return None;
        }
        self.all.remove(name)
    }

    /// Replaces the passwords of `default`, as `requirepass` does. `None` sets `nopass`.
    pub fn set_default_password(&mut self, password: Option<&[u8]>) -> Changed {
        let before = Some(Arc::clone(&self.default));
        let mut user = User::clone(&self.default);
        let rule = match password {
            Some(password) => [b">", password].concat(),
            None => b"nopass".to_vec(),
        };
        for rule in [&b"resetpass"[..], &rule] {
            let applied = user.apply(rule, self.policy);
            debug_assert!(applied.is_ok());
        }
        let after = self.put(user);
        Changed { before, after }
    }

    /// Returns the commands that rules may refer to.
    #[must_use]
    pub fn catalog(&self) -> &Catalog {
        &self.default.known.catalog
    }

    pub(crate) fn known_commands(&self) -> KnownCommands {
        self.default.known.clone()
    }

    /// Returns a user without permissions, which is not yet in this set.
    pub(crate) fn new_user(&self, name: &[u8]) -> User {
        User::new(name, self.policy).knowing(self.known_commands())
    }

    pub(crate) fn put(&mut self, mut user: User) -> Arc<User> {
        user.update_cache();
        let user = Arc::new(user);
        if user.name() == b"default" {
            self.default = Arc::clone(&user);
        }
        self.all.insert(user.name().to_vec(), Arc::clone(&user));
        user
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_rule_leaves_user_unchanged() {
        let mut users = Users::new(Policy::default());
        users.set(b"alice", &[b"on", b"+get"]).expect("valid rules");
        let before = users.get(b"alice").cloned();
        let error = users.set(b"alice", &[b"+set", b"+nothing"]).unwrap_err();
        assert_eq!(
            error.to_string(),
            "Error in ACL SETUSER modifier '+nothing': Unknown command or category name in ACL"
        );
        assert_eq!(users.get(b"alice"), before.as_ref());
        let error = users.set(b"bob", &[b"(+ping", b"(+get"]).unwrap_err();
        assert_eq!(
            error.to_string(),
            "Unmatched parenthesis in acl selector starting at '(+ping'."
        );
        assert!(users.get(b"bob").is_none());
    }

    #[test]
    fn default_user_cannot_be_removed_and_takes_password_from_requirepass() {
        let mut users = Users::new(Policy::default());
        assert!(users.remove(b"default").is_none() && !users.must_authenticate());
        users.set_default_password(Some(b"secret"));
        assert!(users.must_authenticate());
        assert!(users.authenticate(b"default", b"secret").is_some());
        assert!(users.authenticate(b"default", b"other").is_none());
        users.set_default_password(None);
        assert!(!users.must_authenticate() && users.default_user().is_unrestricted());
    }
}
