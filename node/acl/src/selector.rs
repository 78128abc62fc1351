//! ACL selectors. A user has a root selector and may have additional ones. A request is allowed if
//! any single selector allows all of it.

use std::collections::BTreeSet;

use bitflags::bitflags;
use shoal_commands::{Attributes, Command, KeyFlags, glob_matches};
use shoal_resp::Args;

use crate::commands::{AllowedCommands, KnownCommands};
use crate::databases::Databases;
use crate::denied::{Denied, Reason};
use crate::error::RuleError;
use crate::parse::is_name;
use crate::user::Policy;

bitflags! {
    /// Flags that record whether a selector allows all keys, all channels or all databases.
    #[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
    struct AllowAll: u8 {
        const KEYS = 1;
        const CHANNELS = 1 << 1;
        const DATABASES = 1 << 2;
    }

    /// The kinds of access that a key pattern grants.
    #[derive(Clone, Copy, Debug, Eq, PartialEq)]
    pub struct Permissions: u8 {
        /// Permission to read values.
        const READ = 1;
        /// Permission to modify values.
        const WRITE = 1 << 1;
    }
}

/// A key pattern and the access that it grants.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct KeyPattern {
    /// The glob pattern.
    pub pattern: Vec<u8>,
    /// The access granted to matching keys.
    pub allowed: Permissions,
}

impl KeyPattern {
    fn describe(&self, out: &mut Vec<u8>) {
        let sigil = match (
            self.allowed.contains(Permissions::READ),
            self.allowed.contains(Permissions::WRITE),
        ) {
            (true, false) => &b"%R~"[..],
            (false, true) => b"%W~",
            // Write `%RW~*` instead of the shorter `~*`. When the rule is loaded again, `~*` would
            // set the `allkeys` flag instead of adding a key pattern.
            _ if self.pattern == b"*" => b"%RW~",
            _ => b"~",
        };
        out.extend_from_slice(sigil);
        out.extend_from_slice(&self.pattern);
    }
}

/// A set of allowed commands, with the databases, keys and channels that they may access.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Selector {
    allow_all: AllowAll,
    commands: AllowedCommands,
    keys: Vec<KeyPattern>,
    channels: Vec<Vec<u8>>,
    databases: BTreeSet<usize>,
}

impl Selector {
    /// Creates a selector that allows no commands and no keys. `open_channels` determines whether
    /// it allows all channels or none.
    ///
    /// The selector allows all databases. ACL rules without `db=` therefore keep the meaning that
    /// they have in servers without database permissions.
    pub(crate) fn new(open_channels: bool) -> Self {
        let mut allow_all = AllowAll::DATABASES;
        allow_all.set(AllowAll::CHANNELS, open_channels);
        Self {
            allow_all,
            commands: AllowedCommands::new(false),
            keys: Vec::new(),
            channels: Vec::new(),
            databases: BTreeSet::new(),
        }
    }

    /// Returns the key patterns, which are irrelevant if all keys are allowed.
    #[must_use]
    pub fn keys(&self) -> &[KeyPattern] {
        &self.keys
    }

    /// Returns the channel patterns, which are irrelevant if all channels are allowed.
    #[must_use]
    pub fn channels(&self) -> &[Vec<u8>] {
        &self.channels
    }

    /// Returns whether every channel is allowed.
    #[must_use]
    pub const fn allows_all_channels(&self) -> bool {
        self.allow_all.contains(AllowAll::CHANNELS)
    }

    /// Returns whether every database is allowed.
    #[must_use]
    pub const fn allows_all_databases(&self) -> bool {
        self.allow_all.contains(AllowAll::DATABASES)
    }

    pub(crate) fn allows_database(&self, db: usize) -> bool {
        self.allows_all_databases() || self.databases.contains(&db)
    }

    pub(crate) const fn is_unrestricted(&self) -> bool {
        self.commands.allows_all() && self.allow_all.is_all()
    }

