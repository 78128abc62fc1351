//! Clients whose histories are checked for linearizability, and the lists that they share.

use core::time::Duration;

use bytes::Bytes;
use shoal_simnet::{Arrival, HostId};
use shoal_slots::Instant;

use super::appender::{Appender, Workload};
use super::list::List;
use super::{ClientContext, FIRST_CLIENT};

/// The host number of the first appender.
const FIRST_APPENDER: u32 = 2 * FIRST_CLIENT;

#[derive(Default)]
#[doc(hidden)]
pub struct Appenders {
    clients: Vec<Appender>,
    pub lists: Vec<List>,
    is_stopped: bool,
}

impl Appenders {
    /// Adds a client of the list `key`. `think` is the maximum pause between its operations.
    pub(crate) fn add(&mut self, key: &str, workload: Workload, think: Duration, seed: u64) {
        let known = self.lists.iter().position(|list| list.key == key);
        let list = known.unwrap_or_else(|| {
            self.lists.push(List::new(key.to_owned()));
            self.lists.len() - 1
        });
        let host = HostId(FIRST_APPENDER + self.clients.len() as u32);
        self.clients
            .push(Appender::new(host, list, workload, think, seed));
    }

    /// Disconnects all clients until [`Self::resume`], which completes the histories.
    pub(crate) fn stop(&mut self, context: &mut ClientContext<'_>) {
        self.is_stopped = true;
        for client in &mut self.clients {
            client.disconnect(context, &mut self.lists[client.list]);
        }
    }

    pub const fn resume(&mut self) {
        self.is_stopped = false;
    }

    pub(super) fn next_timeout(&self) -> Option<Instant> {
        let next = self.clients.iter().map(|client| client.next).min();
        next.filter(|_| !self.is_stopped)
    }

    pub(super) fn handle_timeout(&mut self, context: &mut ClientContext<'_>) {
        for client in &mut self.clients {
            if !self.is_stopped && client.next <= context.now {
                client.handle_timeout(context, &mut self.lists[client.list]);
            }
        }
    }

    pub(super) fn handle(&mut self, context: &mut ClientContext<'_>, arrival: Arrival<Bytes>) {
        if let Some(client) = self.clients.iter_mut().find(|it| it.host == arrival.host()) {
            client.handle(context, &mut self.lists[client.list], arrival);
        }
    }
}
