//! An ACL user: flags, passwords and selectors.

use bitflags::bitflags;

use shoal_commands::Command;
use shoal_resp::Args;

use crate::commands::KnownCommands;
use crate::databases::Databases;
use crate::denied::Denied;
use crate::error::RuleError;
use crate::password::PasswordHash;
use crate::selector::Selector;

/// The configuration options that affect ACL users.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct Policy {
    /// Whether new users may access every channel (`acl-pubsub-default allchannels`).
    pub open_channels: bool,
    /// Whether error messages and the output of `ACL LIST` follow Redis 7.0 instead of Redis 7.2.
    pub as_7_0: bool,
}

bitflags! {
    /// The flags of a user, as listed by `ACL GETUSER`.
    #[derive(Clone, Copy, Debug, Eq, PartialEq)]
    pub struct UserFlags: u8 {
        /// The user is enabled and can authenticate.
        const ON = 1;
        /// The user is disabled and cannot authenticate.
        const OFF = 1 << 1;
        /// Any password is accepted.
        const NOPASS = 1 << 2;
        /// The user has the flag `skip-sanitize-payload`, which in Redis skips deep validation of
        /// the user's `RESTORE` payloads.
        const SKIP_SANITIZE = 1 << 3;
        /// The user has the flag `sanitize-payload`, which in Redis requests deep validation of the
        /// user's `RESTORE` payloads.
        const SANITIZE = 1 << 4;
    }
}

impl UserFlags {
    const NAMES: [(Self, &'static str); 5] = [
        (Self::ON, "on"),
        (Self::OFF, "off"),
        (Self::NOPASS, "nopass"),
        (Self::SKIP_SANITIZE, "skip-sanitize-payload"),
        (Self::SANITIZE, "sanitize-payload"),
    ];

    /// Returns the names of the set flags, in the order of `ACL LIST`.
    pub fn names(self) -> impl Iterator<Item = &'static str> + Clone {
        let set = Self::NAMES
            .iter()
            .filter(move |(flag, _)| self.contains(*flag));
        set.map(|(_, name)| *name)
    }
}

/// An ACL user and its permissions. Immutable: `Users::set` replaces it with a modified copy.
///
/// ```
/// use shoal_acl::{Args, Policy, TABLE, User};
///
/// let args = Args::from_slices(&[b"GET", b"key"]);
/// let get = TABLE.resolve(args).unwrap();
/// assert!(User::default_user(Policy::default()).check(get, args).is_ok());
/// // A new user has no permissions.
/// assert!(User::new(b"alice", Policy::default()).check(get, args).is_err());
/// ```
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct User {
    name: Vec<u8>,
    flags: UserFlags,
    passwords: Vec<PasswordHash>,
    /// The root selector, which holds the permissions from ACL rules outside parentheses.
    root: Selector,
    /// The additional selectors, each defined by ACL rules in parentheses, such as `(+get ~a)`.
    selectors: Vec<Selector>,
    unrestricted: bool,
    pub(crate) known: KnownCommands,
}

impl User {
    /// Creates a disabled user that may not run any command.
    #[must_use]
    pub fn new(name: &[u8], policy: Policy) -> Self {
        let mut flags = UserFlags::OFF;
        flags.set(UserFlags::SANITIZE, !policy.as_7_0);
        Self {
            name: name.to_vec(),
            flags,
            passwords: Vec::new(),
            root: Selector::new(policy.open_channels),
            selectors: Vec::new(),
            unrestricted: false,
            known: KnownCommands::default(),
        }
    }

    /// Lets later rules name the `known` commands.
    pub(crate) fn knowing(self, known: KnownCommands) -> Self {
        Self { known, ..self }
    }

    /// Creates the initial `default` user, which is unrestricted and needs no password.
    #[must_use]
    pub fn default_user(policy: Policy) -> Self {
        Self::unrestricted(b"default", policy)
    }

    /// Creates an enabled user that has all permissions, and accepts any password.
    #[must_use]
    pub fn unrestricted(name: &[u8], policy: Policy) -> Self {
        let mut user = Self::new(name, policy);
        for rule in [&b"+@all"[..], b"~*", b"&*", b"on", b"nopass"] {
            let applied = user.apply(rule, policy);
            debug_assert!(applied.is_ok());
        }
        user.update_cache();
        user
    }

