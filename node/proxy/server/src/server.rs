//! The server before it runs.

use std::future::poll_fn;
use std::net::TcpListener;
use std::{fmt, io};

use shoal_config::LogLevel;
use tokio::io::DuplexStream;
use tokio::runtime::Builder;
use tokio::task::coop::unconstrained;

use crate::dialer::{Dialer, LocalNode};
use crate::driver::Driver;
use crate::handle::Inbox;
use crate::log::Log;
use crate::{Handle, Options};

/// A proxy server.
#[must_use = "a server does nothing until it runs"]
pub struct Server {
    options: Options,
    log: Log,
    local_node: Option<LocalNode>,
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
            let mut driver = Driver::new(self.options, listeners, dialer, self.inbox, self.log)?;
            poll_fn(|cx| driver.poll(cx)).await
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
