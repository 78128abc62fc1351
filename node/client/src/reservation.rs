//! Connections that one caller uses for several requests.

use shoal_client::ConnectionId;

use crate::engine::Handle;

/// A connection that is reserved until this value is dropped.
pub(crate) struct Reservation {
    pub(crate) handle: Handle,
    pub(crate) connection: ConnectionId,
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.handle.release(self.connection);
    }
}