    /// Returns the user's name.
    #[must_use]
    pub fn name(&self) -> &[u8] {
        &self.name
    }

    /// Returns the user's flags.
    #[must_use]
    pub const fn flags(&self) -> UserFlags {
        self.flags
    }

    /// Returns the hashes of the user's passwords.
    #[must_use]
    pub fn passwords(&self) -> &[PasswordHash] {
        &self.passwords
    }

    /// Returns the root selector, which holds the rules given outside parentheses.
    #[must_use]
    pub const fn root(&self) -> &Selector {
        &self.root
    }

    /// Returns the additional selectors, excluding the root selector.
    #[must_use]
    pub fn selectors(&self) -> &[Selector] {
        &self.selectors
    }

    pub(crate) fn all_selectors(&self) -> impl Iterator<Item = &Selector> {
        core::iter::once(&self.root).chain(&self.selectors)
    }

    /// Returns whether all commands, keys, channels and databases are allowed.
    #[must_use]
    pub const fn is_unrestricted(&self) -> bool {
        self.unrestricted
    }

    /// Returns whether the user is enabled and requires no password.
    #[must_use]
    pub const fn accepts_any_password(&self) -> bool {
        self.flags.contains(UserFlags::NOPASS) && !self.flags.contains(UserFlags::OFF)
    }

    /// Returns whether `password` authenticates this user.
    #[must_use]
    pub fn accepts(&self, password: &[u8]) -> bool {
        if self.flags.contains(UserFlags::OFF) {
            return false;
        }
        if self.flags.contains(UserFlags::NOPASS) {
            return true;
        }
        let hash = PasswordHash::of(password);
        self.passwords.iter().any(|known| known.matches(&hash))
    }

    /// Updates the cached `unrestricted` flag. Must be called after the last rule is applied.
    pub(crate) fn update_cache(&mut self) {
        let unrestricted = self.all_selectors().any(Selector::is_unrestricted);
        self.unrestricted = unrestricted;
    }

    /// Applies one rule.
    ///
    /// # Errors
    /// Fails if the rule is invalid. The user may then be partly modified and must be discarded.
    pub(crate) fn apply(&mut self, rule: &[u8], policy: Policy) -> Result<(), RuleError> {
        match rule {
            [] => Ok(()),
            [b'>', password @ ..] => self.add_password(PasswordHash::of(password)),
            [b'#', digits @ ..] => self.add_password(hash(digits)?),
            [b'<', password @ ..] => self.remove_password(&PasswordHash::of(password)),
            [b'!', digits @ ..] => self.remove_password(&hash(digits)?),
            [b'(', rules @ .., b')'] => {
                self.selectors
                    .push(Selector::parse(rules, policy, &self.known)?);
                Ok(())
            }
            _ => self.apply_keyword(&rule.to_ascii_lowercase(), rule, policy),
        }
    }

    /// Applies a rule that changes the user's flags or resets the user, such as `on` or `reset`.
    /// Any other rule is applied to the root selector. `lowercase` is `rule` in lowercase.
    fn apply_keyword(
        &mut self,
        lowercase: &[u8],
        rule: &[u8],
        policy: Policy,
    ) -> Result<(), RuleError> {
        match lowercase {
            b"on" => self.switch(UserFlags::ON, UserFlags::OFF),
            b"off" => self.switch(UserFlags::OFF, UserFlags::ON),
            b"skip-sanitize-payload" => {
                self.switch(UserFlags::SKIP_SANITIZE, UserFlags::SANITIZE);
            }
            b"sanitize-payload" => self.switch(UserFlags::SANITIZE, UserFlags::SKIP_SANITIZE),
            b"nopass" => {
                self.flags.insert(UserFlags::NOPASS);
                self.passwords.clear();
            }
            b"resetpass" => {
                self.flags.remove(UserFlags::NOPASS);
                self.passwords.clear();
            }
            b"clearselectors" => self.selectors.clear(),
            b"reset" => self.reset(policy),
            _ => return self.root.apply(rule, &self.known),
        }
        Ok(())
    }

    fn switch(&mut self, on: UserFlags, off: UserFlags) {
        self.flags = (self.flags | on) - off;
    }