    /// Parses the rules between the parentheses of a selector.
    pub(crate) fn parse(
        rules: &[u8],
        policy: Policy,
        known: &KnownCommands,
    ) -> Result<Self, RuleError> {
        let mut selector = Self::new(policy.open_channels);
        let rules = rules.split(|byte| matches!(byte, b' ' | b'\t'..=b'\r'));
        for rule in rules.filter(|rule| !rule.is_empty()) {
            // Reject a rule that ends with `)`. When a saved ACL file is loaded, that parenthesis
            // would be taken for the end of the selector.
            if rule.ends_with(b")") {
                return Err(RuleError::Syntax);
            }
            selector.apply(rule, known)?;
        }
        Ok(selector)
    }

    pub(crate) fn apply(&mut self, rule: &[u8], known: &KnownCommands) -> Result<(), RuleError> {
        match rule.to_ascii_lowercase().as_slice() {
            b"allkeys" | b"~*" => self.set_allow_all(AllowAll::KEYS, true),
            b"resetkeys" => self.set_allow_all(AllowAll::KEYS, false),
            b"allchannels" | b"&*" => self.set_allow_all(AllowAll::CHANNELS, true),
            b"resetchannels" => self.set_allow_all(AllowAll::CHANNELS, false),
            b"alldbs" => self.set_allow_all(AllowAll::DATABASES, true),
            b"resetdbs" => self.set_allow_all(AllowAll::DATABASES, false),
            b"allcommands" | b"+@all" => self.commands = AllowedCommands::new(true),
            b"nocommands" | b"-@all" => self.commands = AllowedCommands::new(false),
            _ => return self.apply_item(rule, known),
        }
        Ok(())
    }

    fn apply_item(&mut self, rule: &[u8], known: &KnownCommands) -> Result<(), RuleError> {
        match rule {
            [b'd' | b'D', b'b' | b'B', b'=', numbers @ ..] => self.set_databases(numbers),
            [b'~', pattern @ ..] => self.add_keys(pattern, Permissions::all()),
            [b'%', rest @ ..] => {
                let (allowed, pattern) = permissions(rest)?;
                self.add_keys(pattern, allowed)
            }
            [b'&', pattern @ ..] => self.add_channels(pattern),
            [b'+', name @ ..] => self.commands.apply(name, true, known),
            [b'-', name @ ..] => self.commands.apply(name, false, known),
            _ => Err(RuleError::Syntax),
        }
    }

    fn set_allow_all(&mut self, resource: AllowAll, on: bool) {
        self.allow_all.set(resource, on);
        if resource.contains(AllowAll::KEYS) {
            self.keys.clear();
        } else if resource.contains(AllowAll::CHANNELS) {
            self.channels.clear();
        } else {
            self.databases.clear();
        }
    }

    /// Replaces the allowed databases with the list from a rule such as `db=0,2`.
    fn set_databases(&mut self, numbers: &[u8]) -> Result<(), RuleError> {
        let numbers = numbers.split(|byte| *byte == b',');
        let databases: Result<BTreeSet<usize>, RuleError> = numbers.map(database).collect();
        self.databases = databases?;
        self.allow_all.remove(AllowAll::DATABASES);
        Ok(())
    }

    fn add_keys(&mut self, pattern: &[u8], allowed: Permissions) -> Result<(), RuleError> {
        if self.allow_all.contains(AllowAll::KEYS) {
            return Err(RuleError::AllKeysAlready);
        }
        if !is_name(pattern) {
            return Err(RuleError::Syntax);
        }
        match self.keys.iter_mut().find(|known| known.pattern == pattern) {
            Some(known) => known.allowed |= allowed,
            None => self.keys.push(KeyPattern {
                pattern: pattern.to_vec(),
                allowed,
            }),
        }
        Ok(())
    }

    fn add_channels(&mut self, pattern: &[u8]) -> Result<(), RuleError> {
        if self.allows_all_channels() {
            return Err(RuleError::AllChannelsAlready);
        }
        if !is_name(pattern) {
            return Err(RuleError::Syntax);
        }
        if !self.channels.iter().any(|known| known == pattern) {
            self.channels.push(pattern.to_vec());
        }
        Ok(())
    }

