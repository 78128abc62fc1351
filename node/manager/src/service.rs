//! The interface of the manager's parts.

use core::net::IpAddr;

use bytes::Bytes;
use shoal_core::management::ManagerCommand;
use shoal_core::{ClientId, Ticket};
use shoal_record::Outcome;
use shoal_slots::Instant;

use crate::context::Context;
use crate::links::{Channel, Response};
use crate::output::Id;

/// One part of the manager, which connects a state machine to the node and to its peers.
pub(crate) trait Service: Send {
    /// Handles an input. Every service receives every input, and ignores the IDs and the channels of
    /// the others.
    fn handle(&mut self, cx: &mut Context, input: &Input);

    /// Returns whether this service executes `command`. It then receives [`Input::Command`], and
    /// must call [`Context::reply`] once.
    fn accepts(&self, _command: &ManagerCommand) -> bool {
        false
    }

    /// Returns the time at which the service needs [`Input::Timeout`].
    fn timeout(&self) -> Option<Instant>;

    /// Appends the service's fields of `CLUSTER INFO`.
    fn info(&self, _cx: &Context, _fields: &mut Vec<(&'static str, String)>) {}

    /// Returns the reason why the node must not serve clients, if the service has one.
    fn refusal(&self, _cx: &Context) -> Option<String> {
        None
    }

    /// Returns the reason why the node must admit no login, if the service has one.
    fn login_refusal(&self) -> Option<&'static str> {
        None
    }

    /// Returns whether the service is still working on the last [`Input::CheckSettings`].
    fn holds_clients(&self) -> bool {
        false
    }
}

/// An event for the services.
#[derive(Debug)]
pub(crate) enum Input {
    /// The facts, the options or the shared state in the [`Context`] have changed. This is also the
    /// first input.
    Changed,
    /// The time that [`Service::timeout`] has returned has come.
    Timeout,
    /// The node holds its clients, because it may have missed an edit of the shared settings.
    CheckSettings,
    /// The arguments of a `CLIENT LIST` or `CLIENT KILL` for the proxies of the other members.
    QueryProxies(Ticket, Vec<Bytes>),
    Command(ManagerCommand),
    /// A client that has sent a command has disconnected.
    ClientClosed(ClientId),
    /// The result of [`Context::call`].
    Response(Id, Response),
    /// The connection of a channel has failed, or its peer has closed it.
    Disconnected(Channel),
    /// The result of [`Context::look_up`], which is empty after a failure.
    Resolved(Id, Vec<IpAddr>),
    /// The result of [`Context::write_register`]. After an error, the write has had no effect.
    Written(Id, Result<Outcome, String>),
    /// The result of [`Context::save`].
    Saved(Id, Result<(), String>),
}
