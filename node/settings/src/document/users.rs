//! The users of a document. Each is stored as its rules in the format of `ACL LIST`, which has
//! password hashes only.

use std::collections::BTreeSet;

use shoal_acl::{Catalog, NodeLogin, Policy, RuleError, SetUserError, User, Users, is_name};
use shoal_config::read_text;

use super::{EditError, Remarks, Section};

const DEFAULT: &[u8] = b"default";
const NODE: &[u8] = NodeLogin::USER.as_bytes();

/// Writes every rule. The format of Redis 7.0 would drop those that have no effect in this release.
const WRITING: Policy = Policy {
    open_channels: false,
    as_7_0: false,
};
/// Starts each user without `sanitize-payload` or channels, so that only its rules add anything.
const READING: Policy = Policy {
    open_channels: false,
    as_7_0: true,
};

/// The rules that stand in for those that this release cannot parse.
const DISABLED: &[u8] = b"off";

pub(super) fn export(users: &Users) -> Section {
    let users = users.iter().filter(|user| user.name() != NODE);
    users.map(|user| entry(user)).collect()
}

fn entry(user: &User) -> (Vec<u8>, Vec<u8>) {
    (user.name().to_vec(), user.describe(WRITING))
}

/// Checks a decoded section, and returns the reason if it is invalid.
pub(super) fn check(section: &Section) -> Result<(), &'static str> {
    let is_one_line =
        |(name, rules): (&Vec<u8>, &Vec<u8>)| is_name(name) && !rules.contains(&b'\n');
    if !section.contains_key(DEFAULT) {
        Err("it lacks the user 'default'")
    } else if section.contains_key(NODE) {
        Err("it has the reserved user 'shoal-node'")
    } else if !section.iter().all(is_one_line) {
        Err("a user has invalid characters")
    } else {
        Ok(())
    }
}

pub(super) fn read(
    section: &Section,
    policy: Policy,
    catalog: &Catalog,
    remarks: &mut Remarks,
) -> Users {
    let lines = section.iter().map(|(name, rules)| line(name, rules));
    parse(&Vec::from_iter(lines).concat(), policy, catalog).unwrap_or_else(|| {
        let lines = section.iter();
        let lines = lines.map(|(name, rules)| readable_line(name, rules, catalog, remarks));
        // Each line has been parsed on its own. The fallback would fail closed nevertheless.
        parse(&Vec::from_iter(lines).concat(), policy, catalog).unwrap_or_else(|| {
            let mut users = Users::with_catalog(policy, catalog.clone());
            let _ = users.set(DEFAULT, &[b"reset"]);
            users
        })
    })
}

fn line(name: &[u8], rules: &[u8]) -> Vec<u8> {
    [b"user ", name, b" ", rules, b"\n"].concat()
}

/// Parses stored users, and gives them `policy` for later changes.
fn parse(lines: &[u8], policy: Policy, catalog: &Catalog) -> Option<Users> {
    let mut users = Users::with_catalog(READING, catalog.clone());
    users.load(lines, "").ok()?;
    users.set_policy(policy);
    Some(users)
}

/// Returns a line that this release can parse, and that permits no more than `rules`.
fn readable_line(name: &[u8], rules: &[u8], catalog: &Catalog, remarks: &mut Remarks) -> Vec<u8> {
    let words = rules.split(|byte| *byte == b' ');
    let known =
        Vec::from_iter(words.map(|word| without_unknown_command(word, catalog))).join(&b' ');
    let (readable, shown) = (line(name, &known), name.escape_ascii());
    if parse(&readable, READING, catalog).is_none() {
        remarks.failures.push(format!(
            "user '{shown}' (it is disabled, because this release does not know one of its rules)"
        ));
        return line(name, DISABLED);
    }
    if known != rules {
        remarks.warnings.push(format!(
            "Skipping the rules of the shared user '{shown}' for commands that this release lacks"
        ));
    }
    readable
}

/// Removes a rule that cannot concern this release, and keeps the `)` that may end a selector.
/// A rule that denies an unknown category stays, because that category may have known commands.
fn without_unknown_command<'a>(word: &'a [u8], catalog: &Catalog) -> &'a [u8] {
    let (rule, end) = word.split_at(word.len() - usize::from(word.ends_with(b")")));
    let may_skip = matches!(rule, [b'+' | b'-', ..]) && !rule.starts_with(b"-@");
    let is_unknown = || {
        let applied = Users::with_catalog(READING, catalog.clone()).set(DEFAULT, &[rule]);
        matches!(applied, Err(SetUserError::Rule { error, .. }) if error == RuleError::Unknown)
    };
    if may_skip && is_unknown() { end } else { word }
}

