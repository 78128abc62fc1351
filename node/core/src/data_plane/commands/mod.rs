//! Node commands, which the keyspace does not execute, and their dispatch.
//!
//! The row of each node command in the command table names its handler as `module::function`. The
//! names in a row are resolved in this file.

mod client;
mod client_control;
mod cluster;
mod cluster_scan;
mod command;
mod config;
mod connection;
mod debug;
pub(crate) mod help;
pub(super) mod info;
pub(crate) mod memory;
mod migrate;
mod module;
mod persistence;
mod replication;
mod server;

use shoal_keyspace::command::{Attributes, NUMBERS, number_of, reply};

use super::clients::acl::{AclFile, commands as acl};
use super::clients::pubsub::{Topic, commands as pubsub};
use super::clients::{monitor, tracking, transactions};
use super::dataset::scripts::{eval, functions, manage};
use super::execution::call::{Call, Flow};
use super::replication::waits;
use super::stats::hot_keys::command as hot_keys;
use super::stats::slot_stats;
use super::stats::timing::{command_log, latency};
use super::{AllocatorRequest, DataPlane};
use crate::cluster_request::{self, ClusterRequest};

/// Executes a node command that passed every check.
pub(crate) fn run(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let number = number_of(call.spec);
    if !plane.settings.cluster_enabled && Attributes::of(number).contains(Attributes::CLUSTER_ONLY)
    {
        return plane.clients.error(call.client, cluster::NO_CLUSTER);
    }
    match HANDLERS[number] {
        Some(handler) => handler(plane, call),
        // A container without a subcommand.
        None => plane.clients.wrong_arity(call),
    }
}

type NodeHandler = fn(&mut DataPlane, &Call<'_>) -> Flow;

/// Expands to the entry of one row. `into` borrows the context that the handler takes. A node
/// command without a handler matches no rule.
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

/// The handlers of node commands, by command number.
#[allow(
    clippy::useless_conversion,
    reason = "some handlers take the whole plane"
)]
static HANDLERS: [Option<NodeHandler>; NUMBERS] = shoal_commands::full_table!(handlers);
