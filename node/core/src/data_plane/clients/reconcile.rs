//! Deferred cleanup after changes to clients, called *reconciling*.
//!
//! When a client is closed or reset, its subscriptions, watched keys and similar registrations must
//! be removed from other components. [`Clients`](super::Clients) only queues that work, so code
//! that replies to a client or closes it needs no access to those components. The data plane
//! performs the queued work before every command (of a client, a transaction, a script or the
//! primary), and after each step that completes a call. `poll_event` asserts that none is left.
//!
//! Until then, a component may still list a client that is no longer registered, so code that
//! iterates over such a list must check the session.

use super::blocking::Waiter;
use super::pubsub::Subscriptions;
use super::tracking::ClientTracking;
use super::transactions::Transaction;
use crate::data_plane::base::ClientId;

/// The state that a client has given up by closing or by `RESET`, for example: its blocked command,
/// transaction and subscriptions. The deferred cleanup uses this state to remove the client from
/// the wait queues, `WATCH`, Pub/Sub and so on.
#[derive(Debug)]
pub(crate) struct Registrations {
    pub(crate) client: ClientId,
    pub(crate) waiter: Option<Box<Waiter>>,
    pub(crate) transaction: Option<Box<Transaction>>,
    pub(crate) subscriptions: Option<Box<Subscriptions>>,
    pub(crate) tracking: Option<Box<ClientTracking>>,
    pub(crate) monitors: bool,
    /// Whether the subscriptions are to channels of the Sentinel port.
    pub(crate) sentinel: bool,
    pub(crate) replica: bool,
}
