//! A selector: a set of commands with the databases, keys and channels that they may be used on. A user has one of its own and
//! may have more of them; a request is allowed if one of them allows all of it.

use std::collections::BTreeSet;

use bitflags::bitflags;
use shoal_commands::{Attributes, Command, KeyFlags, glob_matches};
use shoal_resp::Args;

use crate::commands::AllowedCommands;
use crate::databases::Databases;
use crate::denied::{Denied, Reason};
use crate::error::RuleError;
use crate::parse::is_name;
use crate::user::Policy;

bitflags! {
    /// What a selector allows without a list.
    #[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
    struct Everything: u8 {
        const KEYS = 1;
        const CHANNELS = 1 << 1;
        const DATABASES = 1 << 2;
    }

    /// What may be done to the keys of a pattern.
    #[derive(Clone, Copy, Debug, Eq, PartialEq)]
    pub struct Permissions: u8 {
        /// Reading what they hold.
        const READ = 1;
        /// Changing what they hold.
        const WRITE = 1 << 1;
    }
}

/// Keys that may be used.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct KeyPattern {
    /// Which.
    pub pattern: Vec<u8>,
    /// For what.
    pub allowed: Permissions,
}

impl KeyPattern {
    /// `~pattern`, `%R~pattern`, `%W~pattern`
    fn describe(&self, out: &mut Vec<u8>) {
        let sigil = match (
            self.allowed.contains(Permissions::READ),
            self.allowed.contains(Permissions::WRITE),
        ) {
            (true, false) => &b"%R~"[..],
            (false, true) => b"%W~",
            // Without a list, that would be every key there is: `allkeys`.
            _ if self.pattern == b"*" => b"%RW~",
            _ => b"~",
        };
        out.extend_from_slice(sigil);
        out.extend_from_slice(&self.pattern);
    }
}

/// Commands, and the databases, keys and channels that they may be used on.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Selector {
    everything: Everything,
    commands: AllowedCommands,
    keys: Vec<KeyPattern>,
    channels: Vec<Vec<u8>>,
    databases: BTreeSet<usize>,
}

impl Selector {
    /// Allows nothing, unless channels are open to every user. Rules of old know no databases: all of them are allowed.
    pub(crate) fn new(open_channels: bool) -> Self {
        let mut everything = Everything::DATABASES;
        everything.set(Everything::CHANNELS, open_channels);
        Self {
            everything,
            commands: AllowedCommands::new(false),
            keys: Vec::new(),
            channels: Vec::new(),
            databases: BTreeSet::new(),
        }
    }

    /// The patterns of keys; of no meaning if all keys are allowed.
    #[must_use]
    pub fn keys(&self) -> &[KeyPattern] {
        &self.keys
    }

    /// The patterns of channels; of no meaning if all channels are allowed.
    #[must_use]
    pub fn channels(&self) -> &[Vec<u8>] {
        &self.channels
    }

    /// Whether every channel is allowed.
    #[must_use]
    pub const fn allows_all_channels(&self) -> bool {
        self.everything.contains(Everything::CHANNELS)
    }

    /// Whether every database is allowed.
    #[must_use]
    pub const fn allows_all_databases(&self) -> bool {
        self.everything.contains(Everything::DATABASES)
    }

    /// Whether everything is allowed.
    pub(crate) const fn is_unrestricted(&self) -> bool {
        self.commands.are_all() && self.everything.is_all()
    }

    /// What stands between parentheses.
    pub(crate) fn parse(rules: &[u8], policy: Policy) -> Result<Self, RuleError> {
        let mut selector = Self::new(policy.open_channels);
        let rules = rules.split(|byte| matches!(byte, b' ' | b'\t'..=b'\r'));
        for rule in rules.filter(|rule| !rule.is_empty()) {
            // Read back from a file, the selector would end here.
            if rule.ends_with(b")") {
                return Err(RuleError::Syntax);
            }
            selector.apply(rule)?;
        }
        Ok(selector)
    }

    /// Applies a rule about commands, databases, keys or channels.
    pub(crate) fn apply(&mut self, rule: &[u8]) -> Result<(), RuleError> {
        match rule.to_ascii_lowercase().as_slice() {
            b"allkeys" | b"~*" => self.set_everything(Everything::KEYS, true),
            b"resetkeys" => self.set_everything(Everything::KEYS, false),
            b"allchannels" | b"&*" => self.set_everything(Everything::CHANNELS, true),
            b"resetchannels" => self.set_everything(Everything::CHANNELS, false),
            b"alldbs" => self.set_everything(Everything::DATABASES, true),
            b"resetdbs" => self.set_everything(Everything::DATABASES, false),
            b"allcommands" | b"+@all" => self.commands = AllowedCommands::new(true),
            b"nocommands" | b"-@all" => self.commands = AllowedCommands::new(false),
            _ => return self.apply_item(rule),
        }
        Ok(())
    }

    fn apply_item(&mut self, rule: &[u8]) -> Result<(), RuleError> {
        match rule {
            [b'd' | b'D', b'b' | b'B', b'=', numbers @ ..] => self.set_databases(numbers),
            [b'~', pattern @ ..] => self.add_keys(pattern, Permissions::all()),
            [b'%', rest @ ..] => {
                let (allowed, pattern) = permissions(rest)?;
                self.add_keys(pattern, allowed)
            }
            [b'&', pattern @ ..] => self.add_channels(pattern),
            [b'+', name @ ..] => self.commands.apply(name, true),
            [b'-', name @ ..] => self.commands.apply(name, false),
            _ => Err(RuleError::Syntax),
        }
    }