/// Executes `ACL SETUSER`.
pub(super) fn set(
    section: &mut Section,
    name: &[u8],
    rules: &[&[u8]],
    policy: Policy,
    catalog: &Catalog,
) -> Result<(), EditError> {
    if !is_name(name) {
        let text = "ERR Usernames can't contain spaces or null characters";
        return Err(EditError::new(text));
    }
    check_not_reserved(name)?;
    let resets = rules
        .first()
        .is_some_and(|it| it.eq_ignore_ascii_case(b"reset"));
    let mut users = match section.get(name) {
        Some(old) if !resets => open(name, old, policy, catalog)?,
        _ => Users::with_catalog(policy, catalog.clone()),
    };
    let changed = users.set(name, rules).map_err(redact)?;
    let (name, rules) = entry(&changed.after);
    section.insert(name, without_repeated_selectors(&rules));
    Ok(())
}

/// Keeps the first of equal selectors. Cluster clients send `ACL SETUSER` to every node, and each
/// of those commands would add its selectors again.
fn without_repeated_selectors(rules: &[u8]) -> Vec<u8> {
    // No rule contains a space, so a word that starts with a parenthesis starts a selector.
    let words = Vec::from_iter(rules.split(|byte| *byte == b' '));
    let mut seen = BTreeSet::new();
    let parts = words.chunk_by(|_, next| !next.starts_with(b"("));
    let kept = parts.filter(|part| seen.insert(*part)).flatten();
    Vec::from_iter(kept.copied()).join(&b' ')
}

/// Replaces the passwords of `default`, as `requirepass` does. An empty password sets `nopass`.
pub(super) fn set_default_password(
    section: &mut Section,
    password: &[u8],
    policy: Policy,
    catalog: &Catalog,
) -> Result<(), EditError> {
    let rule = match password {
        [] => b"nopass".to_vec(),
        _ => [b">", password].concat(),
    };
    set(section, DEFAULT, &[b"resetpass", &rule], policy, catalog)
}

/// Parses one stored user for an edit, which must not drop the rules that this release lacks.
fn open(name: &[u8], rules: &[u8], policy: Policy, catalog: &Catalog) -> Result<Users, EditError> {
    parse(&line(name, rules), policy, catalog).ok_or_else(|| {
        EditError::new(format!(
            "ERR The user '{}' has rules that this release does not know. Send the command to an \
             upgraded node, or begin the rules with 'reset'",
            name.escape_ascii()
        ))
    })
}

/// Executes `ACL DELUSER`, and returns the number of deleted users.
pub(super) fn delete(section: &mut Section, names: &[&[u8]]) -> Result<usize, EditError> {
    if names.contains(&DEFAULT) {
        return Err(EditError::new("ERR The 'default' user cannot be removed"));
    }
    names.iter().try_for_each(|name| check_not_reserved(name))?;
    Ok(names
        .iter()
        .filter_map(|name| section.remove(*name))
        .count())
}

/// Executes `ACL LOAD`. `path` is used only in error messages.
pub(super) fn load(
    file: &[u8],
    path: &[u8],
    policy: Policy,
    catalog: &Catalog,
) -> Result<Section, EditError> {
    let (mut users, path) = (
        Users::with_catalog(policy, catalog.clone()),
        String::from_utf8_lossy(path),
    );
    let text = read_text(file).map_err(|error| format!("{path}: {error}"));
    let loaded = text.and_then(|text| users.load(&text, &path));
    loaded.map_err(|why| EditError::new(format!("ERR {why}")))?;
    users
        .iter()
        .try_for_each(|user| check_not_reserved(user.name()))?;
    Ok(export(&users))
}

fn check_not_reserved(name: &[u8]) -> Result<(), EditError> {
    if name == NODE {
        let text = "ERR The user 'shoal-node' is reserved for the nodes of this cluster";
        return Err(EditError::new(text));
    }
    Ok(())
}

/// Returns the error reply, in which the quoted rule ends before its first password or hash.
fn redact(mut error: SetUserError) -> EditError {
    if let SetUserError::Rule { rule, .. } | SetUserError::Unmatched { start: rule } = &mut error {
        let starts_rule = |at: &usize| *at == 0 || rule[..*at].ends_with([' ', '(']);
        let mut sigils = rule.match_indices(['>', '<', '#', '!']).map(|(at, _)| at);
        if let Some(at) = sigils.find(starts_rule) {
            rule.replace_range(at + 1.., "(redacted)");
        }
    }
    EditError::new(format!("ERR {error}"))
}
