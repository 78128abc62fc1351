//! Executes the requests of connections to the Sentinel port.
//!
//! Like a separate Sentinel process, the port ignores the ACL, `rename-command`, pauses, loading
//! and running scripts of the data port. Its commands do not appear in `MONITOR` or the slow log.

pub(crate) mod table;

use shoal_acl::Context;
use shoal_acl::audit::Event;
use shoal_keyspace::command::{Attributes, CommandFlags, CommandSpec, attributes, resolve_with};
use shoal_resp::{Args, is_cross_protocol};

use super::connection::ConnectionContext;
use super::pubsub::SubscriptionContext;
use crate::data_plane::DataPlane;
use crate::data_plane::base::{Call, ClientId, Flow, Outcome};
use crate::data_plane::clients::Flags;
use crate::data_plane::clients::acl::commands::AclContext;
use crate::data_plane::clients::acl::{Permissions, is_extra, may_run};
use crate::data_plane::execution::{NO_AUTH, subscriber_mode_error};
use crate::data_plane::sentinel::command;
use table::Handler;

pub(crate) fn execute(plane: &mut DataPlane, client: ClientId, args: Args<'_>) -> Outcome {
    if is_cross_protocol(args) {
        plane
            .clients
            .refuse_cross_protocol(client, &mut plane.outbox);
        return Flow::Stop.into();
    }
    inherit_login(plane);
    if plane.clients.flags_of(client).contains(Flags::CLOSING) {
        return Flow::Stop.into();
    }
    let spec = match resolve_with(args, table::lookup) {
        Ok(spec) => spec,
        Err(error) => {
            error.write(&mut plane.clients.reply(client));
            return Flow::Next.into();
        }
    };
    let call = Call {
        now: plane.outbox.now,
        client,
        spec,
        args,
    };
    if let Some(session) = plane.clients.get_mut(client) {
        session.last_command = Some(spec);
    }
    check(plane, &call)?;
    let event = is_privileged(spec).then(|| event_of(plane, &call));
    let start = plane.clients.output_len(client);
    let outcome = check_anonymous(plane, &call).and_then(|()| run(plane, call));
    if let Some(event) = event {
        let session = plane.clients.get(client);
        let is_waiting = session.is_some_and(|it| it.blocked.is_some());
        let written = session.and_then(|it| it.output.get(start..));
        plane.outbox.record(|| match &outcome {
            Err(text) => event.finish(format!("-{text}").as_bytes()),
            Ok(_) if is_waiting => event,
            Ok(_) => event.finish(written.unwrap_or_default()),
        });
    }
    outcome
}

/// Gives the port the data port's current password, unless it has users of its own.
pub(crate) fn inherit_login(plane: &mut DataPlane) {
    if let Some(sentinel) = &mut plane.sentinel {
        sentinel.inherit_login(
            &plane.registry.access,
            &mut plane.clients,
            &mut plane.outbox,
        );
    }
}

fn event_of(plane: &DataPlane, call: &Call<'_>) -> Event {
    let user = plane.clients.get(call.client).map(|it| it.user.name());
    let address = plane.clients.peer_addr(call.client);
    Event::command(user.unwrap_or_default(), address, call.spec, call.args)
        .with_origin(b"sentinel-port")
}

