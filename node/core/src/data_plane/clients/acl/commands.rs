//! `ACL` and its subcommands.

use shoal_acl::{Tokens, is_name};
use shoal_keyspace::command::{AclCategories, CommandSpec, commands, find};
use shoal_resp::Args;

use super::{AclFile, reply, users_removed};
use crate::data_plane::DataPlane;
use crate::data_plane::clients::blocked::Blocked;
use crate::data_plane::execution::call::{Call, Flow};
use crate::data_plane::outbox::Outbox;

const NOT_AN_INTEGER: &str = "ERR value is not an integer or out of range";
/// How many entries `ACL LOG` shows without an argument.
const LOG_SHOWN: usize = 10;
/// How many bits `ACL GENPASS` gives without an argument.
const PASSWORD_BITS: i64 = 256;

const NO_FILE: &str = "ERR This Redis instance is not configured to use an ACL file. You may want to specify users via \
     the ACL SETUSER command and then issue a CONFIG REWRITE (assuming you have a Redis configuration file set) in \
     order to store users in the Redis configuration.";
/// The file is read, or replaced, on the disk's own thread, and the client waits.
pub(crate) fn wait_for_file(
    plane: &mut DataPlane,
    call: &Call<'_>,
    begin: impl FnOnce(&AclFile, &mut Outbox),
) -> Flow {
    let Some(path) = plane.acl_path() else {
        return plane.clients.error(call.client, NO_FILE);
    };
    let ticket = plane.outbox.draw_ticket();
    plane.clients.block(call.client, Blocked::Shell(ticket));
    let file = AclFile::new(path, plane.process.pid, ticket);
    begin(&file, &mut plane.outbox);
    Flow::Stop
}

/// Closes the session that made a command which closed it.
fn end_if(plane: &mut DataPlane, call: &Call<'_>, doomed: bool) -> Flow {
    if doomed {
        plane.clients.close_after_reply(call.client);
        return Flow::Stop;
    }
    Flow::Next
}

/// `ACL SETUSER name [rule …]`
pub(crate) fn setuser(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let name = call.arg(2).unwrap_or_default();
    if !is_name(name) {
        let text = "ERR Usernames can't contain spaces or null characters";
        return plane.clients.error(call.client, text);
    }
    let rules: Vec<&[u8]> = call.args.slice(3..).iter().collect();
    match plane.access.users.set(name, &rules) {
        Ok(changed) => {
            let (clients, outbox) = (&mut plane.clients, &mut plane.outbox);
            let doomed = plane
                .access
                .user_changed(&changed, call.client, clients, outbox);
            plane.clients.reply(call.client).ok();
            end_if(plane, call, doomed)
        }
        Err(error) => plane.clients.error(call.client, &format!("ERR {error}")),
    }
}

/// `ACL DELUSER name [name …]`
pub(crate) fn deluser(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let names = call.args.slice(2..);
    if names.iter().any(|name| name == b"default") {
        return plane
            .clients
            .error(call.client, "ERR The 'default' user cannot be removed");
    }
    let removed: Vec<Vec<u8>> = names
        .iter()
        .filter(|name| plane.access.users.remove(name).is_some())
        .map(<[u8]>::to_vec)
        .collect();
    let (clients, outbox) = (&mut plane.clients, &mut plane.outbox);
    let doomed = users_removed(&removed, call.client, clients, outbox);
    let count = i64::try_from(removed.len()).unwrap_or(i64::MAX);
    plane.clients.reply(call.client).integer(count);
    end_if(plane, call, doomed)
}

/// `ACL GETUSER name`
pub(crate) fn getuser(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let policy = plane.access.users.policy();
    let user = plane.access.users.get(call.arg(2).unwrap_or_default());
    let user = user.cloned();
    let several = plane.settings.has_cluster_databases();
    let mut reply = plane.clients.reply(call.client);
    match user {
        Some(user) => reply::user(&mut reply, &user, policy, several),
        None => reply.null(),
    }
    Flow::Next
}

/// `ACL LIST`
pub(crate) fn list(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let users = &plane.access.users;
    let policy = users.policy();
    let lines: Vec<Vec<u8>> = users.iter().map(|user| user.line(policy)).collect();
    bulks(plane, call, lines.iter().map(Vec::as_slice))
}

/// `ACL USERS`
pub(crate) fn users(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let users = plane.access.users.iter();
    let names: Vec<Vec<u8>> = users.map(|user| user.name().to_vec()).collect();
    bulks(plane, call, names.iter().map(Vec::as_slice))
}

fn bulks<'b>(
    plane: &mut DataPlane,
    call: &Call<'_>,
    items: impl ExactSizeIterator<Item = &'b [u8]>,
) -> Flow {
    let mut reply = plane.clients.reply(call.client);
    reply.array(items.len());
    for item in items {
        reply.bulk(item);
    }
    Flow::Next
}

