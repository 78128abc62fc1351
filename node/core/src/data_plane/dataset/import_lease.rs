//! `CLIENT IMPORT-LEASE`: import mode that ends with the tool that turned it on.
//!
//! The lease is not an option, so `CONFIG REWRITE` does not save it. Only a primary can have one,
//! and loses it with a restart or a demotion. A successful renewal therefore proves that this node
//! has been in import mode since the lease was acquired.

use core::time::Duration;

use shoal_slots::Instant;

use crate::data_plane::base::ClientId;

/// The time for which a lease outlasts its connection, so that the tool can reconnect.
const GRACE: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(crate) struct ImportLease {
    name: Vec<u8>,
    /// The connection that last acquired or renewed the lease, until it closes.
    holder: Option<ClientId>,
    deadline: Instant,
}

impl ImportLease {
    pub(crate) fn new(name: &[u8], holder: ClientId, deadline: Instant) -> Self {
        Self {
            name: name.to_vec(),
            holder: Some(holder),
            deadline,
        }
    }

    pub(crate) fn name(&self) -> &[u8] {
        &self.name
    }

    pub(crate) const fn deadline(&self) -> Instant {
        self.deadline
    }

    pub(crate) fn handle_closed(&mut self, client: ClientId, now: Instant) {
        if self.holder.take_if(|holder| *holder == client).is_some() {
            self.deadline = self.deadline.min(now + GRACE);
        }
    }
}
