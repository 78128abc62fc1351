//! The server before it runs.

use std::net::TcpListener;
use std::sync::Arc;
use std::{fmt, io};

use shoal_config::LogLevel;
use tokio::io::DuplexStream;
use tokio::runtime::Builder;
use tokio::sync::mpsc;
use tokio::task::coop::unconstrained;

use crate::dialer::{Dialer, LocalNode};
use crate::driver::Driver;
use crate::guest::{Visits, drive};
use crate::handle::Inbox;
use crate::log::Log;
use crate::{Guest, Handle, Host, Options};

/// A proxy server.
#[must_use = "a server does nothing until it runs"]
pub struct Server {
    options: Options,
    log: Log,
    local_node: Option<LocalNode>,
    host: Option<(Arc<dyn Host>, Visits)>,
    handle: Handle,
    inbox: Inbox,
}

impl Server {
    /// Creates a server that logs nothing.
    pub fn new(options: Options) -> Self {
        let (handle, inbox) = Handle::new();
        Self {
            options,
            log: Log::new(|_, _| {}),
            local_node: None,
            host: None,
            handle,
            inbox,
        }
    }

    /// Sets the function that receives the lines for the log, on the server's thread.
    pub fn with_log(mut self, write: impl Fn(LogLevel, &str) + Send + 'static) -> Self {
        self.log = Log::new(write);
        self
    }

    /// Declares that the server runs inside its first seed. `connect` opens a connection to that
    /// node which needs no login. It carries only topology queries.
    pub fn with_local_node<F>(mut self, connect: impl Fn() -> F + Send + 'static) -> Self
    where
        F: Future<Output = io::Result<DuplexStream>> + Send + 'static,
    {
        self.local_node = Some(Box::new(move || Box::pin(connect())));
        self
    }

    /// Lets the server reach `host` without sockets, and run on the thread of the returned guest.
    #[doc(hidden)]
    pub fn with_host(mut self, host: Arc<dyn Host>) -> (Self, Guest) {
        let (visits, receiver) = mpsc::unbounded_channel();
        self.host = Some((host, visits));
        (self, Guest(receiver))
    }

    /// Returns a handle for controlling the server.
    #[must_use]
    pub fn handle(&self) -> Handle {
        self.handle.clone()
    }

    /// Serves the clients of `listeners` on the calling thread, until a
    /// [shutdown](Handle::shut_down) is complete.
    ///
    /// # Errors
    /// Fails if the operating system provides no descriptors or random numbers for the start, or if
    /// io_uring stops working.
    ///
    /// # Panics
    /// Panics if called from an asynchronous task, because the server has its own runtime.
    pub fn run(self, listeners: Vec<TcpListener>) -> io::Result<()> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        // Tokio's cooperative budget is sized for one connection per task.
        let result = runtime.block_on(unconstrained(async {
            let dialer = Dialer::new(self.local_node);
            let (host, visits) = self.host.unzip();
            let driver = Driver::new(self.options, listeners, dialer, host, self.inbox, self.log)?;
            drive(driver, visits).await
        }));
        // A DNS lookup that is still running can take half a minute.
        runtime.shutdown_background();
        result
    }
}

impl fmt::Debug for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        (f.debug_struct("Server").field("options", &self.options)).finish_non_exhaustive()
    }
}
