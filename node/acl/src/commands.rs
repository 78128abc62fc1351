//! The commands that an ACL selector allows, as set by rules such as `+get` and `-@dangerous`.

use std::collections::{BTreeMap, BTreeSet};

use shoal_commands::{AclCategories, COMMAND_COUNT, Catalog, Command, CommandFlags, Group};
use shoal_resp::Args;

use crate::error::RuleError;
use crate::parse::is_name;
use crate::user::Policy;

/// The commands that rules may refer to.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(crate) struct KnownCommands {
    pub(crate) catalog: Catalog,
    /// The names of commands and subcommands that the catalog lacks. See
    /// [`Users::with_extra_commands`](crate::Users::with_extra_commands).
    pub(crate) extra: &'static [&'static str],
}

/// The commands that a selector allows, and the rules that produced that set.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct AllowedCommands {
    /// Whether every command is allowed, which makes further checks unnecessary.
    all: bool,
    /// Whether the rules start from `+@all` rather than `-@all`. After `+@all`, commands that a
    /// later server version adds are allowed by default.
    starts_with_all: bool,
    allowed_commands: CommandSet,
    /// The commands of extensions whose permission is the opposite of `starts_with_all`.
    exceptions: BTreeSet<&'static str>,
    /// Exceptions that allow a denied command if it has a specific first argument, as in the rule
    /// `+select|0`. Maps the command's name to its allowed first arguments.
    first_args: BTreeMap<&'static str, BTreeSet<Vec<u8>>>,
    rules: Vec<CommandRule>,
    /// The catalog against which `rules` were applied, or `None` before the first rule.
    catalog: Option<Catalog>,
}

/// A set of commands, with one bit for each command and subcommand in the command table.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
struct CommandSet([u64; COMMAND_COUNT.div_ceil(64)]);

impl CommandSet {
    const NONE: Self = Self([0; COMMAND_COUNT.div_ceil(64)]);
    const ALL: Self = Self([u64::MAX; COMMAND_COUNT.div_ceil(64)]);

    fn contains(&self, number: usize) -> bool {
        let word = self.0.get(number / 64);
        word.is_some_and(|word| word >> (number % 64) & 1 == 1)
    }

    fn set(&mut self, number: usize, allowed: bool) {
        if let Some(word) = self.0.get_mut(number / 64) {
            let bit = 1 << (number % 64);
            *word = if allowed { *word | bit } else { *word & !bit };
        }
    }
}

/// A command rule, kept in order of application so that `ACL LIST` can show it.
#[derive(Clone, Debug, Eq, PartialEq)]
struct CommandRule {
    allow: bool,
    /// The lowercase name: `get`, `config|set` or `@hash`.
    name: Vec<u8>,
}

impl CommandRule {
    fn text(&self) -> Vec<u8> {
        let sign = if self.allow { b'+' } else { b'-' };
        [&[sign], self.name.as_slice()].concat()
    }
}

impl AllowedCommands {
    /// Creates a set that allows all commands (`+@all`) or none (`-@all`).
    pub(crate) const fn new(all: bool) -> Self {
        Self {
            all,
            starts_with_all: all,
            allowed_commands: if all {
                CommandSet::ALL
            } else {
                CommandSet::NONE
            },
            exceptions: BTreeSet::new(),
            first_args: BTreeMap::new(),
            rules: Vec::new(),
            catalog: None,
        }
    }

    pub(crate) const fn allows_all(&self) -> bool {
        self.all
    }

    /// Returns whether the command of a request is allowed. `number` is the index of `spec` in the
    /// command table.
    pub(crate) fn allows(&self, spec: &Command<impl Sized>, number: usize, args: Args<'_>) -> bool {
        self.all
            || spec.flags.contains(CommandFlags::NO_AUTH)
            || match spec.group {
                Group::Module => self.starts_with_all != self.exceptions.contains(spec.name),
                _ => self.allowed_commands.contains(number),
            }
            || self.allows_first_arg(spec.name, args)
    }

