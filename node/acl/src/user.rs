//! A user: passwords, whether they open anything, and selectors.

use bitflags::bitflags;

use shoal_commands::Command;
use shoal_resp::Args;

use crate::databases::Databases;
use crate::denied::Denied;
use crate::error::RuleError;
use crate::password::PasswordHash;
use crate::selector::Selector;

/// What the configuration says about users.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct Policy {
    /// `acl-pubsub-default allchannels`: who is new may use every channel.
    pub open_channels: bool,
    /// Texts and descriptions as 7.0 gives them.
    pub as_7_0: bool,
}

bitflags! {
    /// What is said of a user in one word each.
    #[derive(Clone, Copy, Debug, Eq, PartialEq)]
    pub struct UserFlags: u8 {
        /// May authenticate.
        const ON = 1;
        /// May not.
        const OFF = 1 << 1;
        /// Any password will do.
        const NOPASS = 1 << 2;
        /// What RESTORE gets from this user is believed.
        const SKIP_SANITIZE = 1 << 3;
        /// It is looked at.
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

    /// The words of the set flags, in the order in which they are shown.
    pub fn names(self) -> impl Iterator<Item = &'static str> + Clone {
        let set = Self::NAMES
            .iter()
            .filter(move |(flag, _)| self.contains(*flag));
        set.map(|(_, name)| *name)
    }
}

/// A user, with what they may do. Never changes: `Users::set` makes another one.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct User {
    name: Vec<u8>,
    flags: UserFlags,
    passwords: Vec<PasswordHash>,
    /// Its own rules.
    root: Selector,
    /// Further ones.
    selectors: Vec<Selector>,
    unrestricted: bool,
}

