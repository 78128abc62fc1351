//! A thread with its own runtime and listeners, used for the cluster bus, metrics and the manager.

use std::future::Future;
use std::io;
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

use tokio::net::TcpListener;
use tokio::sync::oneshot;

use crate::context;

/// Maximum time to wait for the thread to exit. The thread takes this long only if it is blocked on
/// a hung disk.
const EXIT_TIMEOUT: Duration = Duration::from_secs(1);

/// A handle to such a thread. Dropping the handle stops the
/// thread.
#[derive(Debug)]
pub(crate) struct ServerThread {
    stop: oneshot::Sender<()>,
    /// A channel that carries no messages. It disconnects when the thread exits, which allows
    /// waiting for the exit with a timeout.
    ended: Receiver<()>,
}

impl ServerThread {
    /// Spawns a thread on the CPUs of `cpulist`, registers `listeners` with its runtime, and calls
    /// `run` with them.
    pub(crate) fn start<F: Future<Output = ()>>(
        name: &str,
        cpulist: Option<String>,
        listeners: Vec<std::net::TcpListener>,
        run: impl FnOnce(Vec<TcpListener>) -> F + Send + 'static,
    ) -> io::Result<Self> {
        let (stop, stopped) = oneshot::channel();
        let (alive, ended) = channel();
        let body = move || {
            let runtime = context::runtime().unwrap_or_else(|error| {
                context::fail(format!("Cannot create the runtime of a thread: {error}"))
            });
            runtime.block_on(async move {
                let listeners = listeners
                    .into_iter()
                    .filter_map(|listener| TcpListener::from_std(listener).ok());
                tokio::select! {
                    () = run(listeners.collect()) => {}
                    _ = stopped => {}
                }
            });
            context::shut_down(runtime);
            drop(alive);
        };
        context::spawn_thread(name, cpulist, body)?;
        Ok(Self { stop, ended })
    }

    /// Stops the thread and waits for it to release its sockets and files.
    pub(crate) fn stop(self) {
        // The thread may have exited already.
        let _ = self.stop.send(());
        let _ = self.ended.recv_timeout(EXIT_TIMEOUT);
    }
}
