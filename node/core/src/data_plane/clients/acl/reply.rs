//! Users and log entries as replies.

use shoal_acl::{Entry, Policy, Selector, User};
use shoal_resp::ReplyWriter;
use shoal_slots::UnixMillis;

/// What `ACL GETUSER` answers. Databases are only spoken of where there is something to say: when a cluster has several, or
/// when this user may not use all.
pub(super) fn user(
    reply: &mut ReplyWriter<'_>,
    user: &User,
    policy: Policy,
    several_databases: bool,
) {
    let mut all = core::iter::once(user.root()).chain(user.selectors());
    let databases = several_databases || !all.all(Selector::allows_all_databases);
    let pairs = if databases { 4 } else { 3 };
    reply.map(3 + pairs);
    reply.bulk(b"flags");
    let flags = user.flags().names();
    reply.set(flags.clone().count());
    for flag in flags {
        reply.bulk(flag.as_bytes());
    }
    reply.bulk(b"passwords");
    reply.array(user.passwords().len());
    for password in user.passwords() {
        reply.bulk(password.as_bytes());
    }
    selector(reply, user.root(), policy, databases);
    reply.bulk(b"selectors");
    reply.array(user.selectors().len());
    for one in user.selectors() {
        reply.map(pairs);
        selector(reply, one, policy, databases);
    }
}

/// Three or four pairs of a map.
fn selector(reply: &mut ReplyWriter<'_>, selector: &Selector, policy: Policy, databases: bool) {
    for (name, text) in [
        ("commands", selector.describe_commands(policy)),
        ("keys", selector.describe_keys()),
        ("channels", selector.describe_channels()),
    ] {
        reply.bulk(name.as_bytes());
        reply.bulk(&text);
    }
    if databases {
        reply.bulk(b"databases");
        reply.bulk(&selector.describe_databases());
    }
}

/// An entry of `ACL LOG`.
pub(super) fn log_entry(reply: &mut ReplyWriter<'_>, entry: &Entry, now: UnixMillis, as_7_0: bool) {
    reply.map(if as_7_0 { 7 } else { 10 });
    let number = |number: u64| i64::try_from(number).unwrap_or(i64::MAX);
    reply.bulk(b"count");
    reply.integer(number(entry.count));
    for (name, text) in [
        ("reason", entry.reason.name().as_bytes()),
        ("context", entry.context.name().as_bytes()),
        ("object", entry.object.as_slice()),
        ("username", entry.user.as_slice()),
    ] {
        reply.bulk(name.as_bytes());
        reply.bulk(text);
    }
    reply.bulk(b"age-seconds");
    reply.double((now.0 - entry.updated.0) as f64 / 1000.0);
    reply.bulk(b"client-info");
    reply.bulk(entry.client.as_bytes());
    if as_7_0 {
        return;
    }
    for (name, value) in [
        ("entry-id", number(entry.id)),
        ("timestamp-created", entry.created.0),
        ("timestamp-last-updated", entry.updated.0),
    ] {
        reply.bulk(name.as_bytes());
        reply.integer(value);
    }
}