impl User {
    /// A new user, who may do nothing.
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
        }
    }

    /// The user `default` of a server without a configuration: may do everything, without a password.
    #[must_use]
    pub fn default_user(policy: Policy) -> Self {
        let mut user = Self::new(b"default", policy);
        for rule in [&b"+@all"[..], b"~*", b"&*", b"on", b"nopass"] {
            let applied = user.apply(rule, policy);
            debug_assert!(applied.is_ok());
        }
        user.settle();
        user
    }

    /// The name.
    #[must_use]
    pub fn name(&self) -> &[u8] {
        &self.name
    }

    /// The flags.
    #[must_use]
    pub const fn flags(&self) -> UserFlags {
        self.flags
    }

    /// The hashes of the passwords.
    #[must_use]
    pub fn passwords(&self) -> &[PasswordHash] {
        &self.passwords
    }

    /// The rules of its own.
    #[must_use]
    pub const fn root(&self) -> &Selector {
        &self.root
    }

    /// The selectors besides.
    #[must_use]
    pub fn selectors(&self) -> &[Selector] {
        &self.selectors
    }

    /// Everything that may allow a request.
    pub(crate) fn all_selectors(&self) -> impl Iterator<Item = &Selector> {
        core::iter::once(&self.root).chain(&self.selectors)
    }

    /// Whether nothing at all needs to be checked: all commands, all keys, all channels.
    #[must_use]
    pub const fn is_unrestricted(&self) -> bool {
        self.unrestricted
    }

    /// Whether a connection is this user's without saying so.
    #[must_use]
    pub const fn is_open(&self) -> bool {
        self.flags.contains(UserFlags::NOPASS) && !self.flags.contains(UserFlags::OFF)
    }

    /// Whether this password opens the user.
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

    /// Works out what is asked often. To be called after the last rule.
    pub(crate) fn settle(&mut self) {
        let unrestricted = self.all_selectors().any(Selector::is_unrestricted);
        self.unrestricted = unrestricted;
    }

    /// Applies one rule. After an error the user may be half changed: it is to be thrown away.
    ///
    /// # Errors
    /// What is wrong with the rule.
    pub(crate) fn apply(&mut self, rule: &[u8], policy: Policy) -> Result<(), RuleError> {
        match rule {
            [] => Ok(()),
            [b'>', password @ ..] => self.add_password(PasswordHash::of(password)),
            [b'#', digits @ ..] => self.add_password(hash(digits)?),
            [b'<', password @ ..] => self.remove_password(&PasswordHash::of(password)),
            [b'!', digits @ ..] => self.remove_password(&hash(digits)?),
            [b'(', rules @ .., b')'] => {
                self.selectors.push(Selector::parse(rules, policy)?);
                Ok(())
            }
            word => self.apply_word(&word.to_ascii_lowercase(), word, policy),
        }
    }

    /// `word` is `rule` in small letters.
    fn apply_word(&mut self, word: &[u8], rule: &[u8], policy: Policy) -> Result<(), RuleError> {
        match word {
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
            _ => return self.root.apply(rule),
        }
        Ok(())
    }

    fn switch(&mut self, on: UserFlags, off: UserFlags) {
        self.flags = (self.flags | on) - off;
    }

    /// As it was made, or nearly: that its payloads are sanitised is said from here on, in 7.0 too.
    fn reset(&mut self, policy: Policy) {
        let name = core::mem::take(&mut self.name);
        *self = Self::new(&name, policy);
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

    /// Whether this user may make this request where there is only one database.
    ///
    /// # Errors
    /// As [`User::check_in`].
    #[inline]
    pub fn check(&self, spec: &Command<impl Sized>, args: Args<'_>) -> Result<(), Denied> {
        self.check_in(Databases::default(), spec, args)
    }

    /// Whether this user may make this request.
    ///
    /// # Errors
    /// What is denied. If several selectors deny different things, the last argument that one of them stumbles over:
    /// that one came furthest.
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
        let Err(mut worst) = check(&self.root) else {
            return Ok(());
        };
        for selector in &self.selectors {
            match check(selector) {
                Ok(()) => return Ok(()),
                Err(denied) => worst = worst.max(denied),
            }
        }
        Err(worst)
    }

    /// Whether this user may make this request and read every key besides: what SORT needs for its patterns.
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

    /// Whether this user may listen to a channel, or to a pattern of them.
    #[must_use]
    pub fn may_hear(&self, channel: &[u8], is_pattern: bool) -> bool {
        self.all_selectors()
            .any(|selector| selector.allows_channel(channel, is_pattern))
    }

    /// Whether everything that the other user may listen to is open to this one too, as far as the rules show it
    /// without looking at a channel.
    #[must_use]
    pub fn hears_all_of(&self, other: &Self) -> bool {
        if self.all_selectors().any(Selector::allows_all_channels) {
            return true;
        }
        let mine = |channel: &Vec<u8>| {
            self.all_selectors()
                .any(|selector| selector.channels().contains(channel))
        };
        other
            .all_selectors()
            .all(|selector| !selector.allows_all_channels() && selector.channels().iter().all(mine))
    }

    /// All rules in one line, without the name.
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

    /// `user name rules`: a line of a file.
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
    fn what_is_wrong_with_a_rule_is_said_as_redis_says_it() {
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
    fn permissions_of_one_pattern_add_up() {
        let user = apply(&["%R~a", "%w~a", "%rW~b", "%W~c"]).expect("sound");
        let keys: Vec<_> = user.root.keys().iter().map(|key| key.allowed).collect();
        assert_eq!(
            keys,
            [Permissions::all(), Permissions::all(), Permissions::WRITE]
        );
    }

    #[test]
    fn passwords_come_and_go() {
        let user = apply(&["on", ">a", ">b", ">a", "<b"]).expect("sound");
        assert!(user.accepts(b"a") && !user.accepts(b"b"));
        assert_eq!(user.passwords.len(), 1);
        let user = apply(&["on", ">a", "nopass"]).expect("sound");
        assert!(user.accepts(b"anything") && user.is_open());
        let user = apply(&["on", ">a", "resetpass"]).expect("sound");
        assert!(!user.accepts(b"a"));
        assert!(
            !apply(&["nopass"]).expect("sound").accepts(b"a"),
            "switched off"
        );
    }
}
