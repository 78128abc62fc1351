//! `CLIENT INFO`, `CLIENT LIST` and `CLIENT KILL`, which concern the proxy's own clients.

use super::{Finish, Next};
use crate::exchange::{Exchange, Target, Traits};
use crate::request::Request;
use crate::wire;

/// Asks a node for the permission, with a command that affects no client there.
pub(crate) fn plan(exchange: &mut Exchange, request: Request<'_>) -> Next {
    let id = i64::MAX.to_string();
    let mut check = Vec::from_iter(request.args.iter().take(2));
    if request.command.name != "client|info" {
        check.extend([b"ID", id.as_bytes()]);
    }
    let check = wire::command(&check);
    exchange.job.push(&check, Target::Any, Traits::REPEATABLE);
    exchange.job.original = request.bytes.to_vec();
    Next::finish(Finish::Clients)
}
