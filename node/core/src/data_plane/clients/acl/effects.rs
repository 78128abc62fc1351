//! The rule that permission follows the effect of a command, however it is spelled.
//!
//! Operators write ACL rules and `rename-command` for the commands of Redis. A newer command with
//! the effect of such an *ordinary command* is therefore available only if that one is.

use shoal_acl::User;
use shoal_keyspace::command::{Attributes, CommandSpec, attributes, find_by_full_name};
use shoal_resp::Args;

use crate::data_plane::base::is_word;

/// The options that decide who can log in to every node of a managed cluster.
const CREDENTIALS: [&str; 3] = [
    "requirepass",
    "cluster-auth-secret",
    "cluster-auth-other-secret",
];

/// Returns the ordinary commands whose effects a request has.
pub(crate) fn ordinary_commands(
    spec: &CommandSpec,
    args: Args<'_>,
    is_managed: bool,
) -> impl Iterator<Item = &'static CommandSpec> + use<> {
    let has = |attribute| attributes(spec).contains(attribute);
    let is_credential = |arg| CREDENTIALS.iter().any(|it| is_word(arg, it));
    let sets_credential =
        has(Attributes::SECRET_CONFIG_VALUES) && is_managed && args.iter().any(is_credential);
    let retires =
        has(Attributes::RETIRES_NODES) && !args.get(2).is_some_and(|it| is_word(it, "STATUS"));
    let effects = [
        (has(Attributes::SETS_OPTIONS), "config|set"),
        (sets_credential, "acl|setuser"),
        (has(Attributes::LISTS_KEYS), "scan"),
        (has(Attributes::DELETES_SLOTS), "flushall"),
        (has(Attributes::READS_SLOW_LOG), "slowlog|get"),
        (has(Attributes::RESETS_SLOW_LOG), "slowlog|reset"),
        (retires, "cluster|failover"),
        (retires, "cluster|reset"),
        (retires, "cluster|forget"),
    ];
    let names = effects.into_iter().filter(|(applies, _)| *applies);
    names.filter_map(|(_, name)| find_by_full_name(name.as_bytes()))
}

/// Returns the commands whose permissions a request also needs, and with which the audit log
/// selects it. Besides the ordinary commands, that is `CONFIG SET` for a request that suspends an
/// option. Tools depend on those requests, so `rename-command` does not disable them.
pub(crate) fn implied_commands(
    spec: &CommandSpec,
    args: Args<'_>,
    is_managed: bool,
    is_standby: bool,
) -> impl Iterator<Item = &'static CommandSpec> + use<> {
    let is = |index: usize, word| args.get(index).is_some_and(|it| is_word(it, word));
    let has = |attribute| attributes(spec).contains(attribute);
    let suspends_option = (has(Attributes::PAUSES_SAVES) && (is(1, "PAUSE") || is(1, "RESUME")))
        || (has(Attributes::OPENS_STANDBY) && is_standby && is(2, "ON"));
    let setter = suspends_option.then(|| find_by_full_name(b"config|set"));
    ordinary_commands(spec, args, is_managed).chain(setter.flatten())
}

/// Returns whether `user` may run the command `name`, which has no keys.
pub(crate) fn may_run(user: &User, name: &str) -> bool {
    let words = Vec::from_iter(name.split('|').map(str::as_bytes));
    let spec = find_by_full_name(name.as_bytes());
    spec.is_some_and(|spec| user.check(spec, Args::from_slices(&words)).is_ok())
}
