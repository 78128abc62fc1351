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
use crate::step::Step;

const DEFAULT: &[u8] = b"default";

/// Returns the edits in an order in which the cluster always has an administrator, and the
/// operation keeps its own rights until the last.
pub(super) fn compare(
    running: &Running<'_>,
    target: &Target,
    warnings: &mut Vec<String>,
) -> Result<Vec<Edit>, Error> {
    let file = &target.file;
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

    let sets_password = file.stated.contains(&Id::REQUIREPASS) && !file.users.contains_key(DEFAULT);
    let default = users.get(DEFAULT);
    if sets_password && default.is_some_and(|it| it.flags().contains(UserFlags::OFF)) {
        warnings.push("The user default is disabled, so requirepass lets nobody log in".into());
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

    let mut edits = Vec::new();
    for (name, rules) in &file.users {
        let user = editor.user(name, rules).map_err(Error::Refused)?;
        let rules = user.describe(policy);
        if users
            .get(&name[..])
            .is_none_or(|it| it.describe(policy) != rules)
        {
            let words = [&name[..], b"reset"]
                .into_iter()
                .chain(rules.split(|it| *it == b' '));
            let edit = Edit::SetUser(
                Step::SetUser(printable(name)),
                words.map(Vec::from).collect(),
            );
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
    if had_administrator && !users.values().any(is_administrator) {
        refuse!(
            "With the file's users, nobody could log in and run ACL SETUSER. Add an administrator"
        );
    }
    edits.sort_by_key(|(rank, _)| *rank);
    let mut edits = Vec::from_iter(edits.into_iter().map(|(_, edit)| edit));
    // As on a node, a line for the user `default` overrides `requirepass`.
    if sets_password {
        edits.splice(..0, compare_password(running, target));
    }
    Ok(edits)
}

fn compare_password(running: &Running<'_>, target: &Target) -> Option<Edit> {
    let password = target.file.stated_value(Id::REQUIREPASS)?;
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
    let rules = running.users.get(DEFAULT).into_iter().flatten();
    let present = Vec::from_iter(rules.filter(|it| it.starts_with(b"#") || *it == b"nopass"));
    if present.len() == wanted.len() && wanted.iter().all(|it| present.contains(&it)) {
        return None;
    }
    let step = match password.is_empty() {
        true => Step::RemovePassword,
        false => Step::SetPassword,
    };
    let args = [DEFAULT.to_vec(), b"resetpass".to_vec()]
        .into_iter()
        .chain(wanted);
    Some(Edit::SetUser(step, args.collect()))
}
