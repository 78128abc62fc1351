//! `CONFIG GET`, `SET`, `REWRITE` and `RESETSTAT`. The options are defined in `shoal-config`.

use shoal_acl::PasswordHash;
use shoal_config::options::Id;
use shoal_config::{Allowed, Config, SetContext, SetError, Update, options};
use shoal_keyspace::command::find_by_full_name;
use shoal_resp::Args;
use shoal_settings::document::can_share;
use shoal_settings::managed_options::{
    UNEXPANDED, check_options, hide_secrets, unexpanded_secrets,
};

use crate::data_plane::DataPlane;
use crate::data_plane::base::{
    Call, DataEvent, Flow, LogLevel, Outbox, Outcome, PeerInfo, ProcessInfo, Reply, SYNTAX,
    Settings, driver_option_names, is_word,
};
use crate::data_plane::clients::acl::{Access, may_run};
use crate::data_plane::clients::{Blocked, Clients, Flags};
use crate::data_plane::workflows::{concerns_control, options_changed};
use crate::messages::{Ticket, ToControl};

/// The parts of the data plane that `CONFIG GET` and `CONFIG REWRITE` use.
pub(crate) struct ConfigContext<'a> {
    pub(crate) clients: &'a mut Clients,
    pub(crate) outbox: &'a mut Outbox,
    pub(crate) access: &'a Access,
    pub(crate) config: &'a Config,
    pub(crate) process: &'a ProcessInfo,
}

/// `CONFIG GET pattern ...`.
pub(crate) fn get(cx: ConfigContext<'_>, call: &Call<'_>) -> Flow {
    let patterns: Vec<&[u8]> = call.args.slice(2..).iter().collect();
    let mut found = cx.config.get(&patterns);
    let caller = cx.clients.flags_of(call.client);
    if caller.intersects(Flags::STANDALONE | Flags::SEES_ONE_SERVER)
        && let Some((_, value)) = found
            .iter_mut()
            .find(|(name, _)| name == b"cluster-enabled")
    {
        *value = b"no".to_vec();
    }
    if cx.clients.management.is_some() {
        hide_secrets(&mut found);
        // Whoever can read these passwords can log in as an administrator.
        let user = cx.clients.get(call.client).map(|it| &it.user);
        if !user.is_some_and(|it| may_run(it, "acl|setuser")) {
            let is_password = |name: &[u8]| {
                options::find(name).is_some_and(|it| {
                    matches!(
                        it.0.id,
                        Id::REQUIREPASS | Id::MASTERAUTH | Id::SENTINEL_REQUIREPASS
                    )
                })
            };
            let passwords = found.iter_mut().filter(|(name, _)| is_password(name));
            passwords.for_each(|(_, value)| value.clear());
        }
    }
    // The shared settings have only hashes, so they cannot update the option.
    let is_password = |name: &[u8]| is_word(name, "requirepass");
    if cx.clients.shares_settings()
        && let Some((_, value)) = found.iter_mut().find(|(name, _)| is_password(name))
        && !(cx.access.users().default_user().passwords()).contains(&PasswordHash::of(value))
    {
        value.clear();
    }
    if found.iter().any(|(name, _)| name == b"cluster-databases") {
        cx.clients
            .set_flag(call.client, Flags::MULTI_DB_AWARE, true);
    }
    let mut reply = cx.clients.reply(call.client);
    reply.map(found.len());
    for (name, value) in found {
        reply.bulk(&name);
        reply.bulk(&value);
    }
    Flow::Next
}