    /// Returns whether a rule such as `+select|0` allows the command with the request's first
    /// argument. Only commands without subcommands can have such rules.
    fn allows_first_arg(&self, name: &str, args: Args<'_>) -> bool {
        let Some((allowed, arg)) = self.first_args.get(name).zip(args.get(1)) else {
            return false;
        };
        allowed.iter().any(|known| known.eq_ignore_ascii_case(arg))
    }

    /// Returns whether a command outside the command table is allowed. The last rule that names
    /// the command, its container or one of its categories decides.
    pub(crate) fn allows_extra(&self, spec: &Command<impl Sized>) -> bool {
        let container = spec.name.split('|').next().unwrap_or_default();
        let covers = |rule: &&CommandRule| match rule.name.as_slice() {
            [b'@', category @ ..] => AclCategories::from_text(category)
                .is_some_and(|it| spec.categories().intersects(it)),
            name => name == spec.name.as_bytes() || name == container.as_bytes(),
        };
        let last = self.rules.iter().rfind(covers);
        last.map_or(self.starts_with_all, |rule| rule.allow)
    }

    /// Applies `+name` or `-name`, where `name` is a command, a subcommand, a command with its
    /// first argument, or a category.
    ///
    /// # Errors
    /// Fails if the name is unknown or malformed.
    pub(crate) fn apply(
        &mut self,
        name: &[u8],
        allow: bool,
        known: &KnownCommands,
    ) -> Result<(), RuleError> {
        let KnownCommands { catalog, extra } = known;
        match name {
            name if extra
                .iter()
                .any(|it| it.as_bytes().eq_ignore_ascii_case(name)) => {}
            [b'@', category @ ..] => self.set_category(category, allow, catalog)?,
            name if allow => self.add(name, catalog)?,
            name => self.set(command(name, catalog)?, false),
        }
        self.catalog = Some(catalog.clone());
        self.record_rule(name, allow);
        Ok(())
    }

    /// Allows a command (`get`), a subcommand (`config|get`) or a first argument (`select|0`).
    fn add(&mut self, name: &[u8], catalog: &Catalog) -> Result<(), RuleError> {
        let Some(bar) = name.iter().rposition(|&byte| byte == b'|') else {
            self.set(command(name, catalog)?, true);
            return Ok(());
        };
        let (before, first_arg) = (&name[..bar], &name[bar + 1..]);
        let spec = command(before, catalog)?;
        if spec.name.contains('|') {
            return Err(RuleError::FirstArgOfSubcommand);
        }
        // Reject whitespace in the first argument. A saved rule that contains a space would be read
        // back from the ACL file as two rules.
        if first_arg.is_empty() || !is_name(first_arg) {
            return Err(RuleError::Syntax);
        }
        if spec.subcommands.is_empty() {
            let args = self.first_args.entry(spec.name).or_default();
            args.insert(first_arg.to_ascii_lowercase());
        } else {
            self.set(command(name, catalog)?, true);
        }
        Ok(())
    }

    fn set_category(
        &mut self,
        category: &[u8],
        allow: bool,
        catalog: &Catalog,
    ) -> Result<(), RuleError> {
        let Some(wanted) = AclCategories::from_text(category) else {
            let set = catalog
                .set_of_category(category)
                .ok_or(RuleError::Unknown)?;
            set.commands().iter().for_each(|spec| self.set(spec, allow));
            return Ok(());
        };
        for spec in catalog.commands() {
            if spec.categories().intersects(wanted) {
                self.set(spec, allow);
            }
            let subcommands = spec.subcommands.iter();
            for sub in subcommands.filter(|sub| sub.categories().intersects(wanted)) {
                self.set(sub, allow);
            }
        }
        Ok(())
    }

    /// Allows or denies a command together with all its subcommands.
    fn set(&mut self, spec: &Command<impl Sized>, allow: bool) {
        self.first_args.remove(spec.name);
        if spec.group != Group::Module {
            let number = spec.number();
            for number in number..=number + spec.subcommands.len() {
                self.allowed_commands.set(number, allow);
            }
        } else if allow == self.starts_with_all {
            self.exceptions.remove(spec.name);
        } else {
            self.exceptions.insert(spec.name);
        }
        // Refresh the cached `all` flag, which records whether every command is allowed.
        self.all = self.starts_with_all
            && self.exceptions.is_empty()
            && self.allowed_commands == CommandSet::ALL;
    }