    /// Applies the ACL rule `reset`, which restores the state of a new user.
    ///
    /// The rule always sets the flag `sanitize-payload`, even in Redis 7.0 compatibility mode,
    /// where a new user lacks that flag.
    fn reset(&mut self, policy: Policy) {
        let name = core::mem::take(&mut self.name);
        *self = Self::new(&name, policy).knowing(self.known.clone());
        self.flags.insert(UserFlags::SANITIZE);
    }

    fn add_password(&mut self, hash: PasswordHash) -> Result<(), RuleError> {
        if !self.passwords.contains(&hash) {
            self.passwords.push(hash);
        }
        self.flags.remove(UserFlags::NOPASS);
        Ok(())
    }

    fn remove_password(&mut self, hash: &PasswordHash) -> Result<(), RuleError> {
        let known = self.passwords.iter().position(|known| known == hash);
        self.passwords
            .remove(known.ok_or(RuleError::NoSuchPassword)?);
        Ok(())
    }

    /// Checks whether this user may execute a request on a server with a single database.
    ///
    /// # Errors
    /// See [`User::check_in`].
    #[inline]
    pub fn check(&self, spec: &Command<impl Sized>, args: Args<'_>) -> Result<(), Denied> {
        self.check_in(Databases::default(), spec, args)
    }

    /// Checks whether this user may execute a request.
    ///
    /// # Errors
    /// Returns a denial if none of the user's selectors allows the request. Each selector checks
    /// the database, the command, the keys and the channels, in this order. If the selectors fail
    /// at different checks, the denial from the latest check is returned.
    #[inline]
    pub fn check_in(
        &self,
        databases: Databases,
        spec: &Command<impl Sized>,
        args: Args<'_>,
    ) -> Result<(), Denied> {
        if self.is_unrestricted() {
            return Ok(());
        }
        self.check_selectors(databases, spec, args)
    }

    fn check_selectors(
        &self,
        databases: Databases,
        spec: &Command<impl Sized>,
        args: Args<'_>,
    ) -> Result<(), Denied> {
        let number = spec.number();
        let check = |selector: &Selector| selector.check(databases, spec, number, args);
        let Err(mut reported) = check(&self.root) else {
            return Ok(());
        };
        for selector in &self.selectors {
            match check(selector) {
                Ok(()) => return Ok(()),
                Err(denied) => reported = reported.max(denied),
            }
        }
        Err(reported)
    }

    /// Returns whether this user may execute a command that is not in the command table, and takes
    /// no keys or channels. See [`Users::with_extra_commands`](crate::Users::with_extra_commands).
    #[must_use]
    #[doc(hidden)]
    pub fn allows_extra_command(&self, spec: &Command<impl Sized>) -> bool {
        self.all_selectors().any(|it| it.allows_extra_command(spec))
    }

    /// Returns whether a single selector both allows the request and may read every key. `SORT`
    /// with a `BY` or `GET` pattern requires this, because the pattern can refer to any key.
    #[must_use]
    pub fn may_read_all_keys_in(
        &self,
        databases: Databases,
        spec: &Command<impl Sized>,
        args: Args<'_>,
    ) -> bool {
        self.is_unrestricted()
            || self.all_selectors().any(|selector| {
                selector.reads_all_keys()
                    && selector.check(databases, spec, spec.number(), args).is_ok()
            })
    }

    /// Returns whether this user may subscribe to a channel or a channel pattern.
    #[must_use]
    pub fn may_subscribe(&self, channel: &[u8], is_pattern: bool) -> bool {
        self.all_selectors()
            .any(|selector| selector.allows_channel(channel, is_pattern))
    }

    /// Returns whether this user may subscribe to every channel to which `other` may subscribe.
    ///
    /// Channel patterns are compared literally. For example, the result is `false` if this user has
    /// `&a*` and `other` has `&ab`, although `a*` matches `ab`.
    #[must_use]
    #[doc(hidden)]
    pub fn allows_all_channels_of(&self, other: &Self) -> bool {
        if self.all_selectors().any(Selector::allows_all_channels) {
            return true;
        }
        let is_allowed = |channel: &Vec<u8>| {
            self.all_selectors()
                .any(|selector| selector.channels().contains(channel))
        };
        other.all_selectors().all(|selector| {
            !selector.allows_all_channels() && selector.channels().iter().all(is_allowed)
        })
    }

