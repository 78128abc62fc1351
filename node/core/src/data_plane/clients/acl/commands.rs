//! `ACL` and its subcommands.

use shoal_acl::{Databases, NodeLogin, PasswordGenerator, is_name};
use shoal_commands::{Command, CommandSet};
use shoal_config::Config;
use shoal_keyspace::command::{AclCategories, CommandSpec};

use super::permissions::check;
use super::{Access, AclFile, reply, users_removed};
use crate::data_plane::base::{
    Call, Flow, Names, Outbox, Outcome, ProcessInfo, Reply, ReplyWriterExt, Settings,
};
use crate::data_plane::clients::management::RESERVED_USER;
use crate::data_plane::clients::{Blocked, Clients, Flags};

/// The default number of entries that `ACL LOG` returns.
const LOG_SHOWN: i64 = 10;
/// The default number of bits for `ACL GENPASS`.
const PASSWORD_BITS: i64 = 256;

const NO_FILE: &str = "ERR This Redis instance is not configured to use an ACL file. You may want to specify users via \
     the ACL SETUSER command and then issue a CONFIG REWRITE (assuming you have a Redis configuration file set) in \
     order to store users in the Redis configuration.";

const NO_SENTINEL_FILE: &str = "ERR The Sentinel port has no ACL file. Set sentinel-aclfile";

/// The state needed to inspect ACL users, and to update users and their connections.
pub(crate) struct AclContext<'a> {
    pub(crate) access: &'a mut Access,
    pub(crate) clients: &'a mut Clients,
    pub(crate) outbox: &'a mut Outbox,
    pub(crate) settings: &'a Settings,
    pub(crate) config: &'a Config,
    pub(crate) process: &'a ProcessInfo,
    pub(crate) names: &'a Names,
}

/// Handles `ACL LOAD` and `ACL SAVE`. Starts the file operation and blocks the client until it
/// completes.
pub(crate) fn wait_for_file(
    cx: AclContext<'_>,
    call: &Call<'_>,
    begin: impl FnOnce(&AclFile, &mut Outbox),
) -> Outcome {
    let no_file = if cx.access.is_sentinel_port {
        NO_SENTINEL_FILE
    } else {
        NO_FILE
    };
    let path = cx.access.file_path(cx.config).ok_or(no_file)?;
    let ticket = cx.outbox.new_ticket();
    cx.clients.block(call.client, Blocked::Driver(ticket));
    begin(
        &AclFile::new(cx.access, path, cx.process.pid, ticket),
        cx.outbox,
    );
    Flow::Stop.into()
}

/// Handles `ACL SETUSER name [rule …]`.
pub(crate) fn setuser(cx: AclContext<'_>, call: &Call<'_>) -> Outcome {
    if cx.access.is_shared(cx.clients, call.client) {
        return cx.clients.forward_edit(call, cx.outbox);
    }
    let name = call.arg(2).unwrap_or_default();
    if !is_name(name) {
        return Err("ERR Usernames can't contain spaces or null characters".into());
    }
    let is_managed = cx.clients.management.is_some() && !cx.access.is_sentinel_port;
    if is_managed && name == NodeLogin::USER.as_bytes() {
        return Err(format!("ERR {RESERVED_USER}"));
    }
    let rules: Vec<&[u8]> = call.args.slice(3..).iter().collect();
    let changed = cx.access.users.set(name, &rules);
    let changed = changed.map_err(|error| format!("ERR {error}"))?;
    if cx
        .access
        .user_changed(&changed, call.client, cx.clients, cx.outbox)
    {
        return cx.clients.respond_and_close(call.client, Reply::Ok).into();
    }
    Ok(Reply::Ok)
}

/// Handles `ACL DELUSER name [name …]`.
pub(crate) fn deluser(cx: AclContext<'_>, call: &Call<'_>) -> Outcome {
    if cx.access.is_shared(cx.clients, call.client) {
        return cx.clients.forward_edit(call, cx.outbox);
    }
    let names = call.args.slice(2..);
    if names.iter().any(|name| name == b"default") {
        return Err("ERR The 'default' user cannot be removed".into());
    }
    let removed: Vec<Vec<u8>> = names
        .iter()
        .filter(|name| cx.access.users.remove(name).is_some())
        .map(<[u8]>::to_vec)
        .collect();
    let reply = Reply::count(removed.len());
    if users_removed(cx.access, &removed, call.client, cx.clients, cx.outbox) {
        return cx.clients.respond_and_close(call.client, reply).into();
    }
    Ok(reply)
}

/// Handles `ACL GETUSER name`.
pub(crate) fn getuser(cx: AclContext<'_>, call: &Call<'_>) -> Flow {
    let is_one_server = cx.clients.flags_of(call.client).contains(Flags::ONE_SERVER);
    let several = cx.settings.has_cluster_databases() && !is_one_server;
    let users = &cx.access.users;
    let mut reply = cx.clients.reply(call.client);
    match users.get(call.arg(2).unwrap_or_default()) {
        Some(user) => reply::user(&mut reply, user, users.policy(), several),
        None => reply.null(),
    }
    Flow::Next
}

/// Handles `ACL LIST`.
pub(crate) fn list(access: &mut Access, _: &Call<'_>) -> Outcome {
    let policy = access.users.policy();
    let lines = access.users.iter().map(|user| user.line(policy));
    Ok(Reply::Bulks(lines.collect()))
}

