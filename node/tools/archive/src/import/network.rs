//! The connections to the servers of a source.

use shoal_slots::Address;

use crate::connection::Connection;
use crate::io::Io;
use crate::link::Link;

/// The means to read a live source. A driver implements this trait to read one outside a task.
pub trait Network {
    /// A connection.
    type Link: Link;

    /// Connects to a server, and logs in. A failure may also appear only at the first request.
    fn connect(&self, address: &Address) -> impl Future<Output = Result<Self::Link, String>>;

    /// Returns the Unix time in milliseconds.
    fn now_ms(&self) -> i64;
}

impl Network for Io {
    type Link = Connection;

    async fn connect(&self, address: &Address) -> Result<Connection, String> {
        Ok(Connection::open_source(self, address))
    }

    fn now_ms(&self) -> i64 {
        self.unix().0
    }
}
