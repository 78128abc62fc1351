//! A thread that serves on sockets of its own, as the data thread sees it: the bus with the control plane, metrics.

use std::future::Future;
use std::io;
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

use tokio::net::TcpListener;
use tokio::sync::oneshot;
use tokio::task::LocalSet;

use crate::context;

/// How long it may take to end. That takes no time, unless a disk hangs.
const END_MAX: Duration = Duration::from_secs(1);

/// The thread, which exits when this value is dropped.
#[derive(Debug)]
pub(crate) struct ServerThread {
    stop: oneshot::Sender<()>,
    /// Nothing ever comes; the other end goes with the thread.
    ended: Receiver<()>,
}

impl ServerThread {
    /// Runs this on a thread and a runtime of its own, on these processors. Sockets belong to the runtime in which they are used.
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
            LocalSet::new().block_on(&runtime, async move {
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

    /// Ends it: its sockets and files are free.
    pub(crate) fn end(self) {
        // It may have ended by itself.
        let _ = self.stop.send(());
        let _ = self.ended.recv_timeout(END_MAX);
    }
}
