//! ACL users, as `ACL LIST` describes them.

use std::collections::BTreeSet;

use shoal_resp::Frame;

use super::Checksum;
use crate::reply::acl_user;

/// An ACL user, from its line in `ACL LIST`.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(crate) struct User {
    pub(crate) login: Login,
    /// The permissions. Each server version formats the command rules in its own way.
    pub(crate) rules: Vec<String>,
}

/// The credentials that an ACL user accepts.
#[derive(Clone, Debug, Default, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) struct Login {
    pub(super) is_enabled: bool,
    pub(super) accepts_any_password: bool,
    pub(super) passwords: BTreeSet<Checksum>,
}

impl User {
    /// Parses a line such as `user app on #5e88… ~app:* +@read`, and returns the name and the user.
    pub(super) fn read(line: &Frame) -> Option<(String, Self)> {
        let ((name, rules), mut user) = (acl_user(line.as_bytes()?)?, Self::default());
        // Some servers omit `resetchannels`, with the same meaning.
        for token in rules.filter(|rule| *rule != b"resetchannels") {
            let token = &*String::from_utf8_lossy(token);
            match (token, token.strip_prefix('#')) {
                (_, Some(hash)) => drop(user.login.passwords.insert(Checksum(hash.into()))),
                ("on" | "off", _) => user.login.is_enabled = token == "on",
                ("nopass", _) => user.login.accepts_any_password = true,
                _ => user.rules.push(token.into()),
            }
        }
        // The order of key and channel patterns has no effect.
        let root_len = user.root_rules().len();
        user.rules[..root_len].sort_by_cached_key(|rule| is_pattern(rule).then(|| rule.clone()));
        let runs = (user.rules).chunk_by_mut(|a, b| names_command(a) && names_command(b));
        runs.for_each(sort_commands);
        Some((String::from_utf8_lossy(name).into(), user))
    }

    /// Returns the key and channel patterns outside selectors, which all servers format alike.
    pub(super) fn patterns(&self) -> impl Iterator<Item = &String> {
        self.root_rules().iter().filter(|rule| is_pattern(rule))
    }

    /// Returns the arguments of `ACL SETUSER` that define this user, with placeholders for its
    /// passwords.
    pub(super) fn definition(&self) -> Vec<String> {
        let state = if self.login.is_enabled { "on" } else { "off" };
        let mut rules = vec!["reset".to_owned(), state.into()];
        rules.extend(self.login.accepts_any_password.then(|| "nopass".into()));
        match self.login.passwords.len() {
            1 => rules.push(">PASSWORD".into()),
            count => rules.extend((1..=count).map(|number| format!(">PASSWORD{number}"))),
        }
        rules.extend(self.rules.iter().cloned());
        rules
    }

    /// Returns the rules before the first selector.
    fn root_rules(&self) -> &[String] {
        let mut parts = self.rules.split(|rule| rule.starts_with('('));
        parts.next().unwrap_or_default()
    }
}

fn is_pattern(rule: &str) -> bool {
    rule.starts_with(['~', '%', '&'])
}

/// Returns `true` for a rule that allows or denies one command, or one of its subcommands.
fn names_command(rule: &str) -> bool {
    let name = rule.strip_prefix(['+', '-']);
    name.is_some_and(|name| !name.starts_with('@'))
}

/// Sorts adjacent command rules, which Redis 7.0 lists in another order in each process. Two rules
/// that cover the same subcommand keep their order, because the later one overrides the other.
fn sort_commands(rules: &mut [String]) {
    let [_, .., last] = rules else { return };
    let ends_selector = last.ends_with(')');
    last.truncate(last.len() - usize::from(ends_selector));
    let name = |rule: &String| rule[1..].to_ascii_lowercase();
    let command = |rule: &String| name(rule).split('|').next().map(str::to_owned);
    rules.sort_by_cached_key(command);
    for subcommands in rules.chunk_by_mut(|a, b| a.contains('|') && b.contains('|')) {
        subcommands.sort_by_cached_key(|rule| (command(rule), name(rule)));
    }
    if let Some(last) = rules.last_mut().filter(|_| ends_selector) {
        last.push(')');
    }
}