/// `CONFIG SET [CLUSTER] name value ...`: sets all options or none.
pub(crate) fn set(plane: &mut DataPlane, call: &Call<'_>) -> Outcome {
    let args: Vec<&[u8]> = call.args.slice(2..).iter().collect();
    let (pairs, []) = args.as_chunks() else {
        return match plane.env.settings.cluster_enabled && call.arg_is(2, "CLUSTER") {
            true => set_in_cluster(plane, call, call.args.slice(1..)),
            false => Err(SetError::Syntax.to_string()),
        };
    };
    let mut pairs: Vec<_> = pairs.iter().map(|&[name, value]| (name, value)).collect();
    let is_fixed = |name| {
        let flags = options::find(name).map(|(option, _)| option.flags);
        flags.is_some_and(|it| it.contains(shoal_config::Flags::IMMUTABLE))
            && !is_cluster_wide(name)
    };
    if (plane.clients.flags_of(call.client)).contains(Flags::ONE_SERVER) {
        let config = &plane.env.config;
        let is_in_force = (pairs.iter()).all(|(name, value)| has_local_value(config, name, value));
        if !pairs.iter().all(|(name, _)| suits_primary_alone(name)) {
            // An option that cannot change gets its usual error below.
            pairs.retain(|(name, _)| is_fixed(name));
        }
        if pairs.is_empty() && is_in_force {
            return Ok(Reply::Ok);
        } else if pairs.is_empty() {
            // The next primary must have the same value.
            return set_in_cluster(plane, call, call.args);
        }
    }
    if let Some((name, _)) = pairs.iter().find(|(name, _)| is_cluster_wide(name)) {
        return Err(cluster_wide_error(name, "can't set immutable config. "));
    }
    for (name, _) in &pairs {
        check_not_shared(name, plane, call)?;
    }
    let protected = plane.env.config.enable_protected_configs();
    let context = SetContext {
        protected_allowed: is_allowed(protected, &plane.clients, call),
        loading: plane.is_loading() || plane.is_async_loading(),
    };
    let changes = update(&mut plane.env.config, &pairs, context)?;
    for warning in changes.iter().filter_map(|it| it.warning.as_deref()) {
        plane.outbox.log(LogLevel::Warning, warning);
    }
    if plane
        .clients
        .flags_of(call.client)
        .contains(Flags::ONE_SERVER)
    {
        plane.relays.note_local_changes(&changes);
    } else {
        let named = pairs.iter().filter_map(|(name, _)| options::find(name));
        named.for_each(|(option, _)| plane.relays.keep_local_change(option.id));
    }
    let default_user = plane.registry.access.users().default_user().clone();
    options_changed(plane, &changes);
    let names = driver_option_names(&changes, &plane.env.config);
    let issuer = names.is_empty().then_some(call.client);
    if plane.clients.close_revoked(issuer, &mut plane.outbox) {
        return (plane.clients.respond_and_close(call.client, Reply::Ok)).into();
    }
    if names.is_empty() && !awaits_control(&changes, &plane.env.settings) {
        return Ok(Reply::Ok);
    }
    // The reply must follow the effect, so block the client until the I/O driver and the control
    // plane have applied their options.
    let ticket = plane.outbox.new_ticket();
    plane.clients.block(call.client, Blocked::Driver(ticket));
    if names.is_empty() {
        let reply = b"+OK\r\n".to_vec();
        answer_set(
            ticket,
            reply,
            &changes,
            &plane.env.settings,
            &mut plane.outbox,
        );
    } else {
        if changes.iter().any(|it| it.id == Id::REQUIREPASS) {
            plane.registry.access.await_password(default_user);
        }
        plane.env.pending_options.insert(ticket, changes);
        plane
            .outbox
            .push(DataEvent::OptionsChanged { ticket, names });
    }
    Flow::Stop.into()
}

/// Returns whether an option cannot be shared, but does no harm if only the current primary has it.
fn suits_primary_alone(name: &[u8]) -> bool {
    options::find(name).is_some_and(|(option, _)| {
        let is_harmless = matches!(
            option.id,
            Id::AVAILABILITY_ZONE | Id::IMPORT_MODE | Id::RDB_VERSION_CHECK
        );
        !can_share(option.id) && (is_harmless || !option.is_implemented())
    })
}

/// Returns whether an option that the cluster never stores already has `value` on this node.
fn has_local_value(config: &Config, name: &[u8], value: &[u8]) -> bool {
    options::find(name).is_some_and(|(option, _)| {
        let is_local = !can_share(option.id) && !is_cluster_wide(name);
        is_local && !option.is_sensitive() && config.display(option.id) == value
    })
}

fn is_cluster_wide(name: &[u8]) -> bool {
    let mut names =
        (super::cluster::VOTED_OPTIONS.iter()).chain([&super::cluster::UNSHARDED_OPTION]);
    names.any(|it| is_word(name, it))
}

/// Executes `CLUSTER CONFIG-SET` under the name and the permission of `CONFIG SET`.
fn set_in_cluster<'a>(plane: &mut DataPlane, call: &Call<'a>, args: Args<'a>) -> Outcome {
    if plane.clients.flags_of(call.client) & (Flags::MULTI | Flags::ONE_SERVER) == Flags::MULTI {
        return Err("ERR Command not allowed inside a transaction".into());
    }
    let spec = find_by_full_name(b"cluster|config-set").ok_or(SYNTAX)?;
    super::cluster::config_set(
        plane,
        &Call {
            spec,
            args,
            ..*call
        },
    )
}

/// Refuses an option that a managed cluster shares. The user `shoal-node` may override one until the
/// next document, to repair a value that keeps the cluster from committing an edit.
fn check_not_shared(name: &[u8], plane: &mut DataPlane, call: &Call<'_>) -> Result<(), String> {
    let (clients, flags) = (&plane.clients, plane.clients.flags_of(call.client));
    let is_shared =
        |id| clients.shares_option(id) || (id == Id::REQUIREPASS && clients.forwards_edits(flags));
    let option = options::find(name).map(|(option, _)| option);
    let Some(option) = option.filter(|it| is_shared(it.id)) else {
        return Ok(());
    };
    if option.is_sensitive() || !flags.contains(Flags::NODE) {
        return Err(cluster_wide_error(name, ""));
    }
    let name = option.name;
    let text = format!("CONFIG SET overrides the shared option '{name}' until the next edit");
    plane.outbox.log(LogLevel::Warning, text);
    Ok(())
}