/// `ACL WHOAMI`
pub(crate) fn whoami(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let session = plane.clients.get(call.client);
    let name = session.map(|session| session.user.name().to_vec());
    plane
        .clients
        .reply(call.client)
        .bulk(&name.unwrap_or_default());
    Flow::Next
}

/// `ACL CAT [category]`
pub(crate) fn cat(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let Some(name) = call.arg(2) else {
        // The names come with the `@` of rules.
        let names: Vec<&[u8]> = AclCategories::all()
            .names()
            .map(|name| name.as_bytes().get(1..).unwrap_or_default())
            .collect();
        return bulks(plane, call, names.into_iter());
    };
    if call.args.len() > 3 {
        return usage(plane, call);
    }
    let Some(category) = AclCategories::from_text(name) else {
        let shown = String::from_utf8_lossy(name.get(..128).unwrap_or(name)).into_owned();
        return plane
            .clients
            .error(call.client, &format!("ERR Unknown category '{shown}'"));
    };
    let all = commands().flat_map(|spec| core::iter::once(spec).chain(spec.subcommands));
    let names: Vec<&[u8]> = all
        .filter(|spec| spec.categories().intersects(category))
        .map(|spec| spec.name.as_bytes())
        .collect();
    bulks(plane, call, names.into_iter())
}

/// `ACL GENPASS [bits]`
pub(crate) fn genpass(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    if call.args.len() > 3 {
        return usage(plane, call);
    }
    let bits = match call.arg(2) {
        None => PASSWORD_BITS,
        Some(_) => match call.arg_i64(2) {
            Some(bits) => bits,
            None => return plane.clients.error(call.client, NOT_AN_INTEGER),
        },
    };
    let Some(bits) = usize::try_from(bits)
        .ok()
        .filter(|bits| (1..=Tokens::BITS_MAX).contains(bits))
    else {
        let text = "ERR ACL GENPASS argument must be the number of bits for the output password, a positive number \
             up to 4096";
        return plane.clients.error(call.client, text);
    };
    let password = plane.access.tokens.draw(bits);
    plane.clients.reply(call.client).bulk(&password);
    Flow::Next
}

/// `ACL LOG [count | RESET]`
pub(crate) fn log(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    if call.args.len() > 3 {
        return usage(plane, call);
    }
    if call.arg_is(2, "RESET") {
        plane.access.log.reset();
        plane.clients.reply(call.client).ok();
        return Flow::Next;
    }
    let count = match call.arg(2) {
        None => LOG_SHOWN,
        Some(_) => match call.arg_i64(2) {
            Some(count) => usize::try_from(count).unwrap_or(0),
            None => return plane.clients.error(call.client, NOT_AN_INTEGER),
        },
    };
    let entries: Vec<_> = plane.access.log.entries().take(count).cloned().collect();
    let as_7_0 = plane.access.users.policy().as_7_0;
    let mut reply = plane.clients.reply(call.client);
    reply.array(entries.len());
    for entry in &entries {
        reply::log_entry(&mut reply, entry, call.now.unix(), as_7_0);
    }
    Flow::Next
}

/// `ACL DRYRUN user command [arg …]`
pub(crate) fn dryrun(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let name = call.arg(2).unwrap_or_default();
    let lossy = |bytes| String::from_utf8_lossy(bytes).into_owned();
    let Some(user) = plane.access.users.get(name).cloned() else {
        let text = format!("ERR User '{}' not found", lossy(name));
        return plane.clients.error(call.client, &text);
    };
    let args: Args<'_> = call.args.slice(3..);
    let Some(spec) = find(args) else {
        let command = lossy(args.first().unwrap_or_default());
        return plane
            .clients
            .error(call.client, &format!("ERR Command '{command}' not found"));
    };
    if !spec.takes(args.len()) {
        let text = format!("ERR wrong number of arguments for '{}' command", spec.name);
        return plane.clients.error(call.client, &text);
    }
    let policy = plane.access.users.policy();
    let databases = plane.databases_from(plane.clients.db_of(call.client));
    match user.check_in(databases, spec, args) {
        Ok(()) => plane.clients.reply(call.client).ok(),
        Err(denied) => {
            let object = args.get(denied.index).unwrap_or_default();
            let text = denied.text_of_dry_run(&user, spec, object, policy);
            plane.clients.reply(call.client).bulk(text.as_bytes());
        }
    }
    Flow::Next
}

/// As the reference server answers too many arguments.
fn usage(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let spec: &CommandSpec = call.spec;
    let word =
        String::from_utf8_lossy(call.arg(1).unwrap_or(spec.own_name().as_bytes())).into_owned();
    let text =
        format!("ERR unknown subcommand or wrong number of arguments for '{word}'. Try ACL HELP.");
    plane.clients.error(call.client, &text)
}