fn run(plane: &mut DataPlane, call: Call<'_>) -> Outcome {
    let spec = call.spec;
    let (Some(sentinel), Some(handler)) = (&mut plane.sentinel, table::handler_of(spec)) else {
        return Flow::Stop.into();
    };
    sentinel.count_command();
    let (clients, outbox, access) = (&mut plane.clients, &mut plane.outbox, &mut sentinel.access);
    let (config, settings) = (&plane.env.config, &plane.env.settings);
    match handler {
        Handler::Shared => super::run(plane, &call).into(),
        Handler::Own(run) => run(plane, &call),
        Handler::Login(run) => {
            let cx = ConnectionContext {
                view: &plane.env.view,
                slow_path: &plane.slow_path,
                keyspace: &plane.keyspace,
                outbox,
                clients,
                access,
                config,
                settings,
                replication: &plane.replication,
            };
            run(cx, &call)
        }
        Handler::Acl(run) => {
            let cx = AclContext {
                names: &plane.env.names,
                access,
                clients,
                outbox,
                settings,
                config,
                process: &plane.env.process,
            };
            run(cx, &call)
        }
        Handler::Users(run) => run(access, &call),
        Handler::Subscription(change, topic) => {
            let cx = SubscriptionContext {
                pubsub: &mut sentinel.pubsub,
                clients,
                outbox,
            };
            change(cx, &call, topic).into()
        }
        Handler::Sentinel(subcommand) => command::sentinel(plane.into(), &call, subcommand),
        Handler::Refused(reason) => Err(format!(
            "ERR {} is not supported on the Sentinel port. {reason}",
            display_name(spec)
        )),
    }
}

/// Checks that the client may run a command.
fn check(plane: &mut DataPlane, call: &Call<'_>) -> Result<(), String> {
    let (client, spec) = (call.client, call.spec);
    let (Some(sentinel), Some(session)) = (&mut plane.sentinel, plane.clients.get(client)) else {
        return Err(NO_AUTH.into());
    };
    if session.flags.contains(Flags::UNAUTHENTICATED) && !spec.flags.contains(CommandFlags::NO_AUTH)
    {
        return Err(NO_AUTH.into());
    }
    let policy = sentinel.access.users().policy();
    let mut permissions = Permissions {
        access: &mut sentinel.access,
        clients: &plane.clients,
        settings: &plane.env.settings,
        names: &plane.env.names,
        outbox: &mut plane.outbox,
    };
    if let Some((user, denied, _)) =
        permissions.denied(client, 0, spec, call.args, Context::Toplevel)
    {
        return Err(denied.reply(&user, spec, policy));
    }
    let is_allowed = !is_extra(spec) && attributes(spec).contains(Attributes::ALLOW_SUBSCRIBED);
    if session.is_in_subscriber_mode() && !is_allowed {
        return Err(subscriber_mode_error(spec.name));
    }
    Ok(())
}

/// Keeps this port from being a way around the data port's protection. A client without a password,
/// or with that of the data port, must neither cause a failover that the data port would refuse,
/// nor create a user that could.
fn check_anonymous(plane: &DataPlane, call: &Call<'_>) -> Result<(), String> {
    let (users, session) = (
        plane.registry.access.users(),
        plane.clients.get(call.client),
    );
    let has_password = session.is_some_and(|it| !it.user.accepts_any_password());
    let is_inherited = session.is_some_and(|session| session.user.name() == b"default")
        && (plane.sentinel.as_ref()).is_some_and(|port| port.inherited_login.is_some());
    if !is_privileged(call.spec) || has_password && !is_inherited {
        return Ok(());
    }
    let reason = if users.must_authenticate() && !has_password {
        "has a password, so {} needs one too"
    } else if !may_run(users.default_user(), "cluster|failover") {
        "allows its default user no failover, so {} needs another password"
    } else if plane.clients.refusal_for(Flags::empty()).is_some()
        || plane.registry.access.login_refusal().is_some()
        || plane.pause.for_settings()
    {
        // The shared settings may have a password that this node has yet to receive.
        "does not serve clients yet, so {} needs a password of this port"
    } else {
        return Ok(());
    };
    let reason = reason.replace("{}", &display_name(call.spec));
    Err(format!(
        "NOPERM The data port {reason}. Set sentinel-requirepass or sentinel-aclfile"
    ))
}

/// Returns whether a command affects or reveals the cluster's roles, users or other clients.
fn is_privileged(spec: &CommandSpec) -> bool {
    matches!(
        spec.name,
        "sentinel|failover" | "client|kill" | "client|list"
    ) || spec.name.starts_with("acl|") && spec.flags.contains(CommandFlags::ADMIN)
}

fn display_name(spec: &CommandSpec) -> String {
    spec.name.replace('|', " ").to_ascii_uppercase()
}