/// Handles `ACL USERS`.
pub(crate) fn users(access: &mut Access, _: &Call<'_>) -> Outcome {
    let names = access.users.iter().map(|user| user.name().to_vec());
    Ok(Reply::Bulks(names.collect()))
}

/// Handles `ACL WHOAMI`.
pub(crate) fn whoami(clients: &mut Clients, call: &Call<'_>) -> Outcome {
    let name = clients.get(call.client).map(|it| it.user.name().to_vec());
    Ok(Reply::Bulk(name.unwrap_or_default()))
}

/// Handles `ACL CAT [category]`.
pub(crate) fn cat(cx: AclContext<'_>, call: &Call<'_>) -> Outcome {
    let catalog = cx.access.users().catalog();
    cat_among(cx.clients, call, catalog.commands(), catalog.sets())
}

/// Handles `ACL CAT [category]` for a port with these top-level commands, of which `sets` are
/// those of extensions.
pub(crate) fn cat_among<H: 'static>(
    clients: &mut Clients,
    call: &Call<'_>,
    commands: impl Iterator<Item = &'static Command<H>>,
    sets: &[&'static CommandSet<H>],
) -> Outcome {
    let names: Vec<&str> = match call.arg(2) {
        _ if call.args.len() > 3 => return Err(call.usage_error()),
        None => {
            let names = AclCategories::all().names();
            let names = names.map(|name| name.trim_start_matches('@'));
            names.chain(sets.iter().map(|set| set.category())).collect()
        }
        Some(name) => {
            let shown = String::from_utf8_lossy(name.get(..128).unwrap_or(name));
            let is_named =
                |set: &&&CommandSet<H>| name.eq_ignore_ascii_case(set.category().as_bytes());
            if let Some(category) = AclCategories::from_text(name) {
                let all = commands.flat_map(|spec| core::iter::once(spec).chain(spec.subcommands));
                let members = all.filter(|spec| spec.categories().intersects(category));
                members.map(|spec| spec.name).collect()
            } else if let Some(set) = sets.iter().find(is_named) {
                set.commands().iter().map(|spec| spec.name).collect()
            } else {
                return Err(format!("ERR Unknown category '{shown}'"));
            }
        }
    };
    clients.reply(call.client).bulks(&names);
    Flow::Next.into()
}

/// Handles `ACL GENPASS [bits]`.
pub(crate) fn genpass(access: &mut Access, call: &Call<'_>) -> Outcome {
    if call.args.len() > 3 {
        return Err(call.usage_error());
    }
    let bits = usize::try_from(call.optional_i64(2)?.unwrap_or(PASSWORD_BITS)).unwrap_or(0);
    if !(1..=PasswordGenerator::BITS_MAX).contains(&bits) {
        let text = "ERR ACL GENPASS argument must be the number of bits for the output password, a positive number \
             up to 4096";
        return Err(text.into());
    }
    Ok(Reply::Bulk(access.tokens.generate(bits)))
}

/// Handles `ACL LOG [count | RESET]`.
pub(crate) fn log(cx: AclContext<'_>, call: &Call<'_>) -> Outcome {
    if call.args.len() > 3 {
        return Err(call.usage_error());
    }
    if call.arg_is(2, "RESET") {
        cx.access.log.reset();
        return Ok(Reply::Ok);
    }
    let count = usize::try_from(call.optional_i64(2)?.unwrap_or(LOG_SHOWN)).unwrap_or(0);
    let entries: Vec<_> = cx.access.log.entries().take(count).collect();
    let as_7_0 = cx.access.users.policy().as_7_0;
    let mut reply = cx.clients.reply(call.client);
    reply.array(entries.len());
    for entry in entries {
        reply::log_entry(&mut reply, entry, call.now.unix(), as_7_0);
    }
    Flow::Next.into()
}

/// Handles `ACL DRYRUN user command [arg …]`.
pub(crate) fn dryrun(cx: AclContext<'_>, call: &Call<'_>) -> Outcome {
    let spec = cx.names.extensions.commands().find(call.args.slice(3..));
    dryrun_of(cx, call, spec)
}

/// Handles `ACL DRYRUN`, given the command that the request names.
pub(crate) fn dryrun_of(
    cx: AclContext<'_>,
    call: &Call<'_>,
    spec: Option<&CommandSpec>,
) -> Outcome {
    let (users, args) = (&cx.access.users, call.args.slice(3..));
    let user = users.get(call.arg(2).unwrap_or_default());
    let user = user.ok_or_else(|| format!("ERR User '{}' not found", call.arg_lossy(2)))?;
    let spec = spec.ok_or_else(|| format!("ERR Command '{}' not found", call.arg_lossy(3)))?;
    if !spec.accepts_arg_count(args.len()) {
        let name = spec.name;
        return Err(format!(
            "ERR wrong number of arguments for '{name}' command"
        ));
    }
    let (selected, count) = (cx.clients.db_of(call.client), cx.settings.databases);
    let (databases, is_managed) = (
        Databases { selected, count },
        cx.clients.management.is_some(),
    );
    let is_standby = cx.settings.standby;
    let Err((denied, spec)) = check(user, databases, spec, args, is_managed, is_standby) else {
        return Ok(Reply::Ok);
    };
    let object = args.get(denied.index).unwrap_or_default();
    let text = denied.text_of_dry_run(user, spec, object, users.policy());
    Ok(Reply::Bulk(text.into()))
}
