//! Compares the file's users and password with the cluster's.

use std::collections::BTreeMap;
use std::sync::Arc;

use shoal_config::options::Id;
use shoal_resp::Args;
use shoal_settings::shoal_acl::{NodeLogin, PasswordHash, Policy, User, UserFlags};

use super::Target;
use super::edit::Edit;
use super::editor::Editor;
use super::running::Running;
use crate::error::{Error, refuse};
use crate::io::printable;
use crate::step::{Plan, Step, plural};

pub(super) const DEFAULT: &[u8] = b"default";

/// Returns the edits in an order in which the cluster always has an administrator, and the
/// operation keeps its own rights until the last. Adds its remarks to `plan`.
pub(super) fn compare(
    running: &Running<'_>,
    target: &Target,
    plan: &mut Plan,
) -> Result<Vec<Edit>, Error> {
    let (file, warnings) = (&target.file, &mut plan.warnings);
    let policy = Policy {
        open_channels: running.future_text(Id::ACL_PUBSUB_DEFAULT, file) == "allchannels",
        as_7_0: running.text(Id::ENCODING_VERSION) == "7.0",
    };
    let editor = Editor::new(policy, file.catalog.clone());
    // A user that this release cannot parse differs from any that it can.
    let old = (running.users.iter()).filter(|(name, _)| *name != NodeLogin::USER.as_bytes());
    let old = old.filter_map(|(name, rules)| Some((&name[..], editor.user(name, rules).ok()?)));
    let mut users = BTreeMap::from_iter(old);
    let is_administrator = |user: &Arc<User>| {
        let args = Args::from_slices(&[b"acl", b"setuser", DEFAULT]);
        let can_log_in = user.flags().contains(UserFlags::NOPASS) || !user.passwords().is_empty();
        let may_edit = (file.catalog.find(args)).is_some_and(|it| user.check(it, args).is_ok());
        can_log_in && may_edit && !user.flags().contains(UserFlags::OFF)
    };
    let had_administrator = users.values().any(is_administrator);

    let omits_default = !file.users.contains_key(DEFAULT);
    let sets_password = file.has_line(Id::REQUIREPASS) && omits_default;
    let resets_default = file.revokes(DEFAULT);
    let default = users.get(DEFAULT);
    let is_disabled = default.is_some_and(|it| it.flags().contains(UserFlags::OFF));
    if sets_password && is_disabled && !resets_default {
        plan.unverified.push(
            "requirepass lets nobody log in, because the user default is disabled. To enable it, \
             give the file a line for that user"
                .into(),
        );
    }
    let is_open = default.is_some_and(|it| it.accepts_any_password() && is_administrator(it));
    if resets_default && !sets_password && !is_open {
        refuse!(
            "The file has no password for the user default, so anyone could log in. Add \
             requirepass, or a line for that user"
        );
    }
    // A deployment tool may also add a password that the cluster has never had.
    if let Some(password) =
        (target.previous_password.as_ref()).filter(|_| !target.is_before_restart)
    {
        let hash = PasswordHash::of(password);
        if !sets_password {
            refuse!(
                "A previous password needs a file with requirepass, and without a line for the user default"
            );
        } else if default.is_some_and(|it| !it.passwords().contains(&hash)) {
            refuse!("The previous password is not a password of the user default");
        }
    }

    let mut wanted = file.users.clone();
    if resets_default {
        let mut rules = Vec::from_iter(["on", "~*", "&*", "+@all"].map(Vec::from));
        rules.extend(password_rules(target));
        let user = editor.user(DEFAULT, &rules).map_err(Error::Refused)?;
        // A new password alone is a step of its own.
        if default.is_none_or(|it| permissions(it, policy) != permissions(&user, policy)) {
            wanted.insert(DEFAULT.into(), rules);
        }
    }
    let mut edits = Vec::new();
    for (name, rules) in &wanted {
        let user = editor.user(name, rules).map_err(Error::Refused)?;
        let (old, rules) = (users.get(&name[..]), user.describe(policy));
        if old.is_none_or(|it| it.describe(policy) != rules) {
            let words = [&name[..], b"reset"]
                .into_iter()
                .chain(rules.split(|it| *it == b' '));
            let step = Step::SetUser(printable(name));
            let detail = describe_change(old.map(Arc::as_ref), &user, policy);
            plan.details.insert(step.to_string(), detail);
            let edit = Edit::SetUser(step, words.map(Vec::from).collect());
            if user.accepts_any_password() {
                warnings.push(format!(
                    "The user {} will need no password",
                    printable(name)
                ));
            }
            edits.push(((*name == running.own_user, !is_administrator(&user)), edit));
        }
        users.insert(name, user);
    }
    let deleted = Vec::from_iter(unlisted(running, target));
    if deleted.contains(&&running.own_user) {
        refuse!(
            "The file lacks the user {}, as which this command has logged in. Add that user, or \
             log in with the cluster secret",
            printable(&running.own_user)
        );
    }
    for name in deleted {
        users.remove(&name[..]);
        edits.push(((false, true), Edit::DeleteUser(name.clone())));
    }
    if had_administrator && !users.values().any(is_administrator) {
        refuse!(
            "With the file's users, nobody could log in and run ACL SETUSER. Add an administrator"
        );
    }
    edits.sort_by_key(|(rank, _)| *rank);
    let mut edits = Vec::from_iter(edits.into_iter().map(|(_, edit)| edit));
    // As on a node, a line for the user `default` overrides `requirepass`.
    if sets_password && !wanted.contains_key(DEFAULT) {
        // Revoking the operation's own password closes its connections.
        let is_own = running.own_user == DEFAULT;
        let index = if is_own { edits.len() } else { 0 };
        edits.splice(index..index, compare_password(running, target));
    }
    Ok(edits)
}