fn cluster_wide_error(name: &[u8], prefix: &str) -> String {
    format!(
        "ERR CONFIG SET failed (possibly related to argument '{}') - {prefix}This option \
         is cluster-wide: use CLUSTER CONFIG-SET",
        name.escape_ascii()
    )
}

/// Changes the options, unless the node could not start with the result.
fn update(
    config: &mut Config,
    pairs: &[(&[u8], &[u8])],
    context: SetContext,
) -> Result<Vec<Update>, String> {
    let (was_valid, old) = (check_options(config).is_ok(), unexpanded_secrets(config));
    let changes = config.update(pairs, context);
    let changes = changes.map_err(|error| error.to_string())?;
    // A rotation moves the old secret to the other option.
    let has_new = unexpanded_secrets(config)
        .iter()
        .any(|it| !old.contains(it));
    let reason = match check_options(config) {
        _ if has_new => UNEXPANDED.into(),
        Err(reason) if was_valid => reason,
        _ => return Ok(changes),
    };
    config.revert(changes);
    Err(format!("ERR CONFIG SET failed - {reason}"))
}

/// Sends `reply` to the client that is blocked in `CONFIG SET`, as soon as the control plane has
/// applied its part of `changes`.
pub(crate) fn answer_set(
    ticket: Ticket,
    reply: Vec<u8>,
    changes: &[Update],
    settings: &Settings,
    outbox: &mut Outbox,
) {
    if awaits_control(changes, settings) {
        outbox.send_to_control(ToControl::ConfirmOptions { ticket, reply });
    } else {
        outbox.answer(ticket, reply);
    }
}

fn awaits_control(changes: &[Update], settings: &Settings) -> bool {
    let is_forwarded = |change: &Update| concerns_control(change.id, change.id.definition().name);
    settings.cluster_enabled && changes.iter().any(is_forwarded)
}

/// Handles `CONFIG RESETSTAT`.
pub(crate) fn resetstat(plane: &mut DataPlane, _: &Call<'_>) -> Outcome {
    plane.telemetry.stats.reset();
    plane.telemetry.hot_keys.reset_sampling();
    plane.clients.reset_stats();
    plane.registry.access.reset_stats();
    plane.telemetry.timing.reset();
    plane.keyspace.reset_stats();
    plane.dataset.expiry.reset();
    plane.dataset.defrag.reset_stats();
    plane.telemetry.slot_stats.reset();
    plane.telemetry.sharding.reset(plane.outbox.now.instant);
    plane.resharding.slot_migrations.reset_stats();
    if let Some(sync) = &mut plane.replication.sync {
        sync.reset_stats();
    }
    if plane.env.settings.cluster_enabled {
        plane.outbox.send_to_control(ToControl::ResetStats);
    }
    Ok(Reply::Ok)
}

/// `CONFIG REWRITE`: blocks the client until the I/O driver has written the file.
pub(crate) fn rewrite(cx: ConfigContext<'_>, call: &Call<'_>) -> Outcome {
    if cx.process.config_file.is_empty() {
        return Err("ERR The server is running without a config file".into());
    }
    let ticket = cx.outbox.new_ticket();
    cx.clients.block(call.client, Blocked::Driver(ticket));
    cx.outbox.push(DataEvent::RewriteConfig { ticket });
    Flow::Stop.into()
}

/// Returns whether the calling client is allowed by an option such as `enable-debug-command`, whose
/// value is `no`, `yes` or `local`.
pub(super) fn is_allowed(allowed: Allowed, clients: &Clients, call: &Call<'_>) -> bool {
    let peer = clients.get(call.client).map(|session| &session.info.peer);
    match allowed {
        Allowed::No => false,
        Allowed::Yes => true,
        Allowed::Local => peer.is_some_and(PeerInfo::is_local),
    }
}

#[cfg(test)]
mod tests {
    use shoal_config::Kind;

    use super::*;
    use crate::control_plane::options::{coordinator, membership};

    #[test]
    fn every_mutable_option_that_the_control_plane_reads_is_forwarded() {
        let read = |config: &Config| format!("{:?}", (membership(config), coordinator(config)));
        let context = SetContext {
            protected_allowed: true,
            loading: false,
        };
        let (default, mut forwarded) = (read(&Config::new()), 0);
        for spec in options::all() {
            let values = match spec.kind {
                Kind::Enum(words) => words.iter().map(|(word, _)| *word).collect(),
                _ => vec!["yes", "no", "7", "7000"],
            };
            for value in values {
                let mut config = Config::new();
                let changed = config.update(&[(spec.name.as_bytes(), value.as_bytes())], context);
                if changed.is_ok() && read(&config) != default {
                    assert!(concerns_control(spec.id, spec.name), "{}", spec.name);
                    forwarded += 1;
                }
            }
        }
        assert!(forwarded > 20, "{forwarded}");
    }
}
