//! Turns a client's command into the parts of a job, and their replies into the client's reply.
//!
//! [`Connection`], [`Transactions`], [`Subscriptions`] and [`Tracking`] own the state of their
//! commands. The other commands have no state beyond their job.

mod batch;
pub(crate) mod broadcast;
pub(crate) mod clients;
pub(crate) mod confirm;
mod connection;
mod finish;
pub(crate) mod keys;
pub(crate) mod ping;
mod pubsub;
pub(crate) mod scan;
pub(crate) mod scripts;
mod topics;
mod tracking;
mod transaction;
pub(crate) mod wait;

pub(crate) use connection::{Access, Connection, Traffic};
use finish::replan;
pub(crate) use finish::{Finish, Next, TOO_LARGE};
pub(crate) use pubsub::Subscriptions;
pub(crate) use tracking::Tracking;
pub(crate) use transaction::Transactions;

use crate::class::Class;
use crate::exchange::Exchange;
use crate::request::Request;
use crate::wire;

/// Answers a command with `reply`, without a node.
pub(crate) fn answer(exchange: &mut Exchange, reply: &[u8]) -> Next {
    exchange.reply(reply);
    Next::Done
}

/// Answers a command with the error `text`.
pub(crate) fn refuse(exchange: &mut Exchange, text: &str) -> Next {
    answer(exchange, &wire::error(text))
}

/// Returns the error for a command of the class `Cluster` or `Refused`.
pub(crate) fn not_forwarded(request: Request<'_>) -> String {
    if request.class == Class::Cluster {
        // Clients recognize a standalone server by this error.
        return "ERR This instance has cluster support disabled".into();
    }
    if request.command.name == "swapdb" {
        return "ERR SWAPDB is not allowed in cluster mode".into();
    }
    let title = request.title();
    format!(
        "ERR {title} concerns a single node, so the proxy does not forward it. Connect to a node directly."
    )
}