    /// Checks a request against this selector. `number` is the index of `spec` in the command
    /// table.
    ///
    /// # Errors
    /// Returns the first denial. As in Valkey 9, the order of the checks is databases, command,
    /// keys and channels.
    pub(crate) fn check(
        &self,
        databases: Databases,
        spec: &Command<impl Sized>,
        number: usize,
        args: Args<'_>,
    ) -> Result<(), Denied> {
        let attributes = Attributes::of(number);
        if !self.allows_all_databases()
            && let Some(index) = databases.first_denied(spec, attributes, args, &self.databases)
        {
            return Err(Denied {
                reason: Reason::Database,
                index,
            });
        }
        if !self.commands.allows(spec, number, args) {
            return Err(Denied {
                reason: Reason::Command,
                index: 0,
            });
        }
        if !self.allow_all.contains(AllowAll::KEYS) && !spec.key_specs.is_empty() {
            self.check_keys(spec, args)?;
        }
        if !self.allow_all.contains(AllowAll::CHANNELS) {
            self.check_channels(attributes, args)?;
        }
        Ok(())
    }

    pub(crate) fn allows_extra_command(&self, spec: &Command<impl Sized>) -> bool {
        self.commands.allows_extra(spec)
    }

    fn check_keys(&self, spec: &Command<impl Sized>, args: Args<'_>) -> Result<(), Denied> {
        for found in spec.keys(args) {
            let flags = spec.flags_of(&found, args);
            if !flags.contains(KeyFlags::NOT_KEY)
                && !self.allows_key(found.key, required_permissions(flags))
            {
                return Err(Denied {
                    reason: Reason::Key,
                    index: found.index,
                });
            }
        }
        Ok(())
    }

    fn allows_key(&self, key: &[u8], required: Permissions) -> bool {
        self.keys
            .iter()
            .any(|known| known.allowed.contains(required) && glob_matches(&known.pattern, key))
    }

    pub(crate) fn reads_all_keys(&self) -> bool {
        let reads_all =
            |known: &KeyPattern| known.allowed.contains(Permissions::READ) && known.pattern == b"*";
        self.allow_all.contains(AllowAll::KEYS) || self.keys.iter().any(reads_all)
    }

    fn check_channels(&self, attributes: Attributes, args: Args<'_>) -> Result<(), Denied> {
        let is_pattern = attributes.contains(Attributes::SUBSCRIBES_PATTERNS);
        let last = if attributes.contains(Attributes::PUBLISHES) {
            1
        } else if is_pattern || attributes.contains(Attributes::SUBSCRIBES_CHANNELS) {
            args.len().saturating_sub(1)
        } else {
            // Only publishing and subscribing need a channel permission. All other commands,
            // including `UNSUBSCRIBE`, pass this check.
            return Ok(());
        };
        for index in 1..=last {
            let channel = args.get(index).unwrap_or_default();
            if !self.allows_channel(channel, is_pattern) {
                return Err(Denied {
                    reason: Reason::Channel,
                    index,
                });
            }
        }
        Ok(())
    }

    /// Returns whether this selector allows a channel or, if `is_pattern` is set, a `PSUBSCRIBE`
    /// pattern. A pattern must be identical to one of the allowed patterns, because the channels
    /// that it will match are not known in advance.
    pub(crate) fn allows_channel(&self, channel: &[u8], is_pattern: bool) -> bool {
        let matches = |known: &Vec<u8>| {
            if is_pattern {
                known == channel
            } else {
                glob_matches(known, channel)
            }
        };
        self.allows_all_channels() || self.channels.iter().any(matches)
    }

    /// Formats the command rules, as in `-@all +get`.
    #[must_use]
    pub fn describe_commands(&self, policy: Policy) -> Vec<u8> {
        self.commands.describe(policy)
    }

    /// Formats the key patterns, as in `~* %R~b`.
    #[must_use]
    pub fn describe_keys(&self) -> Vec<u8> {
        if self.allow_all.contains(AllowAll::KEYS) {
            return b"~*".to_vec();
        }
        let mut out = Vec::new();
        for (index, key) in self.keys.iter().enumerate() {
            if index > 0 {
                out.push(b' ');
            }
            key.describe(&mut out);
        }
        out
    }

