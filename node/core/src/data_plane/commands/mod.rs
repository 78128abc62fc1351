//! The handlers of the commands that the keyspace crate does not execute, such as `CLIENT`,
//! `CONFIG` and `INFO` (*node commands*), and their dispatch.
//!
//! Each entry of the command table in `shoal-commands` names its handler as `module::function`. The
//! macros in this file expand those entries, so the names must be in scope here.

pub(crate) mod client;
mod client_control;
pub(crate) mod cluster;
mod cluster_scan;
pub(crate) mod cluster_slots;
pub(crate) mod command;
pub(crate) mod config;
pub(crate) mod connection;
mod debug;
mod exec;
pub(crate) mod help;
mod import_lease;
pub(crate) mod info;
mod management;
pub(crate) mod memory;
pub(crate) mod migrate;
mod mode;
pub(crate) mod module;
mod one_server;
mod persistence;
mod proxy;
pub(crate) mod pubsub;
mod registrations;
pub(crate) mod replication;
mod role;
pub(crate) mod sentinel;
pub(crate) mod server;
pub(crate) mod shared_settings;
mod waits;

use shoal_keyspace::command::{Attributes, COMMAND_COUNT, number_of};
use shoal_migration::Message;

use super::DataPlane;
use super::base::{AllocatorRequest, Call, Flow, NO_CLUSTER};
use super::clients::acl::{AclFile, commands as acl};
use super::clients::node_logins::is_node_login;
use super::clients::pubsub::Topic;
use super::clients::{Flags, monitor};
use super::execution::scripts::{eval, functions, manage};
use super::execution::{Handlers, slot_deletion};
use super::sentinel::standalone::CLUSTER_HIDDEN;
use super::stats::hot_keys::command as hot_keys;
use super::stats::slot_stats;
use super::stats::timing::{command_log, latency};
use crate::cluster_request;
use crate::cluster_request::ClusterRequest;
use crate::messages::VoterRequest;
use registrations::{tracking, transactions};

/// The entry points through which `execution` calls this layer.
pub(crate) const DISPATCH: Handlers = Handlers {
    node: run,
    sentinel: sentinel::execute,
};

/// Runs the handler of a command that the keyspace crate does not execute, such as `CLIENT` or
/// `INFO`. The caller has already checked whether the client may run it.
fn run(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let (number, caller) = (number_of(call.spec), plane.clients.flags_of(call.client));
    if caller.contains(Flags::ONE_SERVER)
        && let Some(flow) = one_server::intercept(plane, call, caller)
    {
        return flow;
    }
    if Attributes::of(number).contains(Attributes::CLUSTER_ONLY) {
        if !plane.env.settings.cluster_enabled {
            return plane.clients.error(call.client, NO_CLUSTER);
        }
        // The source of a slot migration is a cluster node, although it sends no `CLIENT CAPA`. So
        // is a client that has yet to log in as one.
        let is_node = || Message::is_syncslots(call.args) || is_node_login(call.spec, call.args);
        if caller.contains(Flags::STANDALONE) && !is_node() {
            return plane.clients.error(call.client, CLUSTER_HIDDEN);
        }
    }
    // Queued and postponed commands pass here too, at the time of their execution.
    if Attributes::of(number).intersects(Attributes::CHANGES_TOPOLOGY | Attributes::MIGRATES_KEYS) {
        let error = plane.clients.token_error(call.client);
        if let Some(text) = error.or_else(|| management::last_copy_error(plane, call)) {
            return plane.clients.error(call.client, text);
        }
        if Attributes::of(number).contains(Attributes::CHANGES_TOPOLOGY) {
            plane.clients.count_manual_change(call, &mut plane.outbox);
        }
    }
    match HANDLERS[number] {
        Some(handler) => handler(plane, call),
        // A command that requires a subcommand, such as `CLIENT`, was sent without one.
        None => plane.clients.wrong_arity(call),
    }
}

type NodeHandler = fn(&mut DataPlane, &Call<'_>) -> Flow;

/// Generates the element of [`HANDLERS`] for one entry of the command table.
///
/// The element is `None` for keyspace commands (`fn`) and for commands that only group subcommands
/// (`container`). Every other entry must name a handler, or compilation fails. The generated
/// closure calls that handler with the parts of the data plane that its first parameter asks for.
macro_rules! handler {
    (fn) => { None };
    (container) => { None };
    ($kind:ident $handler:path $(, $argument:expr)?) => {
        Some(|plane, call| {
            let outcome = $handler(plane.into(), call $(, $argument)?);
            plane.clients.respond(call.client, outcome)
        })
    };
}

macro_rules! handlers {
    ($(
        #$summary:tt $kind:ident $name:ident $syntax:literal
        $(=> $module:ident::$function:ident $(($argument:expr))?)?
        { $($field:tt)* } $(with $($attribute:ident)|+)?
    )*) => {
        [$(handler!($kind $($module::$function $(, $argument)?)?)),*]
    };
}

/// The handler of each command, indexed by its position in the command table. `None` for the
/// commands that the keyspace crate executes, and for those that only group subcommands.
#[allow(
    clippy::useless_conversion,
    reason = "some handlers take the whole data plane"
)]
static HANDLERS: [Option<NodeHandler>; COMMAND_COUNT] = shoal_commands::full_table!(handlers);
