//! Executes the requests of connections to the Sentinel port.
//!
//! Like a separate Sentinel process, the port ignores the ACL, `rename-command`, pauses, loading
//! and running scripts of the data port. Its commands do not appear in `MONITOR` or the slow log.

use shoal_keyspace::command::{
    Attributes, CommandError, CommandFlags, CommandSpec, attributes, lookup, resolve_with,
};
use shoal_resp::{Args, is_cross_protocol};

use super::command;
use crate::data_plane::clients::pubsub::{Topic, commands as pubsub};
use crate::data_plane::clients::session::{Flags, Session};
use crate::data_plane::commands::connection::{self, ConnectionContext};
use crate::data_plane::execution::call::{Call, Flow, is_word};
use crate::data_plane::execution::checks::{NO_AUTH, subscriber_mode_error};
use crate::data_plane::execution::reply::Outcome;
use crate::data_plane::{ClientId, DataPlane, commands};

/// How the Sentinel port executes a command of the command table.
#[derive(Clone, Copy)]
enum Handler {
    /// With the same handler as the data port.
    Shared,
    /// With the password of the Sentinel port.
    Login(fn(ConnectionContext<'_>, &Call<'_>) -> Outcome),
    /// With the channels of the Sentinel port.
    Subscription(
        fn(pubsub::SubscriptionContext<'_>, &Call<'_>, Topic) -> Flow,
        Topic,
    ),
    Role,
}

/// The commands of the Sentinel port, apart from `SENTINEL`. `CLIENT` is limited to the subcommands
/// for the caller's own connection, because the others would expose the clients of the data port.
#[rustfmt::skip]
static COMMANDS: &[(&str, Handler)] = &[
    ("auth", Handler::Login(connection::auth)),
    ("client", Handler::Shared),
    ("client|getname", Handler::Shared),
    ("client|id", Handler::Shared),
    ("client|info", Handler::Shared),
    ("client|setinfo", Handler::Shared),
    ("client|setname", Handler::Shared),
    ("hello", Handler::Login(connection::hello)),
    ("info", Handler::Shared),
    ("ping", Handler::Shared),
    ("psubscribe", Handler::Subscription(pubsub::subscribe, Topic::Pattern)),
    ("punsubscribe", Handler::Subscription(pubsub::unsubscribe, Topic::Pattern)),
    ("quit", Handler::Shared),
    ("role", Handler::Role),
    ("subscribe", Handler::Subscription(pubsub::subscribe, Topic::Channel)),
    ("unsubscribe", Handler::Subscription(pubsub::unsubscribe, Topic::Channel)),
];

fn handler_of(spec: &CommandSpec) -> Option<Handler> {
    let found = COMMANDS.iter().find(|(name, _)| *name == spec.name);
    found.map(|(_, handler)| *handler)
}

impl DataPlane {
    /// Executes one request from a connection to the Sentinel port.
    #[cold]
    pub(crate) fn execute_sentinel(&mut self, client: ClientId, args: Args<'_>) -> Flow {
        let start = self.clients.get(client).map_or(0, |it| it.output.len());
        let outcome = execute(self, client, args);
        let flow = self.clients.respond(client, outcome);
        let closed = self.finish_command(client, start);
        if closed { Flow::Stop } else { flow }
    }
}

fn execute(plane: &mut DataPlane, client: ClientId, args: Args<'_>) -> Outcome {
    if is_cross_protocol(args) {
        plane
            .clients
            .refuse_cross_protocol(client, &mut plane.outbox);
        return Flow::Stop.into();
    }
    if args.first().is_some_and(|name| is_word(name, "SENTINEL")) {
        check_session(plane.clients.get(client), None)?;
        return command::sentinel(plane, client, args);
    }
    let known = |name: &[u8]| lookup(name).filter(|spec| handler_of(spec).is_some());
    let spec = match resolve_with(args, known) {
        Ok(spec) => spec,
        Err(error) => {
            error.write(&mut plane.clients.reply(client));
            return Flow::Next.into();
        }
    };
    let handler = handler_of(spec).ok_or_else(|| {
        let (container, shown) = ("client", args.get(1).unwrap_or_default().to_vec());
        CommandError::UnknownSubcommand { container, shown }.to_string()
    })?;
    check_session(plane.clients.get(client), Some(spec))?;
    if let Some(session) = plane.clients.get_mut(client) {
        session.last_command = Some(spec);
    }
    let call = Call {
        now: plane.outbox.now,
        client,
        spec,
        args,
    };
    let Some(sentinel) = &mut plane.sentinel else {
        return Flow::Stop.into();
    };
    let clients = &mut plane.clients;
    match handler {
        Handler::Shared => commands::run(plane, &call).into(),
        Handler::Login(login) => {
            let cx = ConnectionContext {
                view: &plane.view,
                slow_path: &plane.slow_path,
                sync: &plane.sync,
                clients,
                access: &mut sentinel.access,
                config: &plane.config,
                settings: &plane.settings,
                upstream: &plane.upstream,
            };
            login(cx, &call)
        }
        Handler::Subscription(change, topic) => {
            let cx = pubsub::SubscriptionContext {
                pubsub: &mut sentinel.pubsub,
                clients,
                outbox: &mut plane.outbox,
            };
            change(cx, &call, topic).into()
        }
        Handler::Role => command::role(sentinel, &mut clients.reply(client)).into(),
    }
}

/// Checks that the client may run a command. `spec` is `None` for `SENTINEL`, which is not in the
/// command table.
fn check_session(session: Option<&Session>, spec: Option<&CommandSpec>) -> Result<(), String> {
    let is_open = spec.is_some_and(|spec| spec.flags.contains(CommandFlags::NO_AUTH));
    if session.is_none_or(|it| it.flags.contains(Flags::UNAUTHENTICATED)) && !is_open {
        return Err(NO_AUTH.into());
    }
    let is_allowed = spec.is_some_and(|it| attributes(it).contains(Attributes::ALLOW_SUBSCRIBED));
    if session.is_some_and(Session::is_in_subscriber_mode) && !is_allowed {
        return Err(subscriber_mode_error(spec.map_or("sentinel", |it| it.name)));
    }
    Ok(())
}
