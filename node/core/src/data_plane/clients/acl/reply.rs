//! Formats the replies of `ACL GETUSER` and `ACL LOG`.

use shoal_acl::{Entry, Policy, Selector, User};
use shoal_resp::ReplyWriter;
use shoal_slots::UnixMillis;

use crate::data_plane::base::ReplyWriterExt;

/// Writes the reply of `ACL GETUSER`. Includes the `databases` field only if the cluster has
/// several databases or the user is restricted to some.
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
    reply.field("passwords").array(user.passwords().len());
    for password in user.passwords() {
        reply.bulk(password.as_bytes());
    }
    selector(reply, user.root(), policy, databases);
    reply.field("selectors").array(user.selectors().len());
    for one in user.selectors() {
        reply.map(pairs);
        selector(reply, one, policy, databases);
    }
}

/// Writes the `commands`, `keys` and `channels` fields of an ACL selector for `ACL GETUSER`. Adds
/// the `databases` field if `databases` is set.
fn selector(reply: &mut ReplyWriter<'_>, selector: &Selector, policy: Policy, databases: bool) {
    let commands = selector.describe_commands(policy);
    reply.field("commands").bulk(&commands);
    reply.field("keys").bulk(&selector.describe_keys());
    reply.field("channels").bulk(&selector.describe_channels());
    if databases {
        let databases = selector.describe_databases();
        reply.field("databases").bulk(&databases);
    }
}

pub(super) fn log_entry(reply: &mut ReplyWriter<'_>, entry: &Entry, now: UnixMillis, as_7_0: bool) {
    reply.map(if as_7_0 { 7 } else { 10 });
    reply.field("count").count(entry.count);
    let reason = if super::is_certificate_denial(entry) {
        "tls-cert"
    } else {
        entry.reason.name()
    };
    reply.field("reason").bulk(reason.as_bytes());
    reply.field("context").bulk(entry.context.name().as_bytes());
    reply.field("object").bulk(&entry.object);
    reply.field("username").bulk(&entry.user);
    let (created, updated) = (entry.created.0, entry.updated.0);
    let age = (now.0 - updated) as f64 / 1000.0;
    reply.field("age-seconds").double(age);
    reply.field("client-info").bulk(entry.client.as_bytes());
    if !as_7_0 {
        reply.field("entry-id").count(entry.id);
        reply.field("timestamp-created").integer(created);
        reply.field("timestamp-last-updated").integer(updated);
    }
}