    fn set_everything(&mut self, what: Everything, on: bool) {
        self.everything.set(what, on);
        if what.contains(Everything::KEYS) {
            self.keys.clear();
        } else if what.contains(Everything::CHANNELS) {
            self.channels.clear();
        } else {
            self.databases.clear();
        }
    }

    /// `db=0,2`: these, and no longer those that were named before.
    fn set_databases(&mut self, numbers: &[u8]) -> Result<(), RuleError> {
        let numbers = numbers.split(|byte| *byte == b',');
        let databases: Result<BTreeSet<usize>, RuleError> = numbers.map(database).collect();
        self.databases = databases?;
        self.everything.remove(Everything::DATABASES);
        Ok(())
    }

    fn add_keys(&mut self, pattern: &[u8], allowed: Permissions) -> Result<(), RuleError> {
        if self.everything.contains(Everything::KEYS) {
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

    /// Whether it allows a request; `number` is that of its command.
    ///
    /// # Errors
    /// What it does not allow. Databases come first, as in Valkey 9, and of several refusals this one counts least.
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
        if !self.commands.allow(spec, number, args) {
            return Err(Denied {
                reason: Reason::Command,
                index: 0,
            });
        }
        if !self.everything.contains(Everything::KEYS) && !spec.key_specs.is_empty() {
            self.check_keys(spec, args)?;
        }
        if !self.everything.contains(Everything::CHANNELS) {
            self.check_channels(attributes, args)?;
        }
        Ok(())
    }

    fn check_keys(&self, spec: &Command<impl Sized>, args: Args<'_>) -> Result<(), Denied> {
        for found in spec.keys(args) {
            let flags = spec.flags_of(&found, args);
            if !flags.contains(KeyFlags::NOT_KEY) && !self.allows_key(found.key, needed(flags)) {
                return Err(Denied {
                    reason: Reason::Key,
                    index: found.index,
                });
            }
        }
        Ok(())
    }

    fn allows_key(&self, key: &[u8], needed: Permissions) -> bool {
        self.keys
            .iter()
            .any(|known| known.allowed.contains(needed) && glob_matches(&known.pattern, key))
    }

    /// Whether every key may be read.
    pub(crate) fn reads_all_keys(&self) -> bool {
        let all_of_them =
            |known: &KeyPattern| known.allowed.contains(Permissions::READ) && known.pattern == b"*";
        self.everything.contains(Everything::KEYS) || self.keys.iter().any(all_of_them)
    }

    fn check_channels(&self, attributes: Attributes, args: Args<'_>) -> Result<(), Denied> {
        let is_pattern = attributes.contains(Attributes::SUBSCRIBES_PATTERNS);
        let last = if attributes.contains(Attributes::PUBLISHES) {
            1
        } else if is_pattern || attributes.contains(Attributes::SUBSCRIBES_CHANNELS) {
            args.len().saturating_sub(1)
        } else {
            // Unsubscribing is always allowed.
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

    /// A pattern is allowed only word by word: it cannot be known which channels it will meet.
    pub(crate) fn allows_channel(&self, channel: &[u8], is_pattern: bool) -> bool {
        let fits = |known: &Vec<u8>| match is_pattern {
            true => known == channel,
            false => glob_matches(known, channel),
        };
        self.allows_all_channels() || self.channels.iter().any(fits)
    }

    /// `-@all +get`: the rules about commands.
    #[must_use]
    pub fn describe_commands(&self, policy: Policy) -> Vec<u8> {
        self.commands.describe(policy)
    }

    /// `~* %R~b`: the patterns of keys.
    #[must_use]
    pub fn describe_keys(&self) -> Vec<u8> {
        if self.everything.contains(Everything::KEYS) {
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

    /// `&a &b`: the patterns of channels.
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

    /// `db=0,2`: the databases; nothing if there are none.
    #[must_use]
    pub fn describe_databases(&self) -> Vec<u8> {
        if self.allows_all_databases() {
            return b"alldbs".to_vec();
        }
        let numbers: Vec<String> = self.databases.iter().map(usize::to_string).collect();
        match numbers.is_empty() {
            true => Vec::new(),
            false => format!("db={}", numbers.join(",")).into_bytes(),
        }
    }

    /// All of it, as it can be read back.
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
        // Rules of all databases look as they always did: older servers read them, too.
        if !self.allows_all_databases() {
            match self.databases.is_empty() {
                true => out.extend_from_slice(b"resetdbs"),
                false => out.extend(self.describe_databases()),
            }
            out.push(b' ');
        }
        out.extend_from_slice(&self.describe_commands(policy));
    }
}

/// The number of a database. Which ones there are is for each server to say.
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

/// The permissions before a `~`, and the pattern behind it.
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

/// What must be allowed for a key that this is done to.
fn needed(flags: KeyFlags) -> Permissions {
    let changes = KeyFlags::INSERT | KeyFlags::DELETE | KeyFlags::UPDATE;
    let mut needed = Permissions::empty();
    needed.set(Permissions::READ, flags.contains(KeyFlags::ACCESS));
    needed.set(Permissions::WRITE, flags.intersects(changes));
    needed
}