    /// Appends the rule `+name` or `-name` to the rule list. Removes the earlier rules that it
    /// overrides: those for `name` itself and for its subcommands.
    fn record_rule(&mut self, name: &[u8], allow: bool) {
        let name = name.to_ascii_lowercase();
        self.rules
            .retain(|rule| match rule.name.strip_prefix(name.as_slice()) {
                Some(rest) => !matches!(rest.first(), None | Some(b'|')),
                None => true,
            });
        self.rules.push(CommandRule { allow, name });
    }

    pub(crate) fn describe(&self, policy: Policy) -> Vec<u8> {
        let mut out = if self.starts_with_all {
            b"+@all".to_vec()
        } else {
            b"-@all".to_vec()
        };
        for rule in self.displayed_rules(policy) {
            out.push(b' ');
            out.extend(rule.text());
        }
        out
    }

    /// Returns the command rules that `ACL LIST` shows.
    ///
    /// When imitating Redis 7.0 (`policy.as_7_0`), omits the rules that have no effect. Redis 7.0
    /// never shows such rules, because it derives its output from the set of allowed commands.
    fn displayed_rules(&self, policy: Policy) -> Vec<&CommandRule> {
        if !policy.as_7_0 {
            return self.rules.iter().collect();
        }
        let mut replay = Self::new(self.starts_with_all);
        let known = KnownCommands {
            catalog: self.catalog.clone().unwrap_or_default(),
            extra: &[],
        };
        let state = |it: &Self| {
            (
                it.allowed_commands,
                it.exceptions.clone(),
                it.first_args.clone(),
            )
        };
        let mut has_extra = false;
        let has_effect = |rule: &&CommandRule| {
            let before = state(&replay);
            let is_extra = replay.apply(&rule.name, rule.allow, &known).is_err();
            has_extra |= is_extra;
            // The replay does not show whether a category overrides a rule for an extra command.
            is_extra || has_extra && rule.name.starts_with(b"@") || before != state(&replay)
        };
        self.rules.iter().filter(has_effect).collect()
    }
}

fn command(name: &[u8], catalog: &Catalog) -> Result<&'static Command, RuleError> {
    catalog.find_by_full_name(name).ok_or(RuleError::Unknown)
}

#[cfg(test)]
mod tests {
    use shoal_commands::TABLE;

    use super::*;

    #[test]
    fn allowing_config_allows_config_set_until_that_subcommand_is_denied() {
        let mut allowed = AllowedCommands::new(false);
        let config = TABLE.lookup(b"config").expect("a command");
        let set = TABLE
            .find_by_full_name(b"config|set")
            .expect("a subcommand");
        allowed.set(config, true);
        assert!(allowed.allowed_commands.contains(TABLE.number_of(set)));
        allowed.set(set, false);
        assert!(allowed.allowed_commands.contains(TABLE.number_of(config)));
        assert!(!allowed.allowed_commands.contains(TABLE.number_of(set)));
        assert!(
            !allowed
                .allowed_commands
                .contains(TABLE.number_of(TABLE.lookup(b"get").expect("a command")))
        );
    }

    #[test]
    fn acl_rule_for_a_command_replaces_earlier_rules_for_that_command_and_its_subcommands() {
        let mut allowed = AllowedCommands::new(false);
        for (name, allow) in [
            ("config|get", true),
            ("Config", false),
            ("con", true),
            ("@hash", true),
            ("@HASH", false),
        ] {
            allowed.record_rule(name.as_bytes(), allow);
        }
        let left: Vec<_> = allowed
            .rules
            .iter()
            .map(|rule| (rule.allow, rule.name.as_slice()))
            .collect();
        assert_eq!(
            left,
            [(false, &b"config"[..]), (true, b"con"), (false, b"@hash")]
        );
    }
}