    /// Formats all rules as one line, without the user's name.
    #[must_use]
    pub fn describe(&self, policy: Policy) -> Vec<u8> {
        let mut out = Vec::new();
        for flag in self.flags.names() {
            out.extend_from_slice(flag.as_bytes());
            out.push(b' ');
        }
        for password in &self.passwords {
            out.push(b'#');
            out.extend_from_slice(password.as_bytes());
            out.push(b' ');
        }
        self.root.describe(policy, &mut out);
        for selector in &self.selectors {
            out.extend_from_slice(b" (");
            selector.describe(policy, &mut out);
            out.push(b')');
        }
        out
    }

    /// Formats the user as a line of an ACL file: `user <name> <rules>`.
    #[must_use]
    pub fn line(&self, policy: Policy) -> Vec<u8> {
        [b"user ", self.name.as_slice(), b" ", &self.describe(policy)].concat()
    }
}

fn hash(digits: &[u8]) -> Result<PasswordHash, RuleError> {
    PasswordHash::from_digits(digits).ok_or(RuleError::BadHash)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::selector::Permissions;

    fn apply(rules: &[&str]) -> Result<User, RuleError> {
        let mut user = User::new(b"alice", Policy::default());
        for rule in rules {
            user.apply(rule.as_bytes(), Policy::default())?;
        }
        Ok(user)
    }

    #[test]
    fn invalid_rules_return_same_errors_as_redis() {
        use RuleError::*;
        for (rules, error) in [
            (&["+nothing"][..], Unknown),
            (&["-nothing"], Unknown),
            (&["-select|0"], Unknown),
            (&["+@nothing"], Unknown),
            (&["+config|nothing"], Unknown),
            (&["+config|get|x"], FirstArgOfSubcommand),
            (&["+select|"], Syntax),
            (&["nonsense"], Syntax),
            (&["%~a"], Syntax),
            (&["%RR~a"], Syntax),
            (&["%R"], Syntax),
            (&["%RX~a"], Syntax),
            (&["~a b"], Syntax),
            (&["&a b"], Syntax),
            (&["("], Syntax),
            (&["(nonsense)"], Syntax),
            (&["(~ab) +get)"], Syntax),
            (&["(~ab))"], Syntax),
            (&["(&* &a)"], AllChannelsAlready),
            (&["~*", "~a"], AllKeysAlready),
            (&["&*", "&a"], AllChannelsAlready),
            (&["#abc"], BadHash),
            (&["!abc"], BadHash),
            (&[">a", "<b"], NoSuchPassword),
            (&["db="], Syntax),
            (&["db=x"], Syntax),
            (&["db=1,"], Syntax),
            (&["db=0-2"], Syntax),
            (&["db=-1"], NoSuchDatabase),
            (&["db=1,2147483648"], NoSuchDatabase),
        ] {
            assert_eq!(apply(rules), Err(error), "{rules:?}");
        }
    }

    #[test]
    fn read_and_write_rules_for_same_key_pattern_are_combined() {
        let user = apply(&["%R~a", "%w~a", "%rW~b", "%W~c"]).expect("valid rules");
        let keys: Vec<_> = user.root.keys().iter().map(|key| key.allowed).collect();
        assert_eq!(
            keys,
            [Permissions::all(), Permissions::all(), Permissions::WRITE]
        );
    }

    #[test]
    fn password_rules_add_and_remove_passwords() {
        let user = apply(&["on", ">a", ">b", ">a", "<b"]).expect("valid rules");
        assert!(user.accepts(b"a") && !user.accepts(b"b"));
        assert_eq!(user.passwords.len(), 1);
        let user = apply(&["on", ">a", "nopass"]).expect("valid rules");
        assert!(user.accepts(b"anything") && user.accepts_any_password());
        let user = apply(&["on", ">a", "resetpass"]).expect("valid rules");
        assert!(!user.accepts(b"a"));
        assert!(
            !apply(&["nopass"]).expect("valid rules").accepts(b"a"),
            "a disabled user must not authenticate"
        );
    }
}