    /// Formats the channel patterns, as in `&a &b`.
    #[must_use]
    pub fn describe_channels(&self) -> Vec<u8> {
        if self.allows_all_channels() {
            return b"&*".to_vec();
        }
        let mut out = Vec::new();
        for (index, channel) in self.channels.iter().enumerate() {
            out.extend_from_slice(if index > 0 { b" &" } else { b"&" });
            out.extend_from_slice(channel);
        }
        out
    }

    /// Formats the allowed databases, as in `db=0,2`. The result is empty if none is allowed.
    #[must_use]
    pub fn describe_databases(&self) -> Vec<u8> {
        if self.allows_all_databases() {
            return b"alldbs".to_vec();
        }
        let numbers: Vec<String> = self.databases.iter().map(usize::to_string).collect();
        if numbers.is_empty() {
            Vec::new()
        } else {
            format!("db={}", numbers.join(",")).into_bytes()
        }
    }

    /// Appends all rules to `out`, in a form that parses back to the same selector.
    pub(crate) fn describe(&self, policy: Policy, out: &mut Vec<u8>) {
        let keys = self.describe_keys();
        if !keys.is_empty() {
            out.extend_from_slice(&keys);
            out.push(b' ');
        }
        if !self.allows_all_channels() {
            out.extend_from_slice(b"resetchannels ");
        }
        let channels = self.describe_channels();
        if !channels.is_empty() {
            out.extend_from_slice(&channels);
            out.push(b' ');
        }
        // Omit the default rule `alldbs`, because a server without database permissions could not
        // load it. Write database rules only if databases are restricted.
        if !self.allows_all_databases() {
            if self.databases.is_empty() {
                out.extend_from_slice(b"resetdbs");
            } else {
                out.extend(self.describe_databases());
            }
            out.push(b' ');
        }
        out.extend_from_slice(&self.describe_commands(policy));
    }
}

/// Parses a database index. It is not checked against this server's number of databases.
fn database(text: &[u8]) -> Result<usize, RuleError> {
    let digits = text.strip_prefix(b"-").or(text.strip_prefix(b"+"));
    let digits = digits.unwrap_or(text);
    if digits.is_empty() || !digits.iter().all(u8::is_ascii_digit) {
        return Err(RuleError::Syntax);
    }
    let number = core::str::from_utf8(text).ok();
    let number = number.and_then(|text| text.parse::<i32>().ok());
    let number = number.and_then(|number| usize::try_from(number).ok());
    number.ok_or(RuleError::NoSuchDatabase)
}

/// Parses a key rule such as `%RW~pattern`, given without its `%`, into permissions and a pattern.
fn permissions(rest: &[u8]) -> Result<(Permissions, &[u8]), RuleError> {
    let tilde = rest.iter().position(|&byte| byte == b'~');
    let (letters, pattern) = rest.split_at(tilde.ok_or(RuleError::Syntax)?);
    let mut allowed = Permissions::empty();
    for letter in letters {
        let permission = match letter.to_ascii_uppercase() {
            b'R' => Permissions::READ,
            b'W' => Permissions::WRITE,
            _ => return Err(RuleError::Syntax),
        };
        if allowed.contains(permission) {
            return Err(RuleError::Syntax);
        }
        allowed |= permission;
    }
    if allowed.is_empty() {
        return Err(RuleError::Syntax);
    }
    Ok((allowed, &pattern[1..]))
}

/// Returns the permissions required to access a key with the given flags.
fn required_permissions(flags: KeyFlags) -> Permissions {
    let changes = KeyFlags::INSERT | KeyFlags::DELETE | KeyFlags::UPDATE;
    let mut required = Permissions::empty();
    required.set(Permissions::READ, flags.contains(KeyFlags::ACCESS));
    required.set(Permissions::WRITE, flags.intersects(changes));
    required
}