/// Returns the users that must be deleted, because the file lacks them.
fn unlisted<'a>(running: &'a Running<'_>, target: &Target) -> impl Iterator<Item = &'a Vec<u8>> {
    let (file, built_in) = (&target.file, [DEFAULT, NodeLogin::USER.as_bytes()]);
    running
        .users
        .keys()
        .filter(move |name| file.revokes(name) && !built_in.contains(&&name[..]))
}

/// Returns the rules of `user`, except those for its passwords.
fn permissions(user: &User, policy: Policy) -> Vec<u8> {
    let rules = user.describe(policy);
    let rules = rules.split(|byte| *byte == b' ');
    let is_kept = |rule: &&[u8]| {
        !rule.starts_with(b"#") && ![&b"nopass"[..], b"sanitize-payload"].contains(rule)
    };
    Vec::from_iter(rules.filter(is_kept)).join(&b' ')
}

/// Describes the old and the new rules of a user, without passwords or their hashes.
fn describe_change(old: Option<&User>, new: &User, policy: Policy) -> String {
    let rules = |user| {
        let words = permissions(user, policy);
        Vec::from_iter(words.split(|byte| *byte == b' ').map(printable)).join(" ")
    };
    let Some(old) = old else {
        return format!("a new user: {}", rules(new));
    };
    let missing = |from: &User, to: &User| {
        let hashes = from.passwords().iter();
        hashes.filter(|hash| !to.passwords().contains(hash)).count()
    };
    let mut parts = Vec::new();
    if rules(old) != rules(new) {
        parts.push(format!("was {}; becomes {}", rules(old), rules(new)));
    }
    for (verb, count) in [("adds", missing(new, old)), ("revokes", missing(old, new))] {
        let passwords = plural(count, "password", "passwords");
        parts.extend((count > 0).then(|| format!("{verb} {passwords}")));
    }
    match parts.is_empty() {
        true => "changes only nopass or the order of the passwords".into(),
        false => parts.join("; "),
    }
}

/// Returns the rules that give the user `default` the passwords of `target`.
fn password_rules(target: &Target) -> Vec<Vec<u8>> {
    let file = &target.file;
    let password = match file.has_line(Id::REQUIREPASS) {
        true => file.config.display(Id::REQUIREPASS),
        false => Vec::new(),
    };
    let rule = |it: &Vec<u8>| [b"#", PasswordHash::of(it).as_bytes()].concat();
    let mut wanted = match password.is_empty() {
        true => vec![b"nopass".to_vec()],
        false => [&password]
            .into_iter()
            .chain(&target.previous_password)
            .map(rule)
            .collect(),
    };
    wanted.dedup();
    wanted
}

fn compare_password(running: &Running<'_>, target: &Target) -> Option<Edit> {
    let wanted = password_rules(target);
    let rules = running.users.get(DEFAULT).into_iter().flatten();
    let present = Vec::from_iter(rules.filter(|it| it.starts_with(b"#") || *it == b"nopass"));
    if present.len() == wanted.len() && wanted.iter().all(|it| present.contains(&it)) {
        return None;
    }
    let step = match wanted == [b"nopass"] {
        true => Step::RemovePassword,
        false => Step::SetPassword,
    };
    let args = [DEFAULT.to_vec(), b"resetpass".to_vec()]
        .into_iter()
        .chain(wanted);
    Some(Edit::SetUser(step, args.collect()))
}
